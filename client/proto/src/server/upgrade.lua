-- Another version of this library starts without memory, which causes a quarantine. To hand the memory over, in one transaction:
--   MULTI; FCALL lh_depart 0 SPACE NONCE; FUNCTION LOAD REPLACE ...; FCALL lh_arrive 0 SPACE NONCE; EXEC
-- NONCE is random. Both functions return the number of spaces handed over.

local HANDOVER_MS = 10000

-- The fields of a space that are handed over. Key names are not, because another version may use different ones. Nor are
-- wait queues: waiters ask again, and their tickets give them their places back.
local HANDED_OVER = {'record', 'witness', 'id', 'set', 'started', 'ttl_ms', 'members', 'from', 'voter', 'quarantine_until_us',
  'quarantine_reason', 'is_unknown', 'grace_until_us', 'process', 'voted_us', 'view', 'peers',
  'roster', 'is_founder', 'is_precaution', 'locks_until_us', 'is_declared', 'counters', 'copied_from_us', 'uncopied_job_us',
  'lost_job_us', 'history', 'is_promoted', 'old_counter', 'uncopied_until_us'}

local function depart(arguments)
  read_clock()
  inspect()
  local states, count = {}, 0
  -- This user may lack the right to read the keys of every space, so `settle` compares the records later.
  for name, of in pairs(spaces) do
    states[name], count = {expected = is_cluster and of.expected or nil}, count + 1
    for _, field in ipairs(HANDED_OVER) do states[name][field] = of[field] end
  end
  local leaving = {version = LIBRARY_VERSION, nonce = arguments[2], spaces = states, has_voted = has_voted}
  -- Up to version 11, a library would ignore the notes. So it finds no spaces, and starts a quarantine.
  if is_copying or is_cluster then leaving.spaces, leaving.noted_spaces = {}, states end
  if is_copying then leaving.copies, leaving.job_copies = copies, job_copies end
  local to = new_space(arguments[1])
  call('SELECT', to.database)
  call('SET', to.handover, cmsgpack.pack(leaving), 'PX', HANDOVER_MS)
  forget_spaces() -- unless lh_arrive follows, the next batch starts a quarantine
  return count
end

-- Fills in what earlier versions do not hand over.
local function complete_space(state, arriving)
  space.process = space.process or random_id() -- version 4 had no process id
  -- Up to version 8, nothing tells how long its locks last.
  space.locks_until_us = state.locks_until_us or now_us + space.ttl_ms * 1000
  -- Up to version 8, only the reason tells.
  if state.is_precaution == nil then space.is_precaution = find(space.quarantine_reason, 'has no record of earlier votes$') ~= nil end
  -- A replica may have missed the upgrade too. Up to version 9, it began a wait by its own record's TTL.
  if is_promoted and now_us < space.quarantine_until_us and not arriving.version then
    start_quarantine(space, TTL_MS_MAX, 'it is a new primary, and may have missed a later set')
  end
  -- Up to version 11, only a declaration leaves a server outside a started set without the end of any quarantine.
  if state.is_declared == nil then space.is_declared = space.started == '0' and space.quarantine_until_us == 0 end
  -- Up to version 12, a promoted server accepted a declaration.
  if state.is_promoted == nil and is_promoted then
    space.is_promoted, space.is_declared = true, false
    if space.is_precaution then space.quarantine_reason, space.is_precaution = PROMOTED, false end
  end
  if arriving.has_voted then return weigh_notes(space.expected) end
  -- Up to version 11, nothing tells whether a member has voted since its first wait, and `expected` is one table.
  local is_first_wait = space.is_unknown and now_us < space.quarantine_until_us
  has_voted[space.name] = (space.voter or space.from ~= '-') and not is_first_wait or nil
  space.expected = new_notes()
  for key, until_us in pairs(state.expected or {}) do add_note(space.expected, key, nil, (until_us - now_us) / 1000) end
end

local function arrive(arguments)
  read_clock()
  inspect()
  local from = new_space(arguments[1])
  call('SELECT', from.database)
  local packed = read_text(from.handover)
  call('DEL', from.handover)
  local arriving = packed and cmsgpack.unpack(packed)
  if not arriving or arriving.nonce ~= arguments[2] then return 0 end
  for name in pairs(arriving.has_voted or {}) do has_voted[name] = true end
  if arriving.copies then
    if next(spaces) then return 0 end -- outside a transaction, other calls may have made copies of their own
    is_copying, copies, job_copies = true, weigh_notes(arriving.copies), weigh_notes(arriving.job_copies)
  end
  local count = 0
  for name, state in pairs(arriving.noted_spaces or arriving.spaces) do
    if not spaces[name] then
      space = new_space(name)
      for field, value in pairs(state) do space[field] = value end
      space.failovers = is_for_failovers(space.members)
      complete_space(state, arriving)
      if is_copying and not arriving.copies then begin_copies(space) end
      if is_copying then space.touch_us = 0 end
      update_plain(space)
      spaces[name], count = space, count + 1
    end
  end
  counts_evictions = is_copying
  return count
end

functions.lh_depart, functions.lh_arrive = depart, arrive
