//! A grant, as histories and `violations.json` store it.

use std::ops::{Range, RangeInclusive};

use serde::{Deserialize, Serialize};

/// A grant, from the call of its acquisition to its end. All times are in nanoseconds on the machine-wide
/// clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GrantRecord {
    /// Unique within the run.
    pub grant_id: u64,
    pub node: u32,
    /// The number of the leased name.
    pub key: u32,
    /// The fencing token. `None` if the lock has none.
    pub token: Option<u64>,
    /// When the acquisition was called, before waiting and retries.
    pub call_ns: u64,
    pub granted_ns: u64,
    /// The holder's last deadline, after all renewals. `None` if the lease has none.
    pub valid_until_ns: Option<u64>,
    /// When the lock notified its holder of the loss.
    pub told_lost_ns: Option<u64>,
    pub release_call_ns: Option<u64>,
    pub release_done_ns: Option<u64>,
    /// The last protected write; `granted_ns` if there was none.
    pub last_act_ns: u64,
    pub release: ReleaseOutcome,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReleaseOutcome {
    /// The lease was lost, or the run ended first.
    #[default]
    NotCalled,
    /// The release removed the caller's own lock, or nothing.
    Clean,
    /// The release removed another holder's lock.
    Foreign,
    /// A timeout or a broken connection.
    Unknown,
}

impl GrantRecord {
    /// The time from the grant until the deadline, the loss notification or the call of the release,
    /// whichever comes first.
    pub fn valid_range(&self) -> Range<u64> {
        self.granted_ns..self.valid_end_ns().unwrap_or(u64::MAX)
    }

    /// The time from the grant up to and including the last write.
    pub fn acting_range(&self) -> Range<u64> {
        self.granted_ns..self.last_act_ns.max(self.granted_ns).saturating_add(1)
    }

    /// The time from the grant to the end of both ranges, in which a fault could do harm.
    pub fn hold(&self) -> RangeInclusive<u64> {
        let acting_until_ns = self.last_act_ns.max(self.granted_ns);
        self.granted_ns..=self.valid_end_ns().unwrap_or(acting_until_ns).max(acting_until_ns)
    }

    /// How long the holder acted after its own deadline.
    pub fn acted_late_ns(&self) -> Option<u64> {
        self.last_act_ns.checked_sub(self.valid_until_ns?).filter(|&late_ns| late_ns > 0)
    }

    fn valid_end_ns(&self) -> Option<u64> {
        [self.valid_until_ns, self.told_lost_ns, self.release_call_ns].into_iter().flatten().min()
    }
}
