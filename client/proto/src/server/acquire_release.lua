-- luacheck: globals acquire release
-- luacheck: read globals space now_us quarantine_ms note_on set_note drop_note left_ms_of why_full is_owned token_of hold take
-- luacheck: read globals GRANTED RELEASED HELD MISSING QUARANTINED TTL_TOO_LONG REFUSED SEALED
-- luacheck: read globals client_of queue_of place_of hand_over tend_queue enqueue leave_queue Entries
--
-- Acquire and release, for locks that may have a wait queue. fast_path.lua has a shortcut for each: change both.

-- Returns for how many ms a grace lock or an earlier waiter keeps the owner from the lock, or nil.
local function blocked_ms(name, lock, owner, proposal, ticket)
  local graced, grace_us = note_on(space.graces, lock)
  if graced and graced ~= owner then return left_ms_of(grace_us) end
  local queue = queue_of(name)
  if not queue or note_on(space.locks, lock) then return nil end
  local left_ms = hand_over(name, queue, client_of(owner), place_of(proposal, ticket))
  tend_queue(name, queue)
  return left_ms
end

-- With a ticket, the caller joins the wait queue if it does not get the lock.
function acquire(name, owner, proposal, stripe, ttl, ticket)
  if ttl - space.ttl_ms > 0 then return TTL_TOO_LONG, space.ttl_ms end
  if quarantine_ms > 0 then return QUARANTINED, quarantine_ms end

  local lock = space.lock .. name
  local left_ms = blocked_ms(name, lock, owner, proposal, ticket)
  if not left_ms then
    local held, end_us = note_on(space.locks, lock)
    if not held then
      if why_full() then return REFUSED, why_full() end
      local token = take(lock, owner, proposal, stripe, ttl)
      if token then return GRANTED, token end
      return REFUSED, 'it has run out of tokens for this name'
    end
    if is_owned(held, owner) then
      if token_of(held) <= space.tokens.sealed then return REFUSED, SEALED end
      -- A waiter counts its lease from this request, so the lock must last a full TTL from now.
      if ticket then hold(lock, held, ttl, end_us) end
      return GRANTED, token_of(held)
    end
    left_ms = left_ms_of(end_us)
  end

  if not ticket then return HELD, left_ms end
  return enqueue(name, owner, proposal, stripe, ttl, ticket, left_ms)
end

-- Deletes the owner's lock and grace lock, and grants the lock to the first waiter.
function release(name, owner)
  local lock = space.lock .. name
  -- A page that is on its way must not bring the lock back.
  if now_us <= space.copying_until_us then set_note(space.released, owner, '', now_us + Entries.LATE_US) end
  local is_own_grace = note_on(space.graces, lock) == owner
  if is_own_grace then drop_note(space.graces, lock) end
  local held, end_us = note_on(space.locks, lock)
  local is_own = held and is_owned(held, owner)
  if is_own then drop_note(space.locks, lock) end
  local queue = queue_of(name)
  if queue then
    leave_queue(queue, owner)
    -- A release that freed nothing must not grant the lock to a waiter.
    if is_own or is_own_grace and not held then hand_over(name, queue, nil, nil, client_of(owner)) end
    tend_queue(name, queue)
  end
  if is_own or is_own_grace then return RELEASED, 0 end
  if not held then return MISSING, 0 end
  return HELD, left_ms_of(end_us)
end
