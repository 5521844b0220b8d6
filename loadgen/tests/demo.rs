//! `loadgen demo`, the first command that a new user runs.
//!
//! This is a test program of its own, so that it runs alone. Without optimisation, the demo's 40
//! nodes need most of a processor. With less, requests pile up, and the table no longer compares the locks.
#![allow(clippy::unwrap_used, reason = "these are tests, helpers included")]

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;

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
fn row(table: &str, name: &str) -> [String; 2] {
    let is_it = |line: &&str| line.starts_with('|') && line.contains(name);
    let row = table.lines().find(is_it).unwrap_or_else(|| panic!("no {name} in {table}"));
    let cells = row.trim_matches('|').split('|').skip(1).map(|cell| cell.trim().to_owned());
    cells.collect::<Vec<_>>().try_into().unwrap_or_else(|_| panic!("not two locks in {table}"))
}

/// The part of the table below this heading.
fn section<'a>(table: &'a str, heading: &str) -> &'a str {
    let rest = table.split_once(heading).unwrap_or_else(|| panic!("no {heading} in {table}")).1;
    let is_heading = |(at, _): &(usize, &str)| rest[at + 3..].starts_with(char::is_uppercase);
    rest.match_indices("\n| ").find(is_heading).map_or(rest, |(at, _)| &rest[..at])
}

/// Each act is short, so a trace stands for any load. Its holds outlast a restart on a busy machine too.
#[test]
#[ignore = "trial: make trials"]
fn aimed_faults_answer_for_a_short_trace_and_the_page_opens_with_that_answer() {
    let here = tempfile::tempdir().unwrap();
    let (log, results) = (here.path().join("<b>log.csv"), here.path().join("results"));
    let rows =
        (0..40).map(|row| format!("{},name-{},{}\n", row * 25, row % 20, [900, 5][usize::from(row >= 2)]));
    fs::write(&log, "time_ms,name,hold_ms\n".to_owned() + &rows.collect::<String>()).unwrap();
    let stdout = loadgen(
        &format!("demo --quiet --nodes 8 --ttl 2s --wait 3s --trace {} --out", log.display()),
        &results,
    );
    let folders: Vec<_> = fs::read_dir(&results).unwrap().map(|entry| entry.unwrap().path()).collect();
    let [folder] = &folders[..] else { panic!("one folder, and nothing left beside it: {folders:?}") };
    let (said, answer) = stdout.split_once(&format!("{}\n\n", folder.join("demo.html").display())).unwrap();
    assert!(said.lines().chain(answer.lines()).all(|line| line.chars().count() <= 80), "{stdout}");
    assert!(said.split_once("1. A server").unwrap().0.contains("minutes"), "{stdout}");
    let openings: Vec<_> = answer
        .lines()
        .filter(|line| !line.starts_with(' '))
        .map(|line| line.split(':').next().unwrap())
        .collect();
    assert_eq!(openings, ["What you gain", "What you pay", "What you must do"], "{stdout}");

    let gains = section(said, "What you gain");
    let [plain, ours] = row(gains, "holder pauses");
    assert!(plain.parse::<u32>().unwrap() > 0 && ours.starts_with("0 (token"), "{stdout}");
    assert!(row(gains, "server stays down")[0].starts_with("no grants"), "{stdout}");
    assert_eq!(row(section(said, "What you pay"), "servers to run"), ["1", "3"]);
    assert_eq!(row(section(said, "Could not tell"), "p99"), ["-", "-"], "the trace has 40 rows");

    let page = fs::read_to_string(folder.join("demo.html")).unwrap();
    check_page(&page, answer);
    assert!(!page.contains("name-3") && !page.contains("<b>log") && page.contains("&lt;b&gt;log"));
    // The folder stands for the paused holders, even if the demo was interrupted before it wrote its page.
    fs::remove_file(folder.join("demo.html")).unwrap();
    assert!(loadgen("compare", folder).contains("stale writes accepted"));
    for (act, words) in [
        ("server-crash", "The faults were aimed at leases of the load"),
        ("patch-night", "With plain Redis, grants paused for"),
        ("paused-waiter", "With leasehold, grants paused for"),
        ("calm", "| 5 runs each"),
    ] {
        let comparison = loadgen("compare", &folder.join(act));
        assert!(comparison.contains(words), "{comparison}");
    }
}

/// The page begins with the terminal's answer, and each chart has a line for both locks.
fn check_page(page: &str, answer: &str) {
    let top = page.split_once("<table>").unwrap().0.replace("</b>", "");
    let answer = answer.replace("\n  ", " ");
    assert!(answer.lines().all(|sentence| top.contains(sentence)), "{answer}");
    assert!(["load", "machine", "network"].iter().all(|name| top.contains(&format!("<dt>{name}</dt>"))));
    assert!(page.contains("were aimed") && page.contains("no grants (server down), plain Redis"));
    assert!(!page.contains(r#"class="banner""#), "on any machine");
    let data = page.split_once(r#"type="application/json">"#).unwrap().1.split_once("</script>").unwrap().0;
    let charts: BTreeMap<String, Value> = serde_json::from_str(data).unwrap();
    assert_eq!((charts.len(), page.matches(r#"<div class="chart""#).count()), (3, 3));
    for chart in charts.values() {
        let names = || chart["series"].as_array().unwrap().iter().map(|line| line["name"].as_str().unwrap());
        assert!(
            ["plain Redis", "leasehold"].iter().all(|lock| names().any(|name| name.contains(lock))),
            "{chart}"
        );
    }
}
