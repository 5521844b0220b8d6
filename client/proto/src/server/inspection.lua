-- luacheck: globals inspected_us replication trouble is_promoted has_replicated history is_cluster CLUSTER counts_evictions
-- luacheck: globals counts_only_writes INSPECTION_US has_evicted is_inspection_due count_eavesdroppers reason_of check_write inspect
-- luacheck: globals may_lock_all promotion_id
-- luacheck: read globals call pcall_redis find match sub max now_us space spaces is_forbidden TTL_MS_MAX forget_spaces handle_loss EVICTED
-- luacheck: read globals sweep_share sweep_notes sweep_queues fold_counters set_budget collect_garbage
--
-- Checks whether this server is fit to vote. Its role, replicas and eviction policy can
-- change at any time, so INFO is read again once it is 0.1 s old.
--
-- While it may evict a lock of library 16, it also reads its count of evicted keys in every call. Nothing is evicted during a call.

inspected_us = -1
replication = false -- why this server may vote only in a set that is made for failovers, and what to change
trouble = false     -- the same, if it applies to the space of the current batch
local promotion = nil     -- changes whenever this server is promoted from replica to primary
is_promoted = false -- whether its data came from a replica, or may have
has_replicated = false -- whether this process has been a replica; one that has loaded a snapshot may only look promoted
history = nil       -- changes with each promotion too, and unlike `promotion` never changes back
is_cluster = false
CLUSTER = 'cluster mode is on: name the whole cluster with the single URL redis-cluster://HOST:PORT'
local REPLICA = 'it has a replica, which would vote a second time if it were promoted: detach it (REPLICAOF NO ONE on the replica), '
  .. 'or run `leasehold members failovers on`'
counts_evictions = false
counts_only_writes = false -- whether its eviction policy takes a key for unused unless it is written
local evicted_keys = '0'
INSPECTION_US = 100000

-- Returns the value of a field, or nil if it is missing. Finds it by plain search, because a pattern would take longer than INFO itself.
local function info_field(info, name)
  local _, last = find(info, '\n' .. name .. ':', 1, true)
  return last and match(info, '^[^\r\n]*', last + 1)
end

function has_evicted()
  return info_field(call('INFO', 'stats'), 'evicted_keys') ~= evicted_keys
end

function is_inspection_due()
  return now_us - inspected_us >= INSPECTION_US or now_us < inspected_us or counts_evictions and has_evicted()
end

local function find_replication(info)
  if is_cluster then return CLUSTER end
  for number = 0, tonumber(info_field(info, 'connected_slaves') or 0) - 1 do
    -- A backup by `redis-cli --rdb` looks like a replica without a port, and disappears when it is done.
    local port = match(info_field(info, 'slave' .. number) or '', 'port=(%d+),state=online')
    if port and port ~= '0' then return REPLICA end
  end
  return false
end

-- Counts the clients subscribed to every channel (PSUBSCRIBE *). Nobody else listens to the channel used here.
function count_eavesdroppers(of)
  local heard = pcall_redis('PUBLISH', of.wake .. '-', '')
  return type(heard) == 'number' and heard or 0
end

local DEADLINES = {'quarantine_until_us', 'firm_until_us', 'doubt_us', 'voted_us', 'inherited_until_us', 'copying_until_us',
  'counted_us', 'keys_until_us', 'unmarked_until_us', 'paged_until_us'}

-- Adjusts deadlines after the clock was set back, so that no wait gets longer.
local function set_back(of, step_us)
  for _, field in ipairs(DEADLINES) do of[field] = max(0, of[field] - step_us) end
  for at, until_us in ipairs(of.roster and of.roster.outlasted_us or {}) do of.roster.outlasted_us[at] = max(0, until_us - step_us) end
  if of.lack then of.lack.turn_us, of.lack.ask_us = of.lack.turn_us - step_us, max(0, of.lack.ask_us - step_us) end
  for _, peer in pairs(of.peers) do
    for _, field in ipairs({'next_us', 'claimed_us', 'objected_us'}) do
      peer[field] = peer[field] and peer[field] - step_us
    end
  end
end

-- Returns an error's message. Redis 7.0 does not say which command a user may not run, so this adds all that the user lacks.
function reason_of(failure, space_name)
  local reason = type(failure) == 'table' and failure.err or tostring(failure)
  if not find(reason, "can't run this command", 1, true) then return reason end
  local key = match(space_name or space.name, '^[^@]*') .. ':member'
  for _, command in ipairs({{'time'}, {'select', '0'}, {'get', key}, {'set', key, ''}, {'del', key}, {'exists', key}, {'pttl', key},
    {'pexpire', key, '1'}}) do
    if not redis.acl_check_cmd(unpack(command)) then reason = reason .. ' +' .. command[1] end
  end
  return (string.gsub(reason, 'this command or subcommand %+', '+'))
end

-- A vote writes no key, so these two check what a write would. Redis itself refuses a function without the flag no-writes on a replica,
-- with too few replicas, and with a full disk.
local may_run = redis.acl_check_cmd

function check_write(key)
  if may_run('SET', key, '') then return end
  error({err = 'NOPERM this user may not SET key ' .. key .. ': give it the rules of deploy/leasehold.acl'})
end

-- Returns whether this user may write any lock of the space, which is so if it may write the one without a name.
function may_lock_all(of)
  -- A primary that is cut off from its cluster may still allow reads. This write changes nothing, and fails there.
  if is_cluster then call('PEXPIRE', of.member, '1', 'GT') end
  return may_run('SET', of.lock, '')
end

-- Reads INFO. Some managed services do not offer it to functions, or leave out what a vote depends on.
local function read_info()
  local info, problem = pcall_redis('INFO', 'replication', 'memory', 'stats', 'cluster'), nil
  if type(info) ~= 'string' then
    if is_forbidden(info) then
      error({err = 'NOPERM this user may not run INFO, by which the server sees whether it may vote: allow +info'})
    end
    problem = 'its functions cannot run INFO (' .. info.err .. ')'
  else
    for _, name in ipairs({'role', 'maxmemory_policy', 'evicted_keys'}) do
      if not info_field(info, name) then problem = 'its INFO has no field ' .. name end
    end
  end
  if not problem then return info end
  error({err = 'NOTREADY ' .. problem .. ', so it cannot see whether it may vote: use another server, see "Managed services" in docs/hosted.md'})
end

local function inspect_evictions(info, limit)
  local evicted, policy = info_field(info, 'evicted_keys'), info_field(info, 'maxmemory_policy')
  local may_evict = limit > 0 and policy ~= 'noeviction'
  -- CONFIG RESETSTAT sets the count to zero, which may hide an eviction.
  local has_lost = evicted ~= evicted_keys and inspected_us >= 0 and (evicted ~= '0' or may_evict)
  evicted_keys, counts_evictions, counts_only_writes = evicted, false, may_evict and sub(policy, -4) == '-lrm'
  for _, of in pairs(spaces) do
    if has_lost then handle_loss(of, EVICTED) end
    counts_evictions = counts_evictions or may_evict and now_us < of.keys_until_us
  end
end

-- Frees a part of what has expired. A lock from before a step back of the clock ends after the longest TTL.
local function sweep(of, share)
  local latest_us = now_us + TTL_MS_MAX * 1000
  sweep_notes(of.locks, share, latest_us)
  sweep_notes(of.graces, share, latest_us)
  sweep_notes(of.released, share, latest_us)
  sweep_notes(of.revocations, share, math.huge)
  sweep_notes(of.jobs, share, math.huge)
  fold_counters(of.tokens)
end

function inspect()
  local info = read_info()
  is_cluster = info_field(info, 'cluster_enabled') == '1'
  if not find(info, 'role:master', 1, true) then
    forget_spaces() -- another server votes with this data
    error({err = 'READONLY it is a replica'})
  end
  -- A replica refuses these functions, so this server may have been one unnoticed, while another voted in its place. A first
  -- replica or a backup sets the field to zeros.
  local previous_id = info_field(info, 'master_replid2')
  is_promoted = match(previous_id or '', '[^0]') ~= nil
  if previous_id ~= promotion and is_promoted then forget_spaces() end
  promotion, promotion_id = previous_id, is_promoted and sub(previous_id, 1, 16) or '0'
  has_replicated = (info_field(info, 'total_net_repl_input_bytes') or '0') ~= '0'
  history = info_field(info, 'master_replid')
  local share = sweep_share(now_us - inspected_us)
  for _, of in pairs(spaces) do
    if now_us < inspected_us then set_back(of, inspected_us - now_us) end
    of.eavesdroppers, of.plain_until_us = nil, 0
    if next(of.spans) then of.spans = {} end
    sweep(of, share)
  end
  sweep_queues()
  collect_garbage()
  local limit = tonumber(info_field(info, 'maxmemory') or 0) or 0
  inspect_evictions(info, limit)
  set_budget(limit)
  replication, inspected_us = find_replication(info), now_us
end
