//! The top of a comparison: the load, and then each side's safety, grants and p99.

use std::collections::BTreeMap;

use loadgen_record::beyond_any_lock;
use loadgen_record::text::{DOUBT, counted, listed, percent, printable, whole};

use super::failure::Kind;
use super::{Failure, Group, Metric, Side, families, median};
use crate::summary::brief_load;

/// The first lines of a comparison of runs.
pub fn opening(groups: &[Group<'_>]) -> Vec<String> {
    [vec![load_line(groups), safety_line(groups, true)], grant_lines(groups), answers(groups)].concat()
}

/// The load of the first side. The others have the same, unless the user lets them vary.
pub(crate) fn load_line(groups: &[Group<'_>]) -> String {
    let Some((group, run)) = groups.first().and_then(|group| Some((group, group.runs.first()?))) else {
        return String::new();
    };
    let (load, mut runs) = (brief_load(run), groups.iter().flat_map(|group| &group.runs));
    let has_faults = runs.clone().any(|run| !run.parameters.faults.is_empty());
    let whose =
        if runs.all(|run| brief_load(run) == load) { String::new() } else { format!(" of {}", group.name) };
    let faults = if has_faults { format!("; {}", printable(&run.scenario)) } else { String::new() };
    format!("load{whose}: {load}{faults}")
}

/// The sides that were not safe, and then the others. `with_counts` adds the gravest violation of each.
pub(crate) fn safety_line(groups: &[Group<'_>], with_counts: bool) -> String {
    let (failed, others): (Vec<_>, Vec<_>) = groups.iter().partition(|group| group.is_unsafe());
    let failed = failed.into_iter().filter_map(|group| {
        let failure = group.failures(&Metric::P99).first()?.of_sides(std::slice::from_ref(&group.name));
        Some(if with_counts { format!("{failure} ({})", gravest_violation(group)?) } else { failure })
    });
    let verdict = |group: &Group<'_>, was: &str| match group.doubt_about_safety() {
        Some(_) => format!("{was} not shown to be safe"),
        None => group.without_violations(was),
    };
    let mut alike = BTreeMap::<_, Vec<_>>::new();
    for group in others {
        alike.entry((group.doubt_about_safety().is_none(), verdict(group, ""))).or_default().push(group);
    }
    let others = alike.into_values().map(|alike| {
        let names: Vec<String> = alike.iter().map(|group| group.name.clone()).collect();
        format!(
            "{} {}",
            all_or(&names, groups),
            verdict(alike[0], if names.len() == 1 { "was" } else { "were" })
        )
    });
    format!("safety: {}", failed.chain(others).collect::<Vec<_>>().join("; "))
}

fn gravest_violation(group: &Group<'_>) -> Option<String> {
    let counts = || group.runs.iter().flat_map(|run| run.safety.must_be_zero());
    let sum = |name| {
        counts().filter(|(of, _)| *of == name).filter_map(|(_, found)| found).map(|found| found.count).sum()
    };
    let (name, count): (_, u64) =
        counts().map(|(name, _)| (name, sum(name))).find(|(_, count)| *count > 0)?;
    Some(if name == Metric::DOUBLE.label {
        counted(count, "double acquisition")
    } else {
        format!("{name}: {}", whole(count))
    })
}

/// The share that each side granted, the sides that fell short, and whether any lock would have.
pub(crate) fn grant_lines(groups: &[Group<'_>]) -> Vec<String> {
    let mut sides: Vec<_> = groups.iter().map(|group| (group.value(&Metric::GRANTED), &group.name)).collect();
    sides.sort_by(|a, b| b.0.unwrap_or(0.0).total_cmp(&a.0.unwrap_or(0.0)));
    let shares = sides.chunk_by(|a, b| percent(a.0) == percent(b.0)).map(|alike| {
        let names: Vec<String> = alike.iter().map(|(_, name)| (*name).clone()).collect();
        format!("{} with {}", percent(alike[0].0), all_or(&names, groups))
    });
    let mut failed: BTreeMap<Failure, Vec<String>> = BTreeMap::new();
    for group in groups {
        let outcomes: Vec<_> = group.runs.iter().map(|run| Kind::about_grants(run)).collect();
        for failure in Failure::among(&outcomes) {
            failed.entry(failure).or_default().push(group.name.clone());
        }
    }
    let failed = failed.iter().map(|(failure, names)| failure.of_sides(names));
    let line =
        [shares.collect::<Vec<_>>().join(", ")].into_iter().chain(failed).collect::<Vec<_>>().join("; ");
    let beyond_any = groups.iter().flat_map(|group| &group.runs).find_map(|run| beyond_any_lock(run));
    [format!("granted: {line}")].into_iter().chain(beyond_any).collect()
}

/// These names, or one word if they are those of all sides.
fn all_or(names: &[String], groups: &[Group<'_>]) -> String {
    match names.len() {
        2 if groups.len() == 2 => "both".to_owned(),
        count @ 3.. if groups.len() == count => "all".to_owned(),
        _ => listed(names),
    }
}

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
