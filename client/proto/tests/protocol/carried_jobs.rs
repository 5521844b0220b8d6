//! Tests which records of a job an operator's command copies.

use leasehold_proto::job::carry::{Inventory, Sources};
use leasehold_proto::job::records::Entry;

const NOW_US: u64 = 1_000_000_000_000;
const MARK: &str = "period=1000000 lifetime=900000 first=0";

/// A member with these remaining TTLs of the start and the last run. Zero is missing.
fn member(left_ms: [u64; 2], text: &str) -> Inventory {
    let entry = |left_ms| (left_ms > 0).then(|| Entry { left_ms, text: text.to_owned() });
    Inventory { now_us: NOW_US, lost_us: 0, entries: left_ms.map(entry).into() }
}

fn sure() -> Inventory {
    member([0; 2], "")
}

fn restarted() -> Inventory {
    Inventory { lost_us: NOW_US - 1_000_000, ..sure() }
}

/// The keys that an empty member gets, each with its remaining TTL.
fn carried(inventories: &[Inventory], gap_ms: u64) -> Vec<String> {
    let keys = ["start", "run"].map(str::to_owned);
    let items = Sources { keys: &keys, inventories, members: 3, gap_ms }.items_for(&sure());
    items.iter().map(|item| format!("{} {}", item.key, item.until_ms - NOW_US / 1_000)).collect()
}

#[test]
fn the_last_member_that_has_a_confirmed_start_passes_all_records_on() {
    let all = member([500_000, 9], MARK);
    let expected = ["start 500000", "run 9"];
    assert_eq!(carried(&[all.clone(), restarted(), restarted()], 5), expected);
    // The copies would be too much older than their originals.
    assert_eq!(carried(&[all, restarted(), restarted()], 5_000), ["run 9"]);
}

#[test]
fn nothing_spreads_that_a_majority_without_doubt_lacks() {
    assert!(carried(&[member([500_000, 0], MARK), sure(), sure()], 0).is_empty());
}

#[test]
fn a_start_spreads_only_with_a_sign_of_its_confirmation() {
    let start = |text| member([500_000, 0], text);
    assert!(carried(&[start("owner"), restarted(), restarted()], 0).is_empty());
    assert_eq!(carried(&[start(MARK), restarted(), sure()], 0), ["start 500000"]);
    assert_eq!(carried(&[start("owner"), start("owner"), restarted()], 0), ["start 500000"]);
}

#[test]
fn a_start_that_a_stepped_clock_has_prolonged_is_not_copied() {
    let start = |left_ms| member([left_ms, 0], MARK);
    assert_eq!(carried(&[start(9_000_000), start(500_000), restarted()], 0), ["start 500000"]);
}
