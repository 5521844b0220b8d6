//! Tests how a lease ends: at its deadline, whatever endpoints reply, or by its release. It ends only once.

use leasehold_proto::validity::{deadline, notice_at};
use leasehold_proto::{Action, EndpointSet, Grant, LeaseEvent, LeaseParams, LossReason, Reply, Round};

use super::{EXTEND, Played, REPLY_TIMEOUT_MS, TOKEN, TTL_MS};
use crate::support::{T0, granted, held, id, not_sent, set, terms, three, unknown};

#[test]
fn a_holder_that_slept_past_its_deadline_has_lost_even_if_all_agree() {
    let mut played = Played::start();
    played.renewal();
    played.now = played.machine.deadline().plus_ms(1);
    for index in 0..3 {
        played.answer(index, &granted(TOKEN));
    }
    assert_eq!(played.machine.loss(), Some(LossReason::Expired));
    assert_eq!(played.machine.deadline(), deadline(T0, TTL_MS), "the deadline has not moved");
    assert_eq!(played.count(Action::Release), 3);
    assert!(
        matches!(
            played.events[..],
            [LeaseEvent::RenewalFailed { .. }, LeaseEvent::Lost { reason: LossReason::Expired, .. }]
        ),
        "{:?}",
        played.events
    );
}

#[test]
fn a_holder_that_slept_past_its_notice_has_lost_too() {
    let mut played = Played::start();
    played.renewal();
    played.now = played.notice();
    played.answer(0, &granted(TOKEN));
    assert_eq!(played.machine.loss(), Some(LossReason::Expired), "it may have been told so already");
}

#[test]
fn the_notice_comes_before_the_deadline_even_if_nobody_ever_answers() {
    let mut played = Played::start();
    let end = played.machine.deadline();
    let mut last = played.now;
    while played.machine.loss().is_none() {
        last = played.wake();
    }
    assert_eq!(played.machine.loss(), Some(LossReason::Expired));
    assert_eq!(last, notice_at(end, TTL_MS));
    assert!(last < end);
    assert_eq!(played.machine.poll_timeout(), None);
    assert_eq!(played.count(Action::Release), 3, "what may still stand is removed");
}

#[test]
fn no_answers_whatever_are_a_loss_before_the_deadline() {
    let mut played = Played::start();
    played.renewal();
    for (index, reply) in [not_sent(), unknown(), held(900)].iter().enumerate() {
        played.answer(index, reply);
    }
    assert_eq!(played.machine.loss(), None);
    assert!(played.machine.is_valid(played.now));
}

#[test]
fn after_release_has_begun_no_renewal_is_asked_for_or_wanted() {
    let mut played = Played::start();
    played.renewal();
    played.answer(0, &Reply::Missing);
    let renewals = played.asked.clone();
    let round = played.round();
    played.release();
    assert!(renewals.iter().all(|request| !played.wants(request)), "what waits is not sent");
    for index in 0..3 {
        played.answer_to(round, index, &Reply::Missing);
        played.answer_to(round, index, &granted(TOKEN));
    }
    while played.machine.poll_timeout().is_some() {
        played.wake();
    }
    let later = &played.asked[renewals.len()..];
    assert_eq!(later.iter().map(|request| request.action).collect::<Vec<_>>(), [Action::Release; 3]);
    assert!(later.iter().all(|request| played.wants(request)));
    assert_eq!(played.machine.deadline(), deadline(T0, TTL_MS));
}

#[test]
fn a_renewal_that_was_asked_for_but_not_taken_is_forgotten_at_release() {
    let mut played = Played::start();
    played.now = played.machine.poll_timeout().unwrap();
    played.machine.handle_timeout(played.now);
    played.machine.handle_release(played.now);
    played.listen();
    assert!(played.asked.iter().all(|request| request.action == Action::Release), "{:?}", played.asked);
    assert_eq!(played.asked.len(), 3);
}

#[test]
fn a_release_is_over_when_a_majority_holds_the_lock_no_more() {
    for gone in [Reply::Released, Reply::Missing, held(30)] {
        let mut played = Played::start();
        played.release();
        assert_eq!(played.machine.loss(), Some(LossReason::Released));
        assert!(!played.machine.is_valid(played.now));
        played.answer(2, &gone);
        assert_eq!(played.events, []);
        played.answer(1, &gone);
        assert_eq!(played.events, [LeaseEvent::Released { confirmed: true }], "{gone:?}");
        played.answer(0, &unknown());
        assert_eq!(played.events.len(), 1);
    }
}

/// A lease for which the third endpoint was not asked.
fn held_by_two() -> Played {
    let all = terms(three(), TOKEN, TTL_MS);
    Played::of(LeaseParams { grant: Grant { reached: set([0, 1]), ..all.grant }, ..all })
}

#[test]
fn a_release_is_sent_only_where_the_lock_may_be() {
    let mut played = held_by_two();
    played.release();
    assert_eq!(played.asked.iter().map(|request| request.endpoint).collect::<EndpointSet>(), set([0, 1]));
    played.answer(1, &Reply::Released);
    assert_eq!(played.events, [LeaseEvent::Released { confirmed: true }], "two of three have no lock");
}

#[test]
fn a_lease_that_has_spread_is_released_everywhere() {
    let mut played = held_by_two();
    played.wake();
    played.release();
    let released = played.asked.iter().filter(|request| request.action == Action::Release);
    assert_eq!(released.map(|request| request.endpoint).collect::<EndpointSet>(), set([0, 1, 2]));
}

#[test]
fn a_release_that_no_majority_confirms_says_so() {
    let mut played = Played::start();
    played.release();
    played.answer(0, &unknown());
    played.answer(1, &Reply::Released);
    played.answer(2, &not_sent());
    assert_eq!(played.events, [LeaseEvent::Released { confirmed: false }]);

    let mut played = Played::start();
    played.release();
    let until = played.machine.poll_timeout().unwrap();
    assert_eq!(until, played.now.plus_ms(REPLY_TIMEOUT_MS.into()));
    played.wake();
    assert_eq!(played.events, [LeaseEvent::Released { confirmed: false }]);
    assert_eq!(played.machine.poll_timeout(), None);
    played.answer(0, &Reply::Released);
    assert_eq!(played.events.len(), 1);
}

#[test]
fn a_lease_is_released_once() {
    let mut played = Played::start();
    played.release();
    played.release();
    assert_eq!(played.count(Action::Release), 3);
    played.answer(0, &Reply::Released);
    played.answer(1, &Reply::Released);
    played.release();
    assert_eq!(played.count(Action::Release), 3);
}

#[test]
fn a_release_after_the_deadline_tells_of_the_loss() {
    let mut played = Played::start();
    played.now = played.machine.deadline().plus_ms(5);
    played.release();
    assert_eq!(played.machine.loss(), Some(LossReason::Expired));
    assert!(
        matches!(played.events[..], [LeaseEvent::Lost { reason: LossReason::Expired, .. }]),
        "{:?}",
        played.events
    );
    assert_eq!(played.count(Action::Release), 3);
}

#[test]
fn loss_is_never_taken_back() {
    let mut played = Played::start();
    played.renewal();
    played.answer(1, &held(90));
    played.answer(2, &held(80));
    let (asked, events) = (played.asked.len(), played.events.len());
    for index in 0..3 {
        played.answer(index, &granted(TOKEN));
        played.machine.handle_timeout(played.now.plus_ms(1));
    }
    played.release();
    assert_eq!(played.machine.loss(), Some(LossReason::Taken));
    assert!(!played.machine.is_valid(played.now));
    assert_eq!((played.asked.len(), played.events.len()), (asked, events));
}

#[test]
fn one_endpoint_that_knows_of_a_revocation_ends_the_lease_whatever_the_others_say() {
    let mut played = Played::start();
    played.renewal();
    for index in 0..2 {
        played.answer(index, &granted(TOKEN));
    }
    assert_eq!(played.machine.loss(), None);
    played.answer(2, &Reply::Revoked("it is stuck".into()));
    assert_eq!(played.machine.loss(), Some(LossReason::Revoked));
    assert_eq!(played.count(Action::Release), 3, "the next holder need not wait for its TTL");
}

#[test]
fn whoever_waits_for_a_renewal_learns_that_a_revocation_ended_it() {
    let mut played = Played::cleaning_up();
    played.renewal();
    played.machine.handle_reply(played.now, id(2), Round(1), &Reply::Revoked("it is stuck".into()));
    let events: Vec<_> = std::iter::from_fn(|| played.machine.poll_event()).collect();
    assert!(events.iter().any(|event| matches!(event, LeaseEvent::RenewalFailed { .. })), "{events:?}");
}

#[test]
fn a_holder_that_wants_to_clean_up_keeps_a_revoked_lease_until_its_deadline() {
    let mut played = Played::cleaning_up();
    played.renewal();
    let (deadline, asked) = (played.machine.deadline(), played.asked.len());
    played.answer(2, &Reply::Revoked("it is stuck".into()));
    assert_eq!((played.machine.loss(), played.warnings), (None, 1));
    for index in 0..2 {
        played.answer(index, &granted(TOKEN));
    }
    while played.machine.loss().is_none() {
        played.wake();
    }
    assert_eq!(played.machine.loss(), Some(LossReason::Revoked));
    assert_eq!(
        (played.now, played.machine.deadline()),
        (notice_at(deadline, TTL_MS), deadline),
        "nothing renewed it"
    );
    let later = &played.asked[asked..];
    assert!(later.iter().all(|request| request.action == Action::Release) && later.len() == 3, "{later:?}");
}

#[test]
fn a_revoked_lease_that_is_to_be_kept_is_not_renewed() {
    let mut played = Played::cleaning_up();
    played.renewal();
    let asked = played.count(EXTEND);
    played.answer(2, &Reply::Revoked("it is stuck".into()));
    played.machine.handle_keep();
    while played.machine.loss().is_none() {
        played.wake();
    }
    assert_eq!((played.machine.loss(), played.count(EXTEND)), (Some(LossReason::Revoked), asked));
}

#[test]
fn a_holder_that_wants_to_clean_up_keeps_its_lease_until_the_deadline_if_the_endpoints_move() {
    let mut played = Played::cleaning_up();
    played.machine.handle_set_replaced();
    played.listen();
    assert_eq!((played.machine.loss(), played.warnings), (None, 1));
    while played.machine.loss().is_none() {
        played.wake();
    }
    assert_eq!((played.machine.loss(), played.now), (Some(LossReason::SetReplaced), played.notice()));
    assert_eq!(played.count(EXTEND), 0);

    let mut played = Played::start();
    played.machine.handle_set_replaced();
    assert_eq!(played.machine.loss(), Some(LossReason::SetReplaced), "nobody asked for time to clean up");
}
