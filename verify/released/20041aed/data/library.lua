#!lua name=leasehold
-- leasehold: the functions by which clients acquire, renew and release locks on this server, one endpoint of a set.
--
-- A set's endpoints vote on every lock. This library makes each vote atomic, and stops the server from voting while it may have
-- forgotten earlier votes. It has no settings. Load it once: `redis-cli -x FUNCTION LOAD REPLACE < leasehold.lua`.
--
--   lh_ready   reports whether this server may vote, for health checks and operators
--   lh_new     declares that this server has never voted, so that it need not wait
--   lh_join    joins this server to a set, and handles other membership requests (join.lua)
--   lh_look    gives the same reply if that changes nothing, so that it can be sent before a login has succeeded (join.lua)
--   lh_run     runs a batch of operations on locks (batch.lua)
--   lh_run_oom the same while the server is out of memory
--   lh_acquire, lh_release   run one operation, in less server time (single.lua)
--   lh_batch   runs a batch, in less server time if it acquires, extends or releases locks (fast_batch.lua)
--   lh_write   writes a revocation or a scheduled job's mark, so that it outlasts an eviction (write.lua)
--   lh_carry   reads the records of scheduled jobs, and adds those of other members, for operators (carry.lua)
--   lh_show, lh_copies, lh_spaces   show who holds which lock, and which spaces are in use, for operators (show.lua)
--   lh_depart, lh_arrive   hand the memory over to another version of this library (upgrade.lua)
--
-- The first argument of each function names the space: namespace and database, lh@0 by default. Keys of the space lh@0, in database 0:
--   lh:lock:NAME      OWNER:TOKEN. Expires with the lease
--   lh:fence:STRIPE   the largest token drawn for any name in the stripe. Never expires
--   lh:grace:NAME     the owner. Keeps a lease alive while its renewals fail. Expires
--   lh:started:NAME   the owner that last started the scheduled job, and then that job's period. Expires when the job may start again
--   lh:member         this server's admission record, see record.lua. Expires after 100,000 years
--   lh:wake:CLIENT    a channel that notifies a waiter when it is granted a lock, or reaches the front of a queue
--   lh:revoked:OWNER  why an operator revoked this owner's lease, which can no longer be renewed. Expires
--   lh:client:CLIENT  a client's host, process id and application, for operators. Expires
-- In a cluster, each member is a space of its own, whose namespace ends with a hash tag: lh:{42}@0.
--
-- Clients of this version and the next share a server, so a new version may only add:
--   functions, operations, arguments and codes keep their meaning; new fields go at the end of replies and of the record.
local LIBRARY_VERSION = 16

-- Runs on the first call: while Redis loads a library, neither its commands nor Lua's functions are available.
local function make_library()
local call, pcall_redis = redis.call, redis.pcall
local sub, byte, find, match, gmatch, format = string.sub, string.byte, string.find, string.match, string.gmatch, string.format
local concat = table.concat
local max, min, floor = math.max, math.min, math.floor

-- The functions that clients call.
local functions = {}

local TTL_MS_MAX = 30000 -- the longest TTL that any set allows

-- State of the current call, set when it starts.
local space         -- the space: see record.lua
local now_us        -- this server's clock, in microseconds since 1970
local quarantine_ms = 0 -- how long this server's quarantine still lasts

-- Sets now_us, in whole milliseconds like clock_by_record. Returns the exact time in microseconds.
local function read_clock()
  local time = call('TIME')
  now_us = (time[1] * 1000 + floor(time[2] / 1000)) * 1000
  return time[1] * 1000000 + time[2]
end

-- Returns a whole number as text. Formatting costs almost as much as a command, so a text that already has this value is used instead.
local function text_of(number, likely)
  return number == tonumber(likely) and likely or format('%.0f', number)
end

-- Returns the string stored under a key, or nil if there is none.
local function read_text(key)
  local value = pcall_redis('GET', key)
  return type(value) == 'string' and value or nil
end

local read_peers, peers_text, introduce
do -- peers.lua
-- Tracks which process votes as each of the other members. Two servers may have the data of one member: after a data folder was
-- copied, or while an upgraded server starts before the old one has stopped. Clients introduce the processes that they reach to
-- the other members. A client counts a member's vote together with this server's only if this server knows the same process.
--
-- A new process replaces the old one once all leases granted with the old one have ended. Until then,
-- a client that still reaches the old one objects, and the old one keeps its place. Each change alters
-- this server's voter text, so every client looks at this server again before it votes for them.

local OBJECTION_US = 5000000 -- how long other processes cannot apply after an objection or an application
local ADDRESSES_MAX = 8 -- how many addresses to remember for each member

function read_peers(text)
  local peers = {}
  for id, process, addresses in gmatch(text, '(%x+):(%x+):([^,]*)') do
    local peer = {process = process, addresses = {}}
    for address in gmatch(addresses, '[^|]+') do peer.addresses[#peer.addresses + 1] = address end
    peers[id] = peer
  end
  return peers
end

-- Replaces the process with the next one when it is due.
local function update_peer(peer)
  if peer.next and now_us >= peer.next_us then peer.process, peer.next = peer.next, nil end
end

-- Returns the peers, sorted by id, or `-` if there are none. A record has ID:PROCESS:ADDRESS|...,... and a
-- reply has ID:PROCESS:NEXT:MS:ADDRESS|...,... NEXT replaces PROCESS in MS milliseconds, and may be empty.
function peers_text(is_answer)
  local texts = {}
  for id, peer in pairs(space.peers) do
    update_peer(peer)
    local next_text = ''
    if is_answer then
      next_text = ':' .. (peer.next or '') .. ':' .. (peer.next and math.ceil((peer.next_us - now_us) / 1000) or 0)
    end
    -- The record already names the next process: the quarantine after a restart outlasts all leases granted with the current one.
    local process = not is_answer and peer.next or peer.process
    texts[#texts + 1] = id .. ':' .. process .. next_text .. ':' .. concat(peer.addresses, '|')
  end
  table.sort(texts)
  return #texts > 0 and concat(texts, ',') or '-'
end

local function add_address(peer, address)
  for _, known in ipairs(peer.addresses) do
    if known == address then return end
  end
  if #peer.addresses == ADDRESSES_MAX then table.remove(peer.addresses, 1) end
  peer.addresses[#peer.addresses + 1] = address
end

-- Handles a client's report that this process acts as the member `id` at this address. The address is `-` if it may not be the member's.
function introduce(id, process, address)
  local peer = space.peers[id] or {process = process, addresses = {}}
  space.peers[id] = peer
  update_peer(peer)
  if process == peer.process then
    if peer.next then
      peer.next, peer.objected_us = nil, now_us
      space.view = space.view + 1
    end
    if address ~= '-' then add_address(peer, address) end
  elseif process ~= peer.next and now_us - max(peer.objected_us or 0, peer.next and peer.claimed_us or 0) >= OBJECTION_US then
    -- Each change makes all clients introduce their processes again. OBJECTION_US limits how often,
    -- if they reach two new ones. A new applicant inherits the due time of the one it replaces, which
    -- never counted. The last application counts too, so a replaced process cannot return at once.
    local over_us = max(space.voted_us, peer.claimed_us or 0) + space.ttl_ms * 1010
    peer.next_us = peer.next and peer.next_us or max(now_us, over_us)
    peer.next = process
    peer.claimed_us = now_us
    space.view = space.view + 1
  end
end
end

local SHARDS, new_notes, note_name, note_on, add_note, drop_note, sweep_notes, weigh_notes
do -- notes.lua
-- A table of notes on keys, in this library's memory. A note is {end in us, value}, and expires like its key.
--
-- Lua rebuilds a whole table when it runs out of slots, which just below a power of two is at nearly every insertion. So many notes are
-- spread over small tables.

SHARDS = 256
local UNSPREAD_MAX = 100 -- so few stay in the first shard, which saves the hash
local SWEEP_US = 25000 -- each shard's part of a sweep, which takes 6.4 s
local NOTE_BYTES = 280 -- what a note takes besides its name: its table, its slot, and a value such as OWNER:TOKEN

function new_notes()
  return {len = 0, bytes = 0, shards = {}, is_spread = false, swept = 0}
end

-- Returns the name of a key's note. Spaces in different databases have the same keys.
function note_name(key)
  return space.database == '0' and key or space.database .. ' ' .. key
end

local hashed_name, hash -- an operation asks for one key several times
local function shard_of(notes, name)
  if notes.is_spread and name ~= hashed_name then hashed_name, hash = name, sub(redis.sha1hex(name), 1, 2) end
  local shards, number = notes.shards, notes.is_spread and hash or '00'
  if not shards[number] then shards[number] = {} end
  return shards[number], name
end

-- Returns the note on a key, unless it has expired.
function note_on(notes, key)
  if notes.len == 0 then return nil end
  local shard, name = shard_of(notes, note_name(key))
  local note = shard[name]
  return note and now_us <= note[1] and note or nil
end

-- Notes a value for ttl ms. Never shortens a note: an earlier, longer promise still counts.
function add_note(notes, key, value, ttl)
  local shard, name = shard_of(notes, note_name(key))
  local note, until_us = shard[name], now_us + ttl * 1000
  if note then
    note[1], note[2] = max(note[1], until_us), value
  else
    shard[name], notes.len, notes.bytes = {until_us, value}, notes.len + 1, notes.bytes + NOTE_BYTES + #name
  end
  if notes.len <= UNSPREAD_MAX or notes.is_spread then return end
  notes.shards, notes.is_spread = {}, true
  for other, its_note in pairs(shard) do shard_of(notes, other)[other] = its_note end
end

local function remove_note(notes, shard, name)
  shard[name], notes.len, notes.bytes = nil, notes.len - 1, notes.bytes - NOTE_BYTES - #name
end

function drop_note(notes, key)
  if notes.len == 0 then return end
  local shard, name = shard_of(notes, note_name(key))
  if shard[name] then remove_note(notes, shard, name) end
end

-- Frees the expired notes of as many shards as are due after this time.
function sweep_notes(notes, elapsed_us)
  if not next(notes.shards) then return end
  if notes.len == 0 then notes.shards, notes.is_spread = {}, false end
  for _ = 1, min(math.ceil(elapsed_us / SWEEP_US), SHARDS) do
    notes.swept = (notes.swept + 1) % SHARDS
    local number = format('%02x', notes.swept)
    local shard = notes.shards[number] or {}
    for name, note in pairs(shard) do
      if note[1] < now_us then remove_note(notes, shard, name) end
    end
    if not next(shard) then notes.shards[number] = nil end -- an empty table keeps its slots
  end
end

-- Completes notes that another version of this library has made.
function weigh_notes(notes)
  local bytes = notes.len * NOTE_BYTES
  for _, shard in pairs(notes.shards) do
    for name in pairs(shard) do bytes = bytes + #name end
  end
  notes.bytes = bytes
  return notes
end
end

local QUARANTINE_MS_MIN, QUARANTINE_MS_MAX, PROMOTED, FAILOVERS, is_for_failovers, spaces, callers, has_voted, promotion_id, new_space, read_record, random_id, clock_by_record, write_record, update_plain, hold_votes, outlasting_ms, start_quarantine, quarantine_left_ms
do -- record.lua
-- Admission record and witness. The record is stored in the data, under lh:member, and in this library's memory:
--   v=4 witness=W id=ID set=SET started=0|1 ttl=MS members=ID@ADDRESS,... from=SET,... until=US view=N peers=ID:PROCESS:ADDRESS|...,...
--   promotion=P
-- W is a random text, replaced whenever memory and data disagree. Memory is lost on a restart, and when another server's data replaces
-- this one's. So while both records are equal, this server has the data that it voted with. Otherwise it goes into quarantine: it does not
-- vote until every lease that it voted for has ended. State that is only in memory may be lost, because losing it starts a quarantine.
-- US is the end of a running quarantine, which may outlast that new one. For `view` and `peers`, see peers.lua.
-- P names the last promotion of the process that wrote the record, or is 0: see settle.lua.
-- In a set that is made for failovers (roster.lua), the members begin with `failovers;`. Clients that do not know its rules cannot read that.

QUARANTINE_MS_MIN = 5000 -- so that tokens still grow after a server forgot its last one, if clocks differ by less than 2 s
QUARANTINE_MS_MAX = TTL_MS_MAX + TTL_MS_MAX / 100 + 1000

PROMOTED = 'it was promoted from a replica, or has the data of one, so an earlier primary may have granted leases'

FAILOVERS = 'failovers;'

function is_for_failovers(members)
  return find(members, FAILOVERS, 1, true) == 1
end

promotion_id = '0' -- that of this process, as of the last inspection

spaces = {}
callers = {} -- the same spaces, by the CALLER argument of fast_path.lua
has_voted = {} -- by the name of a space, whether this process has written a lock there. It outlasts the space, and every key

function new_space(name)
  local namespace, database = match(name, '^(.+)@(%d+)$')
  if not namespace then error({err = 'ERR the first argument must be a space, for example lh@0'}) end
  return {
    name = name, database = database,
    lock = namespace .. ':lock:', fence = namespace .. ':fence:', grace = namespace .. ':grace:',
    revoked = namespace .. ':revoked:', client = namespace .. ':client:', wake = namespace .. ':wake:',
    member = namespace .. ':member', handover = namespace .. ':handover',
    last_start = namespace .. ':started:',
    record = nil,             -- the record that the data must hold; nil until this process has written it
    expires_ms = 0,           -- when that record expires
    id = nil, set = '-', started = '0', ttl_ms = 0, members = '-', from = '-',
    voter = false,            -- SET:ID[:VIEW][:PROCESS], which each batch must name; false until the set has started
    quarantine_until_us = 0, quarantine_reason = '',
    is_unknown = false,       -- whether the quarantine is only a precaution, without a record of earlier votes: lh_new ends it
    is_precaution = false,    -- whether that is also its reason
    is_declared = false,      -- whether an operator has declared it new, and it has not started in a set since
    is_promoted = false,      -- whether its data came from a replica. It may then lack the record of a set, so it is never new
    is_recalled = false,      -- whether a client has known a set here, and it has not started in one since. It is not new either
    inherited_until_us = 0,   -- its record counts as its former primary's until a batch has run after this time
    noticed_us = 0,           -- when the record in the data last differed from the one in memory
    plain_from_us = 0,        -- from this time on, there is no quarantine and no grace lock
    grace_until_us = 0,       -- no grace lock exists after this time
    queued = {}, queued_len = 0, -- the wait queues by name: see waiters.lua
    process = nil,            -- a random id of this process; a server with a copy of the data has another
    voted_us = now_us,        -- when the last batch ran, or when this process started
    view = 0, peers = {},     -- which processes vote as the other members: see peers.lua
    failovers = false,        -- whether the set is made for failovers
    roster = nil,             -- in such a set, which processes vote together: see roster.lua
    locks_until_us = 0,       -- in such a set, no lock of any kind that this process has written exists after this time
    loss = nil,               -- in a cluster, how it lost its record, if that has made it a new process
    is_founder = false,       -- whether this process accepted the set itself
    expected = new_notes(),   -- in a cluster, until when each key must exist: see migration.lua
    needs_notes = true,       -- false once a further lock would change nothing in this library's memory
    counters = {},            -- in a cluster or with copies, the last token of each stripe that was written lately: see counters.lua
    old_counter = nil,        -- the largest of the other stripes' tokens
    folded_us = 0,            -- when tokens last moved from the first to the second
    touch_us = math.huge,     -- with copies, when to use the record again, so that the server does not take it for unused
    copied_from_us = 0,       -- with copies, every vote that counts after this time has one
    uncopied_job_us = 0,      -- with copies, no record of a job was written without one after this time
    uncopied_until_us = 0,    -- when the last of those that found no room ends
    lost_job_us = 0,          -- the same, as of the last loss of keys
    history = nil,            -- with copies, the server's replication id when the record was last compared
    eavesdroppers = nil,      -- how many clients are subscribed to every channel; nil if not counted since the last inspection
  }
end

-- Reads a record from the data into `space`. A newer version may have added fields at its
-- end. If the text is not a valid record, the server belongs to no set.
function read_record(text)
  local id, set, started, ttl, members, from, until_us =
    match(text, '^v=4 witness=%x+ id=(%x+) set=([%x-]+) started=([01]) ttl=(%d+) members=(%S+) from=(%S+) until=(%-?%d+)')
  if not id or #id ~= 16 then return end
  -- Limit it to the longest possible quarantine: the clock may have been set back since. Library version 4 may have written a negative time.
  space.quarantine_until_us = min(tonumber(until_us), now_us + QUARANTINE_MS_MAX * 1000)
  space.quarantine_reason = 'it restarted in quarantine'
  space.id, space.set, space.started, space.ttl_ms, space.members, space.from = id, set, started, tonumber(ttl), members, from
  local view, peers = match(text, ' view=(%d+) peers=(%S+)')
  if view then space.view, space.peers = tonumber(view), read_peers(peers) end
end

local drawn = 0
-- Returns 16 hexadecimal digits that no server has drawn before: INFO includes the server's random run id.
function random_id()
  drawn = drawn + 1
  return sub(redis.sha1hex(call('INFO') .. format('%.0f %d', now_us, drawn)), 1, 16)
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

-- Writes the space's record to the data and to memory.
function write_record()
  callers, space.needs_notes = {}, true
  space.failovers = is_for_failovers(space.members)
  if space.started == '1' then space.is_declared, space.is_recalled = false, false end
  -- After a failover, a connection may stay open and lead to another process.
  space.voter = space.started == '1' and space.set .. ':' .. space.id .. (space.view > 0 and ':' .. space.view or '')
    .. (space.failovers and ':' .. space.process or '')
  space.record, space.expires_ms = nil, 0 -- if the write fails, memory must not say that it succeeded
  local record = format('v=4 witness=%s id=%s set=%s started=%s ttl=%d members=%s from=%s until=%.0f view=%d peers=%s promotion=%s',
    space.witness, space.id, space.set, space.started, space.ttl_ms, space.members, space.from,
    space.quarantine_until_us, space.view, peers_text(false), promotion_id)
  local expires_ms = random_expiry_ms()
  call('SET', space.member, record, 'PXAT', format('%.0f', expires_ms))
  space.record, space.expires_ms = record, expires_ms
end

function update_plain(of)
  of.plain_from_us = max(of.quarantine_until_us, of.grace_until_us)
end

-- Starts or extends a quarantine. Never shortens it.
function hold_votes(of, lasts_ms, reason, is_precaution)
  local until_us = now_us + lasts_ms * 1000
  if is_precaution and of.is_promoted then reason, is_precaution = PROMOTED, false end
  if until_us > of.quarantine_until_us then
    of.quarantine_until_us, of.quarantine_reason, of.is_precaution = until_us, reason, is_precaution or false
  end
  of.is_unknown = false
  update_plain(of)
end

-- Returns a wait that outlasts a lease of ttl_ms. It adds 1 % for the drift of the holder's clock, and a second.
function outlasting_ms(ttl_ms)
  return ttl_ms + floor(ttl_ms / 100) + 1000
end

-- Starts a quarantine that outlasts all leases granted for ttl_ms.
function start_quarantine(of, ttl_ms, reason, is_precaution)
  hold_votes(of, max(outlasting_ms(ttl_ms), QUARANTINE_MS_MIN), reason, is_precaution)
  of.expected = new_notes() -- the quarantine covers their loss too
end

function quarantine_left_ms()
  return max(math.ceil((space.quarantine_until_us - now_us) / 1000), 0)
end
end

local EVICTED, is_copying, copies, job_copies, budget_bytes, queue_bytes, set_budget, why_full, has_room_for_queues, copy_of, put_back_locks, begin_copies, handle_loss, forget_spaces
do -- copies.lua
-- A server that may evict keys keeps a copy of each vote in this library's memory, which nothing evicts. An operation first puts back
-- the keys that it reads. So neither an eviction nor a flush makes the server forget a vote, and it need not tell them apart.
--
-- Votes from before the first copy have none. Until they have ended, any loss of keys starts a quarantine.
--
-- From 7.4 on, Redis counts this memory towards maxmemory, so copies take it away from the cache's owner. They have a budget, for all spaces
-- together. Jobs may use half of it, and wait queues a quarter.
-- Only new leases are refused for it: a vote always gets its copy. Valkey calls itself Redis 7.2.
--
-- A server that evicts nothing has no copies. Its wait queues get the same share if they count, because it refuses all writes when it is full.

local IS_COUNTED = redis.REDIS_VERSION_NUM >= 0x070400
local LIBRARY_BYTES = 300000 -- this library without any copy
local COPIES_MAX = 150000 -- with this many copies, in all spaces together, the server grants no new lease
local QUEUE_BYTES_MAX = 32000000 -- on any server; that is some 45,000 waiters
local FULL = 'FULL it may evict keys, and so holds at most 150,000 locks: hold fewer, or restart it with maxmemory-policy noeviction'
local SMALL = 'FULL it may evict keys, and its copies of locks would take over a quarter of its maxmemory: hold fewer locks, give them '
  .. 'shorter names, or raise maxmemory'
EVICTED = 'keys were evicted, because its memory is full'

is_copying = false -- stays true whatever the policy becomes: a key that is gone exists only as its copy
copies = new_notes()     -- of locks, grace locks and revocations
job_copies = new_notes() -- of the starts and marks of scheduled jobs, which last for weeks: see schedule.lua
budget_bytes = math.huge
queue_bytes = 0 -- what the wait queues of all spaces take: see waiters.lua
local queue_bytes_max = QUEUE_BYTES_MAX

-- Sets the budget, so that the library stays within a quarter of the server's memory.
function set_budget(max_bytes)
  local bytes = max_bytes > 0 and floor(max_bytes / 4) - LIBRARY_BYTES or math.huge
  if is_copying then budget_bytes = bytes end
  queue_bytes_max = (is_copying or IS_COUNTED) and min(QUEUE_BYTES_MAX, floor(bytes / 4)) or QUEUE_BYTES_MAX
end

-- Jobs and queues beyond their shares, from claims or from an earlier library or limit, crowd out no locks.
local function is_budget_spent()
  return IS_COUNTED and copies.bytes + min(job_copies.bytes, budget_bytes / 2) + min(queue_bytes, queue_bytes_max) >= budget_bytes
end

-- Returns why no new lease is granted, or false.
function why_full()
  return copies.len >= COPIES_MAX and FULL or is_budget_spent() and SMALL
end

function has_room_for_queues()
  return queue_bytes < queue_bytes_max and not is_budget_spent()
end

-- Returns the value of a key's copy, and how many ms it lasts. Returns nothing if there is none.
function copy_of(key)
  local copy = note_on(copies, key)
  if copy then return copy[2], max((copy[1] - now_us) / 1000, 1) end
end

-- The copy also wins over another value: old data may have returned without its record.
local function put_back(key)
  local value, left_ms = copy_of(key)
  if value and pcall_redis('GET', key) ~= value then call('SET', key, value, 'PX', left_ms) end
end

function put_back_locks(name)
  if now_us < space.grace_until_us then put_back(space.grace .. name) end
  put_back(space.lock .. name)
end

-- Call this for each space that has existed without copies.
function begin_copies(of)
  of.needs_notes, of.touch_us = true, 0
  if not has_voted[of.name] then return end
  of.uncopied_job_us = now_us
  of.copied_from_us = now_us + max(outlasting_ms(of.ttl_ms), QUARANTINE_MS_MIN) * 1000
end

-- Handles a loss of keys, which matters only for those without a copy.
function handle_loss(of, reason)
  of.lost_job_us = of.uncopied_job_us
  if now_us < of.copied_from_us then hold_votes(of, (of.copied_from_us - now_us) / 1000, reason) end
  if of.expected.len > 0 then of.expected = new_notes() end -- they predate the copies too
end

-- Gives up all votes, so that the next call of each space starts a quarantine.
function forget_spaces()
  spaces, callers, copies, job_copies = {}, {}, new_notes(), new_notes()
end
end

local client_of, close_queue, queue_of, open_queue, count_waiters, rank_of, add_waiter, remove_waiter, sweep_queues
do -- waiters.lua
-- luacheck: globals client_of queue_of open_queue count_waiters rank_of add_waiter remove_waiter close_queue sweep_queues
-- luacheck: globals space queue_bytes, read globals sub min floor now_us
--
-- Stores the wait queues, in this library's memory. They are hints, so they need neither a disk nor replicas. queue.lua has the rules.
--
-- A queue is a list of waiters, sorted by `place` and then by `owner`. It also has these fields:
--   space, name     whose queue it is
--   index           its place in `queues`, until it is closed
--   of              its waiters by client
--   claim           the claim on its lock, if any
--   ends_us         nothing in it expires before this time
--   reminded_us     when a waiter was last reminded
--   kept_until_us   until when the free lock is kept for that waiter
-- A waiter and a claim expire at their `until_us`. Only this file sees one that has expired.

local QUEUE_BYTES = 1000 -- what an empty queue with a claim takes, besides its name
local WAITER_BYTES = 700
local SWEEP_STEPS = 1000 -- so many queues and waiters are looked at in one call, which takes under a millisecond

-- The queues of all spaces. A sweep cannot resume in a space's own table, because that may have grown meanwhile.
local queues, swept = {}, 0

-- Returns the first half of an owner id, which names the client. All owners of a client share one place in a queue.
function client_of(owner)
  return sub(owner, 1, 16)
end

-- Drops what has expired. Waiters ask again long before that, so this seldom runs.
local function drop_expired(queue)
  local len, kept = #queue, 0
  if queue.claim and now_us >= queue.claim.until_us then queue.claim = nil end
  queue.ends_us = queue.claim and queue.claim.until_us or math.huge
  for rank = 1, len do
    local waiter = queue[rank]
    queue[rank] = nil
    if now_us < waiter.until_us then
      kept = kept + 1
      queue[kept], queue.ends_us = waiter, min(queue.ends_us, waiter.until_us)
    else
      queue.of[client_of(waiter.owner)] = nil
    end
  end
  queue_bytes = queue_bytes - (len - kept) * WAITER_BYTES
end

-- Frees a queue if nothing is left in it, so that its lock takes the fast path again.
function close_queue(queue)
  if queue[1] or queue.claim or not queue.index then return end
  local of, last = queue.space, queues[#queues]
  queues[queue.index], last.index = last, queue.index
  queues[#queues], queue.index = nil, nil
  of.queued[queue.name], of.queued_len, queue_bytes = nil, of.queued_len - 1, queue_bytes - QUEUE_BYTES - #queue.name
  -- An empty table keeps its slots.
  if of.queued_len == 0 then of.queued = {} end
  if not queues[1] then queues = {} end
end

-- Returns a name's queue, or nil. It may be empty.
function queue_of(name)
  local queue = space.queued[name]
  if queue and now_us >= queue.ends_us then drop_expired(queue) end
  return queue
end

-- Returns a name's queue, which it creates if there is none.
function open_queue(name)
  local queue = queue_of(name)
  if queue then return queue end
  queue = {space = space, name = name, index = #queues + 1, of = {}, ends_us = math.huge, reminded_us = 0, kept_until_us = 0}
  queues[queue.index] = queue
  space.queued[name], space.queued_len, queue_bytes = queue, space.queued_len + 1, queue_bytes + QUEUE_BYTES + #name
  return queue
end

function count_waiters(name)
  return #(queue_of(name) or {})
end

-- Returns the rank that a waiter has, or would get. The first is 1.
function rank_of(queue, place, owner)
  local low, high = 1, #queue + 1
  while low < high do
    local middle = floor((low + high) / 2)
    local other = queue[middle]
    if other.place < place or other.place == place and other.owner < owner then low = middle + 1 else high = middle end
  end
  return low
end

function add_waiter(queue, rank, waiter)
  table.insert(queue, rank, waiter)
  queue.of[client_of(waiter.owner)], queue_bytes = waiter, queue_bytes + WAITER_BYTES
end

function remove_waiter(queue, rank)
  local waiter = table.remove(queue, rank)
  queue.of[client_of(waiter.owner)], queue_bytes = nil, queue_bytes - WAITER_BYTES
end

-- Frees some of the queues that nobody asks about any more, also those of a space that was dropped. It goes backwards, because a queue
-- that is freed makes room for the last one.
function sweep_queues()
  local steps = 0
  swept = swept > 0 and min(swept, #queues) or #queues
  while swept > 0 and steps < SWEEP_STEPS do
    local queue = queues[swept]
    if now_us >= queue.ends_us then
      steps = steps + #queue
      drop_expired(queue)
    end
    close_queue(queue)
    swept, steps = swept - 1, steps + 1
  end
end
end

local PROPOSAL_SLACK_US, counter_of, fold_counters
do -- counters.lua
-- In a cluster, and on a server that evicts keys, a stripe's counter may vanish. So this library's memory has a copy of each.
--
-- A copy for each of 4,096 stripes would take half a megabyte in every space. But a token that is older than any acceptable proposal
-- matters only after the clock was set back. So all of those share one copy, the largest.

PROPOSAL_SLACK_US = 1000000 -- how far a proposed token may be from this server's clock
local FOLD_US = 1000000 -- how often a space looks for such tokens

-- Returns what a stripe's counter holds, given the reply to reading it. A key that holds no token stays an error.
function counter_of(fence, found)
  local copy = space.counters[fence] or space.old_counter
  if not copy or copy == found then return found end
  return (tonumber(found or 0) or math.huge) < tonumber(copy) and copy or found
end

function fold_counters(of)
  if not next(of.counters) or math.abs(now_us - of.folded_us) < FOLD_US then return end
  local recent, largest = {}, tonumber(of.old_counter or 0) -- a new table, because an old one keeps its slots
  for fence, text in pairs(of.counters) do
    local token = text + 0
    if token >= now_us - PROPOSAL_SLACK_US then
      recent[fence] = text
    elseif token > largest then
      largest, of.old_counter = token, text
    end
  end
  of.counters, of.folded_us = recent, now_us
end
end

local inspected_us, replication, trouble, is_promoted, has_replicated, history, is_cluster, CLUSTER, counts_evictions, counts_only_writes, INSPECTION_US, has_evicted, is_inspection_due, count_eavesdroppers, is_forbidden, reason_of, inspect
do -- inspection.lua
-- Checks whether this server is fit to vote. Its role, replicas and eviction policy can
-- change at any time, so INFO is read again once it is 0.1 s old.
--
-- While it may evict a vote that has no copy, it also reads its count of evicted keys in every call. Nothing is evicted during a call.

inspected_us = -1
replication = false -- why this server may vote only in a set that is made for failovers, and what to change
trouble = false     -- the same, if it applies to the space of the current batch
local promotion = nil     -- changes whenever this server is promoted from replica to primary
is_promoted = false -- whether its data came from a replica, or may have
has_replicated = false -- whether this process has been a replica; one that has loaded a snapshot may only look promoted
history = nil       -- with copies: changes with each promotion too, and unlike `promotion` never changes back
is_cluster = false
CLUSTER = 'cluster mode is on: name the whole cluster with the single URL redis-cluster://HOST:PORT'
local REPLICA = 'it has a replica, which would vote a second time if it were promoted: detach it (REPLICAOF NO ONE on the replica), '
  .. 'or run `leasehold members failovers on`'
counts_evictions = false
counts_only_writes = false -- whether its eviction policy takes a key for unused unless it is written
local evicted_keys = '0'
INSPECTION_US = 100000

-- Returns the value of a field, or nil if it is missing. Finds it by plain search, because a pattern would take longer than INFO itself.
local function info_field(info, name)
  local _, last = find(info, '\n' .. name .. ':', 1, true)
  return last and match(info, '^[^\r\n]*', last + 1)
end

function has_evicted()
  return info_field(call('INFO', 'stats'), 'evicted_keys') ~= evicted_keys
end

function is_inspection_due()
  return now_us - inspected_us >= INSPECTION_US or now_us < inspected_us or counts_evictions and has_evicted()
end

local function find_replication(info)
  if is_cluster then return CLUSTER end
  for number = 0, tonumber(info_field(info, 'connected_slaves') or 0) - 1 do
    -- A backup by `redis-cli --rdb` looks like a replica without a port, and disappears when it is done.
    local port = match(info_field(info, 'slave' .. number) or '', 'port=(%d+),state=online')
    if port and port ~= '0' then return REPLICA end
  end
  return false
end

-- Counts the clients subscribed to every channel (PSUBSCRIBE *). Nobody else listens to the channel used here.
function count_eavesdroppers(of)
  local heard = pcall_redis('PUBLISH', of.wake .. '-', '')
  return type(heard) == 'number' and heard or 0
end

-- Adjusts deadlines after the clock was set back, so that no wait gets longer. Lock keys do last longer.
local function set_back(of, step_us)
  of.quarantine_until_us = max(0, of.quarantine_until_us - step_us)
  of.voted_us, of.copied_from_us, of.touch_us = of.voted_us - step_us, of.copied_from_us - step_us, of.touch_us - step_us
  of.inherited_until_us = max(0, of.inherited_until_us - step_us)
  for _, peer in pairs(of.peers) do
    for _, field in ipairs({'next_us', 'claimed_us', 'objected_us'}) do
      peer[field] = peer[field] and peer[field] - step_us
    end
  end
end

-- Whether a command failed for lack of a permission. Redis 7.0 words this differently from later versions.
function is_forbidden(failure)
  return find(failure.err, 'user executing the script', 1, true) or find(failure.err, 'ACL failure', 1, true)
end

-- Returns an error's message. Redis 7.0 does not say which command a user may not run, so this adds all that the user lacks.
function reason_of(failure, space_name)
  local reason = type(failure) == 'table' and failure.err or tostring(failure)
  if not find(reason, "can't run this command", 1, true) then return reason end
  local key = match(space_name or space.name, '^[^@]*') .. ':member'
  for _, command in ipairs({{'time'}, {'select', '0'}, {'get', key}, {'set', key, ''}, {'del', key}, {'exists', key}, {'pttl', key},
    {'pexpire', key, '1'}}) do
    if not redis.acl_check_cmd(unpack(command)) then reason = reason .. ' +' .. command[1] end
  end
  return (string.gsub(reason, 'this command or subcommand %+', '+'))
end

-- Reads INFO. Some managed services do not offer it to functions, or leave out what a vote depends on.
local function read_info()
  local info, problem = pcall_redis('INFO', 'replication', 'memory', 'stats', 'cluster'), nil
  if type(info) ~= 'string' then
    if is_forbidden(info) then
      error({err = 'NOPERM this user may not run INFO, by which the server sees whether it may vote: allow +info'})
    end
    problem = 'its functions cannot run INFO (' .. info.err .. ')'
  else
    for _, name in ipairs({'role', 'maxmemory_policy', 'evicted_keys'}) do
      if not info_field(info, name) then problem = 'its INFO has no field ' .. name end
    end
  end
  if not problem then return info end
  error({err = 'NOTREADY ' .. problem .. ', so it cannot see whether it may vote: use another server, see "Managed services" in docs/hosted.md'})
end

-- Begins to copy votes if the server may evict keys, or has evicted some.
local function inspect_evictions(info, limit)
  -- CONFIG RESETSTAT sets the count to zero, which may hide an eviction.
  local evicted = info_field(info, 'evicted_keys')
  local has_lost = evicted ~= evicted_keys and inspected_us >= 0 and (evicted ~= '0' or is_copying)
  local policy = info_field(info, 'maxmemory_policy')
  local may_evict = limit ~= '0' and policy ~= 'noeviction'
  counts_only_writes = may_evict and sub(policy, -4) == '-lrm'
  evicted_keys, counts_evictions = evicted, false
  if not (is_copying or has_lost or may_evict) then return end
  for _, of in pairs(spaces) do
    if not is_copying then begin_copies(of) end
    if has_lost then handle_loss(of, EVICTED) end
    counts_evictions = counts_evictions or now_us < of.copied_from_us
  end
  is_copying, history = true, info_field(info, 'master_replid')
  sweep_notes(copies, now_us - inspected_us)
  sweep_notes(job_copies, now_us - inspected_us)
end

function inspect()
  local info = read_info()
  is_cluster = info_field(info, 'cluster_enabled') == '1'
  if not find(info, 'role:master', 1, true) then
    forget_spaces() -- another server votes with this data
    error({err = 'READONLY it is a replica'})
  end
  -- A replica refuses these functions, so this server may have been one unnoticed, while another voted in its place. A first
  -- replica or a backup sets the field to zeros.
  local previous_id = info_field(info, 'master_replid2')
  is_promoted = match(previous_id or '', '[^0]') ~= nil
  if previous_id ~= promotion and is_promoted then forget_spaces() end
  promotion, promotion_id = previous_id, is_promoted and sub(previous_id, 1, 16) or '0'
  has_replicated = (info_field(info, 'total_net_repl_input_bytes') or '0') ~= '0'
  for _, of in pairs(spaces) do
    if now_us < inspected_us then set_back(of, inspected_us - now_us) end
    of.eavesdroppers = nil
    update_plain(of)
    fold_counters(of)
    sweep_notes(of.expected, now_us - inspected_us)
  end
  sweep_queues()
  local limit = info_field(info, 'maxmemory')
  inspect_evictions(info, limit)
  set_budget(tonumber(limit or 0) or 0)
  replication, inspected_us = find_replication(info), now_us
end
end

local check_key, check_some_keys, check_slot
do -- migration.lua
-- In a cluster, a slot may begin to migrate, lose some keys to the other node, and then stay here. The record may be among those that
-- remain, and no counter in INFO tells one slot from another. So a member of a cluster remembers until when each key that it has
-- written must exist. If one is missing earlier, the member has forgotten a vote, and goes into quarantine.
-- A key that has a copy is put back instead (copies.lua), and counters always have one here (counters.lua).

local CHECKS_MAX = 1000 -- how many keys a request about membership checks; a vote checks the keys that it depends on

-- While the slot migrates, EXISTS fails for a key that is missing.
local function has_vanished(key)
  local note = note_on(space.expected, key)
  return note and now_us < note[1] and pcall_redis('EXISTS', key) ~= 1
end

-- Starts a quarantine if the key has vanished. Returns whether it has.
function check_key(key)
  if not has_vanished(key) then return false end
  start_quarantine(space, space.ttl_ms, 'keys have vanished, as when the migration of its slot is called off')
  quarantine_ms = quarantine_left_ms()
  return true
end

-- Lets health checks and operators see a loss before the next vote on that name finds it.
function check_some_keys()
  local left = CHECKS_MAX
  for _, shard in pairs(space.expected.shards) do
    for name in pairs(shard) do
      left = left - 1
      if check_key(sub(name, #note_name('') + 1)) or left == 0 then return end
    end
  end
end

-- While its slot migrates, a member can write no new key, and so grants nothing. A quarantine tells that to clients and health checks.
function check_slot()
  if quarantine_left_ms() > 1000 or type(pcall_redis('EXISTS', space.handover)) ~= 'table' then return end
  hold_votes(space, QUARANTINE_MS_MIN, 'its slot is migrating; if that was interrupted, run `redis-cli --cluster fix`')
end
end

local touch_record, is_settled, settle
do -- settle.lua
-- Reads the record in the data. Returns false if there is none.
local function read_member(name)
  inspect()
  space = spaces[name] or new_space(name)
  -- Without a hash tag, the keys would be in different slots.
  if is_cluster and not find(name, '{', 1, true) then error({err = 'NOTREADY ' .. CLUSTER}) end
  call('SELECT', space.database)
  local found = pcall_redis('GET', space.member)
  if type(found) == 'table' then
    -- A user who may not read the record must not start a quarantine for everyone else.
    if is_forbidden(found) then
      error({err = 'NOPERM this user may not read key ' .. space.member .. ': give it the rules of deploy/leasehold.acl'})
    end
    if sub(found.err, 1, 9) ~= 'WRONGTYPE' then error(found) end -- for example, its slot has moved
    found = false
  end
  -- A primary that is cut off from its cluster may still allow reads. This write changes nothing, and fails there.
  if is_cluster then call('PEXPIRE', space.member, '1', 'GT') end
  return found
end

local function has_expiry_of_record()
  return math.abs(clock_by_record() - now_us) < INSPECTION_US
end

-- Keeps the server from evicting the record as unused. `found` is the reply to reading it, which is use enough under most policies.
function touch_record(found)
  if counts_only_writes and found == space.record then pcall_redis('SET', space.member, found, 'XX', 'KEEPTTL') end
  space.touch_us = now_us + INSPECTION_US
end

-- Whether `settle` would find the data that the server voted with, and write no record.
function is_settled(name)
  local found = read_member(name)
  if not found or found ~= space.record or not has_expiry_of_record() then return false end
  if is_cluster then check_slot() end
  return true
end

-- Compares the record in memory with the one in the data. If they differ, votes may be lost, or old ones may be back: the record
-- gets a new witness, and a quarantine starts. Returns the reason, or nil if this is the data that the server voted with.
function settle(name)
  local found, reason = read_member(name), nil
  -- Copies make up for missing keys, but not for another process's votes. The missing record may have been that process's, if this
  -- server was a replica meanwhile, or if its slot was elsewhere.
  if not found and space.record and history and history == space.history and not is_cluster then
    handle_loss(space, 'its data was deleted')
    space.witness = random_id()
    write_record()
  elseif not found or found ~= space.record then
    local loss = not found and space.record and (is_copying and 'its record was evicted or deleted' or 'its data was deleted')
    -- Nothing in INFO proves that a server with a new replication id was never a replica.
    if loss and is_copying and space.history and not is_cluster then
      loss = loss .. ' while its replication id changed, as after a failover, or a backup by redis-cli --rdb'
    end
    -- While its slot was elsewhere, a member may have joined a set with a longer TTL. So it is like a replica with an old record.
    if loss and is_cluster and space.failovers then found = space.record end
    -- In a set for failovers, another process may have written the record, and knows better.
    if found and (space.failovers or find(found, 'members=' .. FAILOVERS, 1, true)) then space = new_space(name) end
    local is_precaution, is_successor, is_doubtful = not (space.record or found), false, false
    if space.record then
      -- The record in memory wins.
      reason = loss or 'older data returned'
    else
      reason = loss or found and 'it restarted, or its data was replaced' or 'it has no record of earlier votes'
      read_record(found or '')
      space.loss = loss
      -- Without a set, the server gets a new id, so that it ignores late requests to the endpoint that its data came from.
      if space.set == '-' then space.id = random_id() end
      space.process = space.process or random_id()
      is_successor = space.started == '1' and is_for_failovers(space.members)
      -- A replica may have missed any number of later sets, also the one that is made for failovers.
      is_doubtful, space.is_promoted = is_promoted, is_promoted
    end
    -- A record of a set that had not started does not tell in which set the server has voted since.
    local ttl_ms = space.started == '1' and not is_doubtful and space.ttl_ms or TTL_MS_MAX
    -- A new process in a set for failovers votes only when it is confirmed, and waits from then: see roster.lua.
    if not is_successor then start_quarantine(space, ttl_ms, reason, is_precaution) end
    -- Only a process that has been a replica since another one wrote the record has inherited it. Its primary may still vote.
    local written_after = is_doubtful and has_replicated and match(found or '', ' promotion=(%x+)')
    if written_after and written_after ~= promotion_id and space.started == '1' and not is_successor then
      space.inherited_until_us = space.quarantine_until_us
    end
    update_plain(space)
    space.is_unknown, space.is_declared, space.noticed_us = space.set == '-', false, now_us
    space.witness = random_id()
    write_record()
    spaces[name] = space
  elseif not has_expiry_of_record() then
    write_record() -- the text is right, but not its expiry: another library version wrote the record, or a person did
  end
  space.history = history
  if is_copying then touch_record(found) end
  if is_cluster then check_slot() end
  return reason
end
end

local GRANTED, RELEASED, HELD, MISSING, NOT_A_LOCK, SUPERSEDED, QUARANTINED, TTL_TOO_LONG, REFUSED, WAITING, judge, lock_of, token_of, grace_of, copy_lock, prolong, drop_notes, delete, take_as, take, yes, unless_revoked, extend, restore, advance_token, grace, validate
do -- locks.lua
-- Operations on a lock. Each returns a code and a value, and runs completely or not at
-- all: reads that may be refused come before the first write.

-- Reply codes.
GRANTED, RELEASED, HELD, MISSING, NOT_A_LOCK, SUPERSEDED, QUARANTINED, TTL_TOO_LONG, REFUSED = 1, 2, 3, 4, 5, 6, 7, 8, 9
WAITING = 10

local TOKEN_END = 9007199254740992 -- 2^53: Lua's integers are exact below it
local COLON = 58
local NO_TOKEN = ' does not hold a token; restore or delete it'

-- Whether a lock's value is OWNER:TOKEN with this owner.
local function is_owned(held, owner)
  return held and not held.err and find(held, owner, 1, true) == 1 and byte(held, 33) == COLON
end

-- Checks a lock's value. Returns true and the value if the owner holds the lock, otherwise false and the code and value of the reply.
function judge(lock, held, owner)
  if type(held) == 'table' then
    if find(held.err, 'WRONGTYPE', 1, true) ~= 1 then error(held) end
    return false, NOT_A_LOCK, 0
  end
  if is_owned(held, owner) then return true, held end
  local left_ms = call('PTTL', lock)
  if left_ms == -1 then return false, NOT_A_LOCK, 0 end
  return false, HELD, left_ms
end

-- Reads a lock. Returns nil if there is none, otherwise what judge returns.
function lock_of(lock, owner)
  local held = pcall_redis('GET', lock)
  if held then return judge(lock, held, owner) end
  check_key(lock)
  return nil
end

function token_of(lock, held)
  return tonumber(sub(held, 34)) or error({err = 'key ' .. lock .. ' does not hold a token; delete it'})
end

-- Reads a grace lock. Returns nil if there is none, true if it is the owner's, otherwise false and its remaining time in ms.
function grace_of(name, owner)
  if now_us >= space.grace_until_us then return nil end
  local key = space.grace .. name
  local found = call('GET', key)
  if not found then
    check_key(key)
    return nil
  end
  if found == owner then return true end
  local left_ms = call('PTTL', key)
  return false, left_ms == -1 and space.ttl_ms or left_ms
end

local function raise_stripe(fence, token)
  call('SET', fence, token)
  if is_copying or is_cluster then space.counters[fence] = token end
end

-- Returns the largest token drawn from a stripe.
local function drawn_from(fence)
  local found = call('GET', fence)
  if not (found or space.counters[fence]) then check_key(fence) end
  local text = counter_of(fence, found)
  if text ~= found then raise_stripe(fence, text) end
  return tonumber(text or 0) or error({err = 'key ' .. fence .. NO_TOKEN})
end

-- Remembers a lock or a grace lock that was just written.
local function note_lock(key, value, ttl)
  -- In quarantine, a restored lock shows that the set has voted. A grace lock does not: `leasehold doctor` writes one as a trial.
  if quarantine_ms == 0 or #value > 32 then
    has_voted[space.name], space.needs_notes = true, space.failovers or is_copying or is_cluster
  end
  if space.failovers then
    ttl = ttl + 0 -- reading a number costs more than all the rest
    space.locks_until_us = max(space.locks_until_us, now_us + ttl * 1000)
  end
  if is_copying then
    add_note(copies, key, value, ttl)
  elseif is_cluster then
    add_note(space.expected, key, nil, ttl)
  end
end

-- Call this for a yes that leaves the lock's expiry as it is. The lock may have come with a replica's data, and so without a copy.
function copy_lock(lock, held)
  if is_copying then add_note(copies, lock, held, call('PTTL', lock)) end
end

-- Never shortens a lock: an earlier, longer promise still counts.
function prolong(lock, held, ttl)
  call('PEXPIRE', lock, ttl, 'GT')
  if space.needs_notes then note_lock(lock, held, ttl) end
end

function drop_notes(key)
  if is_copying then drop_note(copies, key) end
  if is_cluster then drop_note(space.expected, key) end
end

function delete(key)
  call('DEL', key)
  if is_copying or is_cluster then drop_notes(key) end
end

-- Undoes take_as, because no token follows what the counter held. Returns the reason.
local function take_back(lock, fence, last)
  delete(lock)
  if last.err then return last.err end
  call('SET', fence, last)
  return 'key ' .. fence .. (tonumber(last) and ' has run out of tokens' or NO_TOKEN)
end

-- Completes an acquisition that has written `holder` into the lock, and its token `text` into a counter that held `last`. Returns
-- what take_as returns.
local function settle_token(lock, holder, fence, text, token, ttl, last)
  local has_counters = is_copying or is_cluster
  if has_counters then
    -- Version 15 may have inherited the note on a counter without its value.
    if not (last or space.counters[fence]) and check_key(fence) then return delete(lock) end
    last = counter_of(fence, last)
  end
  if last and not (#last == #text and last < text) and (tonumber(last) or token) >= token then
    token = (tonumber(last) or TOKEN_END) + 1
    if token >= TOKEN_END then return nil, false, take_back(lock, fence, last) end
    text = format('%.0f', token)
    holder = sub(holder, 1, 33) .. text
    call('SET', lock, holder, 'KEEPTTL')
    call('SET', fence, text)
  end
  if has_counters then space.counters[fence] = text end
  note_lock(lock, holder, ttl)
  return token
end

-- Acquires a lock, if it is free, for `holder`, which is OWNER:TOKEN. The token must be larger than all tokens drawn from
-- the fence before. It nearly always is, so both keys are written with it first, and corrected if necessary. Returns the
-- token in the lock; or nil and the lock's value if it is held; or nil, false and the reason if no token can be drawn; or
-- nothing if a quarantine has begun.
function take_as(lock, holder, fence, text, token, ttl)
  if is_cluster and check_key(lock) then return end
  local held = pcall_redis('SET', lock, holder, 'NX', 'PX', ttl, 'GET')
  if held then return nil, held end
  local last = pcall_redis('SET', fence, text, 'GET')
  -- Numbers with equally many digits compare correctly as strings.
  if last and #last == #text and last < text and not space.needs_notes then return token end
  return settle_token(lock, holder, fence, text, token, ttl, last)
end

-- Acquires a lock, if it is free. Moves the proposed token to within PROPOSAL_SLACK_US of this server's clock. Returns what take_as returns,
-- or only nil in quarantine.
function take(lock, owner, proposal, stripe, ttl)
  local ahead_us, text, fence = proposal - now_us, proposal, space.fence .. stripe
  -- Any check of a key may have started a quarantine since this call began.
  if quarantine_ms > 0 then return nil end
  if ahead_us > PROPOSAL_SLACK_US or ahead_us < -PROPOSAL_SLACK_US then
    ahead_us = ahead_us > 0 and PROPOSAL_SLACK_US or -PROPOSAL_SLACK_US
    text = format('%.0f', now_us + ahead_us)
  end
  return take_as(lock, owner .. ':' .. text, fence, text, now_us + ahead_us, ttl)
end

-- Returns a positive reply. In quarantine, the operation has run, but the reply is not a vote.
function yes(token)
  if quarantine_ms > 0 then return QUARANTINED, quarantine_ms end
  return GRANTED, token
end

-- Refuses the operation if an operator has revoked the owner's lease. The lock stays until it expires or is released, so exclusion holds.
function unless_revoked(operation)
  return function(name, owner, ...)
    local reason = read_text(space.revoked .. owner) or is_copying and copy_of(space.revoked .. owner)
    if reason then return REFUSED, 'REVOKED ' .. reason end
    return operation(name, owner, ...)
  end
end

-- fast_batch.lua has a shortcut for this: change both.
function extend(name, owner, token, stripe, ttl)
  if tonumber(ttl) > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local lock, fence = space.lock .. name, space.fence .. stripe
  local is_own, held, value = lock_of(lock, owner)
  if is_own == nil then return MISSING, 0 end
  if not is_own then return held, value end
  -- A token in a lock was written to its stripe in the same step.
  local is_behind = held ~= owner .. ':' .. token and drawn_from(fence) < tonumber(token)
  prolong(lock, held, ttl)
  if is_behind then raise_stripe(fence, token) end
  return yes(tonumber(token))
end

-- Sets the lock again if it is missing, and extends it otherwise.
function restore(name, owner, token, stripe, ttl)
  if tonumber(ttl) > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local is_own_grace, left_ms = grace_of(name, owner)
  if is_own_grace == false then return HELD, left_ms end
  local lock, fence, holder = space.lock .. name, space.fence .. stripe, owner .. ':' .. token
  local drawn = drawn_from(fence)
  check_key(lock)
  if not call('SET', lock, holder, 'NX', 'PX', ttl) then
    return extend(name, owner, token, stripe, ttl)
  end
  note_lock(lock, holder, ttl)
  if drawn < tonumber(token) then raise_stripe(fence, token) end
  return yes(tonumber(token))
end

-- Writes a larger token into the owner's lock.
function advance_token(name, owner, token, stripe)
  local lock, fence = space.lock .. name, space.fence .. stripe
  local drawn = drawn_from(fence)
  local is_own, held, value = lock_of(lock, owner)
  if is_own == nil then return MISSING, 0 end
  if not is_own then return held, value end
  if token_of(lock, held) > tonumber(token) then return SUPERSEDED, 0 end -- the lock expired and was acquired again
  call('SET', lock, owner .. ':' .. token, 'KEEPTTL')
  copy_lock(lock, owner .. ':' .. token)
  if drawn < tonumber(token) then raise_stripe(fence, token) end
  return yes(tonumber(token))
end

-- Sets a grace lock, unless another owner has the lock or a grace lock.
function grace(name, owner, ttl)
  local ttl_ms = tonumber(ttl)
  if ttl_ms > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local is_own, code, value = lock_of(space.lock .. name, owner)
  if is_own == false then return code, value end
  local is_own_grace, left_ms = grace_of(name, owner)
  if is_own_grace == false then return HELD, left_ms end
  local key = space.grace .. name
  ttl_ms = max(ttl_ms, call('PTTL', key))
  call('SET', key, owner, 'PX', ttl_ms)
  note_lock(key, owner, ttl_ms)
  space.grace_until_us = max(space.grace_until_us, now_us + (ttl_ms + 1000) * 1000)
  update_plain(space)
  return yes(0)
end

function validate(name, owner)
  local lock = space.lock .. name
  local is_own, held, value = lock_of(lock, owner)
  if is_own then return yes(token_of(lock, held)) end
  if is_own == false then return held, value end
  local is_own_grace, left_ms = grace_of(name, owner)
  if is_own_grace == nil then return MISSING, 0 end
  if is_own_grace then return yes(0) end
  return HELD, left_ms
end
end

local restore_or_claim, place_of, tend_queue, enqueue, keep_place, hand_over, leave_queue
do -- queue.lua
-- luacheck: globals restore_or_claim place_of enqueue keep_place hand_over leave_queue tend_queue space
-- luacheck: read globals call pcall_redis min max floor text_of now_us quarantine_ms trouble is_cluster count_eavesdroppers
-- luacheck: read globals GRANTED HELD MISSING WAITING take restore has_room_for_queues
-- luacheck: read globals client_of queue_of open_queue rank_of add_waiter remove_waiter close_queue
--
-- The wait queue of a lock. Whoever frees the lock grants it to the first waiter, in the same step. The queue is a hint, never a vote.
--
-- Only a fresh request is granted: one younger than a quarter of its TTL. So a waiter near the front asks again within that time. A
-- backlog of such waiters would keep this server overloaded. So a waiter behind the front of a slow queue is told that it is far. It then
-- only keeps its place, which is cheap and needed once in a TTL. When it reaches the front, it is reminded to ask again.
--
-- A holder whose lock is missing here, after an outage for example, would never find it free between two waiters. So a
-- restore that finds another lock leaves a claim. The next release runs that restore again, before it looks for a waiter.
-- Nothing else does: the claim's owner may be gone, and a caller that finds the lock free must get it.

local QUEUE_LEN_MAX = 1024
local FRONT_LEN = 2 -- a reminded waiter has the time of two hand-overs to ask again
local FAR = 1048576 -- added to the number of waiters ahead. Clients up to 0.1.8 then ask as seldom as they ever do
local TICKET_SLACK_US = 500000 -- how far a ticket may be from this server's clock, not counting the time waited
local TICKET_AGE_US_MAX = 3600000000

-- Restores a lock, or leaves a claim if another owner has it. Of two claims, the later lease's stays. An extend leaves
-- none: it may have been on its way since before an outage, and its claim would block the lock for nobody. A claim
-- needs no room in the budget, because a lock has at most one.
function restore_or_claim(name, owner, token, stripe, ttl)
  local code, value = restore(name, owner, token, stripe, ttl)
  local queue = code == HELD and open_queue(name)
  if queue and not (queue.claim and tonumber(queue.claim.token) > tonumber(token)) then
    queue.claim = {owner = owner, token = token, stripe = stripe, until_us = now_us + ttl * 1000}
    queue.ends_us = min(queue.ends_us, queue.claim.until_us)
  end
  return code, value
end

-- Grants the free lock to the holder that has claimed it, until the end that its renewal asked for. The holder finds it at
-- its next renewal. Returns whether it got the lock.
local function grant_claim(name, queue)
  local claim = queue.claim
  if not claim then return false end
  queue.claim = nil
  local left_ms = min(floor((claim.until_us - now_us) / 1000), space.ttl_ms)
  -- An error in this restore must not fail the request that freed the lock.
  local is_done, code = pcall(restore, name, claim.owner, claim.token, claim.stripe, left_ms)
  return is_done and code == GRANTED
end

-- Returns a waiter's place in the queue. The ticket tells how long it has waited. A wrong clock must not keep it first forever.
function place_of(proposal, ticket)
  local proposed = tonumber(proposal)
  local clamped = min(max(proposed, now_us - TICKET_SLACK_US), now_us + TICKET_SLACK_US)
  local place = tonumber(ticket or proposal) - proposed + clamped
  return min(max(place, now_us - TICKET_AGE_US_MAX), now_us + TICKET_SLACK_US)
end

-- Returns the command that reaches a client which listens on this server, or false. The message is empty, so it is no vote.
-- PUBLISH also counts clients subscribed to every channel, and a cluster sends it to every node.
local function find_listener(channel)
  if is_cluster and redis.acl_check_cmd('SPUBLISH', channel, '') and pcall_redis('SPUBLISH', channel, '') == 1 then return 'SPUBLISH' end
  local heard = pcall_redis('PUBLISH', channel, '')
  if type(heard) ~= 'number' or heard == 0 then return false end
  space.eavesdroppers = space.eavesdroppers or count_eavesdroppers(space)
  return heard > space.eavesdroppers and 'PUBLISH'
end

-- Returns an eighth of a waiter's TTL. A waiter that is not far asks again within that time.
local function pace_us(waiter)
  return waiter.given_ms * 250
end

-- Call this at the end of each operation that may have changed a queue. Reminds the far waiters that have reached the front, and
-- removes those whose client is gone.
function tend_queue(name, queue)
  local rank = 1
  while rank <= FRONT_LEN and queue[rank] do
    local waiter = queue[rank]
    local channel = waiter.is_far and space.wake .. client_of(waiter.owner)
    local publish = channel and find_listener(channel)
    if publish then
      call(publish, channel, name)
      -- One that does not ask may be paused, and must make room at the front.
      waiter.is_far, waiter.until_us = false, max(waiter.fresh_until_us, now_us + pace_us(waiter))
      queue.ends_us, queue.reminded_us = min(queue.ends_us, waiter.until_us), now_us
    end
    if channel and not publish then remove_waiter(queue, rank) else rank = rank + 1 end
  end
  close_queue(queue)
end

local function waiting(ahead, left_ms)
  return WAITING, ahead * 4294967296 + min(left_ms, 4294967295)
end

-- Adds a waiter to the queue for a lock that lasts left_ms, or moves it. If there is no room, the waiter gets the same reply, and
-- finds the lock by asking. Any other reply would make it ask every few milliseconds.
function enqueue(name, owner, proposal, stripe, ttl, ticket, left_ms)
  local queue = queue_of(name) or has_room_for_queues() and open_queue(name)
  if not queue then return waiting(0, left_ms) end
  local earlier, place = queue.of[client_of(owner)], place_of(proposal, ticket)
  if earlier then remove_waiter(queue, rank_of(queue, earlier.place, earlier.owner)) end
  local rank = rank_of(queue, place, owner)
  -- The waiter may have stalled, so its grant lasts half of its TTL until it renews.
  local waiter = {owner = owner, proposal = proposal, stripe = stripe, given_ms = max(floor(ttl / 2), 1), place = place}
  waiter.fresh_until_us = now_us + 2 * pace_us(waiter)
  -- In a fast queue, the waiter gets the lock before it would ask again, and a reminder would only cost time. While the lock is
  -- kept free, all who are ahead may be paused.
  waiter.is_far = rank > FRONT_LEN and now_us >= queue.kept_until_us and now_us - queue[1].place >= pace_us(waiter)
  waiter.until_us = waiter.is_far and now_us + 8 * pace_us(waiter) or waiter.fresh_until_us
  add_waiter(queue, rank, waiter)
  queue.ends_us = min(queue.ends_us, waiter.until_us)
  if not earlier and (#queue > QUEUE_LEN_MAX or not has_room_for_queues()) then remove_waiter(queue, #queue) end
  local ahead = rank - 1 + (waiter.is_far and FAR or 0)
  tend_queue(name, queue)
  return waiting(ahead, left_ms)
end

-- Keeps a far waiter's place for another TTL, without making its request fresh. Any other reply than WAITING tells it to ask again.
function keep_place(name, owner)
  local queue = queue_of(name)
  if not queue then return MISSING, 0 end
  tend_queue(name, queue)
  local waiter = queue.of[client_of(owner)]
  local left_ms = waiter and waiter.is_far and waiter.owner == owner and call('PTTL', space.lock .. name)
  if not left_ms or left_ms < 0 then return MISSING, 0 end
  waiter.until_us = now_us + 8 * pace_us(waiter)
  return waiting(FAR + rank_of(queue, waiter.place, owner) - 1, left_ms)
end

-- Grants the free lock to a waiter if its client is listening. Returns whether it did.
-- The notification is a vote, and is never taken back: replicas and other nodes of a cluster deliver it too, and are not counted.
local function grant_to(name, waiter)
  local owner, proposal = waiter.owner, waiter.proposal
  local channel = space.wake .. client_of(owner)
  local publish = find_listener(channel)
  local token = publish and take(space.lock .. name, owner, proposal, waiter.stripe, waiter.given_ms)
  if not token then return false end
  call(publish, channel, name .. ' ' .. owner .. ' ' .. proposal .. ' ' .. text_of(token, proposal) .. ' ' .. space.voter)
  return true
end

-- Grants the free lock to the first fresh waiter that is listening, but never to the asker, nor to a waiter that has not waited
-- longer than the asker. Returns for how many ms the lock is another's, or nil. A release has no asker, and serves a claim first.
--
-- A waiter that was just reminded must not lose its turn to a quicker one, so the lock is kept free for it. Only a release begins that,
-- because any number of paused waiters could otherwise take turns at keeping it.
function hand_over(name, queue, asker, place)
  if quarantine_ms > 0 or trouble then return nil end -- a grant would be a vote
  if now_us < space.grace_until_us and call('EXISTS', space.grace .. name) == 1 then return nil end
  if not asker and grant_claim(name, queue) then return nil end
  local own, rank = asker and queue.of[asker], 1
  while queue[rank] do
    local waiter = queue[rank]
    if waiter == own then remove_waiter(queue, rank) end
    if waiter == own or place and place <= waiter.place then return nil end
    if now_us < waiter.fresh_until_us then
      remove_waiter(queue, rank)
      if grant_to(name, waiter) then return waiter.given_ms end
    else
      if not asker then queue.kept_until_us = (waiter.is_far and now_us or queue.reminded_us) + floor(waiter.given_ms / 8) * 1000 end
      if now_us < queue.kept_until_us then return (queue.kept_until_us - now_us) / 1000 end
      rank = rank + 1
    end
  end
  return nil
end

-- Removes an owner's request from the queue, and its claim.
function leave_queue(queue, owner)
  if queue.claim and queue.claim.owner == owner then queue.claim = nil end
  local waiter = queue.of[client_of(owner)]
  if waiter and waiter.owner == owner then remove_waiter(queue, rank_of(queue, waiter.place, owner)) end
end
end

local acquire, release
do -- acquire_release.lua
-- Acquire and release, for locks that may have a wait queue. fast_path.lua has a shortcut for each: change both.

-- With a ticket, the caller joins the wait queue if it does not get the lock.
function acquire(name, owner, proposal, stripe, ttl, ticket)
  if ttl - space.ttl_ms > 0 then return TTL_TOO_LONG, space.ttl_ms end
  if quarantine_ms > 0 then return QUARANTINED, quarantine_ms end

  local lock = space.lock .. name
  local is_own_grace, left_ms = grace_of(name, owner)
  local found -- the lock's value
  local queue = is_own_grace ~= false and queue_of(name)
  if queue then
    -- A lock with a queue is nearly always held, so this read usually decides.
    found = pcall_redis('GET', lock)
    if not found then
      left_ms = hand_over(name, queue, client_of(owner), place_of(proposal, ticket))
      tend_queue(name, queue)
    end
  end

  if not left_ms then
    if not found then
      if is_copying and why_full() and call('EXISTS', lock) == 0 then return REFUSED, why_full() end
      local token, refusal
      token, found, refusal = take(lock, owner, proposal, stripe, ttl)
      if token then return GRANTED, token end
      if quarantine_ms > 0 then return QUARANTINED, quarantine_ms end
      if refusal then return REFUSED, refusal end
    end
    local is_own, held, value = judge(lock, found, owner)
    if is_own then
      -- A waiter counts its lease from this request, so the lock must last a full TTL from now.
      if ticket then prolong(lock, held, ttl) else copy_lock(lock, held) end
      return GRANTED, token_of(lock, held)
    end
    if held ~= HELD then return held, value end
    left_ms = value
  end

  if not ticket then return HELD, left_ms end
  return enqueue(name, owner, proposal, stripe, ttl, ticket, left_ms)
end

-- Deletes the owner's lock and grace lock, and grants the lock to the first waiter.
function release(name, owner)
  local is_own_grace = grace_of(name, owner)
  if is_own_grace then delete(space.grace .. name) end
  local lock = space.lock .. name
  local is_own, code, value = lock_of(lock, owner)
  if is_own then delete(lock) end
  local queue = queue_of(name)
  if queue then
    leave_queue(queue, owner)
    -- A release that freed nothing must not grant the lock to a waiter.
    if is_own or is_own_grace and is_own == nil then hand_over(name, queue) end
    tend_queue(name, queue)
  end
  if is_own or is_own_grace then return RELEASED, 0 end
  if is_own == nil then return MISSING, 0 end
  return code, value
end
end

local has_room_for_jobs, copy_job, job_left_ms, lost_jobs_us, last_start, last_start_before_set, record_start
do -- schedule.lua
-- Scheduled jobs. The record of a start is separate from the lock and outlives it, so that the next host does not start the job again.
--
-- After each start, a client of 0.1.10 with `once_per` writes the marks NAME@tick and NAME@open. It may also delete NAME@open after reading it. Clients before
-- 0.1.7 do both by SET, which this library does not see. So a mark's copy ends wherever such a write may follow.

local JOB_COPIES_MAX = 100000 -- in all spaces together; a job has three

-- They last for weeks, so the budget applies even where the server does not count them.
function has_room_for_jobs()
  return job_copies.len < JOB_COPIES_MAX and job_copies.bytes < budget_bytes / 2
end

-- Copies the record of a start, or a mark. Without a value, it only notes that the key may exist. Returns whether there was room.
function copy_job(key, value, ttl)
  drop_note(job_copies, key)
  if has_room_for_jobs() then
    add_note(job_copies, key, value, ttl)
    return true
  end
  space.uncopied_job_us, space.uncopied_until_us = now_us, max(space.uncopied_until_us, now_us + ttl * 1000)
  if is_cluster then space.lost_job_us = now_us end -- nothing counts the keys that a migration takes
  return false
end

-- Puts an evicted record back. Returns its PTTL and its copy.
function job_left_ms(key)
  local left_ms, copy = call('PTTL', key), note_on(job_copies, key)
  if copy and copy[2] and left_ms <= 0 and now_us < copy[1] then
    left_ms = (copy[1] - now_us) / 1000
    call('SET', key, copy[2], 'PX', format('%.0f', left_ms))
  end
  return left_ms, copy
end

-- Returns the time after which this server has forgotten no record. With a key, it first checks whether a migration has taken that.
function lost_jobs_us(key)
  if space.lost_job_us < space.uncopied_job_us and has_evicted() then handle_loss(space, EVICTED) end
  if key then check_key(key) end
  return max(space.quarantine_until_us, space.lost_job_us)
end

-- Returns how long the job may not start again, in ms. Without a record it may start, unless this server may have lost data within the period.
function last_start(name, _, period)
  local key = space.last_start .. name
  local left_ms, copy = job_left_ms(key)
  if left_ms > 0 then return HELD, left_ms end
  local lost_us = lost_jobs_us(key)
  if copy and not copy[2] or now_us - lost_us < tonumber(period) * 1000 then return QUARANTINED, 0 end
  return GRANTED, 0
end

-- The same for a client that writes marks by SET.
function last_start_before_set(name, owner, period)
  local code, value = last_start(name, owner, period)
  if find(name, '@open$') then drop_note(job_copies, space.last_start .. name) end
  return code, value
end

-- Records that the job starts now. Only the holder of the lock may do so. The value is 1 if the start needs a copy, and has none.
function record_start(name, owner, period)
  local is_own, code, value = lock_of(space.lock .. name, owner)
  if is_own == nil then return MISSING, 0 end
  if not is_own then return code, value end
  local key = space.last_start .. name
  call('SET', key, owner, 'PX', period)
  local lacks_copy = is_copying and not copy_job(key, owner, period)
  if is_copying then
    -- Without a tick, the next start would pass for the first, after which half a period is enough. A tick lasts 15 tenths of the
    -- schedule's period, and a start 9.
    copy_job(key .. '@tick', nil, floor(period * 15 / 9))
    drop_note(job_copies, key .. '@open')
  elseif is_cluster then
    add_note(space.expected, key, nil, period)
  end
  return yes(lacks_copy and 1 or 0)
end
end

local LENGTHS, run_operation, at, begin
do -- batch.lua
-- lh_run SPACE VOTER, followed by operations. VOTER, from lh_join, is the member that the caller expects this server to be.
--   a NAME OWNER PROPOSAL STRIPE TTL          acquire
--   w NAME OWNER PROPOSAL STRIPE TTL          acquire or wait; the proposal is the ticket
--   q NAME OWNER PROPOSAL STRIPE TTL TICKET   acquire or wait
--   k NAME OWNER                              keep a far waiter's place
--   e NAME OWNER TOKEN STRIPE TTL             extend
--   h NAME OWNER TOKEN STRIPE TTL             restore, or claim
--   r NAME OWNER TOKEN STRIPE                 advance token
--   s NAME OWNER TTL                          grace
--   v NAME OWNER                              validate
--   x NAME OWNER                              release
--   l NAME OWNER PERIOD                       last start
--   m NAME OWNER PERIOD                       the same, from a client that writes marks with lh_write
--   t NAME OWNER PERIOD                       record start
-- Returns {clock in us, code, value, code, value, ...}, or {-1, reason} if nothing ran: the caller must look at this server again with lh_join.

local operations = {
  a = function(name, owner, proposal, stripe, ttl) return acquire(name, owner, proposal, stripe, ttl) end,
  w = function(name, owner, proposal, stripe, ttl) return acquire(name, owner, proposal, stripe, ttl, proposal) end,
  q = acquire, k = keep_place, e = unless_revoked(extend), h = unless_revoked(restore_or_claim), r = advance_token,
  s = unless_revoked(grace), v = validate, x = release, l = last_start_before_set, m = last_start, t = record_start,
}
-- The number of arguments of each operation, including its letter.
LENGTHS = {a = 6, w = 6, q = 7, k = 3, e = 6, h = 6, r = 5, s = 4, v = 3, x = 3, l = 4, m = 4, t = 4}
-- Operations that may use more memory: refused while the server is out of memory.
local GROWS = {a = true, w = true, q = true, h = true, s = true, t = true}

function run_operation(letter, name, owner, third, fourth, fifth, sixth)
  if trouble and letter ~= 'x' then return REFUSED, trouble end
  if is_copying then put_back_locks(name) end
  return operations[letter](name, owner, third, fourth, fifth, sixth)
end

at = nil     -- the index of the next operation's arguments
local filled -- the length of the reply

-- Runs operations up to the last one, or until one raises an error.
local function run_on(arguments, reply, is_out_of_memory)
  local letter = arguments[at]
  while letter do
    if is_out_of_memory and GROWS[letter] then
      reply[filled + 1], reply[filled + 2] = REFUSED, 'OOM the server is out of memory: raise maxmemory'
    else
      reply[filled + 1], reply[filled + 2] = run_operation(unpack(arguments, at, at + 6))
    end
    at, filled = at + LENGTHS[letter], filled + 2
    letter = arguments[at]
  end
end

-- Prepares a batch on a space, for a caller that expects this voter. Returns the reason why nothing may run, or nil.
function begin(name, voter)
  space = spaces[name]
  if space then now_us = clock_by_record() end
  if not space or is_inspection_due() then
    read_clock()
    local reason = settle(name)
    if reason then return reason end
  elseif now_us >= space.touch_us then -- another space has had the inspection, and PTTL is no use of a key
    touch_record(pcall_redis('GET', space.member))
  end
  if voter ~= space.voter then return 'it does not vote as this member of this set' end
  quarantine_ms, space.voted_us = 0, now_us
  trouble = replication and not space.failovers and replication
  if now_us < space.quarantine_until_us then quarantine_ms = quarantine_left_ms() end
end

local function run(arguments, is_out_of_memory)
  local refusal = begin(arguments[1], arguments[2])
  if refusal then return {-1, refusal} end

  local reply = arguments[3] and {now_us, 0, 0} or {now_us} -- allocated at once for a single operation
  at, filled = 3, 1
  while arguments[at] do
    local is_done, failure = pcall(run_on, arguments, reply, is_out_of_memory)
    if not is_done then -- an error in one operation does not affect the others
      reply[filled + 1], reply[filled + 2] = REFUSED, reason_of(failure)
      at, filled = at + LENGTHS[arguments[at]], filled + 2
    end
  end
  return reply
end

function functions.lh_run(arguments) return run(arguments, false) end
function functions.lh_run_oom(arguments) return run(arguments, true) end
end

local space_of, begin_for, has_queue_or_copy, acquire_fast, acquire_by_keys, extend_by_keys, release_by_keys
do -- fast_path.lua
-- Most operations acquire a free lock, extend one, or release one that nobody waits for. Their callers pass complete keys and values, which saves a
-- third of the time. Whatever does not qualify takes the general path, so the result is always the same.
--
-- CALLER is SPACE and VOTER, separated by a space character. LOCK and FENCE are keys. HOLDER is OWNER:PROPOSAL, and OWNER: ends with its colon.

-- Returns the space that a caller names, or nil if this server is not the voter that the caller expects. Later calls find it in `callers`.
function space_of(caller)
  local name, voter = match(caller, '^(%S+) (.*)$')
  local of = spaces[name]
  if not of or of.voter ~= voter then return nil end
  callers[caller], of.fit_ttl = of, nil
  return of
end

-- The same as `begin`, in fewer steps while no inspection is due and the server votes.
function begin_for(caller)
  local of = callers[caller] or space_of(caller)
  if not of then return begin(match(caller, '^(%S+) (.*)$')) end
  local time_us = (of.expires_ms - call('PTTL', of.member)) * 1000 -- the same as clock_by_record
  if time_us < inspected_us or time_us >= inspected_us + INSPECTION_US or time_us < of.quarantine_until_us or counts_evictions
    or is_copying and time_us >= of.touch_us or replication and not of.failovers then return begin(of.name, of.voter) end
  space, now_us, of.voted_us, quarantine_ms, trouble = of, time_us, time_us, 0, false
end

-- Whether a lock has a queue, or a copy of another value than `held`. Ask only while there are queues or copies: a call costs time.
function has_queue_or_copy(lock, held)
  if space.queued_len > 0 and space.queued[sub(lock, #space.lock + 1)] then return true end
  local copy = note_on(copies, lock)
  return copy and copy[2] ~= held
end

-- Acquires a free lock, unless there is a quarantine or any grace lock. Returns true if its token is the proposal, otherwise that token,
-- or nothing if the general path must decide.
function acquire_fast(lock, holder, fence, ttl)
  local of, proposal = space, sub(holder, 34)
  local ahead_us = proposal - now_us
  if now_us < of.plain_from_us or trouble or ahead_us > PROPOSAL_SLACK_US or ahead_us < -PROPOSAL_SLACK_US
    or (is_copying or of.queued_len > 0) and (why_full() or has_queue_or_copy(lock)) then return end
  if ttl ~= of.fit_ttl then
    if ttl - of.ttl_ms > 0 then return end
    of.fit_ttl = ttl
  end
  local asked = now_us + ahead_us
  local token = take_as(lock, holder, fence, proposal, asked, ttl)
  return token == asked or token
end

-- The general path, for the same arguments. TICKET defaults to the proposal, and 0 means acquire only.
function acquire_by_keys(lock, holder, fence, ttl, ticket)
  local name, proposal = sub(lock, #space.lock + 1), sub(holder, 34)
  return run_operation(ticket == '0' and 'a' or 'q', name, sub(holder, 1, 32), proposal, sub(fence, #space.fence + 1), ttl, ticket or proposal)
end

function extend_by_keys(lock, holder, fence, ttl)
  return run_operation('e', sub(lock, #space.lock + 1), sub(holder, 1, 32), sub(holder, 34), sub(fence, #space.fence + 1), ttl)
end

function release_by_keys(lock, owner)
  return run_operation('x', sub(lock, #space.lock + 1), sub(owner, 1, 32))
end
end

do -- single.lua
-- Calls with one operation, in the terms of fast_path.lua:
--   lh_acquire CALLER LOCK HOLDER FENCE TTL [TICKET]   acquire or wait; TICKET defaults to the proposal, and 0 means acquire only
--   lh_release CALLER LOCK OWNER:                      release
-- lh_acquire returns only the clock if it acquired the lock with the proposal as its token. lh_release returns 0 if it released the lock.
-- Otherwise they do the same as lh_run, and return its reply.

-- Runs an operation as a batch of one would, and returns that batch's reply.
local function run_one(operation, ...)
  local is_done, code, value = pcall(operation, ...)
  if not is_done then return {now_us, REFUSED, reason_of(code)} end
  return {now_us, code, value}
end

local function acquire_one(arguments)
  local refusal = begin_for(arguments[1])
  if refusal then return {-1, refusal} end
  local token = acquire_fast(arguments[2], arguments[3], arguments[4], arguments[5])
  if token then return token == true and now_us or {now_us, GRANTED, token} end
  return run_one(acquire_by_keys, unpack(arguments, 2, 6))
end

-- The fast path reads neither the clock nor the record: the owner's lock may be deleted whatever data the server has.
local function release_one(arguments)
  local caller, lock, owner = arguments[1], arguments[2], arguments[3]
  local of = callers[caller] or space_of(caller)
  local held = of and inspected_us >= of.plain_from_us and pcall_redis('GET', lock)
  space, now_us = of, inspected_us
  -- An error is a table, whose length is 0.
  if held and #held > 32 and find(held, owner, 1, true) == 1 and not ((is_copying or of.queued_len > 0) and has_queue_or_copy(lock, held)) then
    call('DEL', lock)
    if is_copying or is_cluster then drop_notes(lock) end
    return 0
  end
  local refusal = begin_for(caller)
  if refusal then return {-1, refusal} end
  local reply = run_one(release_by_keys, lock, owner)
  return reply[2] == RELEASED and 0 or reply
end

functions.lh_acquire, functions.lh_release = acquire_one, release_one
end

do -- fast_batch.lua
-- lh_batch CALLER LETTERS TTL ARGUMENT...: runs operations in order, like lh_run. Every argument costs time, so LETTERS has one letter
-- for each operation, and most share the TTL. Besides the letters of batch.lua, there are these, in the terms of fast_path.lua:
--   A LOCK HOLDER FENCE              acquire
--   W LOCK HOLDER FENCE              acquire or wait; the proposal is the ticket
--   Q LOCK HOLDER FENCE TTL TICKET   acquire or wait; the ticket 0 means acquire only
--   X LOCK OWNER:                    release
--   Y LOCK HOLDER FENCE              extend; HOLDER has the lease's token
-- Returns only the clock if each operation released its lock, or holds it with the token in HOLDER. Otherwise the same as lh_run.

local ACQUIRE, WAIT, WITH_TERMS, RELEASE, EXTEND = byte('AWQXY', 1, 5) -- RELEASE follows the acquisitions, and EXTEND precedes all of batch.lua
local WIDTHS = {[ACQUIRE] = 3, [WAIT] = 3, [WITH_TERMS] = 5, [RELEASE] = 2, [EXTEND] = 3} -- the number of arguments, by the letter's code
for letter, length in pairs(LENGTHS) do WIDTHS[byte(letter)] = length - 1 end

local index        -- the number of the next operation
local reply        -- nil until an operation needs more than the clock; it has gaps for the others
local deleted, revocations = {}, {} -- all calls use the same tables, because growing one is slow

local function answer(number, code, value)
  reply = reply or {now_us}
  reply[2 * number], reply[2 * number + 1] = code, value
end

-- Of several releases of one lock, only the first has found it.
local function answer_repeated(count)
  local is_released = {}
  for number = 1, count do
    if is_released[deleted[number]] then answer(index + number - 1, MISSING, 0) end
    is_released[deleted[number]] = true
  end
end

-- Runs the next releases with one DEL, as far as they qualify. Returns whether any did.
local function release_adjacent(arguments, letters)
  if now_us < space.plain_from_us then return false end
  local _, last = find(letters, '^X+', index)
  local count, may_have_more = 0, is_copying or space.queued_len > 0
  for from = at, at + 2 * (last - index), 2 do
    local lock = arguments[from]
    local held = pcall_redis('GET', lock)
    if not held or #held <= 32 or find(held, arguments[from + 1], 1, true) ~= 1 or may_have_more and has_queue_or_copy(lock, held) then break end
    count = count + 1
    deleted[count] = lock
  end
  if count == 0 then return false end
  if call('DEL', unpack(deleted, 1, count)) < count then answer_repeated(count) end
  if is_copying or is_cluster then
    for number = 1, count do drop_notes(deleted[number]) end
  end
  at, index = at + 2 * count, index + count
  return true
end

-- Runs the next operation on the general path. That may start a queue, a grace lock or a quarantine, so each fast one checks anew.
local function run_general(arguments, letter)
  if letter == RELEASE then return release_by_keys(arguments[at], arguments[at + 1]) end
  if letter == WITH_TERMS then return acquire_by_keys(unpack(arguments, at, at + 4)) end
  if letter == EXTEND then return extend_by_keys(arguments[at], arguments[at + 1], arguments[at + 2], arguments[3]) end
  if letter > EXTEND then return run_operation(string.char(letter), unpack(arguments, at, at + 5)) end
  return acquire_by_keys(arguments[at], arguments[at + 1], arguments[at + 2], arguments[3], letter == ACQUIRE and '0')
end

-- Whether any owner of the next `count` renewals may be revoked. One EXISTS asks for all.
local function may_be_revoked(arguments, count)
  local prefix = space.revoked
  for number = 1, count do
    local key = prefix .. sub(arguments[at + 3 * number - 2], 1, 32)
    if is_copying and note_on(copies, key) then return true end
    revocations[number] = key
  end
  return pcall_redis('EXISTS', unpack(revocations, 1, count)) ~= 0
end

-- Runs the next renewals.
local function extend_adjacent(arguments, letters)
  local _, last = find(letters, '^Y+', index)
  local ttl = arguments[3]
  local is_plain = now_us >= space.plain_from_us and not trouble and ttl - space.ttl_ms <= 0 and not may_be_revoked(arguments, last - index + 1)
  while index <= last do
    local lock, holder = arguments[at], arguments[at + 1]
    if is_plain and pcall_redis('GET', lock) == holder and not (is_copying and has_queue_or_copy(lock, holder)) then
      prolong(lock, holder, ttl)
    else
      answer(index, run_general(arguments, EXTEND))
      is_plain = is_plain and now_us >= space.plain_from_us
    end
    at, index = at + 3, index + 1
  end
end

-- Runs operations up to the last one, or until one raises an error.
local function run_fast_on(arguments, letters)
  local count = #letters
  while index <= count do
    local letter, from = byte(letters, index), at
    if letter == EXTEND then
      extend_adjacent(arguments, letters)
    elseif letter ~= RELEASE or not release_adjacent(arguments, letters) then
      local token = letter < RELEASE
        and acquire_fast(arguments[from], arguments[from + 1], arguments[from + 2], arguments[letter == WITH_TERMS and from + 3 or 3])
      if not token then
        answer(index, run_general(arguments, letter))
      elseif token ~= true then
        answer(index, GRANTED, token)
      end
      at, index = from + WIDTHS[letter], index + 1
    end
  end
end

local function fill_gaps(arguments, letters)
  local from = 4
  for number = 1, #letters do
    local letter = byte(letters, number)
    if not reply[2 * number] then
      if letter == RELEASE then answer(number, RELEASED, 0) else answer(number, GRANTED, sub(arguments[from + 1], 34) + 0) end
    end
    from = from + WIDTHS[letter]
  end
  return reply
end

function functions.lh_batch(arguments)
  local refusal, letters = begin_for(arguments[1]), arguments[2]
  if refusal then return {-1, refusal} end
  at, index, reply = 4, 1, nil
  repeat
    local is_done, failure = pcall(run_fast_on, arguments, letters)
    if not is_done then -- an error in one operation does not affect the others
      answer(index, REFUSED, reason_of(failure))
      at, index = at + WIDTHS[byte(letters, index)], index + 1
    end
  until is_done
  return reply and fill_gaps(arguments, letters) or now_us
end
end

do -- write.lua
-- lh_write SPACE KEY VALUE MS: does the same as SET KEY VALUE PX MS. A revocation or a job's mark also gets a copy, if this server keeps any.

function functions.lh_write(arguments)
  local name, key, value, ttl = unpack(arguments)
  begin(name) -- it is no vote, so any member may run it
  call('SET', key, value, 'PX', ttl)
  has_voted[name] = true -- its set has, and this key may predate the copies
  if not is_copying then return 0 end
  if find(key, space.revoked, 1, true) == 1 then add_note(copies, key, value, ttl) end
  if find(key, space.last_start, 1, true) == 1 then copy_job(key, value, ttl) end
  return 0
end
end

do -- carry.lua
-- luacheck: globals functions has_voted space
-- luacheck: read globals begin call read_text find max now_us is_copying job_copies note_on
-- luacheck: read globals copy_job has_room_for_jobs job_left_ms lost_jobs_us
--
-- lh_carry SPACE, followed by KEY TEXT UNTIL_MS for some records of jobs. An operator's command copies them from other members.
--
-- It writes each key that is missing, to expire at that time of this server's clock. So a time of 0 only reads the key. A server that keeps
-- copies also copies each record that it has loaded or inherited. Returns {clock in us, the time after which this server has forgotten no
-- record, ...} with the PTTL and the text of each key.

local function copy_once(key, text, left_ms)
  local copy = note_on(job_copies, key)
  if copy and copy[2] then return end
  if has_room_for_jobs() then return copy_job(key, text, left_ms) end
  -- The quarantine already accounts for its loss, so this adds no doubt.
  space.uncopied_until_us = max(space.uncopied_until_us, now_us + left_ms * 1000)
end

function functions.lh_carry(arguments)
  begin(arguments[1]) -- it is no vote, so a member that a move has left out may run it too
  local reply = {now_us, lost_jobs_us()}
  for at = 2, #arguments - 2, 3 do
    local key, text, until_ms = unpack(arguments, at, at + 2)
    if job_left_ms(key) <= 0 and until_ms * 1000 > now_us then
      call('SET', key, text, 'NX', 'PXAT', until_ms)
      has_voted[arguments[1]] = true -- as in lh_write
    end
    local left_ms, found = call('PTTL', key), read_text(key)
    if not found then left_ms = 0 end
    if is_copying and left_ms > 0 and find(key, space.last_start, 1, true) == 1 then copy_once(key, found, left_ms) end
    reply[#reply + 1] = max(left_ms, 0)
    reply[#reply + 1] = left_ms > 0 and found or ''
  end
  return reply
end
end

local propose, votes_left_ms, confirm, roster_text
do -- roster.lua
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
  local locks_ms = min(math.ceil((space.locks_until_us - now_us) / 1000), space.ttl_ms)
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
end

do -- join.lua
-- lh_join SPACE, then one of:
--   look [PROTOCOL [used]]                     only reply. A client begins with this, and tells the version of its own library. With
--                                              `used` it has known a set here, so a blank server cannot be declared new
--   accept SET ID TTL MEMBERS FROM             join a new set, and leave the current one if FROM names it. A first set starts a
--                                              quarantine, unless the server was declared new
--   return NOW SET ID TTL MEMBERS FROM [MS]    become this member again after a loss of data; starts a quarantine. MS is the longest
--                                              quarantine of the members that have this record, if they are a majority
--   start SET MS                               start voting after a quarantine, because every member has accepted. In a first set, MS is the
--                                              longest quarantine that any member reports; otherwise, the longest TTL of the set and
--                                              of those in FROM
--   abandon SET                                leave a first set that has not started, because another member lost its data
--   distrust SET                               go into quarantine, because the clock is off
--   introduce SET ID PROCESS ADDRESS ...       record which processes vote as other members of this set: see peers.lua
--   hold PROCESS MS                            do not vote for MS, because others may still count this member's previous process
--   leave PROCESS                              leave a set whose record came with another member's data, from a former primary,
--                                              or from an earlier set; starts a quarantine
--   propose EPOCH ENTRY ...                    accept a roster, in a set for failovers: see roster.lua
--   confirm PROCESS EPOCH [MS]                 vote after a quarantine, because every member has accepted this roster
--   new                                        an operator declares that this server has never voted, so that it need not wait
--   withdraw                                   take that declaration back, unless this server has started in a set since
--   forget                                     leave the set; starts a quarantine
-- ID in `accept`, and NOW in `return`, must be this server's current id. A server that loses its data gets a new id, so late requests do
-- nothing. A request that does not apply to this server changes nothing. Every request is safe to repeat.
-- Returns {clock in us, library version, voter, id, set, ttl, members, from, ms of quarantine left, its reason, trouble, process, peers,
-- roster, 1 if the quarantine is only a precaution and otherwise 0, ms until its member's votes have ended or -1, 1 if this process
-- has voted or was promoted, 1 if it is declared new, 1 if it was promoted, ms for which a job's start or mark without room for a copy lasts,
-- 1 if a client has known a set here, 1 if it has inherited its record (settle.lua), a few other spaces with a set if this one has none,
-- why it may last have forgotten a job's start, ms since a request found its data changed}.
-- Flags are otherwise 0. Strings may be empty.
-- The trouble does not apply in a set for failovers.

local OTHER_SETS_MAX = 3

local function is_id(text)
  return text and #text == 16 and match(text, '^%x+$')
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

local function read_set(started, set, id, ttl, members, from)
  local ttl_ms = tonumber(ttl)
  local is_valid = is_id(set) and is_id(id) and ttl_ms and ttl_ms >= 1 and ttl_ms <= TTL_MS_MAX
    and match(members or '', '^%S+$') and match(from or '', '^[%x,-]+$')
  if not is_valid then error({err = 'ERR expected SET ID TTL MEMBERS FROM'}) end
  doubt_record()
  space.started, space.set, space.id, space.ttl_ms, space.members, space.from = started, set, id, ttl_ms, members, from
  space.peers, space.roster, space.is_founder, space.inherited_until_us = {}, nil, started == '0', 0
  -- The process has forgotten whom it gave up, so rosters must not take it for the same.
  if is_for_failovers(members) then space.process = random_id() end
end

local function leave_set(reason)
  doubt_record()
  if reason then
    start_quarantine(space, space.ttl_ms, reason)
    space.is_declared = false
  end
  space.id, space.set, space.started, space.ttl_ms, space.members, space.from = random_id(), '-', '0', 0, '-', '-'
  space.peers, space.roster, space.inherited_until_us = {}, nil, 0
  write_record()
end

local function withdraw()
  if not space.is_declared then return end
  space.is_declared = false
  -- A first set that it has accepted could start at any later time, without a wait.
  if space.set ~= '-' and space.from == '-' then leave_set() end
  doubt_address()
end

-- A client that finds no set may have a wrong database number or namespace.
local function other_sets()
  if space.set ~= '-' then return '' end
  local names = {}
  for name, of in pairs(spaces) do
    if of.voter and redis.acl_check_cmd('GET', of.member) then names[#names + 1] = name end
    if #names == OTHER_SETS_MAX then break end
  end
  table.sort(names)
  return concat(names, ' ')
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

  ['return'] = function(now, set, id, ttl, members, from, wait)
    if space.id ~= now or space.set ~= '-' then return end
    read_set('1', set, id, ttl, members, from)
    -- Only the others' time ends the long wait of a blank server. In a set for failovers, it waits when it is confirmed.
    local wait_ms = tonumber(wait or '')
    if wait_ms and space.is_unknown then space.quarantine_until_us = 0 end
    if not is_for_failovers(members) then
      -- Its forgotten votes end within the set's TTL, or with the others' quarantines if they were for an earlier set.
      start_quarantine(space, space.ttl_ms, 'it lost its data')
      -- Without their time, the long wait begins here, for the reason of doubt_address.
      wait_ms = wait_ms or space.is_declared and 0 or QUARANTINE_MS_MAX
      hold_votes(space, min(wait_ms, QUARANTINE_MS_MAX), 'it lost its data')
    end
    space.is_unknown = false
    update_plain(space)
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
      if not (is_id(id) and is_id(process) and match(address or '', '^[%w.:/%%_%[%]-]+$')) then
        error({err = 'ERR expected SET ID PROCESS ADDRESS ...'})
      end
      -- Ignore ids that are not members: they would fill up the record.
      if id ~= space.id and find(space.members, id .. '@', 1, true) then introduce(id, process, address) end
    end
    write_record()
  end,

  hold = function(process, quarantine)
    if space.process ~= process or space.set == '-' then return end
    hold_votes(space, min(tonumber(quarantine), QUARANTINE_MS_MAX), 'another server had its place, and may still vote')
    write_record()
  end,

  leave = function(process)
    if space.process == process and space.set ~= '-' then leave_set('it had the data of another member, or of an earlier set') end
  end,

  propose = propose,
  confirm = confirm,

  -- The data keeps no declaration, because old data may come back. It ends no quarantine for which there is a record of earlier votes.
  new = function()
    if space.is_promoted or space.is_recalled then return end
    space.is_declared = space.started == '0'
    if not space.is_unknown or has_voted[space.name] then return end
    space.quarantine_until_us, space.is_unknown = 0, false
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
  -- Commands of 0.1.10 force a declaration unless the server says that it has voted.
  local may_have_voted = has_voted[space.name] or space.is_promoted or space.is_recalled
  return {exact_us, LIBRARY_VERSION, space.voter or '', space.id, space.set, space.ttl_ms, space.members, space.from, left_ms,
    left_ms > 0 and space.quarantine_reason or '', replication or '', space.process, peers_text(true), roster_text(),
    space.is_precaution and 1 or 0, votes_left_ms(), may_have_voted and 1 or 0, space.is_declared and 1 or 0, space.is_promoted and 1 or 0,
    max(space.uncopied_until_us - now_us, 0) / 1000, space.is_recalled and 1 or 0, space.voted_us < space.inherited_until_us and 1 or 0,
    other_sets(), space.lost_job_us > space.quarantine_until_us and EVICTED or space.quarantine_reason, max(now_us - space.noticed_us, 0) / 1000}
end

local function join(arguments)
  local exact_us = read_clock()
  settle(arguments[1])
  check_some_keys()
  local request = requests[arguments[2]] or error({err = 'ERR unknown request'})
  request(unpack(arguments, 3))
  return describe(exact_us)
end

-- lh_look SPACE PROTOCOL: returns the same as `lh_join SPACE look`, or 0 if this server has no set, or would have to write its record.
function functions.lh_look(arguments)
  local exact_us = read_clock()
  if not is_settled(arguments[1]) or space.set == '-' then return 0 end
  check_some_keys()
  return describe(exact_us)
end

-- lh_ready [SPACE]: returns the status `ready`, or an error that says why this server does not vote, and for how long.
-- lh_new [SPACE]: declares this server new, and returns the same. The server need not belong to a set yet.
local function ready(arguments, is_new)
  local name = arguments[1] or 'lh@0'
  read_clock()
  settle(name)
  check_some_keys()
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
end

do -- show.lua
-- lh_show SPACE NAME...: returns the state of each name, for operators, and changes nothing. The
-- reply is {clock in us, ...} with seven fields for each name: lock, its PTTL, grace lock, its
-- PTTL, number of waiters, why the lease was revoked, and who the client is. Strings may be empty.

local NAMES_MAX = 256

-- Returns a key's text and PTTL as they will be once it is put back.
local function read_lock(key, may_exist)
  local left_ms = may_exist and call('PTTL', key) or -2
  local text, copy, copy_ms = left_ms ~= -2 and read_text(key), copy_of(key)
  if copy and copy ~= text then return copy, copy_ms end
  return text or '', left_ms
end

local function show(arguments)
  read_clock()
  space = spaces[arguments[1]] or new_space(arguments[1])
  call('SELECT', space.database)
  if #arguments > NAMES_MAX + 1 then error({err = 'ERR too many names'}) end
  local reply, keys = {now_us}, {}
  for at = 2, #arguments do
    keys[#keys + 1] = space.lock .. arguments[at]
    keys[#keys + 1] = space.grace .. arguments[at]
  end
  -- Most slots of a name have no key, and one command tells that of all. Like PTTL, it fails for a user who may not read one of them.
  local may_exist = #keys <= 2 or call('EXISTS', unpack(keys)) > 0
  for at = 2, #arguments do
    local name = arguments[at]
    local lock, lock_ms = read_lock(space.lock .. name, may_exist)
    local grace, grace_ms = read_lock(space.grace .. name, may_exist)
    local owner = sub(lock ~= '' and lock or grace, 1, 32)
    local revocation = owner ~= '' and (read_text(space.revoked .. owner) or copy_of(space.revoked .. owner))
    local client = owner ~= '' and read_text(space.client .. client_of(owner))
    local parts = {lock, lock_ms, grace, grace_ms, count_waiters(name), revocation or '', client or ''}
    for _, part in ipairs(parts) do reply[#reply + 1] = part end
  end
  return reply
end

-- lh_copies SPACE CURSOR PREFIX: like SCAN, for the copies of this space's locks, grace locks or jobs. Their keys may have been evicted.

local SCAN_LEN = 4096 -- a call ends with the shard in which it has read this many

local function scan_copies(arguments)
  read_clock()
  space = spaces[arguments[1]] or new_space(arguments[1])
  local cursor, prefix, keys, read = tonumber(arguments[2]), note_name(arguments[3]), {}, 0
  local notes = arguments[3] == space.last_start and job_copies or copies
  repeat
    for name, copy in pairs(notes.shards[format('%02x', cursor)] or {}) do
      local key = now_us <= copy[1] and find(name, prefix, 1, true) == 1 and sub(name, #note_name('') + 1)
      if key and redis.acl_check_cmd('GET', key) then keys[#keys + 1] = key end
      read = read + 1
    end
    cursor = cursor + 1
  until not (cursor > 0 and cursor < SHARDS and read < SCAN_LEN)
  return {tostring(cursor < SHARDS and cursor or 0), keys}
end

-- lh_spaces PREFIX: returns the spaces with this prefix that clients have used since this process started.
local function list_spaces(arguments)
  local names = {}
  for name, of in pairs(spaces) do
    if find(name, arguments[1], 1, true) == 1 and redis.acl_check_cmd('GET', of.member) then names[#names + 1] = name end
  end
  return names
end

functions.lh_show, functions.lh_copies, functions.lh_spaces = show, scan_copies, list_spaces
end

do -- upgrade.lua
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
end

return functions
end

local library
local function find_function(name)
  library = library or make_library()
  return library[name]
end

local function register(name, flags)
  local call_it
  redis.register_function{function_name = name, flags = flags, callback = function(_, arguments)
    call_it = call_it or find_function(name)
    return call_it(arguments)
  end}
end

-- When Redis is out of memory, it refuses to run functions without the flag allow-oom. The first three lack it, so
-- that no vote is half written. The client then sends the batch with lh_run_oom, so that it can still renew and release.
register('lh_run', {})
register('lh_batch', {})
register('lh_acquire', {})
register('lh_run_oom', {'allow-oom'})
register('lh_release', {'allow-oom'})
register('lh_write', {'allow-oom'})
register('lh_carry', {'allow-oom'})
register('lh_join', {'allow-oom'})
register('lh_look', {'allow-oom'})
register('lh_ready', {'allow-oom'})
register('lh_new', {'allow-oom'})
register('lh_show', {'no-writes', 'allow-oom'})
register('lh_copies', {'no-writes', 'allow-oom'})
register('lh_spaces', {'no-writes', 'allow-oom'})
register('lh_depart', {'allow-oom'})
register('lh_arrive', {'allow-oom'})
