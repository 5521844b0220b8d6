-- Reads the record in the data. Returns false if there is none.
local function read_member(name)
  inspect()
  space = spaces[name] or new_space(name)
  -- Without a hash tag, the keys would be in different slots.
  if is_cluster and not find(name, '{', 1, true) then error({err = 'NOTREADY ' .. CLUSTER}) end
  call('SELECT', space.database)
  local found = pcall_redis('GET', space.member)
  if type(found) == 'table' then
    -- A user who may not read the record must not start a quarantine for everyone else.
    if is_forbidden(found) then
      error({err = 'NOPERM this user may not read key ' .. space.member .. ': give it the rules of deploy/leasehold.acl'})
    end
    if sub(found.err, 1, 9) ~= 'WRONGTYPE' then error(found) end -- for example, its slot has moved
    found = false
  end
  -- A primary that is cut off from its cluster may still allow reads. This write changes nothing, and fails there.
  if is_cluster then call('PEXPIRE', space.member, '1', 'GT') end
  return found
end

local function has_expiry_of_record()
  return math.abs(clock_by_record() - now_us) < INSPECTION_US
end

-- Keeps the server from evicting the record as unused. `found` is the reply to reading it, which is use enough under most policies.
function touch_record(found)
  if counts_only_writes and found == space.record then pcall_redis('SET', space.member, found, 'XX', 'KEEPTTL') end
  space.touch_us = now_us + INSPECTION_US
end

-- Whether `settle` would find the data that the server voted with, and write no record.
function is_settled(name)
  local found = read_member(name)
  if not found or found ~= space.record or not has_expiry_of_record() then return false end
  if is_cluster then check_slot() end
  return true
end

-- Compares the record in memory with the one in the data. If they differ, votes may be lost, or old ones may be back: the record
-- gets a new witness, and a quarantine starts. Returns the reason, or nil if this is the data that the server voted with.
function settle(name)
  local found, reason = read_member(name), nil
  -- Copies make up for missing keys, but not for another process's votes. The missing record may have been that process's, if this
  -- server was a replica meanwhile, or if its slot was elsewhere.
  if not found and space.record and history and history == space.history and not is_cluster then
    handle_loss(space, 'its data was deleted')
    space.witness = random_id()
    write_record()
  elseif not found or found ~= space.record then
    local loss = not found and space.record and (is_copying and 'its record was evicted or deleted' or 'its data was deleted')
    -- Nothing in INFO proves that a server with a new replication id was never a replica.
    if loss and is_copying and space.history and not is_cluster then
      loss = loss .. ' while its replication id changed, as after a failover, or a backup by redis-cli --rdb'
    end
    -- While its slot was elsewhere, a member may have joined a set with a longer TTL. So it is like a replica with an old record.
    if loss and is_cluster and space.failovers then found = space.record end
    -- In a set for failovers, another process may have written the record, and knows better.
    if found and (space.failovers or find(found, 'members=' .. FAILOVERS, 1, true)) then space = new_space(name) end
    local is_precaution, is_successor, is_doubtful = not (space.record or found), false, false
    if space.record then
      -- The record in memory wins.
      reason = loss or 'older data returned'
    else
      reason = loss or found and 'it restarted, or its data was replaced' or 'it has no record of earlier votes'
      read_record(found or '')
      space.loss = loss
      -- Without a set, the server gets a new id, so that it ignores late requests to the endpoint that its data came from.
      if space.set == '-' then space.id = random_id() end
      space.process = space.process or random_id()
      is_successor = space.started == '1' and is_for_failovers(space.members)
      -- A replica may have missed any number of later sets, also the one that is made for failovers.
      is_doubtful, space.is_promoted = is_promoted, is_promoted
    end
    -- A record of a set that had not started does not tell in which set the server has voted since.
    local ttl_ms = space.started == '1' and not is_doubtful and space.ttl_ms or TTL_MS_MAX
    -- A new process in a set for failovers votes only when it is confirmed, and waits from then: see roster.lua.
    if not is_successor then start_quarantine(space, ttl_ms, reason, is_precaution) end
    -- Only a process that has been a replica since another one wrote the record has inherited it. Its primary may still vote.
    local written_after = is_doubtful and has_replicated and match(found or '', ' promotion=(%x+)')
    if written_after and written_after ~= promotion_id and space.started == '1' and not is_successor then
      space.inherited_until_us = space.quarantine_until_us
    end
    update_plain(space)
    space.is_unknown, space.is_declared, space.noticed_us = space.set == '-', false, now_us
    space.witness = random_id()
    write_record()
    spaces[name] = space
  elseif not has_expiry_of_record() then
    write_record() -- the text is right, but not its expiry: another library version wrote the record, or a person did
  end
  space.history = history
  if is_copying then touch_record(found) end
  if is_cluster then check_slot() end
  return reason
end
