-- luacheck: globals QUARANTINE_MS_MIN QUARANTINE_MS_MAX PROMOTED EVICTED FAILOVERS is_for_failovers promotion_id spaces callers has_voted
-- luacheck: globals new_space forget_spaces read_record clock_by_record write_record hold_votes outlasting_ms start_quarantine
-- luacheck: globals quarantine_for_ms
-- luacheck: globals handle_loss quarantine_left_ms wait_for_memory wait_with_others end_quarantine space vote_tally job_tally
-- luacheck: read globals random_id call concat match find sub format min max floor now_us TTL_MS_MAX new_notes Members
--
-- Admission record and witness. The record is stored in the data, under lh:member, and in this library's memory:
--   v=4 witness=W id=ID set=SET started=0|1 ttl=MS members=ID@ADDRESS,... from=SET,... until=US view=N peers=ID:PROCESS:ADDRESS|...,...
--   promotion=P firm=US home=ADDRESS|... replaced=ID:N,...
-- W is a random text, replaced whenever memory and data disagree. Memory is lost on a restart, and when another server's data replaces
-- this one's. So while both records are equal, this process has all of its member's votes. Otherwise it goes into quarantine: it does not
-- vote until every lease that it voted for has ended, or it has caught up. So locks may be only in memory: losing them starts a quarantine.
-- `until` is the end of a running quarantine, which may outlast that new one. Catching up does not end it before `firm`.
-- `view` counts the changes that clients must see before they get another vote. For `peers`, `home` and `replaced`, see addresses.lua.
-- P names the last promotion of the process that wrote the record, or is 0: see settle.lua.
-- In a set that is made for failovers (roster.lua), the members begin with `failovers;`. Clients that do not know its rules cannot read that.

QUARANTINE_MS_MIN = 5000 -- so that tokens still grow after a server forgot its last one, if clocks differ by less than 2 s
QUARANTINE_MS_MAX = TTL_MS_MAX + TTL_MS_MAX / 100 + 1000

PROMOTED = 'it was promoted from a replica, or has the data of one, so an earlier primary may have granted leases'

EVICTED = 'keys were evicted, because its memory is full'

local WITH_OTHERS = 'it is a new process, and another member is in quarantine'

FAILOVERS = 'failovers;'

function is_for_failovers(members)
  return find(members, FAILOVERS, 1, true) == 1
end

promotion_id = '0' -- that of this process, as of the last inspection

spaces = {}
callers = {} -- the same spaces, by the CALLER argument of fast_path.lua
has_voted = {} -- by the name of a space, whether this process has written a lock there. It outlasts the space

-- Returns a space without a record. It keeps the votes of `earlier`, if there is one.
function new_space(name, earlier)
  local namespace, database = match(name, '^(.+)@(%d+)$')
  if not namespace then error({err = 'ERR the first argument must be a space, for example lh@0'}) end
  earlier = earlier or {
    locks = new_notes(vote_tally), graces = new_notes(vote_tally), revocations = new_notes(vote_tally), jobs = new_notes(job_tally),
    released = new_notes(vote_tally), tokens = {counters = {}, floor = 0, sealed = 0, folded_us = 0, mark = 0},
  }
  return {
    name = name, database = database,
    lock = namespace .. ':lock:', fence = namespace .. ':fence:', grace = namespace .. ':grace:',
    revoked = namespace .. ':revoked:', client = namespace .. ':client:', wake = namespace .. ':wake:',
    member = namespace .. ':member', handover = namespace .. ':handover',
    last_start = namespace .. ':started:', last_run = namespace .. ':run:', mark = namespace .. ':fence:max',
    locks = earlier.locks, graces = earlier.graces, -- see locks.lua
    revocations = earlier.revocations,              -- the reasons, by owner
    released = earlier.released,                    -- the owners that have released while pages were on their way
    jobs = earlier.jobs, tokens = earlier.tokens,   -- see jobs.lua and tokens.lua
    record = nil,             -- the record that the data must hold; nil until this process has written it
    expires_ms = 0,           -- when that record expires
    id = nil, set = '-', started = '0', ttl_ms = 0, members = '-', from = '-', replaced = '-',
    voter = false,            -- SET:ID[:VIEW][:PROCESS], which each batch must name; false until the set has started
    marked = false,           -- the same with the mark of a client from 0.3.0 on: see old_clients.lua
    quarantine_until_us = 0, quarantine_reason = '',
    firm_until_us = 0,        -- the part of the quarantine that has another cause than lost memory
    doubt_us = 0,             -- until then, lost memory may have taken the start of a job
    is_unknown = false,       -- whether the quarantine is only a precaution, without a record of earlier votes: lh_new ends it
    is_precaution = false,    -- whether that is also its reason
    is_declared = false,      -- whether an operator has declared it new, and it has not started in a set since
    is_promoted = false,      -- whether its data came from a replica. It may then lack the record of a set, so it is never new
    is_recalled = false,      -- whether a client has known a set here, and it has not started in one since. It is not new either
    inherited_until_us = 0,   -- its record counts as its former primary's until a batch has run after this time
    noticed_us = 0,           -- when the record in the data last differed from the one in memory
    plain_until_us = 0,       -- until then, batches may take the fast path without further checks
    spans = {},               -- the TTLs of locks since the last inspection, in us by their texts: see fast_path.lua
    queued = {}, queued_len = 0, -- the wait queues by name: see waiters.lua
    process = nil,            -- a random id of this process; a server with a copy of the data has another
    voted_us = now_us,        -- when the last batch ran, or when this process started
    counted_us = 0,           -- when it last voted outside a quarantine, or took over its predecessor's votes
    view = 0, peers = {}, home = {},
    failovers = false,        -- whether the set is made for failovers
    roster = nil, barred = '', -- which processes vote together, and which never again: see entries.lua
    lack = nil,               -- what it has still to copy: see catch_up.lua
    copying_until_us = 0,     -- until then, a page may be on its way
    has_copies = false,       -- whether it has copied a lock
    unmarked_until_us = 0, paged_until_us = 0, -- see old_clients.lua
    loss = nil,               -- in a cluster, how it lost its record, if that has made it a new process
    is_founder = false,       -- whether this process accepted the set itself
    settled_us = nil,         -- the inspection after which the record was last compared
    history = nil,            -- the server's replication id at that time
    uncopied_job_us = 0,      -- every record of a job that was written after this time is in memory
    uncopied_until_us = 0,    -- when the last of those that found no room ends
    lost_job_us = 0,          -- the same as uncopied_job_us, as of the last loss of keys
    keys_until_us = 0, expected = {}, may_have_counters = true, -- what library 16 may have left in keys: see old_keys.lua
    eavesdroppers = nil,      -- how many clients are subscribed to every channel; nil if not counted since the last inspection
  }
end

-- Gives up all votes, so that the next call of each space starts a quarantine.
function forget_spaces()
  spaces, callers, vote_tally, job_tally = {}, {}, {len = 0, bytes = 0}, {len = 0, bytes = 0}
end

-- Reads a record from the data into `space`. A newer version may have added fields at its
-- end. If the text is not a valid record, the server belongs to no set.
function read_record(text)
  local id, set, started, ttl, members, from, until_us =
    match(text, '^v=4 witness=%x+ id=(%x+) set=([%x-]+) started=([01]) ttl=(%d+) members=(%S+) from=(%S+) until=(%-?%d+)')
  if not id or #id ~= 16 then return end
  -- Limit it to the longest possible quarantine: the clock may have been set back since. Library version 4 may have written a negative time.
  space.quarantine_until_us = min(tonumber(until_us), now_us + QUARANTINE_MS_MAX * 1000)
  space.quarantine_reason, space.doubt_us = 'it restarted in quarantine', space.quarantine_until_us
  space.firm_until_us = min(tonumber(match(text, ' firm=(%d+)') or until_us), space.quarantine_until_us)
  space.home, space.replaced = Members.read_addresses(match(text, ' home=(%S*)') or ''), match(text, ' replaced=(%S+)') or '-'
  space.id, space.set, space.started, space.ttl_ms, space.members, space.from = id, set, started, tonumber(ttl), members, from
  local view, peers = match(text, ' view=(%d+) peers=(%S+)')
  if view then space.view, space.peers = tonumber(view), Members.read_peers(peers) end
end

-- Returns a random time in the far future, before 2^53 ms, so that no two records share it.
local function random_expiry_ms()
  return 4503599627370496 + tonumber(sub(random_id(), 1, 13), 16)
end

-- Returns this server's clock in microseconds if the data holds the record that is in memory,
-- and a time that is far off otherwise. The record's remaining TTL tells both in one call.
function clock_by_record()
  return (space.expires_ms - call('PTTL', space.member)) * 1000
end

local function last_process(peer)
  return peer.next or peer.process
end

-- Writes the space's record to the data and to memory.
function write_record()
  callers, space.spans = {}, {}
  space.failovers = is_for_failovers(space.members)
  if space.started == '1' then space.is_declared, space.is_recalled = false, false end
  -- After a failover, a connection may stay open and lead to another process.
  space.voter = space.started == '1' and space.set .. ':' .. space.id .. (space.view > 0 and ':' .. space.view or '')
    .. (space.failovers and ':' .. space.process or '')
  space.marked = space.voter and space.voter .. '+'
  space.record, space.expires_ms = nil, 0 -- if the write fails, memory must not say that it succeeded
  local record = format('v=4 witness=%s id=%s set=%s started=%s ttl=%d members=%s from=%s until=%.0f view=%d peers=%s promotion=%s'
    .. ' firm=%.0f home=%s replaced=%s',
    space.witness, space.id, space.set, space.started, space.ttl_ms, space.members, space.from,
    space.quarantine_until_us, space.view, Members.peers_text(last_process), promotion_id, max(space.firm_until_us, 0),
    concat(space.home, '|'), space.replaced)
  local expires_ms = random_expiry_ms()
  call('SET', space.member, record, 'PXAT', format('%.0f', expires_ms))
  space.record, space.expires_ms = record, expires_ms
end

-- Starts or extends a quarantine. Never shortens it.
function hold_votes(of, lasts_ms, reason, is_precaution)
  local until_us = now_us + lasts_ms * 1000
  if is_precaution and of.is_promoted then reason, is_precaution = PROMOTED, false end
  if until_us > of.quarantine_until_us then
    of.quarantine_until_us, of.quarantine_reason, of.is_precaution = until_us, reason, is_precaution or false
  end
  of.firm_until_us, of.is_unknown, of.plain_until_us = max(of.firm_until_us, until_us), false, 0
end

-- The same for votes that a predecessor has cast. Catching up ends this wait.
function wait_for_memory(lasts_ms, reason)
  local firm_until_us = space.firm_until_us
  hold_votes(space, lasts_ms, reason)
  space.firm_until_us, space.doubt_us = firm_until_us, max(space.doubt_us, now_us + lasts_ms * 1000)
end

-- The same for votes that other members have forgotten, which casts no doubt on this one's jobs.
function wait_with_others(lasts_ms)
  if lasts_ms <= quarantine_left_ms() then return end
  if quarantine_left_ms() == 0 then space.quarantine_reason, space.is_precaution = WITH_OTHERS, false end
  space.quarantine_until_us, space.plain_until_us = now_us + lasts_ms * 1000, 0
end

function end_quarantine()
  space.quarantine_until_us, space.firm_until_us, space.doubt_us = 0, 0, 0
end

-- Returns a wait that outlasts a lease of ttl_ms. It adds 1 % for the drift of the holder's clock, and a second.
function outlasting_ms(ttl_ms)
  return ttl_ms + floor(ttl_ms / 100) + 1000
end

-- Returns how long a quarantine lasts that outlasts all leases granted for ttl_ms.
function quarantine_for_ms(ttl_ms)
  return max(outlasting_ms(ttl_ms), QUARANTINE_MS_MIN)
end

function start_quarantine(of, ttl_ms, reason, is_precaution)
  hold_votes(of, quarantine_for_ms(ttl_ms), reason, is_precaution)
end

-- Handles a loss of keys, which matters only for what is not in memory.
function handle_loss(of, reason)
  of.lost_job_us = of.uncopied_job_us
  if now_us < of.keys_until_us then hold_votes(of, (of.keys_until_us - now_us) / 1000, reason) end
end

function quarantine_left_ms()
  return max(math.ceil((space.quarantine_until_us - now_us) / 1000), 0)
end
