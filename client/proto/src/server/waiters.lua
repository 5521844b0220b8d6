-- luacheck: globals client_of queue_of open_queue count_waiters rank_of add_waiter remove_waiter close_queue sweep_queues
-- luacheck: globals space queue_bytes, read globals sub min floor now_us
--
-- Stores the wait queues, in this library's memory. They are hints, so they need neither a disk nor replicas. queue.lua has the rules.
--
-- A queue is a list of waiters, sorted by `place` and then by `owner`. It also has these fields:
--   space, name     whose queue it is
--   index           its place in `queues`, until it is closed
--   of              its waiters by client
--   claim           the claim on its lock, if any
--   ends_us         nothing in it expires before this time
--   reminded_us     when a waiter was last reminded
--   kept_until_us   until when the free lock is kept for that waiter
-- A waiter and a claim expire at their `until_us`. Only this file sees one that has expired.

local QUEUE_BYTES = 1000 -- what an empty queue with a claim takes, besides its name
local WAITER_BYTES = 700
local SWEEP_STEPS = 1000 -- so many queues and waiters are looked at in one call, which takes under a millisecond

-- The queues of all spaces. A sweep cannot resume in a space's own table, because that may have grown meanwhile.
local queues, swept = {}, 0

-- Returns the first half of an owner id, which names the client. All owners of a client share one place in a queue.
function client_of(owner)
  return sub(owner, 1, 16)
end

-- Drops what has expired. Waiters ask again long before that, so this seldom runs.
local function drop_expired(queue)
  local len, kept = #queue, 0
  if queue.claim and now_us >= queue.claim.until_us then queue.claim = nil end
  queue.ends_us = queue.claim and queue.claim.until_us or math.huge
  for rank = 1, len do
    local waiter = queue[rank]
    queue[rank] = nil
    if now_us < waiter.until_us then
      kept = kept + 1
      queue[kept], queue.ends_us = waiter, min(queue.ends_us, waiter.until_us)
    else
      queue.of[client_of(waiter.owner)] = nil
    end
  end
  queue_bytes = queue_bytes - (len - kept) * WAITER_BYTES
end

-- Frees a queue if nothing is left in it, so that its lock takes the fast path again.
function close_queue(queue)
  if queue[1] or queue.claim or not queue.index then return end
  local of, last = queue.space, queues[#queues]
  queues[queue.index], last.index = last, queue.index
  queues[#queues], queue.index = nil, nil
  of.queued[queue.name], of.queued_len, queue_bytes = nil, of.queued_len - 1, queue_bytes - QUEUE_BYTES - #queue.name
  -- An empty table keeps its slots.
  if of.queued_len == 0 then of.queued = {} end
  if not queues[1] then queues = {} end
end

-- Returns a name's queue, or nil. It may be empty.
function queue_of(name)
  local queue = space.queued[name]
  if queue and now_us >= queue.ends_us then drop_expired(queue) end
  return queue
end

-- Returns a name's queue, which it creates if there is none.
function open_queue(name)
  local queue = queue_of(name)
  if queue then return queue end
  queue = {space = space, name = name, index = #queues + 1, of = {}, ends_us = math.huge, reminded_us = 0, kept_until_us = 0}
  queues[queue.index] = queue
  space.queued[name], space.queued_len, queue_bytes = queue, space.queued_len + 1, queue_bytes + QUEUE_BYTES + #name
  return queue
end

function count_waiters(name)
  return #(queue_of(name) or {})
end

-- Returns the rank that a waiter has, or would get. The first is 1.
function rank_of(queue, place, owner)
  local low, high = 1, #queue + 1
  while low < high do
    local middle = floor((low + high) / 2)
    local other = queue[middle]
    if other.place < place or other.place == place and other.owner < owner then low = middle + 1 else high = middle end
  end
  return low
end

function add_waiter(queue, rank, waiter)
  table.insert(queue, rank, waiter)
  queue.of[client_of(waiter.owner)], queue_bytes = waiter, queue_bytes + WAITER_BYTES
end

function remove_waiter(queue, rank)
  local waiter = table.remove(queue, rank)
  queue.of[client_of(waiter.owner)], queue_bytes = nil, queue_bytes - WAITER_BYTES
end

-- Frees some of the queues that nobody asks about any more, also those of a space that was dropped. It goes backwards, because a queue
-- that is freed makes room for the last one.
function sweep_queues()
  local steps = 0
  swept = swept > 0 and min(swept, #queues) or #queues
  while swept > 0 and steps < SWEEP_STEPS do
    local queue = queues[swept]
    if now_us >= queue.ends_us then
      steps = steps + #queue
      drop_expired(queue)
    end
    close_queue(queue)
    swept, steps = swept - 1, steps + 1
  end
end
