-- luacheck: globals adopt_keys adopt_expected adopt_counters old_key space
-- luacheck: read globals call pcall_redis read_text match sub min max now_us note_on set_note
-- luacheck: read globals TOKEN_END MARK_STEP_US write_mark read_job start_quarantine
--
-- Library 16 kept locks, grace locks, revocations and counters in keys. A service's user may not scan, so an upgrade cannot find them.
-- Until `space.keys_until_us`, each operation therefore first moves the keys of its name into memory. By then, all others have expired.
-- Meanwhile, a loss of keys is a loss of votes: see handle_loss.

local STRIPES = 4096
local COUNTERS_LEN = 512 -- how many counters one command asks for

-- Returns the text and the end of such a key, or nothing.
function old_key(key)
  local text = now_us < space.keys_until_us and read_text(key)
  local left_ms = text and call('PTTL', key)
  if left_ms and left_ms >= 0 then return text, now_us + left_ms * 1000 end
end

-- Moves a key into a note, unless its text is not what that library wrote. Returns whether the note exists.
local function adopt(key, pattern, notes, name)
  local text, end_us = old_key(key)
  if text and match(text, pattern) then
    call('DEL', key)
    if not note_on(notes, name) then set_note(notes, name, text, end_us) end
  end
  return note_on(notes, name) ~= nil
end

local function adopt_lock(name)
  local lock = space.lock .. name
  return adopt(lock, '^%x+:%d+$', space.locks, lock)
end

local function adopt_grace(name)
  return adopt(space.grace .. name, '^%x+$', space.graces, space.lock .. name)
end

function adopt_keys(name, owner)
  adopt_lock(name)
  if now_us < space.graces.until_us then adopt_grace(name) end
  adopt(space.revoked .. owner, '', space.revocations, owner)
end

local function name_after(key, prefix)
  return sub(key, 1, #prefix) == prefix and sub(key, #prefix + 1)
end

-- In a cluster, a migration that is called off takes some keys away. So that library has noted until when each must exist.
function adopt_expected()
  for key, end_us in pairs(space.expected) do
    local lock, grace = name_after(key, space.lock), name_after(key, space.grace)
    -- The note may end a little later than its key.
    local is_there = now_us + 1000 >= end_us or lock and adopt_lock(lock) or grace and adopt_grace(grace)
      or name_after(key, space.last_start) and read_job(key)
    if not is_there then start_quarantine(space, space.ttl_ms, 'keys have vanished, as when the migration of its slot is called off') end
  end
  space.expected = {}
end

-- Replaces the counters in keys by the mark. They never expire, so they may also come with old data.
function adopt_counters()
  local tokens, found = space.tokens, {}
  for first = 0, STRIPES - 1, COUNTERS_LEN do
    local keys = {}
    for stripe = first, first + COUNTERS_LEN - 1 do keys[#keys + 1] = space.fence .. stripe end
    for index, key in ipairs(pcall_redis('EXISTS', unpack(keys)) ~= 0 and keys or {}) do
      local stripe, token = first + index - 1, tonumber(match(read_text(key) or '', '^%d+$') or '')
      if token then tokens.counters[stripe], found[#found + 1] = max(tokens.counters[stripe] or 0, min(token, TOKEN_END - 1)), key end
    end
  end
  local largest = tokens.floor
  for _, token in pairs(tokens.counters) do largest = max(largest, token) end
  if largest > tokens.mark + MARK_STEP_US then write_mark(largest) end
  if found[1] then call('DEL', unpack(found)) end
end
