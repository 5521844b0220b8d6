//! Tests that a copy of an endpoint does not vote, because the same vote would count twice. A backup is not
//! such a copy.

use leasehold_proto::{JoinRequest, Reply};
use leasehold_test_servers::{Server, ServerOptions, isolated};

use crate::library;
use crate::member::{VotingServer, acquire, eventually, follow, promote, release};

#[test]
fn a_backup_changes_nothing() {
    let subject = VotingServer::start();
    subject.take("job");
    let backup = subject.server.dir().join("backup.rdb");
    for number in 0..3 {
        let mut backing_up = isolated("redis-cli")
            .args(["-p", &subject.server.port().to_string(), "--rdb"])
            .arg(&backup)
            .stdout(std::process::Stdio::null())
            .spawn()
            .unwrap();
        while backing_up.try_wait().unwrap().is_none() {
            assert_eq!(subject.join(&JoinRequest::Look).trouble, None, "while it is made");
        }
        assert!(backup.metadata().unwrap().len() > 0);
        subject.take(&format!("job:{number}"));
        assert_eq!(subject.quarantine(), None);
    }
}

#[test]
fn with_a_replica_a_server_gives_no_votes_and_says_what_to_do() {
    let subject = VotingServer::start();
    subject.take("job");
    let replica = Server::start(ServerOptions::default()).unwrap();
    follow(&replica, &subject.server);
    eventually("it sees the replica", || subject.join(&JoinRequest::Look).trouble.is_some());
    let Reply::Refused(reason) = subject.ask(acquire("other")) else { panic!("it voted") };
    assert!(reason.contains("replica") && reason.contains("REPLICAOF NO ONE"), "{reason}");
    assert_eq!(subject.ask(release("job")), Reply::Released);

    let refused = library::join(&replica, &JoinRequest::Look).unwrap_err();
    assert!(refused.starts_with("READONLY"), "{refused}");
    promote(&replica);
    let promoted = library::join(&replica, &JoinRequest::Look).unwrap();
    assert!(promoted.quarantine.is_some(), "it would vote a second time for its master");
    eventually("the master votes again", || subject.join(&JoinRequest::Look).trouble.is_none());
    assert_eq!(subject.quarantine(), None);
}

#[test]
fn a_replica_that_takes_writes_does_not_vote_either() {
    let (subject, other) = (VotingServer::start(), VotingServer::start());
    subject.command(&["CONFIG", "SET", "replica-read-only", "no"]);
    follow(&subject.server, &other.server);
    let record = subject.command(&["GET", "lh:member"]);
    let refused = library::join(&subject.server, &JoinRequest::Look).unwrap_err();
    assert!(refused.starts_with("READONLY it is a replica"), "{refused}");
    assert_eq!(subject.command(&["GET", "lh:member"]), record);
    promote(&subject.server);
    assert!(library::join(&subject.server, &JoinRequest::Look).unwrap().quarantine.is_some());
}
