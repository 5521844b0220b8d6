//! Tests that a new server waits before it votes, unless a person declares it new with one command.

use std::time::Instant;

use leasehold_proto::{JoinRequest, MemberId, Reply};
use leasehold_test_servers::{Data, Server, ServerOptions};

use crate::library;
use crate::member::{QUARANTINE_MS, VotingServer, acquire, set_of, start_set};

fn start() -> Server {
    let server = Server::start(ServerOptions::default()).unwrap();
    library::load(&server);
    server
}

#[test]
fn without_a_word_it_waits_for_the_longest_ttl_there_can_be() {
    let (begun, server) = (Instant::now(), start());
    let quarantine = library::join(&server, &JoinRequest::Look).unwrap().quarantine.unwrap();
    assert!((30_302..=31_300).contains(&quarantine.left_ms), "{quarantine:?}");
    assert_eq!(&*quarantine.reason, "it has no record of earlier votes");
    // A set with a short TTL does not show how long earlier, forgotten votes may last.
    let voter = start_set(&server);
    let subject = VotingServer { server, voter, begun };
    let Reply::Quarantined { left_ms } = subject.ask(acquire("job")) else { panic!("it voted") };
    assert!(left_ms > 25_000, "{left_ms}");
}

#[test]
fn declared_new_it_votes_at_once_also_after_a_health_check_and_after_a_client() {
    for step in 0..3 {
        let server = start();
        if step > 0 {
            let waiting = library::call(&server, "lh_ready", &[]).unwrap_err();
            assert!(
                waiting.ends_with("after a client has given it a set"),
                "it offers no declaration: {waiting}"
            );
        }
        if step > 1 {
            start_set(&server);
        }
        assert_eq!(library::call(&server, "lh_new", &[]).unwrap().text(), Some("ready"), "{step}");
        let ready = library::call(&server, "lh_ready", &[]);
        assert_eq!(ready.is_ok(), step > 1, "only a member is ready: {ready:?}");
        let voter = if step > 1 { library::join(&server, &JoinRequest::Look).unwrap().voter } else { None };
        let voter = voter.map_or_else(|| start_set(&server), |voter| voter.to_string());
        VotingServer { server, voter, begun: Instant::now() }.take("job");
    }
}

#[test]
fn a_member_that_has_voted_is_not_new() {
    let subject = VotingServer::start();
    library::load(&subject.server);
    let refused = library::call(&subject.server, "lh_new", &[]).unwrap_err();
    assert!(refused.contains("it restarted, or its data was replaced"), "{refused}");
    assert_eq!(subject.quarantine().as_deref(), Some("it restarted, or its data was replaced"));
}

#[test]
fn the_word_does_not_outlive_the_process() {
    let mut server = start();
    library::call(&server, "lh_new", &[]).unwrap();
    server.restart(Data::Discard).unwrap();
    library::load(&server);
    assert!(library::join(&server, &JoinRequest::Look).unwrap().quarantine.is_some());
}

#[test]
fn a_new_server_that_takes_a_members_place_waits_all_the_same() {
    let server = start();
    let blank = library::join(&server, &JoinRequest::DeclareNew).unwrap();
    assert_eq!(blank.quarantine, None);
    let lost = MemberId::new(7);
    let back = JoinRequest::Return { now: blank.id, id: lost, record: set_of(lost), wait_ms: Some(0) };
    let returned = library::join(&server, &back).unwrap();
    assert_eq!(returned.id, lost);
    let quarantine = returned.quarantine.unwrap();
    assert!((30_302..=QUARANTINE_MS).contains(&quarantine.left_ms), "{quarantine:?}");
}
