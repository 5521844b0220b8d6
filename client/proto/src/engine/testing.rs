//! What the unit tests of the parts share: a context whose three endpoints answer as a test says.

use std::sync::Arc;

use super::context::Context;
use super::links::{Delivery, ReplyTo, Requesters, Subject};
use super::messages::{Ask, EngineParams, LeaseTerms, Smoothing};
use crate::membership::roster::{AcceptedRoster, Entry, Roster};
use crate::round_times::Ttl;
use crate::wire::BatchReply;
use crate::wire::call::Connection;
use crate::{
    Action, ClientId, EndpointId, FencingToken, JoinReply, LeaseName, Member, MemberId, Moment, OwnerId,
    ProcessId, Renewal, Reply, Round, SetId, SetRecord,
};

pub(super) const T0: Moment = Moment::from_nanos(1_000_000_000_000);
pub(super) const GRANTED: Reply = Reply::Granted { fence: FencingToken::new(5) };

/// Requesters that want all of their requests, or none.
pub(super) struct Wanting(pub(super) bool);

impl Requesters for Wanting {
    fn wants(&self, _: ReplyTo, _: EndpointId, _: Round, _: Action) -> bool {
        self.0
    }

    fn has_attempts(&self) -> bool {
        false
    }
}

/// A client that is dialling. Its request timeout is 0.5 s, and its connect timeout 2 s.
pub(super) fn dialling() -> Context {
    let params = EngineParams {
        endpoints: ["redis0", "redis1", "redis2"].map(Arc::from).to_vec(),
        ttl_ms_max: 30_000,
        failovers: false,
        request_timeout_ms: 500,
        connect_timeout_ms: 2_000,
        asks_all: false,
        smoothing: Smoothing::Full,
        client: ClientId::new(7),
        seed: 1,
    };
    Context::new(T0, T0.as_nanos() / 1_000, params)
}

pub(super) fn connected() -> Context {
    let mut cx = dialling();
    connect(&mut cx, 1);
    cx
}

/// Admits all endpoints over connections with this number. Returns the replies to the requests that have waited.
pub(super) fn connect(cx: &mut Context, epoch: u64) -> Vec<Delivery> {
    for endpoint in cx.links.quorum().ids() {
        cx.links.handle_connection(cx.now, &cx.timing, endpoint, Connection::Up { epoch });
    }
    cx.links.follow_membership(cx.now, &mut cx.events);
    let deliveries = answer_all(cx, &GRANTED);
    cx.links.settle_dials(cx.now);
    cx.events.clear();
    deliveries
}

/// Sends all calls, and gives each request this reply.
pub(super) fn answer_all(cx: &mut Context, reply: &Reply) -> Vec<Delivery> {
    while let Some(call) = cx.links.poll_call(cx.now, &Wanting(true)) {
        if let Ask::Run { operations, .. } = call.ask {
            let done =
                BatchReply::Done { server_time_us: None, replies: vec![reply.clone(); operations.len()] };
            cx.links.handle_batch(cx.now, &Wanting(true), call.endpoint, call.id, Ok(done));
        } else {
            cx.links.handle_join(cx.now, call.endpoint, call.id, Ok(member(cx.now, call.endpoint)));
            cx.links.follow_membership(cx.now, &mut cx.events);
        }
    }
    std::iter::from_fn(|| cx.links.poll_delivery()).collect()
}

pub(super) fn member(now: Moment, endpoint: EndpointId) -> JoinReply {
    let members = (0..3).map(|id| Member { id: MemberId::new(id + 1), address: format!("redis{id}").into() });
    let entries = Vec::from_iter((1..=3).map(|id| Entry { process: ProcessId::new(id), since: 1 }));
    let process = entries[endpoint.index()].process;
    let roster = Roster { epoch: 1, entries };
    let accepted = AcceptedRoster {
        roster,
        is_confirmed: true,
        heard: 0b111,
        age_ms: 0,
        votes_left_ms: None,
        outlasted_ms: vec![0; 3],
    };
    JoinReply {
        server_time_us: now.as_nanos() / 1_000,
        voter: Some("voter".into()),
        record: Some(SetRecord::first(SetId::new(1), 30_000, members.collect())),
        home: vec!["home".into()],
        process,
        roster: Some(Box::new(accepted)),
        ..JoinReply::blank(MemberId::new(endpoint.index() as u64 + 1))
    }
}

pub(super) fn subject() -> Subject {
    let name = LeaseName::new("job").expect("a name");
    Subject { name, owner: OwnerId::of(ClientId::new(7), 1), ttl_ms: 10_000, timeout_ms: 500 }
}

pub(super) fn terms(wait_ms: u64) -> Box<LeaseTerms> {
    Box::new(LeaseTerms {
        name: subject().name,
        ttl: Ttl::Fixed { ms: 10_000 },
        wait_ns: wait_ms * 1_000_000,
        waited_ns: 0,
        renewal: Renewal::default(),
        hold_ns_min: 0,
        hold_ns_max: None,
        outlives_revocation: false,
    })
}
