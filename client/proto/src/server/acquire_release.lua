-- Acquire and release, for locks that may have a wait queue. fast_path.lua has a shortcut for each: change both.

-- With a ticket, the caller joins the wait queue if it does not get the lock.
function acquire(name, owner, proposal, stripe, ttl, ticket)
  if ttl - space.ttl_ms > 0 then return TTL_TOO_LONG, space.ttl_ms end
  if quarantine_ms > 0 then return QUARANTINED, quarantine_ms end

  local lock = space.lock .. name
  local is_own_grace, left_ms = grace_of(name, owner)
  local found -- the lock's value
  local queue = is_own_grace ~= false and queue_of(name)
  if queue then
    -- A lock with a queue is nearly always held, so this read usually decides.
    found = pcall_redis('GET', lock)
    if not found then
      left_ms = hand_over(name, queue, client_of(owner), place_of(proposal, ticket))
      tend_queue(name, queue)
    end
  end

  if not left_ms then
    if not found then
      if is_copying and why_full() and call('EXISTS', lock) == 0 then return REFUSED, why_full() end
      local token, refusal
      token, found, refusal = take(lock, owner, proposal, stripe, ttl)
      if token then return GRANTED, token end
      if quarantine_ms > 0 then return QUARANTINED, quarantine_ms end
      if refusal then return REFUSED, refusal end
    end
    local is_own, held, value = judge(lock, found, owner)
    if is_own then
      -- A waiter counts its lease from this request, so the lock must last a full TTL from now.
      if ticket then prolong(lock, held, ttl) else copy_lock(lock, held) end
      return GRANTED, token_of(lock, held)
    end
    if held ~= HELD then return held, value end
    left_ms = value
  end

  if not ticket then return HELD, left_ms end
  return enqueue(name, owner, proposal, stripe, ttl, ticket, left_ms)
end

-- Deletes the owner's lock and grace lock, and grants the lock to the first waiter.
function release(name, owner)
  local is_own_grace = grace_of(name, owner)
  if is_own_grace then delete(space.grace .. name) end
  local lock = space.lock .. name
  local is_own, code, value = lock_of(lock, owner)
  if is_own then delete(lock) end
  local queue = queue_of(name)
  if queue then
    leave_queue(queue, owner)
    -- A release that freed nothing must not grant the lock to a waiter.
    if is_own or is_own_grace and is_own == nil then hand_over(name, queue) end
    tend_queue(name, queue)
  end
  if is_own or is_own_grace then return RELEASED, 0 end
  if is_own == nil then return MISSING, 0 end
  return code, value
end
