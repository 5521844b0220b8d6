//! The phases of an acquisition and its lease.

use serde::{Deserialize, Serialize};

/// A phase with its own histogram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    DueToSent,
    SendLag,
    Acquire,
    Attempt,
    Hold,
    Renew,
    RenewalSlack,
    Release,
    LossNotice,
    Pipe,
}

impl Phase {
    pub const ALL: [Self; 10] = [
        Self::DueToSent,
        Self::SendLag,
        Self::Acquire,
        Self::Attempt,
        Self::Hold,
        Self::Renew,
        Self::RenewalSlack,
        Self::Release,
        Self::LossNotice,
        Self::Pipe,
    ];

    /// The name in files: the stem of a `.hgrm`, and the tag in a `.hlog`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::DueToSent => "due_to_sent",
            Self::SendLag => "send_lag",
            Self::Acquire => "acquire",
            Self::Attempt => "attempt",
            Self::Hold => "hold",
            Self::Renew => "renew",
            Self::RenewalSlack => "renewal_slack",
            Self::Release => "release",
            Self::LossNotice => "loss_notice",
            Self::Pipe => "pipe",
        }
    }

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|phase| phase.name() == name)
    }

    pub const fn help(self) -> &'static str {
        match self {
            Self::DueToSent => "From the time an acquisition was due to the time it was sent.",
            Self::SendLag => {
                "How late loadgen sent an acquisition, leaving out the nodes that a fault pauses."
            }
            Self::Acquire => {
                "From the time an acquisition was due to the grant, waiting and retries included."
            }
            Self::Attempt => "One attempt to acquire a lease, granted or not.",
            Self::Hold => "From the grant to the call of release.",
            Self::Renew => "One renewal.",
            Self::RenewalSlack => "How long the lease had left when its renewal finished.",
            Self::Release => "From the call of release to its return.",
            Self::LossNotice => {
                "From a lease's expiry until leasehold told the holder of the loss. A notice before the expiry counts as zero."
            }
            Self::Pipe => "From sending an acquisition to an adapter until the adapter calls its lock.",
        }
    }
}
