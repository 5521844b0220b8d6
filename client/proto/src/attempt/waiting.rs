//! When a waiter asks again, because notifications may be lost.
//!
//! An attempt that finds the lock held joins the wait queue on each endpoint that it asked. When the lock is released, the
//! endpoint grants it to the first waiter and notifies it. Notifications from a majority make a lease
//! ([`Attempt`](super::Attempt)). A waiter that missed one asks again, and learns that it has the lock.
//!
//! * After the first notification, a waiter waits about a millisecond for the second, and then asks the other
//!   endpoints, or all again once their replies would be late. So a short lease usually takes two calls on each of two endpoints, whether it waited or not.
//! * The endpoint first publishes an empty message. If no subscriber on that server receives it, the endpoint skips
//!   the waiter as gone. Subscribers to all channels (`PSUBSCRIBE *`) do not count.
//! * A notification is a vote. The endpoint never takes it back, because replicas and other nodes of a cluster
//!   deliver it too. A client subscribes only at the server that gets its commands.
//! * A waiter may be paused, so a lock that is handed over lasts for half of the TTL. The first renewal comes
//!   early, and extends the lease to the full TTL.
//! * The waiter cannot know when the endpoint granted the lock, so it counts its deadline from its last request. An
//!   endpoint grants only a request younger than a quarter of the TTL. So the waiter repeats its request within an eighth, which
//!   also recovers a lost notification.
//! * A crashed holder blocks its lock until the TTL ends. The first waiter asks at that moment.
//! * A name has up to 1,024 waiters on an endpoint, and all queues there have a budget (`server/copies.lua`). Further waiters get the same
//!   replies, but no place, so they find the lock by asking. A name has up to 16,384 waiters in a process. Further callers
//!   poll every 2 to 64 ms, and so do all if the ACL forbids notifications.
//!
//! # Far waiters
//!
//! If every waiter of a backlog asked that often, they would keep the endpoints overloaded. That delays each hand-over,
//! which keeps the backlog. So an endpoint calls a waiter *far* if two are ahead of it, and the first has waited for an eighth
//! of the TTL.
//!
//! * A far waiter only keeps its place, once in half a TTL. One call does that for all far waiters of a client.
//! * The holder may die together with those at the front. So the first few far waiters also keep their places when the lock would
//!   expire, at most twice a second. A far waiter learns how many are ahead whenever it keeps its place.
//! * The endpoint reminds it when only one is ahead. It then asks again, and is fresh when its turn comes. If it is not,
//!   the lock stays free for it until a sixteenth of the TTL after the reminder. Then it keeps only its place, and the next
//!   fresh waiter gets the lock.
//! * It also asks again if an endpoint does not keep its place: the lock is free, the queue has vanished, a reminder was
//!   lost, or no reply came. So whatever fails, it gets the name at most half a TTL later than if it had kept asking.
//!
//! # A missing lock
//!
//! After an outage, a holder may lack its lock on one endpoint, and a waiter wins the lock there. One vote is not a
//! lease, so the waiter must release that lock. But a release would also remove the waiter from the queues. So the
//! waiter first asks again under a new owner id and its old ticket, and then releases under the old id. A waiter
//! that is cut off from one endpoint keeps its place in the same way.
//!
//! The lock then passes from waiter to waiter, and the holder would never find it free. So a holder whose renewal
//! finds another owner's lock sends a *claim*. The next release grants the lock to the claim, before any waiter.
//! The claim's owner may be gone, so a caller that finds the lock free gets the lock despite a claim. A claim, and
//! the lock granted to it, expire one TTL after the renewal. A claim never removes or shortens a lock, because a
//! delayed claim could then cause two holders.
//!
//! # A tie
//!
//! While one endpoint cannot grant the lock, two waiters can each win half of the others: their requests cross, or one
//! arrives between the holder's releases. Each sees what a waiter sees of a missing lock, and does the same. Both are then
//! in every queue when they release, so all endpoints hand the lock to the older one. Nobody leaves a queue.
//!
//! That needs queues in the same order, so the client corrects its tickets by the endpoints' clocks. If the older one's
//! subscription at an endpoint is dead, that endpoint keeps the lock free until it asks again.

use crate::hash::spread;
use crate::quorum::{EndpointId, EndpointSet, Quorum};
use crate::time::{Moment, NS_PER_MS};
use crate::validity::provisional_ttl_ms;
use crate::wire::operation::Reply;

/// So many waiters at the front of a queue are never far.
pub const FRONT_LEN: usize = 2;
/// A far waiter with fewer than this many ahead watches the lock's expiry. Each costs a call for every renewal of the holder.
const WATCHERS_END: u32 = 8;
/// The most waiters in one queue on an endpoint.
pub const QUEUE_LEN_MAX: u32 = 1_024;
/// How far a ticket may differ from the endpoint's clock, after subtracting the time waited.
pub const TICKET_SLACK_US: u64 = 500_000;
/// The longest wait that a ticket can express.
pub const TICKET_AGE_US_MAX: u64 = 3_600_000_000;

/// Without a notification, the first waiter asks again after this time, and each one behind it this much
/// later.
const POLL_NS: u64 = 500 * NS_PER_MS;
const POLL_NS_STEP: u64 = 25 * NS_PER_MS;
/// The longest interval.
const POLL_NS_MAX: u64 = 4_000 * NS_PER_MS;
/// Once the lock must have expired, the first waiter asks after this time, and each one behind it this much
/// later.
const EXPIRY_NS: u64 = NS_PER_MS;
const EXPIRY_NS_STEP: u64 = 50 * NS_PER_MS;
/// The delays after failed attempts: the first one, and the longest.
const RETRY_NS_FIRST: u64 = 2 * NS_PER_MS;
const RETRY_NS_MAX: u64 = 64 * NS_PER_MS;
/// How long a waiter waits for more notifications if it has fewer than a majority: until they are late, within these
/// limits. The time doubles with each tie, because a missing lock lasts until its holder's claim.
const LONE_WAKE_NS_MIN: u64 = 8 * NS_PER_MS;
const LONE_WAKE_NS_MAX: u64 = 100 * NS_PER_MS;

/// The state machine of one waiter, from its first attempt until its grant.
///
/// Inputs: [`handle_start`](Self::handle_start), [`handle_queued`](Self::handle_queued),
/// [`handle_failure`](Self::handle_failure), [`handle_wake`](Self::handle_wake). Output:
/// [`poll_timeout`](Self::poll_timeout), the moment to ask again. A spurious wake-up at worst makes the
/// waiter ask earlier.
#[derive(Clone, Debug)]
pub struct Waiting {
    quorum: Quorum,
    jitter_seed: u64,
    /// Offsets the moments at which this client's waiters ask together from those of other clients.
    phase_ns: u64,
    /// How many times the waiter has asked.
    asked: u32,
    /// The number of failed attempts. Being queued does not reset it. Otherwise a waiter that repeatedly wins
    /// and loses one endpoint would ask every few milliseconds while the other endpoints hold a lock that
    /// nobody releases.
    failures: u32,
    /// The endpoints that have sent a notification since the last attempt began.
    woken: EndpointSet,
    /// After how long the other endpoints' notifications are late.
    late_ns: u64,
    /// How many times the waiter has given back a minority of the locks.
    ties: u32,
    /// Whether an endpoint has reminded the waiter since the last attempt began.
    is_reminded: bool,
    /// Whether the waiter has ever been far, and so is part of a backlog.
    was_far: bool,
    try_at: Moment,
    /// When a far waiter would ask if it were not far.
    near_at: Option<Moment>,
}

impl Waiting {
    /// A waiter that may ask at once. `phase_ns` is the same for all waiters of a client, and differs between
    /// clients.
    #[must_use]
    pub const fn new(quorum: Quorum, jitter_seed: u64, phase_ns: u64) -> Self {
        Self {
            quorum,
            jitter_seed,
            phase_ns,
            asked: 0,
            failures: 0,
            woken: EndpointSet::EMPTY,
            late_ns: 0,
            ties: 0,
            is_reminded: false,
            was_far: false,
            try_at: Moment::from_nanos(0),
            near_at: None,
        }
    }

    /// When the next attempt should begin.
    #[must_use]
    pub const fn poll_timeout(&self) -> Moment {
        self.try_at
    }

    /// Begins an attempt. Earlier notifications no longer count.
    pub fn handle_start(&mut self) {
        (self.woken, self.is_reminded, self.near_at) = (EndpointSet::EMPTY, false, None);
        self.asked = self.asked.saturating_add(1);
    }

    /// The waiter is queued for a lock with this TTL. `replies` has each endpoint's reply, in order.
    pub fn handle_queued(&mut self, now: Moment, replies: &[Option<Reply>], ttl_ms: u32) {
        let position = self.position(replies);
        let near_at = self.at_position(now, position, ttl_ms);
        let far = replies.iter().filter(|reply| matches!(reply, Some(Reply::Waiting { is_far: true, .. })));
        let is_far = !self.is_reminded && far.count() >= self.quorum.majority() as usize;
        self.was_far |= is_far;
        self.near_at = is_far.then_some(near_at);
        self.try_at = if is_far { self.with_far_ones(near_at, ttl_ms) } else { near_at };
        self.handle_kept(now, position.ahead, position.left_ms);
        self.hurry(now);
    }

    /// Whether the next request goes to a majority first, rather than to all endpoints. In a backlog, that saves a third of
    /// the work. But an endpoint that has woken the waiter may not be in that majority.
    #[must_use]
    pub const fn asks_majority(&self) -> bool {
        self.was_far && self.woken.is_empty()
    }

    /// Whether the waiter only keeps its place when its time has come, rather than asking again.
    #[must_use]
    pub const fn is_far(&self) -> bool {
        self.near_at.is_some()
    }

    /// A far waiter with this TTL keeps its place.
    pub fn handle_keep(&mut self, now: Moment, ttl_ms: u32) {
        self.try_at = self.with_far_ones(now.plus_ns(1), ttl_ms);
    }

    /// An endpoint has kept the place, behind `ahead` others, and its lock lasts `left_ms`.
    pub fn handle_kept(&mut self, now: Moment, ahead: u32, left_ms: u64) {
        if self.is_far() && ahead < WATCHERS_END {
            let expired = self.after_expiry(now, Position { ahead, left_ms });
            self.try_at = self.try_at.min(expired.max(now.plus_ns(POLL_NS)));
        }
    }

    /// An endpoint says that the waiter has reached the front. The reminder may overtake the reply that calls it far.
    pub fn handle_reminder(&mut self) {
        self.is_reminded = true;
        self.try_at = self.near_at.take().unwrap_or(self.try_at);
    }

    /// An attempt failed without a place in the queue. The waiter polls with growing delays.
    pub fn handle_failure(&mut self, now: Moment) {
        self.failures = self.failures.saturating_add(1);
        self.try_at = now.plus_ns(retry_delay_ns(self.failures, self.jitter_seed));
        self.hurry(now);
    }

    /// An attempt failed because most endpoints do not answer. The waiter is woken when they do, so it polls seldom:
    /// thousands that poll would keep a busy machine from recovering.
    pub fn handle_outage(&mut self, now: Moment) {
        self.try_at = now.plus_ns(self.draw(POLL_NS, 2 * POLL_NS));
    }

    /// The waiter gives back a minority of the locks, perhaps in [a tie](self#a-tie).
    pub const fn handle_tie(&mut self) {
        self.ties = self.ties.saturating_add(1);
    }

    /// An endpoint has granted the lock to this waiter, or may have done so without a notification. Those of other
    /// endpoints are late after `late_ns`.
    pub fn handle_wake(&mut self, now: Moment, endpoint: EndpointId, late_ns: u64) {
        self.late_ns = late_ns;
        self.woken.insert(endpoint);
        self.hurry(now);
    }

    /// The waiter asks again at once: an outage has ended, or another caller of this client has used its place in the queues.
    pub fn ask_now(&mut self, now: Moment) {
        (self.try_at, self.near_at) = (self.try_at.min(now), None);
    }

    /// Brings the next attempt forward after a notification. Never delays it.
    fn hurry(&mut self, now: Moment) {
        let at = match self.woken.len() {
            0 => return,
            count if count >= self.quorum.majority() => now,
            _ => {
                let doubled_ns = LONE_WAKE_NS_MIN << self.ties.min(4);
                let wait_ns = doubled_ns.max(self.late_ns).min(LONE_WAKE_NS_MAX);
                now.plus_ns(self.draw(wait_ns / 2, wait_ns))
            }
        };
        (self.try_at, self.near_at) = (self.try_at.min(at), None);
    }

    /// The place in the queue, and how long a majority of endpoints keeps the lock from this waiter.
    fn position(&self, replies: &[Option<Reply>]) -> Position {
        let places = replies.iter().flatten().filter_map(|reply| match reply {
            Reply::Waiting { left_ms, ahead, .. } => Some((*left_ms, *ahead)),
            // This endpoint has granted the lock to the waiter.
            Reply::Granted { .. } => Some((u64::MAX, 0)),
            _ => None,
        });
        let (mut left_ms, mut ahead): (Vec<u64>, Vec<u32>) = places.unzip();
        ahead.sort_unstable();
        left_ms.sort_unstable();
        let deciding = usize::try_from(self.quorum.majority()).unwrap_or(usize::MAX).saturating_sub(1);
        let ahead = ahead.get(deciding).copied();
        let left_ms = left_ms.get(deciding).copied();
        Position { ahead: ahead.unwrap_or_default(), left_ms: left_ms.unwrap_or(u64::MAX) }
    }

    fn at_position(&self, now: Moment, position: Position, ttl_ms: u32) -> Moment {
        let ahead = u64::from(position.ahead);
        // An endpoint grants a request only for half of the granted time. Ask twice within it.
        let refresh_ns = u64::from(provisional_ttl_ms(ttl_ms)) * NS_PER_MS / 4;
        let poll_ns =
            ahead.saturating_mul(POLL_NS_STEP).saturating_add(POLL_NS).min(POLL_NS_MAX).min(refresh_ns);
        let polled = self.in_step(now.plus_ns(self.draw(poll_ns - poll_ns / 8, poll_ns)), poll_ns / 8);
        polled.min(self.after_expiry(now, position))
    }

    /// When the lock has expired unless it is renewed, and those ahead have had their turn to take it.
    fn after_expiry(&self, now: Moment, position: Position) -> Moment {
        let turn_ns = u64::from(position.ahead).saturating_mul(EXPIRY_NS_STEP).saturating_add(EXPIRY_NS);
        now.plus_ms(position.left_ms).plus_ns(self.draw(turn_ns, turn_ns + EXPIRY_NS))
    }

    /// Rounds `at` down to a moment at which this client's waiters ask together, so that one call carries
    /// many requests. Steps are powers of two, so that longer steps coincide with shorter ones.
    fn in_step(&self, at: Moment, step_ns_max: u64) -> Moment {
        let step_ns = 1 << step_ns_max.max(1).ilog2();
        at.minus_ns(at.as_nanos().wrapping_add(self.phase_ns) % step_ns)
    }

    /// The first moment from `at` on at which this client's far waiters ask together. That is once in half a TTL.
    fn with_far_ones(&self, at: Moment, ttl_ms: u32) -> Moment {
        let period_ns = u64::from(provisional_ttl_ms(ttl_ms)) * NS_PER_MS;
        at.plus_ns((self.phase_ns % period_ns + period_ns - at.as_nanos() % period_ns) % period_ns)
    }

    fn draw(&self, low: u64, high: u64) -> u64 {
        spread(low, high, self.jitter_seed, self.asked)
    }
}

/// The delay after the `failures`-th failed attempt (from 1). It doubles from 2 ms to 64 ms. Half of it is
/// jitter, so that waiters woken at the same time do not all return at the same time.
fn retry_delay_ns(failures: u32, seed: u64) -> u64 {
    let doublings = failures.saturating_sub(1).min(5);
    let delay_ns = (RETRY_NS_FIRST << doublings).min(RETRY_NS_MAX);
    spread(delay_ns / 2, delay_ns, seed, failures)
}

/// A waiter's place in the queue.
#[derive(Clone, Copy)]
struct Position {
    ahead: u32,
    left_ms: u64,
}
