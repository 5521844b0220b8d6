-- A server that may evict keys keeps a copy of each vote in this library's memory, which nothing evicts. An operation first puts back
-- the keys that it reads. So neither an eviction nor a flush makes the server forget a vote, and it need not tell them apart.
--
-- Votes from before the first copy have none. Until they have ended, any loss of keys starts a quarantine.
--
-- From 7.4 on, Redis counts this memory towards maxmemory, so copies take it away from the cache's owner. They have a budget, for all spaces
-- together. Jobs may use half of it, and wait queues a quarter.
-- Only new leases are refused for it: a vote always gets its copy. Valkey calls itself Redis 7.2.
--
-- A server that evicts nothing has no copies. Its wait queues get the same share if they count, because it refuses all writes when it is full.

local IS_COUNTED = redis.REDIS_VERSION_NUM >= 0x070400
local LIBRARY_BYTES = 300000 -- this library without any copy
local COPIES_MAX = 150000 -- with this many copies, in all spaces together, the server grants no new lease
local QUEUE_BYTES_MAX = 32000000 -- on any server; that is some 45,000 waiters
local FULL = 'FULL it may evict keys, and so holds at most 150,000 locks: hold fewer, or restart it with maxmemory-policy noeviction'
local SMALL = 'FULL it may evict keys, and its copies of locks would take over a quarter of its maxmemory: hold fewer locks, give them '
  .. 'shorter names, or raise maxmemory'
EVICTED = 'keys were evicted, because its memory is full'

is_copying = false -- stays true whatever the policy becomes: a key that is gone exists only as its copy
copies = new_notes()     -- of locks, grace locks and revocations
job_copies = new_notes() -- of the starts and marks of scheduled jobs, which last for weeks: see schedule.lua
budget_bytes = math.huge
queue_bytes = 0 -- what the wait queues of all spaces take: see waiters.lua
local queue_bytes_max = QUEUE_BYTES_MAX

-- Sets the budget, so that the library stays within a quarter of the server's memory.
function set_budget(max_bytes)
  local bytes = max_bytes > 0 and floor(max_bytes / 4) - LIBRARY_BYTES or math.huge
  if is_copying then budget_bytes = bytes end
  queue_bytes_max = (is_copying or IS_COUNTED) and min(QUEUE_BYTES_MAX, floor(bytes / 4)) or QUEUE_BYTES_MAX
end

-- Jobs and queues beyond their shares, from claims or from an earlier library or limit, crowd out no locks.
local function is_budget_spent()
  return IS_COUNTED and copies.bytes + min(job_copies.bytes, budget_bytes / 2) + min(queue_bytes, queue_bytes_max) >= budget_bytes
end

-- Returns why no new lease is granted, or false.
function why_full()
  return copies.len >= COPIES_MAX and FULL or is_budget_spent() and SMALL
end

function has_room_for_queues()
  return queue_bytes < queue_bytes_max and not is_budget_spent()
end

-- Returns the value of a key's copy, and how many ms it lasts. Returns nothing if there is none.
function copy_of(key)
  local copy = note_on(copies, key)
  if copy then return copy[2], max((copy[1] - now_us) / 1000, 1) end
end

-- The copy also wins over another value: old data may have returned without its record.
local function put_back(key)
  local value, left_ms = copy_of(key)
  if value and pcall_redis('GET', key) ~= value then call('SET', key, value, 'PX', left_ms) end
end

function put_back_locks(name)
  if now_us < space.grace_until_us then put_back(space.grace .. name) end
  put_back(space.lock .. name)
end

-- Call this for each space that has existed without copies.
function begin_copies(of)
  of.needs_notes, of.touch_us = true, 0
  if not has_voted[of.name] then return end
  of.uncopied_job_us = now_us
  of.copied_from_us = now_us + max(outlasting_ms(of.ttl_ms), QUARANTINE_MS_MIN) * 1000
end

-- Handles a loss of keys, which matters only for those without a copy.
function handle_loss(of, reason)
  of.lost_job_us = of.uncopied_job_us
  if now_us < of.copied_from_us then hold_votes(of, (of.copied_from_us - now_us) / 1000, reason) end
  if of.expected.len > 0 then of.expected = new_notes() end -- they predate the copies too
end

-- Gives up all votes, so that the next call of each space starts a quarantine.
function forget_spaces()
  spaces, callers, copies, job_copies = {}, {}, new_notes(), new_notes()
end
