//! Helpers for these tests: constructors, and permutations.

use leasehold_proto::membership::join::{JoinReply, Member, ProcessId};
use leasehold_proto::membership::roster::{AcceptedRoster, Entry, Roster};
use leasehold_proto::quorum::EndpointId;
use leasehold_proto::slots::Slots;
use leasehold_proto::validity::deadline;
use leasehold_proto::{
    Action, Attempt, AttemptFailure, EndpointSet, FencingToken, Grant, LeaseParams, Moment, Quorum, Renewal,
    Reply, Request, Round,
};

/// Long after the clock's origin, so that nothing saturates by accident.
pub(crate) const T0: Moment = Moment::from_nanos(1_000_000_000_000);

pub(crate) fn id(index: usize) -> EndpointId {
    EndpointId::from_index(index).unwrap()
}

pub(crate) fn three() -> Quorum {
    Quorum::new(3).unwrap()
}

pub(crate) fn set<const COUNT: usize>(indices: [usize; COUNT]) -> EndpointSet {
    indices.into_iter().map(id).collect()
}

/// A state machine's request to one of its endpoints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Asked {
    pub(crate) endpoint: EndpointId,
    pub(crate) round: Round,
    pub(crate) action: Action,
}

/// All requests that `poll_request` returns, by endpoint.
pub(crate) fn asked(poll_request: impl FnMut() -> Option<Request>) -> impl Iterator<Item = Asked> {
    std::iter::from_fn(poll_request).flat_map(|Request { endpoints, round, action }| {
        endpoints.iter().map(move |endpoint| Asked { endpoint, round, action })
    })
}

/// An attempt with its requests, to match replies with their rounds.
pub(crate) struct Played {
    pub(crate) machine: Attempt,
    pub(crate) asked: Vec<Asked>,
}

impl Played {
    pub(crate) fn new(mut machine: Attempt) -> Self {
        Self { asked: asked(|| machine.poll_request()).collect(), machine }
    }

    pub(crate) fn listen(&mut self) {
        self.asked.extend(asked(|| self.machine.poll_request()));
    }

    pub(crate) fn won(&self) -> Grant {
        self.machine.outcome().expect("undecided").expect("not won")
    }

    pub(crate) fn lost(&self) -> AttemptFailure {
        self.machine.outcome().expect("undecided").expect_err("not lost")
    }

    pub(crate) fn wants(&self, Asked { endpoint, round, action }: Asked) -> bool {
        self.machine.wants(endpoint, round, action)
    }
}

/// A lease granted by the first majority at [`T0`], with automatic renewal.
pub(crate) fn terms(quorum: Quorum, token: u64, ttl_ms: u32) -> LeaseParams {
    LeaseParams {
        quorum,
        grant: Grant {
            fence: FencingToken::new(token),
            t0: T0,
            deadline: deadline(T0, ttl_ms),
            voters: quorum.ids().take(quorum.majority() as usize).collect(),
            reached: quorum.all(),
        },
        granted: T0,
        ttl_ms,
        ttl_ms_max: 30_000,
        reply_timeout_ms: 500,
        round_ns: 0,
        others_ask_elsewhere: false,
        renewal: Renewal::Auto,
        renew_until: None,
        outlives_revocation: false,
        has_jitter: true,
        jitter_seed: 4,
        slots: Slots::new(0),
    }
}

pub(crate) fn granted(token: u64) -> Reply {
    Reply::Granted { fence: FencingToken::new(token) }
}

pub(crate) fn held(left_ms: u64) -> Reply {
    Reply::Held { left_ms }
}

pub(crate) fn unknown() -> Reply {
    Reply::Unknown("no answer in time".into())
}

pub(crate) fn not_sent() -> Reply {
    Reply::NotSent("the connection is down".into())
}

pub(crate) fn quarantined() -> Reply {
    Reply::Quarantined { left_ms: 9_000 }
}

/// All permutations of `0..count`.
pub(crate) fn orders(count: usize) -> Vec<Vec<usize>> {
    fn extend(order: &mut Vec<usize>, count: usize, orders: &mut Vec<Vec<usize>>) {
        if order.len() == count {
            orders.push(order.clone());
        }
        for next in 0..count {
            if !order.contains(&next) {
                order.push(next);
                extend(order, count, orders);
                order.pop();
            }
        }
    }
    let mut orders = Vec::new();
    extend(&mut Vec::new(), count, &mut orders);
    orders
}

/// All ways to assign one of `choices` to each of `count` places.
pub(crate) fn assignments<T: Clone>(choices: &[T], count: usize) -> Vec<Vec<T>> {
    let mut all = vec![Vec::new()];
    for _ in 0..count {
        all = all
            .iter()
            .flat_map(|begun: &Vec<T>| {
                choices.iter().map(|choice| [begun.as_slice(), std::slice::from_ref(choice)].concat())
            })
            .collect();
    }
    all
}

/// A moment `ms` milliseconds after the clock's origin.
pub(crate) const fn at_ms(ms: u64) -> Moment {
    Moment::from_nanos(ms * 1_000_000)
}

/// The reply of a member whose process all others count. Each process has the id of its member.
pub(crate) fn in_roster(reply: JoinReply) -> JoinReply {
    let entry = |member: &Member| Entry { process: ProcessId::new(member.id.bits()), since: 1 };
    let roster = reply.record.as_ref().filter(|_| reply.voter.is_some()).map(|record| AcceptedRoster {
        roster: Roster { epoch: 1, entries: record.members.iter().map(entry).collect() },
        is_confirmed: true,
        heard: 0,
        age_ms: 0,
        votes_left_ms: None,
        outlasted_ms: Vec::new(),
    });
    JoinReply { process: ProcessId::new(reply.id.bits()), roster: roster.map(Box::new), ..reply }
}
