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
