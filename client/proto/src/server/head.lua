#!lua name=leasehold
-- leasehold: the functions by which clients acquire, renew and release locks on this server, one endpoint of a set.
--
-- A set's endpoints vote on every lock. This library makes each vote atomic, and stops the server from voting while it may have
-- forgotten earlier votes. It has no settings. Load it once: `redis-cli -x FUNCTION LOAD REPLACE < leasehold.lua`.
--
--   lh_ready   reports whether this server may vote, for health checks and operators
--   lh_new     declares that this server has never voted, so that it need not wait
--   lh_join    joins this server to a set, and handles other membership requests (join.lua)
--   lh_run     runs a batch of operations on locks (batch.lua)
--   lh_run_oom the same while the server is out of memory
--   lh_acquire, lh_release   run one operation, in less server time (single.lua)
--   lh_batch   runs a batch, in less server time if it acquires, extends or releases locks (fast_batch.lua)
--   lh_write   writes a revocation or a scheduled job's mark, so that it outlasts an eviction (write.lua)
--   lh_show, lh_copies, lh_spaces   show who holds which lock, and which spaces are in use, for operators (show.lua)
--   lh_depart, lh_arrive   hand the memory over to another version of this library (upgrade.lua)
--
-- The first argument of each function names the space: namespace and database, lh@0 by default. Keys of the space lh@0, in database 0:
--   lh:lock:NAME      OWNER:TOKEN. Expires with the lease
--   lh:fence:STRIPE   the largest token drawn for any name in the stripe. Never expires
--   lh:grace:NAME     the owner. Keeps a lease alive while its renewals fail. Expires
--   lh:queue:NAME     the wait queue: clients, sorted by ticket. Expires
--   lh:waiter:CLIENT:NAME   a waiter's request: owner, proposal, stripe, TTL. Expires
--   lh:started:NAME   the owner that last started the scheduled job. Expires when the job may start again
--   lh:member         this server's admission record, see record.lua. Expires after 100,000 years
--   lh:wake:CLIENT    a channel that notifies a waiter when it is granted a lock
--   lh:revoked:OWNER  why an operator revoked this owner's lease, which can no longer be renewed. Expires
--   lh:client:CLIENT  a client's host, process id and application, for operators. Expires
-- In a cluster, each member is a space of its own, whose namespace ends with a hash tag: lh:{42}@0.
--
-- Clients of this version and the next share a server, so a new version may only add:
--   functions, operations, arguments and codes keep their meaning; new fields go at the end of replies and of the record.
local LIBRARY_VERSION = 13

-- Defines everything below, once, on the first call: while Redis loads a library, neither its commands nor Lua's functions are available.
local function make_library()
local call, pcall_redis = redis.call, redis.pcall
local sub, byte, find, match, gmatch, format = string.sub, string.byte, string.find, string.match, string.gmatch, string.format
local concat = table.concat
local max, min, floor = math.max, math.min, math.floor

-- The functions that clients call. Lua allows 200 local names at a time, so some files are blocks of their own.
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
