//! What a record says of the members besides their ids: `addresses.lua` in Rust.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::membership::join::{Encoded, MemberId, Peer, ProcessId, decode_addresses};

/// The number of addresses remembered for each member.
const ADDRESSES_MAX: usize = 8;

/// Adds an address, in place of the oldest if there are too many.
pub(super) fn add_address(addresses: &mut Vec<Arc<str>>, address: &Arc<str>) {
    if addresses.contains(address) {
        return;
    }
    if addresses.len() == ADDRESSES_MAX {
        addresses.remove(0);
    }
    addresses.push(Arc::clone(address));
}

/// Addresses in the format of a record.
pub(super) fn addresses_text(addresses: &[Arc<str>]) -> String {
    Vec::from_iter(addresses.iter().map(|address| Encoded(address).to_string())).join("|")
}

/// Each other member's last known process, and the further addresses by which clients reach it.
#[derive(Clone, Debug, Default)]
pub(super) struct Peers(BTreeMap<MemberId, (ProcessId, Vec<Arc<str>>)>);

impl Peers {
    pub(super) fn process_of(&self, id: MemberId) -> ProcessId {
        self.0.get(&id).map_or(ProcessId::NOBODY, |(process, _)| *process)
    }

    pub(super) fn set_process(&mut self, id: MemberId, process: ProcessId) {
        self.0.entry(id).or_insert_with(|| (process, Vec::new())).0 = process;
    }

    /// Forgets a member's process and addresses.
    pub(super) fn clear(&mut self, id: MemberId) {
        self.0.insert(id, (ProcessId::NOBODY, Vec::new()));
    }

    pub(super) fn add_address(&mut self, id: MemberId, address: &Arc<str>) {
        self.0.get_mut(&id).into_iter().for_each(|(_, addresses)| add_address(addresses, address));
    }

    /// The other members, for a reply.
    pub(super) fn list(&self) -> Vec<Peer> {
        self.0.iter().map(|(&id, (_, addresses))| Peer { id, addresses: addresses.clone() }).collect()
    }

    /// The field of a record.
    pub(super) fn text(&self) -> String {
        let text = |(id, (process, addresses)): (&MemberId, &(ProcessId, Vec<Arc<str>>))| {
            format!("{id}:{process}:{}", addresses_text(addresses))
        };
        if self.0.is_empty() { "-".to_owned() } else { Vec::from_iter(self.0.iter().map(text)).join(",") }
    }

    /// Parses the field of a record.
    pub(super) fn parse(peers: &str) -> Self {
        let known = |text: &str| {
            let mut parts = text.splitn(3, ':');
            let id = MemberId::from_hex(parts.next()?)?;
            let process = ProcessId::from_hex(parts.next()?)?;
            Some((id, (process, decode_addresses(parts.next()?)?)))
        };
        Self(peers.split(',').filter_map(known).collect())
    }
}
