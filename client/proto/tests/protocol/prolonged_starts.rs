//! Tests which records of a start show that a clock was stepped.

use leasehold_proto::job::records::Entry;

const HOUR_MS: u64 = 3_600_000;

fn is_prolonged(text: &str, left_ms: u64) -> bool {
    Entry { left_ms, text: text.to_owned() }.exceeded_lifetime_ms().is_some()
}

#[test]
fn a_mark_tells_the_lifetime_whatever_the_interval() {
    let mark = "period=60000 lifetime=88000 first=0";
    assert!(!is_prolonged(mark, 88_000) && is_prolonged(mark, 88_000 + HOUR_MS));
}

#[test]
fn without_a_mark_any_interval_may_be_meant() {
    assert!(!is_prolonged("owner", 31 * 24 * HOUR_MS) && is_prolonged("owner", 60 * 24 * HOUR_MS));
}
