-- luacheck: globals functions space spaces has_voted
-- luacheck: read globals call read_clock read_text find match sub max now_us LIBRARY_VERSION QUARANTINE_MS_MIN inspect new_space
-- luacheck: read globals forget_spaces is_for_failovers outlasting_ms set_note count_notes assume_shard Entries Members
--
-- Another version of this library starts without memory, which causes a quarantine. To hand the memory over, in one transaction:
--   MULTI; FCALL lh_depart 0 SPACE NONCE; FUNCTION LOAD REPLACE ...; FCALL lh_arrive 0 SPACE NONCE; EXEC
-- NONCE is random. Both functions return the number of spaces handed over.

local HANDOVER_MS = 10000

-- The fields of a space that are handed over, besides its notes. Key names are not, because another version may use different ones. Nor
-- are wait queues: waiters ask again, and their tickets give them their places back.
local HANDED_OVER = {'record', 'witness', 'id', 'set', 'started', 'ttl_ms', 'members', 'from', 'voter', 'quarantine_until_us',
  'quarantine_reason', 'is_unknown', 'process', 'voted_us', 'view', 'peers', 'roster', 'is_founder', 'is_precaution', 'is_declared',
  'uncopied_job_us', 'lost_job_us', 'history', 'is_promoted', 'uncopied_until_us', 'is_recalled', 'inherited_until_us', 'noticed_us',
  'tokens', 'keys_until_us', 'expected', 'firm_until_us', 'doubt_us', 'replaced', 'barred', 'lack', 'has_copies',
  'home', 'counted_us', 'unmarked_until_us', 'paged_until_us'}
local NOTES = {'locks', 'graces', 'revocations', 'jobs'}

function functions.lh_depart(arguments)
  read_clock()
  inspect()
  local states, count = {}, 0
  -- This user may lack the right to read the keys of every space, so `settle` compares the records later.
  for name, of in pairs(spaces) do
    local state = {}
    for _, field in ipairs(HANDED_OVER) do state[field] = of[field] end
    for _, kind in ipairs(NOTES) do state[kind] = of[kind] end
    states[name], count = state, count + 1
  end
  -- Libraries up to 16 look for a field `nonce`. They would take the records without the locks, and vote at once.
  local leaving = {version = LIBRARY_VERSION, proof = arguments[2], spaces = states, has_voted = has_voted}
  local to = new_space(arguments[1])
  call('SELECT', to.database)
  call('SET', to.handover, cmsgpack.pack(leaving), 'PX', HANDOVER_MS)
  forget_spaces() -- unless lh_arrive follows, the next batch starts a quarantine
  return count
end

local function take_notes(notes, arriving)
  notes.texts, notes.ends, notes.is_spread, notes.peak = arriving.texts, arriving.ends, arriving.is_spread, arriving.peak
  count_notes(notes, arriving.len, arriving.key_bytes, arriving.until_us)
end

-- Library 16 names a note by its key, after the number of the database and a blank unless that is 0. Returns where copies belong, by
-- the start of such names.
local function places_of_copies()
  local places = {}
  for _, of in pairs(spaces) do
    local function add(start, notes, new_start)
      start = of.database == '0' and start or of.database .. ' ' .. start
      places[start] = {notes = notes, start = new_start, is_renamed = start ~= new_start}
    end
    add(of.lock, of.locks, of.lock)
    add(of.grace, of.graces, of.lock)
    add(of.revoked, of.revocations, '')
    add(of.last_start, of.jobs, of.last_start)
  end
  return places
end

-- Takes the copies that library 16 has made on a cache. The server renews no lease meanwhile, so this uses no pattern, and
-- hashes no key again: both libraries choose the same shard.
local function take_copies(copies)
  local places = places_of_copies()
  for digits, shard in pairs(copies.shards) do
    local number = copies.is_spread and tonumber(digits, 16) + 1
    for name, note in pairs(shard) do
      if number then assume_shard(name, number) end
      -- Namespaces and names both have colons, so any colon may end the start.
      local colon = note[2] and find(name, ':', 1, true)
      while colon do
        local to = places[sub(name, 1, colon)]
        if to then set_note(to.notes, to.is_renamed and to.start .. sub(name, colon + 1) or name, note[2], note[1]) end
        colon = find(name, ':', colon + 1, true)
      end
    end
  end
end

-- Completes a space of library 16. What that had no copy of is in keys: see old_keys.lua.
local function take_old_space(state, has_copies)
  space.expected = {}
  for _, shard in pairs(state.expected and state.expected.shards or {}) do
    for name, note in pairs(shard) do space.expected[match(name, '^%d+ (.*)$') or name] = note[1] end
  end
  for fence, text in pairs(state.counters) do space.tokens.counters[tonumber(match(fence, '%d+$'))] = tonumber(text) end
  space.tokens.floor = tonumber(state.old_counter or 0)
  space.locks.until_us, space.graces.until_us = state.locks_until_us, state.grace_until_us
  if has_copies then
    space.keys_until_us = state.copied_from_us
  else
    space.keys_until_us, space.uncopied_job_us = now_us + max(outlasting_ms(space.ttl_ms), QUARANTINE_MS_MIN) * 1000, now_us
  end
  -- It has served only clients of 0.2.0, and their peers become its roster.
  space.firm_until_us, space.unmarked_until_us = space.quarantine_until_us, max(space.keys_until_us, now_us + outlasting_ms(space.ttl_ms) * 1000)
  space.counted_us = space.voted_us
  if space.roster then space.roster.outlasted_us, space.roster.heard = Entries.new_roster().outlasted_us, Entries.ALL_HEARD end
  if space.failovers or not space.voter then return end
  for _, peer in pairs(space.peers) do
    if peer.next and now_us >= peer.next_us then peer.process, peer.next = peer.next, nil end
  end
  Entries.start_roster()
  for at, id in ipairs(Members.ids()) do Entries.outlast(at, space.peers[id] and space.peers[id].next and space.peers[id].next_us or 0) end
end

function functions.lh_arrive(arguments)
  read_clock()
  inspect()
  local from = new_space(arguments[1])
  call('SELECT', from.database)
  local packed = read_text(from.handover)
  call('DEL', from.handover)
  local arriving = packed and cmsgpack.unpack(packed) or {}
  -- The memory of a library before 16 is incomplete, and would lose votes without a quarantine.
  local is_old = arriving.version == 16
  if not arguments[2] or arriving[is_old and 'nonce' or 'proof'] ~= arguments[2] then return 0 end
  for name in pairs(arriving.has_voted) do has_voted[name] = true end
  if next(spaces) then return 0 end -- outside a transaction, other calls may have voted meanwhile
  local count = 0
  for name, state in pairs(arriving.spaces) do
    space = new_space(name)
    for _, field in ipairs(HANDED_OVER) do
      if state[field] ~= nil then space[field] = state[field] end
    end
    space.failovers = is_for_failovers(space.members)
    if is_old then
      take_old_space(state, arriving.copies)
    else
      for _, kind in ipairs(NOTES) do take_notes(space[kind], state[kind]) end
    end
    spaces[name], count = space, count + 1
  end
  if arriving.copies then
    take_copies(arriving.copies)
    take_copies(arriving.job_copies)
  end
  return count
end
