//! The attempts of a client: their requests and replies, and how many may be under way.

use std::collections::BTreeMap;

use super::congestion::{Congestion, Signal};
use crate::attempt::{Attempt, AttemptFailure, AttemptParams};
use crate::engine::context::Context;
use crate::engine::events::Expected as _;
use crate::engine::links::{AttemptId, Lane, ReplyTo, Subject};
use crate::engine::messages::{AttemptSummary, Event, LeaseId};
use crate::engine::timing;
use crate::quorum::{EndpointId, EndpointSet};
use crate::time::{Moment, NS_PER_MS};
use crate::wire::operation::Reply;

/// Waiters for up to this many names are no load worth limiting.
const FEW_NAMES: usize = 4;

/// An attempt. It is kept until none of its requests is pending, even if its caller has gone. Only [`Attempts`] can
/// change it.
#[derive(Debug)]
pub(super) struct ActiveAttempt {
    pub(super) caller: LeaseId,
    pub(super) machine: Attempt,
    pub(super) subject: Subject,
    /// When the endpoints were last asked.
    pub(super) asked: Moment,
    /// Whether the client's clock was found to be wrong since it began, or its set was replaced or has a rival.
    pub(super) is_invalid: bool,
    /// Requests without a reply.
    pending: u32,
    /// Whether it counts towards the limit on concurrent attempts.
    is_under_way: bool,
    first_reply: Option<Moment>,
    last_reply: Moment,
}

/// All attempts, and the subscriptions that let them wait on endpoints.
#[derive(Debug)]
pub(super) struct Attempts {
    active: BTreeMap<AttemptId, Box<ActiveAttempt>>,
    congestion: Congestion,
    is_listening: bool,
    /// Endpoints whose hand-overs reach this client.
    subscribed: EndpointSet,
}

impl Attempts {
    pub(super) const fn new() -> Self {
        Self {
            active: BTreeMap::new(),
            congestion: Congestion::new(),
            is_listening: false,
            subscribed: EndpointSet::EMPTY,
        }
    }

    pub(super) fn get(&self, id: AttemptId) -> Option<&ActiveAttempt> {
        self.active.get(&id).map(AsRef::as_ref)
    }

    pub(super) fn ids(&self) -> Vec<AttemptId> {
        self.active.keys().copied().collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.active.is_empty()
    }

    pub(super) fn may_begin(&self, cx: &Context) -> bool {
        self.congestion.has_room() && cx.links.has_room_for_attempt()
    }

    pub(super) const fn is_listening(&self) -> bool {
        self.is_listening
    }

    /// Starts to listen for hand-overs, when the client first finds a lock held. So others pay nothing for it.
    pub(super) fn listen(&mut self, cx: &mut Context) {
        if !std::mem::replace(&mut self.is_listening, true) {
            cx.events.push_back(Event::Listen);
        }
    }

    /// Returns all endpoints whose hand-overs reach this client.
    pub(super) fn set_subscribed(&mut self, endpoint: EndpointId, is_subscribed: bool) -> EndpointSet {
        if is_subscribed {
            self.subscribed.insert(endpoint);
        } else {
            self.subscribed.remove(endpoint);
        }
        self.subscribed
    }

    /// Begins an attempt. With a ticket, it joins the queues of endpoints where the lock is held.
    pub(super) fn begin(
        &mut self,
        cx: &mut Context,
        caller: LeaseId,
        subject: Subject,
        params: AttemptParams,
        ticket: Option<u64>,
    ) {
        let id = AttemptId(subject.owner.attempt());
        let machine = match ticket {
            Some(ticket) => Attempt::waiting(params, ticket, self.subscribed),
            None => Attempt::new(params),
        };
        let attempt = ActiveAttempt {
            caller,
            machine,
            subject,
            asked: cx.now,
            is_invalid: false,
            pending: 0,
            is_under_way: true,
            first_reply: None,
            last_reply: cx.now,
        };
        self.congestion.handle_begin();
        self.active.insert(id, Box::new(attempt));
        self.drive(cx, id, |_, _| {});
    }

    /// Passes an input to an attempt's state machine, and sends its request.
    pub(super) fn drive(
        &mut self,
        cx: &mut Context,
        id: AttemptId,
        input: impl FnOnce(&mut Attempt, Moment),
    ) {
        let Some(attempt) = self.active.get_mut(&id).expected(&mut cx.events) else { return };
        input(&mut attempt.machine, cx.now);
        if let Some(request) = attempt.machine.poll_request() {
            attempt.pending += request.endpoints.len();
            cx.links.enqueue(cx.now, ReplyTo::Attempt(id), Lane::Acquisition, &attempt.subject, request);
        }
        // Raising a token needs particular endpoints. One lost reply would hold others back for a whole timeout.
        let is_settled = !attempt.machine.is_voting() || attempt.machine.is_queued();
        if is_settled && std::mem::take(&mut attempt.is_under_way) {
            self.adapt_limit(cx, id);
        }
    }

    fn adapt_limit(&mut self, cx: &mut Context, id: AttemptId) {
        let Some(attempt) = self.get(id).expected(&mut cx.events) else { return };
        let (quorum, distances) = (cx.links.quorum(), cx.links.distances());
        let (replies, took_ns) = (attempt.machine.replies(), cx.now.ns_since(attempt.asked));
        let was_sent = |reply: &Reply| reply.is_answer() || matches!(reply, Reply::Unknown(_));
        let asked = quorum.ids().filter(|endpoint| replies[endpoint.index()].as_ref().is_some_and(was_sent));
        let round_trip_ns = asked.map(|endpoint| distances.least_ns(endpoint)).max().unwrap_or_default();
        let is_slow = took_ns > timing::slow_ns(round_trip_ns);
        let is_answered = count(replies, Reply::is_answer) >= quorum.majority() as usize;
        // Neither one endpoint that hangs, nor a request that waited for a connection, says anything about the load.
        let is_timed_out = took_ns >= u64::from(attempt.subject.timeout_ms) * NS_PER_MS
            && count(replies, |reply| matches!(reply, Reply::Unknown(_))) > 0
            && count(replies, |reply| !reply.is_answer()) > quorum.spare() as usize;
        let mut queued = self.active.values().filter(|attempt| attempt.machine.is_queued());
        let signal = if is_slow && attempt.machine.is_queued() && queued.nth(FEW_NAMES).is_some() {
            Signal::Crowded
        } else if is_timed_out || is_slow && is_answered && cx.timing.is_near_timeout(distances.majority_ns())
        {
            Signal::TimedOut
        } else if is_answered {
            Signal::Answered { is_slow }
        } else {
            Signal::Nothing
        };
        self.congestion.handle_end(cx.now, attempt.asked, signal);
    }

    pub(super) fn cancel(&mut self, cx: &mut Context, id: AttemptId) {
        self.drive(cx, id, |machine, _| machine.handle_cancel());
    }

    /// Lets a queued attempt ask again.
    pub(super) fn refresh(
        &mut self,
        cx: &mut Context,
        id: AttemptId,
        proposal: u64,
        ticket: u64,
        first: EndpointSet,
    ) {
        let Some(attempt) = self.active.get_mut(&id).expected(&mut cx.events) else { return };
        (attempt.asked, attempt.first_reply, attempt.last_reply) = (cx.now, None, cx.now);
        attempt.machine.update(ticket, timing::late_ns(cx.links.distances().slowest_ns()));
        self.drive(cx, id, |machine, now| machine.handle_refresh(now, proposal, first));
    }

    /// Handles the timeout of an attempt that awaits replies. `is_last`: the caller has stopped waiting.
    pub(super) fn time_out(&mut self, cx: &mut Context, id: AttemptId, is_last: bool) {
        // A late hand-over says nothing about how long replies take.
        let has_hedged = |machine: &Attempt| machine.has_asked_others() && !machine.was_handed_over();
        let mut hedges = false;
        self.drive(cx, id, |machine, now| {
            let had_hedged = has_hedged(machine);
            machine.handle_timeout(now);
            if is_last {
                machine.handle_end_of_wait();
            }
            hedges = !had_hedged && has_hedged(machine);
        });
        if hedges {
            cx.timing.record_hedge();
        }
    }

    /// Notes the time of a reply or of a hand-over, until the attempt is decided.
    pub(super) fn note_answer(&mut self, now: Moment, id: AttemptId, is_reply: bool) {
        if let Some(attempt) = self.active.get_mut(&id).filter(|attempt| attempt.machine.outcome().is_none())
        {
            attempt.first_reply = attempt.first_reply.or_else(|| is_reply.then_some(now));
            attempt.last_reply = now;
        }
    }

    pub(super) fn handle_contradiction(&mut self, endpoint: EndpointId, members: EndpointSet) {
        self.active.values_mut().for_each(|attempt| attempt.machine.handle_contradiction(endpoint, members));
    }

    pub(super) fn invalidate(&mut self) {
        self.active.values_mut().for_each(|attempt| attempt.is_invalid = true);
    }

    /// Records that a request of an attempt has ended, with or without a reply.
    pub(super) fn end_request(&mut self, id: AttemptId) {
        if let Some(attempt) = self.active.get_mut(&id) {
            attempt.pending = attempt.pending.saturating_sub(1);
        }
        self.forget_if_over(id);
    }

    pub(super) fn forget_if_over(&mut self, id: AttemptId) {
        if self.get(id).is_some_and(|attempt| attempt.pending == 0 && attempt.machine.outcome().is_some()) {
            self.active.remove(&id);
        }
    }

    /// Records an attempt that has ended, or asks again: for the timeouts of later ones, and for metrics.
    pub(super) fn record(&self, cx: &mut Context, id: AttemptId, failure: Option<AttemptFailure>) {
        let Some(attempt) = self.get(id).expected(&mut cx.events) else { return };
        let ActiveAttempt { asked, first_reply, last_reply, ref machine, .. } = *attempt;
        let (took_ns, decided_ns) = (cx.now.ns_since(asked), last_reply.ns_since(asked));
        // Measure only attempts that show how fast a majority replies: not those that found the lock held,
        // were cancelled, or had to wait.
        let is_measure =
            matches!(failure, None | Some(AttemptFailure::NoQuorum | AttemptFailure::ValidityExhausted));
        let handed_over = machine.was_handed_over();
        if is_measure && !handed_over {
            cx.timing.record_round(cx.now, if failure.is_none() { decided_ns } else { took_ns });
        }
        let is_answered =
            matches!(failure, None | Some(AttemptFailure::Held { .. })) && first_reply.is_some();
        // The first replies have decided it, without waiting for another holder.
        if is_answered && !handed_over && !machine.is_queued() && !machine.has_asked_others() {
            cx.timing.record_decision(decided_ns);
        }
        cx.events.push_back(Event::Attempted(AttemptSummary {
            lease: attempt.caller,
            name: attempt.subject.name.clone(),
            failure,
            handed_over,
            took_ns,
            first_to_deciding_ns: first_reply.map(|first| last_reply.ns_since(first)),
        }));
    }
}

pub(super) fn count(replies: &[Option<Reply>], is_counted: impl Fn(&Reply) -> bool) -> usize {
    replies.iter().flatten().filter(|reply| is_counted(reply)).count()
}
