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
