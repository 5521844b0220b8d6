//! Tests what `attempt_orders`, which plays all orders of all replies to an attempt, does not look at.

use leasehold_proto::validity::{deadline, min_validity_ns};
use leasehold_proto::{
    Action, Attempt, AttemptFailure, AttemptParams, EndpointSet, Moment, Quorum, Reply, Round,
};

use crate::support::{Played, T0, granted, held, id, not_sent, quarantined, set, three, unknown};

const TTL_MS: u32 = 5_000;
const REPLY_TIMEOUT_MS: u32 = 1_000;

impl Played {
    fn start(quorum: Quorum) -> Self {
        Self::start_with(quorum, quorum.all())
    }

    /// Asks `first`, and the others after 5 ms.
    fn start_with(quorum: Quorum, first: EndpointSet) -> Self {
        let params = AttemptParams {
            quorum,
            first,
            patience_ns: 5_000_000,
            patience_ns_max: 500_000_000,
            late_ns: 0,
            ttl_ms: TTL_MS,
            proposal: 100,
            t0: T0,
            reply_timeout_ms: REPLY_TIMEOUT_MS,
        };
        Self::new(Attempt::new(params))
    }

    fn answer_at(&mut self, now: Moment, index: usize, round: u32, reply: Reply) {
        self.machine.handle_reply(now, id(index), Round(round), reply);
        self.listen();
    }

    /// Replies to the acquire.
    fn vote(&mut self, index: usize, reply: Reply) {
        self.answer_at(T0.plus_ms(1), index, 0, reply);
    }

    /// Replies to the request to raise the token.
    fn confirm(&mut self, index: usize, reply: Reply) {
        self.answer_at(T0.plus_ms(2), index, 1, reply);
    }

    fn asked_to(&self, action: Action) -> EndpointSet {
        self.asked.iter().filter(|request| request.action == action).map(|request| request.endpoint).collect()
    }
}

#[test]
fn an_attempt_begins_by_asking_every_endpoint_at_once() {
    let played = Played::start(three());
    assert_eq!(played.asked.len(), 3);
    assert_eq!(played.asked_to(Action::Acquire { ttl_ms: TTL_MS, proposal: 100 }), set([0, 1, 2]));
    assert_eq!(played.machine.outcome(), None);
    assert_eq!(played.machine.poll_timeout(), Some(T0.plus_ms(1_000)));
}

#[test]
fn a_majority_that_grants_the_lock_is_enough() {
    let mut played = Played::start_with(three(), set([0, 2]));
    assert_eq!(played.asked_to(Action::Acquire { ttl_ms: TTL_MS, proposal: 100 }), set([0, 2]));
    played.vote(2, granted(100));
    played.vote(0, granted(100));
    assert_eq!(played.won().voters, set([0, 2]));
    assert_eq!(played.machine.reached(), set([0, 2]), "nothing to release elsewhere");
    assert_eq!(played.asked.len(), 2);
}

#[test]
fn the_others_are_asked_once_a_reply_is_late() {
    let mut played = Played::start_with(three(), set([0, 2]));
    played.vote(2, granted(100));
    assert_eq!(played.machine.poll_timeout(), Some(T0.plus_ms(5)));
    played.machine.handle_timeout(T0.plus_ms(4));
    played.listen();
    assert_eq!(played.asked.len(), 2);
    played.machine.handle_timeout(T0.plus_ms(5));
    played.listen();
    assert_eq!(played.asked_to(Action::Acquire { ttl_ms: TTL_MS, proposal: 100 }), set([0, 1, 2]));
    assert_eq!(played.machine.poll_timeout(), Some(T0.plus_ms(1_005)), "they get the full time");
    played.vote(1, granted(100));
    assert_eq!(played.won().voters, set([1, 2]));
    assert_eq!(played.won().deadline, deadline(T0, TTL_MS), "counted from the first request");
}

#[test]
fn a_grant_never_counts_together_with_one_that_contradicts_it() {
    let play = |order: &[usize]| {
        let mut played = Played::start(three());
        played.machine.handle_contradiction(id(0), set([1]));
        order.iter().for_each(|&index| played.vote(index, granted(100)));
        played
    };
    for order in [[0, 1], [1, 0]] {
        assert_eq!(play(&order).lost(), AttemptFailure::NoQuorum, "{order:?}");
    }
    for (order, voters) in [([0, 2, 1], [0, 2]), ([1, 2, 0], [1, 2])] {
        let played = play(&order);
        assert_eq!(played.won().voters, set(voters), "{order:?}");
        assert_eq!(played.won().reached, set([0, 1, 2]), "every lock is released in the end");
    }
}

#[test]
fn the_others_are_asked_if_a_majority_cannot_decide() {
    let none = [unknown(), not_sent(), quarantined(), held(300)];
    for reply in none {
        let mut played = Played::start_with(three(), set([0, 2]));
        played.vote(0, granted(100));
        assert_eq!(played.asked.len(), 2);
        played.vote(2, reply);
        assert_eq!(played.asked_to(Action::Acquire { ttl_ms: TTL_MS, proposal: 100 }), set([0, 1, 2]));
        played.vote(1, granted(100));
        assert_eq!(played.won().voters, set([0, 1]));
    }
}

#[test]
fn a_lock_that_a_majority_holds_for_somebody_else_needs_no_third_opinion() {
    let mut played = Played::start_with(three(), set([0, 2]));
    played.vote(0, held(300));
    played.vote(2, held(400));
    assert_eq!(played.lost(), AttemptFailure::Held { left_ms: 300 });
    assert_eq!(played.asked.len(), 2, "and nothing is undone");
}

#[test]
fn a_single_endpoint_is_its_own_majority() {
    let mut played = Played::start(Quorum::new(1).unwrap());
    played.vote(0, granted(9));
    assert_eq!(played.won().voters, set([0]));
}

#[test]
fn a_raise_is_confirmed_only_by_the_owner() {
    for refusal in [held(10), Reply::Missing, Reply::Superseded, quarantined(), not_sent(), unknown()] {
        let mut played = Played::start(three());
        played.vote(0, granted(100));
        played.vote(1, granted(108));
        played.confirm(0, refusal.clone());
        assert_eq!(played.lost(), AttemptFailure::NoQuorum, "{refusal:?}");
        assert_eq!(played.machine.replies()[0], Some(refusal), "its reason is now why it does not count");
        assert_eq!(played.asked_to(Action::Release), set([0, 1, 2]));
    }
}

#[test]
fn a_ttl_that_the_set_does_not_grant_is_told_from_a_missing_quorum() {
    let mut played = Played::start(three());
    played.vote(2, Reply::TtlTooLong { max_ms: 3_000 });
    assert_eq!(played.machine.outcome(), None, "one endpoint may belong to another set");
    played.vote(0, Reply::TtlTooLong { max_ms: 3_000 });
    assert_eq!(played.lost(), AttemptFailure::TtlTooLong { max_ms: 3_000 });
}

#[test]
fn an_endpoint_that_was_not_asked_to_raise_cannot_confirm_a_raise() {
    let mut played = Played::start(three());
    played.vote(0, granted(100));
    played.vote(1, granted(108));
    played.confirm(2, granted(108));
    assert_eq!(played.machine.outcome(), None);
    played.confirm(1, granted(108));
    assert_eq!(played.machine.outcome(), None, "it voted for 108 already");
}

#[test]
fn no_answer_to_a_raise_is_no_quorum_whoever_holds_the_third() {
    let mut played = Played::start(three());
    played.vote(0, granted(100));
    played.vote(1, granted(108));
    played.vote(2, held(4_000));
    played.machine.handle_timeout(T0.plus_ms(REPLY_TIMEOUT_MS.into()));
    // A majority said yes, so the error must not say that another client holds the lock.
    assert_eq!(played.lost(), AttemptFailure::NoQuorum);
    assert!(matches!(&played.machine.replies()[0], Some(Reply::Unknown(reason)) if reason.contains("token")));
}

#[test]
fn a_lease_is_not_handed_out_with_hardly_any_validity_left() {
    let end = deadline(T0, TTL_MS);
    let last_call = end.minus_ns(min_validity_ns(TTL_MS));
    for (now, wins) in
        [(last_call, true), (last_call.plus_ns(1), false), (end, false), (end.plus_ms(60_000), false)]
    {
        let mut played = Played::start(three());
        played.vote(0, granted(100));
        played.answer_at(now, 1, 0, granted(100));
        if wins {
            assert_eq!(played.won().deadline, end);
        } else {
            assert_eq!(played.lost(), AttemptFailure::ValidityExhausted);
        }
    }
}

#[test]
fn what_is_not_sent_because_all_is_decided_says_nothing_of_its_endpoint() {
    let mut played = Played::start(three());
    played.vote(0, not_sent());
    played.vote(1, unknown());
    assert_eq!(played.lost(), AttemptFailure::NoQuorum);
    played.vote(2, Reply::Dropped("nobody waits for it any more".into()));
    assert_eq!(played.machine.replies()[2], None);
    played.vote(2, held(300));
    assert_eq!(played.machine.replies()[2], Some(held(300)), "what it says itself is told");
}

#[test]
fn quarantine_is_down_not_held() {
    let mut played = Played::start(three());
    played.vote(0, quarantined());
    played.vote(1, quarantined());
    assert_eq!(played.lost(), AttemptFailure::NoQuorum);
    assert_eq!(played.asked_to(Action::Release), set([2]));
}

#[test]
fn what_was_not_sent_before_the_decision_is_not_wanted_after_it() {
    let mut played = Played::start(three());
    let third = played.asked[2];
    played.vote(0, granted(100));
    assert!(played.wants(third));
    played.vote(1, granted(100));
    assert!(!played.wants(third));
}
