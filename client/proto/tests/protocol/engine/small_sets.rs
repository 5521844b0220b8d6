//! Tests when a client trusts a set that has no more than half of its list, and for how long it waits.

use leasehold_proto::engine::{Command, Event, LeaseTerms};
use leasehold_proto::wire::call::Connection;
use leasehold_proto::{LeaseEvent, LossReason};

use super::dials::is_outcome;
use super::{LEASE, REQUEST_TIMEOUT_MS, World, acquire, terms};
use crate::support::id;

const UP: Connection = Connection::Up { epoch: 1 };
const ALONE: [&[u64]; 3] = [&[1], &[], &[]];
const RIVALS: [&[u64]; 3] = [&[1], &[], &[3]];

fn world(sets: [&[u64]; 3]) -> World {
    World { sets: sets.map(Vec::from), ..World::new(3, REQUEST_TIMEOUT_MS) }
}

fn down() -> Connection {
    Connection::Down("refused".into())
}

#[test]
fn the_last_answer_decides_in_any_order() {
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        for (sets, is_granted) in [(ALONE, true), (RIVALS, false), ([&[1], &[2], &[3]], false)] {
            let mut world = world(sets);
            world.command(acquire());
            for index in order {
                world.pass_ms(600, |_| false);
                assert_eq!(
                    (world.engine.is_connected(), world.voters()),
                    (None, Vec::new()),
                    "{order:?} {sets:?}"
                );
                world.connect(id(index), UP);
            }
            assert_eq!(world.outcome(), (is_granted, 0), "{order:?} {sets:?}");
            assert_eq!(world.engine.is_connected(), Some(is_granted));
        }
    }
}

#[test]
fn a_set_with_most_of_the_list_waits_for_nobody_else() {
    let mut world = world([&[1, 2, 4], &[1, 2, 4], &[3]]);
    world.command(acquire());
    (0..2).for_each(|index| world.connect(id(index), UP));
    assert_eq!(world.outcome(), (true, 0));
}

#[test]
fn a_first_caller_outlasts_the_wait_even_if_the_others_fail_before_the_member_answers() {
    let mut world = world(ALONE);
    world.command(acquire());
    (1..3).for_each(|index| world.connect(id(index), down()));
    world.pass_ms(1_900, is_outcome);
    world.connect(id(0), UP);
    assert_eq!(world.outcome(), (true, 2_000));
}

#[test]
fn the_wait_begins_with_the_sets_answer_and_no_new_connection_extends_it() {
    let mut world = world(ALONE);
    world.connect_all(&down());
    world.pass_ms(60_000, is_outcome);
    world.hung = vec![id(1), id(2)];
    world.connect_all(&UP);
    world.command(acquire());
    world.pass_ms(1_500, is_outcome);
    world.connect_all(&Connection::Up { epoch: 2 });
    assert!(matches!(world.outcome(), (true, 499..=500)));
}

#[test]
fn a_process_that_has_slept_through_the_wait_repeats_it() {
    let mut world = world(ALONE);
    world.connect(id(0), UP);
    world.command(acquire());
    world.now = world.now.plus_ms(3_000);
    assert_eq!(world.outcome(), (true, 2_000));
}

#[test]
fn a_new_connection_to_the_rival_opens_no_gap() {
    let mut world = world(RIVALS);
    world.connect_all(&UP);
    world.pass_ms(10_000, is_outcome);
    world.hung = vec![id(2)];
    world.connect(id(2), Connection::Up { epoch: 2 });
    world.command(acquire());
    world.pass_ms(1_900, is_outcome);
    assert_eq!(world.voters(), []);
}

#[test]
fn a_late_rival_ends_a_lease_without_time_to_clean_up() {
    let mut world = world(RIVALS);
    world.connect(id(0), UP);
    world.command(Command::Acquire(
        LEASE,
        Box::new(LeaseTerms { outlives_revocation: true, ..terms("job", 0) }),
    ));
    assert_eq!(world.outcome(), (true, 2_000));
    let is_lost = |event: &Event| {
        matches!(event, Event::Lease(_, LeaseEvent::Lost { reason: LossReason::RivalSet, .. }))
    };
    world.connect(id(1), UP);
    assert!(!world.events.iter().any(is_lost), "a blank server is no rival");
    world.connect(id(2), UP);
    assert!(world.events.iter().any(is_lost));
}
