//! Tests servers whose record may be out of date: how long they wait, and how they find the present set.

use leasehold_proto::JoinRequest;
use leasehold_proto::membership::join::{SetId, SetRecord};
use leasehold_proto::membership::{Membership, MembershipError, NextStep};
use leasehold_proto::server::store::Store;

use crate::servers::{FULL_MS, Set};
use crate::support::{at_ms, id};

const SHORT_MS: u32 = 10_000;
/// The wait for that TTL.
const SHORT_WAIT_MS: u64 = 11_100;
/// A client subtracts the time since a member's reply, on a clock that runs while the servers' does not.
const CLIENT_MS_MAX: u64 = 300;

/// The ways in which one set follows another.
const CHANGES: [fn(&mut Set) -> Option<SetRecord>; 2] = [Set::move_set, Set::lose_set];

/// A set that allows 30 s, and replicas with the record of an earlier one that allowed 10 s.
fn raised(members: u64, change: fn(&mut Set) -> Option<SetRecord>) -> (Set, Vec<Store>) {
    let mut set = Set::of(members, SHORT_MS, true);
    let replicas = set.stores.clone();
    set.ttl_ms = 30_000;
    assert_eq!(change(&mut set).unwrap().ttl_ms, 30_000);
    set.ttl_ms = SHORT_MS;
    (set, replicas)
}

#[test]
fn members_that_lose_their_data_again_keep_waiting_for_the_leases_of_the_lost_set() {
    for (failovers, turns) in [false, true].into_iter().flat_map(|kind| [(kind, 1), (kind, 2)]) {
        let mut set = Set::of(3, 30_000, failovers);
        set.ttl_ms = SHORT_MS;
        (0..3).for_each(|place| set.lose_data(place));
        set.admit();
        // Two members lose their data in turn, or together.
        for places in [0, 1].chunks(3 - turns) {
            set.now_ms += 1_000;
            places.iter().for_each(|&place| set.lose_data(place));
            set.admit();
        }
        let left_ms = set.wait_ms(2);
        assert!(left_ms >= FULL_MS - 2_000, "{left_ms}");
        for place in 0..2 {
            assert!(set.wait_ms(place) + CLIENT_MS_MAX >= left_ms, "failovers: {failovers}, turns: {turns}");
        }
    }
}

#[test]
fn an_ordinary_member_waits_for_its_sets_ttl_after_a_restart_with_or_without_its_data() {
    for is_moved in [false, true] {
        let mut set = Set::of(3, SHORT_MS, false);
        if is_moved {
            set.move_set();
        }
        set.restart(0, &set.stores[0].clone());
        assert_eq!(set.wait_ms(0), SHORT_WAIT_MS);
        set.settle();
        set.lose_data(1);
        assert_eq!(set.wait_ms(1), SHORT_WAIT_MS);
    }
}

#[test]
fn the_record_of_a_minority_shortens_no_wait() {
    let mut set = Set::of(3, SHORT_MS, false);
    (0..2).for_each(|place| set.lose_data(place));
    assert!((0..2).all(|place| set.wait_ms(place) + CLIENT_MS_MAX >= FULL_MS));
}

#[test]
fn a_return_without_a_time_keeps_the_long_wait() {
    let mut set = Set::of(3, SHORT_MS, false);
    let member = set.join(0, &JoinRequest::Look);
    set.lose_data(0);
    let now = set.join(0, &JoinRequest::Look).id;
    set.join(0, &JoinRequest::Return { now, id: member.id, record: member.record.unwrap(), wait_ms: None });
    assert_eq!(set.wait_ms(0), FULL_MS);
}

#[test]
fn replicas_that_all_missed_a_longer_ttl_wait_for_it() {
    for (members, change) in [1, 3].into_iter().flat_map(|members| CHANGES.map(|change| (members, change))) {
        let (mut set, replicas) = raised(members, change);
        replicas.iter().enumerate().for_each(|(place, replica)| set.promote(place, replica));
        assert!((0..replicas.len()).all(|place| set.wait_ms(place) == FULL_MS), "{members} members");
    }
}

#[test]
fn such_a_replica_waits_for_it_also_if_an_operator_changes_its_set() {
    let (mut set, replicas) = raised(1, Set::move_set);
    set.promote(0, &replicas[0]);
    assert!(set.try_move().unwrap() >= 30_000);

    set.promote(0, &replicas[0]);
    set.join(0, &JoinRequest::Forget);
    assert!(set.wait_ms(0) + CLIENT_MS_MAX >= FULL_MS);
}

#[test]
fn a_replica_that_missed_the_change_to_a_set_for_failovers_waits_for_any_ttl_and_rejoins() {
    for members in [1, 3] {
        let mut set = Set::of(members, SHORT_MS, false);
        let replica = set.stores[0].clone();
        set.failovers = true;
        let present = set.move_set();
        set.promote(0, &replica);
        assert_eq!(set.wait_ms(0), FULL_MS);
        assert_eq!(set.record(0) == present, members == 3);
    }
}

#[test]
fn a_replica_that_missed_later_sets_joins_the_present_one_after_the_longest_wait() {
    for change in CHANGES {
        for (changes, other_fails_over) in [(1, false), (1, true), (2, false), (2, true)] {
            let mut set = Set::of(3, SHORT_MS, true);
            let replica = set.stores[0].clone();
            let present = (0..changes).map(|_| change(&mut set)).last().flatten();
            set.promote(0, &replica);
            if other_fails_over {
                set.fail_over(1);
            }
            assert_eq!(set.wait_ms(0), FULL_MS);
            assert_eq!(set.record(0), present, "{changes} changes, another fails over: {other_fails_over}");
        }
    }
}

#[test]
fn an_old_primary_that_missed_a_move_joins_the_present_set() {
    let mut set = Set::of(3, SHORT_MS, true);
    let old = set.stores[0].clone();
    set.fail_over(0);
    let present = set.move_set();
    set.stores[0] = old;
    set.fail_over(1);
    assert_eq!(set.wait_ms(0), FULL_MS);
    assert_eq!(set.record(0), present);
}

#[test]
fn replies_from_before_a_later_set_make_no_member_leave_it() {
    let mut set = Set::of(3, SHORT_MS, true);
    let mut client = set.client();
    let look = |client: &mut Membership, set: &mut Set, place| {
        let (now, reply) = (at_ms(set.now_ms), set.join(place, &JoinRequest::Look));
        client.handle_wall_clock(now, reply.server_time_us);
        client.handle_join(now, now, id(place), JoinRequest::Look, reply);
    };
    (0..2).for_each(|place| look(&mut client, &mut set, place));
    set.failovers = false;
    set.move_set();
    set.move_set();
    look(&mut client, &mut set, 2);
    let step = client.next_step(at_ms(set.now_ms), id(2));
    assert!(!matches!(step, NextStep::Join(JoinRequest::Leave { .. })), "{step:?}");
}

#[test]
fn replicas_of_replaced_servers_draw_no_member_back() {
    let mut set = Set::of(3, SHORT_MS, true);
    set.move_set();
    let replicas = set.stores.clone();
    set.move_set();
    set.stores.extend([Store::new(4 << 48), Store::new(5 << 48)]);
    set.listed = vec![2, 3, 4];
    let present = set.move_set();
    (0..2).for_each(|place| set.promote(place, &replicas[place]));
    set.fail_over(2);
    set.listed = vec![0, 1, 2];
    set.admit();
    assert_eq!(set.record(2), present);
}

#[test]
fn a_majority_of_such_replicas_needs_the_move_that_the_error_advises() {
    for change in CHANGES {
        let (mut set, replicas) = raised(3, change);
        (0..2).for_each(|place| set.promote(place, &replicas[place]));
        let errors = set.admit();
        assert_eq!(errors[errors.len() - 3..], [const { MembershipError::TwoRecords }; 3]);
        assert!(MembershipError::TwoRecords.to_string().contains("`leasehold doctor` prints the command"));

        assert!(set.try_move().unwrap() >= 30_000);
        set.settle();
        assert!((0..3).all(|place| set.wait_ms(place) == 0));
    }
}

#[test]
fn a_move_that_is_interrupted_and_forgotten_waits_for_any_ttl() {
    let mut set = Set::of(3, 30_000, false);
    let old = set.record(0).unwrap();
    let record = SetRecord { set: SetId::new(1), ttl_ms: SHORT_MS, from: vec![old.set], ..old };
    for (place, member) in record.members.iter().enumerate() {
        set.join(place, &JoinRequest::Accept { id: member.id, record: record.clone() });
        assert_eq!(set.join(place, &JoinRequest::Forget).quarantine.unwrap().left_ms, FULL_MS);
    }
}
