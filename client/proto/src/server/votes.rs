//! What a space has promised, all in the library's memory. In Lua, these are fields of the space: see `record.lua`.

use std::sync::Arc;

use super::notes::{Notes, Tally};
use super::tokens::Tokens;
use crate::validity::TTL_MS_MAX;
use crate::{FencingToken, OwnerId};

/// A space's locks and other promises.
#[derive(Clone, Debug, Default)]
pub struct Votes {
    /// The owner and the token, by [`lock_key`](crate::Space::lock_key).
    pub locks: Notes<(OwnerId, FencingToken)>,
    /// The owners of grace locks, by the same key.
    pub graces: Notes<OwnerId>,
    /// The reasons, by owner.
    pub revocations: Notes<Arc<str>>,
    /// The owners that have released while pages were on their way.
    pub released: Notes<()>,
    /// The texts of the jobs' records, by their keys in the data.
    pub jobs: Notes<String>,
    /// The largest tokens.
    pub tokens: Tokens,
}

impl Votes {
    /// Counts all notes but the jobs'.
    pub(super) fn tally(&self) -> Tally {
        self.locks
            .tally()
            .plus(self.graces.tally())
            .plus(self.revocations.tally())
            .plus(self.released.tally())
    }

    /// Frees what has expired. A lock from before a step back of the clock ends after the longest TTL.
    pub(super) fn sweep(&mut self, now_us: u64) {
        let latest_us = now_us + u64::from(TTL_MS_MAX) * 1_000;
        self.locks.sweep(now_us, latest_us);
        self.graces.sweep(now_us, latest_us);
        self.released.sweep(now_us, latest_us);
        self.revocations.sweep(now_us, u64::MAX);
        self.jobs.sweep(now_us, u64::MAX);
    }
}
