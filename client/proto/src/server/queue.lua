-- luacheck: globals restore_or_claim place_of enqueue keep_place hand_over leave_queue tend_queue space
-- luacheck: read globals call pcall_redis min max floor text_of now_us quarantine_ms trouble is_cluster count_eavesdroppers
-- luacheck: read globals GRANTED HELD MISSING WAITING take restore has_room_for_queues note_on left_ms_of
-- luacheck: read globals client_of queue_of open_queue rank_of add_waiter remove_waiter close_queue
--
-- The wait queue of a lock. Whoever frees the lock grants it to the first waiter, in the same step. The queue is a hint, never a vote.
--
-- Only a fresh request is granted: one younger than a quarter of its TTL. So a waiter near the front asks again within that time. A
-- backlog of such waiters would keep this server overloaded. So a waiter behind the front of a slow queue is told that it is far. It then
-- only keeps its place, which is cheap and needed once in a TTL. When it reaches the front, it is reminded to ask again.
--
-- A holder whose lock is missing here, after an outage for example, would never find it free between two waiters. So a
-- restore that finds another lock leaves a claim. The next release runs that restore again, before it looks for a waiter.
-- Nothing else does: the claim's owner may be gone, and a caller that finds the lock free must get it.

local QUEUE_LEN_MAX = 1024
local FRONT_LEN = 2 -- a reminded waiter has the time of two hand-overs to ask again
local FAR = 1048576 -- added to the number of waiters ahead.
local DEAF_US = 150000 -- a waiter that has got the lock from another server asks again within this time
local TICKET_SLACK_US = 500000 -- how far a ticket may be from this server's clock, not counting the time waited
local TICKET_AGE_US_MAX = 3600000000

-- Restores a lock, or leaves a claim if another owner has it. Of two claims, the later lease's stays. An extend leaves
-- none: it may have been on its way since before an outage, and its claim would block the lock for nobody. A claim
-- needs no room in the budget, because a lock has at most one.
function restore_or_claim(name, owner, token, stripe, ttl)
  local code, value = restore(name, owner, token, stripe, ttl)
  local queue = code == HELD and open_queue(name)
  if queue and not (queue.claim and tonumber(queue.claim.token) > tonumber(token)) then
    queue.claim = {owner = owner, token = token, stripe = stripe, until_us = now_us + ttl * 1000}
    queue.ends_us = min(queue.ends_us, queue.claim.until_us)
  end
  return code, value
end

-- Grants the free lock to the holder that has claimed it, until the end that its renewal asked for. The holder finds it at
-- its next renewal. Returns whether it got the lock.
local function grant_claim(name, queue)
  local claim = queue.claim
  if not claim then return false end
  queue.claim = nil
  local left_ms = min(floor((claim.until_us - now_us) / 1000), space.ttl_ms)
  -- An error in this restore must not fail the request that freed the lock.
  local is_done, code = pcall(restore, name, claim.owner, claim.token, claim.stripe, left_ms)
  return is_done and code == GRANTED
end

-- Returns a waiter's place in the queue. The ticket tells how long it has waited. A wrong clock must not keep it first forever.
function place_of(proposal, ticket)
  local proposed = tonumber(proposal)
  local clamped = min(max(proposed, now_us - TICKET_SLACK_US), now_us + TICKET_SLACK_US)
  local place = tonumber(ticket or proposal) - proposed + clamped
  return min(max(place, now_us - TICKET_AGE_US_MAX), now_us + TICKET_SLACK_US)
end

-- Returns the command that reaches a client which listens on this server, or false. The message is empty, so it is no vote.
-- PUBLISH also counts clients subscribed to every channel, and a cluster sends it to every node.
local function find_listener(channel)
  if is_cluster and redis.acl_check_cmd('SPUBLISH', channel, '') and pcall_redis('SPUBLISH', channel, '') == 1 then return 'SPUBLISH' end
  local heard = pcall_redis('PUBLISH', channel, '')
  if type(heard) ~= 'number' or heard == 0 then return false end
  space.eavesdroppers = space.eavesdroppers or count_eavesdroppers(space)
  return heard > space.eavesdroppers and 'PUBLISH'
end

-- Returns an eighth of a waiter's TTL. A waiter that is not far asks again within that time.
local function pace_us(waiter)
  return waiter.given_ms * 250
end

-- Call this at the end of each operation that may have changed a queue. Reminds the far waiters that have reached the front, and
-- removes those whose client is gone.
function tend_queue(name, queue)
  local rank = 1
  while rank <= FRONT_LEN and queue[rank] do
    local waiter = queue[rank]
    local channel = waiter.is_far and space.wake .. client_of(waiter.owner)
    local publish = channel and find_listener(channel)
    if publish then
      call(publish, channel, name)
      -- One that does not ask may be paused, and must make room at the front.
      waiter.is_far, waiter.until_us = false, max(waiter.fresh_until_us, now_us + pace_us(waiter))
      queue.ends_us, queue.reminded_us = min(queue.ends_us, waiter.until_us), now_us
    end
    if channel and not publish then remove_waiter(queue, rank) else rank = rank + 1 end
  end
  close_queue(queue)
end

local function waiting(ahead, left_ms)
  return WAITING, ahead * 4294967296 + min(left_ms, 4294967295)
end

-- Adds a waiter to the queue for a lock that lasts left_ms, or moves it. If there is no room, the waiter gets the same reply, and
-- finds the lock by asking. Any other reply would make it ask every few milliseconds.
function enqueue(name, owner, proposal, stripe, ttl, ticket, left_ms)
  local queue = queue_of(name) or has_room_for_queues() and open_queue(name)
  if not queue then return waiting(0, left_ms) end
  local earlier, place = queue.of[client_of(owner)], place_of(proposal, ticket)
  if earlier then remove_waiter(queue, rank_of(queue, earlier.place, earlier.owner)) end
  local rank = rank_of(queue, place, owner)
  -- The waiter may have stalled, so its grant lasts half of its TTL until it renews.
  local waiter = {owner = owner, proposal = proposal, stripe = stripe, given_ms = max(floor(ttl / 2), 1), place = place}
  waiter.fresh_until_us = now_us + 2 * pace_us(waiter)
  -- In a fast queue, the waiter gets the lock before it would ask again, and a reminder would only cost time. While the lock is
  -- kept free, all who are ahead may be paused.
  waiter.is_far = rank > FRONT_LEN and now_us >= queue.kept_until_us and now_us - queue[1].place >= pace_us(waiter)
  waiter.until_us = waiter.is_far and now_us + 8 * pace_us(waiter) or waiter.fresh_until_us
  add_waiter(queue, rank, waiter)
  queue.ends_us = min(queue.ends_us, waiter.until_us)
  if not earlier and (#queue > QUEUE_LEN_MAX or not has_room_for_queues()) then remove_waiter(queue, #queue) end
  local ahead = rank - 1 + (waiter.is_far and FAR or 0)
  tend_queue(name, queue)
  return waiting(ahead, left_ms)
end

-- Keeps a far waiter's place for another TTL, without making its request fresh. Any other reply than WAITING tells it to ask again.
function keep_place(name, owner)
  local queue = queue_of(name)
  if not queue then return MISSING, 0 end
  tend_queue(name, queue)
  local waiter = queue.of[client_of(owner)]
  local held, end_us = note_on(space.locks, space.lock .. name)
  if not (held and waiter and waiter.is_far and waiter.owner == owner) then return MISSING, 0 end
  waiter.until_us = now_us + 8 * pace_us(waiter)
  return waiting(FAR + rank_of(queue, waiter.place, owner) - 1, left_ms_of(end_us))
end

-- Grants the free lock to a waiter if its client is listening. Returns whether it did.
-- The notification is a vote, and is never taken back: replicas and other nodes of a cluster deliver it too, and are not counted.
local function grant_to(name, waiter)
  local owner, proposal = waiter.owner, waiter.proposal
  local channel = space.wake .. client_of(owner)
  local publish = find_listener(channel)
  local token = publish and take(space.lock .. name, owner, proposal, waiter.stripe, waiter.given_ms)
  if not token then return false end
  call(publish, channel, name .. ' ' .. owner .. ' ' .. proposal .. ' ' .. text_of(token, proposal) .. ' ' .. space.voter)
  return true
end

-- Grants the free lock to the first fresh waiter that is listening, but never to the asker, nor to a waiter that has not waited
-- longer than the asker. Returns for how many ms the lock is another's, or nil. A release has no asker, and serves a claim first.
--
-- A waiter that was just reminded must not lose its turn to a quicker one, so the lock is kept free for it. Only a release begins that,
-- because any number of paused waiters could otherwise take turns at keeping it.
--
-- The same holds for a waiter that does not listen, if the `giver` of the lock has just joined the queue again, as in a tie. That waiter
-- may have the lock on another server, and the giver would get this one back for ever.
function hand_over(name, queue, asker, place, giver)
  if quarantine_ms > 0 or trouble then return nil end -- a grant would be a vote
  if note_on(space.graces, space.lock .. name) then return nil end
  if not asker and grant_claim(name, queue) then return nil end
  local own, rank = asker and queue.of[asker], 1
  while queue[rank] do
    local waiter = queue[rank]
    if waiter == own then remove_waiter(queue, rank) end
    if waiter == own or place and place <= waiter.place then return nil end
    if now_us < waiter.fresh_until_us then
      local is_granted, again = grant_to(name, waiter), giver and queue.of[giver]
      if not is_granted and again and again ~= waiter and again.fresh_until_us == now_us + 2 * pace_us(again) then
        queue.kept_until_us = now_us + DEAF_US
      end
      if not is_granted and now_us < queue.kept_until_us then return (queue.kept_until_us - now_us) / 1000 end
      remove_waiter(queue, rank)
      if is_granted then return waiter.given_ms end
    else
      if not asker then queue.kept_until_us = (waiter.is_far and now_us or queue.reminded_us) + floor(waiter.given_ms / 8) * 1000 end
      if now_us < queue.kept_until_us then return (queue.kept_until_us - now_us) / 1000 end
      rank = rank + 1
    end
  end
  return nil
end

-- Removes an owner's request from the queue, and its claim.
function leave_queue(queue, owner)
  if queue.claim and queue.claim.owner == owner then queue.claim = nil end
  local waiter = queue.of[client_of(owner)]
  if waiter and waiter.owner == owner then remove_waiter(queue, rank_of(queue, waiter.place, owner)) end
end
