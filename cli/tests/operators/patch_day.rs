//! What `doctor` and `members move` do for the records of scheduled jobs.

use leasehold_test_servers::{Data, Fsync, Persistence, RedisServers, Server, ServerOptions};

use crate::servers::forget_start;
use crate::{leasehold, text};

/// Runs a command that must succeed. Returns its output.
fn run(words: &str, urls: &str) -> String {
    let (status, told) = call(words, urls);
    assert_eq!(status, Some(0), "{words}: {told}");
    told
}

/// The exit status and the output of a call.
fn call(words: &str, urls: &str) -> (Option<i32>, String) {
    let output = leasehold(&Vec::from_iter(words.split(' ')), urls);
    (output.status.code(), text(&output))
}

fn assert_both_are_refused(urls: &str) {
    for job in [JOB, WITH_INTERVAL] {
        assert_eq!(call(job, urls), (Some(121), String::new()), "{job}");
    }
}

const JOB: &str = "run payout --min-interval 1d --ttl 2s --wait 1m -- echo ran";
const WITH_INTERVAL: &str = "run report --min-interval 1h --ttl 2s --wait 1m -- echo ran";

/// Three servers on which both jobs have run.
fn started(options: ServerOptions) -> (RedisServers, String) {
    let servers = RedisServers::start_with(options).unwrap();
    let urls = servers.urls().join(",");
    run("members new --max-ttl 2", &urls);
    assert_eq!([JOB, WITH_INTERVAL].map(|job| run(job, &urls)), ["ran\n"; 2]);
    (servers, urls)
}

fn left_ms(server: &Server, key: &str) -> i64 {
    server.ask(&format!("PTTL lh:{key}")).unwrap().trim().parse().unwrap()
}

#[test]
fn a_start_reaches_every_server_and_outlasts_restarts_without_persistence() {
    let (mut servers, urls) = started(ServerOptions::default());
    assert!(servers.servers().iter().all(|server| left_ms(server, "started:payout") > 0));
    let first_left_ms = left_ms(&servers.servers()[0], "started:payout");
    let copied = [0, 1, 2].map(|index| {
        servers.server(index).restart(Data::Discard).unwrap();
        run("doctor --wait", &urls);
        std::time::Instant::now()
    });
    assert_both_are_refused(&urls);
    let status = run("status payout", &urls);
    assert!(
        status.contains("with status 0")
            && ["in 1 day at", "in 23 h"].iter().any(|time| status.contains(time)),
        "{status}"
    );
    // Neither a copy nor a refused call begins the interval anew.
    let passed_ms = i64::try_from(copied[0].elapsed().as_millis()).unwrap();
    assert!(left_ms(&servers.servers()[0], "started:payout") <= first_left_ms - passed_ms);
}

#[test]
fn restarted_caches_copy_what_they_have_loaded_and_a_job_prints_no_warning() {
    let persistence = Persistence::AppendOnly(Fsync::Never);
    let (mut servers, urls) = started(ServerOptions { persistence, ..ServerOptions::default().cache() });
    for index in 0..3 {
        servers.server(index).restart(Data::Keep).unwrap();
    }
    assert!(run("doctor --wait", &urls).contains("may evict"));
    servers.servers().iter().for_each(|server| server.evict_all().unwrap());
    assert_both_are_refused(&urls);
}

#[test]
fn a_move_takes_the_records_along_even_those_that_were_evicted() {
    let ((old, from), new) = (started(ServerOptions::default().cache()), RedisServers::start().unwrap());
    old.servers().iter().for_each(|server| server.evict_all().unwrap());
    let to = new.urls().join(",");
    let told = run(&format!("members move --max-ttl 2 --to {to}"), &from);
    assert!(!told.contains("may be skipped"), "{told}");
    assert!(new.servers().iter().all(|server| left_ms(server, "started:payout") > 0));
    assert_both_are_refused(&to);
}

#[test]
fn a_user_who_may_not_scan_gets_advice_and_another_mends_a_missing_record() {
    let (servers, urls) = started(ServerOptions::default());
    let [first, ..] = servers.servers();
    first.ask("ACL SETUSER default -scan").unwrap();
    assert!(run("doctor", &urls).contains("nor its scheduled jobs carried over"));

    first.ask("ACL SETUSER default +scan").unwrap();
    forget_start(first, "payout");
    run("doctor", &urls);
    assert!(left_ms(first, "started:payout") > 0);
}

#[test]
fn a_job_whose_last_start_is_unknown_is_skipped_with_the_cause_its_end_and_the_ways_out() {
    let (servers, urls) = started(ServerOptions::default());
    for server in servers.servers() {
        server.ask("DEL lh:started:payout").unwrap();
        server.ask("FUNCTION FLUSH").unwrap();
    }
    for is_first in [true, false] {
        let skipped = leasehold(&Vec::from_iter(JOB.split(' ')), &urls);
        let told = text(&skipped);
        assert_eq!(skipped.status.code(), Some(122), "{told}");
        assert!(
            ["(it restarted", "lasts until 20", "its own line once with --on-unknown run"]
                .iter()
                .all(|part| told.contains(part)),
            "{told}"
        );
        assert_eq!(told.contains("*/10 * * * *"), is_first, "{told}");
    }
    let told = run(&JOB.replace(" -- ", " --on-unknown run -- "), &urls);
    assert!(
        told.starts_with("ran\n") && told.contains("may have started in this interval already"),
        "{told}"
    );
    assert_eq!(call(JOB, &urls), (Some(121), String::new()), "a late retry");
}

#[test]
fn machines_that_lose_the_race_with_nonblock_exit_with_121_but_not_beside_a_plain_holder() {
    let (_servers, urls) = started(ServerOptions::default());
    for job in 0..5 {
        let words = format!("run job-{job} --min-interval 1d --nonblock -- echo ran");
        let mut calls = std::thread::scope(|scope| {
            [(); 3].map(|()| scope.spawn(|| call(&words, &urls))).map(|call| call.join().unwrap())
        });
        calls.sort();
        assert_eq!(
            calls,
            [(0, "ran\n"), (121, ""), (121, "")].map(|(status, told)| (Some(status), told.to_owned()))
        );
    }
    let program = env!("CARGO_BIN_EXE_leasehold");
    let beside = format!("run other -- {program} run other --min-interval 1d --nonblock -- true");
    assert_eq!(leasehold(&Vec::from_iter(beside.split(' ')), &urls).status.code(), Some(122));
}
