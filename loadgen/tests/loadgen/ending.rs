//! However a run ends early, none of its processes remains, and its results so far are written.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, ChildStderr, Stdio};

use crate::processes::assert_ended;
use crate::{PAUSES, command};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

/// A run of one minute, whose nodes are paused most of the time.
const LONG: &str =
    "run --lock setnx --nodes 6 --rate 50 --hold 20ms --wait 200ms --warm-up 100ms --duration 60s";

struct Running {
    child: Child,
    stderr: BufReader<ChildStderr>,
    results: TempDir,
    descendants: Vec<u32>,
}

impl Running {
    fn start() -> Self {
        let running = Self::of(&format!("{LONG} {PAUSES}"));
        assert!(running.descendants.len() >= 7, "three servers, four workers: {:?}", running.descendants);
        running
    }

    /// Starts a run, and returns when it shows its first figures.
    fn of(arguments: &str) -> Self {
        let results = tempfile::tempdir().unwrap();
        let mut command = command(arguments);
        let mut child = command
            .arg("--out")
            .arg(results.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let stderr = BufReader::new(child.stderr.take().unwrap());
        let mut running = Self { child, stderr, results, descendants: Vec::new() };
        running.await_line("s left |");
        running.descendants = descendants(running.child.id());
        running
    }

    fn await_line(&mut self, part: &str) {
        let mut line = String::new();
        while !line.contains(part) {
            line.clear();
            assert!(self.stderr.read_line(&mut line).unwrap() > 0, "it ended before it said {part:?}");
        }
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    fn json(&self) -> serde_json::Value {
        let folder = fs::read_dir(self.results.path()).unwrap().next().unwrap().unwrap().path();
        serde_json::from_slice(&fs::read(folder.join("run.json")).unwrap()).unwrap()
    }
}

#[test]
#[ignore = "trial: make trials"]
fn an_interrupt_ends_everything_and_leaves_an_incomplete_run() {
    let _machine = crate::machine();
    let mut running = Running::start();
    running.signal(Signal::INT);
    running.await_line("interrupted");
    let status = running.child.wait().unwrap();
    // Incomplete, or not safe: this lock has two holders as soon as one is paused.
    assert!(matches!(status.code(), Some(3 | 4)), "{status}");
    assert_ended(&running.descendants);
    let run = running.json();
    assert_eq!(run["complete"], false);
    assert!(crate::count(&run["granted"]) > 0);
}

#[test]
#[ignore = "trial: make trials"]
fn an_interrupt_releases_the_leases_that_nodes_keep() {
    let _machine = crate::machine();
    let mut running = Running::of("run --nodes 4 --kept 10 --rate 20 --ttl 20s --warm-up 0s --duration 10m");
    running.signal(Signal::INT);
    running.child.wait().unwrap();
    let run = running.json();
    assert_eq!((crate::count(&run["kept"]), crate::count(&run["leases_lost"]["count"])), (40, 0));
}

#[test]
#[ignore = "trial: make trials"]
fn leases_that_outlast_an_interrupt_are_measured_with_the_latency() {
    let _machine = crate::machine();
    let load = "--nodes 4 --rate 100 --keys 1000000 --hold 5s --ttl 20s --warm-up 0s --duration 60s";
    let mut running = Running::of(&format!("run --lock setnx --latency 40ms {load}"));
    running.signal(Signal::INT);
    running.child.wait().unwrap();
    let run = running.json();
    let releases = &run["latency_us"]["release"];
    assert_eq!(releases["count"], run["granted"]);
    assert!(releases["p50"].as_f64().unwrap() >= 40_000.0, "{releases}");
}

#[test]
#[ignore = "trial: make trials"]
fn even_a_kill_leaves_no_process() {
    let _machine = crate::machine();
    let mut running = Running::start();
    running.signal(Signal::KILL);
    running.child.wait().unwrap();
    assert_ended(&running.descendants);
    assert_eq!(fs::read_dir(running.results.path()).unwrap().count(), 0, "nothing half-written");
}

fn descendants(pid: u32) -> Vec<u32> {
    let mut found = Vec::new();
    let mut parents = vec![pid];
    while let Some(parent) = parents.pop() {
        let tasks = fs::read_dir(format!("/proc/{parent}/task")).into_iter().flatten().flatten();
        for task in tasks {
            let children = fs::read_to_string(task.path().join("children")).unwrap_or_default();
            let children: Vec<u32> = children.split_whitespace().filter_map(|pid| pid.parse().ok()).collect();
            parents.extend(&children);
            found.extend(children);
        }
    }
    found
}
