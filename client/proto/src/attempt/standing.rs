//! Where an attempt without an outcome stands, and what it does next. The first row that fits applies.
//!
//! | state | the replies so far | it waits | and then |
//! |---|---|---|---|
//! | [`Verdict::Majority`] | a majority granted the lock | no | settles the token |
//! | [`Verdict::Queued`], [`Wait::Turn`] | no majority is possible yet, but a majority granted the lock or queued the caller | for a hand-over or a refresh | |
//! | [`Verdict::Refused`] | no majority is possible, and the reason is clear | no | fails |
//! | [`Verdict::Short`] | those that were asked do not suffice | no | asks the others |
//! | [`Wait::Split`] | all were asked, and it has a part of the locks | until the slowest reply is late, at least 20 ms | gives its part back |
//! | [`Wait::All`] | all were asked | until the timeout | fails |
//! | [`Wait::HandOver`] | one endpoint has handed the lock over | 0.5 ms | asks the others |
//! | [`Wait::Holder`] | one endpoint says that the lock is held | 8 times its patience | asks the others |
//! | [`Wait::First`] | those that were asked may still grant it | for its patience | asks the others |

use super::messages::AttemptParams;
use super::votes::Votes;
use crate::quorum::Quorum;
use crate::time::NS_PER_MS;

/// How many times longer to wait if the lock is held.
const HELD_FACTOR: u64 = 8;
const HAND_OVER_NS_MAX: u64 = NS_PER_MS / 2;
const SPLIT_NS_MIN: u64 = 20 * NS_PER_MS;

/// The facts that select a row of the table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Standing {
    pub(super) quorum: Quorum,
    pub(super) votes: Votes,
    /// How many endpoints got the latest request.
    pub(super) asked: u32,
    /// Whether the caller may join queues.
    pub(super) may_queue: bool,
}

/// What the replies decide at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Majority,
    Queued,
    Refused,
    Short,
}

/// What an attempt waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// Its turn in the queue.
    Turn,
    /// A successor that takes over its places, because the missing replies of a split did not come.
    Successor,
    /// The missing replies, while it and another client are in each other's way.
    Split,
    /// The missing replies, with nobody left to ask.
    All,
    /// The rest of a hand-over. The wait is short and fixed, because the lock is idle meanwhile, and a slow link of
    /// either client would delay all waiters.
    HandOver,
    /// More word of a holder. The wait is long, because a lock on another endpoint would only be in the holder's way.
    Holder,
    /// The replies of those that were asked first.
    First,
}

impl Standing {
    /// `None` if more replies are needed.
    pub(super) fn verdict(&self) -> Option<Verdict> {
        let Self { quorum, votes, .. } = *self;
        let out = votes.held + votes.unable;
        let is_blocked = out + votes.places > quorum.spare();
        let is_exhausted = votes.total() >= self.asked && !votes.is_handing_over(quorum);
        if votes.yes.len() >= quorum.majority() {
            Some(Verdict::Majority)
        } else if is_blocked && self.may_queue && out <= quorum.spare() {
            Some(Verdict::Queued)
        } else if is_blocked && self.is_reason_clear() {
            Some(Verdict::Refused)
        } else {
            (is_blocked || votes.unable > 0 || is_exhausted).then_some(Verdict::Short)
        }
    }

    /// Whether the missing replies can no longer turn "no quorum" into "held".
    const fn is_reason_clear(&self) -> bool {
        let pending = self.quorum.endpoints().saturating_sub(self.votes.total());
        self.votes.reported >= self.quorum.majority()
            || self.votes.reported + pending < self.quorum.majority()
    }

    /// What an attempt that is not queued waits for.
    pub(super) const fn wait(&self) -> Wait {
        let has_asked_all = self.asked == self.quorum.endpoints();
        if has_asked_all && self.votes.is_split(self.quorum) {
            Wait::Split
        } else if has_asked_all {
            Wait::All
        } else if self.votes.was_handed_over {
            Wait::HandOver
        } else if self.votes.has_seen_holder {
            Wait::Holder
        } else {
            Wait::First
        }
    }
}

impl Wait {
    /// How long the wait lasts. `None` if the attempt does not end it by itself.
    pub(super) fn length_ns(self, params: &AttemptParams) -> Option<u64> {
        let timeout_ns = params.reply_timeout_ns();
        let held_ns = params.patience_ns.saturating_mul(HELD_FACTOR);
        match self {
            Self::Turn | Self::Successor => None,
            Self::Split => Some(params.late_ns.max(SPLIT_NS_MIN).min(timeout_ns)),
            Self::All => Some(timeout_ns),
            Self::HandOver => Some(HAND_OVER_NS_MAX.min(timeout_ns)),
            Self::Holder => Some(held_ns.min(params.patience_ns_max)),
            Self::First => Some(params.patience_ns.min(timeout_ns)),
        }
    }
}
