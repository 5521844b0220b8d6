//! Tests how the engine of a directory gets permits, and what that of a listed set does without one.

use leasehold_proto::engine::{
    Command, DirectoryEvent, Event, LeaseId, LeaseTerms, Notification, Permit, Refusal, ValidationId,
};
use leasehold_proto::membership::directory::SetList;
use leasehold_proto::round_times::Ttl;
use leasehold_proto::wire::call::Connection;
use leasehold_proto::{Action, AttemptFailure, LeaseEvent, LossReason, Moment, Renewal, SetId, SetRecord};
use proptest::prelude::*;

use super::{LEASE, REQUEST_TIMEOUT_MS, World, acquire, terms};
use crate::support::id;

const LISTED_TTL_MS: u32 = 20_000;

/// These endpoints know no rosters.
fn with_list(record: SetRecord) -> SetRecord {
    let list = SetList::new(record.set, LISTED_TTL_MS, vec![[1, 2, 3], [4, 5, 6]]);
    SetRecord { failovers: false, ..record.with_list(list) }
}

impl World {
    fn directory(record: fn(SetRecord) -> SetRecord) -> Self {
        let mut world = Self { record, ..Self::new(3, REQUEST_TIMEOUT_MS) };
        world.dial_all(1);
        world
    }

    /// Its endpoints would grant a TTL of 30 s.
    fn listed() -> Self {
        let mut world = Self::with_ttl(3, REQUEST_TIMEOUT_MS, LISTED_TTL_MS);
        world.engine =
            world.engine.listed_in(SetList::new(SetId::new(1), LISTED_TTL_MS, vec![[0; 3]; 2]).unwrap());
        world.dial_all(1);
        world
    }

    fn dial_all(&mut self, epoch: u64) {
        for index in 0..3 {
            self.connect(id(index), Connection::Up { epoch });
            self.engine.handle_notification(self.now, id(index), Notification::Connected);
        }
    }

    fn permit(&mut self) -> Moment {
        let until = self.now.plus_ms(10_000);
        self.command(Command::Permit(Permit::Until(until)));
        until
    }

    /// The end of the permit that the directory has last told, unless that has passed.
    fn valid_permit(&self) -> Option<Moment> {
        let until = |event: &Event| match event {
            Event::Directory(DirectoryEvent::Permit(Permit::Until(until))) => Some(*until),
            _ => None,
        };
        self.events.iter().rev().find_map(until).filter(|&until| self.now < until)
    }

    fn has_refused(&self, lease: LeaseId, refusal: Refusal) -> bool {
        self.events.contains(&Event::NotGranted { lease, refusal })
    }
}

#[test]
fn a_permit_counts_from_before_its_request_and_is_asked_for_every_two_seconds() {
    let mut world = World { delay_ms: 100, ..World::directory(with_list) };
    let asked = world.now.plus_ns(1);
    world.pass_ms(1_000, |_| false);
    assert_eq!(world.valid_permit(), Some(asked.plus_ms(9_898)));
    world.pass_ms(8_000, |_| false);
    let actions = Vec::from_iter(world.run.iter().map(|(_, operation)| operation.action));
    assert_eq!(actions, [Action::LastStart { period_ms: 1 }; 2 * 5], "two replies decide each request");
}

#[test]
fn neither_one_vote_nor_a_record_with_a_short_ttl_gives_a_permit() {
    let alone = World { hung: vec![id(0), id(1)], ..World::directory(with_list) };
    for mut world in [alone, World::directory(|record| SetRecord { ttl_ms: 29_999, ..with_list(record) })] {
        world.pass_ms(3_000, |_| false);
        assert_eq!(world.valid_permit(), None);
        assert!(world.events.contains(&Event::Directory(DirectoryEvent::Permit(Permit::Refused))));
    }
}

#[test]
fn late_votes_of_the_old_directory_give_no_permit_for_the_new_list() {
    let mut world = World::directory(with_list);
    world.engine.handle_timeout(world.now);
    let late = Vec::from_iter(std::iter::from_fn(|| world.engine.poll_call(world.now)));
    assert_eq!(late.len(), 3);
    world.sets = [(); 3].map(|()| vec![2, 1, 3]);
    world.dial_all(2);
    late.into_iter().for_each(|call| world.answer(call));
    world.serve();
    assert_eq!(world.valid_permit(), None);
    world.pass_ms(100, |_| false);
    assert!(world.valid_permit().is_some());
}

#[test]
fn a_caller_that_has_waited_across_the_move_gives_all_back_and_goes_to_another_set() {
    let mut world = World::directory(|record| record);
    world.command(Command::Acquire(LEASE, Box::new(terms("queued", 5_000))));
    let queued = world.run.clone();
    (world.sets, world.record) = ([(); 3].map(|()| vec![2, 1, 3]), with_list);
    world.dial_all(2);
    world.hand_over(&queued);
    world.command(Command::Acquire(LeaseId(2), Box::new(terms("job", 0))));
    assert!([LEASE, LeaseId(2)].into_iter().all(|lease| world.has_refused(lease, Refusal::OtherSet)));
    assert!(
        world.engine.held_count() == 0 && queued.iter().all(|(endpoint, _)| world.has_released(*endpoint))
    );
}

#[test]
fn after_a_pause_even_callers_that_do_not_wait_await_the_next_permit() {
    let mut world = World::listed();
    world.now = world.permit();
    world.command(acquire());
    world.command(Command::IsFree(terms("other", 0).name, ValidationId(1)));
    world.pass_ms(700, |_| false);
    assert_eq!(world.run, []);
    world.permit();
    assert_eq!(world.engine.held_count(), 1);
    assert!(world.events.contains(&Event::Validated { validation: ValidationId(1), outcome: Ok(()) }));
}

#[test]
fn a_set_that_is_no_longer_listed_ends_its_leases_and_still_releases_them() {
    let mut world = World::listed();
    world.permit();
    world.command(acquire());
    world.command(Command::Acquire(LeaseId(2), Box::new(terms("queued", 5_000))));
    world.command(Command::Permit(Permit::Retired));
    let is_lost = |event: &Event| {
        matches!(event, Event::Lease(_, LeaseEvent::Lost { reason: LossReason::SetReplaced, .. }))
    };
    assert!(world.events.iter().any(is_lost) && world.has_refused(LeaseId(2), Refusal::OtherSet));
    assert!(world.run.iter().any(|(_, operation)| operation.action == Action::Release));
}

#[test]
fn the_client_itself_refuses_a_longer_ttl_and_shortens_its_grace_locks() {
    let mut world = World::listed();
    world.permit();
    let (ttl_ms, failure) = (LISTED_TTL_MS + 1, AttemptFailure::TtlTooLong { max_ms: LISTED_TTL_MS.into() });
    world.command(Command::Acquire(
        LeaseId(2),
        Box::new(LeaseTerms { ttl: Ttl::Fixed { ms: ttl_ms }, ..terms("job", 0) }),
    ));
    assert!(world.has_refused(LeaseId(2), Refusal::Attempt { failure, replies: Vec::new(), ttl_ms }));

    world.command(Command::Acquire(
        LEASE,
        Box::new(LeaseTerms { renewal: Renewal::default(), ..terms("job", 0) }),
    ));
    (world.full, world.hung) = (Some(id(0)), vec![id(1)]);
    world.pass_ms(9_900, |_| false);
    assert!(
        world.run.iter().any(|(_, operation)| operation.action == Action::Grace { ttl_ms: LISTED_TTL_MS })
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn without_a_permit_only_releases_are_sent_and_no_lease_outlasts_it_by_more_than_20_s(
        steps in prop::collection::vec((0..8u8, 0..12_000u64), 40),
    ) {
        let mut world = World::listed();
        let mut until = world.permit();
        for (number, (step, ms)) in (0..).zip(steps) {
            let (was_over, sent) = (until <= world.now, world.run.len());
            match step {
                0 => until = world.permit(),
                1 => world.command(Command::Permit(Permit::Refused)),
                2 | 3 => {
                    let terms = terms(if step == 2 { "job" } else { "queued" }, 5 * ms);
                    let terms = LeaseTerms { ttl: Ttl::Fixed { ms: LISTED_TTL_MS }, renewal: Renewal::default(), ..terms };
                    world.command(Command::Acquire(LeaseId(number), Box::new(terms)));
                }
                4 => {
                    let waits = world.run.iter().rev().filter(|(_, one)| matches!(one.action, Action::AcquireOrWait { .. }));
                    world.hand_over(&Vec::from_iter(waits.take(3).cloned()));
                }
                5 => world.now = world.now.plus_ms(ms),
                _ => world.pass_ms(ms, |_| false),
            }
            prop_assert!(!was_over || step == 0 || world.run[sent..].iter().all(|(_, one)| one.action == Action::Release));
            let mut leases = (0..=number).filter_map(|number| world.engine.lease(LeaseId(number)));
            prop_assert!(leases.all(|lease| lease.deadline() <= until.plus_ms(LISTED_TTL_MS.into())));
        }
    }
}
