//! Groups of HDR files, and their table of percentiles.

use std::collections::{BTreeMap, BTreeSet};

use loadgen_record::Count;
use loadgen_record::hdr::{Distribution, HdrFile};
use loadgen_record::text::{DOUBT, NOTHING, counted, listed, ms, printable, whole};

use super::doubt::RECORD_AGAIN;
use super::failure::{Failure, Kind};
use super::{Figure, Marks, Metric, Reading, Sample, Side, baseline, difference_cell, median};
use crate::table::Table;

/// The columns of the table, with their quantiles.
const COLUMNS: [(&str, f64); 6] =
    [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p99.9", 0.999), ("p99.99", 0.9999), ("max", 1.0)];

/// One tag of one or more files. Each file counts as a run.
#[derive(Clone, Debug)]
pub struct FileGroup<'a> {
    name: String,
    /// Empty for the lines without a tag.
    tag: &'a str,
    /// Whether it is of the first side.
    pub is_baseline: bool,
    parts: Vec<(&'a HdrFile, &'a Distribution)>,
}

impl<'a> FileGroup<'a> {
    /// A group for each tag of each side, ordered by tag. A side is one or more files. Programs find a group by
    /// its whole path, and people get a `short` name.
    pub fn by_tag(sides: &[&'a [HdrFile]], short: bool) -> Vec<Self> {
        let short_names = short_names(sides).filter(|_| short);
        let mut groups: Vec<Self> = Vec::new();
        for (at, (files, letter)) in sides.iter().zip(('A'..='Z').cycle()).enumerate() {
            let side = match (files, &short_names) {
                (_, Some(names)) => printable(names[at]),
                ([file], None) => file.name.clone(),
                _ => format!("{letter}, {}", counted(files.len() as u64, "file")),
            };
            let first = groups.len();
            for (file, (tag, samples)) in
                files.iter().flat_map(|file| file.series.iter().map(move |one| (file, one)))
            {
                if let Some(group) = groups[first..].iter_mut().find(|group| group.tag == tag) {
                    group.parts.push((file, samples));
                    continue;
                }
                let what = if tag.is_empty() { file.phase.as_ref() } else { Some(tag) };
                let name = what.map_or_else(|| side.clone(), |what| format!("{side}: {what}"));
                groups.push(Self { name, tag, is_baseline: first == 0, parts: vec![(file, samples)] });
            }
        }
        // If no tag is on two sides, the first side is the baseline of all, and must stay first.
        if groups
            .iter()
            .enumerate()
            .any(|(at, group)| groups[..at].iter().any(|other| other.tag == group.tag))
        {
            groups.sort_by_key(|group| group.tag);
        }
        groups
    }

    /// The distributions of the valid files, or of the invalid ones.
    pub(crate) fn parts(&self, valid: bool) -> impl Iterator<Item = &'a Distribution> {
        let parts = self.parts.iter().filter(move |(file, _)| file.invalid_because.is_none() == valid);
        parts.map(|(_, samples)| *samples)
    }

    /// The name of a file that tells for none of its tags how many acquisitions were not granted.
    pub fn file_without_refusals(&self) -> Option<&'a str> {
        let mut files = self.parts.iter().map(|(file, _)| *file);
        let silent = files.find(|file| file.series.iter().all(|(_, samples)| samples.not_granted.is_none()));
        silent.map(|file| file.name.as_str())
    }

    /// Whether it has the acquisitions of loadgen's own logs, and no other phase of theirs.
    pub fn is_acquisitions(&self) -> bool {
        self.tag.is_empty() && self.parts.iter().all(|(file, _)| file.phase.is_some())
    }

    /// The name of the valid files, or of the invalid ones.
    pub(crate) fn label(&self, valid: bool) -> String {
        if valid { self.name.clone() } else { format!("{}{DOUBT}", self.name) }
    }
}

/// The first part of their paths in which the sides differ. `None` unless that tells all of them apart.
fn short_names<'a>(sides: &[&'a [HdrFile]]) -> Option<Vec<&'a str>> {
    let part = |files: &&'a [HdrFile], depth: usize| {
        let mut parts = files.iter().map(|file| file.name.split('/').nth(depth));
        parts.next()?.filter(|first| parts.all(|other| other == Some(first)))
    };
    let levels =
        (0..).map_while(|depth| sides.iter().map(|files| part(files, depth)).collect::<Option<Vec<_>>>());
    levels.take_while(|_| sides.len() > 1).find(|parts| BTreeSet::from_iter(parts).len() == sides.len())
}

impl Side for FileGroup<'_> {
    fn name(&self) -> &str {
        &self.name
    }

    fn subject(&self) -> &str {
        self.tag
    }

    fn sample(&self, metric: &Metric) -> Sample {
        let Figure::Percentile(quantile) = metric.figure else {
            return Sample { valid_runs: self.parts.len(), ..Sample::default() };
        };
        Sample::of(self.parts.iter().map(|(file, samples)| {
            let value = samples.at_us(quantile).filter(|_| samples.has_samples_for(quantile));
            (file.invalid_because.is_none(), value)
        }))
    }

    fn reading(&self, metric: &Metric) -> Reading {
        let Sample { valid, valid_runs, invalid, .. } = self.sample(metric);
        Reading { values: if valid_runs > 0 { valid } else { invalid }, may_be_off: valid_runs == 0 }
    }

    /// The samples that have a time are the granted ones, if the files say how many have none.
    fn pooled(&self, metric: &Metric) -> Option<Count> {
        let all = || Distribution::sum(self.parts.iter().map(|(_, samples)| *samples));
        let is_known = self.parts.iter().all(|(_, samples)| samples.not_granted.is_some());
        (is_known && metric.name == Metric::GRANTED.name)
            .then(all)
            .map(|all| Count::new(all.timed(), all.count()))
    }

    /// A file states no bound on its refusals, so they count once the percentile falls on them.
    fn failures(&self, metric: &Metric) -> Vec<Failure> {
        let outcome = |(_, samples): &(&HdrFile, &Distribution)| {
            (samples.at_us(metric.quantile()?) == Some(f64::INFINITY)).then_some(Kind::Unserved)
        };
        Failure::among(&self.parts.iter().map(outcome).collect::<Vec<_>>())
    }

    fn disturbances(&self) -> String {
        let reasons = self.parts.iter().filter_map(|(file, _)| file.invalid_because.as_deref());
        reasons.collect::<Vec<_>>().join("; ")
    }

    /// One example of each kind of cause. In a file, further figures and the remedy follow a colon or a semicolon.
    fn marks(sides: &[Self]) -> Option<Marks> {
        let mut by_kind = BTreeMap::new();
        for (side, (file, _)) in sides.iter().flat_map(|side| side.parts.iter().map(move |part| (side, part)))
        {
            let Some(cause) = file.invalid_because.as_ref().and_then(|all| all.split([';', ':']).next())
            else {
                continue;
            };
            by_kind
                .entry(cause.replace(|c: char| !c.is_alphabetic(), ""))
                .or_insert_with(|| format!("{cause} ({})", side.name));
        }
        let causes: Vec<String> = by_kind.into_values().collect();
        (!causes.is_empty()).then(|| Marks { cause: listed(&causes), remedy: RECORD_AGAIN.to_owned() })
    }
}

/// A row for each group. With `differences`, a row of them follows each group that has a baseline. Only if it is
/// `verbose` do they say that they are untested or undecided.
pub fn percentile_table(groups: &[FileGroup<'_>], differences: bool, verbose: bool) -> Table {
    let mut table = Table::new(["latency in ms", "count"].into_iter().chain(COLUMNS.map(|(name, _)| name)));
    for (at, group) in groups.iter().enumerate() {
        for valid in [true, false].into_iter().filter(|valid| group.parts(*valid).next().is_some()) {
            let count = group.parts(valid).map(Distribution::count).fold(0, u64::saturating_add);
            let cells = COLUMNS.map(|(_, quantile)| cell(&group.parts(valid).collect::<Vec<_>>(), quantile));
            table.row([group.label(valid), whole(count)].into_iter().chain(cells));
        }
        let Some(first) = baseline(groups, at).filter(|_| differences) else { continue };
        let cells = COLUMNS.map(|(_, quantile)| {
            let is_it = |metric: &&Metric| metric.quantile() == Some(quantile);
            Metric::ALL
                .iter()
                .find(is_it)
                .map_or_else(String::new, |metric| difference_cell(metric, first, group, verbose))
        });
        if cells.iter().any(|cell| !cell.is_empty()) {
            table.row(["difference".to_owned(), String::new()].into_iter().chain(cells));
        }
    }
    table
}

/// The median of the files' values at a quantile, or the largest of their maxima.
fn cell(parts: &[&Distribution], quantile: f64) -> String {
    let values: Vec<f64> = parts.iter().filter_map(|samples| samples.at_us(quantile)).collect();
    let value = if quantile < 1.0 { median(&values) } else { values.into_iter().reduce(f64::max) };
    let text = match value {
        None => return NOTHING.to_owned(),
        // Only loadgen's own histograms end at a minute.
        Some(us) if us.is_finite() && us >= 1e6 => format!("{:.1}", us / 1e3),
        Some(us) if us > 0.0 && us < 10.0 => format!("{:.6}", us / 1e3),
        Some(us) => ms(Some(us)),
    };
    let is_chance = quantile < 1.0 && parts.iter().any(|samples| !samples.has_samples_for(quantile));
    if is_chance { format!("({text})") } else { text }
}

/// All that disturbed the runs of these files, as the files state it.
pub fn disturbed_files(files: &[HdrFile]) -> Vec<String> {
    files
        .iter()
        .filter_map(|file| Some(format!("What disturbed {}: {}.", file.name, file.invalid_because.as_ref()?)))
        .collect()
}

/// What a reader must know about the groups, and about their table.
pub fn file_notes(groups: &[FileGroup<'_>], table: &Table) -> Vec<String> {
    let mut notes = Vec::new();
    for group in groups {
        let all = Distribution::sum(group.parts.iter().map(|(_, samples)| *samples));
        if let Some(missing @ 1..) = all.not_granted {
            let (name, missing, all) = (&group.name, whole(missing), whole(all.count()));
            notes.push(format!(
                "{name}: {missing} of {all} acquisitions were not granted, and count as the slowest."
            ));
        }
    }
    if groups.iter().flat_map(|group| &group.parts).any(|(file, _)| file.is_table) {
        notes.push(
            "A table lists only some percentiles. For any other, this shows the next higher one.".to_owned(),
        );
    }
    if table.rows.iter().flat_map(|row| &row[1..]).any(|cell| cell.starts_with('(')) {
        notes.push("A percentile in parentheses has fewer than ten samples beyond it.".to_owned());
    }
    notes
}
