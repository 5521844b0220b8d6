use loadgen_record::{Latency, Run};

use super::{run, sent_late};
use crate::{Axis, Sweep};

/// A run at this rate, with this p99 in microseconds.
fn at(lock: &str, rate_per_s: f64, p99_us: f64) -> Run {
    let mut run = Run { lock: lock.to_owned(), ..run() };
    run.parameters.rate_per_s = rate_per_s;
    run.latency_us.acquire.p99 = Some(p99_us);
    run
}

#[test]
fn each_lock_has_its_spread_and_disturbed_figures_are_marked() {
    let mut runs = [1_000.0, 900.0, 1_200.0, 50_000.0].map(|p99_us| at("quorum", 100.0, p99_us)).to_vec();
    runs.extend([at("quorum", 200.0, 1_000.0), at("setnx", 100.0, 500.0), at("setnx", 200.0, 700.0)]);
    // One lock refuses a tenth, and a busy machine has spoilt a run of each.
    runs[4].granted = runs[4].attempted * 9 / 10;
    for at in [3, 6] {
        (runs[at].valid, runs[at].invalid_because) = (false, vec!["other processes used 60 %".to_owned()]);
    }
    let sweep = Sweep::new(Axis::Rate, &runs);
    let table = &sweep.tables()[0];
    assert_eq!(table.rows[0], ["100/s", "1.000 (0.900 to 1.200)", "0.500 (0.500 to 0.500)"]);
    assert_eq!(table.rows[1], ["200/s", "not served", "0.700 (0.700 to 0.700)*"]);
    assert_eq!(sweep.gap(), None, "a busy machine only marks the times of a run that was served");
    let mut refusing = runs.clone();
    refusing[6].granted /= 2;
    assert!(
        Sweep::new(Axis::Rate, &refusing)
            .gap()
            .unwrap()
            .starts_with("SET NX + bare DEL at 200/s is undecided")
    );
    let chart = sweep.svg();
    assert!(chart.contains("✕ more than 1 % not granted") && !chart.contains("NaN"), "{chart}");
    assert_eq!(
        (chart.matches("<circle").count(), chart.matches(r##"r="4" fill="#ffffff""##).count()),
        (3, 1)
    );
    let ours = Sweep::new(Axis::Rate, &runs[..5]);
    assert!(chart.contains("○ may be off") && !ours.svg().contains("○") && ours.gap().is_none());
}

#[test]
fn a_long_p99_is_unaffected_by_a_short_delay() {
    let runs = [sent_late()];
    let sweep = Sweep::new(Axis::Rate, &runs);
    assert_eq!(sweep.tables()[0].rows[0][1], "1115.0 (1115.0 to 1115.0)");
    assert!(!sweep.svg().contains("○") && sweep.gap().is_none());
}

#[test]
fn a_run_with_too_few_samples_is_not_called_invalid() {
    let mut runs = [run()];
    runs[0].latency_us.acquire.p99 = None;
    let sweep = Sweep::new(Axis::Rate, &runs);
    assert!(sweep.gap().unwrap().starts_with("leasehold at 2000/s has too few acquisitions"));
    assert!(sweep.svg().contains("points are missing") && !sweep.svg().contains("NaN"));
}

#[test]
fn contention_has_a_line_for_each_polling_interval_and_for_the_perfect_queue() {
    let one = |skew: &str, poll_us: u64, p99_us: f64| {
        let mut run = at("setnx", 500.0, p99_us);
        (run.parameters.skew, run.parameters.poll_us) = (skew.to_owned(), Some(poll_us));
        run.latency_us.perfect_queue = Some(Latency { p99: Some(7_200.0), ..Latency::default() });
        run
    };
    let runs = [one("hot:0.55", 10_000, 104e3), one("hot:0.55", 1_000, 30e3), one("hot:0.1", 1_000, 9e3)];
    let sweep = Sweep::new(Axis::Contention, &runs);
    let [times, retries] = &sweep.tables()[..] else { panic!("two tables") };
    let names =
        ["SET NX + bare DEL, polls every 10 ms", "SET NX + bare DEL, polls every 1 ms", "perfect queue"];
    assert_eq!(times.head[1..], names);
    assert_eq!(
        times.rows[1],
        ["55 % busy", "104.0 (104.0 to 104.0)", "30.00 (30.00 to 30.00)", "7.200 (7.200 to 7.200)"]
    );
    assert_eq!(retries.rows[0], ["10 % busy", "-", "0.420 (0.420 to 0.420)"]);
    let chart = sweep.svg();
    assert!(names.iter().chain(&["retries per grant"]).all(|name| chart.contains(name)), "{chart}");
}

#[test]
fn few_retries_stay_readable_beside_very_many_and_beside_none() {
    let one = |lock: &str, retries: f64| {
        let mut run = at(lock, 500.0, 9e3);
        run.contention.retries_per_grant = Some(retries);
        run
    };
    let runs = [one("quorum", 0.004), one("setnx", 0.4), one("redlock", 90.0), one("postgres", 0.0)];
    let chart = Sweep::new(Axis::Contention, &runs).svg();
    assert!([">0.005<", ">0.5<", ">50<"].iter().all(|tick| chart.contains(tick)), "{chart}");
    assert!(!chart.contains("NaN") && !chart.contains(r#"inf""#), "{chart}");
}

#[test]
fn runs_with_a_bound_all_count_although_only_their_misses_are_undecided() {
    let runs = [35e3, 51e3, 60e3].map(|p99_us| {
        let mut run = at("quorum", 100.0, p99_us);
        (run.bounds.max_p99_us, run.usage.others_share) = (Some(50e3), Some(0.6));
        run
    });
    assert_eq!(Sweep::new(Axis::Rate, &runs).tables()[0].rows[0][1], "51.00 (35.00 to 60.00)*");
}
