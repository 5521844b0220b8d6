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
