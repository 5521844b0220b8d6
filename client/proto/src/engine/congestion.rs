//! Holds callers back in an overload, so that it leads to waiting instead of more work. Waiting in the client costs
//! nothing.
//!
//! | the client sees | it |
//! |---|---|
//! | a full batch waiting for most links, without renewals | begins no attempt until there is room |
//! | a slow attempt that times out, or whose replies nearly do | cuts the number of concurrent attempts to a quarter, but not below 8 |
//! | a slow attempt that joins a queue, while it waits for several names | does the same, down to 1, because slow replies keep locks held for longer, and each waiter adds requests |
//! | any other attempt with replies from a majority | allows one more, or an eighth of one if the replies are slow and the limit was just cut |
//!
//! A burst begins with two batches of attempts, and doubles with each round trip. So does TCP, and requests that wait in the
//! kernel for it would time out.
//!
//! Slow replies alone are no overload. A link that jitters or has become slower looks just like a queue that many clients
//! share, and sending less would not help. Batches grow with the delay, so a real queue makes each request cheaper.

use std::collections::BTreeSet;

use super::Engine;
use super::expected::Expected;
use super::messages::LeaseId;
use crate::time::{Moment, NS_PER_MS};
use crate::wire::BATCH_LEN_MAX;
use crate::wire::operation::Reply;

/// The highest limit: somewhat more than the links can have in flight. Further attempts would only time out in their
/// queues, and keep the client's thread from its renewals.
const LIMIT_MAX: u32 = 4_096;
/// The limit of an idle client: two batches. It never exceeds twice the attempts under way by more.
const LIMIT_IDLE: u32 = 128;
/// The lowest limit after a timeout, which may be a single lost packet.
const TIMEOUT_LIMIT_MIN: u32 = 8;
/// The lowest limit among many waiters. Even with one attempt per client, many clients keep the endpoints busy.
const WAITING_LIMIT_MIN: u32 = 1;
/// An attempt is slow if it takes longer than this many round trips plus this time.
const SLOW_ROUND_TRIPS: u64 = 4;
const SLOW_NS: u64 = 50 * NS_PER_MS;
/// Waiters for up to this many names are no load worth limiting.
const FEW_NAMES: usize = 4;

/// Replies nearly time out if they take this many fifths of the request timeout.
const NEAR_FIFTHS: u64 = 4;
/// For this long after a cut, slow replies raise the limit only a little.
const CAUTION_MS: u64 = 2_000;
/// The limit is counted in these parts of an attempt. A slow reply adds one.
const PARTS: u32 = 8;

/// The limit on concurrent attempts.
#[derive(Debug)]
pub(super) struct Congestion {
    limit_parts: u32,
    under_way: u32,
    /// When the limit was last lowered. Attempts sent earlier do not lower it again.
    lowered_at: Moment,
    cautious_until: Moment,
    /// Whether the last waiting caller taken was the oldest.
    was_oldest: bool,
}

impl Congestion {
    pub(super) const fn new() -> Self {
        Self {
            limit_parts: LIMIT_IDLE * PARTS,
            cautious_until: Moment::from_nanos(0),
            under_way: 0,
            lowered_at: Moment::from_nanos(0),
            was_oldest: false,
        }
    }

    const fn limit(&self) -> u32 {
        self.limit_parts / PARTS
    }

    fn raise(&mut self, now: Moment, is_slow: bool) {
        let parts = if is_slow && now < self.cautious_until { 1 } else { PARTS };
        let most = (2 * self.under_way + LIMIT_IDLE).min(LIMIT_MAX);
        self.limit_parts = (self.limit_parts + parts).min(most * PARTS);
    }

    fn lower(&mut self, now: Moment, asked: Moment, least: u32) {
        if asked >= self.lowered_at {
            self.limit_parts = (self.limit().min(self.under_way) / 4).max(least).min(self.limit()) * PARTS;
            self.lowered_at = now;
            self.cautious_until = now.plus_ms(CAUTION_MS);
        }
    }

    /// The next waiting caller: the oldest and the newest take turns. Nobody starves, and after an overload,
    /// new callers do not have to wait for the whole backlog.
    pub(super) fn next(&mut self, held_back: &mut BTreeSet<LeaseId>) -> Option<LeaseId> {
        self.was_oldest = !self.was_oldest;
        if self.was_oldest { held_back.pop_first() } else { held_back.pop_last() }
    }

    pub(super) const fn handle_begin(&mut self) {
        self.under_way += 1;
    }
}

impl Engine {
    /// Whether another attempt may begin. Without a majority that answers, it fails at once or waits for a connection.
    pub(super) fn may_begin(&self) -> bool {
        let majority = self.quorum().majority() as usize;
        let responsive = self.links.iter().filter(|link| link.is_responsive());
        // Renewals do not count. While they are behind, they refill a batch at once, and callers would never get their share.
        let with_room = responsive.clone().filter(|link| link.queue.others_len() < BATCH_LEN_MAX);
        let has_room = with_room.count() >= majority || responsive.count() < majority;
        has_room && self.congestion.under_way < self.congestion.limit()
    }

    /// Handles an attempt that is no longer under way, because it is decided or queued, and adapts the limit.
    pub(super) fn adapt_limit(&mut self, now: Moment, number: u64) {
        let Some(attempt) = self.attempts.get(&number).expected() else { return };
        let (asked, took_ns) = (attempt.asked, now.ns_since(attempt.asked));
        let replies = attempt.machine.replies();
        let count =
            |is_wanted: fn(&Reply) -> bool| replies.iter().flatten().filter(|reply| is_wanted(reply)).count();
        let was_sent = |reply: &Reply| reply.is_answer() || matches!(reply, Reply::Unknown(_));
        let asked_links =
            replies.iter().zip(&self.links).filter(|(reply, _)| reply.as_ref().is_some_and(was_sent));
        let round_trip_ns = asked_links.map(|(_, link)| link.round_trip.least_ns()).max().unwrap_or_default();
        let is_slow = took_ns > round_trip_ns.saturating_mul(SLOW_ROUND_TRIPS).saturating_add(SLOW_NS);
        let is_answered = count(Reply::is_answer) >= self.quorum().majority() as usize;
        // Neither one endpoint that hangs, nor a request that waited for a connection, says anything about the load.
        let is_timed_out = took_ns >= u64::from(attempt.subject.timeout_ms) * NS_PER_MS
            && count(|reply| matches!(reply, Reply::Unknown(_))) > 0
            && count(|reply| !reply.is_answer()) > self.quorum().spare() as usize;
        if is_slow && attempt.machine.is_queued() && self.waits_for_many() {
            self.congestion.lower(now, asked, WAITING_LIMIT_MIN);
        } else if is_slow && (is_timed_out || is_answered && self.is_near_timeout()) {
            self.congestion.lower(now, asked, TIMEOUT_LIMIT_MIN);
        } else if is_answered {
            self.congestion.raise(now, is_slow);
        }
        self.congestion.under_way = self.congestion.under_way.saturating_sub(1);
    }

    fn is_near_timeout(&self) -> bool {
        self.round_trip_ns() > u64::from(self.params.request_timeout_ms) * NS_PER_MS * NEAR_FIFTHS / 5
    }

    fn waits_for_many(&self) -> bool {
        self.attempts.values().filter(|attempt| attempt.machine.is_queued()).nth(FEW_NAMES).is_some()
    }
}
