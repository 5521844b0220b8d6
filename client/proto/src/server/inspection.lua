-- Checks whether this server is fit to vote. Its role, replicas and eviction policy can
-- change at any time, so INFO is read again once it is 0.1 s old.
--
-- While it may evict a vote that has no copy, it also reads its count of evicted keys in every call. Nothing is evicted during a call.

inspected_us = -1
replication = false -- why this server may vote only in a set that is made for failovers, and what to change
trouble = false     -- the same, if it applies to the space of the current batch
local promotion = nil     -- changes whenever this server is promoted from replica to primary
is_promoted = false -- whether its data came from a replica, or may have
has_replicated = false -- whether this process has been a replica; one that has loaded a snapshot may only look promoted
history = nil       -- with copies: changes with each promotion too, and unlike `promotion` never changes back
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

-- Adjusts deadlines after the clock was set back, so that no wait gets longer. Lock keys do last longer.
local function set_back(of, step_us)
  of.quarantine_until_us = max(0, of.quarantine_until_us - step_us)
  of.voted_us, of.copied_from_us, of.touch_us = of.voted_us - step_us, of.copied_from_us - step_us, of.touch_us - step_us
  of.inherited_until_us = max(0, of.inherited_until_us - step_us)
  for _, peer in pairs(of.peers) do
    for _, field in ipairs({'next_us', 'claimed_us', 'objected_us'}) do
      peer[field] = peer[field] and peer[field] - step_us
    end
  end
end

-- Whether a command failed for lack of a permission. Redis 7.0 words this differently from later versions.
function is_forbidden(failure)
  return find(failure.err, 'user executing the script', 1, true) or find(failure.err, 'ACL failure', 1, true)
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

-- Begins to copy votes if the server may evict keys, or has evicted some.
local function inspect_evictions(info, limit)
  -- CONFIG RESETSTAT sets the count to zero, which may hide an eviction.
  local evicted = info_field(info, 'evicted_keys')
  local has_lost = evicted ~= evicted_keys and inspected_us >= 0 and (evicted ~= '0' or is_copying)
  local policy = info_field(info, 'maxmemory_policy')
  local may_evict = limit ~= '0' and policy ~= 'noeviction'
  counts_only_writes = may_evict and sub(policy, -4) == '-lrm'
  evicted_keys, counts_evictions = evicted, false
  if not (is_copying or has_lost or may_evict) then return end
  for _, of in pairs(spaces) do
    if not is_copying then begin_copies(of) end
    if has_lost then handle_loss(of, EVICTED) end
    counts_evictions = counts_evictions or now_us < of.copied_from_us
  end
  is_copying, history = true, info_field(info, 'master_replid')
  sweep_notes(copies, now_us - inspected_us)
  sweep_notes(job_copies, now_us - inspected_us)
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
  for _, of in pairs(spaces) do
    if now_us < inspected_us then set_back(of, inspected_us - now_us) end
    of.eavesdroppers = nil
    update_plain(of)
    fold_counters(of)
    sweep_notes(of.expected, now_us - inspected_us)
  end
  sweep_queues()
  local limit = info_field(info, 'maxmemory')
  inspect_evictions(info, limit)
  set_budget(tonumber(limit or 0) or 0)
  replication, inspected_us = find_replication(info), now_us
end
