-- lh_join SPACE, then one of:
--   look [PROTOCOL [used]]                     only reply. A client begins with this, and tells the version of its own library. With
--                                              `used` it has known a set here, so a blank server cannot be declared new
--   accept SET ID TTL MEMBERS FROM             join a new set, and leave the current one if FROM names it. A first set starts a
--                                              quarantine, unless the server was declared new
--   return NOW SET ID TTL MEMBERS FROM [MS [REPLACED]]
--                                              become this member again after a loss of data; starts a quarantine. MS is the longest
--                                              quarantine of the members that have this record, or - if they are no majority
--   start SET MS                               start voting after a quarantine, because every member has accepted. In a first set, MS is the
--                                              longest quarantine that any member reports; otherwise, the longest TTL of the set and
--                                              of those in FROM
--   abandon SET                                leave a first set that has not started, because another member lost its data
--   distrust SET                               go into quarantine, because the clock is off
--   introduce SET ID PROCESS ADDRESS ...       these two are for the clients of 0.2.0: see old_clients.lua
--   hold PROCESS MS
--   locate ID PROCESS ADDRESS                  note a further address of a member
--   replace SET ID GENERATION ADDRESS          give a member's place to a server at this address. That member itself leaves the set
--   leave PROCESS                              leave a set whose record came with another member's data, from a former primary,
--                                              or from an earlier set; starts a quarantine
--   propose EPOCH ENTRY ...                    accept a roster: see roster.lua
--   confirm PROCESS EPOCH [MS [MS HEARD]]      vote after a quarantine, because the other members have accepted this process
--   turn                                       ask for the turn to carry pages to this process: see catch_up.lua
--   read CURSOR                                add a page to the reply: see pages.lua
--   write ...                                  copy another member's page
--   loaded PROCESS                             an operator has brought the keys of all jobs into this process's memory
--   new                                        an operator declares that this server has never voted, so that it need not wait
--   withdraw                                   take that declaration back, unless this server has started in a set since
--   forget                                     leave the set; starts a quarantine
-- ID in `accept`, and NOW in `return`, must be this server's current id. A server that loses its data gets a new id, so late requests do
-- nothing. A request that does not apply to this server changes nothing. Every request is safe to repeat.
-- Returns {clock in us, library version, voter, id, set, ttl, members, from, ms of quarantine left, its reason, trouble, process, peers,
-- roster, 1 if the quarantine is only a precaution and otherwise 0, ms until its member's votes have ended or -1, 1 if this process
-- has voted or was promoted, 1 if it is declared new, 1 if it was promoted, ms for which a job's start or mark without room in memory lasts,
-- 1 if a client has known a set here, 1 if it has inherited its record (settle.lua), a few other spaces with a set if this one has none,
-- why it may last have forgotten a job's start, ms since a request found its data changed, 1 if lh_copies lists every lock,
-- replaced, barred processes, home, 1 if this process has voted outside a quarantine or has no predecessor to wait for,
-- another database in which the namespace has a set if this one has not started in any or -1, what it lacks}, followed by the fields of any page.
-- Flags are otherwise 0. Strings may be empty.
-- The trouble does not apply in a set for failovers.

local function is_id(text)
  return text and #text == 16 and match(text, '^%x+$')
end

local function check_address(address)
  if not match(address or '', '^[%w.:/%%_%[%]-]+$') then error({err = 'ERR expected an address'}) end
end

-- Call this before a server gives up its record. Its set's TTL limits only the votes in that set. A move that has not ended, and an
-- unconfirmed process, have not waited for earlier votes yet, and do not know their TTL.
local function doubt_record()
  if not space.voter and space.from ~= '-' then
    start_quarantine(space, TTL_MS_MAX, 'its move to another set was interrupted')
  elseif space.voter and space.failovers and not (space.roster and space.roster.is_confirmed) then
    start_quarantine(space, TTL_MS_MAX, 'it is a new primary, and may have missed a later set')
  end
end

-- Waits for votes of which nobody has a record. A declaration ends this wait, unless a quarantine with another cause is running.
local function take_precaution(lasts_ms, reason)
  local is_alone = space.is_unknown or quarantine_left_ms() == 0
  hold_votes(space, lasts_ms, is_alone and reason or space.quarantine_reason, is_alone)
  space.is_unknown = is_alone
end

-- A standby may have taken the address of a server with valid leases just now, long after a health check began its quarantine.
local function doubt_address()
  if not space.is_declared then take_precaution(QUARANTINE_MS_MAX, 'it has no record of earlier votes') end
end

local function read_set(started, set, id, ttl, members, from, replaced)
  local ttl_ms = tonumber(ttl)
  local is_valid = is_id(set) and is_id(id) and ttl_ms and ttl_ms >= 1 and ttl_ms <= TTL_MS_MAX
    and match(members or '', '^%S+$') and match(from or '', '^[%x,-]+$') and match(replaced or '-', '^[%x:,-]+$')
  if not is_valid then error({err = 'ERR expected SET ID TTL MEMBERS FROM'}) end
  doubt_record()
  space.started, space.set, space.id, space.ttl_ms, space.members, space.from = started, set, id, ttl_ms, members, from
  space.peers, space.replaced, space.is_founder, space.inherited_until_us = {}, replaced or '-', started == '0', 0
  space.home = {Members.address_of(id)}
  if space.is_founder then space.counted_us = max(space.counted_us, 1) end -- it has no predecessor
  -- The process has forgotten whom it gave up, so rosters must not take it for the same.
  space.process, space.barred, space.lack = Members.draw_process(), '', nil
  Entries.start_roster()
end

local function leave_set(reason)
  doubt_record()
  if reason then
    start_quarantine(space, space.ttl_ms, reason)
    space.is_declared = false
  end
  space.id, space.set, space.started, space.ttl_ms, space.members, space.from = random_id(), '-', '0', 0, '-', '-'
  space.peers, space.replaced, space.roster, space.lack, space.inherited_until_us = {}, '-', nil, nil, 0
  space.home = {}
  write_record()
end

local function withdraw()
  if not space.is_declared then return end
  space.is_declared = false
  -- A first set that it has accepted could start at any later time, without a wait.
  if space.set ~= '-' and space.from == '-' then leave_set() end
  doubt_address()
end

local requests = {
  look = function(_, used)
    if not used or space.set ~= '-' then return end
    withdraw()
    space.is_recalled = true
  end,

  accept = function(set, id, ttl, members, from)
    local may_leave = space.set == '-' or find(from or '', space.set, 1, true)
    if space.id ~= id or space.set == set or not may_leave then return end
    read_set('0', set, id, ttl, members, from)
    if from == '-' then doubt_address() end
    write_record()
  end,

  ['return'] = function(now, set, id, ttl, members, from, wait, replaced)
    if space.id ~= now or space.set ~= '-' then return end
    read_set('1', set, id, ttl, members, from, replaced)
    Entries.begin_copying()
    -- Only the others' time ends the long wait of a blank server. In a set for failovers, it waits when it is confirmed.
    local wait_ms = tonumber(wait or '')
    if wait_ms and space.is_unknown then end_quarantine() end
    if not is_for_failovers(members) then
      -- Its forgotten votes end within the set's TTL, or with the others' quarantines if they were for an earlier set.
      wait_for_memory(quarantine_for_ms(space.ttl_ms), 'it lost its data')
      -- Without their time, the long wait begins here, for the reason of doubt_address.
      wait_ms = wait_ms or space.is_declared and 0 or QUARANTINE_MS_MAX
      wait_for_memory(min(wait_ms, QUARANTINE_MS_MAX), 'it lost its data')
    end
    space.is_unknown = false
    write_record()
  end,

  start = function(set, quarantine)
    if space.set ~= set or space.started == '1' then return end
    local lasts_ms = tonumber(quarantine)
    if lasts_ms > 0 and space.from == '-' then
      -- If one member of a first set forgot votes, the others must not grant those locks either.
      take_precaution(lasts_ms, (space.is_declared and 'a member of its set' or 'it') .. ' has no record of earlier votes')
    elseif lasts_ms > 0 then
      start_quarantine(space, lasts_ms, 'its set took the place of another')
    end
    space.started = '1'
    Entries.start_roster()
    write_record()
  end,

  abandon = function(set)
    -- This server has not voted in the set, so its quarantine does not change.
    if space.set == set and space.started == '0' and space.from == '-' then leave_set() end
  end,

  distrust = function(set)
    if space.set == set then start_quarantine(space, space.ttl_ms, 'its clock ran or was set beyond the drift bound') end
  end,

  introduce = function(set, ...)
    if space.set ~= set then return end
    local processes = {...}
    for at = 1, #processes, 3 do
      local id, process, address = processes[at], processes[at + 1], processes[at + 2]
      if not (is_id(id) and is_id(process)) then error({err = 'ERR expected SET ID PROCESS ADDRESS ...'}) end
      check_address(address)
      OldClients.introduce(id, process, address)
    end
    write_record()
  end,

  hold = function(process, quarantine)
    if space.process ~= process or space.set == '-' then return end
    OldClients.hold(min(tonumber(quarantine), QUARANTINE_MS_MAX))
    write_record()
  end,

  locate = function(id, process, address)
    check_address(address)
    locate(id, process, address)
    write_record()
  end,

  replace = function(set, id, generation, address)
    check_address(address)
    if not (is_id(id) and match(generation or '', '^[1-9]%d?%d?%d?%d?%d?$')) then error({err = 'ERR expected SET ID GENERATION ADDRESS'}) end
    local earlier = space.set == set and space.voter and Members.address_of(id)
    local steps = tonumber(generation) - Members.generation_of(id)
    if not earlier or steps < 0 or steps == 0 and earlier == address then return end
    if id == space.id then return leave_set('an operator has given its place to another server') end
    Members.readdress(id, tonumber(generation), address)
    vacate(id)
    write_record()
  end,

  leave = function(process)
    if space.process == process and space.set ~= '-' then leave_set('it had the data of another member, or of an earlier set') end
  end,

  propose = propose,
  confirm = confirm,
  turn = take_turn,
  read = function(cursor) return read_page(tonumber(match(cursor or '', '^%d+$') or error({err = 'ERR expected CURSOR'}))) end,
  write = write_page,

  -- Library 16 had the records of jobs only in keys. A record that has found no room still is.
  loaded = function(process)
    if space.process == process and space.uncopied_until_us <= now_us then space.uncopied_job_us = 0 end
  end,

  -- The data keeps no declaration, because old data may come back. It ends no quarantine for which there is a record of earlier votes.
  new = function()
    if space.is_promoted or space.is_recalled then return end
    space.is_declared = space.started == '0'
    if not space.is_unknown or has_voted[space.name] then return end
    end_quarantine()
    space.is_unknown = false
    if space.voter then
      space.view = space.view + 1 -- so that clients that wait for the quarantine look again
      write_record()
    end
  end,

  withdraw = withdraw,

  forget = function()
    if space.set ~= '-' then leave_set('an operator made it forget its set') end
  end,
}

local function describe(exact_us)
  local left_ms = quarantine_left_ms()
  local other_sets, other_database = find_other_sets()
  local may_have_voted = has_voted[space.name] or space.is_promoted or space.is_recalled
  return {exact_us, LIBRARY_VERSION, space.voter or '', space.id, space.set, space.ttl_ms, space.members, space.from, left_ms,
    left_ms > 0 and space.quarantine_reason or '', replication or '', space.process, Members.peers_text(OldClients.peer_text), roster_text(),
    space.is_precaution and 1 or 0, votes_left_ms(), may_have_voted and 1 or 0, space.is_declared and 1 or 0, space.is_promoted and 1 or 0,
    max(space.uncopied_until_us - now_us, 0) / 1000, space.is_recalled and 1 or 0, space.voted_us < space.inherited_until_us and 1 or 0,
    other_sets, space.lost_job_us > max(space.firm_until_us, space.doubt_us) and 'keys were evicted or deleted' or space.quarantine_reason,
    max(now_us - space.noticed_us, 0) / 1000, now_us >= space.keys_until_us and 1 or 0, space.replaced, space.barred,
    concat(space.home, '|'), space.counted_us > 0 and 1 or 0, other_database, lack_text()}
end

local function join(arguments)
  local exact_us = read_clock()
  inspect()
  settle(arguments[1])
  local request = requests[arguments[2]] or error({err = 'ERR unknown request'})
  if request ~= requests.look then check_write(space.member) end
  -- A page has too many fields for `unpack`.
  local page
  if request == write_page then write_page(arguments) else page = request(unpack(arguments, 3)) end
  local reply = describe(exact_us)
  local len = #reply
  for at, field in ipairs(page or {}) do reply[len + at] = field end
  return reply
end

-- lh_look SPACE PROTOCOL: returns the same as `lh_join SPACE look`, or 0 if this server has no set, or would have to write its record.
function functions.lh_look(arguments)
  local exact_us = read_clock()
  inspect()
  if not is_settled(arguments[1]) or space.set == '-' then return 0 end
  return describe(exact_us)
end

-- lh_ready [SPACE]: returns the status `ready`, or an error that says why this server does not vote, and for how long.
-- lh_new [SPACE]: declares this server new, and returns the same. The server need not belong to a set yet.
local function ready(arguments, is_new)
  local name = arguments[1] or 'lh@0'
  read_clock()
  inspect()
  settle(name)
  if is_new then requests.new() end
  if is_new and space.is_promoted and not space.voter then
    return redis.error_reply('NOTREADY ' .. PROMOTED .. '; it is not new, and votes up to 32 s after a client has given it a set')
  end
  if is_new and space.is_recalled then
    return redis.error_reply('NOTREADY a client has known a set here, so it is not new, and its leases may still be held')
  end
  if replication and not space.failovers then
    -- On a server without a set, each command that allows replicas would create one.
    local blank = space.set == '-' and match(replication, '^(.*), or run `')
    return redis.error_reply('NOTREADY ' .. (blank and blank .. ', or see `leasehold doctor`' or replication))
  end
  if space.failovers and not (is_new or space.roster and space.roster.is_confirmed) then
    return redis.error_reply('NOTREADY the other members do not count this process yet; the next client that reaches all of them, or `leasehold doctor`, sees to it')
  end
  local left_ms = quarantine_left_ms()
  if left_ms == 0 and not (space.voter or is_new) then
    return redis.error_reply('NOTREADY it belongs to no set; the next client gives it a place if the other servers have one, or `leasehold doctor` says what is missing')
  end
  if left_ms == 0 then return redis.status_reply('ready') end
  -- A blank server waits again when it gets a set.
  local when = space.set == '-' and not space.is_declared and 'up to 32 s after a client has given it a set'
    or format('in %d s', math.ceil(left_ms / 1000))
  return redis.error_reply(format('NOTREADY %s; it votes %s', space.quarantine_reason, when))
end

function functions.lh_join(arguments)
  local is_done, reply = pcall(join, arguments)
  return is_done and reply or redis.error_reply(reason_of(reply, arguments[1]))
end
function functions.lh_ready(arguments) return ready(arguments, false) end
function functions.lh_new(arguments) return ready(arguments, true) end
