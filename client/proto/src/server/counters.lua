-- In a cluster, and on a server that evicts keys, a stripe's counter may vanish. So this library's memory has a copy of each.
--
-- A copy for each of 4,096 stripes would take half a megabyte in every space. But a token that is older than any acceptable proposal
-- matters only after the clock was set back. So all of those share one copy, the largest.

PROPOSAL_SLACK_US = 1000000 -- how far a proposed token may be from this server's clock
local FOLD_US = 1000000 -- how often a space looks for such tokens

-- Returns what a stripe's counter holds, given the reply to reading it. A key that holds no token stays an error.
function counter_of(fence, found)
  local copy = space.counters[fence] or space.old_counter
  if not copy or copy == found then return found end
  return (tonumber(found or 0) or math.huge) < tonumber(copy) and copy or found
end

function fold_counters(of)
  if not next(of.counters) or math.abs(now_us - of.folded_us) < FOLD_US then return end
  local recent, largest = {}, tonumber(of.old_counter or 0) -- a new table, because an old one keeps its slots
  for fence, text in pairs(of.counters) do
    local token = text + 0
    if token >= now_us - PROPOSAL_SLACK_US then
      recent[fence] = text
    elseif token > largest then
      largest, of.old_counter = token, text
    end
  end
  of.counters, of.folded_us = recent, now_us
end
