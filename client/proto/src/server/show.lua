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
