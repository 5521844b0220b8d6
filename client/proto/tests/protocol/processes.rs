//! Tests two servers with the same member's data: which one votes, and which addresses lead to which member.

use std::sync::Arc;

use leasehold_proto::membership::{Membership, MembershipError, NextStep};
use leasehold_proto::{JoinRequest, Moment};

use crate::servers::Set;
use crate::support::{at_ms, id};

/// A client, and the servers to which its addresses lead.
struct Client {
    membership: Membership,
    ways: Vec<usize>,
    /// The number of requests to join.
    joins: u32,
}

/// Three members of a set, declared new, which have the addresses of [`Client::usual`].
fn start() -> Set {
    let mut servers = Set::declared_new(3, 3_000, false);
    assert_eq!(Client::usual().settle(&mut servers), ALL_VOTE);
    servers
}

impl Client {
    fn new(list: [&str; 3], ways: [usize; 3]) -> Self {
        let addresses = list.map(Arc::from).to_vec();
        Self { membership: Membership::new(addresses, 3_000), ways: ways.to_vec(), joins: 0 }
    }

    fn usual() -> Self {
        Self::new(["a:1", "b:1", "c:1"], [0, 1, 2])
    }

    /// Lets an address lead to another server, or to the same one after a restart.
    fn reconnect(&mut self, now: Moment, place: usize, way: usize) {
        self.ways[place] = way;
        self.membership.forget(now, id(place));
    }

    /// Makes all calls that are due to the first endpoints of the list.
    fn call(&mut self, servers: &mut Set, endpoints: usize) {
        let now = at_ms(servers.now_ms);
        for place in 0..endpoints {
            // A batch with an old voter text is refused, and the endpoint must be admitted again.
            if let NextStep::Votes(voter) = self.membership.next_step(now, id(place))
                && !servers.admits(self.ways[place], &voter)
            {
                self.membership.forget(now, id(place));
            }
            if let NextStep::Join(request) = self.membership.next_step(now, id(place)) {
                self.joins += 1;
                let reply = servers.join(self.ways[place], &request);
                self.membership.handle_join(now, now, id(place), request, reply);
            }
        }
    }

    fn votes(&self, servers: &Set, place: usize) -> bool {
        matches!(self.membership.next_step(at_ms(servers.now_ms), id(place)), NextStep::Votes(_))
    }

    /// Makes all calls within ten seconds. Returns which endpoints vote, and why the others do not.
    fn settle(&mut self, servers: &mut Set) -> Vec<Result<(), MembershipError>> {
        for _ in 0..200 {
            servers.now_ms += 50;
            self.call(servers, 3);
        }
        let outcome = |place| match self.membership.next_step(at_ms(servers.now_ms), id(place)) {
            NextStep::Votes(_) => Ok(()),
            NextStep::Blocked(_, error) => Err(error),
            NextStep::Join(_) => Err(MembershipError::Unknown),
        };
        (0..3).map(outcome).collect()
    }
}

const ALL_VOTE: [Result<(), MembershipError>; 3] = [Ok(()), Ok(()), Ok(())];

#[test]
fn after_a_restart_a_server_votes_when_its_quarantine_is_over() {
    for restarted in [&[1][..], &[0, 1, 2]] {
        let mut servers = start();
        let mut client = Client::usual();
        client.settle(&mut servers);
        for &server in restarted {
            servers.reboot(server);
            client.reconnect(at_ms(servers.now_ms), server, server);
        }
        // The quarantine lasts 5 s, even with a short TTL.
        for _ in 0..52 {
            servers.now_ms += 100;
            client.call(&mut servers, 3);
        }
        for place in 0..3 {
            assert!(
                client.votes(&servers, place) && !servers.is_quarantined(place),
                "{restarted:?}: {place}"
            );
        }
    }
}

/// The address leads to an upgraded server, and older connections to the previous one.
#[test]
fn a_copy_takes_the_place_and_the_original_is_barred_until_it_restarts() {
    let mut servers = start();
    let (mut old, mut new) = (Client::usual(), Client::new(["a:1", "b:1", "c:1"], [3, 1, 2]));
    old.settle(&mut servers);
    servers.copy(0, 3);
    for _ in 0..1_200 {
        servers.now_ms += 50;
        new.call(&mut servers, 3);
        old.call(&mut servers, 3);
        assert!(!(new.votes(&servers, 0) && old.votes(&servers, 0)), "both vote at {} ms", servers.now_ms);
    }
    assert_eq!(new.settle(&mut servers), ALL_VOTE);
    let outcome = old.settle(&mut servers);
    assert!(matches!(outcome[..], [Err(MembershipError::Copy { .. }), Ok(()), Ok(())]), "{outcome:?}");
    servers.reboot(0);
    old.reconnect(at_ms(servers.now_ms), 0, 0);
    assert_eq!(old.settle(&mut servers), ALL_VOTE);
}

/// Otherwise a client with the old list would bring two originals back, beside two copies.
#[test]
fn originals_do_not_return_after_their_copies_were_rolled_out() {
    let mut servers = start();
    let mut ways = [0, 1, 2];
    for member in 0..3 {
        servers.copy(member, member + 3);
        ways[member] = member + 3;
        assert_eq!(Client::new(["a:1", "b:1", "c:1"], ways).settle(&mut servers), ALL_VOTE);
    }
    let outcome = Client::usual().settle(&mut servers);
    assert_eq!(outcome.iter().flatten().count(), 1, "{outcome:?}");
}

/// The others have the set's record, but have not said so since.
#[test]
fn while_the_others_are_asked_nobody_is_told_to_forget_the_set() {
    let mut servers = start();
    let mut client = Client::usual();
    assert_eq!(client.settle(&mut servers), ALL_VOTE);
    servers.lose_data(2);
    servers.now_ms += 1;
    client.reconnect(at_ms(servers.now_ms), 2, 2);
    servers.now_ms += 1;
    client.call(&mut servers, 3);
    let admission = client.membership.next_step(at_ms(servers.now_ms), id(2));
    let is_advice = matches!(admission, NextStep::Blocked(_, MembershipError::MajorityLost { .. }));
    assert!(!is_advice, "{admission:?}");
    assert_eq!(client.settle(&mut servers), ALL_VOTE);
}

/// Otherwise each change would make every client ask again, and nothing would be granted meanwhile.
#[test]
fn clients_that_reach_two_copies_do_not_replace_them_by_turns() {
    let mut servers = start();
    servers.copy(2, 3);
    servers.copy(2, 4);
    let mut clients = [3, 4].map(|copy| Client::new(["a:1", "b:1", "c:1"], [0, 1, copy]));
    let view = |servers: &mut Set| {
        let voter = servers.join(0, &JoinRequest::Look).voter.unwrap();
        voter.split(':').nth(2).map_or(0, |view| view.parse::<u32>().unwrap())
    };
    let before = view(&mut servers);
    for _ in 0..10_000 {
        servers.now_ms += 1;
        clients.iter_mut().for_each(|client| client.call(&mut servers, 3));
    }
    let changes = view(&mut servers) - before;
    assert!((1..=8).contains(&changes), "{changes} changes in ten seconds");
    for Client { joins, .. } in clients {
        assert!(joins < 300, "{joins} requests in ten seconds");
    }
}

#[test]
fn at_another_address_a_copy_takes_the_place_only_while_every_member_answers() {
    let mut servers = start();
    Client::usual().settle(&mut servers);
    servers.copy(0, 3);
    let mut client = Client::new(["d:1", "b:1", "c:1"], [3, 1, 2]);
    for _ in 0..400 {
        servers.now_ms += 50;
        client.call(&mut servers, 2);
        assert!(!client.votes(&servers, 0), "the third one may know better");
    }
    // A server that moved with its data is accepted.
    client.settle(&mut servers);
    assert_eq!(client.settle(&mut servers), ALL_VOTE);
    let original = Client::usual().settle(&mut servers);
    assert_eq!(original[1..], ALL_VOTE[1..]);
}

#[test]
fn while_a_member_is_missing_a_restarted_server_votes_only_at_an_address_that_was_known_before() {
    for was_known in [true, false] {
        let mut servers = start();
        let mut client = Client::new(["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"], [0, 1, 2]);
        for turn in 0..400 {
            if turn == if was_known { 10 } else { 0 } {
                servers.reboot(0);
                client.reconnect(at_ms(servers.now_ms), 0, 0);
            }
            servers.now_ms += 50;
            client.call(&mut servers, 2);
        }
        match client.membership.next_step(at_ms(servers.now_ms), id(0)) {
            NextStep::Blocked(_, MembershipError::UnknownAddress { .. }) if !was_known => {}
            step => assert!(was_known && matches!(step, NextStep::Votes(_)), "{was_known}: {step:?}"),
        }
    }
}

/// With the third member, two copies would be a majority beside the two originals.
#[test]
fn two_new_processes_at_unknown_addresses_get_no_place() {
    for ways in [[3, 4, 2], [3, 4, 5]] {
        let mut servers = start();
        (0..3).for_each(|member| servers.copy(member, member + 3));
        let third = if ways[2] == 2 { "c:1" } else { "f:1" };
        let outcome = Client::new(["d:1", "e:1", third], ways).settle(&mut servers);
        let is_refused = |one: &Result<_, _>| matches!(one, Err(MembershipError::MayBeCopies { .. }));
        assert!(outcome[..2].iter().all(is_refused), "{outcome:?}");
        assert_eq!(Client::usual().settle(&mut servers), ALL_VOTE);
    }
}

#[test]
fn addresses_that_were_in_use_outlast_a_restart_of_all_members() {
    let mut servers = start();
    let other = || Client::new(["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"], [0, 1, 2]);
    assert_eq!(other().settle(&mut servers), ALL_VOTE);
    (0..3).for_each(|member| servers.reboot(member));
    assert_eq!(other().settle(&mut servers), ALL_VOTE);
}

/// In a set for failovers, the old process may enter again, but only if the address still leads to it.
#[test]
fn a_process_that_was_given_up_is_proposed_only_after_a_new_dial() {
    let mut servers = Set::declared_new(3, 3_000, true);
    let mut old = Client::usual();
    old.membership = old.membership.for_failovers(true).redialling();
    assert_eq!(old.settle(&mut servers), ALL_VOTE);
    servers.copy(0, 3);
    let mut new = Client::new(["a:1", "b:1", "c:1"], [3, 1, 2]);
    assert_eq!(new.settle(&mut servers), ALL_VOTE);

    assert!(old.settle(&mut servers)[0].is_err() && old.membership.wants_redial(id(0)));
    assert_eq!(new.settle(&mut servers), ALL_VOTE);
    old.membership.handle_dial(at_ms(servers.now_ms), id(0));
    assert_eq!(old.settle(&mut servers), ALL_VOTE);
    assert!(!old.membership.wants_redial(id(0)));
}

#[test]
fn an_idle_client_does_not_bring_back_a_process_that_is_gone() {
    let mut servers = start();
    let (mut idle, mut busy) = (Client::usual(), Client::usual());
    idle.settle(&mut servers);
    // The idle client's connection survives, as with `DEBUG RELOAD`.
    servers.reboot(2);
    busy.settle(&mut servers);
    servers.now_ms += 60_000;
    for endpoints in [1, 1, 1, 3, 3, 3, 3] {
        servers.now_ms += 1;
        idle.call(&mut servers, endpoints);
    }
    assert!(idle.votes(&servers, 2) && !servers.is_quarantined(2));
}

#[test]
fn a_former_replica_and_its_master_get_their_own_places_back() {
    for master_loses_data in [false, true] {
        let mut servers = start();
        Client::usual().settle(&mut servers);
        servers.copy(1, 0);
        if master_loses_data {
            servers.lose_data(1);
        }
        let mut client = Client::usual();
        client.settle(&mut servers);
        assert_eq!(client.settle(&mut servers), ALL_VOTE, "{master_loses_data}");
    }
}

#[test]
fn members_are_found_by_any_address_that_clients_have_used() {
    let mut servers = start();
    let other = || Client::new(["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"], [0, 1, 2]);
    servers.lose_data(0);
    let unheard_of = other().settle(&mut servers);
    assert!(matches!(unheard_of[0], Err(MembershipError::NotAMember { .. })), "{unheard_of:?}");
    Client::usual().settle(&mut servers);
    // All members answer, so the other addresses are recorded.
    assert_eq!(other().settle(&mut servers), ALL_VOTE);
    for server in 0..2 {
        servers.lose_data(server);
        assert_eq!(other().settle(&mut servers), ALL_VOTE, "{server}");
    }
}

/// A server that restarts with old data knows only processes that are gone.
#[test]
fn a_server_with_old_data_does_not_keep_a_healthy_one_from_voting() {
    let mut servers = start();
    let mut client = Client::usual();
    client.settle(&mut servers);
    let snapshot = 9;
    servers.copy(0, snapshot);
    servers.reboot(1);
    client.reconnect(at_ms(servers.now_ms), 1, 1);
    assert_eq!(client.settle(&mut servers), ALL_VOTE);

    servers.copy(snapshot, 0);
    client.reconnect(at_ms(servers.now_ms), 0, 0);
    for _ in 0..200 {
        servers.now_ms += 50;
        client.call(&mut servers, 3);
        assert!(!servers.is_quarantined(1), "{} ms", servers.now_ms);
    }
    assert_eq!(client.settle(&mut servers), ALL_VOTE);
}
