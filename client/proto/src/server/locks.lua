-- Operations on a lock. Each returns a code and a value, and runs completely or not at
-- all: reads that may be refused come before the first write.

-- Reply codes.
GRANTED, RELEASED, HELD, MISSING, NOT_A_LOCK, SUPERSEDED, QUARANTINED, TTL_TOO_LONG, REFUSED = 1, 2, 3, 4, 5, 6, 7, 8, 9
WAITING = 10

local TOKEN_END = 9007199254740992 -- 2^53: Lua's integers are exact below it
local COLON = 58
local NO_TOKEN = ' does not hold a token; restore or delete it'

-- Whether a lock's value is OWNER:TOKEN with this owner.
local function is_owned(held, owner)
  return held and not held.err and find(held, owner, 1, true) == 1 and byte(held, 33) == COLON
end

-- Checks a lock's value. Returns true and the value if the owner holds the lock, otherwise false and the code and value of the reply.
function judge(lock, held, owner)
  if type(held) == 'table' then
    if find(held.err, 'WRONGTYPE', 1, true) ~= 1 then error(held) end
    return false, NOT_A_LOCK, 0
  end
  if is_owned(held, owner) then return true, held end
  local left_ms = call('PTTL', lock)
  if left_ms == -1 then return false, NOT_A_LOCK, 0 end
  return false, HELD, left_ms
end

-- Reads a lock. Returns nil if there is none, otherwise what judge returns.
function lock_of(lock, owner)
  local held = pcall_redis('GET', lock)
  if held then return judge(lock, held, owner) end
  check_key(lock)
  return nil
end

function token_of(lock, held)
  return tonumber(sub(held, 34)) or error({err = 'key ' .. lock .. ' does not hold a token; delete it'})
end

-- Reads a grace lock. Returns nil if there is none, true if it is the owner's, otherwise false and its remaining time in ms.
function grace_of(name, owner)
  if now_us >= space.grace_until_us then return nil end
  local key = space.grace .. name
  local found = call('GET', key)
  if not found then
    check_key(key)
    return nil
  end
  if found == owner then return true end
  local left_ms = call('PTTL', key)
  return false, left_ms == -1 and space.ttl_ms or left_ms
end

local function raise_stripe(fence, token)
  call('SET', fence, token)
  if is_copying or is_cluster then space.counters[fence] = token end
end

-- Returns the largest token drawn from a stripe.
local function drawn_from(fence)
  local found = call('GET', fence)
  if not (found or space.counters[fence]) then check_key(fence) end
  local text = counter_of(fence, found)
  if text ~= found then raise_stripe(fence, text) end
  return tonumber(text or 0) or error({err = 'key ' .. fence .. NO_TOKEN})
end

-- Remembers a lock or a grace lock that was just written.
local function note_lock(key, value, ttl)
  -- In quarantine, a restored lock shows that the set has voted. A grace lock does not: `leasehold doctor` writes one as a trial.
  if quarantine_ms == 0 or #value > 32 then
    has_voted[space.name], space.needs_notes = true, space.failovers or is_copying or is_cluster
  end
  if space.failovers then
    ttl = ttl + 0 -- reading a number costs more than all the rest
    space.locks_until_us = max(space.locks_until_us, now_us + ttl * 1000)
  end
  if is_copying then
    add_note(copies, key, value, ttl)
  elseif is_cluster then
    add_note(space.expected, key, nil, ttl)
  end
end

-- Call this for a yes that leaves the lock's expiry as it is. The lock may have come with a replica's data, and so without a copy.
function copy_lock(lock, held)
  if is_copying then add_note(copies, lock, held, call('PTTL', lock)) end
end

-- Never shortens a lock: an earlier, longer promise still counts.
function prolong(lock, held, ttl)
  call('PEXPIRE', lock, ttl, 'GT')
  if space.needs_notes then note_lock(lock, held, ttl) end
end

function drop_notes(key)
  if is_copying then drop_note(copies, key) end
  if is_cluster then drop_note(space.expected, key) end
end

function delete(key)
  call('DEL', key)
  if is_copying or is_cluster then drop_notes(key) end
end

-- Undoes take_as, because no token follows what the counter held. Returns the reason.
local function take_back(lock, fence, last)
  delete(lock)
  if last.err then return last.err end
  call('SET', fence, last)
  return 'key ' .. fence .. (tonumber(last) and ' has run out of tokens' or NO_TOKEN)
end

-- Completes an acquisition that has written `holder` into the lock, and its token `text` into a counter that held `last`. Returns
-- what take_as returns.
local function settle_token(lock, holder, fence, text, token, ttl, last)
  local has_counters = is_copying or is_cluster
  if has_counters then
    -- Version 15 may have inherited the note on a counter without its value.
    if not (last or space.counters[fence]) and check_key(fence) then return delete(lock) end
    last = counter_of(fence, last)
  end
  if last and not (#last == #text and last < text) and (tonumber(last) or token) >= token then
    token = (tonumber(last) or TOKEN_END) + 1
    if token >= TOKEN_END then return nil, false, take_back(lock, fence, last) end
    text = format('%.0f', token)
    holder = sub(holder, 1, 33) .. text
    call('SET', lock, holder, 'KEEPTTL')
    call('SET', fence, text)
  end
  if has_counters then space.counters[fence] = text end
  note_lock(lock, holder, ttl)
  return token
end

-- Acquires a lock, if it is free, for `holder`, which is OWNER:TOKEN. The token must be larger than all tokens drawn from
-- the fence before. It nearly always is, so both keys are written with it first, and corrected if necessary. Returns the
-- token in the lock; or nil and the lock's value if it is held; or nil, false and the reason if no token can be drawn; or
-- nothing if a quarantine has begun.
function take_as(lock, holder, fence, text, token, ttl)
  if is_cluster and check_key(lock) then return end
  local held = pcall_redis('SET', lock, holder, 'NX', 'PX', ttl, 'GET')
  if held then return nil, held end
  local last = pcall_redis('SET', fence, text, 'GET')
  -- Numbers with equally many digits compare correctly as strings.
  if last and #last == #text and last < text and not space.needs_notes then return token end
  return settle_token(lock, holder, fence, text, token, ttl, last)
end

-- Acquires a lock, if it is free. Moves the proposed token to within PROPOSAL_SLACK_US of this server's clock. Returns what take_as returns,
-- or only nil in quarantine.
function take(lock, owner, proposal, stripe, ttl)
  local ahead_us, text, fence = proposal - now_us, proposal, space.fence .. stripe
  -- Any check of a key may have started a quarantine since this call began.
  if quarantine_ms > 0 then return nil end
  if ahead_us > PROPOSAL_SLACK_US or ahead_us < -PROPOSAL_SLACK_US then
    ahead_us = ahead_us > 0 and PROPOSAL_SLACK_US or -PROPOSAL_SLACK_US
    text = format('%.0f', now_us + ahead_us)
  end
  return take_as(lock, owner .. ':' .. text, fence, text, now_us + ahead_us, ttl)
end

-- Returns a positive reply. In quarantine, the operation has run, but the reply is not a vote.
function yes(token)
  if quarantine_ms > 0 then return QUARANTINED, quarantine_ms end
  return GRANTED, token
end

-- Refuses the operation if an operator has revoked the owner's lease. The lock stays until it expires or is released, so exclusion holds.
function unless_revoked(operation)
  return function(name, owner, ...)
    local reason = read_text(space.revoked .. owner) or is_copying and copy_of(space.revoked .. owner)
    if reason then return REFUSED, 'REVOKED ' .. reason end
    return operation(name, owner, ...)
  end
end

-- fast_batch.lua has a shortcut for this: change both.
function extend(name, owner, token, stripe, ttl)
  if tonumber(ttl) > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local lock, fence = space.lock .. name, space.fence .. stripe
  local is_own, held, value = lock_of(lock, owner)
  if is_own == nil then return MISSING, 0 end
  if not is_own then return held, value end
  -- A token in a lock was written to its stripe in the same step.
  local is_behind = held ~= owner .. ':' .. token and drawn_from(fence) < tonumber(token)
  prolong(lock, held, ttl)
  if is_behind then raise_stripe(fence, token) end
  return yes(tonumber(token))
end

-- Sets the lock again if it is missing, and extends it otherwise.
function restore(name, owner, token, stripe, ttl)
  if tonumber(ttl) > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local is_own_grace, left_ms = grace_of(name, owner)
  if is_own_grace == false then return HELD, left_ms end
  local lock, fence, holder = space.lock .. name, space.fence .. stripe, owner .. ':' .. token
  local drawn = drawn_from(fence)
  check_key(lock)
  if not call('SET', lock, holder, 'NX', 'PX', ttl) then
    return extend(name, owner, token, stripe, ttl)
  end
  note_lock(lock, holder, ttl)
  if drawn < tonumber(token) then raise_stripe(fence, token) end
  return yes(tonumber(token))
end

-- Writes a larger token into the owner's lock.
function advance_token(name, owner, token, stripe)
  local lock, fence = space.lock .. name, space.fence .. stripe
  local drawn = drawn_from(fence)
  local is_own, held, value = lock_of(lock, owner)
  if is_own == nil then return MISSING, 0 end
  if not is_own then return held, value end
  if token_of(lock, held) > tonumber(token) then return SUPERSEDED, 0 end -- the lock expired and was acquired again
  call('SET', lock, owner .. ':' .. token, 'KEEPTTL')
  copy_lock(lock, owner .. ':' .. token)
  if drawn < tonumber(token) then raise_stripe(fence, token) end
  return yes(tonumber(token))
end

-- Sets a grace lock, unless another owner has the lock or a grace lock.
function grace(name, owner, ttl)
  local ttl_ms = tonumber(ttl)
  if ttl_ms > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local is_own, code, value = lock_of(space.lock .. name, owner)
  if is_own == false then return code, value end
  local is_own_grace, left_ms = grace_of(name, owner)
  if is_own_grace == false then return HELD, left_ms end
  local key = space.grace .. name
  ttl_ms = max(ttl_ms, call('PTTL', key))
  call('SET', key, owner, 'PX', ttl_ms)
  note_lock(key, owner, ttl_ms)
  space.grace_until_us = max(space.grace_until_us, now_us + (ttl_ms + 1000) * 1000)
  update_plain(space)
  return yes(0)
end

function validate(name, owner)
  local lock = space.lock .. name
  local is_own, held, value = lock_of(lock, owner)
  if is_own then return yes(token_of(lock, held)) end
  if is_own == false then return held, value end
  local is_own_grace, left_ms = grace_of(name, owner)
  if is_own_grace == nil then return MISSING, 0 end
  if is_own_grace then return yes(0) end
  return HELD, left_ms
end
