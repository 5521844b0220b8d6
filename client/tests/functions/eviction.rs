//! Tests that a server that may evict keys votes, but never after it has evicted one.

use leasehold_proto::wire::BatchReply;
use leasehold_proto::{JoinRequest, Operation, Reply};
use leasehold_test_servers::ServerOptions;

use crate::member::{VotingServer, acquire, extend, restore, validate};

const EVICTED: &str = "keys were evicted, because its memory is full";

/// A server whose clock stands still, so that its regular check is never due.
fn evicting_server(policy: &str) -> VotingServer {
    let options = ServerOptions { own_clock: true, ..ServerOptions::default() };
    let subject =
        VotingServer::start_with(options.setting("maxmemory", "1gb").setting("maxmemory-policy", policy));
    subject.server.set_clock_rate(-1_000_000).unwrap();
    assert_eq!(subject.join(&JoinRequest::Look).trouble, None);
    subject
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
fn the_first_call_after_an_eviction_is_no_vote() {
    let calls: [fn(leasehold::FencingToken) -> Vec<Operation>; 4] = [
        // One acquisition has a function of its own.
        |_| vec![acquire("job")],
        |_| vec![acquire("job"), acquire("other")],
        |fence| vec![restore("job", fence)],
        |fence| vec![extend("job", fence), validate("job")],
    ];
    for call in calls {
        let subject = evicting_server("volatile-ttl");
        let fence = subject.take("job");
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
fn a_server_that_never_evicts_does_not_pay_for_the_check() {
    let subject = evicting_server("noeviction");
    subject.take("job");
    subject.command(&["CONFIG", "RESETSTAT"]);
    let fence = subject.take("other");
    subject.ask(extend("other", fence));
    assert!(!subject.command(&["INFO", "commandstats"]).contains("cmdstat_info"));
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
