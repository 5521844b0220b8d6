//! Keeps requests from a listed set while the client has no [permit](crate::membership::directory).
//!
//! A request is checked as it leaves its queue. A lease counts from before its request, also in a hand-over. So no lease
//! outlasts the permit of its last request by more than its TTL.

use super::request::{Delivery, QueuedRequest};
use crate::engine::messages::{NO_PERMIT, Permit};
use crate::quorum::EndpointId;
use crate::time::Moment;
use crate::wire::operation::Reply;

/// The most requests that wait for a permit.
const WAITING_LEN_MAX: usize = 65_536;

/// The permit of a listed set's engine. It has none at first.
#[derive(Debug, Default)]
pub(super) struct Gate {
    until: Moment,
    /// Whether the directory has refused the last request, or has another list.
    is_refused: bool,
    waiting: Vec<(EndpointId, QueuedRequest)>,
}

impl Gate {
    pub(super) fn is_closed(&self, now: Moment) -> bool {
        self.until <= now
    }

    /// Whether a permit is missing, but likely to come: at the start, or after a pause of this process.
    pub(super) fn is_awaited(&self, now: Moment) -> bool {
        self.is_closed(now) && !self.is_refused
    }

    pub(super) const fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Keeps a request until the directory has answered, or returns its refusal.
    pub(super) fn stop(&mut self, endpoint: EndpointId, request: QueuedRequest) -> Option<Delivery> {
        if self.is_refused || self.waiting.len() >= WAITING_LEN_MAX {
            return Some(request.answer(endpoint, Reply::NotSent(NO_PERMIT.into())));
        }
        self.waiting.push((endpoint, request));
        None
    }

    /// Returns the requests that have waited.
    pub(super) fn handle_permit(&mut self, permit: Permit) -> Vec<(EndpointId, QueuedRequest)> {
        (self.until, self.is_refused) = match permit {
            Permit::Until(until) => (until, false),
            Permit::Refused => (self.until, true),
            Permit::Retired => (Moment::default(), true),
        };
        std::mem::take(&mut self.waiting)
    }
}
