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
