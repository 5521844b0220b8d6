//! The protected resource. It checks fencing tokens if the lock has them, and otherwise accepts every write.
//!
//! A holder writes when it begins, and again when its work is done, like somebody who reads an account and
//! later books a payment. Two holders that began from the same state do the same work twice. A lock exists to
//! prevent this.

use std::collections::HashMap;

use super::history::{Machines, node_of};

/// One write to the resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Write {
    pub(crate) key: u32,
    /// The grant under which the holder writes.
    pub(crate) grant_id: u64,
    pub(crate) granted_ns: u64,
    pub(crate) token: Option<u64>,
    /// When the holder began, if this write completes its work.
    pub(crate) ends_work_since_ns: Option<u64>,
}

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WriteVerdict {
    /// A later grant whose write was accepted, as `(granted_ns, grant_id)`. The writer is then a stale
    /// holder.
    pub(crate) superseded_by: Option<(u64, u64)>,
    /// Whether the resource accepted the write. It rejects tokens smaller than the largest it has seen.
    pub(crate) accepted: bool,
}

/// The resource of every name.
#[derive(Debug)]
pub(crate) struct Resource {
    machines: Machines,
    keys: HashMap<u32, KeyState>,
    tally: WriteTally,
}

#[derive(Debug, Default)]
struct KeyState {
    /// The latest of the grants whose writes were accepted, with its first write.
    latest: Option<Writer>,
    /// The largest accepted token.
    largest_token: Option<u64>,
    /// When and by which node work was last done for the first time.
    last_done: Option<(u64, u32)>,
}

#[derive(Clone, Copy, Debug)]
struct Writer {
    granted_ns: u64,
    grant_id: u64,
    at_ns: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct WriteTally {
    pub(crate) writes: u64,
    /// Writes by stale holders.
    pub(crate) stale: u64,
    /// Stale writes that the resource accepted.
    pub(crate) stale_accepted: u64,
    /// Completed work that was accepted.
    pub(crate) done: u64,
    /// Work that another holder had already done since this one began.
    pub(crate) done_again: u64,
}

impl Resource {
    pub(crate) fn new(machines: Machines) -> Self {
        Self { machines, keys: HashMap::new(), tally: WriteTally::default() }
    }

    /// Adds a write made at `at_ns`. Writes must be added in chronological order.
    pub(crate) fn write(&mut self, write: &Write, at_ns: u64) -> WriteVerdict {
        let state = self.keys.entry(write.key).or_default();
        let own = Writer { granted_ns: write.granted_ns, grant_id: write.grant_id, at_ns };
        let verdict = WriteVerdict {
            superseded_by: state.superseder(own, self.machines),
            accepted: write.token >= state.largest_token,
        };
        let is_later =
            |latest: Writer| own.granted_ns >= latest.granted_ns && own.grant_id != latest.grant_id;
        // A holder that was paused just before it noted its grant seems to be the latest. Its token shows that it is not.
        if verdict.accepted && state.latest.is_none_or(is_later) {
            state.latest = Some(own);
        }
        if verdict.accepted {
            state.largest_token = write.token;
            if let Some(since_ns) = write.ends_work_since_ns {
                let again = state.is_done_since(since_ns, node_of(write.grant_id), self.machines);
                if !again {
                    state.last_done = Some((at_ns, node_of(write.grant_id)));
                }
                self.tally.done += 1;
                self.tally.done_again += u64::from(again);
            }
        }
        let is_stale = verdict.superseded_by.is_some();
        self.tally.writes += 1;
        self.tally.stale += u64::from(is_stale);
        self.tally.stale_accepted += u64::from(is_stale && verdict.accepted);
        verdict
    }

    pub(crate) fn tally(&self) -> WriteTally {
        self.tally
    }
}

impl KeyState {
    /// Whether somebody has certainly done the work since `since_ns`. Repeated work changes nothing, so only
    /// the first time counts.
    fn is_done_since(&self, since_ns: u64, node: u32, machines: Machines) -> bool {
        self.last_done
            .is_some_and(|(done_ns, by)| done_ns > since_ns.saturating_add(machines.margin_ns(node, by)))
    }

    /// The latest writer, if it was certainly granted later than `own` and certainly wrote earlier.
    fn superseder(&self, own: Writer, machines: Machines) -> Option<(u64, u64)> {
        let later = self.latest.filter(|latest| {
            let margin_ns = machines.margin_ns(node_of(own.grant_id), node_of(latest.grant_id));
            let wrote_earlier = margin_ns == 0 || own.at_ns.saturating_sub(latest.at_ns) > margin_ns;
            latest.granted_ns > own.granted_ns.saturating_add(margin_ns) && wrote_earlier
        });
        later.map(|later| (later.granted_ns, later.grant_id))
    }
}
