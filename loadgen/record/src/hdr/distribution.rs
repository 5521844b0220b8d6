//! The distributions in HDR files, in a common unit.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use hdrhistogram::Histogram;

use super::read::{Contents, Series, Stated, TimeUnit, parse, rank};
use crate::folder::{HLOG_FILE, read};
use crate::text::whole;
use crate::{Error, LONGEST_US, Phase, Run, is_run, read_run};

/// A percentile with fewer samples beyond it depends more on chance than on the system.
const SAMPLES_BEYOND_MIN: f64 = 10.0;
/// The most samples in a series: a million a second for eleven days. The bound on a share takes longer with more.
const SAMPLES_MAX: u64 = 1_000_000_000_000;

/// The times of some operations.
#[derive(Clone, Debug, PartialEq)]
pub struct Distribution {
    /// Ascending times in microseconds, each with the number of samples up to and including it.
    steps_us: Vec<(f64, u64)>,
    /// Acquisitions without a time, which count as slower than all others. `None` if the source does not tell.
    pub not_granted: Option<u64>,
}

impl Distribution {
    /// The samples of a run's histogram, which has those of `sent` acquisitions that were granted.
    pub fn of(times_ns: &Histogram<u64>, sent: u64) -> Self {
        let us = |ns: u64| if ns < times_ns.low() { 0.0 } else { (ns as f64 / 1e3).round().min(LONGEST_US) };
        let steps = times_ns.iter_recorded().scan(0, |so_far, step| {
            *so_far += step.count_at_value();
            Some((us(step.value_iterated_to()), *so_far))
        });
        Self { steps_us: steps.collect(), not_granted: Some(sent.saturating_sub(times_ns.len())) }
    }

    /// All samples of these distributions together.
    pub fn sum<'a>(parts: impl IntoIterator<Item = &'a Self>) -> Self {
        let (mut counts, mut not_granted) = (Vec::new(), Some(0_u64));
        for part in parts {
            let before = [0].into_iter().chain(part.steps_us.iter().map(|(_, so_far)| *so_far));
            counts.extend(
                part.steps_us.iter().zip(before).map(|((us, so_far), before)| (*us, so_far - before)),
            );
            not_granted = match (not_granted, part.not_granted) {
                (Some(sum), Some(count)) => Some(sum.saturating_add(count)),
                // Known refusals must stay in the percentiles.
                (sum, count) => sum.or(count).filter(|count| *count > 0),
            };
        }
        counts.sort_by(|(a, _), (b, _)| a.total_cmp(b));
        let steps = counts.into_iter().scan(0_u64, |so_far, (us, count)| {
            *so_far = so_far.saturating_add(count);
            Some((us, *so_far))
        });
        Self { steps_us: steps.collect(), not_granted }
    }

    /// The number of samples that have a time.
    pub fn timed(&self) -> u64 {
        self.steps_us.last().map_or(0, |(_, so_far)| *so_far)
    }

    /// The number of all samples.
    pub fn count(&self) -> u64 {
        self.timed().saturating_add(self.not_granted.unwrap_or(0))
    }

    /// The time at this quantile. It is infinite if it falls on an acquisition that was not granted, and `None` if
    /// there are no samples.
    pub fn at_us(&self, quantile: f64) -> Option<f64> {
        let rank = rank(quantile, self.count());
        let step = self.steps_us.partition_point(|(_, so_far)| (*so_far as f64) < rank);
        (self.count() > 0).then(|| self.steps_us.get(step).map_or(f64::INFINITY, |(us, _)| *us))
    }

    /// Whether ten samples are beyond this quantile.
    pub fn has_samples_for(&self, quantile: f64) -> bool {
        self.count() as f64 * (1.0 - quantile) + 1e-6 >= SAMPLES_BEYOND_MIN
    }
}

/// A log or a table of percentiles.
#[derive(Clone, Debug, PartialEq)]
pub struct HdrFile {
    /// Its path, for people.
    pub name: String,
    /// Whether the file lists only some percentiles.
    pub is_table: bool,
    /// What the series without a tag measures, if the file says so.
    pub phase: Option<String>,
    /// Why the run was invalid, if the file says so, or that the file lacks samples.
    pub invalid_because: Option<String>,
    /// Each tag with its samples. The empty tag stands for the lines without one.
    pub series: Vec<(String, Distribution)>,
}

impl HdrFile {
    fn new(path: &Path, contents: Contents, unit: TimeUnit) -> Self {
        let Contents { stated, is_table, mut series, .. } = contents;
        let Stated { phase, invalid_because, not_granted, attempted, .. } = stated;
        let not_granted = not_granted.filter(|_| phase.as_deref() == Some(Phase::Acquire.name()));
        let untagged = series.iter().find(|series| series.tag.is_empty());
        let timed = untagged.and_then(|series| series.steps.last()).map_or(0, |(_, count)| *count);
        let granted = attempted.zip(not_granted).map(|(all, refused)| all.saturating_sub(refused));
        let missing = granted.filter(|granted| timed < *granted).map(|granted| {
            format!(
                "the file has only {} of its run's {} samples, so lines are missing",
                whole(timed),
                whole(granted)
            )
        });
        let invalid_because = missing.into_iter().chain(invalid_because).reduce(|a, b| format!("{a}; {b}"));
        if not_granted > Some(0) && series.iter().all(|series| !series.tag.is_empty()) {
            series.insert(0, Series { tag: String::new(), steps: Vec::new() });
        }
        let series = series.into_iter().map(|Series { tag, steps }| {
            let steps_us = steps.into_iter().map(|(value, so_far)| (unit.to_us(value), so_far)).collect();
            let not_granted = not_granted.filter(|_| tag.is_empty());
            (tag, Distribution { steps_us, not_granted })
        });
        Self { name: path.display().to_string(), is_table, phase, invalid_because, series: series.collect() }
    }

    /// The files of several load generators as one, with the samples of each tag added up. `None` if there are none.
    pub fn sum(files: &[Self]) -> Option<Self> {
        let (first, others) = files.split_first()?;
        let mut tags = BTreeMap::<&String, Vec<&Distribution>>::new();
        for (tag, samples) in files.iter().flat_map(|file| &file.series) {
            tags.entry(tag).or_default().push(samples);
        }
        let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
        Some(Self {
            name: format!("{}{more}", first.name),
            is_table: files.iter().any(|file| file.is_table),
            phase: first.phase.clone().filter(|_| others.iter().all(|file| file.phase == first.phase)),
            invalid_because: files.iter().find_map(|file| file.invalid_because.clone()),
            series: tags.into_iter().map(|(tag, parts)| (tag.clone(), Distribution::sum(parts))).collect(),
        })
    }

    /// Tags each file's samples with what they measure, if a side mixes such files. They would count as runs of one thing.
    pub fn tell_phases_apart(sides: &mut [Vec<Self>]) {
        let is_mixed = |files: &Vec<Self>| {
            files.iter().filter_map(|file| file.phase.as_ref()).collect::<BTreeSet<_>>().len() > 1
        };
        if !sides.iter().any(is_mixed) {
            return;
        }
        for Self { phase, series, .. } in sides.iter_mut().flatten() {
            for (tag, _) in series.iter_mut().filter(|(tag, _)| tag.is_empty()) {
                *tag = phase.clone().unwrap_or_default();
            }
        }
    }

    /// Keeps only the series with the first of these tags that the file has, as if it had no tag. `acquire` is the one
    /// without a tag in loadgen's own logs.
    pub fn keep_tag(&mut self, wanted: &[String]) -> Result<(), Error> {
        let name = |tag: &String| self.phase.as_ref().filter(|_| tag.is_empty()).unwrap_or(tag).clone();
        let names: Vec<String> = self.series.iter().map(|(tag, _)| name(tag)).collect();
        let position = |wanted: &String| {
            self.series.iter().zip(&names).position(|((tag, _), name)| tag == wanted || name == wanted)
        };
        // A file without tags has nothing to choose from.
        let is_untagged = matches!(&self.series[..], [(tag, _)] if tag.is_empty());
        let Some(at) = wanted.iter().find_map(position).or_else(|| is_untagged.then_some(0)) else {
            return Err(format!("{} has none of the tags {wanted:?}; it has {names:?}", self.name).into());
        };
        self.series = vec![(String::new(), self.series.swap_remove(at).1)];
        self.phase = Some(names[at].clone()).filter(|name| !name.is_empty());
        Ok(())
    }
}

/// Reads HDR files. The folder of a run stands for its interval log.
///
/// `units` are for the files that state none: one for all, or one for each in order.
pub fn read_files(paths: &[PathBuf], units: &[TimeUnit]) -> Result<Vec<HdrFile>, Error> {
    let contents = paths.iter().map(|path| contents(path)).collect::<Result<Vec<_>, _>>()?;
    let units = units_of(paths, &contents, units)?;
    let file =
        |((path, contents), unit): ((&PathBuf, Contents), TimeUnit)| HdrFile::new(path, contents, unit);
    let files: Vec<HdrFile> = paths.iter().zip(contents).zip(units).map(file).collect();
    match files.iter().find(|file| file.series.iter().any(|(_, samples)| samples.count() > SAMPLES_MAX)) {
        Some(file) => Err(format!("{} is too large: a tag may have 10^12 samples", file.name).into()),
        None => Ok(files),
    }
}

/// The unit of each file. Released versions did not read the unit in a table's head, so one may be given for it too.
fn units_of(paths: &[PathBuf], contents: &[Contents], given: &[TimeUnit]) -> Result<Vec<TimeUnit>, Error> {
    let unstated = || contents.iter().filter(|file| file.stated.unit.is_none());
    let lacking = unstated().filter(|file| file.head_unit.is_none()).count();
    let is_for_heads = given.len() == unstated().count() || (given.len() == 1 && lacking == 0);
    let fits = is_for_heads || given.len() == 1 || given.len() == lacking;
    let mut given = given.iter().copied().filter(|_| fits).cycle();
    let unit = |(path, file): (&PathBuf, &Contents)| -> Result<TimeUnit, Error> {
        let path = path.display();
        match (file.stated.unit, file.head_unit) {
            (Some(unit), _) => Ok(unit),
            (None, Some(own)) => match is_for_heads.then(|| given.next()).flatten().filter(|unit| *unit != own) {
                None => Ok(own),
                Some(other) => {
                    Err(format!("{path} has its values in {}, not in {}; leave its --unit out", own.name(), other.name()).into())
                }
            },
            (None, None) => given.next().ok_or_else(|| {
                let others = match lacking {
                    1 => String::new(),
                    _ => format!(". {lacking} files state none: name one unit for all, or one for each, as in --unit us,ms"),
                };
                format!("{path} does not state the unit of its values; add --unit ns, us, ms or s{others}").into()
            }),
        }
    };
    paths.iter().zip(contents).map(unit).collect()
}

/// Gives the run at this path the percentiles that `run.json` lacks, from its interval log.
pub fn read_percentiles(path: &Path, run: &mut Run, quantiles: &[f64]) -> Result<(), Error> {
    let file = HdrFile::new(path, contents(path)?, TimeUnit::Nanoseconds);
    let acquisitions = file.series.iter().find(|(tag, _)| tag.is_empty()).map(|(_, samples)| samples);
    let at_us = |quantile| acquisitions.filter(|samples| samples.has_samples_for(quantile))?.at_us(quantile);
    run.latency_us.further = quantiles.iter().map(|&quantile| (quantile, at_us(quantile))).collect();
    Ok(())
}

fn contents(path: &Path) -> Result<Contents, Error> {
    let parsed = |file: &Path| -> Result<Contents, Error> {
        parse(&read(file)?).map_err(|error| format!("{} {error}", file.display()).into())
    };
    if !is_run(path) {
        return parsed(path);
    }
    // The logs of older runs state nothing.
    let run = read_run(path)?;
    let stated = Stated {
        unit: Some(TimeUnit::Nanoseconds),
        phase: Some(Phase::Acquire.name().to_owned()),
        invalid_because: run.unusable_because(),
        not_granted: Some(run.attempted.saturating_sub(run.granted)),
        attempted: Some(run.attempted),
    };
    let folder = if path.is_dir() { path } else { path.parent().unwrap_or(path) };
    Ok(Contents { stated, ..parsed(&folder.join(HLOG_FILE))? })
}
