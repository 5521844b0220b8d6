-- luacheck: globals functions has_voted space
-- luacheck: read globals begin call read_text find max now_us is_copying job_copies note_on
-- luacheck: read globals copy_job has_room_for_jobs job_left_ms lost_jobs_us
--
-- lh_carry SPACE, followed by KEY TEXT UNTIL_MS for some records of jobs. An operator's command copies them from other members.
--
-- It writes each key that is missing, to expire at that time of this server's clock. So a time of 0 only reads the key. A server that keeps
-- copies also copies each record that it has loaded or inherited. Returns {clock in us, the time after which this server has forgotten no
-- record, ...} with the PTTL and the text of each key.

local function copy_once(key, text, left_ms)
  local copy = note_on(job_copies, key)
  if copy and copy[2] then return end
  if has_room_for_jobs() then return copy_job(key, text, left_ms) end
  -- The quarantine already accounts for its loss, so this adds no doubt.
  space.uncopied_until_us = max(space.uncopied_until_us, now_us + left_ms * 1000)
end

function functions.lh_carry(arguments)
  begin(arguments[1]) -- it is no vote, so a member that a move has left out may run it too
  local reply = {now_us, lost_jobs_us()}
  for at = 2, #arguments - 2, 3 do
    local key, text, until_ms = unpack(arguments, at, at + 2)
    if job_left_ms(key) <= 0 and until_ms * 1000 > now_us then
      call('SET', key, text, 'NX', 'PXAT', until_ms)
      has_voted[arguments[1]] = true -- as in lh_write
    end
    local left_ms, found = call('PTTL', key), read_text(key)
    if not found then left_ms = 0 end
    if is_copying and left_ms > 0 and find(key, space.last_start, 1, true) == 1 then copy_once(key, found, left_ms) end
    reply[#reply + 1] = max(left_ms, 0)
    reply[#reply + 1] = left_ms > 0 and found or ''
  end
  return reply
end
