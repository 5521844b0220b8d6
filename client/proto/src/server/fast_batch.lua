
-- lh_batch CALLER LETTERS TTL ARGUMENT...: runs operations in order, like lh_run. Every argument costs time, so LETTERS has one letter
-- for each operation, and most acquisitions share the TTL. Besides the letters of batch.lua, there are these, in the terms of fast_path.lua:
--   A LOCK HOLDER FENCE              acquire
--   W LOCK HOLDER FENCE              acquire or wait; the proposal is the ticket
--   Q LOCK HOLDER FENCE TTL TICKET   acquire or wait; the ticket 0 means acquire only
--   X LOCK OWNER:                    release
-- Returns only the clock if each operation released its lock, or acquired it with the proposal as its token. Otherwise the same as lh_run.
do

local ACQUIRE, WAIT, WITH_TERMS, RELEASE = byte('AWQX', 1, 4) -- RELEASE follows the other three, and precedes all of batch.lua
local WIDTHS = {[ACQUIRE] = 3, [WAIT] = 3, [WITH_TERMS] = 5, [RELEASE] = 2} -- the number of arguments, by the letter's code
for letter, length in pairs(LENGTHS) do WIDTHS[byte(letter)] = length - 1 end

local index        -- the number of the next operation
local reply        -- nil until an operation needs more than the clock; it has gaps for the others
local deleted = {} -- all calls use the same table, because growing one is slow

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
  if letter > RELEASE then return run_operation(string.char(letter), unpack(arguments, at, at + 5)) end
  return acquire_by_keys(arguments[at], arguments[at + 1], arguments[at + 2], arguments[3], letter == ACQUIRE and '0')
end

-- Runs operations up to the last one, or until one raises an error.
local function run_fast_on(arguments, letters)
  local count = #letters
  while index <= count do
    local letter, from = byte(letters, index), at
    if letter ~= RELEASE or not release_adjacent(arguments, letters) then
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
end
