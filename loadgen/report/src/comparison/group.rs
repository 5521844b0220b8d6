//! Groups of runs.
//!
//! If both sides hold several locks, loadgen compares each lock's runs on one side with its runs on the other. The
//! search goes six folders deep, and follows no symbolic links. Runs with a mark are left out if five others
//! remain.

use std::collections::BTreeMap;

use loadgen_record::{Count, Doubt, OutageKind, Run, disturbances, is_peer, main_disturbance, title};

use super::failure::{Failure, Kind};
use super::turns::{Turns, turns};
use super::workload::{NotComparable, are_repeats, distinctions};
use super::{Figure, Marks, Metric, RUNS_MIN, Reading, Sample, Side, median};

/// Runs of one lock.
#[derive(Clone, Debug)]
pub struct Group<'a> {
    /// The lock's name, and what tells this group from others of the same lock.
    pub(crate) name: String,
    pub(crate) runs: Vec<&'a Run>,
}

impl<'a> Group<'a> {
    /// One group per lock, in the order of the runs.
    pub fn by_lock(runs: impl IntoIterator<Item = &'a Run>) -> Vec<Self> {
        Self::by(runs, |a, b| a.lock == b.lock)
    }

    /// One group per lock and load, in the order of the runs.
    pub fn by_lock_and_load(runs: impl IntoIterator<Item = &'a Run>) -> Vec<Self> {
        let mut groups = Self::by(runs, are_repeats);
        distinguish(&mut groups);
        groups
    }

    /// Groups the runs that belong together, and names each group after its lock.
    pub fn by(runs: impl IntoIterator<Item = &'a Run>, belong: fn(&Run, &Run) -> bool) -> Vec<Self> {
        let mut groups: Vec<Self> = Vec::new();
        for run in runs {
            match groups.iter_mut().find(|group| belong(group.runs[0], run)) {
                Some(group) => group.runs.push(run),
                None => groups.push(Self { name: title(&run.lock).to_owned(), runs: vec![run] }),
            }
        }
        groups
    }

    /// Two sides, with a group for each lock of each side. Without `names`, the sides of one lock are A and B.
    pub fn sides(
        a: impl IntoIterator<Item = &'a Run>,
        b: impl IntoIterator<Item = &'a Run>,
        names: Option<&[String; 2]>,
    ) -> Result<Vec<Self>, NotComparable> {
        let (of_a, mut of_b) = (Self::by_lock(a), Self::by_lock(b));
        let is_mixed = |group: &&Self| group.runs.iter().any(|run| !are_repeats(group.runs[0], run));
        if let Some(mixed) = of_a.iter().chain(&of_b).find(is_mixed) {
            return Err(NotComparable::Loads(mixed.name.clone()));
        }
        let one_each = of_a.len() == 1 && of_b.len() == 1;
        let mut groups = Vec::new();
        for a in of_a {
            let twin = of_b.iter().position(|b| b.subject() == a.subject());
            let other = twin.or_else(|| one_each.then_some(0));
            let b = of_b.remove(other.ok_or_else(|| NotComparable::Locks(a.name.clone()))?);
            let mut pair = [a, b];
            distinguish(&mut pair);
            let is_all_alike = one_each && pair[0].name == pair[1].name;
            for (at, group) in pair.iter_mut().enumerate() {
                let (side, lock) = (names.map(|names| &names[at]), group.subject());
                group.name = match side {
                    Some(side) if is_all_alike => side.clone(),
                    Some(side) if twin.is_none() && (side.contains(lock) || side.contains(title(lock))) => {
                        continue;
                    }
                    Some(side) => format!("{side} ({})", group.name),
                    None if twin.is_some() => format!("{} ({})", ["A", "B"][at], group.name),
                    None => continue,
                };
            }
            groups.extend(pair);
        }
        // A stored baseline may lack a peer that a later version adds to its suite.
        match of_b.iter().find(|b| !is_peer(b.subject())) {
            Some(b) => Err(NotComparable::Locks(b.name.clone())),
            None => Ok([groups, of_b].concat()),
        }
    }

    /// Whether any run found a violation.
    pub(crate) fn is_unsafe(&self) -> bool {
        self.runs.iter().any(|run| !run.safety.unsafe_because().is_empty())
    }

    /// What follows its name if it had no violation, and could have found one. `was` is that word, or its plural.
    pub(crate) fn without_violations(&self, was: &str) -> String {
        if self.runs.iter().any(|run| run.has_faults()) {
            return format!("{was} safe");
        }
        // The longer words cover unplanned outages.
        let no_faults = self.runs.iter().map(|run| run.no_faults()).max_by_key(|words| words.len());
        format!("had no double acquisition, and {}", no_faults.unwrap_or_default())
    }

    /// The stale writes that the resource refused for their fencing tokens.
    pub(crate) fn refused_writes(&self) -> u64 {
        self.runs.iter().map(|run| run.safety.refused_writes()).sum()
    }

    /// Why it has not shown its lock to be safe: a run fails for a doubt, or all have one.
    pub(crate) fn doubt_about_safety(&self) -> Option<Doubt> {
        let doubts: Vec<Doubt> = self.runs.iter().filter_map(|run| Doubt::of(run)).collect();
        let all_have_one = doubts.len() == self.runs.len();
        doubts.into_iter().max_by_key(|doubt| doubt.fails).filter(|doubt| doubt.fails || all_have_one)
    }

    /// How long each endpoint did not answer or vote, at most in one run.
    pub(super) fn longest_outages_ms(&self) -> BTreeMap<(usize, OutageKind), u64> {
        let mut all = BTreeMap::new();
        for (endpoint, server) in self.runs.iter().flat_map(|run| run.servers_with_outages()) {
            for (kind, length_ms) in server.outages_ms() {
                let longest_ms = all.entry((endpoint, kind)).or_insert(0);
                *longest_ms = length_ms.max(*longest_ms);
            }
        }
        all
    }

    /// The runs that stand for a measured figure, and whether it may be off. Runs that were interrupted are left out
    /// if any other remains, and those with a mark if enough others do.
    pub(crate) fn shown_runs(&self, metric: &Metric) -> (Vec<&'a Run>, bool) {
        let has_mark = |run: &&Run| {
            metric.quantile().map_or_else(|| is_distorted(run, metric), |at| run.may_be_off_at(at))
        };
        let mut runs = self.runs.clone();
        if runs.iter().any(|run| run.complete) {
            runs.retain(|run| run.complete);
        }
        if runs.iter().filter(|run| !has_mark(run)).count() >= RUNS_MIN {
            runs.retain(|run| !has_mark(run));
        }
        let may_be_off = runs.iter().any(has_mark);
        (runs, may_be_off)
    }

    /// The values of a figure, with the runs apart that do not count as `is_valid`.
    fn parted(&self, metric: &Metric, is_valid: impl Fn(&Run) -> bool) -> Sample {
        let runs = self.runs.iter();
        match metric.figure {
            Figure::Counted(_) => Sample { valid_runs: self.runs.len(), ..Sample::default() },
            Figure::Computed(figure) => {
                Sample::of(runs.filter_map(|run| figure(run)).map(|value| (true, Some(value))))
            }
            Figure::Measured(_) | Figure::Percentile(_) => {
                Sample::of(runs.map(|run| (is_valid(run), metric.measured_in(run))))
            }
        }
    }
}

fn is_distorted(run: &Run, metric: &Metric) -> bool {
    match metric.figure {
        Figure::Percentile(quantile) => run.is_distorted_at(quantile),
        Figure::Measured(_) => run.is_distorted(),
        Figure::Computed(_) | Figure::Counted(_) => false,
    }
}

/// Adds the settings in which the groups differ to their names.
fn distinguish(groups: &mut [Group<'_>]) {
    let firsts: Vec<&Run> = groups.iter().map(|group| group.runs[0]).collect();
    for (group, run) in groups.iter_mut().zip(&firsts) {
        group.name = [vec![group.name.clone()], distinctions(run, &firsts)].concat().join(", ");
    }
}

impl Side for Group<'_> {
    fn name(&self) -> &str {
        &self.name
    }

    fn subject(&self) -> &str {
        self.runs.first().map_or("", |run| &run.lock)
    }

    fn sample(&self, metric: &Metric) -> Sample {
        self.parted(metric, |run| !is_distorted(run, metric))
    }

    fn exported(&self, metric: &Metric) -> Sample {
        self.parted(metric, |run| run.unusable_because().is_none())
    }

    fn reading(&self, metric: &Metric) -> Reading {
        let (runs, may_be_off) = self.shown_runs(metric);
        let values = if metric.is_measured() {
            runs.iter().map(|run| metric.measured_in(run)).collect()
        } else {
            Some(self.sample(metric).valid)
        };
        Reading { values: values.unwrap_or_default(), may_be_off }
    }

    fn turns_with(&self, other: &Self, metric: &Metric) -> Option<[Turns; 2]> {
        let is_short = [self, other].iter().any(|side| side.sample(metric).valid_runs < RUNS_MIN);
        is_short.then(|| turns([self, other], metric))?
    }

    fn can_take_turns(&self) -> bool {
        true
    }

    fn has_faults(&self) -> bool {
        self.runs.iter().any(|run| !run.parameters.faults.is_empty() || run.were_servers_down())
    }

    fn rate_option(&self) -> &'static str {
        self.runs[0].parameters.rate_option()
    }

    fn limits(&self, metric: &Metric) -> [Option<f64>; 2] {
        let Some(quantile) = metric.quantile() else { return [self.value(metric); 2] };
        let whole = || self.runs.iter().filter(|run| run.has_whole_load());
        let is_refused = |run: &Run| run.acquire_us(quantile) == Some(f64::INFINITY);
        let is_its_own = |run: &Run| !run.was_busy() || (is_refused(run) && !run.may_blame_machine());
        let least = whole().filter(|run| is_its_own(run)).map(|run| run.without_lag_us(quantile));
        // Disturbed runs of a lock that is not safe must not open a gate that was closed to them.
        let most = whole().filter(|run| !self.is_unsafe() || !run.is_distorted_at(quantile));
        let most = most.map(|run| run.acquire_us(quantile));
        let [least, most] =
            [least.collect::<Option<Vec<_>>>(), most.collect()].map(|values| median(&values?));
        [least, most.into_iter().chain(self.value(metric)).reduce(f64::min)]
    }

    fn disturbances(&self) -> String {
        disturbances(self.runs.iter().copied()).unwrap_or_default()
    }

    fn marks(sides: &[Self]) -> Option<Marks> {
        let runs: Vec<&Run> = sides.iter().flat_map(|side| side.runs.iter().copied()).collect();
        main_disturbance(&runs).map(|(cause, remedy)| Marks { cause, remedy })
    }

    fn pooled(&self, metric: &Metric) -> Option<Count> {
        let Figure::Counted(figure) = metric.figure else { return None };
        let counts: Vec<Count> = self.runs.iter().filter_map(|run| figure(run)).collect();
        (!counts.is_empty()).then(|| Count::sum(&counts))
    }

    fn untested_because(&self) -> Option<String> {
        self.runs.iter().filter_map(|run| Doubt::of(run)).find(|doubt| doubt.fails).map(|doubt| doubt.reason)
    }

    fn failures(&self, _: &Metric) -> Vec<Failure> {
        Failure::among(&self.runs.iter().map(|run| Kind::of(run)).collect::<Vec<_>>())
    }

    fn has_failed(&self) -> bool {
        self.runs.iter().filter(|run| !run.was_served()).count() > self.runs.len() / 2
    }

    fn counts_late_grants(&self) -> bool {
        self.runs.iter().any(|run| run.granted_in_time.is_none())
    }
}
