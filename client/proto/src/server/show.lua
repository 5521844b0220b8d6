
-- lh_show SPACE NAME...: returns the state of each name, for operators, and changes nothing. The
-- reply is {clock in us, ...} with seven fields for each name: lock, its PTTL, grace lock, its
-- PTTL, number of waiters, why the lease was revoked, and who the client is. Strings may be empty.

local NAMES_MAX = 256

local function show(arguments)
  read_clock()
  space = spaces[arguments[1]] or new_space(arguments[1])
  call('SELECT', space.database)
  if #arguments > NAMES_MAX + 1 then error({err = 'ERR too many names'}) end
  local reply = {now_us}
  for at = 2, #arguments do
    local name = arguments[at]
    local lock, grace = read_text(space.lock .. name) or '', read_text(space.grace .. name) or ''
    local owner = sub(lock ~= '' and lock or grace, 1, 32)
    local waiters = pcall_redis('ZCARD', space.queue .. name)
    local parts = {lock, call('PTTL', space.lock .. name), grace, call('PTTL', space.grace .. name),
      type(waiters) == 'number' and waiters or 0,
      read_text(space.revoked .. owner) or '', read_text(space.client .. client_of(owner)) or ''}
    for _, part in ipairs(parts) do reply[#reply + 1] = part end
  end
  return reply
end
