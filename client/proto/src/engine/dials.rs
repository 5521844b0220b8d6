//! Lets callers wait for a dial that is likely to succeed: the first to an endpoint, or the first after a working
//! connection has closed. A caller that does not wait for a holder still wants an answer from healthy servers.
//!
//! Such a dial is *awaited* until the endpoint is admitted or has failed, and for the connect timeout at most. Later
//! dials are not, so callers fail fast during an outage. Callers wait for a [roll call](super::roll_call) in the same way.

use std::collections::BTreeSet;

use super::Engine;
use super::acquisition::Acquisition;
use super::link::Link;
use super::messages::LeaseId;
use crate::quorum::{EndpointId, EndpointSet};
use crate::time::Moment;
use crate::wire::call::Connection;
use crate::wire::operation::Reply;

/// The awaited dials, and the callers that wait for them.
#[derive(Debug)]
pub(super) struct Dials {
    pub(super) awaited: EndpointSet,
    pub(super) callers: BTreeSet<LeaseId>,
    /// When callers last stopped waiting.
    pub(super) waited_until: Moment,
}

impl Dials {
    pub(super) fn new(awaited: EndpointSet) -> Self {
        Self { awaited, callers: BTreeSet::new(), waited_until: Moment::default() }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.awaited.is_empty() && self.callers.is_empty()
    }
}

impl Engine {
    /// When a caller stops waiting for dials. Connections that close by turns would keep one awaited for good. The second
    /// connect timeout is for a roll call, or for a connection that closes under the caller's attempt.
    pub(super) fn dials_end_for(&self, caller: &Acquisition) -> Moment {
        let limit_ms = 2 * u64::from(self.params.connect_timeout_ms);
        caller.give_up().max(caller.began.max(self.resumed_at).plus_ms(limit_ms))
    }

    /// Whether no set is known, and a dial is awaited. Its server may be a set of one, however many others have failed.
    pub(super) fn may_find_set(&self) -> bool {
        self.membership.set().is_none() && !self.dials.awaited.is_empty()
    }

    /// Notes the end of a connection, before its session learns of it.
    pub(super) fn note_closing(&mut self, now: Moment, endpoint: EndpointId, next: &Connection) {
        let link = &mut self.links[endpoint.index()];
        let is_same = matches!(next, Connection::Up { epoch } if link.session.epoch() == Some(*epoch));
        if !link.session.is_up() || is_same {
            return;
        }
        if link.is_responsive() {
            link.dial_ends = now.plus_ms(self.params.connect_timeout_ms.into());
            self.dials.awaited.insert(endpoint);
        } else {
            link.dial_ends = Moment::default();
        }
    }

    /// Ends the dials that have an outcome, and begins the attempts that need not wait any longer.
    pub(super) fn settle_dials(&mut self, now: Moment) {
        if self.dials.is_idle() {
            return;
        }
        for endpoint in self.dials.awaited.iter() {
            let link = &mut self.links[endpoint.index()];
            if link.session.is_open() || link.session.has_failed() || link.dial_ends <= now {
                link.dial_ends = if link.session.is_open() { now } else { Moment::default() };
                self.dials.awaited.remove(endpoint);
            }
        }
        if self.dials.callers.is_empty() || self.needs_dials_until(now).is_some() {
            return;
        }
        self.dials.waited_until = now;
        while let Some(id) = self.dials.callers.pop_first() {
            let wall_us = self.next_wall_us(now);
            self.begin_attempt(now, id, wall_us);
            self.plan_acquisition(id);
        }
    }

    /// When callers give up the next dial. `None` if none is waiting.
    pub(super) fn dial_timeout(&self) -> Option<Moment> {
        self.dials.callers.first()?;
        self.dials.awaited.iter().map(|endpoint| self.links[endpoint.index()].dial_ends).min()
    }

    /// The latest end of the awaited dials, if a majority is possible with them, and not without them. Or that of a
    /// roll call.
    pub(super) fn needs_dials_until(&self, now: Moment) -> Option<Moment> {
        if let Some(end) = self.roll_call.poll_timeout() {
            return Some(end.max(now));
        }
        let ends = self.dials.awaited.iter().map(|endpoint| self.links[endpoint.index()].dial_ends);
        let end = ends.max().filter(|&end| end > now)?;
        let ready = self.promising(now).filter(|link| link.is_responsive()).count();
        let majority = self.quorum().majority() as usize;
        (self.may_find_set() || ready < majority && self.promising(now).count() >= majority).then_some(end)
    }

    /// Whether an attempt that was `asked` then lacks a vote because of an awaited dial, and another one may win.
    pub(super) fn has_met_dial(&self, now: Moment, asked: Moment, replies: &[Option<Reply>]) -> bool {
        let is_missed = |link: &Link| {
            link.dial_ends > asked && !replies[link.id.index()].as_ref().is_some_and(Reply::is_answer)
        };
        self.links.iter().any(is_missed) && self.promising(now).count() >= self.quorum().majority() as usize
    }

    /// The links that may grant a lock when the awaited dials have ended.
    fn promising(&self, now: Moment) -> impl Iterator<Item = &Link> {
        self.links.iter().filter(move |link| {
            let answers = link.session.is_up() && !link.is_silent() && !link.is_refusing;
            link.dial_ends > now || answers && self.membership.quarantined_until(link.id) <= now
        })
    }
}
