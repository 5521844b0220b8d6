//! Takes a lock, and gives it back: `acquire_release.lua` in Rust.

use super::batch::{Batch, Target};
use super::locks::LockState;
use crate::membership::page::LATE_MS;
use crate::wire::operation::Reply;

impl Batch<'_> {
    /// For how many milliseconds a grace lock or an earlier waiter keeps the caller from the lock.
    fn blocked_ms(&mut self, target: &Target, place: u64) -> Option<u64> {
        if let LockState::Foreign { left_ms } = self.grace_of(target) {
            return Some(left_ms);
        }
        let LockState::Nothing = self.lock_of(target) else { return None };
        let mut queue = self.take_queue(target)?;
        let left_ms = self.hand_over(target, &mut queue, Some((target.owner.client(), place)));
        self.tend_queue(target, queue);
        left_ms
    }

    /// Acquires a lock. With a ticket, the caller joins the wait queue if the lock is held.
    pub(super) fn acquire(
        &mut self,
        target: &Target,
        ttl_ms: u32,
        proposal: u64,
        ticket: Option<u64>,
    ) -> Reply {
        if self.quarantine_ms > 0 {
            return Reply::Quarantined { left_ms: self.quarantine_ms };
        }
        let place = self.place_of(proposal, ticket.unwrap_or(proposal));
        let blocked = self.blocked_ms(target, place).map(|left_ms| LockState::Foreign { left_ms });
        match blocked.unwrap_or_else(|| self.lock_of(target)) {
            LockState::Nothing => {
                if let Some(reason) = self.usage().why_full() {
                    return Reply::Refused(reason.into());
                }
                let refusal = || Reply::Refused("it has run out of tokens for this name".into());
                self.take(target, proposal, ttl_ms).map_or_else(refusal, |fence| Reply::Granted { fence })
            }
            LockState::Own(held) => {
                if let Err(refusal) = self.check_unsealed(held) {
                    return refusal;
                }
                // A waiter counts its lease from this request, so the lock must last a full TTL from now.
                if ticket.is_some() {
                    self.hold(target, held, ttl_ms);
                }
                Reply::Granted { fence: held.fence }
            }
            LockState::Foreign { left_ms } if ticket.is_none() => Reply::Held { left_ms },
            LockState::Foreign { left_ms } => self.enqueue(target, ttl_ms, proposal, place, left_ms),
        }
    }

    pub(super) fn release(&mut self, target: &Target) -> Reply {
        // A page that is on its way must not bring the lock back.
        if self.now_us <= self.admission.copying_until_us {
            let end_us = self.end_us(LATE_MS);
            self.admission.votes.released.set(&target.owner.to_string(), (), end_us);
        }
        let own_grace = matches!(self.grace_of(target), LockState::Own(_));
        if own_grace {
            self.admission.votes.graces.remove(&target.lock);
        }
        let lock = self.lock_of(target);
        let own = matches!(lock, LockState::Own(_));
        if own {
            self.admission.votes.locks.remove(&target.lock);
        }
        if let Some(mut queue) = self.take_queue(target) {
            queue.leave(target.owner);
            // An undo that freed nothing must not grant the lock to a waiter.
            if own || own_grace && matches!(lock, LockState::Nothing) {
                self.hand_over(target, &mut queue, None);
            }
            self.tend_queue(target, queue);
        }
        lock.own().err().filter(|_| !own_grace).unwrap_or(Reply::Released)
    }
}
