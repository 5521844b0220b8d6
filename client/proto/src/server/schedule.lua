-- Scheduled jobs. The record of a start is separate from the lock and outlives it, so that the next host does not start the job again.
--
-- After each start, a client of 0.1.10 with `once_per` writes the marks NAME@tick and NAME@open. It may also delete NAME@open after reading it. Clients before
-- 0.1.7 do both by SET, which this library does not see. So a mark's copy ends wherever such a write may follow.

local JOB_COPIES_MAX = 100000 -- in all spaces together; a job has three

-- They last for weeks, so the budget applies even where the server does not count them.
function has_room_for_jobs()
  return job_copies.len < JOB_COPIES_MAX and job_copies.bytes < budget_bytes / 2
end

-- Copies the record of a start, or a mark. Without a value, it only notes that the key may exist. Returns whether there was room.
function copy_job(key, value, ttl)
  drop_note(job_copies, key)
  if has_room_for_jobs() then
    add_note(job_copies, key, value, ttl)
    return true
  end
  space.uncopied_job_us, space.uncopied_until_us = now_us, max(space.uncopied_until_us, now_us + ttl * 1000)
  if is_cluster then space.lost_job_us = now_us end -- nothing counts the keys that a migration takes
  return false
end

-- Puts an evicted record back. Returns its PTTL and its copy.
function job_left_ms(key)
  local left_ms, copy = call('PTTL', key), note_on(job_copies, key)
  if copy and copy[2] and left_ms <= 0 and now_us < copy[1] then
    left_ms = (copy[1] - now_us) / 1000
    call('SET', key, copy[2], 'PX', format('%.0f', left_ms))
  end
  return left_ms, copy
end

-- Returns the time after which this server has forgotten no record. With a key, it first checks whether a migration has taken that.
function lost_jobs_us(key)
  if space.lost_job_us < space.uncopied_job_us and has_evicted() then handle_loss(space, EVICTED) end
  if key then check_key(key) end
  return max(space.quarantine_until_us, space.lost_job_us)
end

-- Returns how long the job may not start again, in ms. Without a record it may start, unless this server may have lost data within the period.
function last_start(name, _, period)
  local key = space.last_start .. name
  local left_ms, copy = job_left_ms(key)
  if left_ms > 0 then return HELD, left_ms end
  local lost_us = lost_jobs_us(key)
  if copy and not copy[2] or now_us - lost_us < tonumber(period) * 1000 then return QUARANTINED, 0 end
  return GRANTED, 0
end

-- The same for a client that writes marks by SET.
function last_start_before_set(name, owner, period)
  local code, value = last_start(name, owner, period)
  if find(name, '@open$') then drop_note(job_copies, space.last_start .. name) end
  return code, value
end

-- Records that the job starts now. Only the holder of the lock may do so. The value is 1 if the start needs a copy, and has none.
function record_start(name, owner, period)
  local is_own, code, value = lock_of(space.lock .. name, owner)
  if is_own == nil then return MISSING, 0 end
  if not is_own then return code, value end
  local key = space.last_start .. name
  call('SET', key, owner, 'PX', period)
  local lacks_copy = is_copying and not copy_job(key, owner, period)
  if is_copying then
    -- Without a tick, the next start would pass for the first, after which half a period is enough. A tick lasts 15 tenths of the
    -- schedule's period, and a start 9.
    copy_job(key .. '@tick', nil, floor(period * 15 / 9))
    drop_note(job_copies, key .. '@open')
  elseif is_cluster then
    add_note(space.expected, key, nil, period)
  end
  return yes(lacks_copy and 1 or 0)
end
