-- luacheck: globals functions now_us
-- luacheck: read globals callers inspected_us may_lock_all reason_of GRANTED RELEASED REFUSED sub
-- luacheck: read globals space_of begin_for acquire_fast release_fast acquire_by_keys release_by_keys
--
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

function functions.lh_acquire(arguments)
  local refusal = begin_for(arguments[1])
  if refusal then return {-1, refusal} end
  if acquire_fast(arguments, 2, arguments[5]) == 1 then return now_us end
  local reply = run_one(acquire_by_keys, unpack(arguments, 2, 6))
  return reply[2] == GRANTED and reply[3] == sub(arguments[3], 34) + 0 and now_us or reply
end

-- The fast path reads neither the clock nor the record: the owner's lock may be deleted whatever data the server has, and even if it has
-- expired since the last inspection.
function functions.lh_release(arguments)
  local caller = arguments[1]
  local of = callers[caller] or space_of(caller)
  if of and may_lock_all(of) then
    now_us = inspected_us
    if release_fast(of, arguments, 2) == 1 then return 0 end
  end
  local refusal = begin_for(caller)
  if refusal then return {-1, refusal} end
  local reply = run_one(release_by_keys, arguments[2], arguments[3])
  return reply[2] == RELEASED and 0 or reply
end
