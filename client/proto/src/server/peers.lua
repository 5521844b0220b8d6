-- Tracks which process votes as each of the other members. Two servers may have the data of one member: after a data folder was
-- copied, or while an upgraded server starts before the old one has stopped. Clients introduce the processes that they reach to
-- the other members. A client counts a member's vote together with this server's only if this server knows the same process.
--
-- A new process replaces the old one once all leases granted with the old one have ended. Until then,
-- a client that still reaches the old one objects, and the old one keeps its place. Each change alters
-- this server's voter text, so every client looks at this server again before it votes for them.

local OBJECTION_US = 5000000 -- how long other processes cannot apply after an objection or an application
local ADDRESSES_MAX = 8 -- how many addresses to remember for each member

function read_peers(text)
  local peers = {}
  for id, process, addresses in gmatch(text, '(%x+):(%x+):([^,]*)') do
    local peer = {process = process, addresses = {}}
    for address in gmatch(addresses, '[^|]+') do peer.addresses[#peer.addresses + 1] = address end
    peers[id] = peer
  end
  return peers
end

-- Replaces the process with the next one when it is due.
local function update_peer(peer)
  if peer.next and now_us >= peer.next_us then peer.process, peer.next = peer.next, nil end
end

-- Returns the peers, sorted by id, or `-` if there are none. A record has ID:PROCESS:ADDRESS|...,... and a
-- reply has ID:PROCESS:NEXT:MS:ADDRESS|...,... NEXT replaces PROCESS in MS milliseconds, and may be empty.
function peers_text(is_answer)
  local texts = {}
  for id, peer in pairs(space.peers) do
    update_peer(peer)
    local next_text = ''
    if is_answer then
      next_text = ':' .. (peer.next or '') .. ':' .. (peer.next and math.ceil((peer.next_us - now_us) / 1000) or 0)
    end
    -- The record already names the next process: the quarantine after a restart outlasts all leases granted with the current one.
    local process = not is_answer and peer.next or peer.process
    texts[#texts + 1] = id .. ':' .. process .. next_text .. ':' .. concat(peer.addresses, '|')
  end
  table.sort(texts)
  return #texts > 0 and concat(texts, ',') or '-'
end

local function add_address(peer, address)
  for _, known in ipairs(peer.addresses) do
    if known == address then return end
  end
  if #peer.addresses == ADDRESSES_MAX then table.remove(peer.addresses, 1) end
  peer.addresses[#peer.addresses + 1] = address
end

-- Handles a client's report that this process acts as the member `id` at this address. The address is `-` if it may not be the member's.
function introduce(id, process, address)
  local peer = space.peers[id] or {process = process, addresses = {}}
  space.peers[id] = peer
  update_peer(peer)
  if process == peer.process then
    if peer.next then
      peer.next, peer.objected_us = nil, now_us
      space.view = space.view + 1
    end
    if address ~= '-' then add_address(peer, address) end
  elseif process ~= peer.next and now_us - max(peer.objected_us or 0, peer.next and peer.claimed_us or 0) >= OBJECTION_US then
    -- Each change makes all clients introduce their processes again. OBJECTION_US limits how often,
    -- if they reach two new ones. A new applicant inherits the due time of the one it replaces, which
    -- never counted. The last application counts too, so a replaced process cannot return at once.
    local over_us = max(space.voted_us, peer.claimed_us or 0) + space.ttl_ms * 1010
    peer.next_us = peer.next and peer.next_us or max(now_us, over_us)
    peer.next = process
    peer.claimed_us = now_us
    space.view = space.view + 1
  end
end
