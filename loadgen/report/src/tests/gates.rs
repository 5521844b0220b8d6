//! The rules of `--fail-if`.

use loadgen_engine::scenario::generator;
use loadgen_record::{Count, Run};
use rand::RngExt;

use super::{run, runs, sent_late};
use crate::comparison::{Group, Metric, Missed, Threshold};

/// Why the second side misses the rule. `None` if it does not.
fn missed(rule: &str, a: &[Run], b: &[Run]) -> Option<Missed> {
    let [a, b] = [a, b].map(|runs| Group { name: "side".to_owned(), runs: runs.iter().collect() });
    rule.parse::<Threshold>().unwrap().check(&a, &b).err()
}

fn fails(rule: &str, a: &[Run], b: &[Run]) -> bool {
    matches!(missed(rule, a, b), Some(Missed::Failed(_)))
}

#[test]
fn thresholds_are_missed_beyond_noise() {
    let missed = |rule: &str, a: &[f64], b: &[f64]| match missed(rule, &runs(a), &runs(b)) {
        Some(Missed::Failed(why)) => Some(why),
        None => None,
        Some(Missed::Unknown(why)) => panic!("{why}"),
    };
    assert!(missed("p99 > +10%", &[1_000.0], &[1_200.0]).unwrap().contains("changed by +20.0 %"));
    assert_eq!(missed("p99 > +30%", &[1_000.0], &[1_200.0]), None);
    assert_eq!(missed("p99 > +10%", &[1_000.0, 1_500.0], &[1_400.0, 1_900.0]), None, "noise");
    assert!(missed("p99 > 1ms", &[1_000.0], &[1_200.0]).is_some());
    assert!(missed("p99 > 90s", &[1_000.0], &[67e6]).is_some(), "it may have been any time over a minute");
    assert_eq!(missed("granted < 99%", &[1.0], &[1.0]), None);
    assert!(missed("granted < 99.99%", &[1.0], &[1.0]).is_some());
    assert_eq!(missed("granted < -1%", &[1.0], &[1.0]), None);
    for wrong in [
        "p99",
        "p99 > fast",
        "p100 > 1ms",
        "p0 > 1ms",
        "p9x > 1ms",
        "p1e1 > 1ms",
        "p99 > 12%",
        "granted > 5ms",
        "p99 > +5ms",
    ] {
        assert!(wrong.parse::<Threshold>().is_err(), "{wrong}");
    }
}

#[test]
fn a_change_of_a_count_within_the_noise_misses_no_threshold() {
    let misses = |rule: &str, stale: [u64; 2]| {
        let [a, b] = stale.map(|stale| {
            let mut run = run();
            run.safety.stale_writes = Count::new(stale, 5_000);
            run.safety.stale_writes_accepted = Count::new(stale, 5_000);
            [run]
        });
        missed(rule, &a, &b).is_some()
    };
    assert!(!misses("stale_writes > +10%", [10, 12]));
    assert!(misses("stale_writes > +10%", [10, 40]));
    assert!(misses("stale_writes_accepted > +10%", [0, 1]), "one is too many");
}

#[test]
fn a_whole_number_of_violations_is_a_count() {
    let mut broken = run();
    broken.safety.exclusion_violations = Count::new(75, 400);
    broken.safety.stale_holder_overlaps = Count::new(75, 400);
    let (a, b) = ([run()], [broken]);
    for (bound, expected) in
        [("0", true), ("1", true), ("74", true), ("75", false), ("0.1", true), ("19%", false)]
    {
        for figure in ["exclusion_violations", "stale_holder_overlaps"] {
            assert_eq!(fails(&format!("{figure} > {bound}"), &a, &b), expected, "{figure} > {bound}");
        }
    }
    let mut idle = run();
    idle.safety.exclusion_violations = Count::new(0, 0);
    assert!(fails("exclusion_violations > 0", &a, &[idle]), "without grants, nothing is shown");
}

#[test]
fn a_share_above_one_is_refused() {
    for wrong in ["granted < 99", "contention > 5", "exclusion_violations > 1.5", "contention > 150%"] {
        assert!(wrong.parse::<Threshold>().is_err(), "{wrong}");
    }
    let one = [run()];
    assert_eq!(
        ["granted < 1", "granted < 0.99", "granted < 99%"].map(|rule| fails(rule, &one, &one)),
        [true, false, false]
    );
}

#[test]
fn a_hiccup_in_the_baseline_hides_no_regression() {
    let (before, after) =
        ([1_000.0, 1_100.0, 1_050.0, 950.0, 1_020.0], [7_000.0, 7_300.0, 6_900.0, 7_100.0, 7_600.0]);
    for count in 3..=5 {
        for hiccup in [5_000.0, 7_200.0, 90_000.0] {
            let before = runs(&[&before[..count - 1], &[hiccup]].concat());
            assert!(fails("p99 > +10%", &before, &runs(&after[..count])), "{count} runs, {hiccup} us");
            assert_eq!(missed("p99 > +10%", &runs(&after[..count]), &before), None, "faster is no failure");
        }
    }
}

#[test]
fn a_rate_falls_although_one_baseline_run_was_slow() {
    let at = |rates: [f64; 5]| rates.map(|achieved_per_s| Run { achieved_per_s, ..run() });
    let (before, after) =
        (at([990.0, 1_000.0, 1_010.0, 1_020.0, 300.0]), at([700.0, 750.0, 800.0, 850.0, 720.0]));
    assert!(fails("rate < -10%", &before, &after));
    assert!(!fails("rate < -10%", &after, &before));
}

#[test]
#[ignore = "trial: make trials"]
fn equal_runs_pass_nineteen_times_of_twenty() {
    let mut all = runs(&[0.0; 20]);
    let mut random = generator(1, 0);
    for count in [4, 5, 10] {
        let failures = (0..400).filter(|_| {
            for run in &mut all {
                // Far more noise than the bound, and a hiccup in one run of five.
                let hiccup = if random.random_bool(0.2) { 20.0 } else { 1.0 };
                run.latency_us.acquire.p99 = Some(1_000.0 * (1.0 + 3.0 * random.random::<f64>()) * hiccup);
            }
            fails("p99 > +10%", &all[..count], &all[count..2 * count])
        });
        let failures = failures.count();
        assert!((4..=20).contains(&failures), "{failures} of 400 with {count} runs");
    }
}

#[test]
fn a_rule_that_asks_for_an_improvement_fails_without_one() {
    let same = [1_000.0, 1_010.0, 990.0, 1_020.0, 980.0];
    assert!(fails("p99 > -20%", &runs(&same), &runs(&same)));
    assert!(!fails("p99 > -20%", &runs(&same), &runs(&same.map(|us| us / 2.0))));
}

#[test]
fn a_change_that_passes_as_noise_is_told() {
    let (a, b) = (runs(&[1_000.0, 1_500.0]), runs(&[1_400.0, 1_900.0]));
    let groups = Group::sides(&a, &b, None).unwrap();
    let line =
        |rule: &str| rule.parse::<Threshold>().unwrap().check(&groups[0], &groups[1]).unwrap().to_string();
    assert!(line("p99 > +7%").starts_with("passed as noise: p99 > +7%: B (leasehold) changed by +33"));
    assert!(line("p99 > +50%").starts_with("passed: p99 > +50%: B (leasehold) changed by +33"));
}

#[test]
fn a_late_run_decides_only_what_its_delay_cannot_change() {
    let (valid, late) = ([run()], [sent_late()]);
    assert!(fails("p99 > 12ms", &valid, &late));
    assert_eq!(missed("p99 > 2s", &valid, &late), None);
    assert_eq!(missed("p50 > 12ms", &valid, &late), None, "the lag is included");
    for (rule, a, b) in
        [("p90 > 27ms", &valid, &late), ("p50 > +1%", &valid, &late), ("p50 > +1%", &late, &valid)]
    {
        let found = missed(rule, a, b);
        assert!(
            matches!(&found, Some(Missed::Unknown(why)) if why.contains("sent late")),
            "{rule}: {found:?}"
        );
    }
    assert!(fails("p99 > +1%", &valid, &late), "that p99 has no mark");
    assert!(fails("granted < 100%", &valid, &late), "counts hold");
}

#[test]
fn a_lock_that_refuses_one_in_fifty_misses_any_bound_on_p99() {
    let (fast, mut refusing) = (runs(&[5_000.0]), runs(&[1_000.0]));
    refusing[0].granted = refusing[0].attempted * 98 / 100;
    assert!(fails("p99 > 100s", &fast, &refusing) && fails("p99 > +900%", &fast, &refusing));
    assert!(fails("p99 > +900%", &refusing, &refusing), "two times without a bound are not equal");
    assert_eq!(missed("p99 > +10%", &refusing, &fast), None);
    assert_eq!(missed("p90 > 1s", &fast, &refusing), None);
}

#[test]
fn a_rule_names_any_percentile() {
    for (name, quantile) in
        [("p95", 0.95), ("p5", 0.05), ("p99.5", 0.995), ("p995", 0.995), ("p9999", 0.9999)]
    {
        assert_eq!(name.parse::<Metric>().unwrap().quantile(), Some(quantile), "{name}");
    }
    assert_eq!("p99.9".parse::<Metric>().unwrap().name, "p999");
}
