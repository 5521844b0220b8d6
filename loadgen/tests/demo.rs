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

#[test]
#[ignore = "trial: make trials"]
fn each_act_shows_its_reason_and_one_screen_has_gains_and_prices() {
    let results = tempfile::tempdir().unwrap();
    let stdout = loadgen("demo --quiet --duration 10s --out", results.path());
    let (said, path) = stdout.rsplit_once('\n').unwrap();
    assert!(said.lines().all(|line| line.chars().count() <= 80) && !said.contains("DEL"), "{stdout}");
    let (crash, rest) = said.split_once("2. A holder pauses").unwrap();
    let (pauses, rest) = rest.split_once("3. A name is busy").unwrap();
    let (busy, end) = rest.split_once("| one run of each lock").unwrap();

    let [plain, ours] = row(crash, "double acquisitions");
    assert!(plain.parse::<u32>().unwrap() > 0 && ours == "0", "{stdout}");
    let [plain, ours] =
        row(end, "requests granted").map(|cell| cell.trim_end_matches(" %").parse::<f64>().unwrap());
    assert!(
        (55.0..80.0).contains(&plain) && ours >= 99.0,
        "the server is down for 30 % of the time: {stdout}"
    );

    let [plain, ours] = row(pauses, "payments booked twice");
    assert!(plain.parse::<u32>().unwrap() > 0, "{stdout}");
    assert_eq!(ours, "0 (token check)");
    assert_eq!(row(pauses, "double acquisitions"), ["0", "0"], "the paused holder's lease has expired");
    assert_eq!(row(pauses, "what that cost"), [cost(&plain), "0.00".to_owned()]);

    for cell in row(busy, "met a holder") {
        assert!(cell.ends_with(" %") && cell != "0 %", "somebody waits with either lock: {stdout}");
    }
    let [plain, ours] = row(busy, "retries per grant").map(|cell| cell.parse::<f64>().unwrap());
    assert!(plain > ours, "polling asks more often than a queue: {stdout}");
    assert_ne!(row(busy, "p99 of an acquisition"), ["-", "-"]);

    let (gains, prices) = end.split_once("What you pay").unwrap();
    assert_eq!(row(gains, "double acquisitions"), row(crash, "double acquisitions"));
    assert_eq!(row(gains, "payments booked twice"), row(pauses, "payments booked twice"));
    assert_eq!(row(prices, "servers to run"), ["1", "3"]);
    assert!(end.lines().count() < 23, "the path and the prompt need two more: {end}");

    let folders: Vec<_> = fs::read_dir(results.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
    let [folder] = &folders[..] else { panic!("one folder, and nothing left beside it: {folders:?}") };
    assert!(path.ends_with(&folder.join("demo.html").display().to_string()), "{stdout}");
    check_page(&fs::read_to_string(folder.join("demo.html")).unwrap());
    // The folder stands for the pauses, even if the demo was interrupted before it wrote its page.
    assert!(loadgen("compare", folder).contains("stale writes accepted"));
    fs::remove_file(folder.join("demo.html")).unwrap();
    assert!(loadgen("compare", folder).contains("| 1 run each"));
    assert!(loadgen("compare", &folder.join("server-crash")).contains("plain Redis was NOT safe"));
}

#[test]
#[ignore = "trial: make trials"]
fn a_trace_is_played_in_three_acts_and_the_table_says_what_it_cannot_show() {
    let here = tempfile::tempdir().unwrap();
    let (log, results) = (here.path().join("log.csv"), here.path().join("results"));
    let rows = (0..200).map(|row| format!("{},name-{},5\n", row * 20, row % 7));
    fs::write(&log, "time_ms,name,hold_ms\n".to_owned() + &rows.collect::<String>()).unwrap();
    let stdout =
        loadgen(&format!("demo --quiet --nodes 4 --ttl 1s --trace {} --out", log.display()), &results);
    let (said, page) = stdout.rsplit_once('\n').unwrap();
    assert!(said.lines().all(|line| line.chars().count() <= 80), "{stdout}");
    let (gains, unknown) =
        said.split_once("\nload: ").unwrap().1.split_once("What this load cannot show").unwrap();
    let [plain, ours] = row(gains, "server lost: requests granted")
        .map(|cell| cell.trim_end_matches(" %").parse::<f64>().unwrap());
    assert!(plain < 80.0 && ours > plain, "{stdout}");
    assert_eq!(row(unknown, "double acquisitions"), ["not shown"; 2]);
    assert_eq!(row(unknown, "p99"), ["too few"; 2]);
    let (folder, page) = (Path::new(page).parent().unwrap(), fs::read_to_string(page).unwrap());
    assert!(page.contains("cannot show a double acquisition") && !page.contains("name-3"));
    for act in ["server-crash", ".", "calm"] {
        assert!(loadgen("compare", &folder.join(act)).contains("| 1 run each"), "{act}");
    }
}

/// The page begins with the last table, and each act has one chart in which the locks differ.
fn check_page(page: &str) {
    assert!(
        page.split_once("<h2>").unwrap().0.contains("What you pay")
            && page.contains("p99 of a perfect queue")
    );
    assert!(!page.contains("INVALID") && !page.contains(r#"class="banner""#), "on any machine");
    let data = page.split_once(r#"type="application/json">"#).unwrap().1.split_once("</script>").unwrap().0;
    let charts: BTreeMap<String, Value> = serde_json::from_str(data).unwrap();
    assert_eq!((charts.len(), page.matches(r#"<div class="chart""#).count()), (3, 3));
    for chart in charts.values() {
        let [plain, ours] = [0, 1].map(|at| &chart["series"][at]);
        let is_of = |line: &Value, lock| line["name"].as_str().unwrap().starts_with(lock);
        assert!(
            is_of(plain, "plain Redis") && is_of(ours, "leasehold") && plain["values"] != ours["values"],
            "{chart}"
        );
    }
}

/// The cost at 50.00 for each payment.
fn cost(payments: &str) -> String {
    let whole = payments.parse::<u32>().unwrap() * 50;
    let thousands = whole / 1_000;
    if thousands > 0 { format!("{thousands},{:03}.00", whole % 1_000) } else { format!("{whole}.00") }
}
