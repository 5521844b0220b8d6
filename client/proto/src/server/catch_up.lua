-- luacheck: globals take_turn write_page lack_text space has_voted
-- luacheck: read globals call sub gmatch concat format min max now_us note_on set_note why_full write_record may_lock_all
-- luacheck: read globals SEVERAL is_owned raise_floor read_job write_job Entries OldClients
--
-- A new process copies all that the other members answer for (pages.lua), and then need not wait for the leases of its predecessors.
-- Clients carry the pages. This process keeps the cursors, so any client can go on when another has stopped. `space.lack` has:
--   cursors         the next page of each member
--   turn_us         when another client may carry pages
--   ask_us          when the last client that was refused the turn asks again
--   wait_until_us   the end of the others' quarantines, which cover what they have forgotten themselves
--   doubt_us        since when all of them have had every record of a job
--
-- A copy is an ordinary lock. If another owner has the lock, the copy takes the place of the grace lock: see locks.lua.

local TURN_US = 200000  -- how long a client may carry pages alone, without progress
-- Refused clients ask again so far apart, and after at most so long. Otherwise a thousand of them would crowd out the pages.
local ASK_APART_US, ASK_WAIT_US_MAX = 5000, 3000000
local LOCK, REVOCATION, START = 'l', 'v', 'j'

local has_turn = false -- whether the current call has got the turn

-- A page would shut out the clients of 0.2.0. Its source may be too new to have met them: see old_clients.lua.
local function may_copy()
  return space.lack and space.roster and space.roster.is_confirmed and may_lock_all(space) and now_us >= space.unmarked_until_us
end

local function give_turn()
  has_turn, space.lack.turn_us, space.copying_until_us = true, now_us + TURN_US, now_us + Entries.LATE_US
end

function take_turn()
  local lack = space.lack
  if may_copy() and now_us >= lack.turn_us then
    give_turn()
  elseif lack then
    lack.ask_us = min(max(lack.ask_us + ASK_APART_US, lack.turn_us, now_us), now_us + ASK_WAIT_US_MAX)
  end
end

-- Returns whether there was room.
local function copy_lock(lock, holder, end_us)
  local held, held_us = note_on(space.locks, lock)
  if held == holder and end_us <= held_us then return true end -- most locks come from several members
  local owner = sub(holder, 1, 32)
  if note_on(space.released, owner) then return true end
  if held and is_owned(held, owner) then
    if end_us > held_us then set_note(space.locks, lock, held, end_us) end
    return true
  end
  if why_full() then return false end
  local graced, grace_us = note_on(space.graces, lock)
  if held or graced == owner then
    set_note(space.graces, lock, (graced or owner) == owner and owner or SEVERAL, max(end_us, grace_us or 0))
  else
    set_note(space.locks, lock, holder, end_us)
  end
  space.has_copies = true
  return true
end

local function age_ms_of(text, left_ms)
  local lifetime_ms = tonumber(text:match(' lifetime=(%d+)'))
  return lifetime_ms and lifetime_ms >= left_ms and lifetime_ms - left_ms
end

-- No start ends before an earlier one, but a shorter interval ends with it, and a copy gains the time of its journey. So between two
-- starts that end together, their ages decide.
local function is_newer(text, left_ms, own, own_ms)
  if not own then return left_ms > 0 end
  local age_ms, own_age_ms = age_ms_of(text, left_ms), age_ms_of(own, own_ms)
  if age_ms and own_age_ms and math.abs(left_ms - own_ms) * 1000 <= Entries.LATE_US then return left_ms > 0 and age_ms < own_age_ms end
  return left_ms > own_ms
end

-- Returns whether there was room.
local function copy_note(kind, name, text, left_ms)
  has_voted[space.name] = true -- its set has
  -- The added millisecond makes up for the rounding of both clocks.
  if kind == LOCK then return copy_lock(name, text, now_us + min(left_ms + 1, space.ttl_ms) * 1000) end
  if kind == REVOCATION then
    set_note(space.revocations, name, text, now_us + (left_ms + 1) * 1000)
  elseif kind == START then
    local key = space.last_start .. name
    if is_newer(text, left_ms, read_job(key)) then write_job(key, text, left_ms) end
  elseif left_ms > max(call('PTTL', space.last_run .. name), 0) then
    call('SET', space.last_run .. name, text, 'PX', format('%.0f', left_ms))
  end
  return true
end

-- The process's own wait and its own doubt suffice without any copy, so catching up never prolongs them.
local function finish(lack)
  space.quarantine_until_us = max(space.firm_until_us, min(space.quarantine_until_us, lack.wait_until_us))
  space.doubt_us, space.counted_us = min(space.doubt_us, lack.doubt_us), now_us
  space.roster.heard, space.lack, space.copying_until_us, space.view = Entries.ALL_HEARD, nil, 0, space.view + 1
  write_record()
end

-- Takes `write SOURCE ENTRIES CURSOR ASKED_US WAIT_MS BARRED NEXT SEALED DOUBT_MS NOTES...`, from the second argument on. SOURCE is the
-- process that has served the page at CURSOR, and ENTRIES its roster. This server's clock showed ASKED_US before the page was read.
function write_page(arguments)
  local source, entries, cursor, asked_us, wait_ms, barred, next_cursor, sealed, doubt_ms = unpack(arguments, 3, 11)
  if not (may_copy() and entries == concat(space.roster.entries, ',')) or now_us - asked_us > Entries.LATE_US then return end
  local lack, from = space.lack, nil
  for at, entry in ipairs(space.roster.entries) do
    if Entries.process_of(entry) == source and lack.cursors[at] == tonumber(cursor) then from = at end
  end
  if not from or tonumber(cursor) == Entries.LAST_CURSOR then return end
  OldClients.shut_out()
  raise_floor(tonumber(sealed))
  for at = 12, #arguments - 3, 4 do
    if not copy_note(arguments[at], arguments[at + 1], arguments[at + 2], arguments[at + 3] + 0) then return end
  end
  for process in gmatch(barred, '%x+') do Entries.bar(process) end
  -- Each page counts: the source may catch up itself meanwhile, with locks that its earlier pages lack.
  if tonumber(wait_ms) > 0 then lack.wait_until_us = max(lack.wait_until_us, now_us + wait_ms * 1000) end
  lack.cursors[from], lack.doubt_us = tonumber(next_cursor), max(lack.doubt_us, now_us - doubt_ms * 1000)
  give_turn()
  if min(unpack(lack.cursors)) == Entries.LAST_CURSOR then finish(lack) end
end

-- Returns MS CURSOR,... or an empty text if this process lacks nothing. MS is 0 if the caller has the turn, and else when to ask for it.
function lack_text()
  local lack, is_callers = space.lack, has_turn
  has_turn = false
  if not lack then return '' end
  local ask_ms = math.ceil((max(lack.turn_us, lack.ask_us) - now_us) / 1000)
  return format('%d %s', is_callers and 0 or max(ask_ms, 1), concat(lack.cursors, ','))
end
