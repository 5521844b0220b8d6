-- In a cluster, a slot may begin to migrate, lose some keys to the other node, and then stay here. The record may be among those that
-- remain, and no counter in INFO tells one slot from another. So a member of a cluster remembers until when each key that it has
-- written must exist. If one is missing earlier, the member has forgotten a vote, and goes into quarantine.
-- A key that has a copy is put back instead (copies.lua), and counters always have one here (counters.lua).

local CHECKS_MAX = 1000 -- how many keys a request about membership checks; a vote checks the keys that it depends on

-- While the slot migrates, EXISTS fails for a key that is missing.
local function has_vanished(key)
  local note = note_on(space.expected, key)
  return note and now_us < note[1] and pcall_redis('EXISTS', key) ~= 1
end

-- Starts a quarantine if the key has vanished. Returns whether it has.
function check_key(key)
  if not has_vanished(key) then return false end
  start_quarantine(space, space.ttl_ms, 'keys have vanished, as when the migration of its slot is called off')
  quarantine_ms = quarantine_left_ms()
  return true
end

-- Lets health checks and operators see a loss before the next vote on that name finds it.
function check_some_keys()
  local left = CHECKS_MAX
  for _, shard in pairs(space.expected.shards) do
    for name in pairs(shard) do
      left = left - 1
      if check_key(sub(name, #note_name('') + 1)) or left == 0 then return end
    end
  end
end

-- While its slot migrates, a member can write no new key, and so grants nothing. A quarantine tells that to clients and health checks.
function check_slot()
  if quarantine_left_ms() > 1000 or type(pcall_redis('EXISTS', space.handover)) ~= 'table' then return end
  hold_votes(space, QUARANTINE_MS_MIN, 'its slot is migrating; if that was interrupted, run `redis-cli --cluster fix`')
end
