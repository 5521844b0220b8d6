
-- Most calls acquire or release one lock. These functions do it in two thirds of a batch's time, because callers pass complete
-- keys and values:
--   lh_acquire CALLER LOCK HOLDER FENCE TTL [TICKET]   acquire or wait; TICKET defaults to the proposal, and 0 means acquire only
--   lh_release CALLER LOCK OWNER:                      release; the colon is part of the argument
-- CALLER is SPACE and VOTER, separated by a space character. LOCK and FENCE are keys. HOLDER is OWNER:PROPOSAL.
-- lh_acquire returns only the clock if it acquired the lock with the proposal as its token. lh_release returns 0 if it released the lock.
-- Otherwise they do the same as lh_run, and return its reply.
do

-- Returns the space that a caller names, or nil if this server is not the voter that the caller expects. Later calls find it in `callers`.
local function space_of(caller)
  local name, voter = match(caller, '^(%S+) (.*)$')
  local of = spaces[name]
  if not of or of.voter ~= voter then return nil end
  callers[caller], of.fit_ttl = of, nil
  return of
end

local function run_on_name(operation, name, ...)
  if is_copying then put_back_locks(name) end
  return operation(name, ...)
end

-- Runs an operation as a batch of one would, and returns that batch's reply.
local function run_one(caller, operation, lock, ...)
  local of, refusal = callers[caller], nil
  if of then refusal = begin(of.name, of.voter) else refusal = begin(match(caller, '^(%S+) (.*)$')) end
  if refusal then return {-1, refusal} end
  local is_done, code, value = pcall(run_on_name, operation, sub(lock, #space.lock + 1), ...)
  if not is_done then return {now_us, REFUSED, reason_of(code)} end
  return {now_us, code, value}
end

local function acquire_by_keys(name, holder, proposal, fence, ttl, ticket)
  if trouble then return REFUSED, trouble end
  if ticket == '0' then ticket = nil else ticket = ticket or proposal end
  return acquire(name, sub(holder, 1, 32), proposal, sub(fence, #space.fence + 1), ttl, ticket)
end

local function acquire_one(arguments)
  local caller, lock, holder, fence, ttl = arguments[1], arguments[2], arguments[3], arguments[4], arguments[5]
  local of, proposal = callers[caller] or space_of(caller), sub(holder, 34)
  if of and (of.queued_len == 0 or not of.queued[sub(lock, #of.lock + 1)])
    and (not replication or of.failovers) and not (counts_evictions and has_evicted()) then
    local time_us = (of.expires_ms - call('PTTL', of.member)) * 1000 -- the same as clock_by_record
    local ahead_us = proposal - time_us
    if time_us >= inspected_us and time_us < inspected_us + INSPECTION_US and time_us >= of.plain_from_us
      and ahead_us <= PROPOSAL_SLACK_US and ahead_us >= -PROPOSAL_SLACK_US and (ttl == of.fit_ttl or ttl - of.ttl_ms <= 0) then
      space, now_us, of.voted_us, of.fit_ttl = of, time_us, time_us, ttl
      local asked = time_us + ahead_us
      local token = not (is_copying and (copies.len >= COPIES_MAX or note_on(copies, lock)))
        and take_as(lock, holder, fence, proposal, asked, ttl)
      if token then return token == asked and time_us or {time_us, GRANTED, token} end
    end
  end
  return run_one(caller, acquire_by_keys, lock, holder, proposal, fence, ttl, arguments[6])
end

-- The fast path reads neither the clock nor the record: the owner's lock may be deleted whatever data the server has.
local function release_one(arguments)
  local caller, lock, owner = arguments[1], arguments[2], arguments[3]
  local of = callers[caller] or space_of(caller)
  if of and inspected_us >= of.plain_from_us and (of.queued_len == 0 or not of.queued[sub(lock, #of.lock + 1)]) then
    local held = pcall_redis('GET', lock)
    space, now_us = of, inspected_us
    if held and not held.err and find(held, owner, 1, true) == 1 and (is_copying and copy_of(lock) or held) == held then
      delete(lock)
      return 0
    end
  end
  local reply = run_one(caller, release, lock, sub(owner, 1, 32))
  return reply[2] == RELEASED and 0 or reply
end

functions.lh_acquire, functions.lh_release = acquire_one, release_one
end
