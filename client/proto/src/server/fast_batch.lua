-- lh_batch CALLER LETTERS TTL ARGUMENT...: runs operations in order, like lh_run. Every argument costs time, so LETTERS has one letter
-- for each operation, and most share the TTL. Besides the letters of batch.lua, there are these, in the terms of fast_path.lua:
--   A LOCK HOLDER FENCE              acquire
--   W LOCK HOLDER FENCE              acquire or wait; the proposal is the ticket
--   Q LOCK HOLDER FENCE TTL TICKET   acquire or wait; the ticket 0 means acquire only
--   X LOCK OWNER:                    release
--   Y LOCK HOLDER FENCE              extend; HOLDER has the lease's token
-- Returns only the clock if each operation released its lock, or holds it with the token in HOLDER. Otherwise the same as lh_run.

local ACQUIRE, WAIT, WITH_TERMS, RELEASE, EXTEND = byte('AWQXY', 1, 5) -- RELEASE follows the acquisitions, and EXTEND precedes all of batch.lua
local WIDTHS = {[ACQUIRE] = 3, [WAIT] = 3, [WITH_TERMS] = 5, [RELEASE] = 2, [EXTEND] = 3} -- the number of arguments, by the letter's code
for letter, length in pairs(LENGTHS) do WIDTHS[byte(letter)] = length - 1 end

local index        -- the number of the next operation
local reply        -- nil until an operation needs more than the clock; it has gaps for the others
local deleted, revocations = {}, {} -- all calls use the same tables, because growing one is slow

local function answer(number, code, value)
  reply = reply or {now_us}
  reply[2 * number], reply[2 * number + 1] = code, value
end

-- Of several releases of one lock, only the first has found it.
local function answer_repeated(count)
  local is_released = {}
  for number = 1, count do
    if is_released[deleted[number]] then answer(index + number - 1, MISSING, 0) end
    is_released[deleted[number]] = true
  end
end

-- Runs the next releases with one DEL, as far as they qualify. Returns whether any did.
local function release_adjacent(arguments, letters)
  if now_us < space.plain_from_us then return false end
  local _, last = find(letters, '^X+', index)
  local count, may_have_more = 0, is_copying or space.queued_len > 0
  for from = at, at + 2 * (last - index), 2 do
    local lock = arguments[from]
    local held = pcall_redis('GET', lock)
    if not held or #held <= 32 or find(held, arguments[from + 1], 1, true) ~= 1 or may_have_more and has_queue_or_copy(lock, held) then break end
    count = count + 1
    deleted[count] = lock
  end
  if count == 0 then return false end
  if call('DEL', unpack(deleted, 1, count)) < count then answer_repeated(count) end
  if is_copying or is_cluster then
    for number = 1, count do drop_notes(deleted[number]) end
  end
  at, index = at + 2 * count, index + count
  return true
end

-- Runs the next operation on the general path. That may start a queue, a grace lock or a quarantine, so each fast one checks anew.
local function run_general(arguments, letter)
  if letter == RELEASE then return release_by_keys(arguments[at], arguments[at + 1]) end
  if letter == WITH_TERMS then return acquire_by_keys(unpack(arguments, at, at + 4)) end
  if letter == EXTEND then return extend_by_keys(arguments[at], arguments[at + 1], arguments[at + 2], arguments[3]) end
  if letter > EXTEND then return run_operation(string.char(letter), unpack(arguments, at, at + 5)) end
  return acquire_by_keys(arguments[at], arguments[at + 1], arguments[at + 2], arguments[3], letter == ACQUIRE and '0')
end

-- Whether any owner of the next `count` renewals may be revoked. One EXISTS asks for all.
local function may_be_revoked(arguments, count)
  local prefix = space.revoked
  for number = 1, count do
    local key = prefix .. sub(arguments[at + 3 * number - 2], 1, 32)
    if is_copying and note_on(copies, key) then return true end
    revocations[number] = key
  end
  return pcall_redis('EXISTS', unpack(revocations, 1, count)) ~= 0
end

-- Runs the next renewals.
local function extend_adjacent(arguments, letters)
  local _, last = find(letters, '^Y+', index)
  local ttl = arguments[3]
  local is_plain = now_us >= space.plain_from_us and not trouble and ttl - space.ttl_ms <= 0 and not may_be_revoked(arguments, last - index + 1)
  while index <= last do
    local lock, holder = arguments[at], arguments[at + 1]
    if is_plain and pcall_redis('GET', lock) == holder and not (is_copying and has_queue_or_copy(lock, holder)) then
      prolong(lock, holder, ttl)
    else
      answer(index, run_general(arguments, EXTEND))
      is_plain = is_plain and now_us >= space.plain_from_us
    end
    at, index = at + 3, index + 1
  end
end

-- Runs operations up to the last one, or until one raises an error.
local function run_fast_on(arguments, letters)
  local count = #letters
  while index <= count do
    local letter, from = byte(letters, index), at
    if letter == EXTEND then
      extend_adjacent(arguments, letters)
    elseif letter ~= RELEASE or not release_adjacent(arguments, letters) then
      local token = letter < RELEASE
        and acquire_fast(arguments[from], arguments[from + 1], arguments[from + 2], arguments[letter == WITH_TERMS and from + 3 or 3])
      if not token then
        answer(index, run_general(arguments, letter))
      elseif token ~= true then
        answer(index, GRANTED, token)
      end
      at, index = from + WIDTHS[letter], index + 1
    end
  end
end

local function fill_gaps(arguments, letters)
  local from = 4
  for number = 1, #letters do
    local letter = byte(letters, number)
    if not reply[2 * number] then
      if letter == RELEASE then answer(number, RELEASED, 0) else answer(number, GRANTED, sub(arguments[from + 1], 34) + 0) end
    end
    from = from + WIDTHS[letter]
  end
  return reply
end

function functions.lh_batch(arguments)
  local refusal, letters = begin_for(arguments[1]), arguments[2]
  if refusal then return {-1, refusal} end
  at, index, reply = 4, 1, nil
  repeat
    local is_done, failure = pcall(run_fast_on, arguments, letters)
    if not is_done then -- an error in one operation does not affect the others
      answer(index, REFUSED, reason_of(failure))
      at, index = at + WIDTHS[byte(letters, index)], index + 1
    end
  until is_done
  return reply and fill_gaps(arguments, letters) or now_us
end
