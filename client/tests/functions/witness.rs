//! Tests that a server detects whether its data is still the data it voted with. Every history that loses the
//! library's memory, or replaces or restores the record, must cause a quarantine, and no other may.

use leasehold_proto::JoinRequest;
use leasehold_test_servers::{Data, Fsync, Persistence, Server, ServerOptions, isolated};

use crate::member::{VotingServer, follow, promote};

const RESTARTED: &str = "it restarted, or its data was replaced";

fn other_server() -> Server {
    let options = ServerOptions::default().setting("repl-diskless-sync-delay", "0");
    Server::start(options).unwrap()
}

/// Another server replicates the data, and both are written to. Then the first one replicates the second, and
/// becomes a master again.
fn return_as_an_older_copy(subject: &VotingServer) {
    let other = other_server();
    follow(&other, &subject.server);
    promote(&other);
    subject.take("later");
    other.command(&["SET", "x", "y"]).unwrap();
    follow(&subject.server, &other);
    promote(&subject.server);
}

#[test]
fn what_loses_nothing_starts_no_quarantine() {
    let subject = VotingServer::start();
    subject.take("job");
    subject.command(&["SCRIPT", "FLUSH"]);
    assert_eq!(subject.quarantine(), None, "after SCRIPT FLUSH");
    subject.command(&["BGSAVE"]);
    assert_eq!(subject.quarantine(), None, "while it saves");
    subject.command(&["CONFIG", "SET", "appendonly", "yes"]);
    assert_eq!(subject.quarantine(), None, "with an append-only file");
}

#[test]
fn a_promotion_starts_a_quarantine_even_if_the_server_kept_its_data_and_memory() {
    let (subject, other) = (VotingServer::start(), other_server());
    follow(&other, &subject.server);
    promote(&other);
    promote(&subject.server);
    assert_eq!(subject.quarantine(), None, "it was a master all along");
    // Both have the same history, so the server keeps its own data and memory. It cannot know whether the other one
    // has voted in its place.
    follow(&subject.server, &other);
    promote(&subject.server);
    assert!(subject.quarantine().is_some());
}

#[test]
fn a_record_that_is_written_again_as_it_was_starts_no_quarantine() {
    let subject = VotingServer::start();
    let record = subject.command(&["GET", "lh:member"]);
    subject.command(&["SET", "lh:member", &record]);
    subject.take("job");
    assert_eq!(subject.quarantine(), None);
    assert_ne!(subject.command(&["PTTL", "lh:member"]), "-1", "batches would look at the server each time");
}

#[test]
fn data_that_goes_away_and_comes_back_is_noticed_when_it_returns() {
    let subject = VotingServer::start();
    subject.command(&["SWAPDB", "0", "1"]);
    assert_eq!(subject.quarantine(), None, "the record is written again");
    subject.command(&["SWAPDB", "0", "1"]);
    assert_eq!(subject.quarantine().as_deref(), Some("older data returned"));
}

#[test]
fn an_old_record_that_is_restored_is_noticed() {
    let subject = VotingServer::start();
    let old = subject.command(&["GET", "lh:member"]);
    subject.command(&["FLUSHALL"]);
    assert_eq!(subject.quarantine(), None);
    subject.command(&["SET", "lh:member", &old]);
    assert_eq!(subject.quarantine().as_deref(), Some("older data returned"));
}

#[test]
fn a_server_that_returns_as_an_older_copy_of_itself_is_noticed() {
    let subject = VotingServer::start();
    return_as_an_older_copy(&subject);
    assert_eq!(subject.quarantine().as_deref(), Some(RESTARTED));
}

#[test]
fn a_server_that_loads_a_copy_without_a_file_is_noticed() {
    let options = ServerOptions::default().setting("repl-diskless-load", "swapdb");
    let subject = VotingServer::start_with(options);
    return_as_an_older_copy(&subject);
    assert_eq!(subject.quarantine().as_deref(), Some(RESTARTED));
}

#[test]
fn a_restart_is_noticed_even_if_all_data_came_back() {
    let persistence = Persistence::AppendOnly(Fsync::Always);
    let options = ServerOptions { persistence, ..ServerOptions::default() };
    let mut subject = VotingServer::start_with(options);
    subject.take("job");
    subject.server.restart(Data::Keep).unwrap();
    assert_eq!(subject.quarantine().as_deref(), Some(RESTARTED));
    assert_eq!(subject.holder("job"), None);
}

#[test]
fn a_reload_from_its_own_file_is_noticed() {
    let subject = VotingServer::start();
    subject.command(&["DEBUG", "RELOAD"]);
    assert_eq!(subject.quarantine().as_deref(), Some(RESTARTED));
}

#[test]
fn a_library_that_is_loaded_again_has_no_memory() {
    let subject = VotingServer::start();
    crate::library::load(&subject.server);
    assert_eq!(subject.quarantine().as_deref(), Some(RESTARTED));
}

#[test]
fn a_batch_notices_too_and_nothing_of_it_runs() {
    use leasehold_proto::wire::BatchReply;
    let subject = VotingServer::start();
    subject.command(&["SET", "lh:member", "another"]);
    let reply = subject.run(&[crate::member::acquire("job")]).unwrap();
    assert_eq!(reply, BatchReply::NotAdmitted("older data returned".into()));
    assert_eq!(subject.holder("job"), None);
}

#[test]
fn a_call_in_another_database_reaches_its_space() {
    let subject = VotingServer::start();
    let client = format!("redis-cli -p {} -n 3 FCALL lh_ready 0 lh@0", subject.server.port());
    let output = isolated("sh").args(["-c", &client]).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), "ready");
    assert_eq!(
        subject.command(&["INFO", "keyspace"]).matches("db").count(),
        1,
        "nothing was written elsewhere"
    );
    assert_eq!(subject.quarantine(), None);
}

#[test]
fn a_restart_shortens_no_quarantine() {
    use leasehold_proto::{JoinRequest, SetId, SetRecord};
    let persistence = Persistence::AppendOnly(Fsync::Always);
    let options = ServerOptions { persistence, ..ServerOptions::default() };
    let mut subject = VotingServer::start_with(options);
    // The new set allows only shorter leases than the one it replaces.
    let found = subject.join(&JoinRequest::Look);
    let (old, set) = (found.record.unwrap(), SetId::new(9));
    let record = SetRecord { set, ttl_ms: 1_000, from: vec![old.set], ..old };
    subject.join(&JoinRequest::Accept { id: found.id, record });
    subject.join(&JoinRequest::Start { set, quarantine_ms: 30_000 });
    subject.server.restart(Data::Keep).unwrap();
    let quarantine = subject.join(&JoinRequest::Look).quarantine.unwrap();
    assert!(quarantine.left_ms > 20_000, "{quarantine:?}");
}

/// Version 4 wrote a negative time after a clock was set back.
#[test]
fn a_record_whose_quarantine_ended_before_1970_is_still_a_record() {
    let subject = VotingServer::start();
    let before = subject.join(&JoinRequest::Look);
    let record = subject.server.command(&["GET", "lh:member"]).unwrap();
    let record = record.text().unwrap();
    let (start, rest) = record.split_once(" until=").unwrap();
    let rest = rest.split_once(' ').map_or("", |(_, rest)| rest);
    subject.command(&["SET", "lh:member", &format!("{start} until=-4966000 {rest}"), "KEEPTTL"]);
    let after = subject.join(&JoinRequest::Look);
    assert_eq!((after.id, after.record), (before.id, before.record));
}
