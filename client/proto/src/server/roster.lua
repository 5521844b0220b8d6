-- In a set that is made for failovers, a member's old primary may keep serving some clients after its replica was promoted. So each
-- process has a roster: an epoch, and an entry PROCESS:SINCE for each member. SINCE is the epoch in which the process entered.
-- Clients count two votes together only if both processes have both entries.
--
-- A process enters in two steps. Every member accepts a roster that names it, and so gives up its predecessor for good. Then a client
-- confirms that, and the process waits until all leases granted with its predecessor have ended. Rosters are never in the data, so it
-- does not matter how far a replica was behind.
--
-- Each of those leases also has the vote of another member. So the process waits only until the others' votes have ended, if all of
-- them can tell when that is.

local function is_new(entry, epoch)
  return match(entry, ':(%d+)$') == epoch
end

function propose(epoch, ...)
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

-- Returns how long a lease may last that has a vote of this member, or -1 if this process cannot tell. Its own votes end with its
-- locks. Those of its predecessors end with its quarantine, but only once it is confirmed: until then, they may still vote.
function votes_left_ms()
  if not (space.roster and space.roster.is_confirmed) then return -1 end
  local locks_ms = min(math.ceil((max(space.locks.until_us, space.graces.until_us) - now_us) / 1000), space.ttl_ms)
  return max(quarantine_left_ms(), locks_ms > 0 and outlasting_ms(locks_ms) or 0)
end

-- `wait` is the longest time that the other members have named. Without it, the process waits for the longest TTL of any set. Its own
-- record limits neither: a replica may have missed a set with a longer TTL, and a set may wait for the leases of an earlier one.
function confirm(process, epoch, wait)
  local roster = space.roster
  if space.process ~= process or not roster or roster.epoch ~= epoch or roster.is_confirmed then return end
  roster.is_confirmed = true
  -- The first roster of the processes that accepted the set has no predecessors.
  if space.is_founder and epoch == '1' then return end
  local wait_ms = min(tonumber(wait or '') or math.huge, QUARANTINE_MS_MAX)
  hold_votes(space, max(wait_ms, QUARANTINE_MS_MIN), space.loss or 'it is a new primary, and the old one may have granted leases')
end

-- Returns EPOCH CONFIRMED MS ENTRY,... where MS is the roster's age, or an empty text if there is none.
function roster_text()
  local roster = space.roster
  if not roster then return '' end
  local age_ms = max(now_us - roster.proposed_us, 0) / 1000
  return format('%s %d %.0f %s', roster.epoch, roster.is_confirmed and 1 or 0, age_ms, concat(roster.entries, ','))
end
