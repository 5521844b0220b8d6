//! A node's view of its cluster: the reply to `CLUSTER SLOTS`, the only such command that clients may send.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use fred::prelude::Value;
use leasehold_proto::trouble::Trouble;

use super::{PLAIN, location};
use crate::config::Location;
use crate::redis::failure::Failure;
use crate::redis::pipeline::Reply;
use crate::redis::reply::trouble;

/// Which nodes serve which slots.
#[derive(Clone)]
pub(super) struct SlotMap {
    /// The node that was asked.
    pub(super) source: Location,
    /// Slots, and their nodes. The primary comes first.
    ranges: Vec<(RangeInclusive<i64>, Vec<Location>)>,
    /// The ids of all these nodes.
    ids: BTreeSet<String>,
}

impl SlotMap {
    /// The command that asks for it.
    pub(super) const QUESTION: &[&str] = &["CLUSTER", "SLOTS"];

    pub(super) fn parse(reply: Reply, source: &Location) -> Result<Self, Trouble> {
        let reply = reply.map_err(|error| match &error {
            Failure::Server(text) if text.contains("cluster support disabled") => {
                Trouble::new("it is not in a cluster", PLAIN)
            }
            _ => trouble(&error),
        })?;
        let mut map = Self { source: source.clone(), ranges: Vec::new(), ids: BTreeSet::new() };
        for range in reply.into_array() {
            map.add(&range);
        }
        if map.ranges.is_empty() {
            return Err(Trouble::new(
                "it knows no node that serves a slot",
                format!("see `redis-cli --cluster check {}`", source.label()),
            ));
        }
        Ok(map)
    }

    /// Adds `[first slot, last slot, primary, replica, …]`, where a node is `[host, port, id, …]`. Skips anything else.
    fn add(&mut self, range: &Value) -> Option<()> {
        let Value::Array(fields) = range else { return None };
        let [first, last, nodes @ ..] = &fields[..] else { return None };
        let slots = first.as_i64()?..=last.as_i64()?;
        location(nodes.first()?, &self.source)?;
        let mut locations = Vec::with_capacity(nodes.len());
        for node in nodes {
            let (Value::Array(fields), Some(location)) = (node, location(node, &self.source)) else {
                continue;
            };
            // A proxy that imitates a cluster may leave the id out.
            self.ids.insert(fields.get(2).and_then(Value::as_string).unwrap_or_else(|| location.label()));
            locations.push(location);
        }
        self.ranges.push((slots, locations));
        Some(())
    }

    /// Whether at least half of this map's nodes are in the other one too. One is not enough, because a node keeps its
    /// id when it is removed and joins another cluster.
    pub(super) fn is_same_cluster(&self, other: &Self) -> bool {
        2 * self.ids.intersection(&other.ids).count() >= self.ids.len()
    }

    pub(super) fn primary_of(&self, slot: u16) -> Option<&Location> {
        self.ranges.iter().find(|(slots, _)| slots.contains(&slot.into()))?.1.first()
    }

    /// `None` unless the node is a primary.
    pub(super) fn highest_slot_of(&self, node: &Location) -> Option<u16> {
        let own = self.ranges.iter().filter(|(_, nodes)| nodes.first() == Some(node));
        own.map(|(slots, _)| *slots.end()).max()?.try_into().ok()
    }

    /// Each node, once for each of its ranges.
    pub(super) fn nodes(&self) -> impl Iterator<Item = &Location> {
        self.ranges.iter().flat_map(|(_, nodes)| nodes)
    }
}

/// The smallest number whose hash slot is `slot`. Keys with this hash tag are in that slot.
pub(in crate::redis) fn hash_tag(slot: u16) -> u32 {
    // Every slot has one below this.
    const END: u32 = 110_000;
    // Those of the default slots come first, because a search takes milliseconds.
    let mut tags = [41_402, 5_405, 39_296].into_iter().chain(0..END);
    tags.find(|&tag| slot_of(tag) == slot).unwrap_or(END)
}

pub(in crate::redis) fn slot_of(tag: u32) -> u16 {
    fred::util::redis_keyslot(tag.to_string().as_bytes())
}
