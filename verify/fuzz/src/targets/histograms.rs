//! HdrHistogram's tables and logs, as other tools write them.

#[expect(dead_code, unreachable_pub, reason = "only the reader is fuzzed")]
#[path = "../../../../loadgen/record/src/hdr/read.rs"]
mod read;

use read::{SERIES_MAX, VALUES_MAX, parse};

pub(super) fn run(text: &str) {
    let series = match parse(text) {
        Ok(contents) => contents.series,
        Err(error) => return assert!(error.to_string().len() < 300, "{error}"),
    };
    assert!((1..=SERIES_MAX).contains(&series.len()));
    assert!(series.iter().map(|series| series.steps.len()).sum::<usize>() <= VALUES_MAX);
    for series in series {
        assert!(!series.tag.contains(char::is_control), "{:?}", series.tag);
        assert!(series.steps.iter().all(|(value, _)| value.is_finite() && *value >= 0.0));
        assert!(series.steps.is_sorted_by(|a, b| a.0 <= b.0 && a.1 <= b.1), "{:?}", series.steps);
    }
}
