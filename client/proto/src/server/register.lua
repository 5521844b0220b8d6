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
