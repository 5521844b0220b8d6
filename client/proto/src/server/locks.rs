//! Operations on a lock, and its tokens: `locks.lua` in Rust.

use super::batch::{Batch, OperationError, Target, refuse};
use super::counters::PROPOSAL_SLACK_US;
use super::keyspace::{Left, Value, WrongType};
use crate::wire::operation::Reply;
use crate::{FencingToken, OwnerId};

/// Tokens stay below 2^53, up to which Lua numbers are exact.
const TOKEN_END: u64 = 1 << 53;

/// Who holds a lock. `Foreign` has the reply for the caller.
pub(super) enum LockState<Own> {
    Nothing,
    Own(Own),
    Foreign(Reply),
}

/// The token in the caller's own lock. `None` if the text after the owner is not a number.
pub(super) struct Held(Option<u64>);

impl Batch<'_> {
    pub(super) fn extend(
        &mut self,
        target: &Target,
        ttl_ms: u32,
        fence: FencingToken,
    ) -> Result<Reply, OperationError> {
        let held = match self.lock_of(target) {
            LockState::Nothing => return Ok(Reply::Missing),
            LockState::Foreign(reply) => return Ok(reply),
            LockState::Own(held) => held,
        };
        // A token in a lock was written to its stripe in the same step.
        let drawn = if held.0 == Some(fence.get()) { fence.get() } else { self.drawn(target)? };
        self.keys.prolong(&target.lock, ttl_ms.into(), self.now_ms);
        self.note_lock(&target.lock, ttl_ms.into());
        self.lift_stripe(target, drawn, fence);
        Ok(self.yes(fence))
    }

    pub(super) fn restore(
        &mut self,
        target: &Target,
        ttl_ms: u32,
        fence: FencingToken,
    ) -> Result<Reply, OperationError> {
        if let LockState::Foreign(reply) = self.grace_of(target)? {
            return Ok(reply);
        }
        let drawn = self.drawn(target)?;
        if self.keys.set_if_free(&target.lock, target.value(fence), ttl_ms.into(), self.now_ms) {
            self.note_lock(&target.lock, ttl_ms.into());
            self.lift_stripe(target, drawn, fence);
            return Ok(self.yes(fence));
        }
        self.extend(target, ttl_ms, fence)
    }

    pub(super) fn advance_token(
        &mut self,
        target: &Target,
        fence: FencingToken,
    ) -> Result<Reply, OperationError> {
        let drawn = self.drawn(target)?;
        Ok(match self.lock_of(target) {
            LockState::Nothing => Reply::Missing,
            LockState::Foreign(reply) => reply,
            LockState::Own(held) if held.token(target)? > fence => Reply::Superseded,
            LockState::Own(_) => {
                self.keys.replace(&target.lock, target.value(fence));
                self.copy_lock(target);
                self.lift_stripe(target, drawn, fence);
                self.yes(fence)
            }
        })
    }

    pub(super) fn grace(&mut self, target: &Target, ttl_ms: u32) -> Result<Reply, OperationError> {
        if let LockState::Foreign(reply) = self.lock_of(target) {
            return Ok(reply);
        }
        if let LockState::Foreign(reply) = self.grace_of(target)? {
            return Ok(reply);
        }
        let left_ms = match self.keys.left(&target.grace, self.now_ms) {
            Left::Ms(left_ms) => left_ms,
            Left::Forever | Left::Nothing => 0,
        };
        let ttl_ms = left_ms.max(ttl_ms.into());
        let owner = Value::Text(target.owner.to_string());
        self.keys.set(&target.grace, owner, Some(ttl_ms), self.now_ms);
        self.note_lock(&target.grace, ttl_ms);
        let until_us = &mut self.admission.grace_until_us;
        *until_us = (*until_us).max(self.server_time_us + (ttl_ms + 1_000) * 1_000);
        self.admission.update_plain();
        Ok(self.yes(FencingToken::new(0)))
    }

    pub(super) fn validate(&self, target: &Target) -> Result<Reply, OperationError> {
        match self.lock_of(target) {
            LockState::Own(held) => return Ok(self.yes(held.token(target)?)),
            LockState::Foreign(reply) => return Ok(reply),
            LockState::Nothing => {}
        }
        Ok(match self.grace_of(target)? {
            LockState::Nothing => Reply::Missing,
            LockState::Own(()) => self.yes(FencingToken::new(0)),
            LockState::Foreign(reply) => reply,
        })
    }

    /// Why an operator has revoked the owner's lease, if one has.
    pub(super) fn revocation_of(&self, owner: OwnerId) -> Option<&str> {
        let key = self.space.revoked_key(owner);
        let copy = || Some(self.copies.as_ref()?.get(&key, self.now_ms)?.0);
        self.keys.text(&key, self.now_ms).ok().flatten().or_else(copy)
    }

    pub(super) fn delete(&mut self, key: &str) {
        self.keys.remove(key, self.now_ms);
        if let Some(copies) = &mut self.copies {
            copies.remove(key);
        }
    }

    /// Call this for a yes that leaves the lock's expiry as it is.
    pub(super) fn copy_lock(&mut self, target: &Target) {
        if let Some(copies) = &mut self.copies {
            copies.add_as_it_is(self.keys, &target.lock, self.now_ms);
        }
    }

    /// Remembers a lock or a grace lock that was just written.
    pub(super) fn note_lock(&mut self, key: &str, ttl_ms: u64) {
        // In quarantine, a grace lock may be only the trial of `leasehold doctor`.
        if !self.voted.contains(self.space)
            && (self.quarantine_ms == 0 || key.starts_with(&self.space.lock_prefix()))
        {
            self.voted.insert(self.space.clone());
        }
        if let Some(copies) = &mut self.copies {
            copies.add(self.keys, key, ttl_ms, self.now_ms);
        }
        if self.admission.is_for_failovers() {
            let until_us = &mut self.admission.locks_until_us;
            *until_us = (*until_us).max(self.server_time_us + ttl_ms * 1_000);
        }
    }

    /// A positive reply. In quarantine, the operation has run, but the reply is not a vote.
    pub(super) fn yes(&self, fence: FencingToken) -> Reply {
        match self.quarantine_ms {
            0 => Reply::Granted { fence },
            left_ms => Reply::Quarantined { left_ms },
        }
    }

    /// Who holds the lock.
    pub(super) fn lock_of(&self, target: &Target) -> LockState<Held> {
        let held = match self.keys.text(&target.lock, self.now_ms) {
            Ok(None) => return LockState::Nothing,
            Ok(Some(held)) => held,
            Err(WrongType) => return LockState::Foreign(Reply::NotALock),
        };
        let own = held.strip_prefix(&target.owner.to_string()).and_then(|rest| rest.strip_prefix(':'));
        match (own, self.keys.left(&target.lock, self.now_ms)) {
            (Some(token), _) => LockState::Own(Held(token.parse().ok())),
            (None, Left::Ms(left_ms)) => LockState::Foreign(Reply::Held { left_ms }),
            (None, Left::Forever | Left::Nothing) => LockState::Foreign(Reply::NotALock),
        }
    }

    /// Who holds the grace lock. One without an expiry was written by hand, and counts as held for the
    /// longest TTL.
    pub(super) fn grace_of(&self, target: &Target) -> Result<LockState<()>, OperationError> {
        if self.server_time_us >= self.admission.grace_until_us {
            return Ok(LockState::Nothing);
        }
        let Some(found) = self.keys.text(&target.grace, self.now_ms)? else {
            return Ok(LockState::Nothing);
        };
        if found == target.owner.to_string() {
            return Ok(LockState::Own(()));
        }
        let left_ms = match self.keys.left(&target.grace, self.now_ms) {
            Left::Ms(left_ms) => left_ms,
            Left::Forever | Left::Nothing => self.ttl_ms_max.into(),
        };
        Ok(LockState::Foreign(Reply::Held { left_ms }))
    }

    /// The largest token drawn from the stripe.
    pub(super) fn drawn(&mut self, target: &Target) -> Result<u64, OperationError> {
        self.drawn_from(&target.fence)
    }

    fn drawn_from(&mut self, key: &str) -> Result<u64, OperationError> {
        let no_token =
            |_| OperationError(format!("key {key} does not hold a token; restore or delete it").into());
        let found = self.keys.text(key, self.now_ms)?.map_or(Ok(0), str::parse).map_err(no_token)?;
        let copy = self.admission.counters.get(key);
        if found < copy {
            self.write_stripe(key, FencingToken::new(copy));
        }
        Ok(found.max(copy))
    }

    /// The token for an acquire with this proposal.
    pub(super) fn next_token(&mut self, key: &str, proposal: u64) -> Result<FencingToken, OperationError> {
        let earliest = self.server_time_us.saturating_sub(PROPOSAL_SLACK_US);
        let latest = self.server_time_us.saturating_add(PROPOSAL_SLACK_US);
        let token = self.drawn_from(key)?.saturating_add(1).max(proposal.clamp(earliest, latest));
        if token >= TOKEN_END {
            return refuse(format!("key {key} has run out of tokens"));
        }
        Ok(FencingToken::new(token))
    }

    /// Raises the stripe, so that every token drawn later is larger than `fence`.
    pub(super) fn lift_stripe(&mut self, target: &Target, drawn: u64, fence: FencingToken) {
        if drawn < fence.get() {
            self.write_stripe(&target.fence, fence);
        }
    }

    pub(super) fn write_stripe(&mut self, key: &str, fence: FencingToken) {
        self.keys.set(key, Value::Text(fence.to_string()), None, self.now_ms);
        if self.copies.is_some() {
            self.admission.counters.set(key, fence.get());
        }
    }
}

impl Target {
    /// The value of the owner's lock.
    pub(super) fn value(&self, fence: FencingToken) -> String {
        format!("{}:{fence}", self.owner)
    }
}

impl Held {
    pub(super) fn token(&self, target: &Target) -> Result<FencingToken, OperationError> {
        let no_token =
            || OperationError(format!("key {} does not hold a token; delete it", target.lock).into());
        self.0.map(FencingToken::new).ok_or_else(no_token)
    }
}
