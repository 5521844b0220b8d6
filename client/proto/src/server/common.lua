local call, pcall_redis = redis.call, redis.pcall
local sub, byte, find, match, gmatch, format = string.sub, string.byte, string.find, string.match, string.gmatch, string.format
local concat = table.concat
local max, min, floor = math.max, math.min, math.floor

-- The functions that clients call.
local functions = {}

local TTL_MS_MAX = 30000 -- the longest TTL that any set allows

-- State of the current call, set when it starts.
local space         -- the space: see record.lua
local now_us        -- this server's clock, in microseconds since 1970
local quarantine_ms = 0 -- how long this server's quarantine still lasts

-- Sets now_us, in whole milliseconds like clock_by_record. Returns the exact time in microseconds.
local function read_clock()
  local time = call('TIME')
  now_us = (time[1] * 1000 + floor(time[2] / 1000)) * 1000
  return time[1] * 1000000 + time[2]
end

local drawn = 0
-- Returns 16 hexadecimal digits that no server has drawn before: INFO includes the server's random run id.
local function random_id()
  drawn = drawn + 1
  return sub(redis.sha1hex(call('INFO') .. format('%.0f %d', now_us, drawn)), 1, 16)
end

-- Returns a whole number as text. Formatting costs almost as much as a command, so a text that already has this value is used instead.
local function text_of(number, likely)
  return number == tonumber(likely) and likely or format('%.0f', number)
end

-- Returns the string stored under a key, or nil if there is none. A key that could not be read is not taken for missing.
local function read_text(key)
  local value = pcall_redis('GET', key)
  if type(value) ~= 'table' then return value or nil end
  if sub(value.err, 1, 9) ~= 'WRONGTYPE' then error(value) end
end

-- Whether a command failed for lack of a permission. Redis 7.0 words this differently from later versions.
local function is_forbidden(failure)
  return find(failure.err, 'user executing the script', 1, true) or find(failure.err, 'ACL failure', 1, true)
end
