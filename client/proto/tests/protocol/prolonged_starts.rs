//! Tests which records of a start show that a clock was stepped.

use leasehold_proto::job::prolonged::is_prolonged;
use leasehold_proto::job::records::Entry;

const HOUR_MS: u64 = 3_600_000;

fn entry(text: &str, left_ms: u64) -> Entry {
    Entry { left_ms, text: text.to_owned() }
}

#[test]
fn a_mark_tells_the_lifetime_whatever_the_period_and_the_tick() {
    let start = |left_ms| entry("period=60000 lifetime=88000 first=0", left_ms);
    let tick = entry("period=60000 lifetime=90000 first=0", 90_000);
    assert!(!is_prolonged(&start(88_000), Some(&tick)));
    assert!(is_prolonged(&start(88_000 + HOUR_MS), None));
}

#[test]
fn without_a_mark_only_a_tick_of_the_same_version_tells_the_period() {
    let pair = |step_ms| is_prolonged(&entry("owner", 54_000 + step_ms), Some(&entry("1", 90_000 + step_ms)));
    assert!(!pair(0) && pair(HOUR_MS));
    // The client has yet to mark its start, and the tick is that of the start before.
    let earlier = entry("period=3600000 lifetime=5400000 first=0", HOUR_MS + 1);
    assert!(!is_prolonged(&entry("owner", HOUR_MS), Some(&earlier)));
}
