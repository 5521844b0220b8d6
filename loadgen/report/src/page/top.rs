//! The top of a page, for somebody who decides: the main figures, and where they were measured.

use loadgen_record::text::{self, DOUBT, NOTHING, counted, percent, time, whole};
use loadgen_record::{Environment, LONGEST_US, Run};
use maud::{Markup, html};

use crate::comparison::{Group, Metric, Reading, Side, median};

const STALE_WRITES: &str = "stale writes accepted";

/// Violations, rate, p50, p99 and contention of one or more runs. `all` are the groups on its page.
pub(crate) fn key_figures(group: &Group<'_>, all: &[Group<'_>]) -> Markup {
    let granted = group.value(&Metric::GRANTED);
    let rate = median(&group.reading(&Metric::RATE).values).unwrap_or_default();
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "saturates; never negative")]
    let rate = if rate < 100.0 { text::rate(rate) } else { whole(rate.round() as u64) };
    let latency = |metric: Metric| {
        let Reading { values, may_be_off } = group.reading(&metric);
        let (value, note) = match median(&values) {
            None => (NOTHING.to_owned(), "too few acquisitions".to_owned()),
            Some(f64::INFINITY) => {
                (NOTHING.to_owned(), format!("{} not granted", percent(granted.map(|share| 1.0 - share))))
            }
            Some(us) if us >= LONGEST_US => (time(us * 1e3), "or longer".to_owned()),
            Some(us) => (time(us * 1e3).replace("us", "µs"), "to the grant".to_owned()),
        };
        let value = if may_be_off && value != NOTHING { format!("{value}{DOUBT}") } else { value };
        figure(metric.name, &value, &note, false)
    };
    html! {
        div.figures {
            (violations(group, all))
            (figure("rate", &format!("{rate}/s"), &format!("{} granted", percent(granted)), false))
            (latency(Metric::P50))
            (latency(Metric::P99))
            (figure("contention", &percent(group.value(&Metric::CONTENTION)), "met a holder", false))
        }
    }
}

/// Double acquisitions, and what else any lock on the page has or owes to tokens. So an unsafe lock has a red figure.
fn violations(group: &Group<'_>, all: &[Group<'_>]) -> Markup {
    let sum = |group: &Group<'_>, name: &str| -> u64 {
        let counts = group.runs.iter().flat_map(|run| run.safety.must_be_zero());
        counts.filter_map(|(of, found)| found.filter(|_| of == name)).map(|found| found.count).sum()
    };
    let is_owed = |group: &Group<'_>, name: &str| name == STALE_WRITES && group.refused_writes() > 0;
    let mut names = vec![Metric::DOUBLE.label];
    names.extend(
        Some(STALE_WRITES).filter(|name| all.iter().any(|of| sum(of, name) > 0 || is_owed(of, name))),
    );
    if names.iter().all(|name| sum(group, name) == 0) {
        let others = group.runs.iter().flat_map(|run| run.safety.must_be_zero());
        names.extend(others.map(|(name, _)| name).find(|name| sum(group, name) > 0));
    }
    let is_in_doubt = !group.is_unsafe() && group.doubt_about_safety().is_some();
    html! { @for name in names {
        @let note = if is_owed(group, name) { "because the resource checks tokens" } else if is_in_doubt { "safety is not shown" } else { "in the whole run" };
        (figure(name, &whole(sum(group, name)), note, sum(group, name) > 0))
    } }
}

fn figure(name: &str, value: &str, note: &str, is_bad: bool) -> Markup {
    html! { div.bad[is_bad] { span { (name) } b { (value) } span { (note) } } }
}

/// The dates, the machines and the servers of these runs.
pub(super) fn origin(runs: &[&Run]) -> Markup {
    let distinct = |describe: fn(&Run) -> String| {
        let mut all: Vec<String> = runs.iter().map(|run| describe(run)).collect();
        all.sort();
        all.dedup();
        all.join("; ")
    };
    let date = |run: &Run| run.started.split('T').next().unwrap_or_default().to_owned();
    html! { p.origin { (distinct(date)) " · " (distinct(machine)) " · " (distinct(servers)) } }
}

pub(super) fn machine(run: &Run) -> String {
    let Environment { cpu, cores, .. } = &run.environment;
    format!("{}, {}", cpu.as_deref().unwrap_or("unknown processor"), counted((*cores).into(), "core"))
}

pub(super) fn servers(run: &Run) -> String {
    let count =
        run.servers.as_ref().map_or_else(|| "servers".to_owned(), |all| counted(all.len() as u64, "server"));
    match &run.environment.server {
        Some(server) if server.image.is_some() => format!("{count} of {} on Docker", server.version),
        Some(server) => format!("{count} of {}", server.version),
        None if run.servers.iter().flatten().any(|server| server.url.is_empty()) => {
            "endpoints in memory".to_owned()
        }
        None => count,
    }
}
