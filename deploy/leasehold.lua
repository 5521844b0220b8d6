#!lua name=leasehold
-- leasehold: the functions by which clients acquire, renew and release locks on this server, one endpoint of a set.
--
-- A set's endpoints vote on every lock. This library makes each vote atomic, and stops the server from voting while it may have
-- forgotten earlier votes. It has no settings. Load it once: `redis-cli -x FUNCTION LOAD REPLACE < leasehold.lua`.
--
--   lh_ready   reports whether this server may vote, for health checks and operators
--   lh_new     declares that this server has never voted, so that it need not wait
--   lh_join    joins this server to a set, and handles other membership requests, such as catching up (join.lua)
--   lh_look    gives the same reply if that changes nothing, so that it can be sent before a login has succeeded (join.lua)
--   lh_run     runs a batch of operations on locks (batch.lua)
--   lh_run_oom the same while the server is out of memory
--   lh_acquire, lh_release   run one operation, in less server time (single.lua)
--   lh_batch   runs a batch, in less server time if it acquires, extends or releases locks (fast_batch.lua)
--   lh_write   writes a revocation or a scheduled job's mark (write.lua)
--   lh_carry   reads the records of scheduled jobs, and adds those of other members, for operators (carry.lua)
--   lh_show, lh_copies, lh_spaces   show who holds which lock, and which spaces are in use, for operators (show.lua)
--   lh_depart, lh_arrive   hand the memory over to another version of this library (upgrade.lua)
--
-- Locks, grace locks, revocations and the counters of tokens are only in this library's memory. `leasehold status` shows them.
--
-- The first argument of each function names the space: namespace and database, lh@0 by default. Keys of the space lh@0, in database 0:
--   lh:member         this server's admission record, see record.lua. Expires after 100,000 years
--   lh:fence:max      the largest token, to within a second: see tokens.lua. Never expires
--   lh:started:NAME   the owner that last started the scheduled job, and then that job's period. Expires when the job may start again
--   lh:run:NAME       that job's last run, for operators. Expires
--   lh:client:CLIENT  a client's host, process id and application, for operators. Expires
--   lh:wake:CLIENT    a channel that notifies a waiter when it is granted a lock, or reaches the front of a queue
-- In a cluster, each member is a space of its own, whose namespace ends with a hash tag: lh:{42}@0.
--
-- Clients of this version and the next share a server, so a new version may only add:
--   functions, operations, arguments and codes keep their meaning; new fields go at the end of replies and of the record.
local LIBRARY_VERSION = 17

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

local drawn = 0
-- Returns 16 hexadecimal digits that no server has drawn before: INFO includes the server's random run id.
local function random_id()
  drawn = drawn + 1
  return sub(redis.sha1hex(call('INFO') .. format('%.0f %d', now_us, drawn)), 1, 16)
end

-- Returns a whole number as text. Formatting costs almost as much as a command, so a text that already has this value is used instead.
local function text_of(number, likely)
  return number == tonumber(likely) and likely or format('%.0f', number)
end

-- Returns the string stored under a key, or nil if there is none. A key that could not be read is not taken for missing.
local function read_text(key)
  local value = pcall_redis('GET', key)
  if type(value) ~= 'table' then return value or nil end
  if sub(value.err, 1, 9) ~= 'WRONGTYPE' then error(value) end
end

-- Whether a command failed for lack of a permission. Redis 7.0 words this differently from later versions.
local function is_forbidden(failure)
  return find(failure.err, 'user executing the script', 1, true) or find(failure.err, 'ACL failure', 1, true)
end

local Members
do -- addresses.lua
-- luacheck: globals Members space
-- luacheck: read globals match gmatch format concat sub random_id
--
-- What a record says of the members besides their ids.
--   peers      in an ordinary set: each other member's last known process, and the further addresses by which clients reach it
--   home       the addresses by which clients reach this member. A record from before library 17 has none until a client tells one
--   replaced   for each member that an operator has given another server, how often: its generation

Members = {}

Members.NOBODY = '0000000000000000' -- in place of a process
local ADDRESSES_MAX = 8 -- how many addresses to remember for each member

function Members.ids()
  local ids = {}
  for id in gmatch(space.members, '(%x+)@') do ids[#ids + 1] = id end
  return ids
end

function Members.read_addresses(text)
  local addresses = {}
  for address in gmatch(text, '[^|]+') do addresses[#addresses + 1] = address end
  return addresses
end

function Members.read_peers(text)
  local peers = {}
  for id, process, addresses in gmatch(text, '(%x+):(%x+):([^,]*)') do
    peers[id] = {process = process, addresses = Members.read_addresses(addresses)}
  end
  return peers
end

-- Returns ID:PROCESS:ADDRESS|...,... sorted by id, or `-` if there are no peers. `process_text` gives a peer's PROCESS.
function Members.peers_text(process_text)
  local texts = {}
  for id, peer in pairs(space.peers) do texts[#texts + 1] = id .. ':' .. process_text(peer, id) .. ':' .. concat(peer.addresses, '|') end
  table.sort(texts)
  return #texts > 0 and concat(texts, ',') or '-'
end

function Members.add_address(addresses, address)
  for _, known in ipairs(addresses) do
    if known == address then return end
  end
  if #addresses == ADDRESSES_MAX then table.remove(addresses, 1) end
  addresses[#addresses + 1] = address
end

-- Returns a member's recorded address, or nil.
function Members.address_of(id)
  return match(space.members, id .. '@([^,]*)')
end

function Members.generation_of(id)
  return tonumber(match(space.replaced, id .. ':(%d+)') or 0)
end

-- Returns an id for this process. That of a replaced member begins with the generation, so the others can tell one with older data.
function Members.draw_process()
  local generation = Members.generation_of(space.id)
  return generation > 0 and format('%08x', generation) .. sub(random_id(), 9) or random_id()
end

-- Gives a member another address, and forgets its earlier ones.
function Members.readdress(member, generation, address)
  local replaced = {}
  for _, id in ipairs(Members.ids()) do
    local count = id == member and generation or Members.generation_of(id)
    if count > 0 then replaced[#replaced + 1] = format('%s:%d', id, count) end
  end
  space.replaced = concat(replaced, ',')
  space.members = string.gsub(space.members, member .. '@[^,]*', function() return member .. '@' .. address end)
  space.peers[member] = not space.failovers and {process = Members.NOBODY, addresses = {}} or nil
end
end

local vote_tally, job_tally, new_notes, shard_of, assume_shard, note_on, left_ms_of, count_notes, set_note, drop_note, sweep_share, sweep_notes, visit_page
do -- notes.lua
-- luacheck: globals vote_tally job_tally new_notes note_on set_note drop_note left_ms_of sweep_share sweep_notes visit_page
-- luacheck: globals shard_of assume_shard count_notes
-- luacheck: read globals byte min now_us
--
-- Notes are texts by key, in this library's memory. Each has an end, in microseconds of this server's clock, and exists until that has passed.
--
-- Lua rebuilds a whole table when it runs out of slots, which just below a power of two is at nearly every insertion. So many notes are
-- spread over small tables, the shards. A shard is also the step of a sweep or a listing, because `next` cannot resume in a table that has
-- gained keys. Texts and ends have separate tables, because a table for each note would be one more object for the garbage collector.

local SHARDS = 256
local UNSPREAD_MAX = 1500 -- so few stay in one shard, which saves the hash
local NOTE_BYTES = 280    -- what a note takes besides its key: its slots, and a text such as OWNER:TOKEN
local SWEEP_US = 25       -- a sweep reads one note for each such time that has passed
local SWEEP_LEN_MAX = 5000 -- and at most about so many, which takes some milliseconds

-- How many notes all spaces have, and what they take.
vote_tally = {len = 0, bytes = 0} -- locks, grace locks and revocations
job_tally = {len = 0, bytes = 0}

function new_notes(tally)
  return {
    tally = tally, len = 0, key_bytes = 0,
    until_us = 0, -- no note lasts longer
    texts = {{}}, ends = {{}}, is_spread = false,
    swept = 0, due = 0, -- the last shard that was swept, and how many are due
    peak = 0, bloated = 0, -- the most notes since the shards were rebuilt, and how many shards are still to be rebuilt
  }
end

local sha1hex = redis.sha1hex
local hashed_key, hash -- an operation asks for one key several times
-- Returns the texts and the ends of the shard that a key belongs to.
function shard_of(notes, key)
  if not notes.is_spread then return notes.texts[1], notes.ends[1] end
  if key ~= hashed_key then
    local high, low = byte(sha1hex(key), 1, 2)
    -- Modulo 39, the code of a hexadecimal digit is its value plus 9.
    hashed_key, hash = key, (high % 39 - 9) * 16 + low % 39 - 8
  end
  return notes.texts[hash], notes.ends[hash]
end

-- Saves the hash of the key that comes next. Its shard must be the first byte of its SHA-1, plus 1.
function assume_shard(key, shard)
  hashed_key, hash = key, shard
end

-- Returns the text and the end of a note, or nothing if there is none.
function note_on(notes, key)
  if notes.len == 0 then return end
  local texts, ends = shard_of(notes, key)
  local end_us = ends[key]
  if end_us and now_us <= end_us then return texts[key], end_us end
end

function left_ms_of(end_us)
  return (end_us - now_us) / 1000
end

local function spread(notes)
  local all_texts, all_ends = notes.texts[1], notes.ends[1]
  for shard = 1, SHARDS do notes.texts[shard], notes.ends[shard] = {}, {} end
  notes.is_spread = true
  for key, text in pairs(all_texts) do
    local texts, ends = shard_of(notes, key)
    texts[key], ends[key] = text, all_ends[key]
  end
end

-- Call this after adding or removing notes. None of them lasts beyond end_us. It may replace the shards.
function count_notes(notes, len, key_bytes, end_us)
  local tally, total = notes.tally, notes.len + len
  notes.len, notes.key_bytes = total, notes.key_bytes + key_bytes
  tally.len, tally.bytes = tally.len + len, tally.bytes + key_bytes + len * NOTE_BYTES
  if len < 0 then return end
  if end_us > notes.until_us then notes.until_us = end_us end
  if total <= notes.peak then return end
  notes.peak = total
  if total > UNSPREAD_MAX and not notes.is_spread then spread(notes) end
end

function set_note(notes, key, text, end_us)
  local texts, ends = shard_of(notes, key)
  local added = ends[key] and 0 or 1
  texts[key], ends[key] = text, end_us
  count_notes(notes, added, added * #key, end_us)
end

local function remove(notes, texts, ends, key)
  texts[key], ends[key] = nil, nil
  count_notes(notes, -1, -#key)
end

function drop_note(notes, key)
  local texts, ends = shard_of(notes, key)
  if ends[key] then remove(notes, texts, ends, key) end
end

-- Returns the share of all notes that a sweep reads after this time.
function sweep_share(elapsed_us)
  return min(1, min(math.abs(elapsed_us) / SWEEP_US, SWEEP_LEN_MAX) / (vote_tally.len + job_tally.len + 1))
end

-- A table keeps the slots of the keys that it has lost.
local function rebuild(notes, shard)
  local texts, ends, old_texts = {}, {}, notes.texts[shard]
  for key, end_us in pairs(notes.ends[shard]) do texts[key], ends[key] = old_texts[key], end_us end
  notes.texts[shard], notes.ends[shard], notes.bloated = texts, ends, notes.bloated - 1
end

-- Frees the notes that have ended, in this share of the shards. Those that would last beyond latest_us end then.
function sweep_notes(notes, share, latest_us)
  if notes.peak == 0 then return end
  if notes.len == 0 or notes.until_us < now_us then
    count_notes(notes, -notes.len, -notes.key_bytes, 0)
    notes.texts, notes.ends, notes.is_spread, notes.peak, notes.bloated = {{}}, {{}}, false, 0, 0
    return
  end
  local shards = #notes.ends
  if notes.len * 4 < notes.peak then notes.peak, notes.bloated = notes.len, shards end
  notes.due = notes.due + share * shards
  while notes.due >= 1 do
    local shard = notes.swept % shards + 1
    local ends = notes.ends[shard]
    for key, end_us in pairs(ends) do
      if end_us < now_us then
        remove(notes, notes.texts[shard], ends, key)
      elseif end_us > latest_us then
        ends[key] = latest_us
      end
    end
    if notes.bloated > 0 then rebuild(notes, shard) end
    notes.swept, notes.due = shard, notes.due - 1
  end
end

-- Calls visit(key, text, end_us) for the notes in whole shards, from the cursor until about len_max were read. Returns the next cursor,
-- and how many it has read. The first cursor is 0, and so is the one after the last page. A note that exists during all calls is on
-- exactly one page.
function visit_page(notes, cursor, len_max, visit)
  local read = 0
  while notes.ends[cursor + 1] and read < len_max do
    cursor = cursor + 1
    local texts = notes.texts[cursor]
    for key, end_us in pairs(notes.ends[cursor]) do
      if now_us <= end_us then visit(key, texts[key], end_us) end
      read = read + 1
    end
  end
  return notes.ends[cursor + 1] and cursor or 0, read
end
end

local queue_bytes, set_budget, why_full, has_room_for_batch, has_room_for_queues, has_room_for_jobs, collect_garbage
do -- budget.lua
-- luacheck: globals queue_bytes set_budget why_full has_room_for_batch has_room_for_queues has_room_for_jobs collect_garbage
-- luacheck: read globals min floor vote_tally job_tally
--
-- Limits this library's memory, for all spaces together. Nothing evicts it. From 7.4 on, Redis counts it towards maxmemory, and so takes
-- it away from the server's other users. Earlier versions and Valkey use it on top of maxmemory.
--
-- Jobs may use half of the budget, and wait queues a quarter. Only new leases are refused for it: a held one always gets its lock.

local LIBRARY_BYTES = 300000 -- this library without any lock
local LOCKS_MAX = 1000000
local JOBS_MAX = 100000
local BATCH_LEN, BATCH_BYTES = 64, 220000 -- the most locks that a client's batch takes, with the longest names
local QUEUE_BYTES_MAX = 32000000 -- some 45,000 waiters
local COLLECTION_KB = 100 -- a step of this size takes some milliseconds
local TOO_MANY = 'FULL it holds a million locks, which is its limit: hold fewer, or give some names to other servers'
local TOO_LARGE = 'FULL its locks would take over a quarter of its maxmemory: hold fewer locks, give them shorter names, or raise maxmemory'

queue_bytes = 0 -- what the wait queues of all spaces take: see waiters.lua
local budget_bytes, queue_bytes_max = math.huge, QUEUE_BYTES_MAX

-- Sets the budget, so that the library stays within a quarter of the server's memory.
function set_budget(max_bytes)
  budget_bytes = max_bytes > 0 and floor(max_bytes / 4) - LIBRARY_BYTES or math.huge
  queue_bytes_max = min(QUEUE_BYTES_MAX, floor(budget_bytes / 4))
end

-- Jobs and queues beyond their shares, from claims or from an earlier limit, crowd out no locks.
local function is_budget_spent()
  return vote_tally.bytes + min(job_tally.bytes, budget_bytes / 2) + min(queue_bytes, queue_bytes_max) >= budget_bytes
end

-- Returns why no new lease is granted, or false.
function why_full()
  return vote_tally.len >= LOCKS_MAX and TOO_MANY or is_budget_spent() and TOO_LARGE
end

function has_room_for_batch()
  return vote_tally.len + BATCH_LEN <= LOCKS_MAX and vote_tally.bytes + job_tally.bytes + queue_bytes + BATCH_BYTES <= budget_bytes
end

function has_room_for_queues()
  return queue_bytes < queue_bytes_max and not is_budget_spent()
end

function has_room_for_jobs()
  return job_tally.len < JOBS_MAX and job_tally.bytes < budget_bytes / 2
end

local peak_bytes, cycles_due = 0, 0
-- Redis runs the garbage collector only every 50 calls, so a quiet server would keep the memory of a burst for hours. The cycle that is
-- running may have seen the locks alive, so two are due.
function collect_garbage()
  local bytes = vote_tally.bytes + job_tally.bytes + queue_bytes
  if bytes > peak_bytes then peak_bytes = bytes end
  if bytes < peak_bytes / 2 - LIBRARY_BYTES / 4 then peak_bytes, cycles_due = bytes, 2 end
  if cycles_due > 0 and collectgarbage('step', COLLECTION_KB) then cycles_due = cycles_due - 1 end
end
end

local QUARANTINE_MS_MIN, QUARANTINE_MS_MAX, PROMOTED, EVICTED, FAILOVERS, is_for_failovers, spaces, callers, has_voted, promotion_id, new_space, forget_spaces, read_record, clock_by_record, write_record, hold_votes, outlasting_ms, start_quarantine, handle_loss, quarantine_left_ms, quarantine_for_ms, wait_for_memory, wait_with_others, end_quarantine
do -- record.lua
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

local PROPOSAL_SLACK_US, MARK_STEP_US, TOKEN_END, drawn_from, write_mark, raise_counter, compare_mark, fold_counters, seal_tokens, raise_floor
do -- tokens.lua
-- luacheck: globals PROPOSAL_SLACK_US MARK_STEP_US TOKEN_END drawn_from write_mark raise_counter compare_mark fold_counters space
-- luacheck: globals seal_tokens raise_floor
-- luacheck: read globals call read_text match format max now_us
--
-- The largest token of each stripe, in this library's memory. `space.tokens` has these fields:
--   counters   the largest token of each stripe that was used lately, by its number: texts would burden the garbage collector
--   floor      no token of any other stripe is larger
--   sealed     no lock has a larger token that is a copy, or older than the roster's last change
--   folded_us  when tokens last moved from the first to the second
--   mark       the token in the key lh:fence:max. No token is more than MARK_STEP_US larger
--
-- A counter for each of 4,096 stripes would take half a megabyte in every space. But a token that is older than any acceptable proposal
-- matters only after the clock was set back. So all of those share the floor. The mark gives a new process its floor.

PROPOSAL_SLACK_US = 1000000 -- how far a proposed token may be from this server's clock
MARK_STEP_US = 1000000
TOKEN_END = 9007199254740992 -- 2^53: Lua's integers are exact below it
local FOLD_US = 1000000 -- how often a space looks for old tokens

-- No token that was drawn from this stripe is larger.
function drawn_from(stripe)
  return max(space.tokens.counters[stripe] or 0, space.tokens.floor)
end

function write_mark(token)
  call('SET', space.mark, format('%.0f', token))
  space.tokens.mark = token
end

-- Makes every later token of the stripe larger than this one. It may fail, so an operation calls it before any other change.
function raise_counter(stripe, token)
  if token <= drawn_from(stripe) then return end
  if token > space.tokens.mark + MARK_STEP_US then write_mark(token) end
  space.tokens.counters[stripe] = token
end

-- Takes over another member's sealed token, so that every later token is larger.
function raise_floor(token)
  local tokens = space.tokens
  if token > tokens.mark + MARK_STEP_US then write_mark(token) end
  tokens.floor, tokens.sealed = max(tokens.floor, token), max(tokens.sealed, token)
end

function seal_tokens()
  local tokens = space.tokens
  for _, token in pairs(tokens.counters) do tokens.floor = max(tokens.floor, token) end
  tokens.counters, tokens.sealed = {}, tokens.floor
end

-- Call this when the data may have changed. A larger mark is another process's, and a smaller one is out of date.
function compare_mark()
  local tokens, found = space.tokens, tonumber(match(read_text(space.mark) or '', '^%d+$') or 0)
  if found > tokens.mark and found < TOKEN_END then
    tokens.mark, tokens.floor = found, max(tokens.floor, found + MARK_STEP_US)
  elseif found ~= tokens.mark and tokens.mark > 0 then
    write_mark(tokens.mark)
  end
end

function fold_counters(tokens)
  if not next(tokens.counters) or math.abs(now_us - tokens.folded_us) < FOLD_US then return end
  local recent = {} -- a new table, because an old one keeps its slots
  for stripe, token in pairs(tokens.counters) do
    if token >= now_us - PROPOSAL_SLACK_US then
      recent[stripe] = token
    elseif token > tokens.floor then
      tokens.floor = token
    end
  end
  tokens.counters, tokens.folded_us = recent, now_us
end
end

local Entries
do -- entries.lua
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
end

local OldClients
do -- old_clients.lua
-- luacheck: globals OldClients space
-- luacheck: read globals bit max now_us outlasting_ms wait_for_memory Entries Members
--
-- Serves the clients of 0.2.0, which know no rosters in an ordinary set. They count two votes together if each member's `peers` has the
-- other's process. They introduce a new process, which replaces the old one once all leases granted with that have ended. Until then, a
-- client that still reaches the old one objects. This file keeps those peers and the roster in step.
--
-- Such a client may count an old process's vote for a second after it was given up, so catching up is not safe beside it. Newer clients
-- mark their voter text. A server takes part in catching up, or runs unmarked batches, and lets the longest TTL pass in between.

OldClients = {}

local OBJECTION_US = 5000000 -- how long other processes cannot apply after an objection or an application
local CAUGHT_UP = 'a server has just caught up, so clients before 0.3.0 get no vote for up to 31 s: wait, or upgrade this client'

-- Replaces the process with the next one when it is due.
local function update_peer(peer, id)
  if not peer.next or now_us < peer.next_us then return end
  peer.process, peer.next = peer.next, nil
  local at = Entries.place_of(id)
  if space.roster and space.roster.entries[at] == Entries.NONE then Entries.set(at, peer.process .. ':0') end
end

-- Returns PROCESS:NEXT:MS for a reply. NEXT replaces PROCESS in MS milliseconds, and may be empty.
function OldClients.peer_text(peer, id)
  update_peer(peer, id)
  return peer.process .. ':' .. (peer.next or '') .. ':' .. (peer.next and math.ceil((peer.next_us - now_us) / 1000) or 0)
end

-- Shows the process of a new entry as one that has applied, and to which nobody can object.
function OldClients.tell(at, id, process)
  local peer = space.peers[id] or {process = process, addresses = {}}
  space.peers[id] = peer
  if peer.process == process then
    peer.next = nil
  else
    local over_us = peer.next == process and peer.next_us or (peer.claimed_us or 0) + space.ttl_ms * 1010
    peer.next_us = max(now_us, space.roster.outlasted_us[at], over_us)
    peer.process, peer.next, peer.claimed_us = Members.NOBODY, process, now_us
  end
end

-- Handles a client's report that this process acts as the member `id` at this address. The address is `-` if it may not be the member's.
function OldClients.introduce(id, process, address)
  local at = Entries.place_of(id)
  if not (at and space.roster) or space.failovers or id == space.id or Entries.is_barred(id, process) then return end
  if not space.peers[id] then
    space.peers[id] = {process = process, addresses = {}}
    Entries.set(at, process .. ':0')
  end
  local peer = space.peers[id]
  update_peer(peer, id)
  if process == peer.process then
    if peer.next then
      peer.next, peer.objected_us, space.view = nil, now_us, space.view + 1
      Entries.set(at, process .. ':0')
      space.roster.outlasted_us[at] = peer.outlasted_us or 0 -- the applicant has never counted
    end
    if address ~= '-' then Members.add_address(peer.addresses, address) end
  elseif process ~= peer.next and now_us - max(peer.objected_us or 0, peer.next and peer.claimed_us or 0) >= OBJECTION_US then
    -- Each change makes all clients introduce their processes again. OBJECTION_US limits how often, if they reach two new ones. A new
    -- applicant inherits the due time of one that has never counted. The last application counts too, so a replaced process cannot
    -- return at once.
    local over_us = max(space.voted_us, peer.claimed_us or 0) + space.ttl_ms * 1010
    peer.next_us = peer.next and Entries.process_of(space.roster.entries[at]) == Members.NOBODY and peer.next_us or max(now_us, over_us)
    if not peer.next then peer.outlasted_us = space.roster.outlasted_us[at] end
    peer.next, peer.claimed_us, space.view = process, now_us, space.view + 1
    Entries.set(at, Entries.NONE)
    Entries.outlast(at, space.counted_us + space.ttl_ms * 1020)
  end
end

-- Delays the votes of a process that the client does not count yet, unless it has already waited for every member's leases, or copied them.
function OldClients.hold(lasts_ms)
  local all = space.roster and 2 ^ #space.roster.entries - 1
  if all and bit.band(space.roster.heard, all) == all then return end
  wait_for_memory(lasts_ms, 'another server had its place, and may still vote')
end

-- Notes a batch with an unmarked voter text. Returns why it gets no vote, or false. It counts even then, so that pages stop.
function OldClients.admit_batch()
  space.unmarked_until_us = now_us + outlasting_ms(space.ttl_ms) * 1000
  return now_us < space.paged_until_us and CAUGHT_UP
end

function OldClients.shut_out()
  space.paged_until_us = now_us + outlasting_ms(space.ttl_ms) * 1000
end
end

local inspected_us, replication, trouble, is_promoted, has_replicated, history, is_cluster, CLUSTER, counts_evictions, counts_only_writes, INSPECTION_US, has_evicted, is_inspection_due, count_eavesdroppers, reason_of, check_write, may_lock_all, inspect
do -- inspection.lua
-- luacheck: globals inspected_us replication trouble is_promoted has_replicated history is_cluster CLUSTER counts_evictions
-- luacheck: globals counts_only_writes INSPECTION_US has_evicted is_inspection_due count_eavesdroppers reason_of check_write inspect
-- luacheck: globals may_lock_all promotion_id
-- luacheck: read globals call pcall_redis find match sub max now_us space spaces is_forbidden TTL_MS_MAX forget_spaces handle_loss EVICTED
-- luacheck: read globals sweep_share sweep_notes sweep_queues fold_counters set_budget collect_garbage
--
-- Checks whether this server is fit to vote. Its role, replicas and eviction policy can
-- change at any time, so INFO is read again once it is 0.1 s old.
--
-- While it may evict a lock of library 16, it also reads its count of evicted keys in every call. Nothing is evicted during a call.

inspected_us = -1
replication = false -- why this server may vote only in a set that is made for failovers, and what to change
trouble = false     -- the same, if it applies to the space of the current batch
local promotion = nil     -- changes whenever this server is promoted from replica to primary
is_promoted = false -- whether its data came from a replica, or may have
has_replicated = false -- whether this process has been a replica; one that has loaded a snapshot may only look promoted
history = nil       -- changes with each promotion too, and unlike `promotion` never changes back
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

local DEADLINES = {'quarantine_until_us', 'firm_until_us', 'doubt_us', 'voted_us', 'inherited_until_us', 'copying_until_us',
  'counted_us', 'keys_until_us', 'unmarked_until_us', 'paged_until_us'}

-- Adjusts deadlines after the clock was set back, so that no wait gets longer.
local function set_back(of, step_us)
  for _, field in ipairs(DEADLINES) do of[field] = max(0, of[field] - step_us) end
  for at, until_us in ipairs(of.roster and of.roster.outlasted_us or {}) do of.roster.outlasted_us[at] = max(0, until_us - step_us) end
  if of.lack then of.lack.turn_us, of.lack.ask_us = of.lack.turn_us - step_us, max(0, of.lack.ask_us - step_us) end
  for _, peer in pairs(of.peers) do
    for _, field in ipairs({'next_us', 'claimed_us', 'objected_us'}) do
      peer[field] = peer[field] and peer[field] - step_us
    end
  end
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

-- A vote writes no key, so these two check what a write would. Redis itself refuses a function without the flag no-writes on a replica,
-- with too few replicas, and with a full disk.
local may_run = redis.acl_check_cmd

function check_write(key)
  if may_run('SET', key, '') then return end
  error({err = 'NOPERM this user may not SET key ' .. key .. ': give it the rules of deploy/leasehold.acl'})
end

-- Returns whether this user may write any lock of the space, which is so if it may write the one without a name.
function may_lock_all(of)
  -- A primary that is cut off from its cluster may still allow reads. This write changes nothing, and fails there.
  if is_cluster then call('PEXPIRE', of.member, '1', 'GT') end
  return may_run('SET', of.lock, '')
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

local function inspect_evictions(info, limit)
  local evicted, policy = info_field(info, 'evicted_keys'), info_field(info, 'maxmemory_policy')
  local may_evict = limit > 0 and policy ~= 'noeviction'
  -- CONFIG RESETSTAT sets the count to zero, which may hide an eviction.
  local has_lost = evicted ~= evicted_keys and inspected_us >= 0 and (evicted ~= '0' or may_evict)
  evicted_keys, counts_evictions, counts_only_writes = evicted, false, may_evict and sub(policy, -4) == '-lrm'
  for _, of in pairs(spaces) do
    if has_lost then handle_loss(of, EVICTED) end
    counts_evictions = counts_evictions or may_evict and now_us < of.keys_until_us
  end
end

-- Frees a part of what has expired. A lock from before a step back of the clock ends after the longest TTL.
local function sweep(of, share)
  local latest_us = now_us + TTL_MS_MAX * 1000
  sweep_notes(of.locks, share, latest_us)
  sweep_notes(of.graces, share, latest_us)
  sweep_notes(of.released, share, latest_us)
  sweep_notes(of.revocations, share, math.huge)
  sweep_notes(of.jobs, share, math.huge)
  fold_counters(of.tokens)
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
  history = info_field(info, 'master_replid')
  local share = sweep_share(now_us - inspected_us)
  for _, of in pairs(spaces) do
    if now_us < inspected_us then set_back(of, inspected_us - now_us) end
    of.eavesdroppers, of.plain_until_us = nil, 0
    if next(of.spans) then of.spans = {} end
    sweep(of, share)
  end
  sweep_queues()
  collect_garbage()
  local limit = tonumber(info_field(info, 'maxmemory') or 0) or 0
  inspect_evictions(info, limit)
  set_budget(limit)
  replication, inspected_us = find_replication(info), now_us
end
end

local write_job, read_job
do -- jobs.lua
-- luacheck: globals write_job read_job space
-- luacheck: read globals call read_text format max now_us is_cluster note_on set_note drop_note left_ms_of has_room_for_jobs
--
-- Stores the records of scheduled jobs twice. The note in memory outlasts a loss of keys, and the key a restart of all servers. Clients
-- read a record's text from its key. A record for which the memory has no room has only its key.

local function write_key(key, text, end_us)
  call('SET', key, text, 'PXAT', format('%.0f', end_us / 1000))
end

-- Returns whether there was room.
local function note_job(key, text, end_us)
  drop_note(space.jobs, key)
  local has_room = has_room_for_jobs()
  if has_room then set_note(space.jobs, key, text, end_us) else space.uncopied_until_us = max(space.uncopied_until_us, end_us) end
  return has_room
end

-- Writes a record for ttl ms. Returns whether the memory had room for it.
function write_job(key, text, ttl)
  write_key(key, text, now_us + ttl * 1000)
  if note_job(key, text, now_us + ttl * 1000) then return true end
  space.uncopied_job_us = now_us
  if is_cluster then space.lost_job_us = now_us end -- nothing counts the keys that a migration takes
  return false
end

-- Returns a record's text and how many ms it lasts, or nothing. If key and note differ, the one that lasts longer replaces the other: no
-- start ends before an earlier one. A key that finds no room adds no doubt, because its loss is accounted for already.
function read_job(key)
  local text, end_us = note_on(space.jobs, key)
  local left_ms, found = text and left_ms_of(end_us) or 0, read_text(key)
  local found_ms = found ~= text and found and call('PTTL', key) or 0
  if found_ms > left_ms then
    note_job(key, found, now_us + found_ms * 1000)
    return found, found_ms
  end
  if left_ms == 0 then return end
  if found ~= text then write_key(key, text, end_us) end
  return text, left_ms
end
end

local old_key, adopt_keys, adopt_expected, adopt_counters
do -- old_keys.lua
-- luacheck: globals adopt_keys adopt_expected adopt_counters old_key space
-- luacheck: read globals call pcall_redis read_text match sub min max now_us note_on set_note
-- luacheck: read globals TOKEN_END MARK_STEP_US write_mark read_job start_quarantine
--
-- Library 16 kept locks, grace locks, revocations and counters in keys. A service's user may not scan, so an upgrade cannot find them.
-- Until `space.keys_until_us`, each operation therefore first moves the keys of its name into memory. By then, all others have expired.
-- Meanwhile, a loss of keys is a loss of votes: see handle_loss.

local STRIPES = 4096
local COUNTERS_LEN = 512 -- how many counters one command asks for

-- Returns the text and the end of such a key, or nothing.
function old_key(key)
  local text = now_us < space.keys_until_us and read_text(key)
  local left_ms = text and call('PTTL', key)
  if left_ms and left_ms >= 0 then return text, now_us + left_ms * 1000 end
end

-- Moves a key into a note, unless its text is not what that library wrote. Returns whether the note exists.
local function adopt(key, pattern, notes, name)
  local text, end_us = old_key(key)
  if text and match(text, pattern) then
    call('DEL', key)
    if not note_on(notes, name) then set_note(notes, name, text, end_us) end
  end
  return note_on(notes, name) ~= nil
end

local function adopt_lock(name)
  local lock = space.lock .. name
  return adopt(lock, '^%x+:%d+$', space.locks, lock)
end

local function adopt_grace(name)
  return adopt(space.grace .. name, '^%x+$', space.graces, space.lock .. name)
end

function adopt_keys(name, owner)
  adopt_lock(name)
  if now_us < space.graces.until_us then adopt_grace(name) end
  adopt(space.revoked .. owner, '', space.revocations, owner)
end

local function name_after(key, prefix)
  return sub(key, 1, #prefix) == prefix and sub(key, #prefix + 1)
end

-- In a cluster, a migration that is called off takes some keys away. So that library has noted until when each must exist.
function adopt_expected()
  for key, end_us in pairs(space.expected) do
    local lock, grace = name_after(key, space.lock), name_after(key, space.grace)
    -- The note may end a little later than its key.
    local is_there = now_us + 1000 >= end_us or lock and adopt_lock(lock) or grace and adopt_grace(grace)
      or name_after(key, space.last_start) and read_job(key)
    if not is_there then start_quarantine(space, space.ttl_ms, 'keys have vanished, as when the migration of its slot is called off') end
  end
  space.expected = {}
end

-- Replaces the counters in keys by the mark. They never expire, so they may also come with old data.
function adopt_counters()
  local tokens, found = space.tokens, {}
  for first = 0, STRIPES - 1, COUNTERS_LEN do
    local keys = {}
    for stripe = first, first + COUNTERS_LEN - 1 do keys[#keys + 1] = space.fence .. stripe end
    for index, key in ipairs(pcall_redis('EXISTS', unpack(keys)) ~= 0 and keys or {}) do
      local stripe, token = first + index - 1, tonumber(match(read_text(key) or '', '^%d+$') or '')
      if token then tokens.counters[stripe], found[#found + 1] = max(tokens.counters[stripe] or 0, min(token, TOKEN_END - 1)), key end
    end
  end
  local largest = tokens.floor
  for _, token in pairs(tokens.counters) do largest = max(largest, token) end
  if largest > tokens.mark + MARK_STEP_US then write_mark(largest) end
  if found[1] then call('DEL', unpack(found)) end
end
end

local is_settled, settle
do -- settle.lua
-- luacheck: globals is_settled settle space spaces
-- luacheck: read globals call pcall_redis find match sub read_clock is_forbidden now_us TTL_MS_MAX QUARANTINE_MS_MIN FAILOVERS
-- luacheck: read globals is_for_failovers promotion_id new_space read_record random_id clock_by_record write_record hold_votes start_quarantine
-- luacheck: read globals handle_loss quarantine_left_ms compare_mark inspected_us is_promoted has_replicated history is_cluster CLUSTER
-- luacheck: read globals counts_only_writes check_write may_lock_all adopt_counters adopt_expected
-- luacheck: read globals wait_for_memory quarantine_for_ms Entries Members
--
-- Compares a space's memory with its data. The server must have been inspected first.

-- Reads the record in the data. Returns false if there is none.
local function read_member(name)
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
  if is_cluster then may_lock_all(space) end -- fails if the cluster is down
  return found
end

-- Locks end by the record's clock, so it must be exact: a key that is copied with its remaining TTL expires a little later.
local function has_expiry_of_record()
  local before_us, by_record_us = now_us, clock_by_record()
  return before_us <= by_record_us and by_record_us <= read_clock()
end

-- While its slot migrates, a member can write no new key, and its record may be gone at any time. A quarantine tells that to clients and
-- health checks. Returns whether it migrates, which shows as an error for a key that is missing.
local function check_slot()
  local reply = is_cluster and pcall_redis('EXISTS', space.handover)
  if type(reply) ~= 'table' then return false end
  if is_forbidden(reply) then
    error({err = 'NOPERM this user may not run EXISTS, by which the server sees whether its slot migrates: allow +exists'})
  end
  if quarantine_left_ms() <= 1000 then
    hold_votes(space, QUARANTINE_MS_MIN, 'its slot is migrating; if that was interrupted, run `redis-cli --cluster fix`')
  end
  return true
end

-- Whether `settle` would find the data that the server voted with, and write nothing.
function is_settled(name)
  local found = read_member(name)
  if not found or found ~= space.record or not has_expiry_of_record() or space.may_have_counters then return false end
  check_slot()
  return true
end

-- Compares the record in memory with the one in the data. If they differ, votes may be lost, or old ones may be back: the record
-- gets a new witness, and a quarantine starts. Returns the reason, or nil if this is the data that the server voted with.
function settle(name)
  local found, reason = read_member(name), nil
  -- A user who may not write the record must not make the server give it up.
  if found ~= space.record then check_write(space.member) end
  -- The memory makes up for missing keys, but not for another process's votes. The missing record may have been that process's, if this
  -- server was a replica meanwhile, or if its slot was elsewhere. Whoever empties a server that is declared new ends that declaration.
  if not found and space.record and history and history == space.history and not (is_cluster or space.is_declared) then
    handle_loss(space, 'its data was deleted')
    space.witness = random_id()
    write_record()
  elseif not found or found ~= space.record then
    local loss = not found and space.record and 'its record was evicted or deleted'
    -- Nothing in INFO proves that a server with a new replication id was never a replica.
    if loss and history ~= (space.history or history) and not is_cluster then
      loss = loss .. ' while its replication id changed, as after a failover, or a backup by redis-cli --rdb'
    end
    -- While its slot was elsewhere, a member may have joined a set with a longer TTL. So it is like a replica with an old record.
    if loss and is_cluster and space.failovers then found = space.record end
    -- In a set for failovers, another process may have written the record, and knows better.
    if found and (space.failovers or find(found, 'members=' .. FAILOVERS, 1, true)) then space = new_space(name, space) end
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
      space.process, is_successor = space.process or Members.draw_process(), space.started == '1'
      Entries.start_roster()
      if is_successor then Entries.begin_copying() end
      -- A replica may have missed any number of later sets, also the one that is made for failovers.
      is_doubtful, space.is_promoted = is_promoted, is_promoted
    end
    -- A record of a set that had not started does not tell in which set the server has voted since.
    local ttl_ms = space.started == '1' and not is_doubtful and space.ttl_ms or TTL_MS_MAX
    -- A new process in a set for failovers votes only when it is confirmed, and waits from then: see roster.lua.
    local is_ordinary = not is_for_failovers(space.members)
    if not is_successor then
      start_quarantine(space, ttl_ms, reason, is_precaution)
    elseif is_ordinary then
      wait_for_memory(quarantine_for_ms(ttl_ms), reason)
    end
    -- Only a process that has been a replica since another one wrote the record has inherited it. Its primary may still vote.
    local written_after = is_doubtful and has_replicated and match(found or '', ' promotion=(%x+)')
    if written_after and written_after ~= promotion_id and is_successor and is_ordinary then
      space.inherited_until_us = space.quarantine_until_us
    end
    space.is_unknown, space.is_declared, space.noticed_us, space.may_have_counters = space.set == '-', false, now_us, true
    space.witness = random_id()
    write_record()
    spaces[name] = space
  elseif not has_expiry_of_record() then
    check_write(space.member)
    write_record() -- the text is right, but not its expiry: another library version wrote the record, or a person did
  end
  space.history = history
  -- Reading the record keeps the server from evicting it as unused, under most policies.
  if counts_only_writes and found == space.record then pcall_redis('SET', space.member, found, 'XX', 'KEEPTTL') end
  local is_migrating = check_slot()
  if not is_migrating and (space.may_have_counters or found ~= space.record) then compare_mark() end
  if not is_migrating and space.may_have_counters then
    adopt_expected()
    adopt_counters()
    space.may_have_counters = false
  end
  space.settled_us = inspected_us
  return reason
end
end

local GRANTED, RELEASED, HELD, MISSING, SUPERSEDED, QUARANTINED, TTL_TOO_LONG, REFUSED, WAITING, SEVERAL, SEALED, is_owned, token_of, hold, take, yes, as_holder, unless_revoked, extend, restore, advance_token, grace, validate
do -- locks.lua
-- luacheck: globals GRANTED RELEASED HELD MISSING SUPERSEDED QUARANTINED TTL_TOO_LONG REFUSED WAITING SEVERAL SEALED has_voted space
-- luacheck: globals is_owned token_of hold take yes as_holder unless_revoked extend restore advance_token grace validate
-- luacheck: read globals find sub byte format min max now_us quarantine_ms note_on set_note left_ms_of
-- luacheck: read globals PROPOSAL_SLACK_US TOKEN_END drawn_from raise_counter
--
-- Operations on a lock. Each returns a code and a value, and runs completely or not at all. A lock is a note with the text OWNER:TOKEN,
-- and a grace lock one with the text OWNER. Both have the key NAMESPACE:lock:NAME, which the fast path gets from its caller.
--
-- Copies from other members may give the two different owners. Either may hold the lease, so the name is disputed until one has gone.

-- Reply codes.
GRANTED, RELEASED, HELD, MISSING, SUPERSEDED, QUARANTINED, TTL_TOO_LONG, REFUSED, WAITING = 1, 2, 3, 4, 6, 7, 8, 9, 10

SEVERAL = '00000000000000000000000000000000' -- the owner of a grace lock that stands for the copies of several
-- The refusal to settle the token of a lock that is a copy, or that a new process may have copied. That process would miss the token.
SEALED = 'a member has got a new process since this lock was set'
local DISPUTED = 'it has copied the lock of another owner from another member'
local COLON = 58

function is_owned(held, owner)
  return find(held, owner, 1, true) == 1 and byte(held, 33) == COLON
end

function token_of(held)
  return sub(held, 34) + 0
end

-- Writes a lock for ttl ms. If it exists until end_us, it lasts at least that long: an earlier, longer promise still counts.
function hold(lock, holder, ttl, end_us)
  local span_us = ttl * 1000
  set_note(space.locks, lock, holder, max(now_us + span_us, end_us or 0))
  space.spans[ttl] = span_us
  has_voted[space.name] = true -- also in quarantine, where a restored lock shows that the set has voted
end

-- Acquires a lock that is free. Moves the proposed token to within PROPOSAL_SLACK_US of this server's clock, and above all that were
-- drawn from the stripe. Returns the token, or nil if none is left.
function take(lock, owner, proposal, stripe, ttl)
  local token = max(min(proposal + 0, now_us + PROPOSAL_SLACK_US), now_us - PROPOSAL_SLACK_US, drawn_from(tonumber(stripe)) + 1)
  if token >= TOKEN_END then return nil end
  raise_counter(tonumber(stripe), token)
  hold(lock, owner .. ':' .. (token == proposal + 0 and proposal or format('%.0f', token)), ttl)
  return token
end

-- Returns a positive reply. In quarantine, the operation has run, but the reply is not a vote.
function yes(token)
  if quarantine_ms > 0 then return QUARANTINED, quarantine_ms end
  return GRANTED, token
end

-- Refuses a holder's operation while the name is disputed. HELD would end the lease, so it needs proof that the caller's lock is not
-- among those that are still to be copied.
function as_holder(operation)
  return function(name, ...)
    local graced = note_on(space.graces, space.lock .. name)
    local held = graced and note_on(space.locks, space.lock .. name)
    if graced == SEVERAL or held and not is_owned(held, graced) then return REFUSED, DISPUTED end
    local code, value = operation(name, ...)
    if code == HELD and quarantine_ms > 0 and space.has_copies then return QUARANTINED, quarantine_ms end
    return code, value
  end
end

-- Refuses the operation if an operator has revoked the owner's lease. The lock stays until it expires or is released, so exclusion holds.
function unless_revoked(operation)
  return function(name, owner, ...)
    local reason = note_on(space.revocations, owner)
    if reason then return REFUSED, 'REVOKED ' .. reason end
    return operation(name, owner, ...)
  end
end

-- fast_path.lua has a shortcut for this: change both.
function extend(name, owner, token, stripe, ttl)
  if tonumber(ttl) > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local lock = space.lock .. name
  local held, end_us = note_on(space.locks, lock)
  if not held then return MISSING, 0 end
  if not is_owned(held, owner) then return HELD, left_ms_of(end_us) end
  raise_counter(tonumber(stripe), tonumber(token))
  hold(lock, held, ttl, end_us)
  return yes(tonumber(token))
end

-- Sets the lock again if it is missing, and extends it otherwise.
function restore(name, owner, token, stripe, ttl)
  if tonumber(ttl) > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local lock = space.lock .. name
  local graced, grace_us = note_on(space.graces, lock)
  if graced and graced ~= owner then return HELD, left_ms_of(grace_us) end
  if note_on(space.locks, lock) then return extend(name, owner, token, stripe, ttl) end
  raise_counter(tonumber(stripe), tonumber(token))
  hold(lock, owner .. ':' .. token, ttl)
  return yes(tonumber(token))
end

-- Writes a larger token into the owner's lock.
function advance_token(name, owner, token, stripe)
  local lock = space.lock .. name
  local held, end_us = note_on(space.locks, lock)
  if not held then return MISSING, 0 end
  if not is_owned(held, owner) then return HELD, left_ms_of(end_us) end
  if token_of(held) > tonumber(token) then return SUPERSEDED, 0 end -- the lock expired and was acquired again
  if token_of(held) <= space.tokens.sealed then return REFUSED, SEALED end
  raise_counter(tonumber(stripe), tonumber(token))
  set_note(space.locks, lock, owner .. ':' .. token, end_us)
  return yes(tonumber(token))
end

-- Sets a grace lock, unless another owner has the lock or a grace lock.
function grace(name, owner, ttl)
  if tonumber(ttl) > space.ttl_ms then return TTL_TOO_LONG, space.ttl_ms end
  local lock = space.lock .. name
  local held, end_us = note_on(space.locks, lock)
  if held and not is_owned(held, owner) then return HELD, left_ms_of(end_us) end
  local graced, grace_us = note_on(space.graces, lock)
  if graced and graced ~= owner then return HELD, left_ms_of(grace_us) end
  set_note(space.graces, lock, owner, max(now_us + ttl * 1000, grace_us or 0))
  -- In quarantine, a grace lock does not show that the set has voted: `leasehold doctor` writes one as a trial.
  if quarantine_ms == 0 then has_voted[space.name] = true end
  return yes(0)
end

function validate(name, owner)
  local lock = space.lock .. name
  local held, end_us = note_on(space.locks, lock)
  if held and is_owned(held, owner) then return yes(token_of(held)) end
  local graced, grace_us = note_on(space.graces, lock)
  if graced == owner then return yes(0) end
  if not (held or graced) then return MISSING, 0 end
  return HELD, left_ms_of(end_us or grace_us)
end
end

local lost_jobs_us, last_start, record_start
do -- schedule.lua
-- luacheck: globals lost_jobs_us last_start record_start
-- luacheck: read globals max now_us quarantine_ms space note_on left_ms_of has_evicted handle_loss EVICTED read_job write_job is_owned yes
-- luacheck: read globals GRANTED HELD MISSING QUARANTINED
--
-- Scheduled jobs. The record of a start is separate from the lock and outlives it, so that the next host does not start the job again.

-- Returns the time after which this server has forgotten no record.
function lost_jobs_us()
  if space.lost_job_us < space.uncopied_job_us and has_evicted() then handle_loss(space, EVICTED) end
  return max(space.firm_until_us, space.doubt_us, space.lost_job_us)
end

-- Returns how long the job may not start again, in ms. Without a record it may start, unless this server may have lost data within the period.
function last_start(name, _, period)
  local text, left_ms = read_job(space.last_start .. name)
  if text then return HELD, left_ms end
  if quarantine_ms > 0 or now_us - lost_jobs_us() < tonumber(period) * 1000 then return QUARANTINED, 0 end
  return GRANTED, 0
end

-- Records that the job starts now. Only the holder of the lock may do so. The value is 1 if the memory had no room for the start.
-- The text tells the record's age, should the client's mark not arrive.
function record_start(name, owner, period)
  local held, end_us = note_on(space.locks, space.lock .. name)
  if not held then return MISSING, 0 end
  if not is_owned(held, owner) then return HELD, left_ms_of(end_us) end
  return yes(write_job(space.last_start .. name, owner .. ' lifetime=' .. period, period) and 0 or 1)
end
end

do -- the operations, whose names no later file needs

local restore_or_claim, place_of, tend_queue, enqueue, keep_place, hand_over, leave_queue
do -- queue.lua
-- luacheck: globals restore_or_claim place_of enqueue keep_place hand_over leave_queue tend_queue space
-- luacheck: read globals call pcall_redis min max floor text_of now_us quarantine_ms trouble is_cluster count_eavesdroppers
-- luacheck: read globals GRANTED HELD MISSING WAITING take restore has_room_for_queues note_on left_ms_of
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
local FAR = 1048576 -- added to the number of waiters ahead.
local DEAF_US = 150000 -- a waiter that has got the lock from another server asks again within this time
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
  local held, end_us = note_on(space.locks, space.lock .. name)
  if not (held and waiter and waiter.is_far and waiter.owner == owner) then return MISSING, 0 end
  waiter.until_us = now_us + 8 * pace_us(waiter)
  return waiting(FAR + rank_of(queue, waiter.place, owner) - 1, left_ms_of(end_us))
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
--
-- The same holds for a waiter that does not listen, if the `giver` of the lock has just joined the queue again, as in a tie. That waiter
-- may have the lock on another server, and the giver would get this one back for ever.
function hand_over(name, queue, asker, place, giver)
  if quarantine_ms > 0 or trouble then return nil end -- a grant would be a vote
  if note_on(space.graces, space.lock .. name) then return nil end
  if not asker and grant_claim(name, queue) then return nil end
  local own, rank = asker and queue.of[asker], 1
  while queue[rank] do
    local waiter = queue[rank]
    if waiter == own then remove_waiter(queue, rank) end
    if waiter == own or place and place <= waiter.place then return nil end
    if now_us < waiter.fresh_until_us then
      local is_granted, again = grant_to(name, waiter), giver and queue.of[giver]
      if not is_granted and again and again ~= waiter and again.fresh_until_us == now_us + 2 * pace_us(again) then
        queue.kept_until_us = now_us + DEAF_US
      end
      if not is_granted and now_us < queue.kept_until_us then return (queue.kept_until_us - now_us) / 1000 end
      remove_waiter(queue, rank)
      if is_granted then return waiter.given_ms end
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
-- luacheck: globals acquire release
-- luacheck: read globals space now_us quarantine_ms note_on set_note drop_note left_ms_of why_full is_owned token_of hold take
-- luacheck: read globals GRANTED RELEASED HELD MISSING QUARANTINED TTL_TOO_LONG REFUSED SEALED
-- luacheck: read globals client_of queue_of place_of hand_over tend_queue enqueue leave_queue Entries
--
-- Acquire and release, for locks that may have a wait queue. fast_path.lua has a shortcut for each: change both.

-- Returns for how many ms a grace lock or an earlier waiter keeps the owner from the lock, or nil.
local function blocked_ms(name, lock, owner, proposal, ticket)
  local graced, grace_us = note_on(space.graces, lock)
  if graced and graced ~= owner then return left_ms_of(grace_us) end
  local queue = queue_of(name)
  if not queue or note_on(space.locks, lock) then return nil end
  local left_ms = hand_over(name, queue, client_of(owner), place_of(proposal, ticket))
  tend_queue(name, queue)
  return left_ms
end

-- With a ticket, the caller joins the wait queue if it does not get the lock.
function acquire(name, owner, proposal, stripe, ttl, ticket)
  if ttl - space.ttl_ms > 0 then return TTL_TOO_LONG, space.ttl_ms end
  if quarantine_ms > 0 then return QUARANTINED, quarantine_ms end

  local lock = space.lock .. name
  local left_ms = blocked_ms(name, lock, owner, proposal, ticket)
  if not left_ms then
    local held, end_us = note_on(space.locks, lock)
    if not held then
      if why_full() then return REFUSED, why_full() end
      local token = take(lock, owner, proposal, stripe, ttl)
      if token then return GRANTED, token end
      return REFUSED, 'it has run out of tokens for this name'
    end
    if is_owned(held, owner) then
      if token_of(held) <= space.tokens.sealed then return REFUSED, SEALED end
      -- A waiter counts its lease from this request, so the lock must last a full TTL from now.
      if ticket then hold(lock, held, ttl, end_us) end
      return GRANTED, token_of(held)
    end
    left_ms = left_ms_of(end_us)
  end

  if not ticket then return HELD, left_ms end
  return enqueue(name, owner, proposal, stripe, ttl, ticket, left_ms)
end

-- Deletes the owner's lock and grace lock, and grants the lock to the first waiter.
function release(name, owner)
  local lock = space.lock .. name
  -- A page that is on its way must not bring the lock back.
  if now_us <= space.copying_until_us then set_note(space.released, owner, '', now_us + Entries.LATE_US) end
  local is_own_grace = note_on(space.graces, lock) == owner
  if is_own_grace then drop_note(space.graces, lock) end
  local held, end_us = note_on(space.locks, lock)
  local is_own = held and is_owned(held, owner)
  if is_own then drop_note(space.locks, lock) end
  local queue = queue_of(name)
  if queue then
    leave_queue(queue, owner)
    -- A release that freed nothing must not grant the lock to a waiter.
    if is_own or is_own_grace and not held then hand_over(name, queue, nil, nil, client_of(owner)) end
    tend_queue(name, queue)
  end
  if is_own or is_own_grace then return RELEASED, 0 end
  if not held then return MISSING, 0 end
  return HELD, left_ms_of(end_us)
end
end

local LENGTHS, run_operation, at, is_plain, is_restricted, begin, begin_votes
do -- batch.lua
-- luacheck: globals functions LENGTHS run_operation at begin begin_votes is_plain is_restricted space now_us quarantine_ms trouble
-- luacheck: read globals spaces read_clock clock_by_record quarantine_left_ms replication inspected_us is_inspection_due inspect settle
-- luacheck: read globals check_write may_lock_all reason_of adopt_keys REFUSED as_holder unless_revoked acquire release extend
-- luacheck: read globals restore_or_claim advance_token INSPECTION_US counts_evictions grace validate keep_place
-- luacheck: read globals last_start record_start OldClients
--
-- lh_run SPACE VOTER, followed by operations. VOTER, from lh_join, is the member that the caller expects this server to be, with a + after it.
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
--   m NAME OWNER PERIOD                       last start
--   t NAME OWNER PERIOD                       record start
-- Returns {clock in us, code, value, code, value, ...}, or {-1, reason} if nothing ran: the caller must look at this server again with lh_join.

local operations = {
  a = function(name, owner, proposal, stripe, ttl) return acquire(name, owner, proposal, stripe, ttl) end,
  w = function(name, owner, proposal, stripe, ttl) return acquire(name, owner, proposal, stripe, ttl, proposal) end,
  q = acquire, k = keep_place, e = unless_revoked(as_holder(extend)), h = unless_revoked(as_holder(restore_or_claim)), r = advance_token,
  s = unless_revoked(as_holder(grace)), v = validate, x = release, m = last_start, t = as_holder(record_start),
}
-- The number of arguments of each operation, including its letter.
LENGTHS = {a = 6, w = 6, q = 7, k = 3, e = 6, h = 6, r = 5, s = 4, v = 3, x = 3, m = 4, t = 4}
-- Operations that may use more memory: refused while the server is out of memory.
local GROWS = {a = true, w = true, q = true, h = true, s = true, t = true}

is_plain = false      -- whether the current batch may take the fast path
is_restricted = false -- whether its user may lack the right to write some locks

function run_operation(letter, name, owner, third, fourth, fifth, sixth)
  if trouble and letter ~= 'x' then return REFUSED, trouble end
  if is_restricted then check_write(space.lock .. name) end
  if now_us < space.keys_until_us then adopt_keys(name, owner) end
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

-- Prepares a call on a space. Returns the reason for a quarantine that has just begun, or nil.
function begin(name)
  space = spaces[name]
  if space then now_us = clock_by_record() end
  local is_due = not space or is_inspection_due()
  if not is_due and space.settled_us == inspected_us then return nil end
  read_clock()
  if is_due then inspect() end
  return settle(name)
end

-- Prepares a batch, for a caller that expects this voter. Returns the reason why nothing may run, or nil.
function begin_votes(name, voter)
  local reason = begin(name)
  if reason then return reason end
  if voter ~= space.marked and voter ~= space.voter then return 'it does not vote as this member of this set' end
  is_restricted = not may_lock_all(space)
  space.voted_us, quarantine_ms = now_us, quarantine_left_ms()
  if quarantine_ms == 0 then space.counted_us = now_us end
  trouble = replication and not space.failovers and replication
  local is_calm = quarantine_ms == 0 and not trouble and now_us >= space.keys_until_us
  trouble = voter == space.voter and OldClients.admit_batch() or trouble
  is_plain = is_calm and not is_restricted and not trouble
  space.plain_until_us = is_calm and not counts_evictions and inspected_us + INSPECTION_US or 0
end

local function run(arguments, is_out_of_memory)
  local refusal = begin_votes(arguments[1], arguments[2])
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

local space_of, begin_for, acquire_fast, extend_fast, release_fast, acquire_by_keys, extend_by_keys, release_by_keys
do -- fast_path.lua
-- luacheck: globals space_of begin_for acquire_fast extend_fast release_fast acquire_by_keys extend_by_keys release_by_keys
-- luacheck: globals callers space now_us quarantine_ms trouble is_plain is_restricted
-- luacheck: read globals call match find sub spaces inspected_us may_lock_all begin_votes
-- luacheck: read globals byte note_on shard_of count_notes has_room_for_batch PROPOSAL_SLACK_US MARK_STEP_US run_operation
--
-- Most operations acquire a free lock, extend one, or release one that nobody waits for. Their callers pass complete keys and texts, so that
-- Lua need not build them. Each shortcut runs adjacent operations of one kind, and returns how many it has done exactly as asked. The
-- general path decides the next one, so the result is always the same. Every step of Lua counts, so they use the shards of notes.lua.
--
-- CALLER is SPACE and VOTER, separated by a space character. LOCK is NAMESPACE:lock:NAME, and FENCE is NAMESPACE:fence:STRIPE. HOLDER is
-- OWNER:PROPOSAL, and OWNER: ends with its colon. The first operation's LOCK is arguments[at], and its letter is at `index` in `letters`.

local ACQUIRE, WAIT, RELEASE, EXTEND = byte('AWXY', 1, 4)

-- Returns the space that a caller names, or nil if this server is not the voter that the caller expects. Later calls find it in `callers`.
function space_of(caller)
  local name, voter = match(caller, '^(%S+) (.*)$')
  local of = spaces[name]
  if not of or of.marked ~= voter then return nil end
  callers[caller] = of
  return of
end

-- The same as `begin_votes`, in fewer steps while no inspection is due and the server votes.
function begin_for(caller)
  local of = callers[caller] or space_of(caller)
  if not of then return begin_votes(match(caller, '^(%S+) (.*)$')) end
  local time_us = (of.expires_ms - call('PTTL', of.member)) * 1000 -- the same as clock_by_record
  if time_us < inspected_us or time_us >= of.plain_until_us or not may_lock_all(of) then return begin_votes(of.name, of.marked) end
  space, now_us, of.voted_us, of.counted_us = of, time_us, time_us, time_us
  quarantine_ms, trouble, is_plain, is_restricted = 0, false, true, false
end

local function has_queue_or_grace(of, lock)
  return of.queued[sub(lock, #of.lock + 1)] or of.graces.len > 0 and note_on(of.graces, lock)
end

-- A TTL in `spans` has passed the general path: the set allows it, and the space is known to have voted.
function acquire_fast(arguments, at, ttl, letters, index)
  local of = space
  local locks, tokens, span_us = of.locks, of.tokens, of.spans[ttl]
  if not (span_us and is_plain and has_room_for_batch()) then return 0 end
  local counters, above, up_to = tokens.counters, now_us - PROPOSAL_SLACK_US, now_us + PROPOSAL_SLACK_US
  local floor, unmarked, stripe_at = tokens.floor, tokens.mark + MARK_STEP_US, #of.fence + 1
  local is_spread, has_others, end_us, count, key_bytes = locks.is_spread, of.queued_len + of.graces.len > 0, now_us + span_us, 0, 0
  local texts, ends = locks.texts[1], locks.ends[1]
  repeat
    local lock, holder = arguments[at], arguments[at + 1]
    local token, stripe = sub(holder, 34) + 0, sub(arguments[at + 2], stripe_at) + 0
    if is_spread then texts, ends = shard_of(locks, lock) end
    if ends[lock] or token <= above or token > up_to or token <= floor or token > unmarked or token <= (counters[stripe] or 0)
      or has_others and has_queue_or_grace(of, lock) then break end
    counters[stripe], texts[lock], ends[lock] = token, holder, end_us
    at, count, key_bytes = at + 3, count + 1, key_bytes + #lock
    local letter = letters and byte(letters, index + count)
  until letter ~= ACQUIRE and letter ~= WAIT
  if count > 0 then count_notes(locks, count, key_bytes, end_us) end
  return count
end

-- HOLDER has the lease's token, which was drawn from its stripe when the lock got it.
function extend_fast(arguments, at, ttl, letters, index)
  local locks, revocations, span_us = space.locks, space.revocations, space.spans[ttl]
  if not (span_us and is_plain) then return 0 end
  local is_spread, has_revocations, later_us, count = locks.is_spread, revocations.len > 0, now_us + span_us, 0
  local graces = space.graces.len > 0 and space.graces
  local texts, ends = locks.texts[1], locks.ends[1]
  repeat
    local lock, holder = arguments[at], arguments[at + 1]
    if is_spread then texts, ends = shard_of(locks, lock) end
    local end_us = ends[lock]
    if texts[lock] ~= holder or end_us < now_us or has_revocations and note_on(revocations, sub(holder, 1, 32))
      or graces and note_on(graces, lock) then break end
    if later_us > end_us then ends[lock] = later_us end
    at, count = at + 3, count + 1
  until byte(letters, index + count) ~= EXTEND
  if count > 0 then count_notes(locks, 0, 0, later_us) end
  return count
end

function release_fast(of, arguments, at, letters, index)
  if now_us < of.keys_until_us or now_us <= of.copying_until_us then return 0 end
  local locks, has_others, count, key_bytes = of.locks, of.queued_len + of.graces.len > 0, 0, 0
  local is_spread, texts, ends = locks.is_spread, locks.texts[1], locks.ends[1]
  repeat
    local lock = arguments[at]
    if is_spread then texts, ends = shard_of(locks, lock) end
    if (ends[lock] or 0) < now_us or find(texts[lock], arguments[at + 1], 1, true) ~= 1
      or has_others and has_queue_or_grace(of, lock) then break end
    texts[lock], ends[lock] = nil, nil
    at, count, key_bytes = at + 2, count + 1, key_bytes + #lock
  until not letters or byte(letters, index + count) ~= RELEASE
  if count > 0 then count_notes(locks, -count, -key_bytes) end
  return count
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
-- luacheck: globals functions now_us
-- luacheck: read globals callers inspected_us may_lock_all reason_of GRANTED RELEASED REFUSED sub
-- luacheck: read globals space_of begin_for acquire_fast release_fast acquire_by_keys release_by_keys
--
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

function functions.lh_acquire(arguments)
  local refusal = begin_for(arguments[1])
  if refusal then return {-1, refusal} end
  if acquire_fast(arguments, 2, arguments[5]) == 1 then return now_us end
  local reply = run_one(acquire_by_keys, unpack(arguments, 2, 6))
  return reply[2] == GRANTED and reply[3] == sub(arguments[3], 34) + 0 and now_us or reply
end

-- The fast path reads neither the clock nor the record: the owner's lock may be deleted whatever data the server has, and even if it has
-- expired since the last inspection.
function functions.lh_release(arguments)
  local caller = arguments[1]
  local of = callers[caller] or space_of(caller)
  if of and may_lock_all(of) then
    now_us = inspected_us
    if release_fast(of, arguments, 2) == 1 then return 0 end
  end
  local refusal = begin_for(caller)
  if refusal then return {-1, refusal} end
  local reply = run_one(release_by_keys, arguments[2], arguments[3])
  return reply[2] == RELEASED and 0 or reply
end
end

do -- fast_batch.lua
-- luacheck: globals functions at
-- luacheck: read globals byte sub now_us space reason_of GRANTED RELEASED REFUSED LENGTHS run_operation begin_for is_restricted
-- luacheck: read globals acquire_fast extend_fast release_fast acquire_by_keys extend_by_keys release_by_keys
--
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

local function answer(number, code, value)
  reply = reply or {now_us}
  reply[2 * number], reply[2 * number + 1] = code, value
end

local function run_general(arguments, letter)
  if letter == RELEASE then return release_by_keys(arguments[at], arguments[at + 1]) end
  if letter == WITH_TERMS then return acquire_by_keys(unpack(arguments, at, at + 4)) end
  if letter == EXTEND then return extend_by_keys(arguments[at], arguments[at + 1], arguments[at + 2], arguments[3]) end
  if letter > EXTEND then return run_operation(string.char(letter), unpack(arguments, at, at + 5)) end
  return acquire_by_keys(arguments[at], arguments[at + 1], arguments[at + 2], arguments[3], letter == ACQUIRE and '0')
end

-- Runs operations up to the last one, or until one raises an error.
local function run_fast_on(arguments, letters)
  local len, ttl = #letters, arguments[3]
  while index <= len do
    local letter, from, count = byte(letters, index), at, 0
    if letter == EXTEND then
      count = extend_fast(arguments, from, ttl, letters, index)
    elseif letter == RELEASE then
      count = is_restricted and 0 or release_fast(space, arguments, from, letters, index)
    elseif letter == WITH_TERMS then
      count = acquire_fast(arguments, from, arguments[from + 3])
    elseif letter < RELEASE then
      count = acquire_fast(arguments, from, ttl, letters, index)
    end
    if count == 0 then
      local code, value = run_general(arguments, letter)
      local is_as_asked = letter <= EXTEND and (code == RELEASED or code == GRANTED and value == sub(arguments[from + 1], 34) + 0)
      if not is_as_asked then answer(index, code, value) end
      count = 1
    end
    at, index = from + count * WIDTHS[letter], index + count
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
-- luacheck: globals functions has_voted
-- luacheck: read globals find sub now_us space begin check_write set_note write_job
--
-- lh_write SPACE KEY TEXT MS: writes a job's record NAMESPACE:started:NAME, or the revocation NAMESPACE:revoked:OWNER.

function functions.lh_write(arguments)
  local name, key, text, ttl = unpack(arguments)
  begin(name) -- it is no vote, so any member may run it
  check_write(key)
  if find(key, space.revoked, 1, true) == 1 then
    set_note(space.revocations, sub(key, #space.revoked + 1), text, now_us + ttl * 1000)
  elseif find(key, space.last_start, 1, true) == 1 then
    write_job(key, text, ttl)
  else
    error({err = 'ERR expected the key of a job or a revocation'})
  end
  has_voted[name] = true -- its set has
  return 0
end
end

do -- carry.lua
-- luacheck: globals functions has_voted
-- luacheck: read globals begin call read_text find now_us space read_job lost_jobs_us
--
-- lh_carry SPACE, followed by KEY TEXT UNTIL_MS for some records of jobs. An operator's command copies them from other members.
--
-- It writes each key that is missing, to expire at that time of this server's clock. So a time of 0 only reads the key. Reading also
-- brings a start from the data into memory. Returns {clock in us, the time after which this server has forgotten no record, ...} with
-- the PTTL and the text of each key.

-- A job's last run is only a key, because no start depends on it.
local function read_record(key)
  if find(key, space.last_start, 1, true) == 1 then return read_job(key) end
  local left_ms = call('PTTL', key)
  if left_ms > 0 then return read_text(key), left_ms end
end

function functions.lh_carry(arguments)
  begin(arguments[1]) -- it is no vote, so a member that a move has left out may run it too
  local reply = {now_us, lost_jobs_us()}
  for at = 2, #arguments - 2, 3 do
    local key, text, until_ms = unpack(arguments, at, at + 2)
    local found, left_ms = read_record(key)
    if not found and until_ms * 1000 > now_us then
      call('SET', key, text, 'NX', 'PXAT', until_ms)
      has_voted[arguments[1]] = true -- as in lh_write
      found, left_ms = read_record(key)
    end
    reply[#reply + 1] = found and left_ms or 0
    reply[#reply + 1] = found or ''
  end
  return reply
end
end
end

local propose, vacate, locate, votes_left_ms, confirm, roster_text
do -- roster.lua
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
end

local read_page
do -- pages.lua
-- luacheck: globals read_page space
-- luacheck: read globals call read_text sub floor max now_us left_ms_of visit_page lost_jobs_us token_of may_lock_all OldClients
--
-- Lists all that this member answers for, so that a new process can copy it: see catch_up.lua. A page has four fields for each note:
--   l LOCK   OWNER:TOKEN  MS    a lock, or a grace lock, whose token is 0
--   v OWNER  REASON       MS    a revocation
--   j NAME   TEXT         MS    a job's last start
--   r NAME   TEXT         MS    its last run
--
-- LOCK is the whole key, because each string that Lua builds costs more than all else here. In a cluster, the members' keys begin
-- differently, so the client exchanges that beginning.
--
-- It leaves out the locks that were granted after the roster's last change. Those count with no predecessor, and most end so soon that
-- their releases would not reach the new process.

local PAGE_LEN = 400 -- a page ends with the shard in which it has read this many notes
local KIND_STEP = 1000 -- a cursor is a shard, plus this for each earlier kind of notes

local page, filled

local function add(kind, name, text, left_ms)
  page[filled + 1], page[filled + 2], page[filled + 3], page[filled + 4], filled = kind, name, text, left_ms, filled + 4
end

local KINDS = {
  {'locks', function(lock, held, end_us)
    if token_of(held) <= space.tokens.sealed then add('l', lock, held, left_ms_of(end_us)) end
  end},
  {'graces', function(lock, owner, end_us) add('l', lock, owner .. ':0', left_ms_of(end_us)) end},
  {'revocations', function(owner, reason, end_us) add('v', owner, reason, left_ms_of(end_us)) end},
  {'jobs', function(key, text, end_us)
    local name = sub(key, #space.last_start + 1)
    add('j', name, text, left_ms_of(end_us))
    local run = read_text(space.last_run .. name)
    if run then add('r', name, run, max(call('PTTL', space.last_run .. name), 0)) end
  end},
}

-- Returns {'page', next cursor, sealed token, ms since its memory has every record of a job, length of a LOCK before the name, notes...},
-- or nil if this process serves no page.
function read_page(cursor)
  local roster = space.roster
  if not (roster and roster.is_confirmed and may_lock_all(space)) or now_us < space.unmarked_until_us then return nil end
  OldClients.shut_out()
  page = {'page', 0, space.tokens.sealed, floor((now_us - max(lost_jobs_us(), space.uncopied_job_us)) / 1000), #space.lock}
  filled = #page
  local kind, shard, room = floor(cursor / KIND_STEP) + 1, cursor % KIND_STEP, PAGE_LEN
  while KINDS[kind] and room > 0 do
    local read
    shard, read = visit_page(space[KINDS[kind][1]], shard, room, KINDS[kind][2])
    kind, room = shard == 0 and kind + 1 or kind, room - read
  end
  local done = page
  done[2], page = (kind - 1) * KIND_STEP + shard, nil
  return done
end
end

local take_turn, write_page, lack_text
do -- catch_up.lua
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
end

do -- the requests about membership, whose names no later file needs

local find_other_sets
do -- other_sets.lua
-- luacheck: globals find_other_sets
-- luacheck: read globals call pcall_redis find match gmatch concat space spaces is_cluster
--
-- A client that finds no set may have a wrong database number or namespace. A set that it created there would grant the same leases.

local OTHER_SETS_MAX = 3
local DATABASE_MAX = 255 -- the last one that a client can name

-- Returns the lowest other database in which this namespace has a set, even one that has not started. The memory knows a set whose key
-- is gone, and only the key tells of one that nobody has used since a restart.
local function find_database(namespace)
  local lowest = DATABASE_MAX + 1
  for name, of in pairs(spaces) do
    if of ~= space and of.set ~= '-' and name == namespace .. '@' .. of.database then lowest = math.min(lowest, tonumber(of.database)) end
  end
  for database in gmatch(is_cluster and '' or call('INFO', 'keyspace'), 'db(%d+):') do
    local is_unseen = tonumber(database) < lowest and not spaces[namespace .. '@' .. database]
    -- A user may be limited to some databases, and an application may have another kind of key by that name.
    local record = is_unseen and not pcall_redis('SELECT', database).err and pcall_redis('GET', space.member)
    if type(record) == 'string' and find(record, '^v=4 witness=%x+ id=%x+ set=%x') then lowest = tonumber(database) end
  end
  call('SELECT', space.database)
  return lowest <= DATABASE_MAX and lowest or nil
end

-- Returns a few other spaces with a set if this one has none, and the database that find_database finds, or -1.
function find_other_sets()
  if space.voter then return '', -1 end
  local namespace = match(space.name, '^(.+)@')
  local database = find_database(namespace)
  if space.set ~= '-' then return '', database or -1 end
  local twin = database and namespace .. '@' .. database
  local names = {twin}
  for name, of in pairs(spaces) do
    if #names == OTHER_SETS_MAX then break end
    if of.voter and name ~= twin and redis.acl_check_cmd('GET', of.member) then names[#names + 1] = name end
  end
  table.sort(names)
  return concat(names, ' '), database or -1
end
end

do -- join.lua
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
end
end

do -- show.lua
-- luacheck: globals functions space
-- luacheck: read globals call read_clock read_text find sub now_us spaces new_space note_on left_ms_of visit_page old_key client_of count_waiters
--
-- Functions that only read, for operators.

local NAMES_MAX = 256
local PAGE_LEN = 2048 -- a page ends with the shard in which it has read this many notes

local function may_read(key)
  return redis.acl_check_cmd('GET', key)
end

local function check_read(key)
  if not may_read(key) then error({err = 'NOPERM this user may not read key ' .. key .. ': give it the rules of deploy/leasehold.acl'}) end
end

local function begin_reading(name)
  read_clock()
  space = spaces[name] or new_space(name)
  call('SELECT', space.database)
  check_read(space.member)
end

-- Returns the text of a note and how many ms it lasts, or -2 like PTTL. `key` is where library 16 kept it.
local function read(notes, name, key)
  local text, end_us = note_on(notes, name)
  if not text then text, end_us = old_key(key) end
  return text or '', text and left_ms_of(end_us) or -2
end

-- lh_show SPACE NAME...: returns {clock in us, ...} with seven fields for each name: lock, its ms, grace lock, its ms, number of waiters,
-- why the lease was revoked, and who the client is. Strings may be empty.
function functions.lh_show(arguments)
  begin_reading(arguments[1])
  if #arguments > NAMES_MAX + 1 then error({err = 'ERR too many names'}) end
  local reply, may_read_all = {now_us}, may_read(space.lock)
  for at = 2, #arguments do
    local name = arguments[at]
    if not may_read_all then check_read(space.lock .. name) end
    local lock, lock_ms = read(space.locks, space.lock .. name, space.lock .. name)
    local grace, grace_ms = read(space.graces, space.lock .. name, space.grace .. name)
    local owner = sub(lock ~= '' and lock or grace, 1, 32)
    local revocation = owner ~= '' and read(space.revocations, owner, space.revoked .. owner)
    local client = owner ~= '' and read_text(space.client .. client_of(owner))
    local parts = {lock, lock_ms, grace, grace_ms, count_waiters(name), revocation or '', client or ''}
    for _, part in ipairs(parts) do reply[#reply + 1] = part end
  end
  return reply
end

-- lh_copies SPACE CURSOR PREFIX: like SCAN, for this space's locks, grace locks or jobs in memory. PREFIX is NAMESPACE:lock:,
-- NAMESPACE:grace: or NAMESPACE:started:, and may go on with the beginning of a name.
function functions.lh_copies(arguments)
  begin_reading(arguments[1])
  local prefix, keys = arguments[3], {}
  check_read(prefix) -- a list without the names that this user may not read would pass for complete
  for kind, notes in pairs({[space.lock] = space.locks, [space.grace] = space.graces, [space.last_start] = space.jobs}) do
    if find(prefix, kind, 1, true) == 1 then
      local cursor = visit_page(notes, tonumber(arguments[2]), PAGE_LEN, function(stored)
        local key = notes == space.graces and kind .. sub(stored, #space.lock + 1) or stored
        if find(key, prefix, 1, true) == 1 then keys[#keys + 1] = key end
      end)
      return {tostring(cursor), keys}
    end
  end
  return {'0', keys}
end

-- lh_spaces PREFIX: returns the spaces with this prefix in which this process has a set.
function functions.lh_spaces(arguments)
  local names = {}
  for name, of in pairs(spaces) do
    if of.set ~= '-' and find(name, arguments[1], 1, true) == 1 and may_read(of.member) then names[#names + 1] = name end
  end
  return names
end
end

do -- upgrade.lua
-- luacheck: globals functions space spaces has_voted
-- luacheck: read globals call read_clock read_text find match sub max now_us LIBRARY_VERSION QUARANTINE_MS_MIN inspect new_space
-- luacheck: read globals forget_spaces is_for_failovers outlasting_ms set_note count_notes assume_shard Entries Members
--
-- Another version of this library starts without memory, which causes a quarantine. To hand the memory over, in one transaction:
--   MULTI; FCALL lh_depart 0 SPACE NONCE; FUNCTION LOAD REPLACE ...; FCALL lh_arrive 0 SPACE NONCE; EXEC
-- NONCE is random. Both functions return the number of spaces handed over.

local HANDOVER_MS = 10000

-- The fields of a space that are handed over, besides its notes. Key names are not, because another version may use different ones. Nor
-- are wait queues: waiters ask again, and their tickets give them their places back.
local HANDED_OVER = {'record', 'witness', 'id', 'set', 'started', 'ttl_ms', 'members', 'from', 'voter', 'quarantine_until_us',
  'quarantine_reason', 'is_unknown', 'process', 'voted_us', 'view', 'peers', 'roster', 'is_founder', 'is_precaution', 'is_declared',
  'uncopied_job_us', 'lost_job_us', 'history', 'is_promoted', 'uncopied_until_us', 'is_recalled', 'inherited_until_us', 'noticed_us',
  'tokens', 'keys_until_us', 'expected', 'firm_until_us', 'doubt_us', 'replaced', 'barred', 'lack', 'has_copies',
  'home', 'counted_us', 'unmarked_until_us', 'paged_until_us'}
local NOTES = {'locks', 'graces', 'revocations', 'jobs'}

function functions.lh_depart(arguments)
  read_clock()
  inspect()
  local states, count = {}, 0
  -- This user may lack the right to read the keys of every space, so `settle` compares the records later.
  for name, of in pairs(spaces) do
    local state = {}
    for _, field in ipairs(HANDED_OVER) do state[field] = of[field] end
    for _, kind in ipairs(NOTES) do state[kind] = of[kind] end
    states[name], count = state, count + 1
  end
  -- Libraries up to 16 look for a field `nonce`. They would take the records without the locks, and vote at once.
  local leaving = {version = LIBRARY_VERSION, proof = arguments[2], spaces = states, has_voted = has_voted}
  local to = new_space(arguments[1])
  call('SELECT', to.database)
  call('SET', to.handover, cmsgpack.pack(leaving), 'PX', HANDOVER_MS)
  forget_spaces() -- unless lh_arrive follows, the next batch starts a quarantine
  return count
end

local function take_notes(notes, arriving)
  notes.texts, notes.ends, notes.is_spread, notes.peak = arriving.texts, arriving.ends, arriving.is_spread, arriving.peak
  count_notes(notes, arriving.len, arriving.key_bytes, arriving.until_us)
end

-- Library 16 names a note by its key, after the number of the database and a blank unless that is 0. Returns where copies belong, by
-- the start of such names.
local function places_of_copies()
  local places = {}
  for _, of in pairs(spaces) do
    local function add(start, notes, new_start)
      start = of.database == '0' and start or of.database .. ' ' .. start
      places[start] = {notes = notes, start = new_start, is_renamed = start ~= new_start}
    end
    add(of.lock, of.locks, of.lock)
    add(of.grace, of.graces, of.lock)
    add(of.revoked, of.revocations, '')
    add(of.last_start, of.jobs, of.last_start)
  end
  return places
end

-- Takes the copies that library 16 has made on a cache. The server renews no lease meanwhile, so this uses no pattern, and
-- hashes no key again: both libraries choose the same shard.
local function take_copies(copies)
  local places = places_of_copies()
  for digits, shard in pairs(copies.shards) do
    local number = copies.is_spread and tonumber(digits, 16) + 1
    for name, note in pairs(shard) do
      if number then assume_shard(name, number) end
      -- Namespaces and names both have colons, so any colon may end the start.
      local colon = note[2] and find(name, ':', 1, true)
      while colon do
        local to = places[sub(name, 1, colon)]
        if to then set_note(to.notes, to.is_renamed and to.start .. sub(name, colon + 1) or name, note[2], note[1]) end
        colon = find(name, ':', colon + 1, true)
      end
    end
  end
end

-- Completes a space of library 16. What that had no copy of is in keys: see old_keys.lua.
local function take_old_space(state, has_copies)
  space.expected = {}
  for _, shard in pairs(state.expected and state.expected.shards or {}) do
    for name, note in pairs(shard) do space.expected[match(name, '^%d+ (.*)$') or name] = note[1] end
  end
  for fence, text in pairs(state.counters) do space.tokens.counters[tonumber(match(fence, '%d+$'))] = tonumber(text) end
  space.tokens.floor = tonumber(state.old_counter or 0)
  space.locks.until_us, space.graces.until_us = state.locks_until_us, state.grace_until_us
  if has_copies then
    space.keys_until_us = state.copied_from_us
  else
    space.keys_until_us, space.uncopied_job_us = now_us + max(outlasting_ms(space.ttl_ms), QUARANTINE_MS_MIN) * 1000, now_us
  end
  -- It has served only clients of 0.2.0, and their peers become its roster.
  space.firm_until_us, space.unmarked_until_us = space.quarantine_until_us, max(space.keys_until_us, now_us + outlasting_ms(space.ttl_ms) * 1000)
  space.counted_us = space.voted_us
  if space.roster then space.roster.outlasted_us, space.roster.heard = Entries.new_roster().outlasted_us, Entries.ALL_HEARD end
  if space.failovers or not space.voter then return end
  for _, peer in pairs(space.peers) do
    if peer.next and now_us >= peer.next_us then peer.process, peer.next = peer.next, nil end
  end
  Entries.start_roster()
  for at, id in ipairs(Members.ids()) do Entries.outlast(at, space.peers[id] and space.peers[id].next and space.peers[id].next_us or 0) end
end

function functions.lh_arrive(arguments)
  read_clock()
  inspect()
  local from = new_space(arguments[1])
  call('SELECT', from.database)
  local packed = read_text(from.handover)
  call('DEL', from.handover)
  local arriving = packed and cmsgpack.unpack(packed) or {}
  -- The memory of a library before 16 is incomplete, and would lose votes without a quarantine.
  local is_old = arriving.version == 16
  if not arguments[2] or arriving[is_old and 'nonce' or 'proof'] ~= arguments[2] then return 0 end
  for name in pairs(arriving.has_voted) do has_voted[name] = true end
  if next(spaces) then return 0 end -- outside a transaction, other calls may have voted meanwhile
  local count = 0
  for name, state in pairs(arriving.spaces) do
    space = new_space(name)
    for _, field in ipairs(HANDED_OVER) do
      if state[field] ~= nil then space[field] = state[field] end
    end
    space.failovers = is_for_failovers(space.members)
    if is_old then
      take_old_space(state, arriving.copies)
    else
      for _, kind in ipairs(NOTES) do take_notes(space[kind], state[kind]) end
    end
    spaces[name], count = space, count + 1
  end
  if arriving.copies then
    take_copies(arriving.copies)
    take_copies(arriving.job_copies)
  end
  return count
end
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

-- A function that votes must never get the flag no-writes. Without it, Redis refuses the call whenever it would refuse a write: on a
-- replica, with too few replicas or a full disk, and during CLIENT PAUSE WRITE.
--
-- When Redis is out of memory, it refuses to run functions without the flag allow-oom. The first three lack it, so
-- that a full server grants nothing. The client then sends the batch with lh_run_oom, so that it can still renew and release.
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
