//! Finds simultaneous holders of a name, by a sweep over the ranges in which they held it, ordered by start.

use std::ops::Range;
use std::sync::Arc;

use loadgen_record::{Count, GrantRecord};

use super::history::Machines;

/// The current holders of a name. Ranges that ended before the latest start are dropped, so the memory
/// depends only on the number of simultaneous holders.
#[derive(Clone, Debug, Default)]
pub(crate) struct OpenRanges {
    /// Each with its end, ordered by that and by its id. There is seldom more than one.
    open: Vec<(u64, Arc<GrantRecord>)>,
}

/// Two ranges that overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Overlap {
    /// The other holder. If there are several, the one whose range ends last.
    pub(crate) other: Arc<GrantRecord>,
    pub(crate) length_ns: u64,
}

/// What a new range overlaps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Overlaps {
    pub(crate) longest: Option<Overlap>,
    /// Whether there is no certain overlap, but another machine's range ended within the clocks' margin.
    pub(crate) undecided: bool,
}

impl OpenRanges {
    /// Adds a holder's half-open range. Ranges must be added in the order of their start.
    pub(crate) fn add(
        &mut self,
        grant: &Arc<GrantRecord>,
        range: Range<u64>,
        machines: Machines,
    ) -> Overlaps {
        if range.is_empty() {
            return Overlaps::default();
        }
        let margin_max_ns = machines.margin_max_ns();
        let is_over = |end_ns: u64| end_ns.saturating_add(margin_max_ns) <= range.start;
        self.open.retain(|(end_ns, _)| !is_over(*end_ns));
        let mut found = Overlaps::default();
        for &(end_ns, ref other) in &self.open {
            let margin_ns = machines.margin_ns(grant.node, other.node);
            let length_ns = end_ns.min(range.end).saturating_sub(range.start);
            if length_ns > margin_ns {
                found.longest = Some(Overlap { other: Arc::clone(other), length_ns });
            } else {
                found.undecided |= margin_ns > 0;
            }
        }
        found.undecided &= found.longest.is_none();
        let at = self
            .open
            .partition_point(|(end_ns, other)| (*end_ns, other.grant_id) < (range.end, grant.grant_id));
        self.open.reserve_exact(1);
        self.open.insert(at, (range.end, Arc::clone(grant)));
        found
    }

    #[cfg(test)]
    pub(super) fn retained(&self) -> usize {
        self.open.len()
    }
}

/// The overlaps of all names.
#[derive(Debug, Default)]
pub(crate) struct OverlapTally {
    count: u64,
    undecided: u64,
}

impl OverlapTally {
    pub(crate) fn add(&mut self, found: &Overlaps) {
        self.count += u64::from(found.longest.is_some());
        self.undecided += u64::from(found.undecided);
    }

    /// The grants that overlapped with another, out of all `grants`.
    pub(crate) fn of(&self, grants: u64) -> Count {
        Count::new(self.count, grants)
    }

    pub(crate) fn undecided(&self, grants: u64) -> Count {
        Count::new(self.undecided, grants)
    }
}
