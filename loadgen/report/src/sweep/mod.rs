//! The latency of several locks against the rate, or against contention: as tables, and as a chart.
//!
//! - `chart`: draws the SVG.
//!
//! An option wins over `--scenario`, and a scenario wins over these defaults. A run measures 8 s, and up to two
//! minutes if a p99 needs that for its 1,000 samples. A length that the scenario sets stays as it is.
//!
//! A run that granted too little on a busy machine is undecided, and repeated twice (`--attempts`). If all are
//! undecided, the status is 4. A hollow point may be off. A cross marks a load at which more than 1 % of the acquisitions were not
//! granted.

mod chart;

use loadgen_record::text::{DOUBT, NOTHING, UNDECIDED, decimal, ms, whole};
use loadgen_record::{Run, Skew, disturbances};

use crate::comparison::{Group, Metric, Reading, Side, ends, median};
use crate::table::Table;

const PERFECT_QUEUE: &str = "perfect queue";

/// What changes from run to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Axis {
    /// Acquisitions per second.
    Rate,
    /// The percentage of the time for which the most popular name is wanted.
    Contention,
}

impl Axis {
    fn of(self, run: &Run) -> f64 {
        let parameters = &run.parameters;
        match self {
            Self::Rate => parameters.rate_per_s,
            Self::Contention => {
                let share =
                    parameters.skew.parse::<Skew>().map_or(0.0, |skew| skew.largest_share(parameters.keys));
                (parameters.rate_per_s * share * parameters.hold_us as f64 / 1e2).round() / 1e2
            }
        }
    }

    fn label(self, level: f64) -> String {
        match self {
            Self::Rate => format!("{level}/s"),
            Self::Contention => format!("{level} % busy"),
        }
    }
}

/// Runs of several locks at several levels of an axis.
#[derive(Debug)]
pub struct Sweep<'a> {
    axis: Axis,
    /// One for each lock and polling interval.
    groups: Vec<Group<'a>>,
    /// In ascending order.
    levels: Vec<f64>,
}

/// A figure at one level: the median of the turns, the least and the most. A time is infinite if the lock did not
/// serve the load.
#[derive(Clone, Copy, Debug)]
struct Point {
    median: f64,
    least: f64,
    most: f64,
    may_be_off: bool,
}

impl Point {
    /// From the runs that the machine has disturbed least. With a bound, that would leave out only misses.
    fn of(mut runs: Vec<&Run>, metric: &Metric) -> Option<Self> {
        let disturbance = |run: &&Run| (run.is_undecided(), run.was_busy());
        let least = runs.iter().map(disturbance).min()?;
        runs.retain(|run| run.bounds.max_p99_us.is_some() || disturbance(run) == least);
        let Reading { values, may_be_off } = Group { name: String::new(), runs }.reading(metric);
        let (least, most) = ends(&values);
        Some(Self { median: median(&values)?, least, most, may_be_off })
    }

    fn cell(&self, show: fn(f64) -> String) -> String {
        let mut cell = match self.median {
            f64::INFINITY => "not served".to_owned(),
            median => format!("{} ({} to {})", show(median), show(self.least), show(self.most)),
        };
        cell.extend(self.may_be_off.then_some(DOUBT));
        cell
    }
}

impl<'a> Sweep<'a> {
    pub fn new(axis: Axis, runs: &'a [Run]) -> Self {
        let mut groups =
            Group::by(runs, |a, b| (&a.lock, a.parameters.poll_us) == (&b.lock, b.parameters.poll_us));
        for group in groups.iter_mut().filter(|_| axis == Axis::Contention) {
            if let Some(poll_us) = group.runs[0].parameters.poll_us {
                group.name = format!("{}, polls every {} ms", group.name, poll_us as f64 / 1e3);
            }
        }
        let mut levels: Vec<f64> = runs.iter().map(|run| axis.of(run)).collect();
        levels.sort_by(f64::total_cmp);
        levels.dedup();
        Self { axis, groups, levels }
    }

    fn runs_at(&self, group: &Group<'a>, level: f64) -> Vec<&'a Run> {
        group.runs.iter().copied().filter(|run| self.axis.of(run) == level).collect()
    }

    /// A group's figure at each level.
    fn points(&self, group: &Group<'a>, metric: &Metric) -> Vec<Option<Point>> {
        self.levels.iter().map(|level| Point::of(self.runs_at(group, *level), metric)).collect()
    }

    /// The p99 of a perfect queue at each level. `None` if it is zero or unknown at all of them.
    fn perfect_queue(&self) -> Option<Vec<Option<Point>>> {
        let point = |level: &f64| {
            let mut runs: Vec<&Run> =
                self.groups.iter().flat_map(|group| self.runs_at(group, *level)).collect();
            // A seed gives every lock the same queue.
            runs.retain(|run| run.latency_us.perfect_queue.is_some());
            runs.sort_by_key(|run| run.seed);
            runs.dedup_by_key(|run| run.seed);
            Point::of(runs, &Metric::PERFECT_P99)
        };
        let points: Vec<Option<Point>> = self.levels.iter().map(point).collect();
        points.iter().flatten().any(|point| point.median > 0.0).then_some(points)
    }

    /// Why some lock has no p99 at some level, or only undecided runs. `None` if all have.
    pub fn gap(&self) -> Option<String> {
        let places =
            self.groups.iter().flat_map(|group| self.levels.iter().map(move |level| (group, *level)));
        let mut gaps = places.filter_map(|(group, level)| {
            let (runs, place) =
                (self.runs_at(group, level), format!("{} at {}", group.name, self.axis.label(level)));
            match Point::of(runs.clone(), &Metric::P99) {
                None if runs.is_empty() => Some(format!("{place} has no run")),
                None => Some(format!("{place} has too few acquisitions for a p99; give a longer --duration")),
                Some(_) if runs.iter().any(|run| !run.is_undecided()) => None,
                Some(_) => Some(format!("{place} is {UNDECIDED}: {}", disturbances(runs)?)),
            }
        });
        let first = gaps.next()?;
        Some(match gaps.count() {
            0 => first,
            others => format!("{first}. Other such points: {others}"),
        })
    }

    /// A row for each level and a column for each lock: p99, and against contention also the retries.
    pub fn tables(&self) -> Vec<Table> {
        let perfect = self.perfect_queue().map(|points| (PERFECT_QUEUE, points));
        let mut times = self.table("p99 in ms", &Metric::P99, perfect, |us| ms(Some(us)));
        let violations = self.groups.iter().map(|group| whole(violations(group)));
        let row = ["double acquisitions, all runs".to_owned()].into_iter().chain(violations);
        times.row(row.chain([NOTHING.to_owned()]).take(times.head.len()).collect::<Vec<_>>());
        let retries = (self.axis == Axis::Contention)
            .then(|| self.table("retries per grant", &Metric::RETRIES, None, decimal));
        [times].into_iter().chain(retries).collect()
    }

    fn table(
        &self,
        title: &str,
        metric: &Metric,
        last: Option<(&str, Vec<Option<Point>>)>,
        show: fn(f64) -> String,
    ) -> Table {
        let columns = self.groups.iter().map(|group| (group.name.as_str(), self.points(group, metric)));
        let (names, columns): (Vec<&str>, Vec<_>) = columns.chain(last).unzip();
        let title = format!("{title}, median (least to most)");
        let mut table = Table::new([title.as_str()].into_iter().chain(names));
        for (at, level) in self.levels.iter().enumerate() {
            let cells = columns
                .iter()
                .map(|points| points[at].map_or_else(|| NOTHING.to_owned(), |point| point.cell(show)));
            table.row([self.axis.label(*level)].into_iter().chain(cells));
        }
        table
    }
}

fn violations(group: &Group<'_>) -> u64 {
    group.runs.iter().map(|run| run.safety.exclusion_violations.count).sum()
}
