//! Limits the library's memory, for all spaces together: `budget.lua` in Rust.

use super::notes::Tally;

/// What the library takes without any lock.
const LIBRARY_BYTES: usize = 300_000;
/// With this many locks, a server grants no new lease.
const LOCKS_MAX: usize = 1_000_000;
/// With this many records of jobs in memory, further ones have only their keys.
const JOBS_MAX: usize = 100_000;
const QUEUE_BYTES_MAX: usize = 32_000_000;

const TOO_MANY: &str =
    "FULL it holds a million locks, which is its limit: hold fewer, or give some names to other servers";
const TOO_LARGE: &str = "FULL its locks would take over a quarter of its maxmemory: hold fewer locks, give them shorter \
     names, or raise maxmemory";

/// What some spaces use of a server's memory. Jobs may use half of the budget, and wait queues a quarter.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    /// The server's `maxmemory`, if it has one.
    pub(super) max_bytes: Option<usize>,
    pub(super) votes: Tally,
    pub(super) jobs: Tally,
    pub(super) queue_bytes: usize,
}

impl Usage {
    fn budget_bytes(self) -> usize {
        self.max_bytes.map_or(usize::MAX, |bytes| (bytes / 4).saturating_sub(LIBRARY_BYTES))
    }

    fn queue_bytes_max(self) -> usize {
        QUEUE_BYTES_MAX.min(self.budget_bytes() / 4)
    }

    fn is_budget_spent(self) -> bool {
        let jobs_bytes = self.jobs.bytes.min(self.budget_bytes() / 2);
        self.votes.bytes + jobs_bytes + self.queue_bytes.min(self.queue_bytes_max()) >= self.budget_bytes()
    }

    /// Why no new lease is granted, if so.
    pub(super) fn why_full(self) -> Option<&'static str> {
        if self.votes.len >= LOCKS_MAX {
            return Some(TOO_MANY);
        }
        self.is_budget_spent().then_some(TOO_LARGE)
    }

    pub(super) fn has_room_for_queues(self) -> bool {
        self.queue_bytes < self.queue_bytes_max() && !self.is_budget_spent()
    }

    pub(super) fn has_room_for_jobs(self) -> bool {
        self.jobs.len < JOBS_MAX && 2 * self.jobs.bytes < self.budget_bytes()
    }
}
