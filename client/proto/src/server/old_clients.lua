-- luacheck: globals old_peer_text tell_old_clients introduce hold_for_old_client admit_old_batch shut_out_old_clients space
-- luacheck: read globals match max now_us outlasting_ms wait_for_memory
-- luacheck: read globals NOBODY NO_ENTRY add_address process_of place_of_member is_barred set_entry outlast
--
-- Serves the clients of 0.2.0, which know no rosters in an ordinary set. They count two votes together if each member's `peers` has the
-- other's process. They introduce a new process, which replaces the old one once all leases granted with that have ended. Until then, a
-- client that still reaches the old one objects. This file keeps those peers and the roster in step.
--
-- Such a client may count an old process's vote for a second after it was given up, so catching up is not safe beside it. Newer clients
-- mark their voter text. A server takes part in catching up, or runs unmarked batches, and lets the longest TTL pass in between.

local OBJECTION_US = 5000000 -- how long other processes cannot apply after an objection or an application
local CAUGHT_UP = 'a server has just caught up, so clients before 0.3.0 get no vote for up to 31 s: wait, or upgrade this client'

-- Replaces the process with the next one when it is due.
local function update_peer(peer, id)
  if not peer.next or now_us < peer.next_us then return end
  peer.process, peer.next = peer.next, nil
  local at = place_of_member(id)
  if space.roster and space.roster.entries[at] == NO_ENTRY then set_entry(at, peer.process .. ':0') end
end

-- Returns PROCESS:NEXT:MS for a reply. NEXT replaces PROCESS in MS milliseconds, and may be empty.
function old_peer_text(peer, id)
  update_peer(peer, id)
  return peer.process .. ':' .. (peer.next or '') .. ':' .. (peer.next and math.ceil((peer.next_us - now_us) / 1000) or 0)
end

-- Shows the process of a new entry as one that has applied, and to which nobody can object.
function tell_old_clients(at, id, process)
  local peer = space.peers[id] or {process = process, addresses = {}}
  space.peers[id] = peer
  if peer.process == process then
    peer.next = nil
  else
    local claimed_us = peer.next == process and 0 or peer.claimed_us or 0
    peer.next_us = max(now_us, space.roster.outlasted_us[at], claimed_us + space.ttl_ms * 1010)
    peer.process, peer.next, peer.claimed_us = NOBODY, process, now_us
  end
end

-- Handles a client's report that this process acts as the member `id` at this address. The address is `-` if it may not be the member's.
function introduce(id, process, address)
  local at = place_of_member(id)
  if not (at and space.roster) or space.failovers or id == space.id or is_barred(id, process) then return end
  if not space.peers[id] then
    space.peers[id] = {process = process, addresses = {}}
    set_entry(at, process .. ':0')
  end
  local peer = space.peers[id]
  update_peer(peer, id)
  if process == peer.process then
    if peer.next then
      peer.next, peer.objected_us, space.view = nil, now_us, space.view + 1
      set_entry(at, process .. ':0')
    end
    if address ~= '-' then add_address(peer, address) end
  elseif process ~= peer.next and now_us - max(peer.objected_us or 0, peer.next and peer.claimed_us or 0) >= OBJECTION_US then
    -- Each change makes all clients introduce their processes again. OBJECTION_US limits how often, if they reach two new ones. A new
    -- applicant inherits the due time of one that has never counted. The last application counts too, so a replaced process cannot
    -- return at once.
    local over_us = max(space.voted_us, peer.claimed_us or 0) + space.ttl_ms * 1010
    peer.next_us = peer.next and process_of(space.roster.entries[at]) == NOBODY and peer.next_us or max(now_us, over_us)
    peer.next, peer.claimed_us, space.view = process, now_us, space.view + 1
    set_entry(at, NO_ENTRY)
    outlast(at, space.voted_us > space.quarantine_until_us and peer.next_us or 0)
  end
end

-- Delays the votes of a process that the client does not count yet. One that has entered by a roster has got its wait from that.
function hold_for_old_client(lasts_ms)
  local roster = space.roster
  local own = roster and roster.is_confirmed and roster.entries[place_of_member(space.id)]
  if not own or match(own, ':0$') then wait_for_memory(lasts_ms, 'another server had its place, and may still vote') end
end

-- Notes a batch with an unmarked voter text. Returns why it gets no vote, or false. It counts even then, so that pages stop.
function admit_old_batch()
  space.unmarked_until_us = now_us + outlasting_ms(space.ttl_ms) * 1000
  return now_us < space.paged_until_us and CAUGHT_UP
end

function shut_out_old_clients()
  space.paged_until_us = now_us + outlasting_ms(space.ttl_ms) * 1000
end
