//! Lifelines: a picture of who waited for a lease, held it, and acted under it, around the most serious
//! violations.

use std::collections::BTreeSet;

use loadgen_record::text::{printable, time, whole};
use loadgen_record::{FaultLine, GrantRecord, Record, Violation, ViolationKind};
use maud::{Markup, html};

/// Height of a holder's row, as in `style.css`.
const ROW: f64 = 30.0;
const TICKS: u32 = 6;
/// Browsers do not draw a width of 0.
const WIDTH_MIN: f64 = 0.05;
/// The most incidents to draw, and the most holders in each.
const INCIDENTS_MAX: usize = 8;
const HOLDERS_MAX: usize = 6;
/// Violations of one name that are closer together than this belong to the same incident.
const INCIDENT_PAUSE_NS: u64 = 500_000_000;

/// The most serious violation of an incident, and the holders around it.
struct Incident<'a> {
    violation: &'a Violation,
    kinds: BTreeSet<ViolationKind>,
    /// In the order of their grants.
    holders: Vec<&'a GrantRecord>,
}

/// A linear axis, from nanoseconds to a percentage of the width. The picture always shows the whole time,
/// however narrow the page is.
struct Axis {
    from_ns: f64,
    to_ns: f64,
}

impl Axis {
    fn at(&self, ns: f64) -> f64 {
        100.0 * (ns.clamp(self.from_ns, self.to_ns) - self.from_ns) / (self.to_ns - self.from_ns).max(1.0)
    }
}

pub(super) fn lifelines(record: &Record) -> Markup {
    let violations = &record.violations;
    let incidents = incidents(record);
    if incidents.is_empty() {
        return html! {};
    }
    html! {
        p { @for (at, (kind, count)) in violations.seen.iter().enumerate() {
            @if at > 0 { "; " } (kind.name()) ": " b { (whole(*count)) }
        } "." }
        (legend())
        @for incident in &incidents { (picture(record, incident)) }
    }
}

/// The gravest incident of each of these runs, under its name. Empty if they have none.
pub(super) fn gravest_lifelines(records: &[(&str, &Record)]) -> Markup {
    let gravest = records.iter().filter_map(|(name, record)| {
        let rank = |incident: &Incident<'_>| {
            (incident.violation.kind, !incident.kinds.contains(&ViolationKind::StaleWriteRefused))
        };
        Some((name, record, incidents(record).into_iter().min_by_key(rank)?))
    });
    let gravest: Vec<_> = gravest.collect();
    html! {
        @if !gravest.is_empty() { (legend()) }
        @for (name, record, incident) in &gravest { h3 { (name) } (picture(record, incident)) }
    }
}

fn legend() -> Markup {
    html! {
        div.legend aria-hidden="true" {
            span.key { svg.swatch { line.waiting x1="1" y1="5" x2="27" y2="5" {} } "waits" }
            span.key { svg.swatch { rect.valid x="1" y="1" width="26" height="8" rx="2" {} } "lease is valid by the holder's clock" }
            span.key { svg.swatch { rect.late x="1" y="3" width="26" height="4" {} } "acts after that" }
            span.key { svg.swatch { rect.stopped x="1" y="0" width="26" height="10" {} } "paused by a fault" }
            span.key { svg.swatch { circle.act cx="14" cy="5" r="3.5" {} } "last write" }
            span.key { svg.swatch { line.deadline x1="14" y1="0" x2="14" y2="10" {} } "deadline" }
        }
    }
}

/// The most serious incidents, in chronological order.
fn incidents(record: &Record) -> Vec<Incident<'_>> {
    let mut sorted: Vec<&Violation> = record.violations.violations.iter().collect();
    sorted.sort_by_key(|violation| (violation.key, violation.at_ns));
    let belongs = |a: &&Violation, b: &&Violation| a.key == b.key && b.at_ns - a.at_ns < INCIDENT_PAUSE_NS;
    let gravest =
        sorted.chunk_by(belongs).filter_map(|incident| incident.iter().min_by_key(|found| found.kind));
    let mut gravest: Vec<&Violation> = gravest.copied().collect();
    gravest.sort_by_key(|violation| (violation.kind, violation.at_ns));
    gravest.truncate(INCIDENTS_MAX);
    gravest.sort_by_key(|violation| violation.at_ns);
    let incidents = gravest.into_iter().map(|violation| incident(record, violation));
    incidents.filter(|incident| !incident.holders.is_empty()).collect()
}

fn incident<'a>(record: &'a Record, violation: &'a Violation) -> Incident<'a> {
    let grants = &record.violations.grants;
    let named = |id: u64| violation.grant_id == id || violation.other_grant_id == Some(id);
    let (involved, others): (Vec<&GrantRecord>, Vec<&GrantRecord>) =
        grants.values().filter(|grant| grant.key == violation.key).partition(|grant| named(grant.grant_id));
    let from_ns = involved.iter().map(|grant| grant.granted_ns).min().unwrap_or(violation.at_ns);
    let to_ns = involved.iter().map(|grant| *grant.hold().end()).max().unwrap_or(violation.at_ns);
    let beside =
        others.into_iter().filter(|grant| *grant.hold().start() <= to_ns && *grant.hold().end() >= from_ns);
    let mut holders: Vec<&GrantRecord> = involved.into_iter().chain(beside).take(HOLDERS_MAX).collect();
    holders.sort_by_key(|grant| grant.granted_ns);
    let is_shown = |id: u64| holders.iter().any(|grant| grant.grant_id == id);
    let found = record.violations.violations.iter();
    let found = found.filter(|found| is_shown(found.grant_id) && found.other_grant_id.is_none_or(is_shown));
    Incident { violation, kinds: found.map(|found| found.kind).collect(), holders }
}

fn picture(record: &Record, incident: &Incident<'_>) -> Markup {
    let from_ns = incident.holders.iter().map(|grant| grant.granted_ns).min().unwrap_or(0);
    let to_ns = incident.holders.iter().map(|grant| *grant.hold().end()).max().unwrap_or(from_ns);
    let margin_ns = ((to_ns - from_ns) as f64 * 0.06).max(1e5);
    let axis = Axis { from_ns: from_ns as f64 - margin_ns, to_ns: to_ns as f64 + margin_ns };
    let origin_ns = record.violations.started_ns.unwrap_or(from_ns) as f64;
    let bottom = incident.holders.len() as f64 * ROW;
    let violation = incident.violation;
    let also = incident.kinds.iter().filter(|kind| **kind != violation.kind).map(|kind| kind.name());
    let also = also.collect::<Vec<_>>().join(", ");
    let instant = axis.at(violation.at_ns as f64);
    let step_ns = (axis.to_ns - axis.from_ns) / f64::from(TICKS);
    let ticks = (0..=TICKS).map(|tick| (tick, axis.from_ns + f64::from(tick) * step_ns));
    html! {
        figure {
            figcaption {
                b { "Name " (record.run.trace_names.get(&violation.key).map_or_else(|| violation.key.to_string(), |name| printable(name))) ": " (violation.kind.name()) }
                @if let Some(length_ns) = violation.length_ns { ", for " (time(length_ns as f64)) }
                @if !also.is_empty() { "; also: " (also) }
            }
            div.lifelines {
                div { @for grant in &incident.holders {
                    div.holder {
                        b { "node " (grant.node) }
                        @match grant.token { Some(token) => { "token …" (format!("{:06}", token % 1_000_000)) } None => "no token" }
                    }
                } }
                svg.lifeline height=(bottom + 24.0) role="img" {
                    title { (incident.holders.iter().map(|grant| describe(grant)).collect::<Vec<_>>().join(". ")) }
                    g.grid { @for (tick, tick_ns) in ticks {
                        @let x = percent(axis.at(tick_ns));
                        @let class = if tick == 0 { "first" } else if tick == TICKS { "last" } else if tick % 2 == 1 { "minor" } else { "" };
                        line x1=(x) x2=(x) y1="0" y2=(bottom) {}
                        text class=(class) x=(x) y=(bottom + 16.0) { (format!("{:.2} s", (tick_ns - origin_ns) / 1e9)) }
                    } }
                    line.instant x1=(percent(instant)) x2=(percent(instant)) y1="0" y2=(bottom) {}
                    @for (row, grant) in incident.holders.iter().enumerate() {
                        (lifeline(record, grant, &axis, row as f64 * ROW))
                    }
                }
            }
        }
    }
}

fn lifeline(record: &Record, grant: &GrantRecord, axis: &Axis, top: f64) -> Markup {
    let middle = top + ROW / 2.0;
    let at = |ns: u64| axis.at(ns as f64);
    let valid_end_ns = grant.valid_range().end.min(*grant.hold().end());
    let (granted, valid_end, acted) = (at(grant.granted_ns), at(valid_end_ns), at(grant.last_act_ns));
    html! {
        g {
            title { (describe(grant)) }
            @for (from, to) in pauses(record, grant.node, axis) {
                rect.stopped x=(percent(from)) y=(top + 2.0) width=(percent(to - from)) height=(ROW - 4.0) {}
            }
            line.waiting x1=(percent(at(grant.call_ns))) x2=(percent(granted)) y1=(middle) y2=(middle) {}
            rect.valid x=(percent(granted)) y=(middle - 6.0) width=(percent((valid_end - granted).max(WIDTH_MIN))) height="12" rx="2" {}
            @if grant.last_act_ns > valid_end_ns {
                rect.late x=(percent(valid_end)) y=(middle - 3.0) width=(percent((acted - valid_end).max(WIDTH_MIN))) height="6" {}
            }
            @if let Some(until_ns) = grant.valid_until_ns.filter(|until_ns| (*until_ns as f64) < axis.to_ns) {
                line.deadline x1=(percent(at(until_ns))) x2=(percent(at(until_ns))) y1=(middle - 10.0) y2=(middle + 10.0) {}
            }
            circle.act cx=(percent(acted)) cy=(middle) r="3.5" {}
        }
    }
}

/// When faults paused this node, as percentages of the width.
fn pauses(record: &Record, node: u32, axis: &Axis) -> Vec<(f64, f64)> {
    let Some(started_ns) = record.violations.started_ns else { return Vec::new() };
    let name = format!("node {node}");
    let paused = record.faults.iter().filter(|fault| fault.fault == "pause-node" && fault.target == name);
    let position = |ms: f64| axis.at(started_ns as f64 + ms * 1e6);
    let spans =
        paused.map(FaultLine::span_ms).map(|(start_ms, end_ms)| (position(start_ms), position(end_ms)));
    spans.filter(|(from, to)| to > from).collect()
}

/// Describes what a holder did.
fn describe(grant: &GrantRecord) -> String {
    let after = |ns: u64| time(ns.saturating_sub(grant.granted_ns) as f64);
    let deadline =
        grant.valid_until_ns.map_or_else(String::new, |ns| format!(", deadline after {}", after(ns)));
    format!("node {}: granted{deadline}, last write after {}", grant.node, after(grant.last_act_ns))
}

fn percent(position: f64) -> String {
    format!("{position:.2}%")
}
