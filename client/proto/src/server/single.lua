-- Calls with one operation, in the terms of fast_path.lua:
--   lh_acquire CALLER LOCK HOLDER FENCE TTL [TICKET]   acquire or wait; TICKET defaults to the proposal, and 0 means acquire only
--   lh_release CALLER LOCK OWNER:                      release
-- lh_acquire returns only the clock if it acquired the lock with the proposal as its token. lh_release returns 0 if it released the lock.
-- Otherwise they do the same as lh_run, and return its reply.

-- Runs an operation as a batch of one would, and returns that batch's reply.
local function run_one(operation, ...)
  local is_done, code, value = pcall(operation, ...)
  if not is_done then return {now_us, REFUSED, reason_of(code)} end
  return {now_us, code, value}
end

local function acquire_one(arguments)
  local refusal = begin_for(arguments[1])
  if refusal then return {-1, refusal} end
  local token = acquire_fast(arguments[2], arguments[3], arguments[4], arguments[5])
  if token then return token == true and now_us or {now_us, GRANTED, token} end
  return run_one(acquire_by_keys, unpack(arguments, 2, 6))
end

-- The fast path reads neither the clock nor the record: the owner's lock may be deleted whatever data the server has.
local function release_one(arguments)
  local caller, lock, owner = arguments[1], arguments[2], arguments[3]
  local of = callers[caller] or space_of(caller)
  local held = of and inspected_us >= of.plain_from_us and pcall_redis('GET', lock)
  space, now_us = of, inspected_us
  -- An error is a table, whose length is 0.
  if held and #held > 32 and find(held, owner, 1, true) == 1 and not ((is_copying or of.queued_len > 0) and has_queue_or_copy(lock, held)) then
    call('DEL', lock)
    if is_copying or is_cluster then drop_notes(lock) end
    return 0
  end
  local refusal = begin_for(caller)
  if refusal then return {-1, refusal} end
  local reply = run_one(release_by_keys, lock, owner)
  return reply[2] == RELEASED and 0 or reply
end

functions.lh_acquire, functions.lh_release = acquire_one, release_one
