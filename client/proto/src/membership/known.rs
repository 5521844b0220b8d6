//! What a client remembers of each endpoint.

use std::sync::Arc;

use super::join::{JoinReply, JoinRequest};
use super::succession::Redial;
use crate::clocks::ClockOffset;
use crate::time::Moment;

/// How much earlier the end of a quarantine must be to count as news.
pub(super) const QUARANTINE_NEWS_NS: u64 = 1_000_000_000;

/// What is known of an endpoint since its last reply.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownEndpoint {
    pub(super) reply: Option<JoinReply>,
    /// Whether it has become unreachable since that reply.
    pub(super) is_down: bool,
    /// The end of its quarantine. Small corrections towards an earlier end are ignored.
    pub(super) quarantined_until: Moment,
    /// The end of its quarantine, exactly as last reported.
    pub(super) held_until: Moment,
    /// When it answered last.
    pub(super) answered_at: Moment,
    /// The endpoint's clock, when it answered last.
    pub(super) clock: ClockOffset,
    /// The endpoint's last known voter text, over any connection, and when it changed or began to name another set.
    pub(super) voter: Option<Arc<str>>,
    pub(super) changed_at: Moment,
    /// When the endpoint was first seen without a set.
    pub(super) blank_since: Option<Moment>,
    /// When the last request that it answered was sent. Its state is known since then.
    pub(super) asked_at: Moment,
    /// Requests that would tell nothing new before these moments, at most one of each kind.
    pub(super) asked: Vec<(JoinRequest, Moment)>,
    /// How many replies in a row changed nothing.
    pub(super) unchanged: u32,
    pub(super) redial: Redial,
}

impl KnownEndpoint {
    /// Records a quarantine. Repeated reports of the same one differ by their round trips, and are ignored.
    pub(super) fn see_quarantine(&mut self, sent: Moment, received: Moment, left_ms: u64) {
        let until = received.plus_ms(left_ms);
        // The endpoint rounds up to whole milliseconds.
        let is_later = left_ms > 0 && sent.plus_ms(left_ms - 1) > self.quarantined_until;
        if is_later || self.quarantined_until.ns_since(until) > QUARANTINE_NEWS_NS {
            self.quarantined_until = until;
        }
    }
}
