-- Another version of this library starts without memory, which causes a quarantine. To hand the memory over, in one transaction:
--   MULTI; FCALL lh_depart 0 SPACE NONCE; FUNCTION LOAD REPLACE ...; FCALL lh_arrive 0 SPACE NONCE; EXEC
-- NONCE is random. Both functions return the number of spaces handed over.

local HANDOVER_MS = 10000
-- The memory of an older library is incomplete, and would lose votes without a quarantine. Its keys stay.
local ARRIVING_VERSION_MIN = 15

-- The fields of a space that are handed over. Key names are not, because another version may use different ones. Nor are
-- wait queues: waiters ask again, and their tickets give them their places back.
local HANDED_OVER = {'record', 'witness', 'id', 'set', 'started', 'ttl_ms', 'members', 'from', 'voter', 'quarantine_until_us',
  'quarantine_reason', 'is_unknown', 'grace_until_us', 'process', 'voted_us', 'view', 'peers',
  'roster', 'is_founder', 'is_precaution', 'locks_until_us', 'is_declared', 'counters', 'copied_from_us', 'uncopied_job_us',
  'lost_job_us', 'history', 'is_promoted', 'old_counter', 'uncopied_until_us', 'is_recalled', 'inherited_until_us',
  'noticed_us'}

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
  if is_copying then leaving.copies, leaving.job_copies = copies, job_copies end
  local to = new_space(arguments[1])
  call('SELECT', to.database)
  call('SET', to.handover, cmsgpack.pack(leaving), 'PX', HANDOVER_MS)
  forget_spaces() -- unless lh_arrive follows, the next batch starts a quarantine
  return count
end

local function arrive(arguments)
  read_clock()
  inspect()
  local from = new_space(arguments[1])
  call('SELECT', from.database)
  local packed = read_text(from.handover)
  call('DEL', from.handover)
  local arriving = packed and cmsgpack.unpack(packed)
  if not arriving or arriving.nonce ~= arguments[2] or (arriving.version or 0) < ARRIVING_VERSION_MIN then return 0 end
  for name in pairs(arriving.has_voted) do has_voted[name] = true end
  if arriving.copies then
    if next(spaces) then return 0 end -- outside a transaction, other calls may have made copies of their own
    is_copying, copies, job_copies = true, weigh_notes(arriving.copies), weigh_notes(arriving.job_copies)
  end
  local count = 0
  for name, state in pairs(arriving.noted_spaces or arriving.spaces) do -- version 15 uses both names
    if not spaces[name] then
      space = new_space(name)
      for field, value in pairs(state) do space[field] = value end
      space.failovers = is_for_failovers(space.members)
      weigh_notes(space.expected)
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
