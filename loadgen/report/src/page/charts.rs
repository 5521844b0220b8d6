//! The data of the charts, as JSON. `charts.js` draws a chart for each key.

use std::collections::BTreeMap;
use std::ops::Range;
use std::slice;

use hdrhistogram::Histogram;
use loadgen_record::hdr::Distribution;
use loadgen_record::text::{DOUBT, percent};
use loadgen_record::{LONGEST_US, Phase, Record, Run, Timeline, ViolationKind, new_histogram};
use serde_json::{Value, json};

use crate::comparison::{FileGroup, Group, Metric, check_same_workload, median};

/// Points on a percentile curve for each step, from 90 % to 99 %, 99 % to 99.9 %, and so on.
const POINTS_PER_STEP: u32 = 20;
const STEPS_MAX: u32 = 6;
/// The most columns that a reader can distinguish.
const COLUMNS_MAX: u32 = 300;

const PERFECT_QUEUE: &str = "perfect queue";
const PHASES: [(Phase, &str); 4] = [
    (Phase::Attempt, "one attempt"),
    (Phase::Renew, "renew"),
    (Phase::Release, "release"),
    (Phase::DueToSent, "sent late"),
];

/// Numbers of the colours in `style.css`.
const GREEN: usize = 2;
const NOT_GREEN: [usize; 4] = [6, 1, 3, 4];

/// How a line is drawn.
#[derive(Clone, Copy)]
enum Style {
    /// In the colour with this number.
    Solid(usize),
    /// Dashed, for times that may be off.
    Marked(usize),
    /// Dotted, so that a line below it is seen too.
    Dotted(usize),
    /// Dotted, in the colour of the text. For what other lines are measured against.
    Limit,
    /// Dots without a line, for values that may be those of another line.
    Dots(usize),
}

impl Style {
    const fn of(colour: usize, valid: bool) -> Self {
        if valid { Self::Solid(colour) } else { Self::Marked(colour) }
    }
}

/// A line in a chart of percentiles: the median of its parts, as in the tables.
pub(super) struct Curve {
    pub(super) name: String,
    style: Style,
    parts: Vec<Distribution>,
}

impl Curve {
    fn new(name: &str, style: Style, parts: impl IntoIterator<Item = Distribution>) -> Self {
        let parts: Vec<Distribution> = parts.into_iter().collect();
        let all = Distribution::sum(&parts);
        let name = match all.not_granted.unwrap_or(0) {
            0 => name.to_owned(),
            missing => format!("{name} ({} not granted)", percent(Some(missing as f64 / all.count() as f64))),
        };
        Self { name, style, parts }
    }

    /// The acquisitions of these runs.
    fn of_runs(name: &str, style: Style, records: &[&Record]) -> Self {
        let of_run =
            |record: &&Record| Distribution::of(&record.timeline.total(Phase::Acquire), record.run.attempted);
        Self::new(name, style, records.iter().map(of_run))
    }

    /// The acquisitions of a group, whose runs have these records.
    pub(super) fn of_group(colour: usize, group: &Group<'_>, records: &[&Record]) -> Self {
        let (name, style, shown) = line_of(colour, group, records);
        Self::of_runs(&name, style, &shown)
    }

    fn of_perfect_queue(records: &[&Record]) -> Self {
        let of_run = |record: &&Record| Distribution::of(&record.perfect_queue.total(Phase::Acquire), 0);
        Self::new(PERFECT_QUEUE, Style::Limit, records.iter().map(of_run))
    }

    /// `None` if a part has too few samples.
    pub(super) fn at_us(&self, quantile: f64) -> Option<f64> {
        let at_us = |part: &Distribution| part.at_us(quantile).filter(|_| part.has_samples_for(quantile));
        median(&self.parts.iter().map(at_us).collect::<Option<Vec<f64>>>()?)
    }

    /// The number of nines and the time in microseconds, wherever a logarithmic axis can show that time.
    pub(super) fn points(&self) -> impl Iterator<Item = (f64, f64)> {
        let points = nines().map_while(|nines| Some((nines, self.at_us(quantile(nines))?)));
        points.filter(|(_, us)| us.is_finite() && *us > 0.0)
    }

    pub(super) const fn may_be_off(&self) -> bool {
        matches!(self.style, Style::Marked(_))
    }
}

/// The name and style of a group's line, and the records that its times come from.
fn line_of<'a>(colour: usize, group: &Group<'_>, records: &[&'a Record]) -> (String, Style, Vec<&'a Record>) {
    let (runs, may_be_off) = group.shown_runs(&Metric::P99);
    // Each run of a group has the record at its position.
    let shown = group.runs.iter().zip(records).filter(|(run, _)| runs.contains(run));
    let name = if may_be_off { format!("{}{DOUBT}", group.name) } else { group.name.clone() };
    (name, Style::of(colour, !may_be_off), shown.map(|(_, record)| *record).collect())
}

pub(super) fn run_charts(record: &Record) -> Value {
    let acquire = Curve::of_runs("acquire", Style::Solid(0), &[record]);
    let others = PHASES.into_iter().zip(1..).map(|((phase, name), colour)| {
        // An acquisition is often a single attempt.
        let style = if phase == Phase::Attempt { Style::Dotted(colour) } else { Style::Solid(colour) };
        Curve::new(name, style, [Distribution::of(&record.timeline.total(phase), 0)])
    });
    let curves = [acquire, Curve::of_perfect_queue(&[record])].into_iter().chain(others);
    let axis = TimeAxis::of(&[record]);
    let columns = axis.columns(&[record], |record| &record.timeline);
    let mut rates =
        vec![series("granted", Style::Solid(GREEN), columns.rates(|column| column.acquire.len() as f64))];
    for (reason, colour) in record.run.failures.over_time.keys().zip(NOT_GREEN.into_iter().cycle()) {
        let refused = axis.seconds().map(|second| refused_per_s(&record.run, second, |name| name == reason));
        rates.push(series(&record.run.refusal_cause(reason), Style::Solid(colour), refused));
    }
    rates.push(series("sent", Style::Limit, columns.rates(|column| column.sent as f64)));
    let times = [
        series("p50", Style::Solid(0), columns.times(0.5)),
        series("p99", Style::Solid(1), columns.times(0.99)),
        // With up to 100 acquisitions in a column, this is its p99.
        series("slowest grant", Style::Dots(GREEN), columns.slowest()),
        perfect_p99(&axis, &[record]),
    ];
    let lanes = [fault_lanes(record, ""), outage_lanes(record, ""), pause_lanes(&[record], "")].concat();
    json!({
        "percentiles": percentiles(&curves.collect::<Vec<_>>()),
        "time": chart(axis.seconds(), times),
        "rate": chart(axis.seconds(), rates),
        "renewals": chart(axis.seconds(), columns.renewal_lines("", [Style::Solid(0), Style::Solid(1)])),
        "lanes": lanes,
    })
}

/// A line for each group. `records` has those of each.
pub(super) fn comparison_charts(groups: &[Group<'_>], records: &[Vec<&Record>]) -> Value {
    let axis = TimeAxis::of(&records.concat());
    let (mut curves, mut times, mut rates, mut renewals) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for (colour, (group, records)) in groups.iter().zip(records).enumerate() {
        let (name, style, shown) = line_of(colour, group, records);
        curves.push(Curve::of_runs(&name, style, &shown));
        let p99s_ms = axis.median_p99s_ms(&shown, |record| &record.timeline);
        times.push(series(&format!("p99, {name}"), style, p99s_ms.clone()));
        // Counts hold for all runs.
        let columns = axis.columns(records, |record| &record.timeline);
        // Otherwise, a lock that refuses too much all the time would be missing in the chart.
        let in_gaps =
            columns.slowest().zip(p99s_ms).map(|(ms, p99_ms)| ms.filter(|_| p99_ms == Some(f64::INFINITY)));
        times.push(series(
            &format!("slowest grant where there is no p99, {name}"),
            Style::Dots(colour),
            in_gaps,
        ));
        let granted =
            series("granted", Style::Solid(GREEN), columns.rates(|column| column.acquire.len() as f64));
        let refused = series("refused", Style::Dotted(NOT_GREEN[0]), columns.rates(|column| column.refused));
        let mut own = chart(axis.seconds(), [granted, refused]);
        own["lanes"] = comparison_lanes(slice::from_ref(group), slice::from_ref(records)).into();
        rates.push(own);
        renewals.extend(
            columns
                .renewal_lines(&format!(", {}", group.name), [Style::Solid(colour), Style::Dotted(colour)]),
        );
    }
    // With other loads, each group would have a perfect queue of its own.
    let same_load =
        check_same_workload(&groups.iter().flat_map(|group| group.runs.clone()).collect::<Vec<_>>(), &[]);
    let has_queue =
        |records: &&Vec<&Record>| records.iter().all(|record| record.run.latency_us.perfect_queue.is_some());
    if let Some(records) = records.iter().find(has_queue).filter(|_| same_load.is_ok()) {
        curves.push(Curve::of_perfect_queue(records));
        times.push(perfect_p99(&axis, records));
    }
    let mut charts = json!({
        "percentiles": percentiles(&curves),
        "time": chart(axis.seconds(), times),
        "renewals": chart(axis.seconds(), renewals),
        "lanes": comparison_lanes(groups, records),
    });
    rates.into_iter().enumerate().for_each(|(at, chart)| charts[format!("rate {at}")] = chart);
    charts
}

/// One chart with the grants of each group.
pub(super) fn grants_chart(groups: &[Group<'_>], records: &[Vec<&Record>]) -> Value {
    course_chart(groups, records, |columns| {
        columns.rates(|column| column.acquire.len() as f64).map(Some).collect()
    })
}

/// One chart with the median wait of each group. A pause shows in it, while p99 may be long anyway.
pub(super) fn waits_chart(groups: &[Group<'_>], records: &[Vec<&Record>]) -> Value {
    course_chart(groups, records, |columns| columns.times(0.5).collect())
}

fn course_chart(
    groups: &[Group<'_>],
    records: &[Vec<&Record>],
    values: fn(&Columns) -> Vec<Option<f64>>,
) -> Value {
    let axis = TimeAxis::of(&records.concat());
    let lines = groups.iter().zip(records).enumerate().map(|(colour, (group, records))| {
        let columns = axis.columns(records, |record| &record.timeline);
        // The same seed gives the same line until a fault, and the first one must show below the others.
        let style = if colour == 0 { Style::Solid(colour) } else { Style::Dotted(colour) };
        series(&group.name, style, values(&columns))
    });
    let mut chart = chart(axis.seconds(), lines);
    chart["lanes"] = comparison_lanes(groups, records).into();
    chart
}

/// The percentiles of HDR files: a line for the valid files of each group, and one for its invalid files.
pub(super) fn file_chart(groups: &[FileGroup<'_>]) -> Value {
    let curves = groups.iter().enumerate().flat_map(|(colour, group)| {
        [true, false].map(|valid| {
            Curve::new(&group.label(valid), Style::of(colour, valid), group.parts(valid).cloned())
        })
    });
    percentiles(&curves.collect::<Vec<_>>())
}

/// The mean rate of renewals in these runs, for each part of the time.
pub(super) fn renewals_per_second(records: &[&Record]) -> Vec<(Range<u32>, f64)> {
    let axis = TimeAxis::of(records);
    let columns = axis.columns(records, |record| &record.timeline);
    let seconds = axis.seconds().map(|second| second..second + axis.width_s);
    seconds.zip(columns.rates(|column| column.renewals as f64)).collect()
}

fn perfect_p99(axis: &TimeAxis, records: &[&Record]) -> Value {
    // Its seconds are those in which acquisitions were due, and the other lines of older runs have another clock.
    let has_one_clock = records.iter().all(|record| record.run.intervals_by_due_time);
    let p99s_ms =
        axis.median_p99s_ms(if has_one_clock { records } else { &[] }, |record| &record.perfect_queue);
    series(&format!("p99, {PERFECT_QUEUE}"), Style::Limit, p99s_ms)
}

/// The faults of the first run, and for each group the outages that no fault explains, its pauses and its violations.
fn comparison_lanes(groups: &[Group<'_>], records: &[Vec<&Record>]) -> Vec<Value> {
    let all = records.concat();
    // Some locks cannot have some faults, and each seed has its own times.
    let fullest =
        all.iter().rev().max_by_key(|record| (record.run.seed == all[0].run.seed, record.faults.len()));
    let has_seeds = all.iter().any(|record| record.run.seed != all[0].run.seed);
    let seed =
        |record: &Record| if has_seeds { format!(", seed {}", record.run.seed) } else { String::new() };
    let mut lanes: Vec<Value> = fullest.map_or_else(Vec::new, |record| fault_lanes(record, &seed(record)));
    for (group, records) in groups.iter().zip(records) {
        let unplanned = records.iter().filter(|record| record.faults.is_empty());
        lanes.extend(unplanned.flat_map(|record| outage_lanes(record, &format!(", {}", group.name))).take(3));
        lanes.extend(pause_lanes(records, &format!(", {}", group.name)));
        for kind in [ViolationKind::ExclusionViolation, ViolationKind::StaleWriteAccepted] {
            let spans: Vec<[f64; 2]> = records.iter().flat_map(|record| violations(record, kind)).collect();
            if !spans.is_empty() {
                lanes.push(json!({ "name": format!("{}, {}", kind.name(), group.name), "spans": spans, "bad": true }));
            }
        }
    }
    lanes
}

/// A lane for each kind of fault. `suffix` ends its name.
fn fault_lanes(record: &Record, suffix: &str) -> Vec<Value> {
    let spans = record.faults.iter().map(|fault| (format!("{}{suffix}", fault.fault), fault.span_ms()));
    lanes(spans)
}

/// A lane for each server that did not answer, or did not vote.
fn outage_lanes(record: &Record, suffix: &str) -> Vec<Value> {
    let spans = record.run.servers_with_outages().flat_map(|(endpoint, server)| {
        server.outages.iter().map(move |outage| {
            let name = format!("endpoint {endpoint} {}{suffix}", outage.kind.words());
            (name, (outage.start_ms as f64, outage.end_ms as f64))
        })
    });
    lanes(spans)
}

/// A lane for each cause for which grants paused.
fn pause_lanes(records: &[&Record], suffix: &str) -> Vec<Value> {
    let spans = records.iter().flat_map(|Record { run, .. }| {
        run.pauses().iter().map(move |pause| {
            let cause =
                run.pause_cause(pause).map_or_else(|| "cause unknown".to_owned(), |cause| cause.brief);
            (format!("no grants ({cause}){suffix}"), (pause.start_ms as f64, pause.end_ms as f64))
        })
    });
    let mut lanes = lanes(spans);
    lanes.iter_mut().for_each(|lane| lane["bad"] = true.into());
    lanes
}

/// Collects spans in milliseconds by their names.
fn lanes(spans_ms: impl Iterator<Item = (String, (f64, f64))>) -> Vec<Value> {
    let mut lanes: BTreeMap<String, Vec<[f64; 2]>> = BTreeMap::new();
    for (name, (start_ms, end_ms)) in spans_ms {
        lanes.entry(name).or_default().push([start_ms / 1e3, end_ms / 1e3]);
    }
    lanes.into_iter().map(|(name, spans)| json!({ "name": name, "spans": spans })).collect()
}

/// When violations of this kind happened, in seconds of the measured part.
fn violations(record: &Record, kind: ViolationKind) -> impl Iterator<Item = [f64; 2]> {
    let started_ns = record.violations.started_ns;
    let found = record.violations.violations.iter().filter(move |found| found.kind == kind);
    found.filter_map(move |found| Some([(found.at_ns as f64 - started_ns? as f64) / 1e9; 2]))
}

fn series(name: &str, style: Style, values: impl IntoIterator<Item = impl Into<Value>>) -> Value {
    let (colour, dash) = match style {
        Style::Solid(colour) => (Some(colour), [0, 0]),
        Style::Marked(colour) => (Some(colour), [8, 6]),
        Style::Dotted(colour) => (Some(colour), [2, 4]),
        Style::Limit => (None, [2, 4]),
        Style::Dots(colour) => (Some(colour), [0, 0]),
    };
    let values: Vec<Value> = values.into_iter().map(Into::into).collect();
    let (dash, dots) = ((dash != [0, 0]).then_some(dash), matches!(style, Style::Dots(_)));
    json!({ "name": name, "colour": colour, "dash": dash, "dots": dots, "values": values })
}

/// A chart of those lines that have a point.
fn chart(xs: impl Iterator<Item = impl Into<Value>>, lines: impl IntoIterator<Item = Value>) -> Value {
    let xs: Vec<Value> = xs.map(Into::into).collect();
    let has_point =
        |line: &Value| line["values"].as_array().is_some_and(|values| values.iter().any(Value::is_number));
    let lines: Vec<Value> = lines.into_iter().filter(has_point).collect();
    json!({ "x": xs, "series": lines })
}

/// Where a percentile curve has its points: 1 is 90 %, 2 is 99 %, and so on.
fn nines() -> impl Iterator<Item = f64> + Clone {
    (0..=POINTS_PER_STEP * STEPS_MAX).map(|step| f64::from(step) / f64::from(POINTS_PER_STEP))
}

fn quantile(nines: f64) -> f64 {
    1.0 - 10_f64.powf(-nines)
}

/// Latency by the number of nines.
fn percentiles(curves: &[Curve]) -> Value {
    let xs = nines().take_while(|x| curves.iter().any(|curve| curve.at_us(quantile(*x)).is_some()));
    let lines = curves.iter().map(|curve| {
        // A logarithmic axis has no zero. JSON has no infinite number, so that is a gap too.
        let at_ms = |x: f64| curve.at_us(quantile(x)).filter(|us| *us > 0.0).map(|us| us / 1e3);
        series(&curve.name, curve.style, xs.clone().map(at_ms))
    });
    chart(xs.clone(), lines)
}

/// Acquisitions due in this second that were not granted, for some reasons.
fn refused_per_s(run: &Run, second: u32, is_reason: impl Fn(&str) -> bool) -> f64 {
    let column_s = run.failures.column_s.max(1);
    let reasons = run.failures.over_time.iter().filter(|(reason, _)| is_reason(reason));
    let counts = reasons.filter_map(|(_, counts)| counts.get((second / column_s) as usize));
    counts.sum::<u64>() as f64 / f64::from(column_s)
}

struct Column {
    acquire: Histogram<u64>,
    sent: u64,
    renewals: u64,
    /// Losses that the lock reported.
    lost: u64,
    refused: f64,
    /// The column's length, times the number of runs.
    run_s: f64,
}

/// The measured part of the longest run, in columns.
struct TimeAxis {
    length_s: u32,
    width_s: u32,
}

impl TimeAxis {
    fn of(records: &[&Record]) -> Self {
        let length_s = records.iter().map(|record| length_s(&record.run)).max().unwrap_or(1);
        Self { length_s, width_s: length_s.div_ceil(COLUMNS_MAX) }
    }

    /// When each column begins.
    fn seconds(&self) -> impl Iterator<Item = u32> + use<> {
        (0..self.length_s).step_by(self.width_s as usize)
    }

    /// The median of the runs' p99 in each column, as in the tables. In a sum of the runs, one that refused much would
    /// leave all without a p99.
    fn median_p99s_ms(&self, records: &[&Record], timeline: fn(&Record) -> &Timeline) -> Vec<Option<f64>> {
        let of_run = |record| self.columns(slice::from_ref(record), timeline).times(0.99).collect();
        let runs: Vec<Vec<Option<f64>>> = records.iter().map(of_run).collect();
        let of_column = |at| median(&runs.iter().filter_map(|run| *run.get(at)?).collect::<Vec<f64>>());
        (0..self.seconds().count()).map(of_column).collect()
    }

    fn columns(&self, records: &[&Record], timeline: fn(&Record) -> &Timeline) -> Columns {
        // Omit what ends after the measured part. It would look like a drop in the rate.
        let own_s = Self::of(records).length_s;
        let column = |second: u32| {
            let refused = records.iter().map(|record| refused_per_s(&record.run, second, |_| true));
            let length_s = f64::from(self.width_s.min(own_s - second));
            let run_s = length_s * records.len() as f64;
            Column {
                acquire: new_histogram(),
                sent: 0,
                renewals: 0,
                lost: 0,
                refused: refused.sum::<f64>() * length_s,
                run_s,
            }
        };
        let mut columns: Vec<Column> = self.seconds().filter(|second| *second < own_s).map(column).collect();
        let seconds = records.iter().flat_map(|record| timeline(record).seconds());
        for (second, phase, histogram) in seconds.filter(|(second, ..)| *second < own_s) {
            let column = columns.get_mut((second / self.width_s) as usize);
            let (Some(column), Ok(histogram)) = (column, histogram) else { continue };
            match phase {
                Phase::Acquire => column.acquire.add(histogram).unwrap_or_default(),
                Phase::DueToSent => column.sent += histogram.len(),
                Phase::Renew => column.renewals += histogram.len(),
                Phase::LossNotice => column.lost += histogram.len(),
                _ => {}
            }
        }
        Columns { columns }
    }
}

/// The whole seconds of the measured part, and at least one.
fn length_s(run: &Run) -> u32 {
    u32::try_from(run.measured_ms() / 1_000).unwrap_or(u32::MAX).max(1)
}

/// Acquisitions over the measured part, summed over several runs.
struct Columns {
    columns: Vec<Column>,
}

impl Columns {
    /// A quantile of each column in milliseconds. `None` if it is zero, or if nothing was due. It is infinite if it
    /// falls on acquisitions that were not granted, which JSON makes a gap too.
    fn times(&self, quantile: f64) -> impl Iterator<Item = Option<f64>> {
        self.columns.iter().map(move |Column { acquire, refused, .. }| {
            let granted = acquire.len() as f64;
            let among_granted = quantile * (granted + refused) / granted;
            if among_granted > 1.0 {
                return Some(f64::INFINITY);
            }
            let ns = (granted > 0.0).then(|| acquire.value_at_quantile(among_granted));
            ns.filter(|ns| *ns >= acquire.low()).map(ms)
        })
    }

    /// The longest time to a grant in each column, in milliseconds.
    fn slowest(&self) -> impl Iterator<Item = Option<f64>> {
        self.columns.iter().map(|Column { acquire, .. }| (!acquire.is_empty()).then(|| ms(acquire.max())))
    }

    /// The lines of renewals and of lost leases, unless there are none. `suffix` ends their names.
    fn renewal_lines(&self, suffix: &str, [renewals, lost]: [Style; 2]) -> Vec<Value> {
        let line = |name: &str, style, count: fn(&Column) -> f64| {
            let is_any = self.rates(count).any(|rate| rate > 0.0);
            is_any.then(|| series(&format!("{name}{suffix}"), style, self.rates(count)))
        };
        let renewals = line("renewals", renewals, |column| column.renewals as f64);
        renewals.into_iter().chain(line("leases lost", lost, |column| column.lost as f64)).collect()
    }

    /// A count of each column, per second and run.
    fn rates(&self, count: fn(&Column) -> f64) -> impl Iterator<Item = f64> {
        self.columns.iter().map(move |column| count(column) / column.run_s)
    }
}

fn ms(ns: u64) -> f64 {
    (ns as f64 / 1e3).round().min(LONGEST_US) / 1e3
}
