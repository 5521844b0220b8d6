//! Tests how long a new process waits in a set for failovers.

use leasehold_proto::membership::MembershipError;
use leasehold_proto::{Action, FencingToken, JoinRequest};

use crate::servers::{FULL_MS, Set};

#[test]
fn it_waits_for_the_longest_lock_of_any_kind_on_another_member() {
    let fence = FencingToken::new(1);
    let ttl_ms = 20_000;
    for action in [
        Action::Extend { ttl_ms, fence },
        Action::Restore { ttl_ms, fence },
        Action::Grace { ttl_ms },
        Action::AcquireOrWait { ttl_ms, proposal: 1, ticket: 1 },
    ] {
        let mut set = Set::new(3);
        set.lock(1, 8_000);
        set.lock(2, 1_000);
        set.run(2, action);
        set.now_ms += 10_000;
        set.fail_over(0);
        assert_eq!(set.wait_ms(0), 11_100, "{action:?}");
    }
}

#[test]
fn it_waits_five_seconds_at_least() {
    let mut set = Set::new(3);
    set.fail_over(0);
    assert_eq!(set.wait_ms(0), 5_000);
}

#[test]
fn one_without_data_waits_no_longer() {
    let mut set = Set::new(3);
    set.lock(1, 10_000);
    set.lose_data(0);
    assert_eq!(set.wait_ms(0), 11_100);
}

#[test]
fn it_waits_for_what_is_left_of_the_quarantine_of_another_member() {
    let mut set = Set::new(3);
    set.lock(2, 30_000);
    set.fail_over(0);
    assert_eq!(set.wait_ms(0), FULL_MS);
    set.now_ms += 10_000;
    set.fail_over(2);
    assert_eq!(set.wait_ms(2), FULL_MS - 10_000);
}

#[test]
fn two_new_processes_wait_for_the_longest_ttl() {
    let mut set = Set::new(3);
    set.fail_over(0);
    set.fail_over(1);
    assert_eq!([set.wait_ms(0), set.wait_ms(1)], [FULL_MS; 2]);
}

#[test]
fn the_only_member_waits_for_the_longest_ttl() {
    let mut set = Set::new(1);
    set.fail_over(0);
    assert_eq!(set.wait_ms(0), FULL_MS);
}

#[test]
fn a_wait_for_another_reason_is_not_shortened() {
    let mut set = Set::new(3);
    set.fail_over(0);
    let own = set.join(0, &JoinRequest::Look).record.unwrap().set;
    set.join(0, &JoinRequest::Distrust { set: own });
    assert_eq!(set.wait_ms(0), FULL_MS);
}

#[test]
fn an_ordinary_failover_blames_no_member() {
    let mut set = Set::new(3);
    set.fail_over(0);
    let errors = set.admit();
    assert!(errors.iter().all(|error| *error == MembershipError::Unknown), "{errors:?}");
}
