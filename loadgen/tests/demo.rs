//! `loadgen demo`, the first command that a new user runs.
//!
//! This is a test program of its own, so that it runs alone. Without optimisation, the demo's 40
//! nodes need most of a processor. With less, requests pile up, and the table no longer compares the locks.
#![allow(clippy::unwrap_used, reason = "these are tests, helpers included")]

use std::fs;
use std::path::Path;
use std::process::Stdio;

/// Runs `loadgen` with these arguments, and a path as the last one. It must succeed. Returns what it printed.
fn loadgen(args: &str, path: &Path) -> String {
    let mut command = leasehold_test_servers::isolated(env!("CARGO_BIN_EXE_loadgen"));
    command.args(args.split_whitespace()).arg(path).stdin(Stdio::null());
    let output = command.output().unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert_eq!(output.status.code(), Some(0), "{args}: {stdout}{stderr}");
    stdout.trim().to_owned()
}

/// The cells in the first row with this name, one for each lock.
fn row<const LOCKS: usize>(table: &str, name: &str) -> [String; LOCKS] {
    let is_it = |line: &&str| line.starts_with('|') && line.contains(name);
    let row = table.lines().find(is_it).unwrap_or_else(|| panic!("no {name} in {table}"));
    let cells = row.trim_matches('|').split('|').skip(1).map(|cell| cell.trim().to_owned());
    cells.collect::<Vec<_>>().try_into().unwrap_or_else(|_| panic!("not {LOCKS} locks in {table}"))
}

#[test]
#[ignore = "trial: make trials"]
fn paused_holders_book_twice_with_the_plain_lock_and_never_with_leasehold() {
    let results = tempfile::tempdir().unwrap();
    let stdout = loadgen("demo --quiet --duration 10s --out", results.path());
    let [bare, plain, ours] = row(&stdout, "payments booked twice");
    assert!(plain.parse::<u32>().unwrap() > 0, "{stdout}");
    assert_eq!(ours, "0 (token check)");
    assert_eq!(row::<3>(&stdout, "double acquisitions")[1..], ["0", "0"], "only a bare DEL causes them");
    assert_eq!(row(&stdout, "what that cost"), [cost(&bare), cost(&plain), "0.00".to_owned()]);
    for cell in row::<2>(&stdout, "met a holder") {
        assert!(cell.ends_with(" %") && cell != "0 %", "somebody waits with either lock: {stdout}");
    }
    let [plain, ours] = row(&stdout, "retries per grant").map(|cell| cell.parse::<f64>().unwrap());
    assert!(plain > ours, "polling asks more often than a queue: {stdout}");
    assert_ne!(row(&stdout, "p99 of an acquisition"), ["-", "-"]);
    let (said, path) = stdout.rsplit_once('\n').unwrap();
    assert!(said.lines().all(|line| line.chars().count() <= 80), "{stdout}");
    let folders: Vec<_> = fs::read_dir(results.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
    let [folder] = &folders[..] else { panic!("one folder, and nothing left beside it: {folders:?}") };
    assert!(path.ends_with(&folder.join("demo.html").display().to_string()), "{stdout}");
    let page = fs::read_to_string(folder.join("demo.html")).unwrap();
    assert!(page.contains("payments booked twice") && page.contains("p99 of a perfect queue"));
    assert!(!page.contains("INVALID") && !page.contains(r#"class="banner""#), "on any machine");
    // The folder stands for its first act.
    loadgen("compare", folder);
}

/// The cost at 50.00 for each payment.
fn cost(payments: &str) -> String {
    let whole = payments.parse::<u32>().unwrap() * 50;
    let thousands = whole / 1_000;
    if thousands > 0 { format!("{thousands},{:03}.00", whole % 1_000) } else { format!("{whole}.00") }
}
