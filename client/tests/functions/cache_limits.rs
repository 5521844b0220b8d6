//! Tests the bounds on the copies of a server that may evict keys.

use std::time::Instant;

use leasehold_proto::server::library::{LIBRARY, LIBRARY_VERSION};
use leasehold_proto::server::store::{MemoryLimit, Store};
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation::UNCOPIED_START;
use leasehold_proto::{Action, JoinRequest, Operation, Reply};
use leasehold_test_servers::{Server, ServerOptions};

use crate::cached_jobs::{ABSENT, UNKNOWN, last_start};
use crate::library::{self, SPACE, space};
use crate::member::{
    SET, VotingServer, acquire, extend, operation, release, restore, rival, set_of, start_set, validate,
};
use crate::upgrade::upgrade;

/// How the library tells whether the server counts its memory.
const IS_COUNTED: &str = "redis.REDIS_VERSION_NUM >= 0x070400";

/// Runs the operations for so many thousands of names. Each must succeed.
fn fill(subject: &VotingServer, thousands: usize, operations: impl Fn(&str) -> Vec<Operation>) {
    for thousand in 0..thousands {
        let batch: Vec<_> =
            (0..1_000).flat_map(|number| operations(&format!("n{thousand}.{number}"))).collect();
        let Ok(BatchReply::Done { replies, .. }) = subject.run(&batch) else { panic!("nothing ran") };
        assert_eq!(replies.iter().find(|reply| !matches!(reply, Reply::Granted { .. })), None);
    }
}

pub(crate) fn lua_bytes(subject: &VotingServer) -> u64 {
    let count = "#!lua name=count\nredis.register_function('count', function() collectgarbage() return collectgarbage('count') end)";
    subject.command(&["FUNCTION", "LOAD", "REPLACE", count]);
    // Each collection halves the table of strings.
    let counts = (0..9).map(|_| subject.command(&["FCALL", "count", "0"]).parse::<u64>().unwrap());
    counts.min().unwrap() * 1_024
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

/// Starts jobs until one gets no copy. Returns how many did.
fn fill_with_jobs(subject: &VotingServer, name: impl Fn(usize) -> String) -> usize {
    let start = |number| {
        let name = name(number);
        [acquire(&name), operation(&name, Action::RecordStart { period_ms: 60_000 }), release(&name)]
    };
    let uncopied = (0..1_000).find_map(|hundred| {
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
fn a_large_cache_copies_a_hundred_thousand_starts_and_marks() {
    let subject = VotingServer::cache();
    // Each start reserves a place for its tick.
    assert_eq!(fill_with_jobs(&subject, |number| format!("n{number}")), 50_000);
    assert_further_starts_are_unknown_after_a_loss(&subject, "n7");
}

/// A cache whose library takes it for one that counts the library's memory, or for one that does not.
fn small_cache(limit: &str, is_counted: Option<bool>) -> VotingServer {
    let options =
        ServerOptions { own_clock: true, ..ServerOptions::default().cache().setting("maxmemory", limit) };
    counting(options, is_counted)
}

/// A server whose clock stands still, and whose library is told whether its memory counts, unless that is `None`.
pub(crate) fn counting(options: ServerOptions, is_counted: Option<bool>) -> VotingServer {
    let server = Server::start(options).unwrap();
    server.set_clock_rate(-1_000_000).unwrap();
    let text = is_counted.map_or_else(
        || LIBRARY.to_owned(),
        |is_counted| LIBRARY.replace(IS_COUNTED, &is_counted.to_string()),
    );
    assert!(LIBRARY.contains(IS_COUNTED));
    voting_with(server, &text)
}

pub(crate) fn voting_with(server: Server, text: &str) -> VotingServer {
    server.command(&["FUNCTION", "LOAD", text]).unwrap();
    library::call(&server, "lh_new", &[]).unwrap();
    VotingServer { voter: start_set(&server), server, begun: Instant::now() }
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
fn copies_stay_within_a_quarter_of_a_small_cache_and_held_leases_keep_all_they_need() {
    for (len, locks) in [(8, 2_529), (200, 1_534)] {
        let subject = small_cache("4mb", Some(true));
        let fence = subject.take(&named(len)(99_999));
        assert_eq!(1 + fill_with_locks(|batch| subject.run(batch).unwrap(), named(len)), locks);
        // The counters of these locks take memory too, for two seconds.
        subject.server.step_clock(2_100).unwrap();
        subject.join(&JoinRequest::Look);
        assert!((1 << 19..1 << 20).contains(&lua_bytes(&subject)), "{}", lua_bytes(&subject));

        let held = named(len)(99_999);
        let grace = operation(&held, Action::Grace { ttl_ms: 5_000 });
        for granted in [extend(&held, fence), restore("other", fence), grace] {
            assert!(matches!(subject.ask(granted), Reply::Granted { .. }));
        }
        let revoked = space().revoked_key(acquire("job").owner);
        library::call(&subject.server, "lh_write", &[SPACE, &revoked, "stuck", "5000"]).unwrap();
        subject.command(&["FLUSHALL"]);
        assert_eq!(subject.ask(extend(&held, fence)), Reply::Revoked("stuck".into()));
        assert!(matches!(subject.ask(rival("other")), Reply::Held { .. }));
        subject.server.step_clock(7_000).unwrap();
        subject.take("next");

        let mut twin = Store::new(1);
        twin.set_may_evict(true);
        twin.set_memory_limit(MemoryLimit { bytes: 4 << 20, counts_library: true });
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
fn only_a_server_that_counts_the_librarys_memory_refuses_locks_for_it() {
    let subject = small_cache("8mb", None);
    let used = || {
        subject
            .server
            .ask("INFO memory")
            .unwrap()
            .split("used_memory:")
            .nth(1)
            .unwrap()
            .lines()
            .next()
            .unwrap()
            .trim()
            .parse::<i64>()
            .unwrap()
    };
    let granted = fill_with_locks(|batch| subject.run(batch).unwrap(), named(200));
    subject.command(&["FLUSHALL"]);
    let with_copies = used();
    subject.command(&["FUNCTION", "FLUSH", "SYNC"]);
    assert_eq!(granted < 10_000, with_copies - used() > 1 << 20, "{granted} locks");
}

#[test]
fn jobs_get_half_of_the_budget_by_their_size_and_crowd_out_no_locks() {
    for (is_counted, len, jobs, locks) in
        [(true, 8, 1_491, 3_036), (true, 200, 911, 3_036), (false, 200, 911, 10_000)]
    {
        let subject = small_cache("8mb", Some(is_counted));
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
    fill(&subject, 8, |name| vec![acquire(name)]);
    let last = subject.take("job");
    for _ in 0..2 {
        subject.server.step_clock(7_000).unwrap();
        library::call(&subject.server, "lh_join", &["another@0", "look"]).unwrap();
    }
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

#[test]
#[ignore = "trial: make trials"]
fn an_upgrade_with_a_quarter_of_a_million_copies_loses_no_vote_and_no_start() {
    let server =
        Server::start(ServerOptions { own_clock: true, ..ServerOptions::default().cache() }).unwrap();
    server.set_clock_rate(-1_000_000).unwrap();
    let subject = voting_with(server, library::released(15).text);
    let start = |name: &str| operation(name, Action::RecordStart { period_ms: 60_000 });
    fill(&subject, 50, |name| vec![acquire(name), start(name)]);
    fill(&subject, 150, |name| vec![acquire(name)]);
    // A quarter of this is less than the copies take.
    subject.command(&["CONFIG", "SET", "maxmemory", "200mb"]);
    assert_eq!(upgrade(&subject.server, LIBRARY).last().unwrap(), "*3");
    subject.command(&["FLUSHALL"]);
    assert_eq!(
        (subject.join(&JoinRequest::Look).library_version, subject.quarantine()),
        (LIBRARY_VERSION, None)
    );
    fill(&subject, 150, |name| vec![validate(name)]);
    for thousand in 0..50 {
        let batch: Vec<_> = (0..1_000).map(|number| last_start(&format!("n{thousand}.{number}"))).collect();
        let Ok(BatchReply::Done { replies, .. }) = subject.run(&batch) else { panic!("nothing ran") };
        assert!(replies.iter().all(|reply| *reply == Reply::Held { left_ms: 60_000 }));
    }
    // The starts remain, and leave the locks their half.
    subject.server.step_clock(7_000).unwrap();
    subject.take("next");
}
