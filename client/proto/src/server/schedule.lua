
-- Scheduled jobs. The record of a start is separate from the lock and outlives it, so that the next host does not start the job again.

-- Returns how long the job may not start again, in ms. Without a record it may start, unless this server may have lost data within the period.
local function last_start(name, _, period)
  local left_ms = call('PTTL', space.last_start .. name)
  if left_ms > 0 then return HELD, left_ms end
  check_key(space.last_start .. name)
  if now_us - space.quarantine_until_us < tonumber(period) * 1000 then return QUARANTINED, 0 end
  return GRANTED, 0
end

-- Records that the job starts now. Only the holder of the lock may do so.
local function record_start(name, owner, period)
  local is_own, code, value = lock_of(space.lock .. name, owner)
  if is_own == nil then return MISSING, 0 end
  if not is_own then return code, value end
  call('SET', space.last_start .. name, owner, 'PX', period)
  if is_cluster then expect_key(space.last_start .. name, period) end
  return yes(0)
end
