//! Reads an endpoint's reason back from its text.
//!
//! Programs construct and match the released errors and states, so those can get no further field, and a reason's text must carry
//! its kind. This is the only code that reads such a text. It uses the constants that wrote the text, and no command depends on it.

use leasehold_proto::advice::Action;
use leasehold_proto::membership::MembershipError;
use leasehold_proto::remedy;
use leasehold_proto::trouble::Trouble;

/// The whole reasons of an endpoint that works.
pub(super) const GRANTED: &str = "granted";
pub(super) const HELD: &str = "held by another client";
pub(crate) const NOT_AWAITED: &str = "not waited for: the others had decided";
pub(crate) const READY: &str = "ready";
/// The whole reason if this client holds the lease, or has left its lock to expire.
pub(crate) const HELD_HERE: &str = "held by this client";
pub(crate) const LEFT_HERE: &str = "left to expire by this client";

/// How reasons begin.
pub(crate) const IN_QUARANTINE: &str = "in quarantine";
pub(crate) const WAITING: &str = "waiting: ";

/// How reasons end.
pub(super) const SLOTS_TAKEN: &str = "slots are taken";
pub(super) const NOT_TAKEN: &str = " (the caller was late)";
pub(super) const RECORDING_START: &str = " (while recording the start)";
const MUST_WAIT: &str = " (it votes by itself afterwards)";

/// What a reason means for the message around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gist {
    /// Nothing is wrong with the endpoint.
    Works,
    /// It may only be waiting for the other endpoints.
    Waits,
    /// It is in quarantine, and not because it evicts keys.
    LostData,
    /// The same, and this client's reader must not be shown a way around the quarantine.
    MustWait,
    /// It has answered lately, but not in time.
    Slow,
    HeldHere,
    LeftHere,
    /// The name has several holders, and no room for another.
    SlotsTaken,
    /// The lease was granted in time, but its caller did not take it.
    NotTaken,
    /// The endpoint was asked to record a job's start.
    RecordingStart,
    Other,
}

impl Gist {
    /// Marks a reason for a client that creates no set. Whoever prints its error cannot know of that setting.
    pub(crate) fn without_shortcut(reason: String) -> String {
        if Self::of(&reason) == Self::LostData { reason + MUST_WAIT } else { reason }
    }

    pub(crate) fn of(reason: &str) -> Self {
        match reason {
            GRANTED | HELD | NOT_AWAITED | READY => Self::Works,
            HELD_HERE => Self::HeldHere,
            LEFT_HERE => Self::LeftHere,
            _ if reason.ends_with(SLOTS_TAKEN) => Self::SlotsTaken,
            _ if reason.ends_with(NOT_TAKEN) => Self::NotTaken,
            _ if reason.ends_with(RECORDING_START) => Self::RecordingStart,
            _ if reason.ends_with(MUST_WAIT) => Self::MustWait,
            _ if reason.starts_with(WAITING) || reason.ends_with(&MembershipError::Unknown.to_string()) => {
                Self::Waits
            }
            _ if reason.ends_with(&remedy![Action::StopEvicting].to_string()) => Self::Other,
            _ if reason.contains(IN_QUARANTINE) => Self::LostData,
            _ if reason == Trouble::slow().to_string() => Self::Slow,
            _ => Self::Other,
        }
    }
}
