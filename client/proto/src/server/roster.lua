-- luacheck: globals propose confirm locate vacate votes_left_ms roster_text space
-- luacheck: read globals match format concat min max now_us QUARANTINE_MS_MIN QUARANTINE_MS_MAX
-- luacheck: read globals write_record outlasting_ms quarantine_left_ms wait_for_memory wait_with_others
-- luacheck: read globals bit Entries Members OldClients
--
-- Brings a new process into the rosters (entries.lua), in two steps. The members accept a roster that names it, and so give up its
-- predecessor. Then a client confirms that, and the process waits until all leases granted with its predecessor have ended, unless it
-- catches up first. No entry in the data counts, so it does not matter how old that is.
--
-- A set for failovers needs every member for this. An ordinary set needs a majority, and each member keeps its entry for a silent one.

local REPLACED = 'another server had its place, and may have granted leases'

local function is_new(entry, epoch)
  return match(entry, ':(%d+)$') == epoch
end

-- While this process keeps voting, an entry that it has given up must not return: its owner would not wait.
local function may_take(at, id, entry, epoch, is_entering)
  if entry == Entries.NONE or space.roster and entry == space.roster.entries[at] then return true end
  return (is_entering or is_new(entry, epoch)) and not Entries.is_barred(id, Entries.process_of(entry))
end

function propose(epoch, ...)
  local entries, ids, roster = {...}, Members.ids(), space.roster
  local is_valid = match(epoch or '', '^[1-9]%d*$')
  for _, entry in ipairs(entries) do is_valid = is_valid and #(match(entry, '^(%x+):%d+$') or '') == 16 end
  if not is_valid then error({err = 'ERR expected EPOCH ENTRY ...'}) end
  local own = space.voter and #entries == #ids and entries[Entries.place_of(space.id)]
  if not own or Entries.process_of(own) ~= space.process or roster and tonumber(epoch) <= tonumber(roster.epoch) then return end
  local is_entering = is_new(own, epoch)
  for at, entry in ipairs(entries) do
    if not may_take(at, ids[at], entry, epoch, is_entering) then return end
  end
  roster = roster or Entries.new_roster()
  space.roster, roster.epoch, roster.proposed_us = roster, epoch, now_us
  if is_entering then roster.is_confirmed, roster.heard = false, 0 end
  for at, entry in ipairs(entries) do
    if entry ~= roster.entries[at] and entry ~= Entries.NONE then
      local peer = space.peers[ids[at]]
      -- What a new process has is no evidence: it may come from an old record.
      local given_up = {Entries.process_of(roster.entries[at]), peer and peer.process}
      for _, earlier in ipairs(is_entering and space.counted_us == 0 and {} or given_up) do
        if earlier ~= Entries.process_of(entry) then Entries.bar(earlier) end
      end
      Entries.set(at, entry)
      if not space.failovers and ids[at] ~= space.id then OldClients.tell(at, ids[at], Entries.process_of(entry)) end
    end
  end
  space.view = space.view + 1
  write_record()
end

-- Gives up a member's process, whose place an operator has given to another server.
function vacate(id)
  if space.roster then Entries.set(Entries.place_of(id), Entries.NONE) end
  space.view = space.view + 1
end

-- Notes a further address of a member, if this is its process.
function locate(id, process, address)
  if id == space.id and process == space.process and space.voter then return Members.add_address(space.home, address) end
  local peer = space.roster and space.peers[id]
  if peer and Entries.process_of(space.roster.entries[Entries.place_of(id)] or '') == process then
    Members.add_address(peer.addresses, address)
  end
end

-- Returns how long a lease may last that has a vote of this member, or -1 if this process cannot tell. Its own votes end with its
-- locks. Those of its predecessors end with its quarantine, but only once it is confirmed: until then, they may still vote.
function votes_left_ms()
  if not (space.roster and space.roster.is_confirmed) then return -1 end
  local locks_ms = min(math.ceil((max(space.locks.until_us, space.graces.until_us) - now_us) / 1000), space.ttl_ms)
  return max(quarantine_left_ms(), locks_ms > 0 and outlasting_ms(locks_ms) or 0)
end

-- `wait` is the longest time that the other members have named. Without it, the process waits for the longest TTL of any set. Its own
-- record limits neither: a replica may have missed a set with a longer TTL, and a set may wait for the leases of an earlier one.
-- `rest` is the longest quarantine of those members. It matters only to a process that has not voted yet.
-- `heard` has a bit for each of them. One that was silent may name a longer time later, with a further confirmation.
function confirm(process, epoch, wait, rest, heard)
  local roster = space.roster
  if space.process ~= process or not roster or roster.epoch ~= epoch then return end
  heard = bit.bor(roster.heard, not space.failovers and tonumber(heard or '') or Entries.ALL_HEARD)
  if roster.is_confirmed and heard == roster.heard then return end
  roster.is_confirmed, roster.heard = true, heard
  local wait_ms = min(tonumber(wait or '') or math.huge, QUARANTINE_MS_MAX)
  if space.failovers then
    -- The first roster of the processes that accepted the set has no predecessors.
    if space.is_founder and epoch == '1' then return end
    wait_for_memory(max(wait_ms, QUARANTINE_MS_MIN), space.loss or 'it is a new primary, and the old one may have granted leases')
  elseif wait_ms > 0 then
    wait_for_memory(wait_ms, quarantine_left_ms() > 0 and space.quarantine_reason or REPLACED)
  end
  if space.counted_us == 0 then wait_with_others(min(tonumber(rest or 0) or 0, QUARANTINE_MS_MAX)) end
  if space.lack or space.failovers or wait_ms > 0 then Entries.begin_copying() end
end

-- Returns EPOCH CONFIRMED MS ENTRY,... MS,... HEARD or an empty text if there is no roster. The first MS is its age. The others tell for
-- each member how long a lease may last that this process has granted with one of that member's earlier processes.
function roster_text()
  local roster, left = space.roster, {}
  if not roster then return '' end
  for at, until_us in ipairs(roster.outlasted_us) do left[at] = math.ceil(max(until_us - now_us, 0) / 1000) end
  local age_ms = max(now_us - roster.proposed_us, 0) / 1000
  return format('%s %d %.0f %s %s %d', roster.epoch, roster.is_confirmed and 1 or 0, age_ms, concat(roster.entries, ','), concat(left, ','),
    roster.heard)
end
