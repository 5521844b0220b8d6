//! Lets callers wait for a dial that is likely to succeed: the first to an endpoint, or the first after a working
//! connection has closed. A caller that does not wait for a holder still wants an answer from healthy servers.
//!
//! Such a dial is *awaited* until the endpoint is admitted or has failed, and for the connect timeout at most. Later
//! dials are not, so callers fail fast during an outage. Callers wait for a [roll call](super::roll_call) in the same way.
//! A caller whose connection closes makes one more attempt.

use super::link::Link;
use crate::quorum::{ENDPOINTS_MAX, EndpointId, EndpointSet};
use crate::time::Moment;
use crate::wire::call::Connection;

/// The awaited dials.
#[derive(Debug)]
pub(super) struct Dials {
    awaited: EndpointSet,
    ends: [Moment; ENDPOINTS_MAX],
}

impl Dials {
    pub(super) const fn new(awaited: EndpointSet, deadline: Moment) -> Self {
        Self { awaited, ends: [deadline; ENDPOINTS_MAX] }
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.awaited.is_empty()
    }

    /// When the endpoint's awaited dial is given up, or when it succeeded. The origin of time if it failed.
    pub(super) const fn end(&self, endpoint: EndpointId) -> Moment {
        self.ends[endpoint.index()]
    }

    /// When each awaited dial is given up.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Moment> {
        self.awaited.iter().map(|endpoint| self.end(endpoint))
    }

    /// Notes the end of a connection, before its link learns of it.
    pub(super) fn handle_connection(&mut self, link: &Link, next: &Connection, deadline: Moment) {
        let is_same = matches!(next, Connection::Up { epoch } if link.session().epoch() == Some(*epoch));
        if !link.session().is_up() || is_same {
            return;
        }
        if link.is_responsive() {
            self.awaited.insert(link.id());
        }
        self.ends[link.id().index()] = if link.is_responsive() { deadline } else { Moment::default() };
    }

    /// Ends the dials that have an outcome.
    pub(super) fn settle(&mut self, now: Moment, links: &[Link]) {
        for endpoint in self.awaited.iter() {
            let session = links[endpoint.index()].session();
            if session.is_open() || session.has_failed() || self.end(endpoint) <= now {
                self.ends[endpoint.index()] = if session.is_open() { now } else { Moment::default() };
                self.awaited.remove(endpoint);
            }
        }
    }
}
