-- A table of notes on keys, in this library's memory. A note is {end in us, value}, and expires like its key.
--
-- Lua rebuilds a whole table when it runs out of slots, which just below a power of two is at nearly every insertion. So many notes are
-- spread over small tables.

SHARDS = 256
local UNSPREAD_MAX = 100 -- so few stay in the first shard, which saves the hash
local SWEEP_US = 25000 -- each shard's part of a sweep, which takes 6.4 s
local NOTE_BYTES = 280 -- what a note takes besides its name: its table, its slot, and a value such as OWNER:TOKEN

function new_notes()
  return {len = 0, bytes = 0, shards = {}, is_spread = false, swept = 0}
end

-- Returns the name of a key's note. Spaces in different databases have the same keys.
function note_name(key)
  return space.database == '0' and key or space.database .. ' ' .. key
end

local hashed_name, hash -- an operation asks for one key several times
local function shard_of(notes, name)
  if notes.is_spread and name ~= hashed_name then hashed_name, hash = name, sub(redis.sha1hex(name), 1, 2) end
  local shards, number = notes.shards, notes.is_spread and hash or '00'
  if not shards[number] then shards[number] = {} end
  return shards[number], name
end

-- Returns the note on a key, unless it has expired.
function note_on(notes, key)
  if notes.len == 0 then return nil end
  local shard, name = shard_of(notes, note_name(key))
  local note = shard[name]
  return note and now_us <= note[1] and note or nil
end

-- Notes a value for ttl ms. Never shortens a note: an earlier, longer promise still counts.
function add_note(notes, key, value, ttl)
  local shard, name = shard_of(notes, note_name(key))
  local note, until_us = shard[name], now_us + ttl * 1000
  if note then
    note[1], note[2] = max(note[1], until_us), value
  else
    shard[name], notes.len, notes.bytes = {until_us, value}, notes.len + 1, notes.bytes + NOTE_BYTES + #name
  end
  if notes.len <= UNSPREAD_MAX or notes.is_spread then return end
  notes.shards, notes.is_spread = {}, true
  for other, its_note in pairs(shard) do shard_of(notes, other)[other] = its_note end
end

local function remove_note(notes, shard, name)
  shard[name], notes.len, notes.bytes = nil, notes.len - 1, notes.bytes - NOTE_BYTES - #name
end

function drop_note(notes, key)
  if notes.len == 0 then return end
  local shard, name = shard_of(notes, note_name(key))
  if shard[name] then remove_note(notes, shard, name) end
end

-- Frees the expired notes of as many shards as are due after this time.
function sweep_notes(notes, elapsed_us)
  if not next(notes.shards) then return end
  if notes.len == 0 then notes.shards, notes.is_spread = {}, false end
  for _ = 1, min(math.ceil(elapsed_us / SWEEP_US), SHARDS) do
    notes.swept = (notes.swept + 1) % SHARDS
    local number = format('%02x', notes.swept)
    local shard = notes.shards[number] or {}
    for name, note in pairs(shard) do
      if note[1] < now_us then remove_note(notes, shard, name) end
    end
    if not next(shard) then notes.shards[number] = nil end -- an empty table keeps its slots
  end
end

-- Completes notes that another version of this library has made.
function weigh_notes(notes)
  local bytes = notes.len * NOTE_BYTES
  for _, shard in pairs(notes.shards) do
    for name in pairs(shard) do bytes = bytes + #name end
  end
  notes.bytes = bytes
  return notes
end
