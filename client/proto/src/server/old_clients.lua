-- luacheck: globals OldClients space
-- luacheck: read globals bit max now_us outlasting_ms wait_for_memory Entries Members
--
-- Serves the clients of 0.2.0, which know no rosters in an ordinary set. They count two votes together if each member's `peers` has the
-- other's process. They introduce a new process, which replaces the old one once all leases granted with that have ended. Until then, a
-- client that still reaches the old one objects. This file keeps those peers and the roster in step.
--
-- Such a client may count an old process's vote for a second after it was given up, so catching up is not safe beside it. Newer clients
-- mark their voter text. A server takes part in catching up, or runs unmarked batches, and lets the longest TTL pass in between.

OldClients = {}

local OBJECTION_US = 5000000 -- how long other processes cannot apply after an objection or an application
local CAUGHT_UP = 'a server has just caught up, so clients before 0.3.0 get no vote for up to 31 s: wait, or upgrade this client'

-- Replaces the process with the next one when it is due.
local function update_peer(peer, id)
  if not peer.next or now_us < peer.next_us then return end
  peer.process, peer.next = peer.next, nil
  local at = Entries.place_of(id)
  if space.roster and space.roster.entries[at] == Entries.NONE then Entries.set(at, peer.process .. ':0') end
end

-- Returns PROCESS:NEXT:MS for a reply. NEXT replaces PROCESS in MS milliseconds, and may be empty.
function OldClients.peer_text(peer, id)
  update_peer(peer, id)
  return peer.process .. ':' .. (peer.next or '') .. ':' .. (peer.next and math.ceil((peer.next_us - now_us) / 1000) or 0)
end

-- Shows the process of a new entry as one that has applied, and to which nobody can object.
function OldClients.tell(at, id, process)
  local peer = space.peers[id] or {process = process, addresses = {}}
  space.peers[id] = peer
  if peer.process == process then
    peer.next = nil
  else
    local over_us = peer.next == process and peer.next_us or (peer.claimed_us or 0) + space.ttl_ms * 1010
    peer.next_us = max(now_us, space.roster.outlasted_us[at], over_us)
    peer.process, peer.next, peer.claimed_us = Members.NOBODY, process, now_us
  end
end

-- Handles a client's report that this process acts as the member `id` at this address. The address is `-` if it may not be the member's.
function OldClients.introduce(id, process, address)
  local at = Entries.place_of(id)
  if not (at and space.roster) or space.failovers or id == space.id or Entries.is_barred(id, process) then return end
  if not space.peers[id] then
    space.peers[id] = {process = process, addresses = {}}
    Entries.set(at, process .. ':0')
  end
  local peer = space.peers[id]
  update_peer(peer, id)
  if process == peer.process then
    if peer.next then
      peer.next, peer.objected_us, space.view = nil, now_us, space.view + 1
      Entries.set(at, process .. ':0')
      space.roster.outlasted_us[at] = peer.outlasted_us or 0 -- the applicant has never counted
    end
    if address ~= '-' then Members.add_address(peer.addresses, address) end
  elseif process ~= peer.next and now_us - max(peer.objected_us or 0, peer.next and peer.claimed_us or 0) >= OBJECTION_US then
    -- Each change makes all clients introduce their processes again. OBJECTION_US limits how often, if they reach two new ones. A new
    -- applicant inherits the due time of one that has never counted. The last application counts too, so a replaced process cannot
    -- return at once.
    local over_us = max(space.voted_us, peer.claimed_us or 0) + space.ttl_ms * 1010
    peer.next_us = peer.next and Entries.process_of(space.roster.entries[at]) == Members.NOBODY and peer.next_us or max(now_us, over_us)
    if not peer.next then peer.outlasted_us = space.roster.outlasted_us[at] end
    peer.next, peer.claimed_us, space.view = process, now_us, space.view + 1
    Entries.set(at, Entries.NONE)
    Entries.outlast(at, space.counted_us + space.ttl_ms * 1020)
  end
end

-- Delays the votes of a process that the client does not count yet, unless it has already waited for every member's leases, or copied them.
function OldClients.hold(lasts_ms)
  local all = space.roster and 2 ^ #space.roster.entries - 1
  if all and bit.band(space.roster.heard, all) == all then return end
  wait_for_memory(lasts_ms, 'another server had its place, and may still vote')
end

-- Notes a batch with an unmarked voter text. Returns why it gets no vote, or false. It counts even then, so that pages stop.
function OldClients.admit_batch()
  space.unmarked_until_us = now_us + outlasting_ms(space.ttl_ms) * 1000
  return now_us < space.paged_until_us and CAUGHT_UP
end

function OldClients.shut_out()
  space.paged_until_us = now_us + outlasting_ms(space.ttl_ms) * 1000
end
