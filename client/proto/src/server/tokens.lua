-- luacheck: globals PROPOSAL_SLACK_US MARK_STEP_US TOKEN_END drawn_from write_mark raise_counter compare_mark fold_counters space
-- luacheck: globals seal_tokens raise_floor
-- luacheck: read globals call read_text match format max now_us
--
-- The largest token of each stripe, in this library's memory. `space.tokens` has these fields:
--   counters   the largest token of each stripe that was used lately, by its number: texts would burden the garbage collector
--   floor      no token of any other stripe is larger
--   sealed     no lock has a larger token that is a copy, or older than the roster's last change
--   folded_us  when tokens last moved from the first to the second
--   mark       the token in the key lh:fence:max. No token is more than MARK_STEP_US larger
--
-- A counter for each of 4,096 stripes would take half a megabyte in every space. But a token that is older than any acceptable proposal
-- matters only after the clock was set back. So all of those share the floor. The mark gives a new process its floor.

PROPOSAL_SLACK_US = 1000000 -- how far a proposed token may be from this server's clock
MARK_STEP_US = 1000000
TOKEN_END = 9007199254740992 -- 2^53: Lua's integers are exact below it
local FOLD_US = 1000000 -- how often a space looks for old tokens

-- No token that was drawn from this stripe is larger.
function drawn_from(stripe)
  return max(space.tokens.counters[stripe] or 0, space.tokens.floor)
end

function write_mark(token)
  call('SET', space.mark, format('%.0f', token))
  space.tokens.mark = token
end

-- Makes every later token of the stripe larger than this one. It may fail, so an operation calls it before any other change.
function raise_counter(stripe, token)
  if token <= drawn_from(stripe) then return end
  if token > space.tokens.mark + MARK_STEP_US then write_mark(token) end
  space.tokens.counters[stripe] = token
end

-- Takes over another member's sealed token, so that every later token is larger.
function raise_floor(token)
  local tokens = space.tokens
  if token > tokens.mark + MARK_STEP_US then write_mark(token) end
  tokens.floor, tokens.sealed = max(tokens.floor, token), max(tokens.sealed, token)
end

function seal_tokens()
  local tokens = space.tokens
  for _, token in pairs(tokens.counters) do tokens.floor = max(tokens.floor, token) end
  tokens.counters, tokens.sealed = {}, tokens.floor
end

-- Call this when the data may have changed. A larger mark is another process's, and a smaller one is out of date.
function compare_mark()
  local tokens, found = space.tokens, tonumber(match(read_text(space.mark) or '', '^%d+$') or 0)
  if found > tokens.mark and found < TOKEN_END then
    tokens.mark, tokens.floor = found, max(tokens.floor, found + MARK_STEP_US)
  elseif found ~= tokens.mark and tokens.mark > 0 then
    write_mark(tokens.mark)
  end
end

function fold_counters(tokens)
  if not next(tokens.counters) or math.abs(now_us - tokens.folded_us) < FOLD_US then return end
  local recent = {} -- a new table, because an old one keeps its slots
  for stripe, token in pairs(tokens.counters) do
    if token >= now_us - PROPOSAL_SLACK_US then
      recent[stripe] = token
    elseif token > tokens.floor then
      tokens.floor = token
    end
  end
  tokens.counters, tokens.folded_us = recent, now_us
end
