//! Finds the runs and HDR files that the paths of a command line stand for.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::{Error, Run, compact_utc, is_run, read_run};

/// How many folders deep a search goes. A run in a suite in `results` is two deep.
const DEPTH_MAX: usize = 6;
/// The most files and folders that a search looks at.
const ENTRIES_MAX: usize = 100_000;
/// The commands that write a summary beside their runs, such as `suite.txt`.
const SUMMARIES: [&str; 5] = ["suite", "rates", "contention", "capacity", "demo"];
/// The page in a demo's folder.
pub const DEMO_PAGE: &str = "demo.html";
/// The folders beside it, with runs of other loads. A demo stands for its pauses, whose runs can be compared.
pub const LOST_SERVER_ACT: &str = "server-crash";
pub const PATCH_NIGHT_ACT: &str = "patch-night";
pub const WAITER_ACT: &str = "paused-waiter";
pub const CALM_ACT: &str = "calm";
/// Only demos up to 0.2.0 have it.
const BUSY_NAME_ACT: &str = "hot-name";

/// The name of the folder for a demo that began then.
pub fn demo_folder(started: SystemTime, seed: u64) -> String {
    format!("{}-demo-{seed}", compact_utc(started))
}

/// The runs and HDR files at these paths, in order.
///
/// A folder stands for the runs in and below it, sorted by name. If it has none, it stands for its HDR
/// files. Summaries are skipped, so that `suite/*` means the runs of a suite.
pub fn search(paths: &[PathBuf]) -> Result<Vec<PathBuf>, Error> {
    search_among(paths, without_merged_shards)
}

/// The same, but a folder stands only for the shards in and below it, if it has any.
pub fn search_shards(paths: &[PathBuf]) -> Result<Vec<PathBuf>, Error> {
    search_among(paths, |runs| {
        let is_whole = |run: &PathBuf| read_run(run).is_ok_and(|run| run.shard.is_none());
        let (whole, shards): (Vec<_>, Vec<_>) = runs.into_iter().partition(is_whole);
        Ok(if shards.is_empty() { whole } else { shards })
    })
}

fn search_among(
    paths: &[PathBuf],
    choose: impl Fn(Vec<PathBuf>) -> Result<Vec<PathBuf>, Error>,
) -> Result<Vec<PathBuf>, Error> {
    let mut all = Vec::new();
    for path in paths.iter().filter(|path| paths.len() == 1 || !(is_summary(path) || is_other_act(path))) {
        if is_run(path) || !path.is_dir() {
            all.push(path.clone());
            continue;
        }
        let mut found = Found::default();
        found.look_into(path, DEPTH_MAX)?;
        let found = if found.runs.is_empty() { found.files } else { choose(found.runs)? };
        if found.is_empty() {
            let path = path.display();
            return Err(format!("{path} holds no run.json, .hlog or .hgrm; name the folder of a run").into());
        }
        all.extend(found);
    }
    Ok(all)
}

fn is_summary(path: &Path) -> bool {
    has_suffix(path, &["txt", "html", "svg"])
        && path.file_stem().is_some_and(|stem| SUMMARIES.iter().any(|name| stem == *name))
}

/// An interrupted demo has no page, and a copy of a demo may have any name.
fn is_other_act(path: &Path) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let has_demos_name = || {
        let (started, seed) = path.parent()?.file_name()?.to_str()?.split_once("-demo-")?;
        Some(is_number(&started.replace(['T', 'Z'], "")) && is_number(seed))
    };
    [LOST_SERVER_ACT, PATCH_NIGHT_ACT, WAITER_ACT, CALM_ACT, BUSY_NAME_ACT]
        .iter()
        .any(|act| path.ends_with(act))
        && (path.with_file_name(DEMO_PAGE).exists() || has_demos_name() == Some(true))
}

fn is_histogram(path: &Path) -> bool {
    let unpacked = if has_suffix(path, &["gz"]) { &path.with_extension("") } else { path };
    has_suffix(unpacked, &["hlog", "hgrm", "hdr"])
}

fn has_suffix(path: &Path, suffixes: &[&str]) -> bool {
    path.extension().is_some_and(|suffix| suffixes.iter().any(|known| suffix == *known))
}

/// Drops the shards of runs that are there as a whole, which would count twice.
fn without_merged_shards(folders: Vec<PathBuf>) -> Result<Vec<PathBuf>, Error> {
    let runs = folders.iter().map(|folder| read_run(folder)).collect::<Result<Vec<_>, _>>()?;
    let is_part_of = |run: &Run, whole: &Run| {
        let mut machines = whole.merged.iter().flat_map(|merged| &merged.machines);
        (&run.lock, run.seed) == (&whole.lock, whole.seed)
            && machines.any(|part| (Some(part.shard), part.attempted) == (run.shard, run.attempted))
    };
    let kept =
        folders.into_iter().zip(&runs).filter(|(_, run)| !runs.iter().any(|whole| is_part_of(run, whole)));
    Ok(kept.map(|(folder, _)| folder).collect())
}

#[derive(Default)]
struct Found {
    runs: Vec<PathBuf>,
    files: Vec<PathBuf>,
    entries: usize,
}

impl Found {
    fn look_into(&mut self, folder: &Path, depth: usize) -> Result<(), Error> {
        let unreadable = |error| format!("cannot read {}: {error}", folder.display());
        let mut entries = Vec::new();
        for entry in fs::read_dir(folder).map_err(unreadable)? {
            self.entries += 1;
            if self.entries > ENTRIES_MAX {
                let folder = folder.display();
                return Err(format!(
                    "the search has met {ENTRIES_MAX} files at {folder}; name a smaller folder"
                )
                .into());
            }
            entries.push(entry.map_err(unreadable)?);
        }
        entries.sort_by_key(fs::DirEntry::file_name);
        // A run that is being written has a hidden name.
        for entry in entries.iter().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b".")) {
            let path = entry.path();
            // A link such as `latest` would count a run twice.
            let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
            if is_folder && is_run(&path) {
                self.runs.push(path);
            } else if is_folder && depth > 1 && !is_other_act(&path) {
                self.look_into(&path, depth - 1)?;
            } else if is_histogram(&path) {
                self.files.push(path);
            }
        }
        Ok(())
    }
}
