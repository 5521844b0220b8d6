//! Recorded acquisitions, which a run replays.
//!
//! The user's file is read once, before the run, into a temporary file. So errors come early, and workers parse
//! nothing. Only the distinct names stay in memory.
//!
//! - `log`: reads the file. `columns`, `selection`: the columns and the rows that the user names. `name`: its names.
//! - `preview`: tells what was read.
//! - `spool`: the temporary file. `spread`: times within a second, for a log that has none.

#![cfg_attr(not(feature = "traces"), allow(dead_code))]

mod columns;
#[cfg(feature = "traces")]
mod log;
mod name;
mod preview;
mod selection;
mod spool;
mod spread;
#[cfg(test)]
#[cfg(feature = "traces")]
mod tests;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use loadgen_record::{Error, Replay, Skew};
use serde::{Deserialize, Serialize};

use super::{Hold, Load, Profile, Scenario, Stretch};
pub use columns::Columns;
#[cfg(feature = "traces")]
use log::read;
use preview::Demand;
pub use selection::{Condition, Selection};
use spool::{Row, Spool};
use spread::spread;

/// Into how many stages reports divide a replay, at most.
const STAGES_MAX: u64 = 12;

/// The due time from the start of the replay, the key and the hold of each row, in order.
pub(crate) type Rows = Box<dyn Iterator<Item = (Duration, u32, Duration)> + Send>;

/// When the rows of a log are due whose times are all whole seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Times {
    /// within their second, by the seed and in order
    Spread,
    /// all at the start of their second
    Written,
}

/// How to read a trace, beside what its load says.
#[derive(Clone, Copy, Debug, Default)]
pub struct Choices {
    /// That of the replay, if it may end before the log.
    pub length: Option<Duration>,
    /// For a log that has no holds.
    pub hold: Option<Hold>,
    /// Whether that is also for a log that has some.
    pub replaces_holds: bool,
    pub quiet: bool,
}

/// A trace that has been read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trace {
    spool: Spool,
    /// The time of the log at which the replay begins.
    start_ns: i64,
    speed: f64,
    /// That of the replay, in whole seconds.
    length: Duration,
    /// The same for the whole log, unless the user chose where to start.
    pub(crate) whole_length: Option<Duration>,
    pub(crate) longest_hold: Duration,
    pub(crate) replay: Replay,
    /// The file's name and its number of rows.
    pub(crate) about: String,
    /// The key of each name. Servers and workers see only the keys.
    #[serde(skip)]
    keys: Arc<HashMap<String, u32>>,
    #[serde(skip)]
    hints: Hints,
}

/// What the reader tells only the user: how it has read the log, and options that the user may have missed.
#[derive(Clone, Debug, Default, PartialEq)]
struct Hints {
    /// The first and the last time, in words.
    times: String,
    /// A warning that the rows are of several kinds.
    kinds: Option<String>,
    /// The value of `--columns` that would leave the names' queries out, unless they are left out already.
    columns_for_paths: Option<String>,
    /// Warnings that cells are not what the user takes them for.
    misreads: Vec<String>,
}

impl Scenario {
    /// Reads the trace that the load names, if any. Its figures replace the load's rate, names and holds.
    ///
    /// Returns sentences that show the user what was read. They have the log's names, so they belong in no report.
    pub fn read_trace(&mut self, choices: Choices) -> Result<Vec<String>, Error> {
        let Some(path) = self.load.trace.take() else {
            let Load { speed, pattern, columns, selection, from, times, .. } = &self.load;
            let chooses_cells =
                pattern.is_some() || *columns != Columns::default() || !selection.0.is_empty();
            return if *speed == 1.0 && !chooses_cells && from.is_none() && times.is_none() {
                Ok(Vec::new())
            } else {
                Err("--speed, --pattern, --columns, --where, --from and --times need a trace; add --trace FILE".into())
            };
        };
        if !(0.01..=100_000.0).contains(&self.load.speed) {
            return Err("the speed must be 0.01 to 100000".into());
        }
        let trace = read(&path, &self.load, choices)?;
        let demand = trace.describe(choices.length, &mut self.load)?;
        self.load.hold = choices.hold.filter(|_| !trace.replay.own_holds).unwrap_or(self.load.hold);
        let preview = trace.preview(&Demand { hold: self.load.hold.mean(), ..demand });
        self.trace = Some(trace);
        Ok(preview)
    }
}

impl Trace {
    /// Sets the load's figures to those of this trace, for limits, progress and reports.
    fn describe(&self, run_length: Option<Duration>, load: &mut Load) -> Result<Demand, Error> {
        let length_s = self.length.as_secs();
        let stage_s = length_s.div_ceil(STAGES_MAX);
        let mut by_stage = vec![0_u32; usize::try_from(length_s.div_ceil(stage_s))?];
        let (mut by_key, mut held) = (vec![0_u32; self.keys.len()], Duration::ZERO);
        // Runs with any seed must have the same figures, to count as repeats.
        for (due, key, hold) in self.rows(0)? {
            by_stage[usize::try_from(due.as_secs().min(length_s - 1) / stage_s)?] += 1;
            by_key[key as usize] += 1;
            held += hold;
        }
        let (rows, hottest) = (by_key.iter().sum::<u32>().max(1), by_key.iter().copied().max().unwrap_or(0));
        let stages = (0..).zip(by_stage).map(|(number, rows): (u64, u32)| {
            let length_s = stage_s.min(length_s - number * stage_s) as f64;
            Stretch::flat(
                length_s,
                if rows == 0 { 0.0 } else { (f64::from(rows) / length_s).clamp(0.1, 1e6) },
            )
        });
        // A longer run would prolong the last stage.
        let silence = (run_length > Some(self.length)).then(|| Stretch::flat(1.0, 0.0));
        load.profile = Profile::Stages(stages.chain(silence).collect());
        load.keys = u32::try_from(by_key.len())?;
        load.skew = Skew::Hot((f64::from(hottest) / f64::from(rows) * 1e4).round() / 1e4);
        load.hold = Hold::Constant(held / rows);
        (load.warm_up, load.cool_down) = (Duration::ZERO, Duration::ZERO);
        Ok(Demand { rows_by_key: by_key, hold: held / rows, length: run_length.unwrap_or(self.length) })
    }

    /// The rows, again and again until they fill this time. They come at least once.
    pub(crate) fn rows_until(&self, seed: u64, until: Duration) -> io::Result<Rows> {
        let mut all = self.rows(seed)?;
        for start_s in
            (0..until.as_secs()).step_by(usize::try_from(self.length.as_secs()).unwrap_or(usize::MAX)).skip(1)
        {
            let later = move |(due, key, hold)| (Duration::from_secs(start_s) + due, key, hold);
            all = Box::new(all.chain(self.rows(seed)?.map(later)));
        }
        Ok(all)
    }

    fn rows(&self, seed: u64) -> io::Result<Rows> {
        let (start_ns, speed, rows) = (self.start_ns, self.speed, self.spool.sorted()?);
        let due = move |Row { time_ns, key, hold_ns }| {
            (
                Duration::from_nanos(time_ns.abs_diff(start_ns)).div_f64(speed),
                key,
                Duration::from_nanos(hold_ns),
            )
        };
        Ok(if self.replay.spread {
            Box::new(spread(rows, self.spool.sorted()?, seed).map(due))
        } else {
            Box::new(rows.map(due))
        })
    }

    /// Each name as the file has it, with its key.
    pub(crate) fn names(&self) -> impl Iterator<Item = (u32, &str)> {
        self.keys.iter().map(|(name, key)| (*key, name.as_str()))
    }
}

#[cfg(not(feature = "traces"))]
fn read(_: &std::path::Path, _: &Load, _: Choices) -> Result<Trace, Error> {
    Err(crate::system::left_out("traces"))
}
