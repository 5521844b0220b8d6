-- The wait queue of a lock. Whoever frees the lock grants it to the first waiter, in the same step. The
-- queue is a hint, never a vote: if it cannot be read, nobody waits, and all other operations still work.
--
-- A holder whose lock is missing here, after an outage for example, would never find it free between two waiters. So a
-- restore that finds another lock leaves a claim. The next release runs that restore again, before it looks for a waiter.
-- Nothing else does: the claim's owner may be gone, and a caller that finds the lock free must get it.

local QUEUE_MS = 15000 -- how long a queue lasts after the last request
local QUEUE_MS_TEXT = tostring(QUEUE_MS) -- Redis would format a number for each command
local QUEUE_LEN_MAX = 1024
local TICKET_SLACK_US = 500000 -- how far a ticket may be from this server's clock, not counting the time waited
local TICKET_AGE_US_MAX = 3600000000

local QUEUES_MAX = 4096

-- Remembers which names have a queue, so that other names need no extra call. If there are too many, any name may have one for a while.
local function remember_queue(name)
  space.queue_until_us = now_us + (QUEUE_MS + 1000) * 1000
  if space.queued[name] then return end
  if space.queued_len == QUEUES_MAX then
    space.queued, space.queued_len, space.any_queued_until_us = {}, 0, space.queue_until_us
    update_plain(space)
  end
  space.queued[name], space.queued_len = true, space.queued_len + 1
end

local function forget_queue(name)
  if space.queued[name] then space.queued[name], space.queued_len = nil, space.queued_len - 1 end
end

function has_queue(name)
  return now_us < space.queue_until_us and (space.queued[name] or now_us < space.any_queued_until_us)
end

-- Returns the claim on a lock, or nil. Claims exist only in memory, as the value in `space.queued`.
local function claim_on(name)
  local claim = space.queued[name]
  return claim ~= true and claim and now_us < claim.until_us and claim or nil
end

-- Restores a lock, or leaves a claim if another owner has it. Of two claims, the later lease's stays. An extend leaves
-- none: it may have been on its way since before an outage, and its claim would block the lock for nobody.
function restore_or_claim(name, owner, token, stripe, ttl)
  local code, value = restore(name, owner, token, stripe, ttl)
  if code ~= HELD then return code, value end
  remember_queue(name)
  local other = claim_on(name)
  if not other or tonumber(other.token) <= tonumber(token) then
    space.queued[name] = {owner = owner, token = token, stripe = stripe, until_us = now_us + ttl * 1000}
  end
  return code, value
end

-- Grants the free lock to the holder that has claimed it, until the end that its renewal asked for. The holder finds it at
-- its next renewal. Returns whether it got the lock.
local function grant_claim(name)
  local claim = claim_on(name)
  if not claim then return false end
  space.queued[name] = true
  local left_ms = min(floor((claim.until_us - now_us) / 1000), space.ttl_ms)
  -- An error in this restore must not fail the request that freed the lock.
  local is_done, code = pcall(restore, name, claim.owner, claim.token, claim.stripe, left_ms)
  return is_done and code == GRANTED
end

-- Returns the first half of an owner id, which names the client. All owners of a client share one place in a queue.
function client_of(owner)
  return sub(owner, 1, 16)
end

-- Returns a waiter's place in the queue. The ticket tells how long it has waited. A wrong clock must not keep it first forever.
function place_of(proposal, ticket)
  local proposed = tonumber(proposal)
  local clamped = min(max(proposed, now_us - TICKET_SLACK_US), now_us + TICKET_SLACK_US)
  local place = tonumber(ticket or proposal) - proposed + clamped
  return min(max(place, now_us - TICKET_AGE_US_MAX), now_us + TICKET_SLACK_US)
end

-- Removes the clients from this rank on whose requests have expired, up to the first one that still waits. `step` is 1 to
-- go towards the end of the queue, and -1 towards its front.
local function remove_gone(name, queue, rank, step)
  for _ = 1, QUEUE_LEN_MAX do
    local client = rank >= 0 and call('ZRANGE', queue, rank, rank)[1]
    if not client or read_text(space.waiter .. client .. ':' .. name) then return end
    call('ZREM', queue, client)
    rank = rank + min(step, 0)
  end
end

-- Adds a waiter to the queue, or moves it, and stores its request. Returns how many waiters are ahead of it, or nil if it could not join.
function enqueue(name, owner, proposal, stripe, ttl, ticket)
  local queue, client = space.queue .. name, client_of(owner)
  local added = pcall_redis('ZADD', queue, text_of(place_of(proposal, ticket), ticket), client)
  if type(added) ~= 'number' then return nil end
  remember_queue(name)
  call('PEXPIRE', queue, QUEUE_MS_TEXT)
  local is_full = added == 1 and call('ZCARD', queue) > QUEUE_LEN_MAX
  -- Waiters that ask again keep the queue alive, so they remove the dead ones beside them. Most waiters never do.
  if added == 0 or is_full then
    local rank = call('ZRANK', queue, client)
    remove_gone(name, queue, rank + 1, 1)
    remove_gone(name, queue, rank - 1, -1)
  end
  if is_full and call('ZCARD', queue) > QUEUE_LEN_MAX then call('ZREMRANGEBYRANK', queue, -1, -1) end
  local ahead = call('ZRANK', queue, client)
  if not ahead then return nil end
  -- The waiter may have stalled, so its grant lasts half of its TTL until it renews. It asks again before this request expires.
  local given_ms = max(floor(tonumber(ttl) / 2), 1)
  local request = owner .. ' ' .. proposal .. ' ' .. stripe .. format(' %d', given_ms)
  call('SET', space.waiter .. client .. ':' .. name, request, 'PX', format('%d', max(floor(given_ms / 2), 1)))
  return ahead
end

-- Returns the command that reaches a client which listens on this server, or false. The message is empty, so it is no vote.
-- PUBLISH also counts clients subscribed to every channel, and a cluster sends it to every node.
local function find_listener(channel)
  if is_cluster and redis.acl_check_cmd('SPUBLISH', channel, '') and pcall_redis('SPUBLISH', channel, '') == 1 then return 'SPUBLISH' end
  local heard = pcall_redis('PUBLISH', channel, '')
  if type(heard) ~= 'number' or heard == 0 then return false end
  return (space.eavesdroppers == 0 or heard > count_eavesdroppers(space)) and 'PUBLISH'
end

-- Grants the free lock to a waiter if its client is listening. Returns the lock's TTL in ms, or nil if the lock is still free.
-- The notification is a vote, and is never taken back: replicas and other nodes of a cluster deliver it too, and are not counted.
local function grant_to(name, request)
  local owner, proposal, stripe, given_ms = match(request, '^(%x+) (%d+) (%d+) (%d+)$')
  local channel = owner and space.wake .. client_of(owner)
  local publish = channel and find_listener(channel)
  local token = publish and take(space.lock .. name, owner, proposal, stripe, given_ms)
  if not token then return nil end
  call(publish, channel, name .. ' ' .. owner .. ' ' .. proposal .. ' ' .. text_of(token, proposal) .. ' ' .. space.voter)
  return tonumber(given_ms)
end

-- Grants the free lock to the first waiter that is listening, but never to the asker, nor to a waiter that has not waited
-- longer than the asker. Returns the TTL of the waiter's lock in ms, or nil. A release has no asker, and serves a claim first.
function hand_over(name, asker, place)
  if quarantine_ms > 0 or trouble then return nil end -- a grant would be a vote
  if now_us < space.grace_until_us and call('EXISTS', space.grace .. name) == 1 then return nil end
  if not asker and grant_claim(name) then return nil end
  local queue = space.queue .. name
  for _ = 1, QUEUE_LEN_MAX do
    local first = place and pcall_redis('ZRANGE', queue, '0', '0', 'WITHSCORES') or pcall_redis('ZRANGE', queue, '0', '0')
    local client = first[1]
    if not client then
      if not claim_on(name) then forget_queue(name) end
      return nil
    end
    if client ~= asker and place and place <= tonumber(first[2]) then return nil end
    call('ZREM', queue, client)
    local key = space.waiter .. client .. ':' .. name
    local request = read_text(key)
    call('DEL', key)
    if client == asker then return nil end
    local given_ms = request and grant_to(name, request)
    if given_ms then return given_ms end
  end
  return nil
end

-- Removes an owner's request from the queue, and its claim.
function leave_queue(name, owner)
  local claim = claim_on(name)
  if claim and claim.owner == owner then space.queued[name] = true end
  local client = client_of(owner)
  local key = space.waiter .. client .. ':' .. name
  if sub(read_text(key) or '', 1, 33) == owner .. ' ' then
    call('DEL', key)
    pcall_redis('ZREM', space.queue .. name, client)
  end
end
