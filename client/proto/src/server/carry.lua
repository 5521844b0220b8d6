-- luacheck: globals functions has_voted
-- luacheck: read globals begin call read_text find now_us space read_job lost_jobs_us
--
-- lh_carry SPACE, followed by KEY TEXT UNTIL_MS for some records of jobs. An operator's command copies them from other members.
--
-- It writes each key that is missing, to expire at that time of this server's clock. So a time of 0 only reads the key. Reading also
-- brings a start from the data into memory. Returns {clock in us, the time after which this server has forgotten no record, ...} with
-- the PTTL and the text of each key.

-- A job's last run is only a key, because no start depends on it.
local function read_record(key)
  if find(key, space.last_start, 1, true) == 1 then return read_job(key) end
  local left_ms = call('PTTL', key)
  if left_ms > 0 then return read_text(key), left_ms end
end

function functions.lh_carry(arguments)
  begin(arguments[1]) -- it is no vote, so a member that a move has left out may run it too
  local reply = {now_us, lost_jobs_us()}
  for at = 2, #arguments - 2, 3 do
    local key, text, until_ms = unpack(arguments, at, at + 2)
    local found, left_ms = read_record(key)
    if not found and until_ms * 1000 > now_us then
      call('SET', key, text, 'NX', 'PXAT', until_ms)
      has_voted[arguments[1]] = true -- as in lh_write
      found, left_ms = read_record(key)
    end
    reply[#reply + 1] = found and left_ms or 0
    reply[#reply + 1] = found or ''
  end
  return reply
end
