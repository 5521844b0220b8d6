//! The demo's claims follow from what it counted.

use std::path::Path;
use std::time::Duration;

use loadgen_engine::checker::{Checker, Machines};
use loadgen_record::{Count, Latency, Run, Server, read_run};

use super::acts::{ACTS, crashes};
use super::balance::balance;
use super::{Runs, own};

/// Runs in which plain Redis has these violations, and both locks have these median and slowest waits.
fn runs(violations: u64, waits_ms: [[f64; 2]; 2]) -> Runs {
    let like =
        read_run(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../verify/released/e3ac7e3/data/run")).unwrap();
    [(violations, 1, waits_ms[0]), (0, 3, waits_ms[1])].map(|(violations, servers, [p50_ms, p99_ms])| {
        let mut run = Run {
            valid: true,
            invalid_because: Vec::new(),
            attempted: 1_000,
            granted: 1_000,
            ..like.clone()
        };
        run.safety = Checker::new(Machines::ONE).finish().safety;
        run.safety.exposure = Count::new(100, 1_000);
        run.safety.exclusion_violations = Count::new(violations, 1_000);
        run.safety.done_twice = Some(Count::new(violations, 1_000));
        run.latency_us.acquire =
            Latency { p50: Some(p50_ms * 1e3), p99: Some(p99_ms * 1e3), ..Latency::default() };
        run.servers = Some(vec![Server::default(); servers]);
        (run.usage.server_cpu_s, run.usage.busiest_server_cpu_s) = (Some(0.9), Some(0.3));
        run
    })
}

/// The heading above the row whose name has these words, and its cells.
fn found(runs: &Runs, words: &str) -> String {
    found_for(false, runs, words)
}

fn found_for(is_own: bool, runs: &Runs, words: &str) -> String {
    let rows = balance(runs, runs, runs, is_own).rows;
    let at = rows.iter().position(|row| row[0].contains(words)).unwrap();
    let heading = rows[..at].iter().rfind(|row| row[1].is_empty()).unwrap();
    format!("{}: {}, {}", heading[0], rows[at][1], rows[at][2])
}

#[test]
fn the_figures_decide_what_is_a_gain_and_what_is_a_price() {
    let usual = runs(9, [[0.3, 90.0], [0.6, 40.0]]);
    for (row, expected) in [
        ("double acquisitions", "What you gain: 9, 0"),
        ("booked twice", "What you gain: 9, 0"),
        ("p99", "What you gain: 90 ms, 40 ms"),
        ("median", "What you pay: 300 us, 600 us"),
        ("processor time", "What you pay: 0.30 s, 0.90 s"),
        ("requests granted", "No difference shown: 100 %, 100 %"),
    ] {
        assert_eq!(found(&usual, row), expected);
    }
    let mut other = runs(0, [[0.3, 90.0], [0.31, 200.0]]);
    other[0].usage.busiest_server_cpu_s = None;
    other[1].safety.exclusion_violations = Count::new(1, 1_000);
    for (row, expected) in [
        ("double acquisitions", "What you pay: 0, 1"),
        ("p99", "What you pay: 90 ms, 200 ms"),
        ("median", "No difference shown: 300 us, 310 us"),
        ("processor time", "No difference shown: unknown, 0.90 s"),
    ] {
        assert_eq!(found(&other, row), expected);
    }
}

#[test]
fn a_run_that_could_not_have_found_a_violation_has_no_zero() {
    let mut runs = runs(9, [[1.0, 1.0]; 2]);
    assert!((ACTS[0].conclusion)(&runs).starts_with("Plain Redis had 9 double acquisitions"));
    runs[1].faults_off_plan = Some("a restart took 2.1 s. Use --hold 5s".to_owned());
    for row in ["double acquisitions", "booked twice"] {
        assert_eq!(found(&runs, row), "No difference shown: 9, not shown");
    }
    let said = (ACTS[0].conclusion)(&runs);
    assert!(
        said.contains("whether leasehold is safe: a restart took 2.1 s. Repeat") && !said.contains("--hold"),
        "{said}"
    );
}

#[test]
fn containers_keep_the_long_holds_and_get_time_for_their_restart() {
    let [of_processes, of_containers] =
        [false, true].map(|are_slow| crashes(Duration::from_secs(3), are_slow));
    assert_eq!(of_processes.duration, Some(Duration::from_secs(2)));
    assert_eq!((of_containers.hold, of_containers.duration), (None, Some(Duration::from_secs(20))));
}

#[test]
fn an_own_load_that_exposes_neither_lock_says_so_in_place_of_two_zeros() {
    let (exposed, mut spared) = (runs(9, [[1.0, 1.0]; 2]), runs(0, [[1.0, 1.0]; 2]));
    for row in ["double acquisitions", "done twice"] {
        assert_eq!(found_for(true, &exposed, row), "What you gain: 9, 0");
        assert_eq!(found_for(true, &spared, row), "What this load cannot show: not shown, not shown");
    }
    assert_eq!([&exposed, &spared].map(|runs| own::notes(runs, runs, runs).len()), [0, 2]);
    let mut one_sided = exposed.clone();
    one_sided[1].faults_off_plan = Some("a restart took 2 s".to_owned());
    assert!(own::notes(&one_sided, &exposed, &exposed)[0].contains("whether leasehold prevents a double"));
    spared[0].faults_off_plan = Some("no lease was held across a restart. Use --hold 1s".to_owned());
    assert_eq!(
        own::notes(&spared, &exposed, &exposed),
        ["These runs cannot show a double acquisition after a crash: no lease was held across a restart."]
    );
}

#[test]
fn refusals_that_a_busy_machine_may_explain_are_no_price() {
    let mut runs = runs(9, [[1.0, 1.0]; 2]);
    (runs[1].granted, runs[1].bounds.min_granted, runs[1].parameters.hold_us) = (950, 0.99, 1);
    assert_eq!(found_for(true, &runs, "calm: requests"), "What you pay: 100 %, 95.00 %");
    runs[1].usage.others_share = Some(0.9);
    for row in ["calm: requests", "p99"] {
        assert!(found_for(true, &runs, row).starts_with("The busy machine may explain"), "{row}");
    }
}
