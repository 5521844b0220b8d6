-- luacheck: globals Members space
-- luacheck: read globals match gmatch format concat sub random_id
--
-- What a record says of the members besides their ids.
--   peers      in an ordinary set: each other member's last known process, and the further addresses by which clients reach it
--   home       the addresses by which clients reach this member. A record from before library 17 has none until a client tells one
--   replaced   for each member that an operator has given another server, how often: its generation

Members = {}

Members.NOBODY = '0000000000000000' -- in place of a process
local ADDRESSES_MAX = 8 -- how many addresses to remember for each member

function Members.ids()
  local ids = {}
  for id in gmatch(space.members, '(%x+)@') do ids[#ids + 1] = id end
  return ids
end

function Members.read_addresses(text)
  local addresses = {}
  for address in gmatch(text, '[^|]+') do addresses[#addresses + 1] = address end
  return addresses
end

function Members.read_peers(text)
  local peers = {}
  for id, process, addresses in gmatch(text, '(%x+):(%x+):([^,]*)') do
    peers[id] = {process = process, addresses = Members.read_addresses(addresses)}
  end
  return peers
end

-- Returns ID:PROCESS:ADDRESS|...,... sorted by id, or `-` if there are no peers. `process_text` gives a peer's PROCESS.
function Members.peers_text(process_text)
  local texts = {}
  for id, peer in pairs(space.peers) do texts[#texts + 1] = id .. ':' .. process_text(peer, id) .. ':' .. concat(peer.addresses, '|') end
  table.sort(texts)
  return #texts > 0 and concat(texts, ',') or '-'
end

function Members.add_address(addresses, address)
  for _, known in ipairs(addresses) do
    if known == address then return end
  end
  if #addresses == ADDRESSES_MAX then table.remove(addresses, 1) end
  addresses[#addresses + 1] = address
end

-- Returns a member's recorded address, or nil.
function Members.address_of(id)
  return match(space.members, id .. '@([^,]*)')
end

function Members.generation_of(id)
  return tonumber(match(space.replaced, id .. ':(%d+)') or 0)
end

-- Returns an id for this process. That of a replaced member begins with the generation, so the others can tell one with older data.
function Members.draw_process()
  local generation = Members.generation_of(space.id)
  return generation > 0 and format('%08x', generation) .. sub(random_id(), 9) or random_id()
end

-- Gives a member another address, and forgets its earlier ones.
function Members.readdress(member, generation, address)
  local replaced = {}
  for _, id in ipairs(Members.ids()) do
    local count = id == member and generation or Members.generation_of(id)
    if count > 0 then replaced[#replaced + 1] = format('%s:%d', id, count) end
  end
  space.replaced = concat(replaced, ',')
  space.members = string.gsub(space.members, member .. '@[^,]*', function() return member .. '@' .. address end)
  space.peers[member] = not space.failovers and {process = Members.NOBODY, addresses = {}} or nil
end
