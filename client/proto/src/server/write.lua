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
