//! Tests a member whose place is given to an empty server at another address.

use leasehold_proto::membership::{MembershipError, NextStep};
use leasehold_proto::server::store::Store;
use leasehold_proto::{Action, JoinRequest, Member, Reply};

use crate::servers::{Set, address};
use crate::support::{at_ms, id};

/// Tells these servers that server 3 has the place of server 0.
fn replace(set: &mut Set, told: &[usize]) {
    let old = set.join(0, &JoinRequest::Look);
    set.stores.resize(4, Store::new(9 << 48));
    let member = Member { id: old.id, address: address(3) };
    let request = JoinRequest::Replace { set: old.record.unwrap().set, member, generation: 1 };
    for &place in told {
        set.join(place, &request);
    }
    set.listed = vec![3, 1, 2];
}

#[test]
fn the_new_server_has_the_locks_and_votes_at_once_even_if_one_member_missed_the_news() {
    for (failovers, told) in [(false, &[1, 2][..]), (false, &[1]), (true, &[1, 2])] {
        let mut set = Set::of(3, 30_000, failovers);
        set.lock(1, 20_000);
        replace(&mut set, told);
        set.catch_up();
        assert!(matches!(set.run(3, Action::Validate), Reply::Granted { .. }), "{failovers}, {told:?}");
        assert_eq!(set.record(2), set.record(3));
    }
}

#[test]
fn the_old_data_never_votes_again_and_an_empty_server_at_the_old_address_gets_no_place() {
    let mut set = Set::of(3, 30_000, false);
    replace(&mut set, &[1, 2]);
    set.catch_up();
    (0..4).for_each(|place| set.reboot(place));
    set.listed = vec![0, 1, 2];
    let mut client = set.client();
    set.take_turns(&mut client, 0..600);
    let step = client.next_step(at_ms(set.now_ms + 3_000), id(0));
    assert!(matches!(step, NextStep::Blocked(_, MembershipError::NotAMember { .. })), "{step:?}");
    assert_eq!(set.record(0), None);
    assert_eq!(client.undisputed(), [id(1), id(2)].into_iter().collect());
}

#[test]
fn a_running_client_that_lists_both_servers_changes_over_at_once() {
    let mut set = Set::of(3, 30_000, false);
    set.stores.push(Store::new(9 << 48));
    set.listed.push(3);
    let mut client = set.client();
    set.take_turns(&mut client, 0..60);
    replace(&mut set, &[1, 2]);
    set.listed = vec![0, 1, 2, 3];
    client.forget(at_ms(set.now_ms + 300), id(1));
    set.take_turns(&mut client, 60..200);
    assert_eq!(client.undisputed(), [id(1), id(2), id(3)].into_iter().collect());
}
