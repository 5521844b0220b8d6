-- luacheck: globals GRANTED RELEASED HELD MISSING SUPERSEDED QUARANTINED TTL_TOO_LONG REFUSED WAITING SEVERAL SEALED has_voted space
-- luacheck: globals is_owned token_of hold take yes as_holder unless_revoked extend restore advance_token grace validate
-- luacheck: read globals find sub byte format min max now_us quarantine_ms note_on set_note left_ms_of
-- luacheck: read globals PROPOSAL_SLACK_US TOKEN_END drawn_from raise_counter
--
-- Operations on a lock. Each returns a code and a value, and runs completely or not at all. A lock is a note with the text OWNER:TOKEN,
-- and a grace lock one with the text OWNER. Both have the key NAMESPACE:lock:NAME, which the fast path gets from its caller.
--
-- Copies from other members may give the two different owners. Either may hold the lease, so the name is disputed until one has gone.

-- Reply codes.
GRANTED, RELEASED, HELD, MISSING, SUPERSEDED, QUARANTINED, TTL_TOO_LONG, REFUSED, WAITING = 1, 2, 3, 4, 6, 7, 8, 9, 10

SEVERAL = '00000000000000000000000000000000' -- the owner of a grace lock that stands for the copies of several
-- The refusal to settle the token of a lock that is a copy, or that a new process may have copied. That process would miss the token.
SEALED = 'a member has got a new process since this lock was set'
local DISPUTED = 'it has copied the lock of another owner from another member'
local COLON = 58

function is_owned(held, owner)
  return find(held, owner, 1, true) == 1 and byte(held, 33) == COLON
end

function token_of(held)
  return sub(held, 34) + 0
end

-- Writes a lock for ttl ms. If it exists until end_us, it lasts at least that long: an earlier, longer promise still counts.
function hold(lock, holder, ttl, end_us)
  local span_us = ttl * 1000
  set_note(space.locks, lock, holder, max(now_us + span_us, end_us or 0))
  space.spans[ttl] = span_us
  has_voted[space.name] = true -- also in quarantine, where a restored lock shows that the set has voted
end

-- Acquires a lock that is free. Moves the proposed token to within PROPOSAL_SLACK_US of this server's clock, and above all that were
-- drawn from the stripe. Returns the token, or nil if none is left.
function take(lock, owner, proposal, stripe, ttl)
  local token = max(min(proposal + 0, now_us + PROPOSAL_SLACK_US), now_us - PROPOSAL_SLACK_US, drawn_from(tonumber(stripe)) + 1)
  if token >= TOKEN_END then return nil end
  raise_counter(tonumber(stripe), token)
  hold(lock, owner .. ':' .. (token == proposal + 0 and proposal or format('%.0f', token)), ttl)
  return token
end

-- Returns a positive reply. In quarantine, the operation has run, but the reply is not a vote.
function yes(token)
  if quarantine_ms > 0 then return QUARANTINED, quarantine_ms end
  return GRANTED, token
end

-- Refuses a holder's operation while the name is disputed. HELD would end the lease, so it needs proof that the caller's lock is not
-- among those that are still to be copied.
function as_holder(operation)
  return function(name, ...)
    local graced = note_on(space.graces, space.lock .. name)
    local held = graced and note_on(space.locks, space.lock .. name)
    if graced == SEVERAL or held and not is_owned(held, graced) then return REFUSED, DISPUTED end
    local code, value = operation(name, ...)
    if code == HELD and quarantine_ms > 0 and space.has_copies then return QUARANTINED, quarantine_ms end
    return code, value
  end
end

-- Refuses the operation if an operator has revoked the owner's lease. The lock stays until it expires or is released, so exclusion holds.
function unless_revoked(operation)
  return function(name, owner, ...)
    local reason = note_on(space.revocations, owner)
    if reason then return REFUSED, 'REVOKED ' .. reason end
    return operation(name, owner, ...)
  end
end

-- fast_path.lua has a shortcut for this: change both.
function extend(name, owner, token, stripe, ttl)
  if tonumber(ttl) > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local lock = space.lock .. name
  local held, end_us = note_on(space.locks, lock)
  if not held then return MISSING, 0 end
  if not is_owned(held, owner) then return HELD, left_ms_of(end_us) end
  raise_counter(tonumber(stripe), tonumber(token))
  hold(lock, held, ttl, end_us)
  return yes(tonumber(token))
end

-- Sets the lock again if it is missing, and extends it otherwise.
function restore(name, owner, token, stripe, ttl)
  if tonumber(ttl) > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local lock = space.lock .. name
  local graced, grace_us = note_on(space.graces, lock)
  if graced and graced ~= owner then return HELD, left_ms_of(grace_us) end
  if note_on(space.locks, lock) then return extend(name, owner, token, stripe, ttl) end
  raise_counter(tonumber(stripe), tonumber(token))
  hold(lock, owner .. ':' .. token, ttl)
  return yes(tonumber(token))
end

-- Writes a larger token into the owner's lock.
function advance_token(name, owner, token, stripe)
  local lock = space.lock .. name
  local held, end_us = note_on(space.locks, lock)
  if not held then return MISSING, 0 end
  if not is_owned(held, owner) then return HELD, left_ms_of(end_us) end
  if token_of(held) > tonumber(token) then return SUPERSEDED, 0 end -- the lock expired and was acquired again
  if token_of(held) <= space.tokens.sealed then return REFUSED, SEALED end
  raise_counter(tonumber(stripe), tonumber(token))
  set_note(space.locks, lock, owner .. ':' .. token, end_us)
  return yes(tonumber(token))
end

-- Sets a grace lock, unless another owner has the lock or a grace lock.
function grace(name, owner, ttl)
  if tonumber(ttl) > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local lock = space.lock .. name
  local held, end_us = note_on(space.locks, lock)
  if held and not is_owned(held, owner) then return HELD, left_ms_of(end_us) end
  local graced, grace_us = note_on(space.graces, lock)
  if graced and graced ~= owner then return HELD, left_ms_of(grace_us) end
  set_note(space.graces, lock, owner, max(now_us + ttl * 1000, grace_us or 0))
  -- In quarantine, a grace lock does not show that the set has voted: `leasehold doctor` writes one as a trial.
  if quarantine_ms == 0 then has_voted[space.name] = true end
  return yes(0)
end

function validate(name, owner)
  local lock = space.lock .. name
  local held, end_us = note_on(space.locks, lock)
  if held and is_owned(held, owner) then return yes(token_of(held)) end
  local graced, grace_us = note_on(space.graces, lock)
  if graced == owner then return yes(0) end
  if not (held or graced) then return MISSING, 0 end
  return HELD, left_ms_of(end_us or grace_us)
end
