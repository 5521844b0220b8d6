-- luacheck: globals vote_tally job_tally new_notes note_on set_note drop_note left_ms_of sweep_share sweep_notes visit_page
-- luacheck: globals shard_of assume_shard count_notes
-- luacheck: read globals byte min now_us
--
-- Notes are texts by key, in this library's memory. Each has an end, in microseconds of this server's clock, and exists until that has passed.
--
-- Lua rebuilds a whole table when it runs out of slots, which just below a power of two is at nearly every insertion. So many notes are
-- spread over small tables, the shards. A shard is also the step of a sweep or a listing, because `next` cannot resume in a table that has
-- gained keys. Texts and ends have separate tables, because a table for each note would be one more object for the garbage collector.

local SHARDS = 256
local UNSPREAD_MAX = 1500 -- so few stay in one shard, which saves the hash
local NOTE_BYTES = 280    -- what a note takes besides its key: its slots, and a text such as OWNER:TOKEN
local SWEEP_US = 25       -- a sweep reads one note for each such time that has passed
local SWEEP_LEN_MAX = 5000 -- and at most about so many, which takes some milliseconds

-- How many notes all spaces have, and what they take.
vote_tally = {len = 0, bytes = 0} -- locks, grace locks and revocations
job_tally = {len = 0, bytes = 0}

function new_notes(tally)
  return {
    tally = tally, len = 0, key_bytes = 0,
    until_us = 0, -- no note lasts longer
    texts = {{}}, ends = {{}}, is_spread = false,
    swept = 0, due = 0, -- the last shard that was swept, and how many are due
    peak = 0, bloated = 0, -- the most notes since the shards were rebuilt, and how many shards are still to be rebuilt
  }
end

local sha1hex = redis.sha1hex
local hashed_key, hash -- an operation asks for one key several times
-- Returns the texts and the ends of the shard that a key belongs to.
function shard_of(notes, key)
  if not notes.is_spread then return notes.texts[1], notes.ends[1] end
  if key ~= hashed_key then
    local high, low = byte(sha1hex(key), 1, 2)
    -- Modulo 39, the code of a hexadecimal digit is its value plus 9.
    hashed_key, hash = key, (high % 39 - 9) * 16 + low % 39 - 8
  end
  return notes.texts[hash], notes.ends[hash]
end

-- Saves the hash of the key that comes next. Its shard must be the first byte of its SHA-1, plus 1.
function assume_shard(key, shard)
  hashed_key, hash = key, shard
end

-- Returns the text and the end of a note, or nothing if there is none.
function note_on(notes, key)
  if notes.len == 0 then return end
  local texts, ends = shard_of(notes, key)
  local end_us = ends[key]
  if end_us and now_us <= end_us then return texts[key], end_us end
end

function left_ms_of(end_us)
  return (end_us - now_us) / 1000
end

local function spread(notes)
  local all_texts, all_ends = notes.texts[1], notes.ends[1]
  for shard = 1, SHARDS do notes.texts[shard], notes.ends[shard] = {}, {} end
  notes.is_spread = true
  for key, text in pairs(all_texts) do
    local texts, ends = shard_of(notes, key)
    texts[key], ends[key] = text, all_ends[key]
  end
end

-- Call this after adding or removing notes. None of them lasts beyond end_us. It may replace the shards.
function count_notes(notes, len, key_bytes, end_us)
  local tally, total = notes.tally, notes.len + len
  notes.len, notes.key_bytes = total, notes.key_bytes + key_bytes
  tally.len, tally.bytes = tally.len + len, tally.bytes + key_bytes + len * NOTE_BYTES
  if len < 0 then return end
  if end_us > notes.until_us then notes.until_us = end_us end
  if total <= notes.peak then return end
  notes.peak = total
  if total > UNSPREAD_MAX and not notes.is_spread then spread(notes) end
end

function set_note(notes, key, text, end_us)
  local texts, ends = shard_of(notes, key)
  local added = ends[key] and 0 or 1
  texts[key], ends[key] = text, end_us
  count_notes(notes, added, added * #key, end_us)
end

local function remove(notes, texts, ends, key)
  texts[key], ends[key] = nil, nil
  count_notes(notes, -1, -#key)
end

function drop_note(notes, key)
  local texts, ends = shard_of(notes, key)
  if ends[key] then remove(notes, texts, ends, key) end
end

-- Returns the share of all notes that a sweep reads after this time.
function sweep_share(elapsed_us)
  return min(1, min(math.abs(elapsed_us) / SWEEP_US, SWEEP_LEN_MAX) / (vote_tally.len + job_tally.len + 1))
end

-- A table keeps the slots of the keys that it has lost.
local function rebuild(notes, shard)
  local texts, ends, old_texts = {}, {}, notes.texts[shard]
  for key, end_us in pairs(notes.ends[shard]) do texts[key], ends[key] = old_texts[key], end_us end
  notes.texts[shard], notes.ends[shard], notes.bloated = texts, ends, notes.bloated - 1
end

-- Frees the notes that have ended, in this share of the shards. Those that would last beyond latest_us end then.
function sweep_notes(notes, share, latest_us)
  if notes.peak == 0 then return end
  if notes.len == 0 or notes.until_us < now_us then
    count_notes(notes, -notes.len, -notes.key_bytes, 0)
    notes.texts, notes.ends, notes.is_spread, notes.peak, notes.bloated = {{}}, {{}}, false, 0, 0
    return
  end
  local shards = #notes.ends
  if notes.len * 4 < notes.peak then notes.peak, notes.bloated = notes.len, shards end
  notes.due = notes.due + share * shards
  while notes.due >= 1 do
    local shard = notes.swept % shards + 1
    local ends = notes.ends[shard]
    for key, end_us in pairs(ends) do
      if end_us < now_us then
        remove(notes, notes.texts[shard], ends, key)
      elseif end_us > latest_us then
        ends[key] = latest_us
      end
    end
    if notes.bloated > 0 then rebuild(notes, shard) end
    notes.swept, notes.due = shard, notes.due - 1
  end
end

-- Calls visit(key, text, end_us) for the notes in whole shards, from the cursor until about len_max were read. Returns the next cursor,
-- and how many it has read. The first cursor is 0, and so is the one after the last page. A note that exists during all calls is on
-- exactly one page.
function visit_page(notes, cursor, len_max, visit)
  local read = 0
  while notes.ends[cursor + 1] and read < len_max do
    cursor = cursor + 1
    local texts = notes.texts[cursor]
    for key, end_us in pairs(notes.ends[cursor]) do
      if now_us <= end_us then visit(key, texts[key], end_us) end
      read = read + 1
    end
  end
  return notes.ends[cursor + 1] and cursor or 0, read
end
