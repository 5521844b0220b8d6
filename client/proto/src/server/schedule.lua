-- luacheck: globals lost_jobs_us last_start record_start
-- luacheck: read globals max now_us quarantine_ms space note_on left_ms_of has_evicted handle_loss EVICTED read_job write_job is_owned yes
-- luacheck: read globals GRANTED HELD MISSING QUARANTINED
--
-- Scheduled jobs. The record of a start is separate from the lock and outlives it, so that the next host does not start the job again.

-- Returns the time after which this server has forgotten no record.
function lost_jobs_us()
  if space.lost_job_us < space.uncopied_job_us and has_evicted() then handle_loss(space, EVICTED) end
  return max(space.firm_until_us, space.doubt_us, space.lost_job_us)
end

-- Returns how long the job may not start again, in ms. Without a record it may start, unless this server may have lost data within the period.
function last_start(name, _, period)
  local text, left_ms = read_job(space.last_start .. name)
  if text then return HELD, left_ms end
  if quarantine_ms > 0 or now_us - lost_jobs_us() < tonumber(period) * 1000 then return QUARANTINED, 0 end
  return GRANTED, 0
end

-- Records that the job starts now. Only the holder of the lock may do so. The value is 1 if the memory had no room for the start.
-- The text tells the record's age, should the client's mark not arrive.
function record_start(name, owner, period)
  local held, end_us = note_on(space.locks, space.lock .. name)
  if not held then return MISSING, 0 end
  if not is_owned(held, owner) then return HELD, left_ms_of(end_us) end
  return yes(write_job(space.last_start .. name, owner .. ' lifetime=' .. period, period) and 0 or 1)
end
