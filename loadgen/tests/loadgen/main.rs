//! Tests the built program `loadgen` and its results.
//!
//! `make test` has one real run for each subcommand, and for each lock on Redis. All other runs are marked for `make trials`.
#![allow(clippy::unwrap_used, reason = "these are tests, helpers included")]

mod containers;
#[cfg(target_os = "linux")]
mod ending;
mod endpoints;
mod failovers;
mod faults;
mod help;
mod limits;
mod locks;
mod metrics;
mod modules;
#[cfg(target_os = "linux")]
mod processes;
#[cfg(target_os = "linux")]
mod programs;
mod released;
mod runs;
mod servers;
mod shards;
mod simulation;
mod usage;

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde_json::Value;
use tempfile::TempDir;

/// Pauses half of the nodes for a second, repeatedly.
const PAUSES: &str = "--scenario tests/loadgen/pauses.toml";

/// Runs `loadgen` with these arguments, which are separated by spaces.
fn loadgen(args: &str) -> Output {
    command(args).output().unwrap()
}

/// Like `loadgen`, but does not start the command yet.
fn command(args: &str) -> Command {
    let mut command = leasehold_test_servers::isolated(env!("CARGO_BIN_EXE_loadgen"));
    command.args(args.split_whitespace()).stdin(Stdio::null());
    // A log that panics would otherwise keep its thread busy with backtraces.
    command.env("RUST_BACKTRACE", "0");
    command
}

/// Waits until at most one other test drives a load. More of them would disturb each other on two cores.
/// Under nextest, each test is a process, and the group `load` does this.
fn machine() -> MutexGuard<'static, ()> {
    static CORES: [Mutex<()>; 2] = [const { Mutex::new(()) }; 2];
    static TURNS: AtomicUsize = AtomicUsize::new(0);
    let turn = TURNS.fetch_add(1, Ordering::Relaxed);
    CORES[turn % CORES.len()].lock().unwrap_or_else(PoisonError::into_inner)
}

/// A short run and its results.
struct Run {
    json: Value,
    code: i32,
    stderr: String,
    results: TempDir,
}

impl Run {
    /// Runs `loadgen run` with these arguments.
    fn of(args: &str) -> Self {
        Self::with(&mut command(&format!("run {args}")))
    }

    /// Runs a command `loadgen run`.
    fn with(command: &mut Command) -> Self {
        let _machine = machine();
        let results = tempfile::tempdir().unwrap();
        let output = command.args(["--json", "--out"]).arg(results.path()).output().unwrap();
        let (code, stderr) = (output.status.code().unwrap(), text(&output.stderr));
        let json = serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {stderr}"));
        Self { json, code, stderr, results }
    }

    /// A count under `safety`.
    fn seen(&self, field: &str) -> u64 {
        count(&self.json["safety"][field]["count"])
    }

    /// The only folder that the run created.
    fn folder(&self) -> PathBuf {
        only_folder(self.results.path())
    }

    /// Checks that the run went as planned. A busy machine may disturb it, but nothing else may.
    #[track_caller]
    fn assert_complete(&self) {
        assert!(matches!(self.code, 0 | 2 | 3 | 4), "exit {}: {}", self.code, self.stderr);
        assert_eq!(self.json["complete"], true);
        for reason in self.json["invalid_because"].as_array().unwrap() {
            let of_the_machine = ["acquisitions were sent late", "only ", "other processes used"];
            assert!(
                of_the_machine.iter().any(|known| reason.as_str().unwrap().starts_with(known)),
                "{reason}"
            );
        }
        assert!(count(&self.json["granted"]) > 0);
    }

    #[track_caller]
    fn assert_safe(&self) {
        for violation in [
            "exclusion_violations",
            "stale_writes_accepted",
            "token_regressions",
            "token_duplicates",
            "foreign_releases",
        ] {
            assert_eq!(self.seen(violation), 0, "{violation}");
        }
    }
}

/// An integer from `run.json`.
fn count(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("no count: {value}"))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

/// A summary with each line break as a space.
fn unwrapped(bytes: &[u8]) -> String {
    text(bytes).split_whitespace().collect::<Vec<_>>().join(" ")
}

fn only_folder(results: &std::path::Path) -> PathBuf {
    let mut folders = std::fs::read_dir(results).unwrap().map(|entry| entry.unwrap().path());
    let folder = folders.next().unwrap();
    assert_eq!(folders.next(), None, "one folder, and nothing left beside it");
    folder
}

/// Declares these servers new, so that they vote at once.
fn declare_new(servers: &leasehold_test_servers::RedisServers) {
    let timeout = std::time::Duration::from_secs(10);
    let builder = leasehold::Client::builder().endpoints(servers.urls()).connect_timeout(timeout);
    tokio::runtime::Runtime::new().unwrap().block_on(leasehold::admin::declare_new(builder)).unwrap();
}

/// Gives these servers a set, which is in quarantine for 31 s.
fn create_set(servers: &leasehold_test_servers::RedisServers) {
    let timeout = std::time::Duration::from_secs(10);
    let builder = leasehold::Client::builder().endpoints(servers.urls()).connect_timeout(timeout);
    tokio::runtime::Runtime::new().unwrap().block_on(leasehold::admin::create_set(&builder)).unwrap();
}
