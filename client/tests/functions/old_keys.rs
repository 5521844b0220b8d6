//! Tests the upgrade from library 16, whose locks, grace locks, revocations and counters are keys.

use leasehold_proto::server::library::{LIBRARY, LIBRARY_VERSION};
use leasehold_proto::wire::BatchReply;
use leasehold_proto::{Action, FencingToken, JoinRequest, Operation, Reply};
use leasehold_test_servers::ServerOptions;

use crate::jobs::{ABSENT, START_MS, STARTED, UNKNOWN, last_start, start};
use crate::library::{self, SPACE};
use crate::lost_keys::{HELD, evicting_server};
use crate::member::{
    ME, QUARANTINE_MS, VotingServer, acquire, extend, operation, release, restore, rival, validate,
};
use crate::upgrade::upgrade;

const EVICTED: &str = "keys were evicted, because its memory is full";

/// A server that has granted the lock `job` with library 16, and has this library now.
fn upgraded(options: ServerOptions) -> (VotingServer, FencingToken) {
    let subject = VotingServer::released(options);
    let fence = subject.take("job");
    upgrade(&subject.server, LIBRARY);
    (subject, fence)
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
fn every_kind_of_vote_outlasts_the_upgrade_and_then_the_loss_of_its_key() {
    for options in [ServerOptions::default(), ServerOptions::default().cache()] {
        let subject = VotingServer::released(options);
        let fence = subject.take("a:lock:b");
        subject.ask(operation("graced", Action::Grace { ttl_ms: 5_000 }));
        start(&subject, "daily");
        subject.revoke();
        upgrade(&subject.server, LIBRARY);
        assert_eq!(subject.join(&JoinRequest::Look).library_version, LIBRARY_VERSION);
        for command in ["PING", "EVAL redis.call('DEL',unpack(redis.call('KEYS','lh:*:*'))) 0"] {
            subject.server.ask(command).unwrap();
            assert_eq!(subject.holder("a:lock:b"), Some((ME, fence)));
            assert_eq!([subject.ask(rival("a:lock:b")), subject.ask(rival("graced"))], [HELD, HELD]);
            assert_eq!(subject.ask(extend("a:lock:b", fence)), Reply::Revoked("stuck".into()));
            assert_eq!(subject.ask(last_start("daily")), STARTED);
        }
        assert_eq!(subject.quarantine(), None);
        assert_eq!(subject.ask(release("a:lock:b")), Reply::Released);
        assert!(subject.take("a:lock:b") > fence, "the clock stands, so only the counter tells");
    }
}

#[test]
fn a_release_frees_an_old_lock_and_only_memory_counts_once_all_have_ended() {
    let (subject, _) = upgraded(ServerOptions::default());
    assert_eq!(subject.ask(release("job")), Reply::Released);
    assert!(matches!(subject.ask(rival("job")), Reply::Granted { .. }));
    assert!(!subject.join(&JoinRequest::Look).lists_locks);
    subject.pass(QUARANTINE_MS.cast_signed());
    subject.command(&["SET", "lh:lock:job", &format!("{ME}:7"), "PX", "5000"]);
    assert!(matches!(subject.ask(rival("job")), Reply::Granted { .. }));
    assert!(subject.join(&JoinRequest::Look).lists_locks);
}

#[test]
fn a_second_upgrade_still_honours_the_keys() {
    let (subject, _) = upgraded(ServerOptions::default());
    upgrade(&subject.server, library::next_version().text);
    assert_eq!(subject.ask(rival("job")), HELD);
}

#[test]
fn a_user_who_may_not_read_an_old_lock_does_not_take_it_for_free() {
    let (subject, _) = upgraded(ServerOptions::default());
    subject.join(&JoinRequest::Look);
    subject.server.ask("ACL SETUSER default resetkeys ~lh:member ~lh:fence:* %W~lh:*").unwrap();
    assert!(matches!(subject.ask(rival("job")), Reply::Refused(_)));
}

#[test]
fn the_first_call_is_no_vote_after_the_eviction_of_an_old_lock() {
    let calls: [fn(FencingToken) -> Vec<Operation>; 4] = [
        // One acquisition has a function of its own.
        |_| vec![acquire("job")],
        |_| vec![acquire("job"), acquire("other")],
        |fence| vec![restore("job", fence)],
        |fence| vec![extend("job", fence), validate("job")],
    ];
    for call in calls {
        let (subject, fence) = upgraded(evicting_server("noeviction"));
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
fn an_eviction_is_noticed_after_the_policy_was_switched_on_and_off_again() {
    let (subject, _) = upgraded(ServerOptions::default());
    subject.command(&["CONFIG", "SET", "maxmemory-policy", "volatile-ttl"]);
    evict(&subject, "lh:lock:job");
    subject.command(&["CONFIG", "SET", "maxmemory-policy", "noeviction"]);
    assert_eq!(subject.quarantine().as_deref(), Some(EVICTED));
}

#[test]
fn a_loss_of_keys_stops_votes_until_the_old_locks_have_ended_and_no_longer() {
    let (subject, _) = upgraded(ServerOptions::default());
    subject.join(&JoinRequest::Look);
    for left_ms in [QUARANTINE_MS, QUARANTINE_MS - 16_000] {
        subject.command(&["FLUSHALL"]);
        assert_eq!(subject.ask(rival("job")), Reply::Quarantined { left_ms });
        subject.server.step_clock(16_000).unwrap();
    }
    subject.server.evict_all().unwrap();
    subject.take("job");
}

#[test]
fn an_old_start_that_nobody_has_read_is_unknown_after_a_later_loss() {
    let subject = VotingServer::released(ServerOptions::default());
    start(&subject, "job");
    start(&subject, "carried");
    upgrade(&subject.server, LIBRARY);
    library::call(&subject.server, "lh_carry", &[SPACE, "lh:started:carried", "", "0"]).unwrap();
    subject.pass(40_000);
    assert_eq!(subject.ask(last_start("other")), ABSENT);
    subject.server.evict_all().unwrap();
    assert_eq!(subject.ask(last_start("job")), UNKNOWN);
    assert_eq!(subject.ask(last_start("carried")), Reply::Held { left_ms: 860_000 });
    subject.server.step_clock(START_MS.into()).unwrap();
    subject.server.evict_all().unwrap();
    assert_eq!(subject.ask(last_start("job")), ABSENT);
}

#[test]
fn old_counters_become_the_mark_with_or_without_a_hand_over() {
    for is_handed_over in [true, false] {
        let subject = VotingServer::released(ServerOptions::default());
        let fence = subject.take("job");
        if is_handed_over {
            upgrade(&subject.server, LIBRARY);
        } else {
            library::load(&subject.server);
        }
        subject.join(&JoinRequest::Look);
        assert_eq!(subject.command(&["KEYS", "lh:fence:*"]), "[lh:fence:max]");
        library::load(&subject.server);
        subject.server.step_clock(-3_600_000).unwrap();
        subject.join(&JoinRequest::Look);
        subject.pass(40_000);
        assert!(subject.take("job") > fence);
    }
}

#[test]
#[ignore = "trial: make trials"]
fn an_upgrade_with_a_quarter_of_a_million_copies_loses_no_vote_and_no_start() {
    let subject = VotingServer::released(ServerOptions::default().cache());
    subject.fill(50, |name| vec![acquire(name), operation(name, Action::RecordStart { period_ms: 60_000 })]);
    subject.fill(150, |name| vec![acquire(name)]);
    // A quarter of this is less than the copies take.
    subject.command(&["CONFIG", "SET", "maxmemory", "200mb"]);
    assert_eq!(upgrade(&subject.server, LIBRARY).last().unwrap(), "*3");
    subject.command(&["FLUSHALL"]);
    assert_eq!(
        (subject.join(&JoinRequest::Look).library_version, subject.quarantine()),
        (LIBRARY_VERSION, None)
    );
    subject.fill(150, |name| vec![validate(name)]);
    for thousand in 0..50 {
        let batch: Vec<_> = (0..1_000).map(|number| last_start(&format!("n{thousand}.{number}"))).collect();
        let Ok(BatchReply::Done { replies, .. }) = subject.run(&batch) else { panic!("nothing ran") };
        assert!(replies.iter().all(|reply| *reply == Reply::Held { left_ms: 60_000 }));
    }
    // The starts remain, and leave the locks their half.
    subject.server.step_clock(7_000).unwrap();
    subject.take("next");
}
