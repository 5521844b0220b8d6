-- luacheck: globals Entries space
-- luacheck: read globals find sub max now_us is_for_failovers seal_tokens Members
--
-- Which processes this one votes with. A member's old process may keep serving some clients after a new one has taken its place. So each
-- process has a roster, with an entry PROCESS:SINCE for each member. SINCE is the epoch of the roster with which the process entered.
-- Clients count two votes together only if each process has the other's entry. roster.lua changes the entries.
--
-- In an ordinary set, a process starts with the entries of its record, whose SINCE is 0. So it votes with nobody until the others take it.

Entries = {}

Entries.NONE = Members.NOBODY .. ':0'
Entries.ALL_HEARD = 32767 -- a bit for each member
Entries.LAST_CURSOR = 4000 -- follows a member's last page: see pages.lua
Entries.LATE_US = 1000000 -- an older page would prolong locks and the intervals of jobs too much
local BARRED_MAX = 16
local SETTLING_US = 100000 -- after this time, short leases have ended, and the others have spread, so that their releases come here too

function Entries.process_of(entry)
  return sub(entry, 1, 16)
end

-- Returns the place of a member in the roster, or nil.
function Entries.place_of(member)
  for at, id in ipairs(Members.ids()) do
    if id == member then return at end
  end
end

-- In an ordinary set, a process that was given up for another never returns. Otherwise clients with an old list of servers could bring
-- a majority of them back, beside their successors.
function Entries.bar(process)
  if process == Members.NOBODY or space.failovers or find(space.barred, process, 1, true) then return end
  space.barred = sub(process .. (space.barred ~= '' and ',' or '') .. space.barred, 1, 17 * BARRED_MAX - 1)
end

function Entries.is_barred(id, process)
  local generation = Members.generation_of(id)
  return find(space.barred, process, 1, true) or generation > 0 and tonumber(sub(process, 1, 8), 16) ~= generation
end

-- Notes that this process lacks what the other members know: see catch_up.lua. Whatever it has copied so far counts for nothing.
function Entries.begin_copying()
  local cursors = {}
  for at, id in ipairs(Members.ids()) do cursors[at] = id == space.id and Entries.LAST_CURSOR or 0 end
  space.lack = cursors[2] and {cursors = cursors, turn_us = now_us + SETTLING_US, ask_us = 0, wait_until_us = 0, doubt_us = 0} or nil
  space.copying_until_us = space.lack and now_us + Entries.LATE_US or 0
end

function Entries.new_roster()
  local roster = {epoch = '0', entries = {}, outlasted_us = {}, heard = 0, proposed_us = now_us}
  for at in ipairs(Members.ids()) do roster.entries[at], roster.outlasted_us[at] = Entries.NONE, 0 end
  return roster
end

-- Gives a process that has just become a member its first roster. In a set for failovers it has none, whatever its data was.
function Entries.start_roster()
  space.roster = nil
  if space.started ~= '1' or is_for_failovers(space.members) then return end
  space.roster = Entries.new_roster()
  for at, id in ipairs(Members.ids()) do
    local peer = space.peers[id]
    space.roster.entries[at] = (id == space.id and space.process or peer and not peer.next and peer.process or Members.NOBODY) .. ':0'
  end
  space.roster.is_confirmed = true
end

-- Notes that a lease may last until then that this process has granted with an earlier process of the member at this place.
function Entries.outlast(at, until_us)
  local ends = space.roster.outlasted_us
  ends[at] = max(ends[at], until_us)
end

function Entries.set(at, entry)
  local entries = space.roster.entries
  local earlier = Entries.process_of(entries[at])
  -- The margin is for the clocks of a holder and of the successor.
  if earlier ~= Members.NOBODY and earlier ~= Entries.process_of(entry) then Entries.outlast(at, space.counted_us + space.ttl_ms * 1020) end
  entries[at] = entry
  seal_tokens()
  if space.lack then Entries.begin_copying() end
end
