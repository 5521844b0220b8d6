//! Tests that a server forgets no vote when keys are deleted, evicted or replaced.

use leasehold_proto::server::library::LIBRARY;
use leasehold_proto::{Action, JoinRequest, Reply, SetRecord};
use leasehold_test_servers::{Server, ServerOptions, isolated};

use crate::library;
use crate::member::{VotingServer, eventually, extend, operation, promote, release, rival, set_of};
use crate::upgrade::upgrade;

pub(crate) const HELD: Reply = Reply::Held { left_ms: 5_000 };

pub(crate) fn evicting_server(policy: &str) -> ServerOptions {
    ServerOptions::default().setting("maxmemory", "1gb").setting("maxmemory-policy", policy)
}

#[test]
fn a_vote_touches_no_key_but_the_record_and_runs_no_info() {
    for policy in ["noeviction", "volatile-lru", "allkeys-lfu"] {
        let subject = VotingServer::with_still_clock(evicting_server(policy));
        subject.take("job");
        subject.command(&["CONFIG", "RESETSTAT"]);
        let fence = subject.take("other");
        assert_eq!(subject.ask(extend("other", fence)), Reply::Granted { fence });
        subject.ask(release("other"));
        let stats = subject.command(&["INFO", "commandstats"]);
        let mut commands =
            Vec::from_iter(stats.lines().filter_map(|line| line.strip_prefix("cmdstat_")?.split(':').next()));
        commands.sort_unstable();
        assert_eq!(commands, ["config|resetstat", "fcall", "pttl"]);
    }
}

#[test]
fn locks_grace_locks_revocations_and_counters_outlast_any_loss_of_keys() {
    let losses: [fn(&Server); 4] = [
        |server| server.evict_all().unwrap(),
        |server| drop(server.ask("FLUSHALL").unwrap()),
        |server| drop(server.ask("DEL lh:member lh:lock:job lh:grace:graced lh:fence:max").unwrap()),
        |server| drop(server.ask("MSET lh:lock:job other lh:fence:max 7").unwrap()),
    ];
    for lose in losses {
        let subject = VotingServer::with_still_clock(ServerOptions::default());
        let fence = subject.take("job");
        subject.ask(operation("graced", Action::Grace { ttl_ms: 5_000 }));
        subject.revoke();
        lose(&subject.server);
        assert_eq!([subject.ask(rival("job")), subject.ask(rival("graced"))], [HELD, HELD]);
        assert_eq!(subject.ask(extend("job", fence)), Reply::Revoked("stuck".into()));
        assert_eq!(subject.quarantine(), None);
        lose(&subject.server);
        assert_eq!(subject.ask(release("job")), Reply::Released);
        assert_eq!(subject.take("job").get(), fence.get() + 1, "the clock stands, so only the counter tells");
    }
}

#[test]
fn the_next_library_gets_all_that_is_in_memory() {
    for others in [0, 2] {
        let subject = VotingServer::with_still_clock(ServerOptions::default());
        subject.fill(others, |name| vec![crate::member::acquire(name)]);
        let fence = subject.take("job");
        subject.ask(operation("graced", Action::Grace { ttl_ms: 5_000 }));
        crate::jobs::start(&subject, "daily");
        subject.revoke();
        upgrade(&subject.server, library::next_version().text);
        assert_eq!(subject.quarantine(), None);
        subject.command(&["FLUSHALL"]);
        assert_eq!([subject.ask(rival("job")), subject.ask(rival("graced"))], [HELD, HELD]);
        assert_eq!(subject.ask(extend("job", fence)), Reply::Revoked("stuck".into()));
        assert_eq!(subject.ask(crate::jobs::last_start("daily")), crate::jobs::STARTED);
        subject.ask(release("job"));
        assert!(subject.take("job") > fence);
    }
}

#[test]
fn a_primary_that_was_a_replica_meanwhile_does_not_forgive_a_missing_record() {
    let subject = VotingServer::start();
    subject.take("job");
    subject.command(&["REPLICAOF", "127.0.0.1", "1"]);
    promote(&subject.server);
    // This does the same as the expiry of the backlog.
    subject.command(&["DEBUG", "CHANGE-REPL-ID"]);
    eventually("the promotion has left no trace", || {
        subject.server.says("INFO replication", "master_replid2:00000000")
    });
    subject.server.evict_all().unwrap();
    assert!(
        subject
            .quarantine()
            .unwrap()
            .starts_with("its record was evicted or deleted while its replication id")
    );
}

/// That is why a backup costs a quarantine: it can also wipe out the traces of a promotion.
#[test]
fn a_backup_is_named_but_not_forgiven() {
    for was_replica in [false, true] {
        let subject = VotingServer::start();
        subject.take("job");
        if was_replica {
            subject.command(&["REPLICAOF", "127.0.0.1", "1"]);
            promote(&subject.server);
        }
        subject.server.evict_all().unwrap();
        let mut backup = isolated("redis-cli");
        backup
            .args(["-p", &subject.server.port().to_string(), "--rdb"])
            .arg(subject.server.dir().join("backup.rdb"));
        assert!(backup.output().unwrap().status.success());
        subject.command(&["CONFIG", "RESETSTAT"]);
        assert!(subject.server.says("INFO replication", "master_replid2:00000000"));
        assert!(subject.quarantine().unwrap().contains("or a backup by redis-cli --rdb"));
    }
}

#[test]
fn a_vote_is_remembered_through_forget_an_eviction_a_flush_and_an_upgrade() {
    for subject in [VotingServer::cache(), VotingServer::with_still_clock(ServerOptions::default())] {
        assert!(!subject.join(&JoinRequest::Look).has_voted);
        subject.take("job");
        subject.join(&JoinRequest::Forget);
        subject.command(&["FLUSHALL"]);
        subject.server.evict_all().unwrap();
        upgrade(&subject.server, LIBRARY);
        let declared = subject.join(&JoinRequest::DeclareNew);
        assert!(declared.has_voted && declared.quarantine.is_some(), "{declared:?}");
        assert!(!library::call(&subject.server, "lh_ready", &[]).unwrap_err().contains("lh_new"));
    }
}

#[test]
fn a_primary_that_fails_back_without_its_record_waits_only_for_its_sets_ttl() {
    let subject = VotingServer::cache();
    subject.take("job");
    subject.server.evict_all().unwrap();
    subject.command(&["REPLICAOF", "127.0.0.1", "1"]);
    promote(&subject.server);
    let blank = subject.join(&JoinRequest::DeclareNew);
    assert!(blank.record.is_none() && blank.quarantine.is_some(), "{blank:?}");
    let record = SetRecord { ttl_ms: 10_000, ..set_of(blank.id) };
    let returned =
        subject.join(&JoinRequest::Return { now: blank.id, id: blank.id, record, wait_ms: Some(0) });
    assert_eq!(returned.quarantine.unwrap().left_ms, 11_100);
}

/// Only Redis 8.6 has such policies, so the library is told that LRU is one.
#[test]
fn where_only_writes_count_as_use_the_record_is_written_unchanged() {
    assert!(LIBRARY.contains("'-lrm'"));
    for (text, writes) in [(LIBRARY.to_owned(), false), (LIBRARY.replace("'-lrm'", "'-lru'"), true)] {
        let subject =
            VotingServer::with_library(Server::start(evicting_server("allkeys-lru")).unwrap(), &text);
        let record = || ["GET", "PEXPIRETIME"].map(|command| subject.command(&[command, "lh:member"]));
        let before = record();
        subject.command(&["CONFIG", "RESETSTAT"]);
        assert_eq!(subject.quarantine(), None);
        assert_eq!((subject.server.says("INFO commandstats", "cmdstat_set:"), record()), (writes, before));
    }
}
