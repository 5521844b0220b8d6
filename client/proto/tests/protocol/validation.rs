//! Tests validation: a majority confirms the lease, or it does not.

use leasehold_proto::validation::Question;
use leasehold_proto::{Action, Reply, Validation};

use crate::support::{
    T0, assignments, granted, held, id, not_sent, orders, quarantined, set, three, unknown,
};

fn asked() -> Validation {
    let mut validation = Validation::new(three(), T0, 400, Question::IsHeld);
    let request = validation.poll_request().unwrap();
    assert_eq!((request.endpoints, request.action), (set([0, 1, 2]), Action::Validate));
    assert_eq!(validation.poll_request(), None);
    validation
}

#[test]
fn a_majority_that_confirms_is_enough_and_nothing_else_is() {
    let choices = [granted(7), held(100), Reply::Missing, quarantined(), unknown(), not_sent()];
    for replies in assignments(&choices, 3) {
        let confirmed = replies.iter().filter(|reply| **reply == granted(7)).count() >= 2;
        for order in orders(3) {
            let mut validation = asked();
            for &index in &order {
                let before = validation.outcome();
                validation.handle_reply(id(index), replies[index].clone());
                assert!(
                    before.is_none() || validation.outcome() == before,
                    "a late answer changed the outcome"
                );
            }
            assert_eq!(validation.outcome(), Some(confirmed), "{replies:?} in order {order:?}");
            assert_eq!(validation.poll_timeout(), None);
        }
    }
}

#[test]
fn an_endpoint_confirms_once() {
    let mut validation = asked();
    validation.handle_reply(id(1), granted(7));
    validation.handle_reply(id(1), granted(7));
    assert_eq!(validation.outcome(), None);
}

#[test]
fn silence_is_no_confirmation() {
    let mut validation = asked();
    validation.handle_reply(id(0), granted(7));
    let until = validation.poll_timeout().unwrap();
    assert_eq!(until, T0.plus_ms(400));
    validation.handle_timeout(until.minus_ns(1));
    assert_eq!(validation.outcome(), None, "too early");
    validation.handle_timeout(until);
    assert_eq!(validation.outcome(), Some(false));
    validation.handle_reply(id(1), granted(7));
    assert_eq!(validation.outcome(), Some(false));
    assert_eq!(validation.replies(), [Some(granted(7)), None, None]);
}

#[test]
fn only_a_question_that_a_new_roster_has_spoiled_is_repeated_and_not_for_ever() {
    for (reply, repeats) in [(Reply::Contradicted, 3), (Reply::Missing, 0)] {
        let answered = |mut validation: Validation| {
            validation.handle_reply(id(0), reply.clone());
            validation.handle_reply(id(1), quarantined());
            validation
        };
        let next = |last: &Validation| last.repeated(T0, 400).map(answered);
        let rounds = std::iter::successors(Some(answered(asked())), next).skip(1).take(9);
        let rounds = Vec::from_iter(rounds.map(|mut repeated| repeated.poll_request().unwrap().round.0));
        assert_eq!(rounds, Vec::from_iter(1..=repeats));
    }
}
