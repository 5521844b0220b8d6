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
