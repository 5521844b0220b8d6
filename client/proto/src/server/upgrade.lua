
-- Another version of this library starts without memory, which causes a quarantine. To hand the memory over, in one transaction:
--   MULTI; FCALL lh_depart 0 SPACE NONCE; FUNCTION LOAD REPLACE ...; FCALL lh_arrive 0 SPACE NONCE; EXEC
-- NONCE is random. Both functions return the number of spaces handed over.

local HANDOVER_MS = 10000

-- The fields of a space that are handed over. Key names are not, because another version may use different ones.
local HANDED_OVER = {'record', 'witness', 'id', 'set', 'started', 'ttl_ms', 'members', 'from', 'voter', 'quarantine_until_us',
  'quarantine_reason', 'is_unknown', 'grace_until_us', 'queue_until_us', 'process', 'voted_us', 'view', 'peers',
  'roster', 'is_founder', 'is_precaution', 'expected', 'locks_until_us', 'is_declared'}

local function depart(arguments)
  read_clock()
  inspect()
  local leaving = {version = LIBRARY_VERSION, nonce = arguments[2], spaces = {}}
  -- This user may lack the right to read the keys of every space, so `settle` compares the records later.
  for name, of in pairs(spaces) do
    leaving.spaces[name] = {}
    for _, field in ipairs(HANDED_OVER) do leaving.spaces[name][field] = of[field] end
  end
  local to = new_space(arguments[1])
  call('SELECT', to.database)
  call('SET', to.handover, cmsgpack.pack(leaving), 'PX', HANDOVER_MS)
  spaces, callers = {}, {} -- unless lh_arrive follows, the next batch starts a quarantine
  local count = 0
  for _ in pairs(leaving.spaces) do count = count + 1 end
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
  if not arriving or arriving.nonce ~= arguments[2] then return 0 end
  local count = 0
  for name, state in pairs(arriving.spaces) do
    if not spaces[name] then
      local of = new_space(name)
      for field, value in pairs(state) do of[field] = value end
      of.any_queued_until_us = of.queue_until_us
      of.failovers = is_for_failovers(of.members)
      update_plain(of)
      of.process = of.process or random_id() -- version 4 had no process id
      -- Up to version 8, nothing tells how long its locks last.
      of.locks_until_us = state.locks_until_us or now_us + of.ttl_ms * 1000
      -- Up to version 8, only the reason tells.
      if state.is_precaution == nil then of.is_precaution = find(of.quarantine_reason, 'has no record of earlier votes$') ~= nil end
      -- Up to version 11, only a declaration leaves a server outside a started set without the end of any quarantine.
      if state.is_declared == nil then of.is_declared = of.started == '0' and of.quarantine_until_us == 0 end
      -- A replica may have missed the upgrade too. Up to version 9, it began a wait by its own record's TTL.
      if is_promoted and now_us < of.quarantine_until_us and not arriving.version then
        start_quarantine(of, TTL_MS_MAX, 'it is a new primary, and may have missed a later set')
      end
      spaces[name] = of
      count = count + 1
    end
  end
  return count
end
