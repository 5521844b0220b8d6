//! The wait queue and hand-overs: `queue.lua` in Rust. It decides who may take a free lock, and
//! which waiter is granted it.

use super::batch::{Batch, Target};
use super::budget::Usage;
use super::waiters::{Claim, Queue, Waiter};
use crate::attempt::waiting::{FRONT_LEN, QUEUE_LEN_MAX, TICKET_AGE_US_MAX, TICKET_SLACK_US};
use crate::validity::provisional_ttl_ms;
use crate::wire::operation::{HandOver, Notification, Reply};
use crate::{ClientId, FencingToken, OwnerId};

/// A waiter that has got the lock from another server asks again within this time.
const DEAF_US: u64 = 150_000;

/// An eighth of the TTL of a waiter that would be granted `given_ms`.
fn pace_us(given_ms: u32) -> u64 {
    u64::from(given_ms) * 250
}

impl Batch<'_> {
    /// A client's position in the queue, from how long it has waited. If the client's clock is wrong, the
    /// position is corrected.
    pub(super) fn place_of(&self, proposal: u64, ticket: u64) -> u64 {
        let time_us = i128::from(self.now_us);
        let slack = i128::from(TICKET_SLACK_US);
        let proposed = i128::from(proposal);
        let clamped = proposed.clamp(time_us - slack, time_us + slack);
        let place = i128::from(ticket) - proposed + clamped;
        let earliest = (time_us - i128::from(TICKET_AGE_US_MAX)).max(0);
        u64::try_from(place.clamp(earliest, time_us + slack)).unwrap_or_default()
    }

    /// Whether queues may grow, beside one that is taken out and takes `own_bytes`.
    fn has_room_for_queues(&self, own_bytes: usize) -> bool {
        let usage = self.usage();
        Usage { queue_bytes: usage.queue_bytes + own_bytes, ..usage }.has_room_for_queues()
    }

    pub(super) fn take_queue(&mut self, target: &Target) -> Option<Queue> {
        self.admission.queues.take(&target.name, self.now_us)
    }

    /// Reminds the far waiters that have reached the front, removes those whose client is gone, and puts the queue back.
    pub(super) fn tend_queue(&mut self, target: &Target, mut queue: Queue) {
        let mut index = 0;
        while let Some(waiter) = queue.waiters.get_mut(index).filter(|_| index < FRONT_LEN) {
            let client = waiter.owner.client();
            if waiter.is_far && !self.notifications.listeners.contains(&client) {
                queue.waiters.remove(index);
                continue;
            }
            if std::mem::take(&mut waiter.is_far) {
                self.notifications.unsent.push_back((client, Notification::Reminder(target.name.clone())));
                waiter.until_us = waiter.fresh_until_us.max(self.now_us + pace_us(waiter.given_ms));
                queue.reminded_us = self.now_us;
            }
            index += 1;
        }
        self.admission.queues.put_back(&target.name, queue);
    }

    /// Adds a waiter to the queue for a lock that lasts `left_ms`, or moves it. If there is no room, the reply is the same.
    pub(super) fn enqueue(
        &mut self,
        target: &Target,
        ttl_ms: u32,
        proposal: u64,
        place: u64,
        left_ms: u64,
    ) -> Reply {
        let (owner, now_us, left_ms) = (target.owner, self.now_us, left_ms.min(u32::MAX.into()));
        let queue = self.take_queue(target).or_else(|| self.has_room_for_queues(0).then(Queue::default));
        let Some(mut queue) = queue else {
            return Reply::Waiting { left_ms, ahead: 0, is_far: false };
        };
        let earlier = queue.index_of(owner.client()).map(|index| queue.waiters.remove(index));
        let ahead = queue
            .waiters
            .partition_point(|other| (other.place, other.owner.client()) < (place, owner.client()));
        let given_ms = provisional_ttl_ms(ttl_ms);
        let fresh_until_us = now_us + 2 * pace_us(given_ms);
        let is_far = ahead >= FRONT_LEN
            && now_us >= queue.kept_until_us
            && now_us >= queue.waiters[0].place + pace_us(given_ms);
        let until_us = if is_far { now_us + 8 * pace_us(given_ms) } else { fresh_until_us };
        queue
            .waiters
            .insert(ahead, Waiter { owner, proposal, given_ms, place, fresh_until_us, is_far, until_us });
        let is_full = queue.waiters.len() > QUEUE_LEN_MAX as usize
            || !self.has_room_for_queues(queue.bytes(&target.name));
        if earlier.is_none() && is_full {
            queue.waiters.pop();
        }
        self.tend_queue(target, queue);
        Reply::Waiting { left_ms, ahead: u32::try_from(ahead).unwrap_or(u32::MAX), is_far }
    }

    /// Keeps a far waiter's place for another TTL, while the lock is held.
    pub(super) fn keep_place(&mut self, target: &Target) -> Reply {
        if let Some(queue) = self.take_queue(target) {
            self.tend_queue(target, queue);
        }
        let Some(mut queue) = self.take_queue(target) else { return Reply::Missing };
        let waiter =
            (0..).zip(&mut queue.waiters).find(|(_, waiter)| waiter.owner == target.owner && waiter.is_far);
        let reply = match (waiter, self.admission.votes.locks.get(&target.lock, self.now_us)) {
            (Some((ahead, waiter)), Some((_, end_us))) => {
                let left_ms = self.left_ms(end_us);
                waiter.until_us = self.now_us + 8 * pace_us(waiter.given_ms);
                Reply::Waiting { left_ms: left_ms.min(u32::MAX.into()), ahead, is_far: true }
            }
            _ => Reply::Missing,
        };
        self.admission.queues.put_back(&target.name, queue);
        reply
    }

    /// Leaves the claim of a holder that has found another owner's lock. Of two claims, the later lease's stays.
    pub(super) fn claim(&mut self, target: &Target, ttl_ms: u32, fence: FencingToken) {
        let mut queue = self.take_queue(target).unwrap_or_default();
        if queue.claim.is_none_or(|other| other.fence <= fence) {
            let until_us = self.now_us + u64::from(ttl_ms) * 1_000;
            queue.claim = Some(Claim { owner: target.owner, fence, until_us });
        }
        self.admission.queues.put_back(&target.name, queue);
    }

    /// Grants the free lock to the holder that has claimed it. Returns whether it got the lock.
    fn grant_claim(&mut self, target: &Target, queue: &mut Queue) -> bool {
        let Some(Claim { owner, fence, until_us }) = queue.claim.take() else { return false };
        let left_ms = u32::try_from((until_us - self.now_us) / 1_000).unwrap_or(u32::MAX);
        let left_ms = left_ms.min(self.admission.ttl_ms());
        let restored = self.restore(&Target { owner, ..target.clone() }, left_ms, fence);
        matches!(restored, Ok(Reply::Granted { .. }))
    }

    /// Grants the free lock to the first fresh waiter that listens, and notifies it. Returns for how long the lock is another's.
    /// The lock stays free if that waiter is the asker itself, or has waited for less time than the asker. A
    /// release has no asker, and serves a claim first. It keeps the lock free for a waiter that was just reminded,
    /// and in a tie for one that does not listen.
    pub(super) fn hand_over(
        &mut self,
        target: &Target,
        queue: &mut Queue,
        asker: Option<(ClientId, u64)>,
    ) -> Option<u64> {
        let has_grace = self.admission.votes.graces.get(&target.lock, self.now_us).is_some();
        if self.quarantine_ms > 0 || self.trouble.is_some() || has_grace {
            return None;
        }
        if asker.is_none() && self.grant_claim(target, queue) {
            return None;
        }
        let mut index = 0;
        while let Some(&waiter) = queue.waiters.get(index) {
            if asker.is_some_and(|(client, _)| client == waiter.owner.client()) {
                queue.waiters.remove(index);
                return None;
            }
            if asker.is_some_and(|(_, place)| place <= waiter.place) {
                return None;
            }
            if self.now_us >= waiter.fresh_until_us {
                if asker.is_none() {
                    let reminded_us = if waiter.is_far { self.now_us } else { queue.reminded_us };
                    queue.kept_until_us = reminded_us + u64::from(waiter.given_ms / 8) * 1_000;
                }
                if self.now_us < queue.kept_until_us {
                    return Some((queue.kept_until_us - self.now_us) / 1_000);
                }
                index += 1;
                continue;
            }
            let given_ms = self.grant_to(target, waiter);
            let is_tie = |again: &Waiter| {
                again.owner.client() == target.owner.client()
                    && again.owner != waiter.owner
                    && again.fresh_until_us == self.now_us + 2 * pace_us(again.given_ms)
            };
            if given_ms.is_none() && asker.is_none() && queue.waiters.iter().any(is_tie) {
                queue.kept_until_us = self.now_us + DEAF_US;
            }
            if given_ms.is_none() && self.now_us < queue.kept_until_us {
                return Some((queue.kept_until_us - self.now_us) / 1_000);
            }
            queue.waiters.remove(index);
            if given_ms.is_some() {
                return given_ms;
            }
        }
        None
    }

    fn grant_to(&mut self, target: &Target, waiter: Waiter) -> Option<u64> {
        let Waiter { owner, proposal, given_ms, .. } = waiter;
        if !self.notifications.listeners.contains(&owner.client()) {
            return None;
        }
        let fence = self.take(&Target { owner, ..target.clone() }, proposal, given_ms)?;
        let name = target.name.clone();
        let member = self.admission.voter().unwrap_or_default().into();
        let hand_over = HandOver { name, owner, proposal, fence, member };
        self.notifications.unsent.push_back((owner.client(), Notification::HandOver(hand_over)));
        Some(given_ms.into())
    }
}

impl Queue {
    /// Removes an owner's request, and its claim.
    pub(super) fn leave(&mut self, owner: OwnerId) {
        self.claim.take_if(|claim| claim.owner == owner);
        self.waiters.retain(|waiter| waiter.owner != owner);
    }
}
