//! The rate limit on a client's renewals: a token bucket that deadlines override.
//!
//! Each renewal has a *latest* moment, after which the bucket no longer holds it back. The bucket fills fast enough to
//! serve every lease by then, so renewals that are due together leave evenly, and none has to wait to the last.
//!
//! * A lease's first renewal is due at a random moment from 25 to 60 % of its TTL. So is one that follows a late
//!   renewal. The others are due from 40 to 60 %. Each then moves forward to its [slot](crate::slots), by up to 3 %.
//! * Renewals that are due together pass a token bucket, earliest deadline first. It holds 32 renewals, or 100 ms'
//!   worth if that is more. It fills at 1.5 times the rate that the leases need, or faster if their deadlines need
//!   that.
//! * The bucket holds no renewal back once 40 % of the TTL is left, or three rounds if that is more. After a long
//!   outage, renewals therefore leave as fast as the servers answer.
//! * Renewals go before the client's acquisitions. If the client still cannot send them in time, the lease is
//!   `Expired`, and the log names the client's own queues. So do the errors of `release`, `renew` and `validate`.
//! * The bucket fills fast enough to serve every lease by its latest moment, also those that are not due yet. If it
//!   planned only for waiting renewals, its rate would rise too late, and exceed the peak without a bucket.
//! * A round counts as at most the request timeout. A longer one shows an outage, and planning for it would
//!   multiply the renewals afterwards. However slow rounds are, a lease renews about five times in a TTL at most.
//! * A renewal starts only if a majority of links would send it with their next batch (`engine/leases/`). So
//!   the links bound the peak, and during an outage renewals take nothing from the bucket.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::time::{Moment, NS_PER_MS};

/// The cost of one renewal, in millionths.
const COST: u64 = 1_000_000;
const NS_PER_S: u128 = 1_000 * NS_PER_MS as u128;
/// The bucket's minimum capacity, in renewals: half a batch. A client with few leases never waits.
const BURST_MIN: u64 = 32;
/// Above the minimum, the capacity is what flows in during this time. A timer that is this late costs no tokens.
const BURST_MS: u64 = 100;
/// Leases are counted in steps of this length, and the rate is planned once in each. So a plan reads at most 1,800
/// numbers, however many leases there are.
const STEP_NS: u64 = 10 * NS_PER_MS;

/// What one lease will ask of the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    /// The mean time between two of its renewals, in nanoseconds.
    pub period_ns: u64,
    /// The latest moment of its next renewal.
    pub latest: Moment,
}

/// A renewal that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    /// From this moment on, the renewal is *overdue*, and needs no token.
    pub latest: Moment,
    /// When its lease ends.
    pub deadline: Moment,
}

/// How much the bucket has delayed renewals. Waits for a link or for the end of an outage do not count.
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

/// Limits the renewals of one client. `W` identifies a lease.
///
/// The bucket fills at 1.5 times the rate at which the client's leases renew, or faster if their deadlines need that.
///
/// Drain [`poll_ready`](Self::poll_ready) after each input, and again at [`poll_timeout`](Self::poll_timeout).
#[derive(Debug)]
pub struct Limiter<W> {
    /// The rate at which the leases renew, in millionths of a renewal per second.
    own_rate: u64,
    /// How many leases have their latest moment in each step. Those that are not due yet count too. Otherwise the rate
    /// would rise too late, and then to a higher peak than without a bucket.
    expected: BTreeMap<Moment, u64>,
    /// The lowest rate that serves them all in time, and when to compute it again.
    needed_rate: u64,
    plan_at: Moment,
    /// The content of the bucket, in millionths of a renewal.
    credit: u64,
    filled_at: Moment,
    /// Renewals that need a token, by their latest moment. Each has its deadline and its serial.
    waiting: BTreeMap<(Moment, W), (Moment, u64)>,
    /// Overdue renewals, by their deadline. Each has its serial.
    overdue: BTreeMap<(Moment, W), u64>,
    wake_at: Option<Moment>,
    serial: u64,
    /// The renewals up to this serial have waited for the bucket.
    delayed_serial: u64,
    /// `None` if its time has been counted.
    shortage: Option<Shortage>,
    delays: Delays,
}

impl<W: Copy + Ord> Limiter<W> {
    /// A limiter without leases, with a full bucket.
    #[must_use]
    pub const fn new(now: Moment) -> Self {
        Self {
            own_rate: 0,
            expected: BTreeMap::new(),
            needed_rate: 0,
            plan_at: now,
            credit: BURST_MIN * COST,
            filled_at: now,
            waiting: BTreeMap::new(),
            overdue: BTreeMap::new(),
            wake_at: None,
            serial: 0,
            delayed_serial: 0,
            shortage: None,
            delays: Delays { renewals: 0, total_ns: 0 },
        }
    }

    /// Changes what a lease will ask for. `old` is its last `new`, and `None` stands for nothing.
    pub fn handle_demand(&mut self, now: Moment, old: Option<Demand>, new: Option<Demand>) {
        self.fill(now);
        if let Some(new) = new {
            self.own_rate = self.own_rate.saturating_add(new.rate());
            *self.expected.entry(new.latest.round_down(STEP_NS)).or_default() += 1;
        }
        if let Some(old) = old
            && let Entry::Occupied(mut count) = self.expected.entry(old.latest.round_down(STEP_NS))
        {
            self.own_rate = self.own_rate.saturating_sub(old.rate());
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        self.credit = self.credit.min(self.capacity());
    }

    /// Queues a lease's renewal. A lease has one at a time.
    pub fn handle_due(&mut self, lease: W, turn: Turn) {
        self.serial += 1;
        self.waiting.insert((turn.latest, lease), (turn.deadline, self.serial));
    }

    /// Cancels a renewal that was queued with this turn.
    pub fn handle_cancel(&mut self, lease: W, turn: Turn) {
        self.waiting.remove(&(turn.latest, lease));
        self.overdue.remove(&(turn.deadline, lease));
    }

    /// The number of queued renewals.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.len() + self.overdue.len()
    }

    /// Whether [`poll_ready`](Self::poll_ready) has nothing to do.
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting() == 0 && self.wake_at.is_none() && self.shortage.is_none()
    }

    /// The mean time between two renewals of this client, in nanoseconds. Very long without leases.
    #[must_use]
    pub fn interval_ns(&self) -> u64 {
        COST * 1_000 * NS_PER_MS / self.own_rate.max(1)
    }

    /// The delays so far.
    #[must_use]
    pub const fn delays(&self) -> Delays {
        self.delays
    }

    /// The next renewal that may start, if any. Overdue ones go first, earliest deadline first.
    ///
    /// `has_room` tells whether a renewal with a given deadline could be sent soon. If not, it stays here and takes no
    /// token. Poll again when there may be room: no timeout announces that.
    pub fn poll_ready(&mut self, now: Moment, has_room: impl FnOnce(Moment) -> bool) -> Option<W> {
        let promised = self.wake_at.take();
        if let Some(Shortage { at, waiting }) = self.shortage.take() {
            let waited_ns = promised.map_or(now, |promised| promised.min(now)).ns_since(at);
            self.delays.total_ns = self.delays.total_ns.saturating_add(waited_ns.saturating_mul(waiting));
        }
        while let Some(first) = self.waiting.first_entry().filter(|first| first.key().0 <= now) {
            let ((_, lease), (deadline, serial)) = first.remove_entry();
            self.overdue.insert((deadline, lease), serial);
        }
        if let Some(&(deadline, _)) = self.overdue.keys().next() {
            let ((_, lease), serial) = has_room(deadline).then(|| self.overdue.pop_first())??;
            return Some(self.start(now, lease, serial));
        }
        let (&(latest, _), &(deadline, _)) = self.waiting.first_key_value()?;
        if !has_room(deadline) {
            return None;
        }
        if let Some(at) = self.wait_for_token(now) {
            self.wake_at = Some(at.min(latest));
            return None;
        }
        let ((_, lease), (_, serial)) = self.waiting.pop_first()?;
        Some(self.start(now, lease, serial))
    }

    /// When the next renewal may start, if the last poll has made it wait for a token.
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Moment> {
        self.wake_at
    }

    /// An overdue renewal takes a token if there is one, so that the bucket adds no burst of its own. It leaves no debt
    /// that others would have to wait for.
    fn start(&mut self, now: Moment, lease: W, serial: u64) -> W {
        self.fill(now);
        self.credit = self.credit.saturating_sub(COST);
        self.delays.renewals += u64::from(serial <= self.delayed_serial);
        lease
    }

    /// When the bucket will have a token. `None` if it has one.
    fn wait_for_token(&mut self, now: Moment) -> Option<Moment> {
        self.fill(now);
        if self.plan_at <= now {
            self.needed_rate = self.plan(now);
            self.plan_at = now.plus_ns(STEP_NS);
        }
        let missing = COST.checked_sub(self.credit).filter(|&missing| missing > 0)?;
        self.shortage = Some(Shortage { at: now, waiting: self.waiting.len() as u64 });
        self.delayed_serial = self.serial;
        let fill_ns = (u128::from(missing) * NS_PER_S).div_ceil(self.fill_rate().max(1).into());
        Some(self.filled_at.plus_ns(saturated(fill_ns)))
    }

    /// The lowest rate at which every lease gets a token by its latest moment.
    fn plan(&self, now: Moment) -> u64 {
        let mut leases = 0;
        let rates = self.expected.range(now.round_down(STEP_NS)..).map(|(step, count)| {
            leases += count;
            u128::from(leases * COST) * NS_PER_S / u128::from(step.ns_since(now).max(STEP_NS))
        });
        rates.max().map_or(0, saturated)
    }

    fn fill(&mut self, now: Moment) {
        let gained = u128::from(now.ns_since(self.filled_at)) * u128::from(self.fill_rate()) / NS_PER_S;
        // If less than a millionth was gained, keep the time. Otherwise, frequent calls would never fill the
        // bucket.
        if gained > 0 {
            self.credit = self.credit.saturating_add(saturated(gained)).min(self.capacity());
            self.filled_at = now;
        }
    }

    const fn usual_rate(&self) -> u64 {
        self.own_rate.saturating_add(self.own_rate / 2)
    }

    fn fill_rate(&self) -> u64 {
        self.usual_rate().max(self.needed_rate)
    }

    fn capacity(&self) -> u64 {
        (self.usual_rate() / (1_000 / BURST_MS)).max(BURST_MIN * COST)
    }
}

impl Demand {
    /// The lease's renewals per second, in millionths.
    fn rate(self) -> u64 {
        COST * 1_000 * NS_PER_MS / self.period_ns.max(1)
    }
}

fn saturated(number: u128) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}
