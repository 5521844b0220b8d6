//! Makes the calls of the [`Carrier`]. They run beside the sessions, so that an endpoint gets batches meanwhile.

use super::link::{Common, Link};
use crate::engine::messages::{Ask, Call, CallId};
use crate::membership::Membership;
use crate::membership::carrier::{Carrier, Errand};
use crate::membership::join::JoinReply;
use crate::time::Moment;
use crate::wire::call::CallError;

/// An errand in flight. There is at most one for each pair of endpoints, and for each change of a target within a timeout.
#[derive(Debug)]
struct Flight {
    call: CallId,
    sent: Moment,
    epoch: Option<u64>,
    errand: Errand,
}

/// A client's part in catching up.
#[derive(Debug, Default)]
pub(super) struct Errands {
    carrier: Carrier,
    flights: Vec<Flight>,
}

impl Errands {
    pub(super) fn follow(&mut self, membership: &Membership) {
        self.carrier.follow(membership);
    }

    pub(super) fn has(&self, call: CallId) -> bool {
        self.flights.iter().any(|flight| flight.call == call)
    }

    #[inline]
    pub(super) fn poll_timeout(&self) -> Option<Moment> {
        self.carrier.poll_timeout()
    }

    #[inline]
    pub(super) fn poll_call(&mut self, now: Moment, links: &[Link], common: &mut Common) -> Option<Call> {
        while let Some(errand) = self.carrier.poll_errand(now) {
            let link = &links[errand.endpoint.index()];
            if link.session().is_up() {
                let call = link.call(common, Ask::Join(errand.request.clone()));
                self.flights.push(Flight { call: call.id, sent: now, epoch: call.epoch, errand });
                return Some(call);
            }
            self.carrier.handle_reply(now, errand, None, &common.membership);
        }
        None
    }

    pub(super) fn handle_answer(
        &mut self,
        now: Moment,
        link: &mut Link,
        common: &mut Common,
        call: CallId,
        answer: Result<JoinReply, CallError>,
    ) {
        let Some(at) = self.flights.iter().position(|flight| flight.call == call) else { return };
        let Flight { sent, epoch, errand, .. } = self.flights.swap_remove(at);
        let reply = answer.ok().filter(|reply| link.handle_errand(now, common, (sent, epoch), reply));
        self.carrier.handle_reply(now, errand, reply, &common.membership);
    }
}
