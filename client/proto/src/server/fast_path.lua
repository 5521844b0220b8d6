-- luacheck: globals space_of begin_for acquire_fast extend_fast release_fast acquire_by_keys extend_by_keys release_by_keys
-- luacheck: globals callers space now_us quarantine_ms trouble is_plain is_restricted
-- luacheck: read globals call match find sub spaces inspected_us may_lock_all begin_votes
-- luacheck: read globals byte note_on shard_of count_notes has_room_for_batch PROPOSAL_SLACK_US MARK_STEP_US run_operation
--
-- Most operations acquire a free lock, extend one, or release one that nobody waits for. Their callers pass complete keys and texts, so that
-- Lua need not build them. Each shortcut runs adjacent operations of one kind, and returns how many it has done exactly as asked. The
-- general path decides the next one, so the result is always the same. Every step of Lua counts, so they use the shards of notes.lua.
--
-- CALLER is SPACE and VOTER, separated by a space character. LOCK is NAMESPACE:lock:NAME, and FENCE is NAMESPACE:fence:STRIPE. HOLDER is
-- OWNER:PROPOSAL, and OWNER: ends with its colon. The first operation's LOCK is arguments[at], and its letter is at `index` in `letters`.

local ACQUIRE, WAIT, RELEASE, EXTEND = byte('AWXY', 1, 4)

-- Returns the space that a caller names, or nil if this server is not the voter that the caller expects. Later calls find it in `callers`.
function space_of(caller)
  local name, voter = match(caller, '^(%S+) (.*)$')
  local of = spaces[name]
  if not of or of.marked ~= voter then return nil end
  callers[caller] = of
  return of
end

-- The same as `begin_votes`, in fewer steps while no inspection is due and the server votes.
function begin_for(caller)
  local of = callers[caller] or space_of(caller)
  if not of then return begin_votes(match(caller, '^(%S+) (.*)$')) end
  local time_us = (of.expires_ms - call('PTTL', of.member)) * 1000 -- the same as clock_by_record
  if time_us < inspected_us or time_us >= of.plain_until_us or not may_lock_all(of) then return begin_votes(of.name, of.marked) end
  space, now_us, of.voted_us, of.counted_us = of, time_us, time_us, time_us
  quarantine_ms, trouble, is_plain, is_restricted = 0, false, true, false
end

local function has_queue_or_grace(of, lock)
  return of.queued[sub(lock, #of.lock + 1)] or of.graces.len > 0 and note_on(of.graces, lock)
end

-- A TTL in `spans` has passed the general path: the set allows it, and the space is known to have voted.
function acquire_fast(arguments, at, ttl, letters, index)
  local of = space
  local locks, tokens, span_us = of.locks, of.tokens, of.spans[ttl]
  if not (span_us and is_plain and has_room_for_batch()) then return 0 end
  local counters, above, up_to = tokens.counters, now_us - PROPOSAL_SLACK_US, now_us + PROPOSAL_SLACK_US
  local floor, unmarked, stripe_at = tokens.floor, tokens.mark + MARK_STEP_US, #of.fence + 1
  local is_spread, has_others, end_us, count, key_bytes = locks.is_spread, of.queued_len + of.graces.len > 0, now_us + span_us, 0, 0
  local texts, ends = locks.texts[1], locks.ends[1]
  repeat
    local lock, holder = arguments[at], arguments[at + 1]
    local token, stripe = sub(holder, 34) + 0, sub(arguments[at + 2], stripe_at) + 0
    if is_spread then texts, ends = shard_of(locks, lock) end
    if ends[lock] or token <= above or token > up_to or token <= floor or token > unmarked or token <= (counters[stripe] or 0)
      or has_others and has_queue_or_grace(of, lock) then break end
    counters[stripe], texts[lock], ends[lock] = token, holder, end_us
    at, count, key_bytes = at + 3, count + 1, key_bytes + #lock
    local letter = letters and byte(letters, index + count)
  until letter ~= ACQUIRE and letter ~= WAIT
  if count > 0 then count_notes(locks, count, key_bytes, end_us) end
  return count
end

-- HOLDER has the lease's token, which was drawn from its stripe when the lock got it.
function extend_fast(arguments, at, ttl, letters, index)
  local locks, revocations, span_us = space.locks, space.revocations, space.spans[ttl]
  if not (span_us and is_plain) then return 0 end
  local is_spread, has_revocations, later_us, count = locks.is_spread, revocations.len > 0, now_us + span_us, 0
  local graces = space.graces.len > 0 and space.graces
  local texts, ends = locks.texts[1], locks.ends[1]
  repeat
    local lock, holder = arguments[at], arguments[at + 1]
    if is_spread then texts, ends = shard_of(locks, lock) end
    local end_us = ends[lock]
    if texts[lock] ~= holder or end_us < now_us or has_revocations and note_on(revocations, sub(holder, 1, 32))
      or graces and note_on(graces, lock) then break end
    if later_us > end_us then ends[lock] = later_us end
    at, count = at + 3, count + 1
  until byte(letters, index + count) ~= EXTEND
  if count > 0 then count_notes(locks, 0, 0, later_us) end
  return count
end

function release_fast(of, arguments, at, letters, index)
  if now_us < of.keys_until_us or now_us <= of.copying_until_us then return 0 end
  local locks, has_others, count, key_bytes = of.locks, of.queued_len + of.graces.len > 0, 0, 0
  local is_spread, texts, ends = locks.is_spread, locks.texts[1], locks.ends[1]
  repeat
    local lock = arguments[at]
    if is_spread then texts, ends = shard_of(locks, lock) end
    if (ends[lock] or 0) < now_us or find(texts[lock], arguments[at + 1], 1, true) ~= 1
      or has_others and has_queue_or_grace(of, lock) then break end
    texts[lock], ends[lock] = nil, nil
    at, count, key_bytes = at + 2, count + 1, key_bytes + #lock
  until not letters or byte(letters, index + count) ~= RELEASE
  if count > 0 then count_notes(locks, -count, -key_bytes) end
  return count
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
