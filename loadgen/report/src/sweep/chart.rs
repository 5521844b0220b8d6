//! The chart of a sweep, as SVG.

use loadgen_record::Run;
use loadgen_record::text::{counted, whole};
use maud::{Markup, html};

use super::{Axis, PERFECT_QUEUE, Point, Sweep};
use crate::comparison::{Metric, ends};
use crate::svg::{BAD, COLOURS, GRID, INK, MUTED, Scale, WIDTH, as_time};

/// Three such names fit into a row of the legend.
const SHORT_NAME_CHARS_MAX: usize = 30;
const PLOT_HEIGHT: f64 = 330.0;
/// The height of a line of text.
const LINE: f64 = 22.0;
/// The width of a digit.
const DIGIT: f64 = 9.0;
/// How far above a plot levels are marked that a lock did not serve.
const UNSERVED: f64 = 16.0;
/// For the polling intervals of one lock.
const DASHES: [&str; 3] = ["none", "8 5", "12 4 2 4"];

/// A line of the chart.
struct Line {
    name: String,
    colour: &'static str,
    dashes: &'static str,
    is_unsafe: bool,
    /// One for each level.
    points: Vec<Option<Point>>,
}

impl Sweep<'_> {
    /// The chart: p99, and against contention the retries beside it.
    pub fn svg(&self) -> String {
        self.svg_under("p99: 99 of 100 acquisitions are faster than this")
    }

    /// The same under another heading.
    pub fn svg_under(&self, heading: &str) -> String {
        let mut times = self.lines(&Metric::P99);
        let (fastest_us, slowest_us) = finite_ends(&times).unwrap_or((1e3, 1e4));
        if let Some(points) = self.perfect_queue() {
            // A wait of next to nothing would stretch the axis until the locks look alike.
            let points =
                points.into_iter().map(|point| point.filter(|point| point.median * 100.0 > fastest_us));
            let name = PERFECT_QUEUE.to_owned();
            times.push(Line { name, colour: INK, dashes: "2 4", is_unsafe: false, points: points.collect() });
        }
        let points = || times.iter().flat_map(|line| line.points.iter().flatten());
        let fastest_us = points().map(|point| point.median).fold(fastest_us, f64::min);
        let top = 124.0 + LINE * times.len().div_ceil(names_in_a_row(&times)) as f64;
        let bottom = top + PLOT_HEIGHT;
        let (low_us, high_us) =
            self.bound_us().map_or((fastest_us, slowest_us), |us| (fastest_us.min(us), slowest_us.max(us)));
        let y =
            Scale { is_logarithmic: true, values: (low_us * 0.8, high_us * 1.25), positions: (bottom, top) };
        let retries = if self.axis == Axis::Contention { self.lines(&Metric::RETRIES) } else { Vec::new() };
        let plots = match self.axis {
            Axis::Rate => self.plot(&times, (70.0, 870.0), &y, as_time, "acquisitions requested per second"),
            Axis::Contention => {
                // One lock that collapses must not flatten the others. No retries at all are at the bottom.
                let (least, most) = finite_ends(&retries).unwrap_or((0.1, 1.0));
                let of_retries = Scale { values: (least.clamp(0.001, 0.1) * 0.8, most.max(1.0) * 1.25), ..y };
                html! {
                    (self.plot(&times, (70.0, 550.0), &y, as_time, "how busy the hottest name is, in % of the time"))
                    (self.plot(&retries, (620.0, 880.0), &of_retries, |count| count.to_string(), "the same, in %"))
                    text x="20" y=(top - 32.0) font-weight="600" { "p99" }
                    text x="590" y=(top - 32.0) font-weight="600" { "retries per grant" }
                }
            }
        };
        let retry_points = retries.iter().flat_map(|line| line.points.iter().flatten());
        let keys = [
            (points().any(|point| point.median.is_infinite()), MUTED, "✕ more than 1 % not granted"),
            (
                points().chain(retry_points).any(|point| point.may_be_off),
                MUTED,
                "○ may be off: the machine was busy",
            ),
            (
                !self.is_search()
                    && self.lines(&Metric::P99).iter().any(|line| line.points.iter().any(Option::is_none)),
                BAD,
                "points are missing",
            ),
        ];
        let keys: Vec<_> = keys.into_iter().filter(|(is_needed, ..)| *is_needed).collect();
        let height = bottom + 86.0 + if keys.is_empty() { 0.0 } else { LINE };
        let [load, machine] = self.conditions();
        let against = if self.axis == Axis::Rate { "the rate of requests" } else { "contention" };
        let svg = html! {
            svg xmlns="http://www.w3.org/2000/svg" viewBox=(format!("0 0 {WIDTH} {height}")) font-family="system-ui, sans-serif" font-size="14" fill=(INK) {
                title { "p99 of an acquisition against " (against) }
                rect width=(WIDTH) height=(height) fill="#ffffff" {}
                text x="20" y="30" font-size="18" font-weight="600" { (heading) }
                text x="20" y="52" font-size="13" fill=(MUTED) { (load) }
                (legend(&times))
                (plots)
                @if let Some(us) = self.bound_us() {
                    line x1="70" x2="870" y1=(y.at(us)) y2=(y.at(us)) stroke=(BAD) stroke-dasharray=(DASHES[1]) {}
                    text x="78" y=(y.at(us) - 6.0) fill=(BAD) { "bound on p99: " (as_time(us)) }
                }
                text x="20" y=(bottom + 76.0) { @for (_, colour, key) in keys { tspan fill=(colour) { (key) "\u{2003}" } } }
                text x="20" y=(height - 10.0) font-size="12" fill=(MUTED) { (machine) }
            }
        };
        svg.into_string() + "\n"
    }

    /// The bound on p99, if the runs have one.
    fn bound_us(&self) -> Option<f64> {
        self.groups.first()?.runs.first()?.bounds.max_p99_us.filter(|us| *us > 0.0)
    }

    /// Whether each lock has its own levels, so that a gap in its line means nothing.
    fn is_search(&self) -> bool {
        self.bound_us().is_some() && self.groups.len() > 1
    }

    /// A line for each group. Each lock has a colour, and each of its polling intervals has its dashes.
    fn lines(&self, metric: &Metric) -> Vec<Line> {
        let mut locks: Vec<&str> = Vec::new();
        let mut lines = Vec::new();
        for (at, group) in self.groups.iter().enumerate() {
            let lock = group.runs[0].lock.as_str();
            let colour = locks.iter().position(|known| *known == lock).unwrap_or_else(|| {
                locks.push(lock);
                locks.len() - 1
            });
            let namesakes = self.groups[..at].iter().filter(|other| other.runs[0].lock == lock).count();
            lines.push(Line {
                name: group.name.clone(),
                colour: COLOURS[colour % COLOURS.len()],
                dashes: DASHES[namesakes % DASHES.len()],
                is_unsafe: group.is_unsafe(),
                points: self.points(group, metric),
            });
        }
        lines
    }

    /// A plot between these left and right edges.
    fn plot(
        &self,
        lines: &[Line],
        (left, right): (f64, f64),
        y: &Scale,
        show: fn(f64) -> String,
        title: &str,
    ) -> Markup {
        let margin = (right - left) / 16.0;
        let (is_logarithmic, positions) = (self.axis == Axis::Rate, (left + margin, right - margin));
        let x = Scale { is_logarithmic, values: ends(&self.levels), positions };
        let bottom = y.positions.0;
        let mut labelled = self.levels.clone();
        labelled
            .dedup_by(|next, last| x.at(*next) - x.at(*last) < DIGIT * (next.to_string().len() + 1) as f64);
        html! {
            @for tick in y.ticks() {
                line x1=(left) x2=(right) y1=(y.at(tick)) y2=(y.at(tick)) stroke=(GRID) {}
                text x=(left - 8.0) y=(y.at(tick) + 5.0) text-anchor="end" fill=(MUTED) { (show(tick)) }
            }
            g fill=(MUTED) text-anchor="middle" {
                @for level in &labelled { text x=(x.at(*level)) y=(bottom + 24.0) { (level) } }
                text x=(f64::midpoint(left, right)) y=(bottom + 48.0) { (title) }
            }
            @for (at, line) in lines.iter().enumerate() {
                // Spread them a little, so that no bar hides another.
                @let shift = (at as f64 - (lines.len() - 1) as f64 / 2.0) * (margin / 6.0).round();
                (line.draw(&self.levels.iter().map(|level| (x.at(*level) + shift).round()).collect::<Vec<_>>(), y, self.is_search()))
            }
        }
    }

    /// How the figures were measured, and on which machine.
    fn conditions(&self) -> [String; 2] {
        let Some(run) = self.groups.first().and_then(|group| group.runs.first()) else {
            return Default::default();
        };
        let points =
            self.groups.iter().flat_map(|group| self.levels.iter().map(|level| self.runs_at(group, *level)));
        let turns = |runs: Vec<&Run>| {
            let mut seeds: Vec<u64> = runs.iter().map(|run| run.seed).collect();
            seeds.sort_unstable();
            seeds.dedup();
            seeds.len() as u64
        };
        let (environment, parameters) = (&run.environment, &run.parameters);
        let rate =
            if self.axis == Axis::Rate { String::new() } else { format!("{}/s, ", parameters.rate_per_s) };
        let load = format!(
            "Median of up to {}, with bars from the least to the most. {} nodes, {rate}{} names, each held for {} ms.",
            counted(points.map(turns).max().unwrap_or(0), "run"),
            run.nodes,
            whole(parameters.keys.into()),
            parameters.hold_us as f64 / 1e3,
        );
        let server = environment.server.as_ref().map_or("no servers", |server| &server.version);
        let cpu = environment.cpu.as_deref().unwrap_or("Unknown processor");
        let build = if environment.profile == "debug" { ", debug build" } else { "" };
        let mut polls_us = self.groups.iter().filter_map(|group| group.runs[0].parameters.poll_us);
        let polls = match (self.axis, polls_us.next()) {
            (_, None) => String::new(),
            (Axis::Rate, Some(us)) => {
                format!(". Locks that poll pause for {} ms on average.", us as f64 / 1e3)
            }
            (Axis::Contention, Some(_)) => {
                ". A pause between polls is random, from zero to twice its mean.".to_owned()
            }
        };
        [load, format!("{cpu}, {}, {server}{build}{polls}", counted(environment.cores.into(), "core"))]
    }
}

/// The smallest and the largest value of all bars, if there is any.
fn finite_ends(lines: &[Line]) -> Option<(f64, f64)> {
    let points = lines.iter().flat_map(|line| line.points.iter().flatten());
    let values = points.flat_map(|point| [point.least, point.median, point.most]);
    let values: Vec<f64> = values.filter(|value| value.is_finite() && *value > 0.0).collect();
    (!values.is_empty()).then(|| ends(&values))
}

/// How many names the legend has in a row.
fn names_in_a_row(lines: &[Line]) -> usize {
    if lines.iter().any(|line| line.name.chars().count() > SHORT_NAME_CHARS_MAX) { 2 } else { 3 }
}

/// The names, ordered by colour.
fn legend(lines: &[Line]) -> Markup {
    let mut ordered: Vec<&Line> = lines.iter().collect();
    ordered.sort_by_key(|line| lines.iter().position(|first| first.colour == line.colour));
    let in_a_row = names_in_a_row(lines);
    html! {
        @for (at, line) in ordered.into_iter().enumerate() {
            @let (x, y) = (20.0 + 870.0 / in_a_row as f64 * (at % in_a_row) as f64, 76.0 + LINE * (at / in_a_row) as f64);
            line x1=(x) x2=(x + 34.0) y1=(y) y2=(y) stroke=(line.colour) stroke-width="3" stroke-dasharray=(line.dashes) {}
            text x=(x + 42.0) y=(y + 5.0) font-weight="600" {
                (line.name) @if line.is_unsafe { tspan fill=(BAD) { " ✗ not safe" } }
            }
        }
    }
}

impl Line {
    /// Draws the points at these positions.
    fn draw(&self, xs: &[f64], y: &Scale, bridges_gaps: bool) -> Markup {
        let height = |value: f64| if value.is_finite() { y.at(value) } else { y.positions.1 - UNSERVED };
        let mut placed: Vec<Option<(f64, Point)>> =
            xs.iter().zip(&self.points).map(|(x, point)| point.map(|point| (*x, point))).collect();
        placed.retain(|point| point.is_some() || !bridges_gaps);
        html! {
            g stroke=(self.colour) fill=(self.colour) stroke-width="2" {
                @for pair in placed.windows(2) {
                    @if let [Some((x1, from)), Some((x2, to))] = pair {
                        @let is_firm = to.median.is_finite() && !from.may_be_off && !to.may_be_off;
                        @if from.median.is_finite() {
                            line x1=(x1) y1=(height(from.median)) x2=(x2) y2=(height(to.median)) stroke-dasharray=(self.dashes) stroke-opacity=[(!is_firm).then_some("0.45")] {}
                        }
                    }
                }
                @for (x, point) in placed.iter().flatten() {
                    @if point.median.is_finite() {
                        line x1=(x) x2=(x) y1=(height(point.least)) y2=(height(point.most)) stroke-width="5" stroke-opacity="0.35" {}
                        circle cx=(x) cy=(height(point.median)) r="4" fill=[point.may_be_off.then_some("#ffffff")] {}
                    } @else {
                        text x=(x) y=(height(point.median) + 5.0) text-anchor="middle" stroke="none" font-weight="700" { "✕" }
                    }
                }
            }
        }
    }
}
