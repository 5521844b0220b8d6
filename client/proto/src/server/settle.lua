-- luacheck: globals is_settled settle space spaces
-- luacheck: read globals call pcall_redis find match sub read_clock is_forbidden now_us TTL_MS_MAX QUARANTINE_MS_MIN FAILOVERS
-- luacheck: read globals is_for_failovers promotion_id new_space read_record random_id clock_by_record write_record hold_votes start_quarantine
-- luacheck: read globals handle_loss quarantine_left_ms compare_mark inspected_us is_promoted has_replicated history is_cluster CLUSTER
-- luacheck: read globals counts_only_writes check_write may_lock_all adopt_counters adopt_expected
-- luacheck: read globals wait_for_memory quarantine_for_ms Entries Members
--
-- Compares a space's memory with its data. The server must have been inspected first.

-- Reads the record in the data. Returns false if there is none.
local function read_member(name)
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
  if is_cluster then may_lock_all(space) end -- fails if the cluster is down
  return found
end

-- Locks end by the record's clock, so it must be exact: a key that is copied with its remaining TTL expires a little later.
local function has_expiry_of_record()
  local before_us, by_record_us = now_us, clock_by_record()
  return before_us <= by_record_us and by_record_us <= read_clock()
end

-- While its slot migrates, a member can write no new key, and its record may be gone at any time. A quarantine tells that to clients and
-- health checks. Returns whether it migrates, which shows as an error for a key that is missing.
local function check_slot()
  local reply = is_cluster and pcall_redis('EXISTS', space.handover)
  if type(reply) ~= 'table' then return false end
  if is_forbidden(reply) then
    error({err = 'NOPERM this user may not run EXISTS, by which the server sees whether its slot migrates: allow +exists'})
  end
  if quarantine_left_ms() <= 1000 then
    hold_votes(space, QUARANTINE_MS_MIN, 'its slot is migrating; if that was interrupted, run `redis-cli --cluster fix`')
  end
  return true
end

-- Whether `settle` would find the data that the server voted with, and write nothing.
function is_settled(name)
  local found = read_member(name)
  if not found or found ~= space.record or not has_expiry_of_record() or space.may_have_counters then return false end
  check_slot()
  return true
end

-- Compares the record in memory with the one in the data. If they differ, votes may be lost, or old ones may be back: the record
-- gets a new witness, and a quarantine starts. Returns the reason, or nil if this is the data that the server voted with.
function settle(name)
  local found, reason = read_member(name), nil
  -- A user who may not write the record must not make the server give it up.
  if found ~= space.record then check_write(space.member) end
  -- The memory makes up for missing keys, but not for another process's votes. The missing record may have been that process's, if this
  -- server was a replica meanwhile, or if its slot was elsewhere. Whoever empties a server that is declared new ends that declaration.
  if not found and space.record and history and history == space.history and not (is_cluster or space.is_declared) then
    handle_loss(space, 'its data was deleted')
    space.witness = random_id()
    write_record()
  elseif not found or found ~= space.record then
    local loss = not found and space.record and 'its record was evicted or deleted'
    -- Nothing in INFO proves that a server with a new replication id was never a replica.
    if loss and history ~= (space.history or history) and not is_cluster then
      loss = loss .. ' while its replication id changed, as after a failover, or a backup by redis-cli --rdb'
    end
    -- While its slot was elsewhere, a member may have joined a set with a longer TTL. So it is like a replica with an old record.
    if loss and is_cluster and space.failovers then found = space.record end
    -- In a set for failovers, another process may have written the record, and knows better.
    if found and (space.failovers or find(found, 'members=' .. FAILOVERS, 1, true)) then space = new_space(name, space) end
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
      space.process, is_successor = space.process or Members.draw_process(), space.started == '1'
      Entries.start_roster()
      if is_successor then Entries.begin_copying() end
      -- A replica may have missed any number of later sets, also the one that is made for failovers.
      is_doubtful, space.is_promoted = is_promoted, is_promoted
    end
    -- A record of a set that had not started does not tell in which set the server has voted since.
    local ttl_ms = space.started == '1' and not is_doubtful and space.ttl_ms or TTL_MS_MAX
    -- A new process in a set for failovers votes only when it is confirmed, and waits from then: see roster.lua.
    local is_ordinary = not is_for_failovers(space.members)
    if not is_successor then
      start_quarantine(space, ttl_ms, reason, is_precaution)
    elseif is_ordinary then
      wait_for_memory(quarantine_for_ms(ttl_ms), reason)
    end
    -- Only a process that has been a replica since another one wrote the record has inherited it. Its primary may still vote.
    local written_after = is_doubtful and has_replicated and match(found or '', ' promotion=(%x+)')
    if written_after and written_after ~= promotion_id and is_successor and is_ordinary then
      space.inherited_until_us = space.quarantine_until_us
    end
    space.is_unknown, space.is_declared, space.noticed_us, space.may_have_counters = space.set == '-', false, now_us, true
    space.witness = random_id()
    write_record()
    spaces[name] = space
  elseif not has_expiry_of_record() then
    check_write(space.member)
    write_record() -- the text is right, but not its expiry: another library version wrote the record, or a person did
  end
  space.history = history
  -- Reading the record keeps the server from evicting it as unused, under most policies.
  if counts_only_writes and found == space.record then pcall_redis('SET', space.member, found, 'XX', 'KEEPTTL') end
  local is_migrating = check_slot()
  if not is_migrating and (space.may_have_counters or found ~= space.record) then compare_mark() end
  if not is_migrating and space.may_have_counters then
    adopt_expected()
    adopt_counters()
    space.may_have_counters = false
  end
  space.settled_us = inspected_us
  return reason
end
