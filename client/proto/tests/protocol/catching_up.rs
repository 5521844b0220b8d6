//! Tests what a new process copies from the other members, and when it then votes.

use leasehold_proto::server::store::Value;
use leasehold_proto::{Action, FencingToken, JoinRequest, OwnerId, Reply};

use crate::servers::{FULL_MS, Set, space};

const TTL_MS: u32 = 20_000;
const EXTEND: Action = Action::Extend { ttl_ms: TTL_MS, fence: FencingToken::new(1) };
const HOUR_MS: u32 = 3_600_000;

fn ordinary() -> Set {
    Set::of(3, 30_000, false)
}

fn acquire(set: &mut Set, place: usize, owner: u128) -> Reply {
    set.run_as(place, "job", owner, Action::Acquire { ttl_ms: TTL_MS, proposal: set.now_us() })
}

fn left_ms(set: &mut Set, place: usize) -> u64 {
    set.join(place, &JoinRequest::Look).quarantine.map_or(0, |quarantine| quarantine.left_ms)
}

#[test]
fn a_lock_outlasts_a_new_process_of_every_member() {
    let renewals: [fn(&mut Set, usize); 3] = [Set::reboot, Set::lose_data, Set::fail_over];
    for (members, failovers, renew) in
        [(3, false, 0), (3, false, 1), (5, false, 1), (3, true, 1), (5, true, 2)]
    {
        let mut set = Set::of(members, 30_000, failovers);
        acquire(&mut set, 1, 1);
        for place in 0..set.stores.len() {
            renewals[renew](&mut set, place);
            set.catch_up();
            let case = format!("{members} members, {failovers}, {renew}: {place}");
            assert!(matches!(acquire(&mut set, place, 2), Reply::Held { .. }), "{case}");
            assert!(matches!(set.run(place, EXTEND), Reply::Granted { .. }), "{case}");
        }
    }
}

#[test]
fn many_locks_come_in_pages_without_those_that_were_granted_later() {
    let mut set = ordinary();
    let names = Vec::from_iter((0..200).map(|number| format!("n{number}")));
    for name in &names {
        set.run_as(2, name, 1, Action::Acquire { ttl_ms: TTL_MS, proposal: set.now_us() });
    }
    set.reboot(0);
    let mut pages = 0;
    set.catch_up_beside(|set, request| {
        acquire(set, 1, 2);
        pages += u32::from(matches!(request, JoinRequest::WritePage(_)));
    });
    assert!(pages > 4, "{pages}");
    for name in &names {
        assert!(matches!(set.run_as(0, name, 1, Action::Validate), Reply::Granted { .. }), "{name}");
    }
    assert_eq!(set.run_as(0, "job", 2, Action::Validate), Reply::Missing);
}

#[test]
fn a_release_that_overtakes_a_page_leaves_no_copy() {
    let mut set = ordinary();
    acquire(&mut set, 1, 1);
    set.reboot(0);
    set.catch_up_beside(|set, request| {
        if matches!(request, JoinRequest::WritePage(_)) {
            set.run(0, Action::Release);
        }
    });
    assert!(matches!(acquire(&mut set, 0, 2), Reply::Granted { .. }));
}

#[test]
fn copies_of_two_owners_refuse_both_without_ending_a_lease_until_one_releases() {
    let mut set = ordinary();
    acquire(&mut set, 1, 1);
    acquire(&mut set, 2, 2);
    set.reboot(0);
    set.catch_up();
    for owner in [1, 2] {
        assert!(matches!(set.run_as(0, "job", owner, EXTEND), Reply::Refused(_)), "{owner}");
        assert!(matches!(set.run_as(0, "job", owner, Action::Validate), Reply::Granted { .. }), "{owner}");
    }
    set.run_as(0, "job", 1, Action::Release);
    assert!(matches!(acquire(&mut set, 0, 3), Reply::Held { .. }));
    let restore = Action::Restore { ttl_ms: TTL_MS, fence: FencingToken::new(1) };
    assert!(matches!(set.run_as(0, "job", 2, restore), Reply::Granted { .. }));
}

#[test]
fn tokens_grow_and_no_older_lock_gets_its_token_settled() {
    let mut set = ordinary();
    let ahead = Action::Acquire { ttl_ms: TTL_MS, proposal: set.now_us() + 900_000 };
    let Reply::Granted { fence } = set.run(1, ahead) else { panic!("it is free") };
    set.lose_data(0);
    set.catch_up();
    let raise = Action::AdvanceToken { fence: FencingToken::new(fence.get() + 1) };
    for (place, action) in [(1, raise), (0, raise), (0, ahead)] {
        assert!(matches!(set.run(place, action), Reply::Refused(_)), "{place}: {action:?}");
    }
    set.run(0, Action::Release);
    assert!(matches!(acquire(&mut set, 0, 2), Reply::Granted { fence: later } if later > fence));
}

#[test]
fn revocations_starts_and_runs_are_copied_and_end_the_doubt() {
    let mut set = ordinary();
    set.now_ms += u64::from(HOUR_MS);
    acquire(&mut set, 1, 1);
    set.run(1, Action::RecordStart { period_ms: HOUR_MS });
    let now_us = set.now_us();
    set.stores[1].write(&space(), &space().revoked_key(OwnerId::new(1)), "why", 9_000, now_us).unwrap();
    let run = Value::Text("failed".to_owned());
    set.stores[1].set("lh:run:job", run.clone(), Some(9_000), now_us);
    set.lose_data(0);
    set.catch_up();
    let last_start = Action::LastStart { period_ms: HOUR_MS };
    assert_eq!(set.run(0, EXTEND), Reply::Revoked("why".into()));
    assert!(matches!(set.run(0, last_start), Reply::Held { .. }));
    assert!(matches!(set.run_as(0, "other", 1, last_start), Reply::Granted { .. }));
    let now_us = set.now_us();
    assert!(set.stores[0].get("lh:started:job", now_us).is_some());
    assert_eq!(set.stores[0].get("lh:run:job", now_us).map(|(value, _)| value), Some(&run));
}

/// A start with a shorter interval ends with the one before it. The copy of that one has gained a moment on an earlier journey.
#[test]
fn of_two_starts_that_end_together_the_younger_stays() {
    let (older, newer) = ("period=4000000 lifetime=3600000 first=0", "owner lifetime=60000");
    for (older_ms, kept) in [(60_020, newer), (59_980, newer), (90_000, older)] {
        for older_at in [1, 2] {
            let mut set = ordinary();
            let now_us = set.now_us();
            set.stores[older_at].write(&space(), "lh:started:job", older, older_ms, now_us).unwrap();
            set.stores[3 - older_at].write(&space(), "lh:started:job", newer, 60_000, now_us).unwrap();
            set.lose_data(0);
            set.catch_up();
            let found = set.stores[0].get("lh:started:job", set.now_us()).map(|(value, _)| value.clone());
            assert_eq!(found, Some(Value::Text(kept.to_owned())), "{older_ms} ms on {older_at}");
        }
    }
}

#[test]
fn two_new_processes_pass_their_quarantines_and_their_doubts_on() {
    let mut set = ordinary();
    set.reboot(0);
    set.reboot(1);
    set.catch_up();
    assert!(left_ms(&mut set, 0).min(left_ms(&mut set, 1)) > FULL_MS - 1_000);
    assert_eq!(left_ms(&mut set, 2), 0);
    set.now_ms += 60_000;
    set.reboot(2);
    set.catch_up();
    assert_eq!(set.run(2, Action::LastStart { period_ms: HOUR_MS }), Reply::Quarantined { left_ms: 0 });
    assert!(matches!(set.run(2, Action::LastStart { period_ms: 9_000 }), Reply::Granted { .. }));
}

#[test]
fn beside_a_silent_member_a_process_waits_and_catches_up_when_that_answers() {
    let mut set = ordinary();
    set.lock(1, TTL_MS);
    set.reboot(0);
    set.listed = vec![0, 1];
    set.catch_up();
    assert!(left_ms(&mut set, 0) > FULL_MS - 1_000);
    set.listed = vec![0, 1, 2];
    set.catch_up();
    assert_eq!([0, 1, 2].map(|place| left_ms(&mut set, place)), [0; 3]);
}

#[test]
fn a_standby_whose_quarantine_is_over_waits_for_each_member_that_has_just_voted() {
    let mut set = ordinary();
    set.reboot(0);
    set.join(0, &JoinRequest::Look);
    set.now_ms += 60_000;
    set.lock(2, 1_000);
    set.listed = vec![0, 1];
    assert_eq!(set.wait_ms(0), 0);
    set.listed = vec![0, 1, 2];
    assert_eq!(set.wait_ms(0), 30_600);
}

#[test]
fn a_wait_for_a_wrong_clock_runs_on_and_a_set_of_one_never_catches_up() {
    for members in [1, 3] {
        let mut set = Set::of(members, 30_000, false);
        set.reboot(0);
        if members > 1 {
            let own = set.record(0).unwrap().set;
            set.join(0, &JoinRequest::Distrust { set: own });
        }
        set.catch_up();
        assert!(left_ms(&mut set, 0) > FULL_MS - 1_000, "{members}");
    }
}

#[test]
fn a_process_without_room_for_the_copies_waits() {
    let mut set = ordinary();
    set.lock(1, TTL_MS);
    set.stores[0].set_max_memory(1_000);
    set.reboot(0);
    set.catch_up();
    assert!(set.is_quarantined(0));
}

#[test]
fn a_page_counts_neither_late_nor_for_a_later_roster() {
    let spoilers: [fn(&mut Set); 2] = [|set| set.now_ms += 1_001, |set| drop((set.reboot(2), set.admit()))];
    for spoil in spoilers {
        let mut set = ordinary();
        set.lock(1, TTL_MS);
        set.reboot(0);
        set.catch_up_beside(|set, request| {
            if matches!(request, JoinRequest::WritePage(_)) {
                spoil(set);
            }
        });
        assert_eq!(
            set.join(0, &JoinRequest::Look).lack.unwrap().cursors.iter().filter(|&&at| at == 0).count(),
            2
        );
    }
}

#[test]
fn only_one_client_at_a_time_has_the_turn() {
    let mut set = ordinary();
    set.reboot(0);
    set.admit();
    let mut turn_ms = |after_ms| {
        set.now_ms += after_ms;
        set.join(0, &JoinRequest::TakeTurn).lack.unwrap().turn_ms
    };
    assert_eq!([0, 100, 0, 199, 1].map(&mut turn_ms), [100, 0, 200, 6, 0]);
}

#[test]
fn a_crowd_that_is_refused_the_turn_comes_back_one_by_one_and_delays_no_takeover() {
    let mut set = ordinary();
    set.reboot(0);
    set.admit();
    set.now_ms += 100;
    let waits_ms =
        Vec::from_iter((0..1_000).map(|_| set.join(0, &JoinRequest::TakeTurn).lack.unwrap().turn_ms));
    let expected_ms = std::iter::once(0).chain((200..).step_by(5).map(|ms: u64| ms.min(3_000)));
    assert_eq!(waits_ms, Vec::from_iter(expected_ms.take(1_000)));
    // The carrier has stopped.
    set.now_ms += 200;
    assert_eq!(set.join(0, &JoinRequest::TakeTurn).lack.unwrap().turn_ms, 0);
}
