//! Tests which endpoints vote: first sets, different lists, lost data, duplicates, clocks.

use std::sync::Arc;

use leasehold_proto::EndpointSet;
use leasehold_proto::membership::address::is_same;
use leasehold_proto::membership::join::{JoinRequest, Quarantine};
use leasehold_proto::membership::{MembershipError, NextStep};

use crate::replies::{Client, Servers};
use crate::support::{at_ms, id};

#[test]
fn blank_endpoints_become_one_set_whatever_the_order_of_the_list() {
    let mut servers = Servers::start(&["a", "b", "c"]);
    let (mut one, mut other) = (Client::new(&["a", "b", "c"]), Client::new(&["c", "a", "b"]));
    // Both clients look at all servers before either continues.
    one.look(&mut servers, 0..3);
    other.look(&mut servers, 0..3);
    assert_eq!(one.settle(&mut servers, 1), [Ok(()), Ok(()), Ok(())]);
    assert_eq!(other.settle(&mut servers, 300), [Ok(()), Ok(()), Ok(())]);
    assert_eq!(one.membership.set(), other.membership.set());
    assert_eq!(one.membership.set().unwrap().ttl_ms, 10_000);
}

#[test]
fn a_quarantine_that_grows_by_a_little_is_seen_and_a_slower_reply_changes_nothing() {
    let mut servers = Servers::start(&["a"]);
    let mut client = Client::new(&["a"]);
    client.settle(&mut servers, 0);
    let mut report = |sent_ms, received_ms, left_ms| {
        client.membership.handle_batch(at_ms(sent_ms), at_ms(received_ms), id(0), Some(left_ms));
        client.membership.quarantined_until(id(0))
    };
    assert_eq!(report(0, 2, 5_000), at_ms(5_002));
    assert_eq!(report(1_000, 1_050, 3_990), at_ms(5_002));
    assert_eq!(report(2_000, 2_002, 3_020), at_ms(5_022));
}

#[test]
fn a_first_set_does_not_begin_with_a_server_that_no_sentinel_names() {
    let mut servers = Servers::start(&["a", "b", "c"]);
    servers.servers.get_mut("b").unwrap().is_named = false;
    let missing = || Err(MembershipError::FirstSet { missing: 2 });
    let outcomes = Client::new(&["a", "b", "c"]).settle(&mut servers, 0);
    assert_eq!(outcomes, [missing(), Err(MembershipError::Unnamed), missing()]);
}

#[test]
fn a_first_set_waits_for_every_endpoint() {
    let mut servers = Servers::start(&["a", "b", "c"]);
    let mut client = Client::new(&["a", "b", "c"]);
    for place in 0..2 {
        for _ in 0..2 {
            client.look(&mut servers, place..place + 1);
        }
        let blocked = client.membership.next_step(at_ms(1), id(place));
        let NextStep::Blocked(_, error) = blocked else { panic!("{blocked:?}") };
        assert_eq!(error, MembershipError::FirstSet { missing: if place == 0 { 2 } else { 3 } });
    }
}

/// Three servers without persistence restart while clients are already creating a new set.
#[test]
fn a_first_set_that_loses_a_member_before_it_starts_is_made_anew() {
    let mut servers = Servers::start(&["a", "b", "c"]);
    let mut client = Client::new(&["a", "b", "c"]);
    client.look(&mut servers, 0..3);
    let first = client.membership.next_step(at_ms(0), id(0));
    let NextStep::Join(accept) = first else { panic!("{first:?}") };
    assert!(servers.join("a", &accept).record.is_some());
    servers.lose_data("b");

    let mut other = Client::new(&["a", "b", "c"]);
    drop(other.settle(&mut servers, 1));
    assert_eq!(other.settle(&mut servers, 300), [Ok(()), Ok(()), Ok(())]);
}

#[test]
fn an_even_number_of_endpoints_makes_no_set() {
    let mut servers = Servers::start(&["a", "b"]);
    let outcome = Client::new(&["a", "b"]).settle(&mut servers, 0);
    assert_eq!(outcome, vec![Err(MembershipError::Even { endpoints: 2 }); 2]);
}

#[test]
fn other_lists_count_a_majority_of_the_recorded_members() {
    let mut servers = Servers::start(&["a", "b", "c", "d", "e"]);
    Client::new(&["a", "b", "c"]).settle(&mut servers, 0);
    let stranger = || Err(MembershipError::NotAMember { members: "a, b, c".into() });
    for (list, outcome, spare) in [
        (vec!["a", "b", "d"], vec![Ok(()), Ok(()), stranger()], 1),
        (vec!["a", "b"], vec![Ok(()), Ok(())], 0),
        (vec!["a", "b", "c", "d", "e"], vec![Ok(()), Ok(()), Ok(()), stranger(), stranger()], 3),
        // Two votes out of three members are not possible with this list.
        (vec!["c", "d", "e"], vec![Ok(()), stranger(), stranger()], 1),
    ] {
        let mut client = Client::new(&list);
        assert_eq!(client.settle(&mut servers, 0), outcome, "{list:?}");
        let quorum = client.membership.quorum();
        assert_eq!((quorum.majority(), quorum.spare()), (2, spare), "{list:?}");
    }
}

#[test]
fn an_endpoint_that_lost_its_data_gets_its_place_back_from_a_majority() {
    let mut servers = Servers::start(&["a", "b", "c"]);
    let mut client = Client::new(&["a", "b", "c"]);
    client.settle(&mut servers, 0);
    let set = client.membership.set().cloned();
    let was = servers.servers["b"].id;
    servers.lose_data("b");
    client.membership.forget(at_ms(1_000), id(1));
    assert_eq!(client.settle(&mut servers, 1_000), [Ok(()), Ok(()), Ok(())]);
    assert_eq!(servers.servers["b"].id, was);
    assert_eq!((client.membership.set().cloned(), client.membership.generation()), (set, 0));
}

/// The remaining member may belong to a set that has been replaced, unless all members are present and agree.
#[test]
fn a_minority_gives_places_back_only_while_every_member_answers() {
    let mut servers = Servers::start(&["a", "b", "c", "d"]);
    Client::new(&["a", "b", "c"]).settle(&mut servers, 0);
    servers.lose_data("a");
    servers.lose_data("b");
    let outcome = Client::new(&["a", "d", "c"]).settle(&mut servers, 0);
    let unlisted = Err(MembershipError::Unlisted { members: "a, b, c".into() });
    assert_eq!(outcome[0], unlisted, "b may belong to another set");
    assert_eq!(Client::new(&["a", "b", "c"]).settle(&mut servers, 0), [Ok(()), Ok(()), Ok(())]);
}

#[test]
fn the_votes_of_a_newer_set_count_once_its_majority_votes() {
    let mut servers = Servers::start(&["a", "b", "c", "d"]);
    let mut client = Client::new(&["a", "b", "c"]);
    client.settle(&mut servers, 0);
    // An operator moves a and b to a new set with d, while c is down.
    let stale = servers.servers.remove("c").unwrap();
    servers.lose_data("a");
    servers.lose_data("b");
    Client::new(&["a", "b", "d"]).settle(&mut servers, 0);
    servers.servers.insert("c", stale);
    for place in 0..3 {
        client.membership.forget(at_ms(1_000), id(place));
    }
    let left = Err(MembershipError::OtherSet { members: "a, b, d".into() });
    assert_eq!(client.settle(&mut servers, 1_000), [Ok(()), Ok(()), left]);
    assert_eq!(client.membership.generation(), 1, "what was won in the old set is over");
}

#[test]
fn one_server_under_two_addresses_has_one_vote() {
    let mut servers = Servers::start(&["a", "b", "c"]);
    Client::new(&["a", "b", "c"]).settle(&mut servers, 0);
    let twin = servers.servers["a"].clone();
    servers.servers.insert("a2", twin);
    let duplicate = Err(MembershipError::DuplicateServer { place: 1 });
    assert_eq!(Client::new(&["a", "a2", "b"]).settle(&mut servers, 0), [Ok(()), duplicate, Ok(())]);
}

/// A round that already has the server's vote as the first endpoint must not count it again as the second
/// one.
#[test]
fn a_server_that_was_another_endpoint_contradicts_its_votes_there_once() {
    let mut servers = Servers::start(&["a", "b", "c"]);
    let mut client = Client::new(&["a", "b", "c"]);
    client.settle(&mut servers, 0);
    let moved = servers.servers["a"].clone();
    servers.servers.insert("b", moved);
    client.membership.forget(at_ms(10), id(0));
    client.membership.forget(at_ms(10), id(1));
    for contradicted in [id(0).into(), EndpointSet::EMPTY] {
        client.membership.forget(at_ms(10), id(1));
        let reply = servers.join("b", &JoinRequest::Look);
        client.membership.handle_join(at_ms(10), at_ms(10), id(1), JoinRequest::Look, reply);
        assert_eq!(client.membership.contradicted(), contradicted);
    }
}

#[test]
fn a_clock_that_is_far_from_all_others_gives_no_tokens() {
    let mut servers = Servers::start(&["a", "b", "c"]);
    Client::new(&["a", "b", "c"]).settle(&mut servers, 0);
    servers.servers.get_mut("b").unwrap().server_time_us = 3_600_000_000;
    let ahead = Err(MembershipError::Clock { ahead_s: 3_600 });
    let mut client = Client::new(&["a", "b", "c"]);
    client.membership.handle_wall_clock(at_ms(0), 0);
    assert_eq!(client.settle(&mut servers, 0), [Ok(()), ahead.clone(), Ok(())]);
    // This also works if one endpoint is missing, because this machine's clock counts too.
    let mut client = Client::new(&["b", "a"]);
    client.membership.handle_wall_clock(at_ms(0), 0);
    assert_eq!(client.settle(&mut servers, 0), [ahead, Ok(())]);
}

/// Nobody can tell which of them the other clients use.
#[test]
fn a_list_with_majorities_of_two_sets_uses_neither_until_one_is_gone() {
    let mut servers = Servers::start(&["a", "b", "c", "d"]);
    Client::new(&["a", "b", "c"]).settle(&mut servers, 0);
    Client::new(&["d"]).settle(&mut servers, 0);
    let mut client = Client::new(&["a", "b", "d"]);
    let other = |members: &str| Err(MembershipError::OtherSet { members: members.into() });
    assert_eq!(client.settle(&mut servers, 0), [other("d"), other("d"), other("a, b, c")]);
    assert_eq!(client.membership.generation(), 0, "each change of the set asks all endpoints again");
    servers.lose_data("d");
    assert_eq!(client.settle(&mut servers, 10_000)[..2], [Ok(()), Ok(())]);
}

/// This machine's clocks are wrong, and it has lost 2 s when one endpoint joins again.
#[test]
fn the_own_drift_is_not_taken_for_that_of_an_endpoint() {
    let mut servers = Servers::start(&["a", "b", "c"]);
    let mut client = Client::new(&["a", "b", "c"]);
    client.membership.handle_wall_clock(at_ms(0), 3_600_000_000);
    client.settle(&mut servers, 0);
    servers.servers.values_mut().for_each(|server| server.server_time_us = 1_002_000_000);
    client.membership.forget(at_ms(1_000_000), id(1));
    assert_eq!(client.settle(&mut servers, 1_000_000), [Ok(()), Ok(()), Ok(())]);
}

/// Two endpoints lost their data one after the other. The one that votes twice need not be the one that is
/// still waiting.
#[test]
fn a_first_set_waits_as_long_as_any_of_its_members() {
    let mut servers = Servers::start(&["a", "b", "c"]);
    let reason = Arc::from("it has no record of earlier votes");
    servers.servers.get_mut("b").unwrap().quarantine =
        Some(Quarantine { left_ms: 20_000, reason, is_precaution: true });
    let mut client = Client::new(&["a", "b", "c"]);
    (0..2).for_each(|_| client.call(&mut servers, 0));
    for place in 0..3 {
        let admission = client.membership.next_step(at_ms(0), id(place));
        assert!(
            matches!(admission, NextStep::Join(JoinRequest::Start { quarantine_ms: 20_000, .. })),
            "{admission:?}"
        );
    }
}

#[test]
fn spelling_makes_no_other_server() {
    for (one, other) in [
        ("localhost:7001", "127.0.0.1:7001"),
        ("[::1]:7001", "LOCALHOST:7001"),
        ("Redis-1.example.:6379", "redis-1.example:6379"),
        ("/run/redis.sock", "/run/redis.sock"),
        ("a", "a"),
    ] {
        assert!(is_same(one, other), "{one} {other}");
    }
    for (one, other) in [
        ("localhost:7001", "localhost:7002"),
        ("10.0.0.1:6379", "127.0.0.1:6379"),
        ("/run/a:1", "/run/A:1"),
        ("a", "A"),
    ] {
        assert!(!is_same(one, other), "{one} {other}");
    }
}
