//! Tests the bounds on the library's memory, and that it frees what has expired.

use leasehold_proto::server::store::Store;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation::UNCOPIED_START;
use leasehold_proto::{Action, FencingToken, JoinRequest, Operation, Reply};
use leasehold_test_servers::ServerOptions;

use crate::jobs::{ABSENT, UNKNOWN, last_start};
use crate::library::{self, space};
use crate::member::{SET, VotingServer, acquire, extend, operation, release, restore, rival, set_of};

pub(crate) fn lua_bytes(subject: &VotingServer) -> u64 {
    let count = "#!lua name=count\nredis.register_function('count', function() collectgarbage() return collectgarbage('count') end)";
    subject.command(&["FUNCTION", "LOAD", "REPLACE", count]);
    // Each collection halves the table of strings.
    let counts = (0..9).map(|_| subject.command(&["FCALL", "count", "0"]).parse::<u64>().unwrap());
    counts.min().unwrap() * 1_024
}

/// Checks that a full server keeps serving the lease on this name.
fn assert_held_leases_go_on(subject: &VotingServer, name: &str, fence: FencingToken) {
    let grace = operation(name, Action::Grace { ttl_ms: 5_000 });
    for granted in [acquire(name), extend(name, fence), restore("other", fence), grace] {
        assert!(matches!(subject.ask(granted), Reply::Granted { .. }));
    }
    subject.revoke();
    subject.command(&["FLUSHALL"]);
    assert_eq!(subject.ask(extend(name, fence)), Reply::Revoked("stuck".into()));
    assert!(matches!(subject.ask(rival("other")), Reply::Held { .. }));
}

#[test]
#[ignore = "trial: make trials"]
fn a_server_with_a_million_locks_refuses_only_new_leases_and_frees_those_of_an_unused_namespace() {
    let subject = VotingServer::with_still_clock(ServerOptions::default());
    subject.fill(1_000, |name| vec![acquire(name)]);
    assert_eq!(subject.ask(release("n0.0")), Reply::Released);
    let fence = subject.take("job");
    let refusal = subject.ask(acquire("other"));
    assert!(matches!(&refusal, Reply::Refused(reason) if reason.contains("a million locks")), "{refusal:?}");
    assert_held_leases_go_on(&subject, "job", fence);
    subject.pass(7_000);
    assert!(lua_bytes(&subject) < 10_000_000, "{}", lua_bytes(&subject));
    subject.take("other");
}

#[test]
fn expired_locks_are_freed_in_small_steps_beside_one_that_is_held() {
    let subject = VotingServer::with_still_clock(ServerOptions::default());
    let idle_bytes = lua_bytes(&subject);
    subject.fill(50, |name| vec![acquire(name)]);
    subject.ask(operation("job", Action::Acquire { ttl_ms: 30_000, proposal: 0 }));
    let locks_bytes = lua_bytes(&subject) - idle_bytes;
    subject.pass(6_000);
    assert!(
        lua_bytes(&subject) - idle_bytes > locks_bytes * 3 / 4,
        "freeing all in one call would stall the server"
    );
    (0..20).for_each(|_| subject.pass(200));
    assert!(lua_bytes(&subject) - idle_bytes < locks_bytes / 50, "{} of {locks_bytes}", lua_bytes(&subject));
    assert!(subject.holder("job").is_some());
}

/// Redis 7.4 and later refuse the application's writes meanwhile, and the functions that grant.
#[test]
fn a_server_that_is_out_of_memory_frees_expired_locks_within_a_few_calls_of_an_idle_client() {
    let subject = VotingServer::with_still_clock(ServerOptions::default());
    let used_bytes = || {
        let info = subject.command(&["INFO", "memory"]);
        info.lines()
            .find_map(|line| line.strip_prefix("used_memory_vm_functions:")?.parse::<u64>().ok())
            .unwrap()
    };
    subject.fill(10, |name| vec![acquire(name)]);
    subject.pass(100);
    let full_bytes = used_bytes();
    subject.server.ask("CONFIG SET maxmemory 1").unwrap();
    for _ in 0..6 {
        subject.server.step_clock(5_000).unwrap();
        library::run_by(&subject.server, "lh_run_oom", &subject.voter, &[]).unwrap();
    }
    assert!(used_bytes() < full_bytes / 4, "{} of {full_bytes}", used_bytes());
}

/// Starts jobs until the memory has no room for one. Returns for how many it had.
fn fill_with_jobs(subject: &VotingServer, name: impl Fn(usize) -> String) -> usize {
    let start = |number| {
        let name = name(number);
        [acquire(&name), operation(&name, Action::RecordStart { period_ms: 60_000 }), release(&name)]
    };
    let uncopied = (0..1_001).find_map(|hundred| {
        let batch: Vec<_> = (100 * hundred..100 * (hundred + 1)).flat_map(start).collect();
        let Ok(BatchReply::Done { replies, .. }) = subject.run(&batch) else { panic!("nothing ran") };
        Some(100 * hundred + replies.chunks(3).position(|replies| replies[1] != ABSENT)?)
    });
    uncopied.unwrap()
}

fn assert_further_starts_are_unknown_after_a_loss(subject: &VotingServer, copied: &str) {
    assert!(subject.join(&JoinRequest::Look).uncopied_start_ms >= 60_000);
    subject.take("job");
    let start = subject.ask(operation("job", Action::RecordStart { period_ms: 60_000 }));
    assert_eq!((start, subject.ask(last_start("other"))), (Reply::Granted { fence: UNCOPIED_START }, ABSENT));
    subject.server.evict_all().unwrap();
    assert_eq!(subject.ask(last_start("job")), UNKNOWN);
    assert_eq!(subject.ask(last_start(copied)), Reply::Held { left_ms: 60_000 });
}

#[test]
#[ignore = "trial: make trials"]
fn a_large_server_has_room_for_a_hundred_thousand_jobs() {
    let subject = VotingServer::cache();
    assert_eq!(fill_with_jobs(&subject, |number| format!("n{number}")), 100_000);
    assert_further_starts_are_unknown_after_a_loss(&subject, "n7");
}

fn small_server(limit: &str, policy: &str) -> VotingServer {
    VotingServer::with_still_clock(
        ServerOptions::default().setting("maxmemory", limit).setting("maxmemory-policy", policy),
    )
}

/// Acquires locks until one is refused, up to 10,000. Returns how many were granted.
fn fill_with_locks(mut run: impl FnMut(&[Operation]) -> BatchReply, name: impl Fn(usize) -> String) -> usize {
    let refused = (0..100).find_map(|hundred| {
        let batch: Vec<_> =
            (100 * hundred..100 * (hundred + 1)).map(|number| acquire(&name(number))).collect();
        let BatchReply::Done { replies, .. } = run(&batch) else { panic!("nothing ran") };
        let place = replies.iter().position(|reply| !matches!(reply, Reply::Granted { .. }))?;
        assert!(matches!(&replies[place], Reply::Refused(why) if why.contains("a quarter of its maxmemory")));
        Some(100 * hundred + place)
    });
    refused.unwrap_or(10_000)
}

fn named(len: usize) -> impl Fn(usize) -> String {
    move |number| format!("{number:0len$}")
}

#[test]
fn locks_stay_within_a_quarter_of_a_small_server_and_held_leases_keep_all_they_need() {
    for (policy, len, locks) in [("noeviction", 8, 2_529), ("allkeys-lru", 200, 1_534)] {
        let subject = small_server("4mb", policy);
        let fence = subject.take(&named(len)(99_999));
        assert_eq!(1 + fill_with_locks(|batch| subject.run(batch).unwrap(), named(len)), locks);
        // The counters of these locks take memory too, for two seconds.
        subject.server.step_clock(2_100).unwrap();
        subject.join(&JoinRequest::Look);
        assert!((1 << 19..1 << 20).contains(&lua_bytes(&subject)), "{}", lua_bytes(&subject));

        assert_held_leases_go_on(&subject, &named(len)(99_999), fence);
        subject.server.step_clock(7_000).unwrap();
        subject.take("next");

        let mut twin = Store::new(1);
        twin.set_max_memory(4 << 20);
        let mut join = |request| twin.join(&space(), &request, 1 << 50).unwrap();
        let id = join(JoinRequest::DeclareNew).id;
        join(JoinRequest::Accept { id, record: set_of(id) });
        let voter = join(JoinRequest::Start { set: SET, quarantine_ms: 0 }).voter.unwrap();
        assert_eq!(
            fill_with_locks(|batch| twin.run(&space(), &voter, batch, 1 << 50).unwrap(), named(len)),
            locks
        );
    }
}

#[test]
fn jobs_get_half_of_the_budget_by_their_size_and_crowd_out_no_locks() {
    for (len, jobs, locks) in [(8, 3_006, 3_036), (200, 1_831, 3_036)] {
        let subject = small_server("8mb", "allkeys-lru");
        assert_eq!(fill_with_jobs(&subject, named(len)), jobs);
        assert_further_starts_are_unknown_after_a_loss(&subject, &named(len)(7));
        assert_eq!(subject.ask(release("job")), Reply::Released);
        // The eviction has left another limit.
        subject.command(&["CONFIG", "SET", "maxmemory", "8mb"]);
        subject.server.step_clock(200).unwrap();
        assert_eq!(fill_with_locks(|batch| subject.run(batch).unwrap(), named(8)), locks);
    }
}

#[test]
fn counters_shrink_to_one_and_tokens_still_grow_after_the_clock_is_set_back() {
    let subject = VotingServer::cache();
    let idle_bytes = lua_bytes(&subject);
    subject.fill(8, |name| vec![acquire(name)]);
    let last = subject.take("job");
    subject.pass(7_000);
    assert!(lua_bytes(&subject) < idle_bytes + 100_000, "{} after {idle_bytes}", lua_bytes(&subject));
    subject.command(&["FLUSHALL"]);
    subject.server.step_clock(-3_600_000).unwrap();
    assert!(subject.take("job") > last);
}

#[test]
fn a_quiet_namespace_uses_its_record_beside_a_busy_one() {
    let subject = VotingServer::cache();
    let fence = subject.take("job");
    let hits = || {
        subject
            .server
            .ask("INFO commandstats")
            .unwrap()
            .split("cmdstat_get:calls=")
            .nth(1)
            .unwrap()
            .split(',')
            .next()
            .unwrap()
            .parse::<u64>()
            .unwrap()
    };
    for batch in [vec![], vec![extend("job", fence)]] {
        subject.server.step_clock(200).unwrap();
        library::call(&subject.server, "lh_join", &["busy@0", "look"]).unwrap();
        let [first, second] = [(); 2].map(|()| {
            let before = hits();
            subject.run(&batch).unwrap();
            hits() - before
        });
        assert_eq!(first, second + 1);
    }
}
