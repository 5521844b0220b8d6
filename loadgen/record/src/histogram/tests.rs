use std::collections::BTreeMap;

use hdrhistogram::Histogram;
use proptest::prelude::*;

use super::percentile_us;
use crate::{Interval, Latency, Phase, Slack, Timeline, new_histogram};

#[test]
fn histograms_from_elsewhere_are_refused_and_nothing_panics() {
    let mut timeline = Timeline::default();
    for bytes in ["", "~~~", "HISTFAAAAAA"] {
        let interval = Interval { second: 0, phase: Phase::Hold, histogram: bytes.into() };
        timeline.add(interval).unwrap_err();
    }
}

#[test]
fn a_percentile_needs_ten_samples_beyond_it() {
    let mut histogram = new_histogram();
    let mut given = |samples: u64, quantile: f64| {
        histogram.clear();
        histogram.saturating_record_n(1_000_000, samples);
        percentile_us(&histogram, quantile).is_some()
    };
    for (quantile, enough) in
        [(0.5, 20), (0.9, 100), (0.99, 1_000), (0.999, 10_000), (0.01, 1_000), (0.001, 10_000)]
    {
        assert!(given(enough, quantile), "{quantile} of {enough}");
        assert!(!given(enough - 1, quantile), "{quantile} of {}", enough - 1);
    }
}

#[test]
fn the_documentation_explains_each_phase() {
    let page = include_str!("../../../../docs/reports.md");
    for phase in Phase::ALL {
        let row = format!("| `{}` | {}", phase.name(), phase.help());
        assert!(page.contains(&row), "docs/reports.md lacks: {row}");
    }
}

#[test]
fn percentiles_are_in_microseconds() {
    let mut histogram = new_histogram();
    for ms in 1..=10_000 {
        histogram.saturating_record(ms * 1_000_000);
    }
    let near = |value: Option<f64>, expected: f64| (value.unwrap() / expected - 1.0).abs() < 0.002;
    let latency = Latency::of(&histogram);
    assert!(near(latency.p50, 5_000_000.0) && near(latency.p90, 9_000_000.0), "{latency:?}");
    assert!(near(latency.p99, 9_900_000.0) && near(latency.p999, 9_990_000.0), "{latency:?}");
    assert!(near(latency.max, 10_000_000.0), "{latency:?}");
    let slack = Slack::of(&histogram);
    assert!(
        near(slack.min, 1_000.0) && near(slack.p001, 10_000.0) && near(slack.p01, 100_000.0),
        "{slack:?}"
    );
}

#[test]
fn acquisitions_that_were_not_granted_are_slower_than_all_others() {
    let mut granted = new_histogram();
    granted.saturating_record_n(1_000_000, 9_850);
    granted.saturating_record_n(500_000_000, 80);
    assert!(Latency::of(&granted).p99.unwrap() < 1_100.0);
    let sent = Latency::of_sent(&granted, 10_000);
    assert!(sent.p50.unwrap() < 1_100.0 && sent.p99.unwrap() > 499_000.0, "{sent:?}");
    assert_eq!((sent.p999, sent.max, sent.count), (None, None, 10_000), "70 were not granted");
    assert_eq!(Latency::of_sent(&granted, granted.len()), Latency::of(&granted));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// However samples are spread over workers and machines, nothing is lost.
    #[test]
    #[ignore = "trial: make trials"]
    fn adding_is_exact(
        samples in prop::collection::vec((0..4_u32, 0..Phase::ALL.len(), 0..100_000_000_000_u64), 0..80),
    ) {
        let mut by_second: BTreeMap<(u32, Phase), Histogram<u64>> = BTreeMap::new();
        let mut machines = [Timeline::default(), Timeline::default()];
        for (index, &(second, phase, length_ns)) in samples.iter().enumerate() {
            let phase = Phase::ALL[phase];
            let mut one = new_histogram();
            one.saturating_record(length_ns);
            by_second.entry((second, phase)).or_insert_with(new_histogram).add(&one).unwrap();
            machines[index % 2].add(Interval::new(second, phase, &one).unwrap()).unwrap();
        }
        let mut whole = Timeline::default();
        machines.iter().for_each(|machine| whole.add_all(machine).unwrap());
        for phase in Phase::ALL {
            let mut expected = new_histogram();
            for histogram in by_second.iter().filter(|entry| entry.0.1 == phase).map(|entry| entry.1) {
                expected.add(histogram).unwrap();
            }
            prop_assert_eq!(whole.total(phase), expected);
        }
        let seconds = whole.seconds().map(|(second, phase, histogram)| ((second, phase), histogram.unwrap()));
        prop_assert_eq!(seconds.collect::<Vec<_>>(), by_second.into_iter().collect::<Vec<_>>());
    }
}
