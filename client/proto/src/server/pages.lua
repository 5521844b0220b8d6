-- luacheck: globals read_page space
-- luacheck: read globals call read_text sub floor max now_us note_on left_ms_of page_of lost_jobs_us token_of may_lock_all OldClients
--
-- Lists all that this member answers for, so that a new process can copy it: see catch_up.lua. A page has three fields for each note:
--   lNAME  OWNER:TOKEN  MS    a lock, or a grace lock, whose token is 0
--   vOWNER REASON       MS    a revocation
--   jNAME  TEXT         MS    a job's last start
--   rNAME  TEXT         MS    its last run
--
-- It leaves out the locks that were granted after the roster's last change. Those count with no predecessor, and most end so soon that
-- their releases would not reach the new process.

local PAGE_LEN = 400 -- a page ends with the shard in which it has read this many notes
local KIND_STEP = 1000 -- a cursor is a shard, plus this for each earlier kind of notes

local page

local function add(name, text, left_ms)
  local len = #page
  page[len + 1], page[len + 2], page[len + 3] = name, text, left_ms
end

local KINDS = {
  {'locks', function(lock, held, left_ms)
    if token_of(held) <= space.tokens.sealed then add('l' .. sub(lock, #space.lock + 1), held, left_ms) end
  end},
  {'graces', function(lock, owner, left_ms) add('l' .. sub(lock, #space.lock + 1), owner .. ':0', left_ms) end},
  {'revocations', function(owner, reason, left_ms) add('v' .. owner, reason, left_ms) end},
  {'jobs', function(key, text, left_ms)
    local name = sub(key, #space.last_start + 1)
    add('j' .. name, text, left_ms)
    local run = read_text(space.last_run .. name)
    if run then add('r' .. name, run, max(call('PTTL', space.last_run .. name), 0)) end
  end},
}

-- Returns {'page', next cursor, sealed token, ms since its memory has every record of a job, notes...}, or nil if this process serves no page.
function read_page(cursor)
  local roster = space.roster
  if not (roster and roster.is_confirmed and may_lock_all(space)) or now_us < space.unmarked_until_us then return nil end
  OldClients.shut_out()
  page = {'page', 0, space.tokens.sealed, floor((now_us - max(lost_jobs_us(), space.uncopied_job_us)) / 1000)}
  local kind, shard, read = floor(cursor / KIND_STEP) + 1, cursor % KIND_STEP, 0
  while KINDS[kind] do
    local notes = space[KINDS[kind][1]]
    local keys
    keys, shard = page_of(notes, shard, PAGE_LEN - read)
    for _, key in ipairs(keys) do
      local text, end_us = note_on(notes, key)
      KINDS[kind][2](key, text, left_ms_of(end_us))
    end
    read, kind = read + #keys, shard == 0 and kind + 1 or kind
    if shard > 0 or read >= PAGE_LEN then break end
  end
  local done = page
  done[2], page = (kind - 1) * KIND_STEP + shard, nil
  return done
end
