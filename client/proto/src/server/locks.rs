//! Operations on a lock, and its tokens: `locks.lua` in Rust.

use super::batch::{Batch, Target};
use super::tokens::{PROPOSAL_SLACK_US, TOKEN_END};
use crate::wire::operation::{Reply, SEALED};
use crate::{FencingToken, OwnerId};

/// The owner of a grace lock that stands for the copies of several.
pub(super) const SEVERAL: OwnerId = OwnerId::new(0);
const DISPUTED: &str = "it has copied the lock of another owner from another member";

/// Who holds a lock or a grace lock.
pub(super) enum LockState<Own> {
    Nothing,
    Own(Own),
    Foreign { left_ms: u64 },
}

/// The caller's own lock.
#[derive(Clone, Copy)]
pub(super) struct Held {
    pub(super) fence: FencingToken,
    pub(super) end_us: u64,
}

impl<Own> LockState<Own> {
    /// The caller's own lock, or the reply to a caller that needs it.
    pub(super) fn own(self) -> Result<Own, Reply> {
        match self {
            Self::Own(own) => Ok(own),
            Self::Nothing => Err(Reply::Missing),
            Self::Foreign { left_ms } => Err(Reply::Held { left_ms }),
        }
    }

    /// The same for a caller that needs it only not to be another's.
    fn own_or_nothing(self) -> Result<Option<Own>, Reply> {
        match self {
            Self::Nothing => Ok(None),
            state => state.own().map(Some),
        }
    }
}

/// An operation that returns `Err` has changed nothing. Both are its reply.
impl Batch<'_> {
    /// The refusal of a holder's operation, if copies dispute the name.
    pub(super) fn dispute(&self, target: &Target) -> Option<Reply> {
        let votes = &self.admission.votes;
        let (&graced, _) = votes.graces.get(&target.lock, self.now_us)?;
        let held = votes.locks.get(&target.lock, self.now_us);
        (graced == SEVERAL || held.is_some_and(|((holder, _), _)| *holder != graced))
            .then(|| Reply::Refused(DISPUTED.into()))
    }

    /// Refuses to settle the token of a lock that is a copy, or that a new process may have copied.
    pub(super) fn check_unsealed(&self, held: Held) -> Result<(), Reply> {
        if held.fence.get() > self.admission.votes.tokens.sealed {
            Ok(())
        } else {
            Err(Reply::Refused(SEALED.into()))
        }
    }

    pub(super) fn extend(
        &mut self,
        target: &Target,
        ttl_ms: u32,
        fence: FencingToken,
    ) -> Result<Reply, Reply> {
        let held = self.lock_of(target).own()?;
        self.raise_counter(target, fence);
        self.hold(target, held, ttl_ms);
        Ok(self.yes(fence))
    }

    pub(super) fn restore(
        &mut self,
        target: &Target,
        ttl_ms: u32,
        fence: FencingToken,
    ) -> Result<Reply, Reply> {
        self.grace_of(target).own_or_nothing()?;
        let held = self.lock_of(target).own_or_nothing()?;
        self.raise_counter(target, fence);
        self.hold(target, held.unwrap_or(Held { fence, end_us: 0 }), ttl_ms);
        Ok(self.yes(fence))
    }

    pub(super) fn advance_token(&mut self, target: &Target, fence: FencingToken) -> Result<Reply, Reply> {
        let held = self.lock_of(target).own()?;
        if held.fence > fence {
            return Err(Reply::Superseded);
        }
        self.check_unsealed(held)?;
        self.raise_counter(target, fence);
        self.admission.votes.locks.set(&target.lock, (target.owner, fence), held.end_us);
        Ok(self.yes(fence))
    }

    pub(super) fn grace(&mut self, target: &Target, ttl_ms: u32) -> Result<Reply, Reply> {
        self.lock_of(target).own_or_nothing()?;
        let end_us = self.grace_of(target).own_or_nothing()?.unwrap_or(0).max(self.end_us(ttl_ms));
        self.admission.votes.graces.set(&target.lock, target.owner, end_us);
        // In quarantine, a grace lock may be only the trial of `leasehold doctor`.
        if self.quarantine_ms == 0 {
            self.note_vote();
        }
        Ok(self.yes(FencingToken::new(0)))
    }

    pub(super) fn validate(&self, target: &Target) -> Result<Reply, Reply> {
        match (self.lock_of(target), self.grace_of(target)) {
            (LockState::Own(held), _) => Ok(self.yes(held.fence)),
            (_, LockState::Own(_)) => Ok(self.yes(FencingToken::new(0))),
            (LockState::Foreign { left_ms }, _) | (_, LockState::Foreign { left_ms }) => {
                Err(Reply::Held { left_ms })
            }
            (LockState::Nothing, LockState::Nothing) => Err(Reply::Missing),
        }
    }

    /// Acquires a lock that is free. Returns its token, or `None` if none is left.
    pub(super) fn take(&mut self, target: &Target, proposal: u64, ttl_ms: u32) -> Option<FencingToken> {
        let earliest = self.now_us.saturating_sub(PROPOSAL_SLACK_US);
        let latest = self.now_us.saturating_add(PROPOSAL_SLACK_US);
        let drawn = self.admission.votes.tokens.drawn_from(target.name.stripe());
        let token = drawn.saturating_add(1).max(proposal.clamp(earliest, latest));
        let fence = (token < TOKEN_END).then(|| FencingToken::new(token))?;
        self.raise_counter(target, fence);
        self.hold(target, Held { fence, end_us: 0 }, ttl_ms);
        Some(fence)
    }

    /// Writes the caller's lock for `ttl_ms`. Never shortens it.
    pub(super) fn hold(&mut self, target: &Target, held: Held, ttl_ms: u32) {
        let end_us = held.end_us.max(self.end_us(ttl_ms));
        self.admission.votes.locks.set(&target.lock, (target.owner, held.fence), end_us);
        self.note_vote();
    }

    fn raise_counter(&mut self, target: &Target, fence: FencingToken) {
        self.admission.votes.tokens.raise(
            self.keys,
            self.space,
            target.name.stripe(),
            fence.get(),
            self.now_us,
        );
    }

    /// A positive reply. In quarantine, the operation has run, but the reply is not a vote.
    pub(super) const fn yes(&self, fence: FencingToken) -> Reply {
        match self.quarantine_ms {
            0 => Reply::Granted { fence },
            left_ms => Reply::Quarantined { left_ms },
        }
    }

    /// Who holds the lock.
    pub(super) fn lock_of(&self, target: &Target) -> LockState<Held> {
        match self.admission.votes.locks.get(&target.lock, self.now_us) {
            None => LockState::Nothing,
            Some((&(owner, fence), end_us)) if owner == target.owner => {
                LockState::Own(Held { fence, end_us })
            }
            Some((_, end_us)) => LockState::Foreign { left_ms: self.left_ms(end_us) },
        }
    }

    /// Who holds the grace lock. The caller's own has its end.
    pub(super) fn grace_of(&self, target: &Target) -> LockState<u64> {
        match self.admission.votes.graces.get(&target.lock, self.now_us) {
            None => LockState::Nothing,
            Some((&owner, end_us)) if owner == target.owner => LockState::Own(end_us),
            Some((_, end_us)) => LockState::Foreign { left_ms: self.left_ms(end_us) },
        }
    }
}
