use super::run;
use crate::report::comparison::Group;
use crate::report::{Run, all_rates_measured, rates_svg, rates_table};

/// A run at this rate, with this p99 in microseconds.
fn at(lock: &str, rate_per_s: f64, p99_us: f64) -> Run {
    let mut run = Run { lock: lock.to_owned(), ..run() };
    run.parameters.rate_per_s = rate_per_s;
    run.latency_us.acquire.p99 = Some(p99_us);
    run.latency_us.acquire_of_sent = None;
    run
}

#[test]
fn each_lock_has_its_spread_or_the_reason_why_it_has_none() {
    let mut runs = [1_000.0, 900.0, 1_200.0].map(|p99_us| at("quorum", 100.0, p99_us)).to_vec();
    runs.extend([at("setnx", 100.0, 500.0), at("quorum", 200.0, 1_000.0), at("setnx", 200.0, 500.0)]);
    // One lock refuses a tenth, and a busy machine has spoilt the run of the other.
    runs[4].granted = runs[4].attempted * 9 / 10;
    runs[5].valid = false;
    let groups = Group::by_lock(&runs);
    let table = rates_table(&groups);
    assert_eq!(table.rows[0], ["100/s", "1.000 (0.900 to 1.200)", "0.500 (0.500 to 0.500)"]);
    assert_eq!(table.rows[1], ["200/s", "not served", "no valid run"]);
    assert!(!all_rates_measured(&groups) && all_rates_measured(&groups[..1]));
    let chart = rates_svg(&groups);
    assert!(chart.contains("✕ more than 1 % not granted") && !chart.contains("NaN"), "{chart}");
    assert_eq!(chart.matches("<circle").count(), 4, "two in the legend, and two points");
    assert!(chart.contains("no valid run") && !rates_svg(&groups[..1]).contains("no valid run"));
}
