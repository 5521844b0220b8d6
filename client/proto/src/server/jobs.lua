-- luacheck: globals write_job read_job space
-- luacheck: read globals call read_text format max now_us is_cluster note_on set_note drop_note left_ms_of has_room_for_jobs
--
-- Stores the records of scheduled jobs twice. The note in memory outlasts a loss of keys, and the key a restart of all servers. Clients
-- read a record's text from its key. A record for which the memory has no room has only its key.

local function write_key(key, text, end_us)
  call('SET', key, text, 'PXAT', format('%.0f', end_us / 1000))
end

-- Returns whether there was room.
local function note_job(key, text, end_us)
  drop_note(space.jobs, key)
  local has_room = has_room_for_jobs()
  if has_room then set_note(space.jobs, key, text, end_us) else space.uncopied_until_us = max(space.uncopied_until_us, end_us) end
  return has_room
end

-- Writes a record for ttl ms. Returns whether the memory had room for it.
function write_job(key, text, ttl)
  write_key(key, text, now_us + ttl * 1000)
  if note_job(key, text, now_us + ttl * 1000) then return true end
  space.uncopied_job_us = now_us
  if is_cluster then space.lost_job_us = now_us end -- nothing counts the keys that a migration takes
  return false
end

-- Returns a record's text and how many ms it lasts, or nothing. If key and note differ, the one that lasts longer replaces the other: no
-- start ends before an earlier one. A key that finds no room adds no doubt, because its loss is accounted for already.
function read_job(key)
  local text, end_us = note_on(space.jobs, key)
  local left_ms, found = text and left_ms_of(end_us) or 0, read_text(key)
  local found_ms = found ~= text and found and call('PTTL', key) or 0
  if found_ms > left_ms then
    note_job(key, found, now_us + found_ms * 1000)
    return found, found_ms
  end
  if left_ms == 0 then return end
  if found ~= text then write_key(key, text, end_us) end
  return text, left_ms
end
