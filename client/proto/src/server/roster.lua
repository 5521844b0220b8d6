
-- In a set that is made for failovers, a member's old primary may keep serving some clients after its replica was promoted. So each
-- process has a roster: an epoch, and an entry PROCESS:SINCE for each member. SINCE is the epoch in which the process entered.
-- Clients count two votes together only if both processes have both entries.
--
-- A process enters in two steps. Every member accepts a roster that names it, and so gives up its predecessor for good. Then a client
-- confirms that, and the process waits until all leases granted with its predecessor have ended. Rosters are never in the data, so it
-- does not matter how far a replica was behind.

local function is_new(entry, epoch)
  return match(entry, ':(%d+)$') == epoch
end

local function propose(epoch, ...)
  local entries, roster, own = {...}, space.roster, nil
  if not match(epoch or '', '^[1-9]%d*$') then error({err = 'ERR expected EPOCH ENTRY ...'}) end
  for _, entry in ipairs(entries) do
    if (match(entry, '^(%x+):%d+$') or error({err = 'ERR expected EPOCH ENTRY ...'})) == space.process then own = entry end
  end
  if not (space.failovers and space.voter and own) or roster and tonumber(epoch) <= tonumber(roster.epoch) then return end
  local is_entering = is_new(own, epoch)
  for at, entry in ipairs(entries) do
    -- This process keeps voting, so an entry that it has given up must not return: its owner would not wait.
    if not (is_entering or is_new(entry, epoch) or roster and roster.entries[at] == entry) then return end
  end
  space.roster = {epoch = epoch, entries = entries, is_confirmed = not is_entering and roster.is_confirmed, proposed_us = now_us}
  space.view = space.view + 1
  write_record()
end

local function confirm(process, epoch)
  local roster = space.roster
  if space.process ~= process or not roster or roster.epoch ~= epoch or roster.is_confirmed then return end
  roster.is_confirmed = true
  -- The first roster of the processes that accepted the set has no predecessors.
  if not (space.is_founder and epoch == '1') then
    start_quarantine(space, space.ttl_ms, 'it is a new primary, and the old one may have granted leases')
  end
end

-- Returns EPOCH CONFIRMED MS ENTRY,... where MS is the roster's age, or an empty text if there is none.
local function roster_text()
  local roster = space.roster
  if not roster then return '' end
  local age_ms = max(now_us - roster.proposed_us, 0) / 1000
  return format('%s %d %.0f %s', roster.epoch, roster.is_confirmed and 1 or 0, age_ms, concat(roster.entries, ','))
end
