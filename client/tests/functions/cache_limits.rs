//! Tests the bounds on the copies of a server that may evict keys.

use leasehold_proto::wire::BatchReply;
use leasehold_proto::{Action, Operation, Reply};
use leasehold_test_servers::ServerOptions;

use crate::cached_jobs::{ABSENT, UNKNOWN, last_start, start};
use crate::library::{self, SPACE, space};
use crate::member::{VotingServer, acquire, extend, operation, release, restore, rival};

/// Runs the operations for so many thousands of names. Each must succeed.
fn fill(subject: &VotingServer, thousands: usize, operations: impl Fn(&str) -> Vec<Operation>) {
    for thousand in 0..thousands {
        let batch: Vec<_> =
            (0..1_000).flat_map(|number| operations(&format!("n{thousand}.{number}"))).collect();
        let Ok(BatchReply::Done { replies, .. }) = subject.run(&batch) else { panic!("nothing ran") };
        assert_eq!(replies.iter().find(|reply| !matches!(reply, Reply::Granted { .. })), None);
    }
}

fn lua_bytes(subject: &VotingServer) -> u64 {
    let count = "#!lua name=count\nredis.register_function('count', function() collectgarbage() return collectgarbage('count') end)";
    subject.command(&["FUNCTION", "LOAD", "REPLACE", count]);
    subject.command(&["FCALL", "count", "0"]).parse::<u64>().unwrap() * 1_024
}

#[test]
#[ignore = "trial: make trials"]
fn a_cache_at_its_bound_refuses_only_new_leases_and_frees_the_copies_of_an_unused_namespace() {
    let subject = VotingServer::cache();
    fill(&subject, 150, |name| vec![acquire(name)]);
    assert_eq!(subject.ask(release("n0.0")), Reply::Released);
    let fence = subject.take("job");
    let refusal = subject.ask(acquire("other"));
    assert!(
        matches!(&refusal, Reply::Refused(reason) if reason.contains("at most 150,000 locks")),
        "{refusal:?}"
    );
    for granted in [
        acquire("job"),
        extend("job", fence),
        restore("other", fence),
        operation("job", Action::Grace { ttl_ms: 5_000 }),
    ] {
        assert!(matches!(subject.ask(granted), Reply::Granted { .. }));
    }
    let revoked = space().revoked_key(acquire("job").owner);
    library::call(&subject.server, "lh_write", &[SPACE, &revoked, "stuck", "5000"]).unwrap();
    subject.command(&["FLUSHALL"]);
    assert_eq!(subject.ask(extend("job", fence)), Reply::Revoked("stuck".into()));
    assert!(matches!(subject.ask(rival("other")), Reply::Held { .. }));

    let full_bytes = lua_bytes(&subject);
    subject.server.step_clock(7_000).unwrap();
    library::call(&subject.server, "lh_join", &["another@0", "look"]).unwrap();
    assert!(lua_bytes(&subject) < full_bytes / 10, "{} of {full_bytes}", lua_bytes(&subject));
    subject.take("other");
}

#[test]
#[ignore = "trial: make trials"]
fn starts_beyond_their_bound_are_unknown_after_a_loss() {
    for (max_bytes, thousands) in [("1gb", 50), ("16384000", 2)] {
        let subject =
            VotingServer::with_still_clock(ServerOptions::default().cache().setting("maxmemory", max_bytes));
        // Each start reserves a place for its tick.
        fill(&subject, thousands, |name| {
            vec![acquire(name), operation(name, Action::RecordStart { period_ms: 60_000 })]
        });
        subject.command(&["FLUSHALL"]);
        assert_eq!(subject.ask(last_start("job")), ABSENT);
        start(&subject, "job");
        assert_eq!(subject.ask(last_start("other")), ABSENT);
        subject.server.evict_all().unwrap();
        assert_eq!(subject.ask(last_start("job")), UNKNOWN);
        assert_eq!(subject.ask(last_start("n1.7")), Reply::Held { left_ms: 60_000 });
    }
}
