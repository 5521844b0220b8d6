//! The results folder of a run. It is written completely or not at all.

use std::fmt::Display;
use std::fs::{self, Permissions};
use std::io::{self, BufRead as _, BufReader, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use flate2::bufread::MultiGzDecoder;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tempfile::TempPath;

use crate::hdr::read::intervals;
use crate::hdr::{write_facts, write_hgrm, write_hlog};
use crate::text_file::{RUN_FILE_MIB_MAX, open, text_of};
use crate::{Error, Interval, Phase, Run, SCHEMA, Shard, Timeline, Violations, new_histogram};

const RUN_FILE: &str = "run.json";
pub(crate) const HLOG_FILE: &str = "intervals.hlog";
const PERFECT_QUEUE_FILE: &str = "perfect_queue.hlog";
const FAULTS_FILE: &str = "faults.jsonl";
const VIOLATIONS_FILE: &str = "violations.json";
/// The page in a run's folder.
pub const REPORT_FILE: &str = "report.html";
/// How many runs with the same scenario, lock and seed may begin in one second.
const NAMESAKES_MAX: u32 = 1_000;
/// The first bytes of a file that gzip has packed.
const GZIP: [u8; 2] = [0x1f, 0x8b];

/// All results of a run.
#[derive(Debug)]
pub struct Record {
    pub run: Run,
    /// Start of the measured part.
    pub started: SystemTime,
    /// One histogram per phase and second.
    pub timeline: Timeline,
    /// The acquisitions of a perfect queue under the same load. Empty if the run has none.
    pub perfect_queue: Timeline,
    pub faults: Vec<FaultLine>,
    pub violations: Violations,
    /// Files that are written, and not read back.
    pub extra: ExtraFiles,
}

/// A line of `faults.jsonl`. Times count from the start of the measured part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FaultLine {
    /// The name in scenario files, such as `pause-node`.
    pub fault: String,
    /// `node 5`, `nodes 0-9 and endpoint 0`.
    pub target: String,
    /// `restarted without its data`; often empty.
    pub detail: String,
    /// Whether the fault was simulated, because the endpoints were in memory.
    pub simulated: bool,
    pub planned_start_ms: f64,
    pub planned_end_ms: f64,
    pub actual_start_ms: f64,
    /// `None` if the fault never ended.
    pub actual_end_ms: Option<f64>,
}

impl FaultLine {
    /// The actual start and end, or the planned end if the actual one is unknown.
    pub fn span_ms(&self) -> (f64, f64) {
        let end_ms = self.actual_end_ms.unwrap_or(self.planned_end_ms);
        (self.actual_start_ms, end_ms.max(self.actual_start_ms))
    }
}

/// Additional files in a run's folder.
#[derive(Debug, Default)]
pub struct ExtraFiles {
    pub files: Vec<(String, Vec<u8>)>,
    /// Files that are too large for memory. They are moved into the folder.
    pub moved: Vec<(String, TempPath)>,
}

/// Checks that the results can be written, before the run starts.
pub fn check_writable(results: &Path) -> Result<(), Error> {
    let tried = fs::create_dir_all(results).and_then(|()| tempfile::tempfile_in(results));
    tried.map(drop).map_err(|error| not_writable(results, &error))
}

fn not_writable(results: &Path, cause: &io::Error) -> Error {
    format!("cannot write results into {}: {cause}; name another folder with --out", results.display()).into()
}

fn damaged(file: &Path, cause: impl Display) -> Error {
    format!("{} is damaged: {cause}", file.display()).into()
}

impl Record {
    /// Writes the run and its `page` to a new folder, and returns the folder. Moves the extra files there.
    pub fn save(&mut self, results: &Path, page: String) -> Result<PathBuf, Error> {
        let mut faults = Vec::new();
        for fault in &self.faults {
            serde_json::to_writer(&mut faults, fault)?;
            faults.push(b'\n');
        }
        let length_s = u32::try_from(self.run.measured_ms().div_ceil(1_000))?;
        let hlog = |timeline: &Timeline, phase: &str| -> Result<Vec<u8>, Error> {
            let (mut facts, mut hlog) = (Vec::new(), Vec::new());
            write_facts(&self.run, phase, "ns", &mut facts)?;
            write_hlog(timeline, self.started, length_s, &facts, &mut hlog)?;
            Ok(hlog)
        };
        let mut files = vec![
            (RUN_FILE.to_owned(), json(&self.run)?),
            (VIOLATIONS_FILE.to_owned(), json(&self.violations)?),
            (FAULTS_FILE.to_owned(), faults),
            (HLOG_FILE.to_owned(), hlog(&self.timeline, Phase::Acquire.name())?),
            (REPORT_FILE.to_owned(), page.into_bytes()),
        ];
        if self.run.latency_us.perfect_queue.is_some() {
            files.push((PERFECT_QUEUE_FILE.to_owned(), hlog(&self.perfect_queue, "perfect_queue")?));
        }
        for (phase, histogram) in self.timeline.totals() {
            let mut hgrm = Vec::new();
            write_hgrm(histogram, &mut hgrm)?;
            write_facts(&self.run, phase.name(), "ms", &mut hgrm)?;
            files.push((format!("{}.hgrm", phase.name()), hgrm));
        }
        let ExtraFiles { files: more, moved } = std::mem::take(&mut self.extra);
        files.extend(more);
        let Run { scenario, lock, seed, shard, merged, .. } = &self.run;
        let mut name = folder_name(self.started, scenario, lock, *seed);
        if let Some(Shard { number, of }) = shard {
            name += &format!("-{number}of{of}");
        } else if merged.is_some() {
            name += "-merged";
        }
        write_folder(results, &name, &files, moved)
    }

    /// Reads a run. `path` is its folder or its `run.json`.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let folder = if path.is_dir() { path } else { path.parent().unwrap_or(path) };
        let (hlog, faults, violations) =
            (folder.join(HLOG_FILE), folder.join(FAULTS_FILE), folder.join(VIOLATIONS_FILE));
        let lines = serde_json::Deserializer::from_str(&read(&faults)?).into_iter().collect::<Result<_, _>>();
        let run = read_run(path)?;
        let perfect_queue = run.latency_us.perfect_queue.as_ref().map(|_| folder.join(PERFECT_QUEUE_FILE));
        let perfect_queue = perfect_queue.filter(|file| file.exists()).map(|file| read_hlog(&file));
        Ok(Self {
            started: from_rfc3339(&run.started).unwrap_or(SystemTime::UNIX_EPOCH),
            run,
            timeline: read_hlog(&hlog)?,
            perfect_queue: perfect_queue.transpose()?.unwrap_or_default(),
            faults: lines.map_err(|error| damaged(&faults, error))?,
            violations: serde_json::from_str(&read(&violations)?)
                .map_err(|error| damaged(&violations, error))?,
            extra: ExtraFiles::default(),
        })
    }
}

/// The field that every schema has.
#[derive(Deserialize)]
struct Versioned {
    schema: u64,
}

/// Whether this is the folder of a run, or a JSON file such as its `run.json`.
pub fn is_run(path: &Path) -> bool {
    path.join(RUN_FILE).exists()
        || (!path.is_dir() && path.extension().is_some_and(|suffix| suffix == "json"))
}

/// Reads only `run.json`. `path` is this file or its folder.
pub fn read_run(path: &Path) -> Result<Run, Error> {
    let file = if path.is_dir() { path.join(RUN_FILE) } else { path.to_owned() };
    let text = read(&file)?;
    // Check the version first, because other schemas have other fields.
    let Versioned { schema: found } = serde_json::from_str(&text).map_err(|error| damaged(&file, error))?;
    if found != u64::from(SCHEMA) {
        return Err(format!(
            "{} has schema {found}, and this program reads schema {SCHEMA}; use the version that wrote it",
            file.display()
        )
        .into());
    }
    serde_json::from_str(&text).map_err(|error| damaged(&file, error))
}

/// Reads an interval log that this program wrote.
fn read_hlog(file: &Path) -> Result<Timeline, Error> {
    let ours = new_histogram();
    let mut timeline = Timeline::default();
    for interval in intervals(&read(file)?) {
        let interval = interval.map_err(|error| format!("{} {error}", file.display()))?;
        let phase = if interval.tag.is_empty() { Some(Phase::Acquire) } else { Phase::named(interval.tag) };
        let Some(phase) = phase else { continue };
        // Another range could take any amount of memory.
        if interval.range() != (ours.sigfig().into(), ours.low(), ours.high()) {
            return Err(damaged(file, "a histogram has another range than those of a run"));
        }
        let start = Duration::try_from_secs_f64(interval.start_s).map_err(|error| damaged(file, error))?;
        let second = u32::try_from(start.as_secs()).unwrap_or(u32::MAX);
        let added = timeline.add(Interval { second, phase, histogram: interval.histogram });
        added.map_err(|error| damaged(file, error))?;
    }
    Ok(timeline)
}

/// Reads a text file of a run. It may be packed with gzip.
pub(crate) fn read(file: &Path) -> Result<String, Error> {
    let unreadable = |reason: &dyn Display| -> Error {
        let remedy = if file.exists() { "" } else { "; name the folder of a run" };
        format!("cannot read {}: {reason}{remedy}", file.display()).into()
    };
    let mut opened = BufReader::new(open(file, RUN_FILE_MIB_MAX).map_err(|why| unreadable(&why))?);
    let is_packed = opened.fill_buf().map_err(|error| unreadable(&error))?.starts_with(&GZIP);
    let unpacked: Box<dyn Read> =
        if is_packed { Box::new(MultiGzDecoder::new(opened)) } else { Box::new(opened) };
    text_of(unpacked, RUN_FILE_MIB_MAX).map_err(|why| unreadable(&why))
}

fn json(value: &impl Serialize) -> Result<Vec<u8>, serde_json::Error> {
    let mut bytes = serde_json::to_vec_pretty(value)?;
    bytes.push(b'\n');
    Ok(bytes)
}

/// Writes a temporary folder and renames it, so that a folder with a run's name is always complete.
pub fn write_folder(
    results: &Path,
    name: &str,
    files: &[(String, Vec<u8>)],
    moved: Vec<(String, TempPath)>,
) -> Result<PathBuf, Error> {
    let not_writable = |error: io::Error| not_writable(results, &error);
    let of_file =
        |file: &str, error: io::Error| format!("cannot write {file} into {}: {error}", results.display());
    fs::create_dir_all(results).map_err(not_writable)?;
    let unfinished = tempfile::Builder::new()
        .prefix(".unfinished-")
        .permissions(Permissions::from_mode(0o777)) // less the umask: others may read the results
        .tempdir_in(results)
        .map_err(not_writable)?;
    for (file, contents) in files {
        fs::write(unfinished.path().join(file), contents).map_err(|error| of_file(file, error))?;
    }
    for (file, from) in moved {
        from.persist(unfinished.path().join(&file)).map_err(|error| of_file(&file, error.error))?;
    }
    for namesake in 1..=NAMESAKES_MAX {
        let path = results.join(if namesake == 1 { name.to_owned() } else { format!("{name}-{namesake}") });
        match fs::rename(unfinished.path(), &path) {
            Ok(()) => {
                // The folder has been renamed, so there is nothing to remove.
                let _moved = unfinished.keep();
                return Ok(path);
            }
            Err(_) if path.exists() => {}
            Err(cause) => return Err(not_writable(cause)),
        }
    }
    let folder = results.display();
    Err(format!("{folder} already holds {NAMESAKES_MAX} runs called {name}; move some away").into())
}

/// `<utc>-<scenario>-<lock>-<seed>`, with characters that every file system supports.
pub fn folder_name(started: SystemTime, scenario: &str, lock: &str, seed: u64) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let plain = |text: &str| text.chars().map(|c| if is_plain(c) { c } else { '-' }).collect::<String>();
    format!("{}-{}-{}-{seed}", compact_utc(started), plain(scenario), plain(lock))
}

/// `20261122T122153Z`
pub fn compact_utc(time: SystemTime) -> String {
    utc(time, "%Y%m%dT%H%M%SZ")
}

/// `2026-11-22T12:21:53Z`
pub fn rfc3339(time: SystemTime) -> String {
    utc(time, "%Y-%m-%dT%H:%M:%SZ")
}

/// The reverse of [`rfc3339`].
pub fn from_rfc3339(text: &str) -> Option<SystemTime> {
    text.parse::<Timestamp>().ok().map(SystemTime::from)
}

fn utc(time: SystemTime, format: &str) -> String {
    // Times outside the calendar become 1970.
    Timestamp::try_from(time).unwrap_or_default().strftime(format).to_string()
}
