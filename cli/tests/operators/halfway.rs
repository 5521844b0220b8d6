//! What callers and operators meet in the middle of a move.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::Stdio;
use std::time::Duration;

use leasehold_test_servers::{
    ClusterShape, Process, RedisCluster, Server, ServerOptions, isolated, wait_until,
};

use crate::lists::run;

const SPREAD: &str = "members spread --sets 1 --max-ttl 2";

fn start(words: &str, urls: &str) -> Process {
    let mut command = isolated(env!("CARGO_BIN_EXE_leasehold"));
    command
        .args(words.split(' '))
        .env("LEASEHOLD_ENDPOINTS", urls)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    Process::start(command).unwrap()
}

/// Whether the process succeeds, and what it logs.
fn finish(mut process: Process) -> (bool, String) {
    let mut told = String::new();
    process.take_stderr().unwrap().read_to_string(&mut told).unwrap();
    (process.wait_within(Duration::from_secs(60)).unwrap().unwrap().success(), told)
}

/// A cluster whose set has been left, and a spread that waits for the last node, a paused replica.
fn held_open() -> (RedisCluster, Process) {
    let shape =
        ClusterShape { primaries: 3, has_replicas: true, spares: 0, node_timeout: Duration::from_secs(120) };
    let cluster = RedisCluster::start(shape, &ServerOptions::default()).unwrap();
    assert!(run("members new --max-ttl 1", &cluster.url()).0);
    cluster.nodes()[5].pause().unwrap();
    let spread = start(SPREAD, &cluster.url());
    let has_accepted =
        |(node, tag): (&Server, u32)| node.says(&format!("GET lh:{{{tag}}}:member"), "started=0");
    wait_until("all have accepted", || cluster.nodes().iter().zip([41_402, 5_405, 39_296]).all(has_accepted))
        .unwrap();
    (cluster, spread)
}

#[test]
fn a_job_and_an_election_wait_for_the_end_of_a_move() {
    let (cluster, spread) = held_open();
    let mut callers = ["run job --wait 5m -- echo ran", "elect relay -- echo ran"]
        .map(|words| start(words, &cluster.url()));
    let mut logs = callers.each_mut().map(|caller| BufReader::new(caller.take_stderr().unwrap()).lines());
    for log in &mut logs {
        let line = log.next().unwrap().unwrap();
        assert!(line.contains("waiting for lease") && line.contains("has not ended"), "{line}");
    }
    cluster.nodes()[5].resume().unwrap();
    assert!(finish(spread).0);
    for caller in &mut callers {
        assert_eq!(BufReader::new(caller.take_stdout().unwrap()).lines().next().unwrap().unwrap(), "ran");
    }
}

#[test]
fn a_failure_says_that_grants_have_stopped_and_the_same_command_ends_that() {
    let (cluster, spread) = held_open();
    cluster.nodes()[1].pause().unwrap();
    cluster.nodes()[5].resume().unwrap();
    let (has_succeeded, told) = finish(spread);
    assert!(
        !has_succeeded && told.contains("grants may have stopped") && told.contains("run this command again"),
        "{told}"
    );
    let (has_succeeded, told) = run(SPREAD, &cluster.url());
    assert!(!has_succeeded && told.contains("has changed nothing"), "{told}");

    cluster.nodes()[1].resume().unwrap();
    let (has_succeeded, told) = run(SPREAD, &cluster.url());
    assert!(has_succeeded, "{told}");
}

#[test]
fn a_command_that_is_overtaken_after_its_start_fails() {
    let server = Server::start(ServerOptions::default().setting("save", "3600 1")).unwrap();
    assert!(run("members new --max-ttl 1", &server.url()).0);
    server.ask("CONFIG SET rdb-key-save-delay 3000000").unwrap();
    let first = start("members move --max-ttl 2", &server.url());
    wait_until("its set has started", || server.says("GET lh:member", "started=1 ttl=2000")).unwrap();
    first.pause().unwrap();
    server.ask("CONFIG SET rdb-key-save-delay 0").unwrap();
    assert!(run("members move --max-ttl 3", &server.url()).0);
    first.resume().unwrap();
    let (has_succeeded, told) = finish(first);
    assert!(!has_succeeded && told.contains("Another command has replaced the set"), "{told}");
}
