//! The top of a comparison: each side's p99, and the sides that failed.

use std::collections::BTreeMap;

use loadgen_record::text::{DOUBT, percent};

use super::{Failure, Group, Metric, Side, families, median};

/// A line for each baseline, with its p99 and those of the sides that it is compared with. The lowest comes first.
pub fn answers<S: Side>(sides: &[S]) -> Vec<String> {
    families(sides).iter().map(|family| answer(family)).collect()
}

fn answer<S: Side>(family: &[&S]) -> String {
    let has_all = |metric: &Metric| family.iter().all(|side| !side.reading(metric).values.is_empty());
    // Short runs have no p99. A median alone would favour a lock that polls.
    let metric = [Metric::P99, Metric::P90, Metric::P50].into_iter().find(has_all).unwrap_or(Metric::P99);
    let mut sides = family.to_vec();
    let time_us = |side: &S| median(&side.reading(&metric).values);
    sides.sort_by(|a, b| time_us(a).unwrap_or(f64::INFINITY).total_cmp(&time_us(b).unwrap_or(f64::INFINITY)));
    let figures = sides.into_iter().map(|side| match (time_us(side), side.name()) {
        (None, name) => format!("too few samples with {name}"),
        (Some(f64::INFINITY), name) => {
            format!("none with {name} ({} granted)", percent(side.value(&Metric::GRANTED)))
        }
        (Some(us), name) if side.reading(&metric).may_be_off => {
            format!("{}{DOUBT} with {name}", metric.brief(us))
        }
        (Some(us), name) => format!("{} with {name}", metric.brief(us)),
    });
    format!("{}: {}", metric.name, figures.collect::<Vec<_>>().join(", "))
}

/// Names the groups with runs that were unsafe, unserved or incomplete. `None` if there are none.
pub(crate) fn failed_groups(groups: &[Group<'_>]) -> Option<String> {
    let mut names: BTreeMap<Failure, Vec<String>> = BTreeMap::new();
    for group in groups {
        for failure in group.failures(&Metric::P99) {
            names.entry(failure).or_default().push(group.name.clone());
        }
    }
    let sentences = names.iter().map(|(failure, names)| failure.of_sides(names) + ".");
    sentences.reduce(|all, next| format!("{all} {next}"))
}
