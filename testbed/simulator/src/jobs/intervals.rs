//! The rule of a minimum interval, by the true time: a call starts the job if, and only if, it has not started within the interval.
//!
//! There are three exceptions. A caller that is told of doubt may do either. A start that no majority has confirmed may refuse others
//! while its record lasts. And a longer interval applies only from the next start.

use std::collections::BTreeMap;

use crate::time::At;

/// How far an age may be off, because a record takes time to reach a server, and clocks drift.
const DELAY_MS: u64 = 1_000;

/// One call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asked {
    pub(super) process: u64,
    pub(super) interval_ms: u64,
    /// When the job was requested, and when the call's last read was sent.
    pub(super) begun: At,
    pub(super) read: At,
}

/// A start that a caller has sent.
#[derive(Clone, Copy, Debug)]
struct Start {
    interval_ms: u64,
    sent: At,
    /// When its record ends.
    end: At,
    confirmed: Option<At>,
}

/// The starts of a run, by process.
#[derive(Debug, Default)]
pub(super) struct Intervals(BTreeMap<u64, Start>);

impl Intervals {
    pub(super) fn sends_start(&mut self, now: At, call: Asked, ttl_ms: u32) {
        let end = now.plus_ms(u64::from(ttl_ms) + DELAY_MS);
        self.0.insert(call.process, Start { interval_ms: call.interval_ms, sent: now, end, confirmed: None });
    }

    /// Notes that this call's start is confirmed. Returns whether the earlier starts allow it.
    pub(super) fn confirms(&mut self, now: At, call: Asked) -> bool {
        let allows = |start: &Start| {
            // The record of a shorter interval can end between two reads of a waiting call.
            let is_lengthened = start.interval_ms < call.interval_ms;
            start.sent.plus_ms(start.interval_ms.min(call.interval_ms)) <= now
                && (is_lengthened || start.sent < call.begun)
        };
        let is_allowed = self.0.values().filter(|start| start.confirmed.is_some()).all(allows);
        self.0.entry(call.process).and_modify(|start| start.confirmed = Some(now));
        is_allowed
    }

    /// Whether a confirmed start should still refuse this call.
    pub(super) fn has_recent_start(&self, now: At, call: Asked) -> bool {
        let is_recent = |start: &Start| {
            now.plus_ms(2 * DELAY_MS) < start.sent.plus_ms(start.interval_ms.min(call.interval_ms))
        };
        self.0.values().any(|start| start.confirmed.is_some_and(|at| at < call.read) && is_recent(start))
    }

    /// Whether some start is a reason to refuse this call.
    pub(super) fn explains_refusal(&self, call: Asked) -> bool {
        self.0.values().any(|start| {
            start.confirmed.map_or(call.read < start.end, |at| {
                let at = at.plus_ms(DELAY_MS);
                call.read < at.plus_ms(call.interval_ms) || call.begun < at
            })
        })
    }
}
