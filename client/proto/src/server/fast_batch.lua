-- luacheck: globals functions at
-- luacheck: read globals byte sub now_us space reason_of GRANTED RELEASED REFUSED LENGTHS run_operation begin_for is_restricted
-- luacheck: read globals acquire_fast extend_fast release_fast acquire_by_keys extend_by_keys release_by_keys
--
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

local function answer(number, code, value)
  reply = reply or {now_us}
  reply[2 * number], reply[2 * number + 1] = code, value
end

local function run_general(arguments, letter)
  if letter == RELEASE then return release_by_keys(arguments[at], arguments[at + 1]) end
  if letter == WITH_TERMS then return acquire_by_keys(unpack(arguments, at, at + 4)) end
  if letter == EXTEND then return extend_by_keys(arguments[at], arguments[at + 1], arguments[at + 2], arguments[3]) end
  if letter > EXTEND then return run_operation(string.char(letter), unpack(arguments, at, at + 5)) end
  return acquire_by_keys(arguments[at], arguments[at + 1], arguments[at + 2], arguments[3], letter == ACQUIRE and '0')
end

-- Runs operations up to the last one, or until one raises an error.
local function run_fast_on(arguments, letters)
  local len, ttl = #letters, arguments[3]
  while index <= len do
    local letter, from, count = byte(letters, index), at, 0
    if letter == EXTEND then
      count = extend_fast(arguments, from, ttl, letters, index)
    elseif letter == RELEASE then
      count = is_restricted and 0 or release_fast(space, arguments, from, letters, index)
    elseif letter == WITH_TERMS then
      count = acquire_fast(arguments, from, arguments[from + 3])
    elseif letter < RELEASE then
      count = acquire_fast(arguments, from, ttl, letters, index)
    end
    if count == 0 then
      local code, value = run_general(arguments, letter)
      local is_as_asked = letter <= EXTEND and (code == RELEASED or code == GRANTED and value == sub(arguments[from + 1], 34) + 0)
      if not is_as_asked then answer(index, code, value) end
      count = 1
    end
    at, index = from + count * WIDTHS[letter], index + count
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
