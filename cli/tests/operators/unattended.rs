//! Restarts while no client is connected: what the shipped hooks do, and what is said of jobs that will be skipped.

use std::process::Command;
use std::time::{Duration, Instant};

use leasehold_test_servers::{Data, Fsync, Persistence, RedisServers, ServerOptions, isolated};

use crate::support::{Shell, Told as _};

const DROP_IN: &str = include_str!("../../../deploy/redis-catch-up.conf");
const DAILY: &str = "run payout --min-interval 1d --ttl 2s --wait 1m -- true";
const OFTEN: &str = "run poll --min-interval 1s --on-unknown run --ttl 2s --wait 1m -- true";

/// The drop-in's command, which must be allowed to fail.
fn after_start(urls: &str) -> Command {
    let line = DROP_IN.lines().find_map(|line| line.strip_prefix("ExecStartPost=-+")).unwrap();
    let mut words =
        line.split(' ').map(|word| word.replace("/usr/local/bin/leasehold", env!("CARGO_BIN_EXE_leasehold")));
    let mut command = isolated(words.next().unwrap());
    command.args(words).env("LEASEHOLD_ENDPOINTS", urls);
    command
}

fn started(made: &str) -> (RedisServers, String, Shell) {
    let persistence = Persistence::AppendOnly(Fsync::Never);
    let servers =
        RedisServers::start_with(ServerOptions { persistence, ..ServerOptions::default() }).unwrap();
    let urls = servers.urls().join(",");
    let shell = Shell::new(&urls);
    shell.ok(&format!("members new {made}"));
    shell.ok(DAILY);
    (servers, urls, shell)
}

#[test]
fn with_the_drop_in_a_patch_night_needs_no_quarantine_and_skips_no_job() {
    let (mut servers, urls, shell) = started("");
    for (index, data) in [Data::Keep, Data::Discard, Data::Keep].into_iter().enumerate() {
        servers.server(index).restart(data).unwrap();
        let begun = Instant::now();
        let output = after_start(&urls).output().unwrap();
        assert!(output.status.success() && begun.elapsed() < Duration::from_secs(25), "{output:?}");
    }
    shell.ok("doctor").lacks("skipped");
    shell.ok("status payout").lacks("skipped");
    shell.exits(121, DAILY);
    shell.ok("run first --min-interval 1d -- true");
}

#[test]
fn servers_that_boot_together_find_each_other_through_their_drop_ins() {
    let (mut servers, urls, shell) = started("--max-ttl 2");
    (0..3).for_each(|index| servers.server(index).kill().unwrap());
    let hooks = [0, 1, 2].map(|index| {
        servers.server(index).restart(Data::Keep).unwrap();
        let mut hook = after_start(&urls);
        std::thread::spawn(move || hook.output().unwrap())
    });
    for output in hooks.map(|hook| hook.join().unwrap()) {
        assert!(output.status.success(), "{output:?}");
    }
    shell.ok("members show").has("3 of 3 members vote");
}

#[test]
#[ignore = "slow: make trials"]
fn the_drop_in_returns_after_a_minute_while_the_other_servers_hang() {
    let (servers, urls, _) = started("");
    servers.servers()[1..].iter().for_each(|server| server.pause().unwrap());
    let begun = Instant::now();
    assert!(!after_start(&urls).output().unwrap().status.success());
    assert!((55..75).contains(&begun.elapsed().as_secs()), "{:?}", begun.elapsed());
}

#[test]
fn a_job_that_will_be_skipped_is_named_beforehand_with_the_end_of_that() {
    let (mut servers, _, shell) = started("--max-ttl 2");
    shell.ok(OFTEN);
    (0..2).for_each(|index| servers.server(index).kill().unwrap());
    (0..2).for_each(|index| servers.server(index).restart(Data::Keep).unwrap());
    let told = shell
        .ok("doctor --wait")
        .has("a scheduled job is skipped until its --min-interval has passed since 20");
    told.has("\"payout\" until 20").has("\"poll\" until its --min-interval");
    shell.ok("status payout").has("skipped      until 20");
    shell.ok("status first").has("if this is a scheduled job: until its --min-interval");
    shell.exits(122, "run first --min-interval 1d -- true");

    let shown: serde_json::Value = serde_json::from_str(&shell.ok("status payout --json")).unwrap();
    let time = |name: &str| {
        shown["leases"][0]["skipped"][name].as_str().unwrap().parse::<jiff::Timestamp>().unwrap()
    };
    let from = time("interval_counts_from");
    assert!((86_399..=86_401).contains(&time("until").duration_since(from).as_secs()), "{shown}");
    assert!(jiff::Timestamp::now().duration_since(from).as_secs().abs() < 60, "{shown}");

    // A job that has started since is not due before the doubt has ended.
    shell.ok(OFTEN);
    shell.ok("status poll").lacks("skipped");
    shell.ok("doctor").has("\"payout\"").lacks("\"poll\"");
}
