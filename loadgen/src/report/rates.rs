//! Latency against rate, for several locks: a chart as SVG, and the same figures as a table.

use maud::{Markup, html};

use super::comparison::{Group, Metric, ends, median};
use super::run::Run;
use super::table::{Table, counted, ms, whole};

const WIDTH: f64 = 900.0;
const HEIGHT: f64 = 545.0;
/// The plot's left, right, top and bottom edges.
const PLOT: [f64; 4] = [70.0, 870.0, 130.0, 460.0];
/// Where rates are marked that a lock did not serve, above the plot.
const UNSERVED: f64 = 108.0;
/// Distinguishable for colour-blind readers, and on white and dark pages.
const COLOURS: [&str; 6] = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#8a6d00", "#56788f"];

/// The p99 of a lock at one rate, in microseconds: the median of its turns, the least and the most. The median is
/// infinite if the lock did not serve the rate.
struct Point {
    rate_per_s: f64,
    median: f64,
    least: f64,
    most: f64,
}

/// All rates of one lock. Rates without a valid run are missing.
fn points(group: &Group<'_>) -> Vec<Point> {
    let point = |rate_per_s: f64| {
        let runs = group.runs.iter().copied().filter(|run| run.parameters.rate_per_s == rate_per_s).collect();
        let values = Group { name: String::new(), runs }.values(&Metric::P99)?;
        let (least, most) = ends(&values);
        Some(Point { rate_per_s, median: median(&values)?, least, most })
    };
    rates(&group.runs).into_iter().filter_map(point).collect()
}

/// The different rates, in ascending order.
fn rates<'a>(runs: impl IntoIterator<Item = &'a &'a Run>) -> Vec<f64> {
    let mut rates: Vec<f64> = runs.into_iter().map(|run| run.parameters.rate_per_s).collect();
    rates.sort_by(f64::total_cmp);
    rates.dedup();
    rates
}

/// A row for each rate, and a column for each lock.
pub(crate) fn rates_table(groups: &[Group<'_>]) -> Table {
    let names = groups.iter().map(|group| group.name.clone());
    let mut table = Table::new(["p99 in ms, median (least to most)".to_owned()].into_iter().chain(names));
    let columns: Vec<Vec<Point>> = groups.iter().map(points).collect();
    for rate in rates(groups.iter().flat_map(|group| &group.runs)) {
        let cell = |points: &Vec<Point>| match points.iter().find(|point| point.rate_per_s == rate) {
            None => "no valid run".to_owned(),
            Some(Point { median: f64::INFINITY, .. }) => "not served".to_owned(),
            Some(point) => {
                format!("{} ({} to {})", ms(Some(point.median)), ms(Some(point.least)), ms(Some(point.most)))
            }
        };
        table.row([format!("{rate}/s")].into_iter().chain(columns.iter().map(cell)));
    }
    let violations = groups.iter().map(|group| whole(violations(group)));
    table.row(["double acquisitions, all runs".to_owned()].into_iter().chain(violations));
    table
}

/// Whether each lock has a valid run at each rate.
pub(crate) fn all_rates_measured(groups: &[Group<'_>]) -> bool {
    let all = rates(groups.iter().flat_map(|group| &group.runs));
    groups.iter().all(|group| points(group).len() == all.len())
}

fn violations(group: &Group<'_>) -> u64 {
    group.runs.iter().map(|run| run.safety.exclusion_violations.count).sum()
}

/// Maps values to positions, so that equal factors have equal distances.
struct Scale {
    from: (f64, f64),
    to: (f64, f64),
}

impl Scale {
    fn new(values: (f64, f64), positions: (f64, f64)) -> Self {
        Self { from: (values.0.ln(), values.1.ln().max(values.0.ln() + 0.1)), to: positions }
    }

    fn at(&self, value: f64) -> f64 {
        let share = (value.ln() - self.from.0) / (self.from.1 - self.from.0);
        self.to.0 + share.clamp(0.0, 1.0) * (self.to.1 - self.to.0)
    }
}

/// The chart. It needs no script or font, so GitHub shows it.
pub(crate) fn rates_svg(groups: &[Group<'_>]) -> String {
    let [left, right, top, bottom] = PLOT;
    let series: Vec<Vec<Point>> = groups.iter().map(points).collect();
    let all = || series.iter().flatten();
    let times: Vec<f64> =
        all().flat_map(|point| [point.least, point.most]).filter(|us| us.is_finite()).collect();
    let rates = rates(groups.iter().flat_map(|group| &group.runs));
    let ((fastest, slowest), (first, last)) = (ends(&times), ends(&rates));
    let x = Scale::new((first, last), (left + 50.0, right - 50.0));
    let y = Scale::new((fastest * 0.8, slowest * 1.25), (bottom, top));
    let ticks = (0..9).flat_map(|decade| [1.0, 2.0, 5.0].map(|digit| digit * 10_f64.powi(decade)));
    let ticks: Vec<f64> = ticks.filter(|us| (fastest * 0.8..=slowest * 1.25).contains(us)).collect();
    let count = groups.len() as f64;
    let [load, machine] = conditions(groups);
    let svg = html! {
        svg xmlns="http://www.w3.org/2000/svg" viewBox=(format!("0 0 {WIDTH} {HEIGHT}")) font-family="system-ui, sans-serif" font-size="14" fill="#17212b" {
            title { "p99 of an acquisition against the rate of requests" }
            rect width=(WIDTH) height=(HEIGHT) fill="#ffffff" {}
            text x="20" y="30" font-size="18" font-weight="600" { "p99: 99 of 100 acquisitions are faster than this" }
            text x="20" y="52" fill="#5a6773" { (load) }
            text x="20" y=(HEIGHT - 10.0) font-size="12" fill="#5a6773" { (machine) }
            @for (at, group) in groups.iter().enumerate() {
                @let from = 20.0 + (860.0 / count).min(200.0) * at as f64;
                circle cx=(from + 6.0) cy="74" r="6" fill=(COLOURS[at % COLOURS.len()]) {}
                text x=(from + 18.0) y="79" font-weight="600" {
                    (group.name) @if violations(group) > 0 { tspan fill="#b3261e" { " ✗ not safe" } }
                }
            }
            @if all().any(|point| point.median.is_infinite()) {
                text x=(right) y=(UNSERVED - 14.0) text-anchor="end" fill="#5a6773" { "✕ more than 1 % not granted" }
            }
            @if !all_rates_measured(groups) {
                text x=(right) y="30" text-anchor="end" fill="#b3261e" { "missing points: no valid run" }
            }
            g stroke="#dde3e8" {
                @for tick in &ticks { line x1=(left) x2=(right) y1=(round(y.at(*tick))) y2=(round(y.at(*tick))) {} }
            }
            g fill="#5a6773" {
                @for tick in &ticks {
                    text x=(left - 8.0) y=(round(y.at(*tick) + 5.0)) text-anchor="end" { (tick / 1e3) " ms" }
                }
                @for rate in &rates {
                    text x=(round(x.at(*rate))) y=(bottom + 24.0) text-anchor="middle" { (rate) }
                }
                text x=((left + right) / 2.0) y=(bottom + 48.0) text-anchor="middle" { "acquisitions requested per second" }
            }
            @for (at, points) in series.iter().enumerate() {
                // Spread them a little, so that no bar hides another.
                @let place = |point: &Point| x.at(point.rate_per_s) + (at as f64 - (count - 1.0) / 2.0) * 8.0;
                (line(points, &rates, COLOURS[at % COLOURS.len()], place, &y))
            }
        }
    };
    svg.into_string() + "\n"
}

fn line(points: &[Point], rates: &[f64], colour: &str, place: impl Fn(&Point) -> f64, y: &Scale) -> Markup {
    let height = |us: f64| if us.is_finite() { y.at(us) } else { UNSERVED };
    html! {
        g stroke=(colour) fill=(colour) stroke-width="2" {
            @for pair in points.windows(2) {
                @let dashes = if pair[1].median.is_finite() { "none" } else { "3 5" };
                @let is_adjacent = rates.windows(2).any(|next| next == [pair[0].rate_per_s, pair[1].rate_per_s]);
                @if is_adjacent && pair[0].median.is_finite() {
                    line x1=(round(place(&pair[0]))) y1=(round(height(pair[0].median))) x2=(round(place(&pair[1]))) y2=(round(height(pair[1].median))) stroke-dasharray=(dashes) {}
                }
            }
            @for point in points {
                @let x = round(place(point));
                @if point.median.is_finite() {
                    line x1=(x) x2=(x) y1=(round(height(point.least))) y2=(round(height(point.most))) stroke-width="5" stroke-opacity="0.35" {}
                    circle cx=(x) cy=(round(height(point.median))) r="4.5" {}
                } @else {
                    text x=(x) y=(UNSERVED + 5.0) text-anchor="middle" stroke="none" font-weight="700" { "✕" }
                }
            }
        }
    }
}

/// How the figures were measured, and on which machine.
fn conditions(groups: &[Group<'_>]) -> [String; 2] {
    let Some(run) = groups.first().and_then(|group| group.runs.first()) else { return Default::default() };
    let of_one_rate = |group: &Group<'_>, rate: f64| {
        group.usable().filter(|run| run.parameters.rate_per_s == rate).count() as u64
    };
    let turns = groups.iter().flat_map(|group| {
        rates(&group.runs).into_iter().map(|rate| of_one_rate(group, rate)).collect::<Vec<_>>()
    });
    let (environment, parameters) = (&run.environment, &run.parameters);
    let server = environment.server.as_ref().map_or("endpoints in memory", |server| &server.version);
    let load = format!(
        "Median of up to {}, with bars from the fastest to the slowest. {} nodes, {} names, each held for {} ms.",
        counted(turns.max().unwrap_or(0), "run"),
        run.nodes,
        whole(parameters.keys.into()),
        parameters.hold_us as f64 / 1e3,
    );
    let cpu = environment.cpu.as_deref().unwrap_or("Unknown processor");
    [load, format!("{cpu}, {}, {server}", counted(environment.cores.into(), "core"))]
}

fn round(position: f64) -> f64 {
    (position * 10.0).round() / 10.0
}
