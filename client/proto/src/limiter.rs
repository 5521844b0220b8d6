//! The rate limit on a client's renewals: a token bucket, earliest deadline first, with a reserve for urgent
//! renewals.

use std::collections::BTreeMap;

use super::time::{Moment, NS_PER_MS};

/// The cost of one renewal, in millionths.
const COST: u64 = 1_000_000;
/// The bucket's minimum capacity, in renewals. A client with few leases never waits.
const BURST_MIN: u64 = 32;
/// Above the minimum, the capacity is what flows in during this time.
const BURST_MS: u64 = 100;
/// How long a renewal may wait for others to share its batch.
const GATHER_MS: u64 = 10;
/// Renewals wait only if at least this many are expected in that time. Once a full batch is waiting, it goes
/// at once.
const COMPANY_MIN: u64 = 8;
const COMPANY_MAX: usize = 64;

/// Renewals delayed by an outage are spread over the time to the first deadline, divided by this.
const RESCUE_PARTS: u64 = 2;
/// The highest rate after an outage, in renewals per second. It leaves endpoints capacity for other requests.
const RESCUE_RATE_MAX: u64 = 50_000;

/// Identifies a waiting renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Turn {
    deadline: Moment,
    serial: u64,
}

/// How much the bucket has delayed renewals. Waits for a batch, or for the end of an outage, do not count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Delays {
    /// The renewals that started late because the bucket was empty.
    pub renewals: u64,
    /// The sum of all waits for the bucket.
    pub total_ns: u64,
}

/// The last time that the bucket refused a renewal.
#[derive(Clone, Copy, Debug)]
struct Shortage {
    at: Moment,
    /// How many renewals were waiting then.
    waiting: u64,
}

/// Limits the renewals of one client. `W` is what the caller attaches to each renewal.
///
/// The bucket fills at 1.5 times the rate at which the client's leases renew. A quarter of it is reserved for
/// renewals that cannot wait any longer. With many leases, renewals wait briefly for each other to share a
/// batch.
#[derive(Debug)]
pub struct Limiter<W> {
    /// The rate at which the leases renew, in millionths of a renewal per second.
    own_rate: u64,
    /// The rate needed to catch up after an outage, while renewals delayed by it are waiting; otherwise zero.
    rescue_rate: u64,
    /// The content of the bucket, in millionths of a renewal.
    credit: u64,
    filled_at: Moment,
    waiting: BTreeMap<Turn, (Moment, W)>,
    /// Until when waiting renewals wait for others to join their batch. `None` if there are none.
    gathering: Option<Moment>,
    serial: u64,
    /// The turns up to this serial have waited for the bucket.
    delayed_serial: u64,
    /// `None` if its time has been counted.
    shortage: Option<Shortage>,
    delays: Delays,
}

impl<W> Limiter<W> {
    /// A limiter without leases, with a full bucket.
    #[must_use]
    pub fn new(now: Moment) -> Self {
        Self {
            own_rate: 0,
            rescue_rate: 0,
            credit: BURST_MIN * COST,
            filled_at: now,
            waiting: BTreeMap::new(),
            gathering: None,
            serial: 0,
            delayed_serial: 0,
            shortage: None,
            delays: Delays::default(),
        }
    }

    /// Adds a lease, which renews at half of its TTL.
    pub fn handle_join(&mut self, now: Moment, ttl_ms: u32) {
        self.fill(now);
        self.own_rate = self.own_rate.saturating_add(own_rate(ttl_ms));
    }

    /// Removes a lease that was added with this TTL.
    pub fn handle_leave(&mut self, now: Moment, ttl_ms: u32) {
        self.fill(now);
        self.own_rate = self.own_rate.saturating_sub(own_rate(ttl_ms));
        self.credit = self.credit.min(self.capacity());
    }

    /// Queues a renewal. Its lease ends at `deadline`, and it can wait until `urgent_at`.
    pub fn handle_due(&mut self, deadline: Moment, urgent_at: Moment, waiter: W) -> Turn {
        self.serial += 1;
        let turn = Turn { deadline, serial: self.serial };
        self.waiting.insert(turn, (urgent_at, waiter));
        turn
    }

    /// Cancels a waiting renewal.
    pub fn handle_cancel(&mut self, turn: Turn) {
        self.waiting.remove(&turn);
        self.disperse();
    }

    /// Speeds up waiting renewals after an outage, so that they meet their deadlines.
    pub fn handle_recovery(&mut self, now: Moment) {
        self.fill(now);
        self.shortage = None;
        if let Some((first, _)) = self.waiting.first_key_value() {
            let left_ms = (first.deadline.ns_since(now) / RESCUE_PARTS / NS_PER_MS).max(1);
            let waiting = self.waiting.len() as u64;
            self.rescue_rate = (waiting * 1_000 / left_ms).min(RESCUE_RATE_MAX) * COST;
        }
    }

    /// The number of waiting renewals.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The delays so far.
    #[must_use]
    pub const fn delays(&self) -> Delays {
        self.delays
    }

    /// The next renewal that may start, if any.
    pub fn poll_ready(&mut self, now: Moment) -> Option<W> {
        self.fill(now);
        if let Some(Shortage { at, waiting }) = self.shortage.take() {
            self.delays.total_ns =
                self.delays.total_ns.saturating_add(now.ns_since(at).saturating_mul(waiting));
        }
        let (_, &(urgent_at, _)) = self.waiting.first_key_value()?;
        let together_at = self.gathering.get_or_insert_with(|| now.plus_ms(GATHER_MS));
        if self.waiting.len() >= COMPANY_MAX {
            *together_at = now.min(*together_at);
        }
        if now < (*together_at).min(urgent_at) && self.gathers() {
            return None;
        }
        let needed = if urgent_at <= now { COST } else { COST + self.reserve() };
        if self.credit < needed {
            self.shortage = Some(Shortage { at: now, waiting: self.waiting.len() as u64 });
            self.delayed_serial = self.serial;
            return None;
        }
        self.credit -= COST;
        let (turn, (_, waiter)) = self.waiting.pop_first()?;
        self.delays.renewals += u64::from(turn.serial <= self.delayed_serial);
        self.disperse();
        Some(waiter)
    }

    /// When the next renewal may start, if any is waiting.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Moment> {
        let (_, &(urgent_at, _)) = self.waiting.first_key_value()?;
        let when = |credit: u64| self.filled_at.plus_ns(self.fill_ns(credit.saturating_sub(self.credit)));
        let together_at = self.gathering.filter(|_| self.gathers()).unwrap_or_default();
        Some(when(COST + self.reserve()).max(together_at).min(urgent_at.max(when(COST))))
    }

    /// Whether enough renewals are expected for waiting to pay off.
    const fn gathers(&self) -> bool {
        self.own_rate / COST * GATHER_MS / 1_000 >= COMPANY_MIN
    }

    /// Resets the batch wait and the catch-up rate once no renewal is waiting.
    fn disperse(&mut self) {
        if self.waiting.is_empty() {
            self.gathering = None;
            self.rescue_rate = 0;
            self.shortage = None;
        }
    }

    fn fill(&mut self, now: Moment) {
        let elapsed = u128::from(now.ns_since(self.filled_at));
        let gained = elapsed * u128::from(self.fill_rate()) / u128::from(1_000 * NS_PER_MS);
        // If less than a millionth was gained, keep the time. Otherwise, frequent calls would never fill the
        // bucket.
        if gained > 0 {
            let credit = u128::from(self.credit) + gained;
            self.credit = u64::try_from(credit).unwrap_or(u64::MAX).min(self.capacity());
            self.filled_at = self.filled_at.max(now);
        }
    }

    /// How long the bucket takes to gain `credit`.
    fn fill_ns(&self, credit: u64) -> u64 {
        let ns = (u128::from(credit) * u128::from(1_000 * NS_PER_MS))
            .div_ceil(u128::from(self.fill_rate()).max(1));
        u64::try_from(ns).unwrap_or(u64::MAX)
    }

    fn fill_rate(&self) -> u64 {
        self.own_rate.saturating_add(self.own_rate / 2).max(self.rescue_rate)
    }

    fn capacity(&self) -> u64 {
        (self.fill_rate() / (1_000 / BURST_MS)).max(BURST_MIN * COST)
    }

    fn reserve(&self) -> u64 {
        self.capacity() / 4
    }
}

/// The renewals per second of a lease that renews at half of its TTL, in millionths.
const fn own_rate(ttl_ms: u32) -> u64 {
    let ttl_ms = if ttl_ms == 0 { 1 } else { ttl_ms };
    2_000 * COST / ttl_ms as u64
}
