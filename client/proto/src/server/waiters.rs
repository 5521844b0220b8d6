//! Stores the wait queues of a space, in the library's memory: `waiters.lua` in Rust.

use std::collections::BTreeMap;

use crate::{ClientId, FencingToken, LeaseName, OwnerId};

/// What an empty queue with a claim takes besides its name, and what a waiter takes.
const QUEUE_BYTES: usize = 1_000;
const WAITER_BYTES: usize = 700;

/// What an endpoint stores of a waiter. Times are in microseconds of the server's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiter {
    /// The owner that gets the lock.
    pub owner: OwnerId,
    /// The token that it has proposed.
    pub proposal: u64,
    /// The TTL of the lock when it is granted.
    pub given_ms: u32,
    /// When it began to wait, which orders the queue.
    pub place: u64,
    /// The lock is handed over to it only before this time.
    pub fresh_until_us: u64,
    /// Whether it was told that it is far, and has not been reminded.
    pub is_far: bool,
    /// When it loses its place.
    pub until_us: u64,
}

/// The lock that a holder gets at its next release, because its renewal found another owner's.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    pub(super) owner: OwnerId,
    pub(super) fence: FencingToken,
    /// When the claim ends, and with it the lock that it gives.
    pub(super) until_us: u64,
}

/// Those who want one lock.
#[derive(Clone, Debug, Default)]
pub(super) struct Queue {
    /// Sorted by place, and then by owner. A client has at most one.
    pub(super) waiters: Vec<Waiter>,
    pub(super) claim: Option<Claim>,
    /// When a waiter was last reminded, and until when the free lock is kept for it.
    pub(super) reminded_us: u64,
    pub(super) kept_until_us: u64,
}

impl Queue {
    pub(super) fn bytes(&self, name: &LeaseName) -> usize {
        QUEUE_BYTES + name.key().len() + self.waiters.len() * WAITER_BYTES
    }

    /// The index of a client's waiter.
    pub(super) fn index_of(&self, client: ClientId) -> Option<usize> {
        self.waiters.iter().position(|waiter| waiter.owner.client() == client)
    }

    fn drop_expired(&mut self, now_us: u64) {
        self.waiters.retain(|waiter| now_us < waiter.until_us);
        self.claim.take_if(|claim| now_us >= claim.until_us);
    }

    const fn is_empty(&self) -> bool {
        self.waiters.is_empty() && self.claim.is_none()
    }
}

/// The queues of one space. An operation takes its queue out, and puts it back when it is done.
#[derive(Clone, Debug, Default)]
pub(super) struct Queues {
    by_name: BTreeMap<LeaseName, Queue>,
    bytes: usize,
}

impl Queues {
    /// What the queues take that are not taken out.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn contains(&self, name: &LeaseName) -> bool {
        self.by_name.contains_key(name)
    }

    /// A copy of a name's queue, without what has expired.
    pub(super) fn show(&self, name: &LeaseName, now_us: u64) -> Queue {
        let mut queue = self.by_name.get(name).cloned().unwrap_or_default();
        queue.drop_expired(now_us);
        queue
    }

    /// Takes a name's queue out, without what has expired.
    pub(super) fn take(&mut self, name: &LeaseName, now_us: u64) -> Option<Queue> {
        let mut queue = self.by_name.remove(name)?;
        self.bytes -= queue.bytes(name);
        queue.drop_expired(now_us);
        Some(queue)
    }

    /// Puts a queue back, unless nothing is left in it.
    pub(super) fn put_back(&mut self, name: &LeaseName, queue: Queue) {
        if !queue.is_empty() {
            self.bytes += queue.bytes(name);
            self.by_name.insert(name.clone(), queue);
        }
    }

    /// Frees the queues that nobody asks about any more.
    pub(super) fn sweep(&mut self, now_us: u64) {
        for (name, mut queue) in std::mem::take(self).by_name {
            queue.drop_expired(now_us);
            self.put_back(&name, queue);
        }
    }
}
