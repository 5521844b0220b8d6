//! Tests a move while a client gives empty servers a set, at any step of the move and at any pace.

use leasehold_proto::JoinRequest;
use leasehold_proto::membership::set_move::MoveError;

use crate::servers::Set;

/// How many steps a move has if nobody disturbs it.
const STEPS: usize = 8;
/// After so many turns, a client has given every server its place.
const TURNS: usize = 24;

/// Moves a set of which `empty` servers have forgotten it. A client begins before the step `first`, and takes `pace` turns
/// before each step.
fn move_beside_a_client(mut set: Set, empty: usize, first: usize, pace: usize) {
    let failovers = set.failovers;
    let case = format!("failovers: {failovers}, {empty} empty, from step {first}, {pace} turns a step");
    (0..empty).for_each(|place| drop(set.join(place, &JoinRequest::Forget)));
    set.ttl_ms = 5_000;
    let (mut client, mut steps) = (set.client(), 0_usize);
    let outcome = set.try_move_beside(|set| {
        if let Some(step) = steps.checked_sub(first) {
            set.take_turns(&mut client, step * pace..(step + 1) * pace);
        }
        steps += 1;
    });
    assert!(outcome.is_ok(), "{case}: {outcome:?}");

    let record = set.record(0).unwrap();
    assert!(!record.from.is_empty() && record.failovers == failovers, "{case}: {record:?}");
    for place in 0..3 {
        let reply = set.join(place, &JoinRequest::Look);
        assert!(reply.voter.is_some() && reply.record.as_ref() == Some(&record), "{case}: {reply:?}");
        assert!(reply.quarantine.unwrap().left_ms > 20_000, "{case}: the first set's leases last so long");
    }
}

#[test]
fn a_move_ends_whenever_a_client_finds_the_empty_servers() {
    for failovers in [false, true] {
        let set = Set::of(3, 20_000, failovers);
        for empty in 1..=3 {
            for first in 0..STEPS {
                (1..=TURNS).for_each(|pace| move_beside_a_client(set.clone(), empty, first, pace));
            }
        }
    }
}

#[test]
fn a_move_gives_up_on_a_server_that_keeps_losing_its_data() {
    let (mut set, mut steps) = (Set::of(3, 20_000, false), 0);
    let outcome = set.try_move_beside(|set| {
        steps += 1;
        assert!(steps <= 4 * STEPS, "the command starts over only three times");
        set.lose_data(0);
    });
    assert_eq!(outcome, Err(MoveError::Changed { endpoint: "redis0:6379".into() }));
}

#[test]
fn a_move_does_not_undo_one_that_has_overtaken_it() {
    // By then it has looked twice, and it has not started its set yet.
    for overtaken_at in 3..STEPS - 1 {
        let (mut set, mut steps, mut winner) = (Set::of(3, 20_000, false), 0, None);
        let outcome = set.try_move_beside(|set| {
            if steps == overtaken_at {
                winner = set.move_set();
            }
            steps += 1;
        });
        assert_eq!(
            outcome,
            Err(MoveError::Changed { endpoint: "redis0:6379".into() }),
            "step {overtaken_at}"
        );
        assert_eq!(set.record(0), winner);
    }
}
