//! Tracks which process votes as each of the other members: `peers.lua` in Rust.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use crate::membership::join::{Encoded, Introduction, MemberId, Peer, ProcessId, decode_address};

/// How long an endpoint ignores introductions of other processes after the known one has objected, or another one has
/// applied for the place. If clients reach two new processes, each change would make all of them introduce theirs
/// again.
const OBJECTION_US: u64 = 5_000_000;
/// The number of addresses remembered for each member.
const ADDRESSES_MAX: usize = 8;

/// What an endpoint knows about the other members of its set.
#[derive(Clone, Debug, Default)]
pub(super) struct Peers {
    known: BTreeMap<MemberId, KnownPeer>,
    /// Incremented whenever a voting process changes. Clients then look at the endpoint before it votes for
    /// them again.
    view: u64,
}

#[derive(Clone, Debug)]
struct KnownPeer {
    process: ProcessId,
    next: Option<(ProcessId, u64)>,
    objected_us: Option<u64>,
    /// When `next` applied for the place. Libraries hand this field over by its name.
    claimed_us: u64,
    addresses: Vec<Arc<str>>,
}

impl KnownPeer {
    const fn new(process: ProcessId, addresses: Vec<Arc<str>>) -> Self {
        Self { process, next: None, objected_us: None, claimed_us: 0, addresses }
    }

    /// Replaces the process by the next one when its time has come.
    fn update(&mut self, now_us: u64) {
        if let Some((next, _)) = self.next.take_if(|(_, at_us)| *at_us <= now_us) {
            self.process = next;
        }
    }
}

impl Peers {
    pub(super) fn forget(&mut self) {
        self.known.clear();
    }

    /// Makes clients look at the endpoint again.
    pub(super) const fn change_view(&mut self) {
        self.view += 1;
    }

    /// The last part of the voter text.
    pub(super) fn voter_suffix(&self) -> String {
        if self.view == 0 { String::new() } else { format!(":{}", self.view) }
    }

    /// Handles a client's report that this process acts as a member. `voted_us` is when the endpoint ran its
    /// last batch, and `ttl_ms` is the longest TTL.
    pub(super) fn introduce(&mut self, introduction: &Introduction, voted_us: u64, ttl_ms: u32, now_us: u64) {
        let Introduction { id, process, address } = introduction;
        let peer = self.known.entry(*id).or_insert_with(|| KnownPeer::new(*process, Vec::new()));
        peer.update(now_us);
        if peer.process == *process {
            if peer.next.take().is_some() {
                peer.objected_us = Some(now_us);
                self.view += 1;
            }
            if let Some(address) = address.as_ref().filter(|address| !peer.addresses.contains(address)) {
                if peer.addresses.len() == ADDRESSES_MAX {
                    peer.addresses.remove(0);
                }
                peer.addresses.push(Arc::clone(address));
            }
            return;
        }
        let settled_us = peer.next.map(|_| peer.claimed_us).max(peer.objected_us);
        let may_apply = settled_us.is_none_or(|at_us| now_us.saturating_sub(at_us) >= OBJECTION_US);
        if may_apply && peer.next.is_none_or(|(next, _)| next != *process) {
            // A new applicant inherits the waiting time of the one it replaces, which never voted. The
            // last application counts too, so a process that was replaced cannot return at once.
            let over_us = voted_us.max(peer.claimed_us) + u64::from(ttl_ms) * 1_010;
            let at_us = peer.next.map_or_else(|| over_us.max(now_us), |(_, at_us)| at_us);
            peer.next = Some((*process, at_us));
            peer.claimed_us = now_us;
            self.view += 1;
        }
    }

    /// Handles a clock that was set back, which must not make a wait longer.
    pub(super) fn set_back(&mut self, step_us: u64) {
        for known in self.known.values_mut() {
            if let Some((_, at_us)) = &mut known.next {
                *at_us = at_us.saturating_sub(step_us);
            }
            known.claimed_us = known.claimed_us.saturating_sub(step_us);
            known.objected_us = known.objected_us.map(|at_us| at_us.saturating_sub(step_us));
        }
    }

    /// The other members, for a reply.
    pub(super) fn list(&mut self, now_us: u64) -> Vec<Peer> {
        let peer = |(id, known): (&MemberId, &mut KnownPeer)| {
            known.update(now_us);
            let left_ms = |at_us: u64| at_us.saturating_sub(now_us).div_ceil(1_000);
            let next = known.next.map(|(next, at_us)| (next, left_ms(at_us)));
            Peer { id: *id, process: known.process, next, addresses: known.addresses.clone() }
        };
        self.known.iter_mut().map(peer).collect()
    }

    /// The last part of a record. It names the next process, because a restart outlasts all leases granted
    /// with the current one.
    pub(super) fn text(&self) -> String {
        let mut text = format!(" view={} peers=", self.view);
        for (place, (id, known)) in self.known.iter().enumerate() {
            let process = known.next.map_or(known.process, |(next, _)| next);
            let addresses: Vec<String> =
                known.addresses.iter().map(|address| Encoded(address).to_string()).collect();
            let comma = if place == 0 { "" } else { "," };
            // Writing to a `String` cannot fail.
            let _ = write!(text, "{comma}{id}:{process}:{}", addresses.join("|"));
        }
        if self.known.is_empty() {
            text.push('-');
        }
        text
    }

    /// Parses the last part of a record. Library versions before 5 did not write it.
    pub(super) fn parse(view: Option<&str>, peers: Option<&str>) -> Self {
        let known = |text: &str| {
            let mut parts = text.splitn(3, ':');
            let id = MemberId::from_hex(parts.next()?)?;
            let process = ProcessId::from_hex(parts.next()?)?;
            let addresses = parts.next()?.split('|').filter(|address| !address.is_empty());
            Some((id, KnownPeer::new(process, addresses.filter_map(decode_address).collect())))
        };
        Self {
            known: peers.unwrap_or_default().split(',').filter_map(known).collect(),
            view: view.and_then(|view| view.parse().ok()).unwrap_or_default(),
        }
    }
}
