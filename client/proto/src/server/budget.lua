-- luacheck: globals queue_bytes set_budget why_full has_room_for_batch has_room_for_queues has_room_for_jobs collect_garbage
-- luacheck: read globals min floor vote_tally job_tally
--
-- Limits this library's memory, for all spaces together. Nothing evicts it. From 7.4 on, Redis counts it towards maxmemory, and so takes
-- it away from the server's other users. Earlier versions and Valkey use it on top of maxmemory.
--
-- Jobs may use half of the budget, and wait queues a quarter. Only new leases are refused for it: a held one always gets its lock.

local LIBRARY_BYTES = 300000 -- this library without any lock
local LOCKS_MAX = 1000000
local JOBS_MAX = 100000
local BATCH_LEN, BATCH_BYTES = 64, 220000 -- the most locks that a client's batch takes, with the longest names
local QUEUE_BYTES_MAX = 32000000 -- some 45,000 waiters
local COLLECTION_KB = 100 -- a step of this size takes some milliseconds
local TOO_MANY = 'FULL it holds a million locks, which is its limit: hold fewer, or give some names to other servers'
local TOO_LARGE = 'FULL its locks would take over a quarter of its maxmemory: hold fewer locks, give them shorter names, or raise maxmemory'

queue_bytes = 0 -- what the wait queues of all spaces take: see waiters.lua
local budget_bytes, queue_bytes_max = math.huge, QUEUE_BYTES_MAX

-- Sets the budget, so that the library stays within a quarter of the server's memory.
function set_budget(max_bytes)
  budget_bytes = max_bytes > 0 and floor(max_bytes / 4) - LIBRARY_BYTES or math.huge
  queue_bytes_max = min(QUEUE_BYTES_MAX, floor(budget_bytes / 4))
end

-- Jobs and queues beyond their shares, from claims or from an earlier limit, crowd out no locks.
local function is_budget_spent()
  return vote_tally.bytes + min(job_tally.bytes, budget_bytes / 2) + min(queue_bytes, queue_bytes_max) >= budget_bytes
end

-- Returns why no new lease is granted, or false.
function why_full()
  return vote_tally.len >= LOCKS_MAX and TOO_MANY or is_budget_spent() and TOO_LARGE
end

function has_room_for_batch()
  return vote_tally.len + BATCH_LEN <= LOCKS_MAX and vote_tally.bytes + job_tally.bytes + queue_bytes + BATCH_BYTES <= budget_bytes
end

function has_room_for_queues()
  return queue_bytes < queue_bytes_max and not is_budget_spent()
end

function has_room_for_jobs()
  return job_tally.len < JOBS_MAX and job_tally.bytes < budget_bytes / 2
end

local peak_bytes, cycles_due = 0, 0
-- Redis runs the garbage collector only every 50 calls, so a quiet server would keep the memory of a burst for hours. The cycle that is
-- running may have seen the locks alive, so two are due.
function collect_garbage()
  local bytes = vote_tally.bytes + job_tally.bytes + queue_bytes
  if bytes > peak_bytes then peak_bytes = bytes end
  if bytes < peak_bytes / 2 - LIBRARY_BYTES / 4 then peak_bytes, cycles_due = bytes, 2 end
  if cycles_due > 0 and collectgarbage('step', COLLECTION_KB) then cycles_due = cycles_due - 1 end
end
