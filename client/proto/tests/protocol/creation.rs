//! Tests when a client creates a set on servers that have none.

use leasehold_proto::advice::Action;
use leasehold_proto::membership::MembershipError;
use leasehold_proto::membership::directory::SetList;
use leasehold_proto::{JoinRequest, SetId};

use crate::replies::{Client, Servers};
use crate::servers::Set;
use crate::support::{at_ms, id};

const ALL: [&str; 3] = ["a", "b", "c"];

fn never_creating(list: &[&'static str]) -> Client {
    let mut client = Client::new(list);
    client.membership = client.membership.creating(false);
    client
}

fn no_set() -> MembershipError {
    MembershipError::NoSet { others: "".into(), create: Some(Action::CreateSet { failovers: false }) }
}

/// Servers with a set of `ALL`.
fn in_use() -> Servers {
    let mut servers = Servers::start(&["a", "b", "c", "d", "e"]);
    Client::new(&ALL).settle(&mut servers, 0);
    servers
}

/// Lets all servers lose their data. Returns what the client makes of that.
fn after_loss(client: &mut Client, servers: &mut Servers) -> Vec<Result<(), MembershipError>> {
    Vec::from_iter(servers.servers.keys().copied())
        .into_iter()
        .for_each(|address| servers.lose_data(address));
    client.membership.quorum().ids().for_each(|endpoint| client.membership.forget(at_ms(60_000), endpoint));
    client.settle(servers, 100_000)
}

#[test]
fn a_client_that_creates_none_waits_until_somebody_has_begun_one() {
    let (mut servers, mut client) = (Servers::start(&ALL), never_creating(&ALL));
    servers.servers.values_mut().for_each(|server| server.is_declared = true);
    assert_eq!(client.settle(&mut servers, 0), vec![Err(no_set()); 3]);
    assert!(no_set().is_passing() && no_set().to_string().contains("`leasehold members create`"));

    let record = in_use().servers["a"].record.clone().unwrap();
    servers.join("a", &JoinRequest::Accept { id: record.members[0].id, record });
    assert_eq!(client.settle(&mut servers, 10_000), vec![Ok(()); 3]);
}

#[test]
fn it_restores_a_member_but_not_a_set() {
    let (mut servers, mut client) = (in_use(), never_creating(&ALL));
    servers.lose_data("b");
    client.settle(&mut servers, 0);
    assert_eq!(client.settle(&mut servers, 1_000), vec![Ok(()); 3]);
    assert_eq!(after_loss(&mut client, &mut servers), vec![Err(no_set()); 3]);
}

/// Lets a client meet a set whose members b and c are empty.
fn beside_empty_majority(client: &mut Client) -> Vec<Result<(), MembershipError>> {
    let mut servers = in_use();
    servers.lose_data("b");
    servers.lose_data("c");
    client.settle(&mut servers, 0);
    client.settle(&mut servers, 1_000)
}

#[test]
fn it_leaves_an_empty_majority_to_an_operator_and_names_the_command() {
    let outcomes = beside_empty_majority(&mut never_creating(&ALL));
    for outcome in &outcomes[1..] {
        let error = outcome.as_ref().unwrap_err();
        assert!(matches!(error, MembershipError::MajorityEmpty { intact: 1, members: 3, .. }), "{error:?}");
        let told = error.to_string();
        let command =
            told.find("`leasehold members move --endpoints a,b,c --gone b,c --to a,b,c --max-ttl 10`");
        assert!(
            error.is_passing() && told.find("off for good").is_some_and(|off| Some(off) < command),
            "{told}"
        );
    }
}

#[test]
fn a_minority_restores_the_others_for_a_client_that_creates_sets_and_in_a_listed_set() {
    let mut listed = never_creating(&ALL);
    listed.membership = listed.membership.listed_in(SetList::new(SetId::new(1), 10_000, vec![[0; 3]; 2]));
    for mut client in [Client::new(&ALL), listed] {
        assert_eq!(beside_empty_majority(&mut client), vec![Ok(()); 3]);
    }
}

#[test]
fn in_a_set_for_failovers_too_a_minority_restores_the_others_only_for_a_client_that_creates_sets() {
    for creates in [false, true] {
        let mut set = Set::new(3);
        (1..3).for_each(|place| set.lose_data(place));
        set.take_turns(&mut set.client().creating(creates), 0..600);
        assert!((1..3).all(|place| set.record(place).is_some() == creates));
    }
}

#[test]
fn only_a_client_that_has_known_a_set_recalls_it() {
    let mut client = never_creating(&ALL);
    assert_eq!(client.membership.to_send(JoinRequest::Look), JoinRequest::Look);
    let mut servers = in_use();
    client.settle(&mut servers, 0);
    after_loss(&mut client, &mut servers);
    assert_eq!(client.membership.to_send(JoinRequest::Look), JoinRequest::Recall);
}

#[test]
fn it_creates_a_set_that_a_directory_lists() {
    let mut client = never_creating(&ALL);
    client.membership = client.membership.listed_in(SetList::new(SetId::new(1), 10_000, vec![[0; 3]; 2]));
    assert_eq!(client.settle(&mut Servers::start(&ALL), 0), vec![Ok(()); 3]);
}

#[test]
fn a_client_that_has_seen_members_beyond_its_list_creates_none() {
    for (list, has_started) in
        [(&["a"][..], true), (&["a"], false), (&["a", "d", "e"], true), (&["a", "b", "d"], true)]
    {
        let (mut servers, mut client) = (in_use(), Client::new(list));
        servers
            .servers
            .values_mut()
            .for_each(|server| server.voter = server.voter.take().filter(|_| has_started));
        client.settle(&mut servers, 0);
        let outdated = Err(MembershipError::OutdatedList { members: "a, b, c".into() });
        assert_eq!(after_loss(&mut client, &mut servers), vec![outdated; list.len()], "{list:?}");
    }
}

#[test]
fn one_that_only_spells_the_members_otherwise_or_has_missed_one_recovers() {
    let mut servers = in_use();
    for (name, other) in ALL.into_iter().zip(["x", "y", "z"]) {
        let server = servers.servers.remove(name).unwrap();
        servers.servers.insert(other, server);
    }
    let mut client = Client::new(&["x", "y", "z"]);
    client.settle(&mut servers, 0);
    assert_eq!(after_loss(&mut client, &mut servers), vec![Ok(()); 3]);

    let (mut servers, mut client) = (in_use(), Client::new(&ALL));
    client.membership.handle_join(at_ms(0), at_ms(0), id(0), JoinRequest::Look, servers.servers["a"].clone());
    assert_eq!(after_loss(&mut client, &mut servers), vec![Ok(()); 3]);
}

#[test]
fn only_the_newest_record_counts() {
    let (of_three, mut servers) = (in_use().servers["a"].clone(), Servers::start(&["a"]));
    Client::new(&["a"]).settle(&mut servers, 0);
    let of_one = servers.servers["a"].clone();
    // The data from before a move may come back.
    for (mut later, earlier, creates) in [(of_one.clone(), of_three.clone(), true), (of_three, of_one, false)]
    {
        later.record.as_mut().unwrap().from = vec![earlier.record.as_ref().unwrap().set];
        let mut client = Client::new(&["a"]);
        for reply in [&earlier, &later, &earlier] {
            client.membership.handle_join(at_ms(0), at_ms(0), id(0), JoinRequest::Look, reply.clone());
        }
        assert_eq!(after_loss(&mut client, &mut servers)[0].is_ok(), creates);
    }
}
