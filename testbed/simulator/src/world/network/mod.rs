//! The network between a host and an endpoint. Messages of one connection arrive in order, those of different
//! connections in any order. Some are lost, duplicated or delayed. `connections` breaks and opens them.

mod connections;

use std::collections::VecDeque;
use std::rc::Rc;

use leasehold_proto::engine::{Answer, Ask, Call, CallId};
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::call::CallError;
use leasehold_proto::wire::operation::{Action, Operation, Reply};

use super::edge::Changed;
use super::engines::EngineId;
use super::late::{Backlog, GivenUp};
use super::renewals::Answering;
use super::{Event, Message, World};
use crate::mutation::SimMutation;
use crate::plan::{Direction, Extra, FaultKind};
use crate::random::Dice;
use crate::situation::Situation;
use crate::time::{At, NS_PER_MS};

/// The network between one host and one endpoint.
pub(super) struct Path {
    pub(super) dice: Dice,
    /// The number of the current connection.
    pub(super) wire: u64,
    /// The number of a connection that loses everything.
    silent_wire: Option<u64>,
    /// The number of connections that the host knows of.
    epoch: u64,
    /// The server process that the current connection leads to.
    process: u64,
    pub(super) up: bool,
    /// Whether messages sent over connections that broke still arrive.
    stale_arrives: bool,
    pub(super) backlog: Backlog,
    pub(super) given_up: GivenUp,
    /// When the last request and the last reply arrive. Later messages of the connection arrive after them.
    request_at: At,
    reply_at: At,
    /// Identifies the latest attempt to connect.
    stamp: u64,
    /// Identifies the dial beside a silent connection.
    pub(super) dial: Option<u64>,
    /// Pending calls, in order.
    flights: VecDeque<Flight>,
    /// Whether a timeout for the oldest call is scheduled.
    is_timed: bool,
    /// The number of active faults on this path, and when the last one ended.
    pub(super) troubles: u32,
    pub(super) well_since: At,
    pub(super) answering: Answering,
    /// When the last request to join ended. [`At::NEVER`] while one is pending.
    pub(super) admitted_at: At,
}

/// A pending call.
struct Flight {
    call: CallId,
    sent: At,
    timeout_at: At,
    is_join: bool,
    /// What a mutation changed.
    changed: Option<Box<Changed>>,
}

impl Path {
    pub(super) fn new(dice: Dice) -> Self {
        Self {
            dice,
            wire: 0,
            silent_wire: None,
            epoch: 0,
            process: 0,
            up: false,
            stale_arrives: false,
            backlog: Backlog::default(),
            given_up: GivenUp::new(),
            request_at: At(0),
            reply_at: At(0),
            stamp: 0,
            dial: None,
            flights: VecDeque::new(),
            is_timed: false,
            troubles: 0,
            well_since: At(0),
            answering: Answering::default(),
            admitted_at: At::NEVER,
        }
    }

    /// When the oldest pending call was sent.
    pub(super) fn pending_since(&self) -> Option<At> {
        self.flights.front().map(|flight| flight.sent)
    }

    /// Under one of the mutations, the latest call that contains the same operations gets the reply.
    fn newest_like(&self, place: usize) -> usize {
        let Some(old) = &self.flights[place].changed else { return place };
        let is_like =
            |flight: &Flight| flight.changed.as_ref().is_some_and(|newer| old.is_repeated_by(newer));
        self.flights.iter().rposition(is_like).unwrap_or(place)
    }

    /// Ends the current connection.
    fn end_connection(&mut self, now: At) {
        self.wire += 1;
        self.backlog = Backlog::default();
        self.request_at = now;
        self.reply_at = now;
        self.disturb(now);
        self.answering.stop(now);
    }

    /// Lets the current connection lose everything, without an error.
    pub(super) const fn silence(&mut self) {
        self.silent_wire = Some(self.wire);
    }

    /// Records a fault that affects this path until `at`.
    pub(super) fn disturb(&mut self, at: At) {
        self.well_since = self.well_since.max(at);
    }

    /// Records a lost message. Later ones wait behind it until it times out on the host's clock, which may be
    /// slow.
    fn disturb_until_timeout(&mut self, now: At, timeout_ms: u64) {
        self.disturb(now.plus_ms(timeout_ms + timeout_ms / 50 + 1));
    }
}

impl World<'_> {
    /// Sends a call for a host's engine. The engine gets exactly one reply, unless a later list has its connection.
    pub(super) fn make_call(&mut self, host: usize, set: EngineId, call: Call) {
        let Call { id, endpoint, timeout_ms, mut ask, .. } = call;
        self.use_core_for_call();
        let Some(endpoint) = self.hosts[host].engines.server(set, endpoint) else { return };
        self.note(|_| format!("host {host}: call {} to {endpoint}: {}", id.0, words(&ask)));
        self.note_operations(host, endpoint, &ask);
        let changed =
            self.options.mutation.and_then(|mutation| self.change_call(mutation, host, endpoint, &mut ask));
        self.use_raw_clock(host, &mut ask);
        let moment = self.moment(host).plus_ms(timeout_ms.into());
        let timeout_at = self.hosts[host].clock.at(moment).plus_ns(NS_PER_MS / 10);
        let path = &mut self.paths[host][endpoint];
        let is_join = matches!(ask, Ask::Join(_));
        if is_join {
            path.admitted_at = At::NEVER;
        }
        path.flights.push_back(Flight { call: id, sent: self.now, timeout_at, is_join, changed });
        if !std::mem::replace(&mut path.is_timed, true) {
            self.queue.plan(timeout_at, Event::CallTimeout { host, endpoint });
        }
        if is_join && self.is_mutated(SimMutation::NeverJoinedAgain) && self.paths[host][endpoint].epoch > 1 {
            return;
        }
        self.write(host, endpoint, id, ask);
    }

    pub(super) fn handle_call_timeout(&mut self, host: usize, endpoint: usize) {
        let now = self.now;
        self.paths[host][endpoint].is_timed = true;
        let is_over = |flight: &Flight| flight.timeout_at <= now;
        while self.paths[host][endpoint].flights.front().is_some_and(is_over)
            && let Some(flight) = self.paths[host][endpoint].flights.pop_front()
        {
            self.answer_unknown(host, endpoint, &flight, "no answer in time");
        }
        let path = &mut self.paths[host][endpoint];
        path.is_timed = !path.flights.is_empty();
        if let Some(next) = path.flights.front() {
            self.queue.plan(next.timeout_at, Event::CallTimeout { host, endpoint });
        }
    }

    fn answer_unknown(&mut self, host: usize, endpoint: usize, flight: &Flight, why: &str) {
        self.note_silence(host, endpoint);
        let error = CallError::Unknown(why.into());
        let answer = if flight.is_join { Answer::Join(Err(error)) } else { Answer::Run(Err(error)) };
        self.tell_answer(host, endpoint, flight, answer);
    }

    fn tell_answer(&mut self, host: usize, endpoint: usize, flight: &Flight, answer: Answer) {
        self.note_answer(host, endpoint, flight.sent, &answer);
        if flight.is_join {
            self.paths[host][endpoint].admitted_at = self.now;
        }
        if let Some((set, id)) = self.hosts[host].engines.connected_to(endpoint) {
            self.drive(host, set, |engine, now| engine.handle_answer(now, id, flight.call, answer));
        }
    }

    /// Handles a reply. Ignores it if it is late, or belongs to an old connection.
    pub(super) fn handle_answer(
        &mut self,
        host: usize,
        endpoint: usize,
        wire: u64,
        call: CallId,
        mut answer: Answer,
    ) {
        let path = &mut self.paths[host][endpoint];
        if path.wire != wire {
            return;
        }
        path.backlog.handle_reply(call);
        let Some(place) = path.flights.iter().position(|flight| flight.call == call) else { return };
        let place = path.newest_like(place);
        let Some(flight) = path.flights.remove(place) else { return };
        if let Some(changed) = &flight.changed {
            self.change_answer(host, endpoint, flight.sent, changed, &mut answer);
        }
        self.tell_answer(host, endpoint, &flight, answer);
    }

    /// Sends a call over the connection.
    fn write(&mut self, host: usize, endpoint: usize, call: CallId, ask: Ask) {
        let now = self.now;
        let network = self.plan.network;
        let noise = self.noise;
        let delay_ns = self.delay_ns(host, endpoint, Direction::Requests);
        let held = self.partition(host, endpoint, Direction::Requests);
        let timeout_ms = u64::from(self.plan.terms.request_timeout_ms);
        let path = &mut self.paths[host][endpoint];
        if !path.up {
            // Either the host's machine refuses the call, or it is never sent and times out.
            if path.dice.percent(50) {
                let error = CallError::Refused("not connected".into());
                let answer = match &ask {
                    Ask::Join(_) => Answer::Join(Err(error)),
                    Ask::Run { .. } => Answer::Run(Err(error)),
                };
                let answer = Box::new(answer);
                let wire = path.wire;
                self.queue.plan(now.plus_ns(10_000), Event::Answer { host, endpoint, wire, call, answer });
            }
            return;
        }
        let mut at = now.plus_ns(delay_ns);
        let mut lost = false;
        let mut noisy = false;
        match held {
            Some(None) => lost = true,
            Some(Some(until)) => at = at.max(until.plus_ns(delay_ns)),
            None => {}
        }
        if path.silent_wire == Some(path.wire) || noise && path.dice.chance(network.lose_request_ppm) {
            lost = true;
            noisy = true;
            path.disturb_until_timeout(now, timeout_ms);
        }
        if noise && path.dice.chance(network.stall_ppm) {
            at = at.plus_ms(path.dice.spread(timeout_ms.max(2) / 2, timeout_ms * 8));
            noisy = true;
            path.disturb(at);
        }
        at = at.max(path.request_at.plus_ns(1));
        path.request_at = at;
        let ghost_at = (noise && path.dice.chance(network.duplicate_ppm))
            .then(|| now.plus_ns(delay_ns).plus_ms(path.dice.spread(1, timeout_ms * 10)));
        let breaks_at = (noise && path.dice.chance(network.break_ppm))
            .then(|| now.plus_ns(path.dice.below(delay_ns * 3 + 1)));
        let wire = path.wire;
        let process = path.process;
        let message = Message { host, endpoint, wire, process, call, ask: Rc::new(ask), ghost: false };
        path.backlog.handle_sent(now, &message, held == Some(None) && path.silent_wire != Some(wire));
        if let Some(ghost_at) = ghost_at {
            noisy = true;
            // The duplicate may take the lock again for nobody. Also allow for an attempt that continues and
            // gets "held" as the first of two replies: one timeout in the queue and one in flight, on a clock
            // that may be slow.
            path.disturb(ghost_at.max(now.plus_ms(timeout_ms * 3)));
            let ghost = Message { ghost: true, ..message.clone() };
            self.queue.plan(ghost_at, Event::Arrive(Box::new(ghost)));
        }
        if breaks_at.is_some() {
            noisy = true;
            let silent = path.dice.percent(30);
            self.break_link(host, endpoint, silent);
        }
        if noisy {
            self.note_noise(&message);
        }
        if lost {
            self.note(|_| format!("  lost: request {} of host {host} to {endpoint}", call.0));
        } else {
            self.queue.plan(at, Event::Arrive(Box::new(message)));
        }
    }

    /// Records the grants that a disturbed message affects.
    fn note_noise(&mut self, message: &Message) {
        let Ask::Run { operations, .. } = &*message.ask else {
            return;
        };
        for operation in operations {
            self.note_disturbed_name(message.host, &operation.name);
        }
    }

    /// Runs a request that has arrived, or keeps it while the server is paused.
    pub(super) fn serve(&mut self, message: Message) {
        let Message { host, endpoint, wire, process, call, ghost, .. } = message;
        let path = &self.paths[host][endpoint];
        if self.servers[endpoint].down > 0 {
            self.refuse_connection(host, endpoint, wire);
            return;
        }
        if self.servers[endpoint].hung > 0 {
            self.inboxes[endpoint].push(message);
            return;
        }
        if !ghost && process != self.servers[endpoint].process_for(host) {
            // The process at the other end has died.
            self.refuse_connection(host, endpoint, wire);
            return;
        }
        if !ghost && wire != path.wire && !path.given_up.contains_key(&wire) {
            if !path.stale_arrives {
                return;
            }
            self.paths[host][endpoint].disturb(self.now);
        }
        if ghost && let Some(ttl_ms) = self.lasting_take(endpoint, &message.ask) {
            self.meet(Situation::DuplicateTakesLock);
            // The owner may have released the lock already, and will not do so again.
            self.paths[host][endpoint].disturb(self.now.plus_ms(ttl_ms.into()));
        }
        let refusal = self.refuse_on_full_disk(&message);
        let answer = refusal.unwrap_or_else(|| self.execute_for(host, endpoint, &message.ask));
        self.note_quarantine(endpoint, &answer);
        self.note_refusals(&message, &answer);
        self.tell_hand_overs(endpoint);
        let how = if ghost { " (a duplicate)" } else { "" };
        self.note(|_| {
            format!(
                "  server {endpoint} carries out {} of host {host}{how}: {}",
                call.0,
                answer_words(&answer)
            )
        });
        if !ghost {
            self.reply(&message, answer);
        } else if let Ask::Run { operations, .. } = &*message.ask {
            // No client knows of these locks, even if it sends a release elsewhere much later.
            self.hosts[host].released.extend(operations.iter().map(|operation| operation.owner));
        }
    }

    /// The longest TTL of the free locks that this call would acquire.
    fn lasting_take(&self, endpoint: usize, ask: &Ask) -> Option<u32> {
        let Ask::Run { operations, .. } = ask else { return None };
        let ttl_ms = |operation: &Operation| match operation.action {
            Action::Acquire { ttl_ms, .. }
            | Action::AcquireOrWait { ttl_ms, .. }
            | Action::Restore { ttl_ms, .. }
            | Action::Grace { ttl_ms } => Some(ttl_ms),
            _ => None,
        };
        let free = operations.iter().filter(|asked| self.servers[endpoint].is_free(&asked.name, self.now));
        free.filter_map(ttl_ms).max()
    }

    /// Records the holders that an endpoint has answered with another owner's lock, or has not admitted.
    fn note_refusals(&mut self, message: &Message, answer: &Answer) {
        let (Ask::Run { operations, .. }, Answer::Run(Ok(batch))) = (&*message.ask, answer) else { return };
        for (place, operation) in operations.iter().enumerate() {
            let is_held = match batch {
                BatchReply::NotAdmitted(_) => false,
                BatchReply::Done { replies, .. }
                    if matches!(replies.get(place), Some(Reply::Held { .. })) =>
                {
                    true
                }
                BatchReply::Done { .. } => continue,
            };
            let mut leases = self.hosts[message.host].leases.values_mut();
            if let Some(lease) = leases.find(|lease| lease.owner == Some(operation.owner)) {
                let times = if is_held { &mut lease.refused } else { &mut lease.turned_away };
                times.insert(message.endpoint, self.now);
            }
        }
    }

    /// Records the quarantine that an endpoint's reply reveals.
    pub(super) fn note_quarantine(&mut self, endpoint: usize, answer: &Answer) {
        if matches!(answer, Answer::Run(Ok(BatchReply::Done { .. }))) {
            return;
        }
        let left_ms = self.servers[endpoint].quarantine_ms(self.now);
        if left_ms > 0 {
            // The endpoint's clock may be slow.
            let now = self.now;
            let until = self.now.plus_ms(left_ms * 101 / 100 + 10);
            match self.quarantines.iter_mut().rev().find(|(place, ..)| *place == endpoint) {
                Some((.., end)) if *end >= now => *end = until.max(*end),
                _ => self.quarantines.push((endpoint, now, until)),
            }
        }
    }

    fn reply(&mut self, message: &Message, answer: Answer) {
        let Message { host, endpoint, wire, call, .. } = message.clone();
        let now = self.now;
        let delay_ns = self.delay_ns(host, endpoint, Direction::Replies);
        let held = self.partition(host, endpoint, Direction::Replies);
        let noise = self.noise;
        let lose_ppm = self.plan.network.lose_reply_ppm;
        let timeout_ms = u64::from(self.plan.terms.request_timeout_ms);
        let path = &mut self.paths[host][endpoint];
        let mut at = now.plus_ns(delay_ns);
        match held {
            Some(None) => return,
            Some(Some(until)) => at = at.max(until.plus_ns(delay_ns)),
            None => {}
        }
        if path.silent_wire == Some(wire) || noise && path.dice.chance(lose_ppm) {
            path.disturb_until_timeout(now, timeout_ms);
            self.note(|_| format!("  lost: reply {} of {endpoint} to host {host}", call.0));
            self.note_noise(message);
            return;
        }
        if wire == path.wire {
            at = at.max(path.reply_at.plus_ns(1));
            path.reply_at = at;
        }
        self.queue.plan(at, Event::Answer { host, endpoint, wire, call, answer: Box::new(answer) });
    }

    pub(super) fn delay_ns(&mut self, host: usize, endpoint: usize, way: Direction) -> u64 {
        let network = self.plan.network;
        let plan = self.plan;
        let dice = &mut self.paths[host][endpoint].dice;
        let mut us = network.delay_us_min;
        if let Some(link) = plan.link(host, endpoint, self.now) {
            us += link.delay_us + dice.between(0, link.jitter_us);
        }
        for &place in &self.active {
            if let FaultKind::Slow { hosts, endpoint: slow, direction, extra } = plan.faults[place].kind
                && slow == endpoint
                && hosts & (1 << host) != 0
                && (direction == Direction::Both || direction == way)
            {
                us += match extra {
                    Extra::Constant { us } => us,
                    Extra::Uniform { us_min, us_max } => dice.between(us_min, us_max),
                    Extra::Exponential { us_mean } => dice.tail(us_mean).min(extra.us_max()),
                };
            }
        }
        let tail_ns = dice.tail(network.delay_us_tail * 1_000).min(network.delay_us_tail * 6_000);
        us * 1_000 + tail_ns
    }

    /// Whether messages in this direction are lost (`Some(None)`), or delayed until a certain moment.
    pub(super) fn partition(&self, from_host: usize, to: usize, way: Direction) -> Option<Option<At>> {
        let mut held = None;
        for &place in &self.active {
            let fault = self.plan.faults[place];
            match fault.kind {
                FaultKind::Partition { hosts, endpoints, direction, lose }
                    if hosts & (1 << from_host) != 0
                        && endpoints & (1 << to) != 0
                        && (direction == Direction::Both || direction == way) =>
                {
                    if lose {
                        return Some(None);
                    }
                    held = held.max(Some(Some(fault.until)));
                }
                FaultKind::Stall { host, endpoint }
                    if host == from_host && endpoint == to && way == Direction::Requests =>
                {
                    held = held.max(Some(Some(fault.until)));
                }
                _ => {}
            }
        }
        held
    }

    /// Whether no message gets through in at least one direction.
    pub(super) fn is_cut_off(&self, host: usize, endpoint: usize) -> bool {
        self.partition(host, endpoint, Direction::Requests).is_some()
            || self.partition(host, endpoint, Direction::Replies).is_some()
    }

    /// Records what the checker must know about a call.
    fn note_operations(&mut self, host: usize, endpoint: usize, ask: &Ask) {
        let Ask::Run { operations, .. } = ask else {
            self.hosts[host].joined_at.insert(endpoint, self.now);
            return;
        };
        for operation in operations {
            self.note_asked(host, endpoint, operation);
            match operation.action {
                Action::Release => self.look_for_remains(host, operation),
                Action::AdvanceToken { .. } => {
                    self.callers.note_raise(&operation.name);
                    for lease in self.hosts[host].leases.values_mut() {
                        lease.is_raised |= self.names[lease.name] == operation.name;
                    }
                }
                _ => {}
            }
        }
    }
}

fn words(ask: &Ask) -> String {
    match ask {
        Ask::Join(request) => format!("{request:?}"),
        Ask::Run { voter, operations } => {
            let each = |operation: &Operation| {
                format!("{} {:.6x} {:?}", operation.name, operation.owner.attempt() >> 40, operation.action)
            };
            format!("as {voter}: {}", operations.iter().map(each).collect::<Vec<_>>().join("; "))
        }
    }
}

fn answer_words(answer: &Answer) -> String {
    match answer {
        Answer::Join(Ok(reply)) => format!("{reply:?}"),
        Answer::Run(Ok(BatchReply::Done { replies, .. })) => format!("{replies:?}"),
        other => format!("{other:?}"),
    }
}
