//! Tests that a release grants the lock only to a waiter that listens on this server, whoever else gets its messages.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use leasehold_proto::{Action, JoinRequest, LeaseName, Operation, OwnerId, Reply, SetId, SetRecord};
use leasehold_test_servers::{Server, ServerOptions};

use crate::member::{SET, VotingServer, follow, release, set_of};

/// The owners of two waiting clients. The first half is the client's id.
const DEAD: OwnerId = OwnerId::new(0xdead << 64 | 1);
const ALIVE: OwnerId = OwnerId::new(0xa11e << 64 | 1);
/// How often the server checks for listeners.
const LOOK: Duration = Duration::from_millis(100);

/// A connection that listens.
fn listen(server: &Server, command: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
    stream.write_all(format!("{command}\r\n").as_bytes()).unwrap();
    // The last line contains the number of subscriptions.
    let lines = BufReader::new(&stream).lines().map(Result::unwrap);
    assert!(lines.take(6).any(|line| line == ":1"), "{command}");
    stream
}

fn wait(owner: OwnerId, proposal: u64) -> Operation {
    let action = Action::AcquireOrWait { ttl_ms: 10_000, proposal, ticket: proposal };
    Operation { name: LeaseName::new("job").unwrap(), owner, action }
}

#[test]
fn a_dead_waiter_is_passed_over_while_somebody_listens_to_every_channel() {
    for is_early in [true, false] {
        let subject = VotingServer::start();
        let early = is_early.then(|| listen(&subject.server, "PSUBSCRIBE *"));
        let _alive = listen(&subject.server, &format!("SUBSCRIBE lh:wake:{}", ALIVE.client()));
        subject.take("job");
        let now_us = subject.join(&JoinRequest::Look).server_time_us;
        assert!(matches!(subject.ask(wait(DEAD, now_us)), Reply::Waiting { ahead: 0, .. }));
        assert!(matches!(subject.ask(wait(ALIVE, now_us + 1_000)), Reply::Waiting { ahead: 1, .. }));
        let late = (!is_early).then(|| listen(&subject.server, "PSUBSCRIBE lh:*"));
        // This is the limit of the guarantee: the server checks for listeners ten times a second.
        std::thread::sleep(LOOK);
        assert_eq!(subject.ask(release("job")), Reply::Released);
        assert_eq!(subject.holder("job").unwrap().0, ALIVE);
        drop((early, late));
    }
}

/// A replica passes its primary's messages on, but the primary counts only its own listeners.
#[test]
fn a_vote_that_a_listener_on_a_replica_receives_is_not_taken_back() {
    let subject = VotingServer::start();
    let replica = Server::start(ServerOptions::default()).unwrap();
    follow(&replica, &subject.server);
    let channel = format!("lh:wake:{}", ALIVE.client());
    let listener = listen(&replica, &format!("SUBSCRIBE {channel}"));

    // Only a set for failovers votes with a replica.
    let id = subject.join(&JoinRequest::Look).id;
    let record = SetRecord { set: SetId::new(2), from: vec![SET], failovers: true, ..set_of(id) };
    subject.join(&JoinRequest::Accept { id, record });
    let started = subject.join(&JoinRequest::Start { set: SetId::new(2), quarantine_ms: 0 });
    let subject = VotingServer { voter: started.voter.unwrap().to_string(), ..subject };

    subject.take("job");
    assert!(matches!(subject.ask(wait(ALIVE, started.server_time_us)), Reply::Waiting { .. }));
    assert_eq!(subject.ask(release("job")), Reply::Released);
    subject.command(&["PUBLISH", &channel, "end"]);
    let lines = BufReader::new(listener).lines().map(Result::unwrap).take_while(|line| line != "end");
    let votes: Vec<String> = lines.filter(|line| line.starts_with("job ")).collect();
    subject.take("job");
    assert!(votes.is_empty(), "the lock was granted again after {votes:?}");
}
