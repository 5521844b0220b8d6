//! Takes a lock, and gives it back: `acquire_release.lua` in Rust.

use super::batch::{Batch, OperationError, Target};
use super::keyspace::Value;
use super::locks::LockState;
use crate::wire::operation::Reply;

impl Batch<'_> {
    /// Acquires a lock. With a ticket, the caller joins the wait queue if the lock is held.
    pub(super) fn acquire(
        &mut self,
        target: &Target,
        ttl_ms: u32,
        proposal: u64,
        ticket: Option<u64>,
    ) -> Result<Reply, OperationError> {
        if self.quarantine_ms > 0 {
            return Ok(Reply::Quarantined { left_ms: self.quarantine_ms });
        }
        let place = self.place_of(proposal, ticket.unwrap_or(proposal));
        let held = |this: &mut Self, reply| match (reply, ticket) {
            (Reply::Held { left_ms }, Some(_)) => this.enqueue(target, ttl_ms, proposal, place, left_ms),
            (reply, _) => reply,
        };
        if let LockState::Foreign(reply) = self.grace_of(target)? {
            return Ok(held(self, reply));
        }
        if !self.keys.exists(&target.lock, self.now_ms)
            && let Some(mut queue) = self.take_queue(target)
        {
            let given_ms = self.hand_over(target, &mut queue, Some((target.owner.client(), place)));
            self.tend_queue(target, queue);
            if let Some(left_ms) = given_ms {
                return Ok(held(self, Reply::Held { left_ms }));
            }
        }
        Ok(match self.lock_of(target) {
            LockState::Own(lock) => {
                // A waiter that repeats its request counts its deadline from this one, so the lock must last
                // a full TTL.
                if ticket.is_some() {
                    self.keys.prolong(&target.lock, ttl_ms.into(), self.now_ms);
                    self.note_lock(&target.lock, ttl_ms.into());
                } else {
                    self.copy_lock(target);
                }
                Reply::Granted { fence: lock.token(target)? }
            }
            LockState::Foreign(reply) => held(self, reply),
            LockState::Nothing => {
                if let Some(reason) =
                    self.copies.as_deref().and_then(|copies| copies.why_full(self.queue_bytes()))
                {
                    return Ok(Reply::Refused(reason.into()));
                }
                let fence = self.next_token(&target.fence, proposal)?;
                let value = Value::Text(target.value(fence));
                self.keys.set(&target.lock, value, Some(ttl_ms.into()), self.now_ms);
                self.write_stripe(&target.fence, fence);
                self.note_lock(&target.lock, ttl_ms.into());
                Reply::Granted { fence }
            }
        })
    }

    pub(super) fn release(&mut self, target: &Target) -> Result<Reply, OperationError> {
        let own_grace = matches!(self.grace_of(target)?, LockState::Own(()));
        if own_grace {
            self.delete(&target.grace);
        }
        let lock = self.lock_of(target);
        let own = matches!(lock, LockState::Own(_));
        if own {
            self.delete(&target.lock);
        }
        if let Some(mut queue) = self.take_queue(target) {
            queue.leave(target.owner);
            // An undo that freed nothing must not grant the lock to a waiter.
            if own || own_grace && matches!(lock, LockState::Nothing) {
                self.hand_over(target, &mut queue, None);
            }
            self.tend_queue(target, queue);
        }
        Ok(match lock {
            _ if own || own_grace => Reply::Released,
            LockState::Foreign(reply) => reply,
            _ => Reply::Missing,
        })
    }
}
