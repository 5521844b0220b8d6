-- luacheck: globals NO_ENTRY process_of place_of_member bar is_barred begin_copying new_roster start_roster outlast set_entry
-- luacheck: globals space ALL_HEARD LAST_CURSOR LATE_US
-- luacheck: read globals find sub max now_us NOBODY member_ids generation_of is_for_failovers seal_tokens
--
-- Which processes this one votes with. A member's old process may keep serving some clients after a new one has taken its place. So each
-- process has a roster, with an entry PROCESS:SINCE for each member. SINCE is the epoch of the roster with which the process entered.
-- Clients count two votes together only if each process has the other's entry. roster.lua changes the entries.
--
-- In an ordinary set, a process starts with the entries of its record, whose SINCE is 0. So it votes with nobody until the others take it.

NO_ENTRY = NOBODY .. ':0'
ALL_HEARD = 32767 -- a bit for each member
LAST_CURSOR = 4000 -- follows a member's last page: see pages.lua
LATE_US = 1000000 -- an older page would prolong locks and the intervals of jobs too much
local BARRED_MAX = 16
local SETTLING_US = 100000 -- after this time, short leases have ended, and the others have spread, so that their releases come here too

function process_of(entry)
  return sub(entry, 1, 16)
end

-- Returns the place of a member in the roster, or nil.
function place_of_member(member)
  for at, id in ipairs(member_ids()) do
    if id == member then return at end
  end
end

-- In an ordinary set, a process that was given up for another never returns. Otherwise clients with an old list of servers could bring
-- a majority of them back, beside their successors.
function bar(process)
  if process == NOBODY or space.failovers or find(space.barred, process, 1, true) then return end
  space.barred = sub(process .. (space.barred ~= '' and ',' or '') .. space.barred, 1, 17 * BARRED_MAX - 1)
end

function is_barred(id, process)
  local generation = generation_of(id)
  return find(space.barred, process, 1, true) or generation > 0 and tonumber(sub(process, 1, 8), 16) ~= generation
end

-- Notes that this process lacks what the other members know: see catch_up.lua. Whatever it has copied so far counts for nothing.
function begin_copying()
  local cursors = {}
  for at, id in ipairs(member_ids()) do cursors[at] = id == space.id and LAST_CURSOR or 0 end
  space.lack = cursors[2] and {cursors = cursors, turn_us = now_us + SETTLING_US, wait_until_us = 0, doubt_us = 0} or nil
  space.copying_until_us = space.lack and now_us + LATE_US or 0
end

function new_roster()
  local roster = {epoch = '0', entries = {}, outlasted_us = {}, heard = 0, proposed_us = now_us}
  for at in ipairs(member_ids()) do roster.entries[at], roster.outlasted_us[at] = NO_ENTRY, 0 end
  return roster
end

-- Gives a process that has just become a member its first roster. In a set for failovers it has none, whatever its data was.
function start_roster()
  space.roster = nil
  if space.started ~= '1' or is_for_failovers(space.members) then return end
  space.roster = new_roster()
  for at, id in ipairs(member_ids()) do
    local peer = space.peers[id]
    space.roster.entries[at] = (id == space.id and space.process or peer and not peer.next and peer.process or NOBODY) .. ':0'
  end
  space.roster.is_confirmed = true
end

-- Notes that a lease may last until then that this process has granted with an earlier process of the member at this place.
function outlast(at, until_us)
  local ends = space.roster.outlasted_us
  ends[at] = max(ends[at], until_us)
end

function set_entry(at, entry)
  local entries = space.roster.entries
  local earlier = process_of(entries[at])
  -- The margin is for the clocks of a holder and of the successor.
  if earlier ~= NOBODY and earlier ~= process_of(entry) and space.voted_us > space.quarantine_until_us then
    outlast(at, space.voted_us + space.ttl_ms * 1020)
  end
  entries[at] = entry
  seal_tokens()
  if space.lack then begin_copying() end
end
