//! Tests that a server that evicts keys forgets no vote: it has a copy, or it goes into quarantine.

use leasehold_proto::server::library::LIBRARY;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::{Action, FencingToken, JoinRequest, Operation, Reply, SetRecord};
use leasehold_test_servers::{Server, ServerOptions, isolated};

use crate::cache_limits::voting_with;
use crate::library;
use crate::member::{
    QUARANTINE_MS, VotingServer, acquire, eventually, extend, operation, promote, release, restore, rival,
    set_of, validate,
};
use crate::upgrade::upgrade;

const EVICTED: &str = "keys were evicted, because its memory is full";

const HELD: Reply = Reply::Held { left_ms: 5_000 };

fn evicting_server(policy: &str) -> VotingServer {
    VotingServer::with_still_clock(
        ServerOptions::default().setting("maxmemory", "1gb").setting("maxmemory-policy", policy),
    )
}

/// Makes the server evict the key that expires first, and few others.
fn evict(subject: &VotingServer, key: &str) {
    subject.command(&["SET", "cached", &"x".repeat(4 << 20), "PX", "20000"]);
    let info = subject.command(&["INFO", "memory"]);
    let used: u64 =
        info.lines().find_map(|line| line.strip_prefix("used_memory:")).unwrap().trim().parse().unwrap();
    subject.command(&["CONFIG", "SET", "maxmemory", &(used - (2 << 20)).to_string()]);
    assert_eq!(subject.command(&["EXISTS", key, "cached"]), "0");
    subject.command(&["CONFIG", "SET", "maxmemory", "1gb"]);
    assert_eq!(subject.command(&["EXISTS", "lh:member"]), "1", "only the count tells of the eviction");
}

#[test]
fn the_first_call_is_no_vote_after_the_eviction_of_a_lock_that_predates_the_policy() {
    let calls: [fn(FencingToken) -> Vec<Operation>; 4] = [
        // One acquisition has a function of its own.
        |_| vec![acquire("job")],
        |_| vec![acquire("job"), acquire("other")],
        |fence| vec![restore("job", fence)],
        |fence| vec![extend("job", fence), validate("job")],
    ];
    for call in calls {
        let subject = evicting_server("noeviction");
        let fence = subject.take("job");
        subject.command(&["CONFIG", "SET", "maxmemory-policy", "volatile-ttl"]);
        subject.join(&JoinRequest::Look);
        evict(&subject, "lh:lock:job");
        let BatchReply::Done { replies, .. } = subject.run(&call(fence)).unwrap() else {
            panic!("nothing ran")
        };
        assert!(
            replies.iter().all(|reply| matches!(reply, Reply::Quarantined { .. } | Reply::Missing)),
            "{replies:?}"
        );
        assert_eq!(subject.quarantine().as_deref(), Some(EVICTED));
    }
}

#[test]
fn a_server_that_evicts_nothing_votes_with_any_policy() {
    for policy in ["volatile-lru", "allkeys-lfu"] {
        let subject = evicting_server(policy);
        let fence = subject.take("job");
        subject.command(&["CONFIG", "RESETSTAT"]);
        assert_eq!(subject.ask(extend("job", fence)), Reply::Granted { fence });
    }
}

#[test]
fn no_server_pays_for_the_check_while_it_cannot_lose_a_vote() {
    for policy in ["noeviction", "allkeys-lru"] {
        let subject = evicting_server(policy);
        subject.take("job");
        subject.command(&["CONFIG", "RESETSTAT"]);
        let fence = subject.take("other");
        subject.ask(extend("other", fence));
        assert!(!subject.command(&["INFO", "commandstats"]).contains("cmdstat_info"));
    }
}

#[test]
fn an_eviction_is_noticed_after_the_policy_was_switched_on_and_off_again() {
    let subject = VotingServer::start();
    subject.take("job");
    subject.command(&["CONFIG", "SET", "maxmemory-policy", "volatile-ttl"]);
    evict(&subject, "lh:lock:job");
    subject.command(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]);
    assert_eq!(subject.quarantine().as_deref(), Some(EVICTED));
}

#[test]
fn locks_grace_locks_and_counters_outlast_any_loss_of_keys() {
    let afterwards = ["PING", "FLUSHALL", "CONFIG RESETSTAT", "CONFIG SET maxmemory-policy noeviction"];
    for command in afterwards {
        let subject = VotingServer::cache();
        let fence = subject.take("job");
        subject.ask(operation("graced", Action::Grace { ttl_ms: 5_000 }));
        subject.server.evict_all().unwrap();
        subject.server.ask(command).unwrap();
        assert_eq!(subject.quarantine(), None, "{command}");
        assert_eq!([subject.ask(rival("job")), subject.ask(rival("graced"))], [HELD, HELD], "{command}");
        subject.command(&["FLUSHALL"]);
        assert_eq!(subject.ask(release("job")), Reply::Released);
        assert_eq!(subject.take("job").get(), fence.get() + 1, "the clock stands, so only the counter tells");
    }
}

#[test]
fn the_quarantine_for_earlier_votes_ends_although_evictions_go_on() {
    let subject = evicting_server("noeviction");
    subject.take("job");
    for left_ms in [QUARANTINE_MS, QUARANTINE_MS - 16_000] {
        subject.server.evict_all().unwrap();
        subject.join(&JoinRequest::Look);
        assert_eq!(subject.ask(rival("job")), Reply::Quarantined { left_ms });
        subject.server.step_clock(16_000).unwrap();
    }
    subject.server.evict_all().unwrap();
    subject.take("job");
}

#[test]
fn the_next_library_gets_the_copies() {
    let subject = VotingServer::cache();
    subject.take("job");
    subject.server.evict_all().unwrap();
    subject.command(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]);
    upgrade(&subject.server, library::next_version().text);
    assert_eq!(subject.ask(rival("job")), HELD);
}

#[test]
fn a_primary_that_was_a_replica_meanwhile_does_not_forgive_a_missing_record() {
    let subject = VotingServer::start_with(ServerOptions::default().cache());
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
        let subject = VotingServer::start_with(ServerOptions::default().cache());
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
fn a_copy_wins_over_old_data_that_returns_without_its_record() {
    let subject = VotingServer::cache();
    let old = subject.take("job");
    subject.command(&["COPY", "lh:lock:job", "lh:lock:job", "DB", "1"]);
    subject.ask(release("job"));
    assert!(matches!(subject.ask(rival("job")), Reply::Granted { .. }));
    subject.command(&["SWAPDB", "0", "1"]);
    assert_eq!([subject.ask(release("job")), subject.ask(extend("job", old))], [HELD, HELD]);
    subject.command(&["SWAPDB", "0", "1"]);
    assert_eq!(subject.quarantine().as_deref(), Some("older data returned"));
}

#[test]
fn a_vote_is_remembered_through_forget_an_eviction_a_flush_and_an_upgrade() {
    for subject in [VotingServer::cache(), evicting_server("noeviction")] {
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
        let options =
            ServerOptions::default().setting("maxmemory", "1gb").setting("maxmemory-policy", "allkeys-lru");
        let subject = voting_with(Server::start(options).unwrap(), &text);
        let record = || ["GET", "PEXPIRETIME"].map(|command| subject.command(&[command, "lh:member"]));
        let before = record();
        subject.command(&["CONFIG", "RESETSTAT"]);
        assert_eq!(subject.quarantine(), None);
        assert_eq!((subject.server.says("INFO commandstats", "cmdstat_set:"), record()), (writes, before));
    }
}
