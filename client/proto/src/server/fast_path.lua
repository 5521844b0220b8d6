-- Most operations acquire a free lock, extend one, or release one that nobody waits for. Their callers pass complete keys and values, which saves a
-- third of the time. Whatever does not qualify takes the general path, so the result is always the same.
--
-- CALLER is SPACE and VOTER, separated by a space character. LOCK and FENCE are keys. HOLDER is OWNER:PROPOSAL, and OWNER: ends with its colon.

-- Returns the space that a caller names, or nil if this server is not the voter that the caller expects. Later calls find it in `callers`.
function space_of(caller)
  local name, voter = match(caller, '^(%S+) (.*)$')
  local of = spaces[name]
  if not of or of.voter ~= voter then return nil end
  callers[caller], of.fit_ttl = of, nil
  return of
end

-- The same as `begin`, in fewer steps while no inspection is due and the server votes.
function begin_for(caller)
  local of = callers[caller] or space_of(caller)
  if not of then return begin(match(caller, '^(%S+) (.*)$')) end
  local time_us = (of.expires_ms - call('PTTL', of.member)) * 1000 -- the same as clock_by_record
  if time_us < inspected_us or time_us >= inspected_us + INSPECTION_US or time_us < of.quarantine_until_us or counts_evictions
    or is_copying and time_us >= of.touch_us or replication and not of.failovers then return begin(of.name, of.voter) end
  space, now_us, of.voted_us, quarantine_ms, trouble = of, time_us, time_us, 0, false
end

-- Whether a lock has a queue, or a copy of another value than `held`. Ask only while there are queues or copies: a call costs time.
function has_queue_or_copy(lock, held)
  if space.queued_len > 0 and space.queued[sub(lock, #space.lock + 1)] then return true end
  local copy = note_on(copies, lock)
  return copy and copy[2] ~= held
end

-- Acquires a free lock, unless there is a quarantine or any grace lock. Returns true if its token is the proposal, otherwise that token,
-- or nothing if the general path must decide.
function acquire_fast(lock, holder, fence, ttl)
  local of, proposal = space, sub(holder, 34)
  local ahead_us = proposal - now_us
  if now_us < of.plain_from_us or trouble or ahead_us > PROPOSAL_SLACK_US or ahead_us < -PROPOSAL_SLACK_US
    or (is_copying or of.queued_len > 0) and (why_full() or has_queue_or_copy(lock)) then return end
  if ttl ~= of.fit_ttl then
    if ttl - of.ttl_ms > 0 then return end
    of.fit_ttl = ttl
  end
  local asked = now_us + ahead_us
  local token = take_as(lock, holder, fence, proposal, asked, ttl)
  return token == asked or token
end

-- The general path, for the same arguments. TICKET defaults to the proposal, and 0 means acquire only.
function acquire_by_keys(lock, holder, fence, ttl, ticket)
  local name, proposal = sub(lock, #space.lock + 1), sub(holder, 34)
  return run_operation(ticket == '0' and 'a' or 'q', name, sub(holder, 1, 32), proposal, sub(fence, #space.fence + 1), ttl, ticket or proposal)
end

function extend_by_keys(lock, holder, fence, ttl)
  return run_operation('e', sub(lock, #space.lock + 1), sub(holder, 1, 32), sub(holder, 34), sub(fence, #space.fence + 1), ttl)
end

function release_by_keys(lock, owner)
  return run_operation('x', sub(lock, #space.lock + 1), sub(owner, 1, 32))
end
