//! Recorded acquisitions, which a run replays.
//!
//! The user's file is read once, before the run, into a temporary file. So errors come early, and workers parse
//! nothing. Only the distinct names stay in memory.
//!
//! - `table`: finds the rows and columns of a CSV file. `cell`: reads its times. `spool`: the temporary file.

#[cfg(feature = "traces")]
mod cell;
mod spool;
#[cfg(feature = "traces")]
mod table;
#[cfg(test)]
#[cfg(feature = "traces")]
mod tests;

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use loadgen_record::{Error, Skew};
use serde::{Deserialize, Serialize};

use super::{Hold, Load, Profile, Scenario, Stretch};
use crate::system::clock::duration_ns;
use spool::{Row, Spool, SpoolWriter};
#[cfg(feature = "traces")]
use table::read_rows;

const ROWS_MAX: u64 = 100_000_000;
const NAMES_MAX: u32 = 5_000_000;
/// The checker keeps all other grants until a lease ends.
const HOLD_MAX: Duration = Duration::from_secs(15 * 60);
/// That of the replay, at its speed.
const LENGTH_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Into how many stages reports divide a replay, at most.
const STAGES_MAX: u64 = 12;

/// The due time from the start of the replay, the key and the hold of each row, in order.
pub(crate) type Rows = Box<dyn Iterator<Item = (Duration, u32, Duration)> + Send>;

/// A trace that has been read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Trace {
    spool: Spool,
    first_ns: i64,
    speed: f64,
    pub(crate) longest_hold: Duration,
    /// The file's name and its number of rows.
    pub(crate) about: String,
    /// The key of each name. Servers and workers see only the keys.
    #[serde(skip)]
    keys: Arc<HashMap<String, u32>>,
}

impl Scenario {
    /// Reads the trace that the load names, if any. Its figures replace the load's rate, names and holds.
    pub fn read_trace(&mut self) -> Result<(), Error> {
        let Some(path) = self.load.trace.take() else {
            return if self.load.speed == 1.0 {
                Ok(())
            } else {
                Err("a speed needs a trace; add --trace FILE".into())
            };
        };
        if !(0.01..=100_000.0).contains(&self.load.speed) {
            return Err("the speed must be 0.01 to 100000".into());
        }
        let (trace, length) = Trace::read(&path, self.load.speed)?;
        trace.describe(length, &mut self.load)?;
        self.trace = Some(trace);
        Ok(())
    }
}

impl Trace {
    /// Also returns when the last row is due.
    fn read(path: &Path, speed: f64) -> Result<(Self, Duration), Error> {
        let (mut spool, mut keys) = (SpoolWriter::new()?, HashMap::<String, u32>::new());
        let (mut rows, mut first_ns, mut last_ns) = (0, i64::MAX, i64::MIN);
        let (mut length, mut longest_hold) = (Duration::ZERO, Duration::ZERO);
        read_rows(path, &mut |time_ns, name, hold| {
            let next = u32::try_from(keys.len())?;
            let key = keys.get(name).copied().unwrap_or_else(|| *keys.entry(name.to_owned()).or_insert(next));
            (rows, first_ns, last_ns) = (rows + 1, first_ns.min(time_ns), last_ns.max(time_ns));
            length = Duration::from_nanos(last_ns.abs_diff(first_ns)).div_f64(speed);
            longest_hold = longest_hold.max(hold);
            if rows > ROWS_MAX || key >= NAMES_MAX {
                return Err(
                    format!("the limits are {ROWS_MAX} rows and {NAMES_MAX} names; replay a part").into()
                );
            }
            if length >= LENGTH_MAX {
                return Err(
                    "with this time, the replay would take over 24 hours; correct it, or raise --speed"
                        .into(),
                );
            }
            if hold > HOLD_MAX {
                return Err("the hold is over 15 minutes; check its unit, or shorten it".into());
            }
            Ok(spool.push(Row { time_ns, key, hold_ns: duration_ns(hold) })?)
        })?;
        if rows == 0 {
            return Err(format!("{} has no rows below its header", path.display()).into());
        }
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        let about = format!("{file}, {}", loadgen_record::text::counted(rows, "row"));
        Ok((
            Self { spool: spool.finish()?, first_ns, speed, longest_hold, about, keys: Arc::new(keys) },
            length,
        ))
    }

    /// Sets the load's figures to those of this trace, for limits, progress and reports.
    fn describe(&self, last_due: Duration, load: &mut Load) -> Result<(), Error> {
        let length_s = last_due.as_secs() + 1;
        let stage_s = length_s.div_ceil(STAGES_MAX);
        let mut by_stage = vec![0_u32; usize::try_from(length_s.div_ceil(stage_s))?];
        let (mut by_key, mut held) = (vec![0_u32; self.keys.len()], Duration::ZERO);
        for (due, key, hold) in self.rows()? {
            by_stage[usize::try_from(due.as_secs() / stage_s)?] += 1;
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
        load.profile = Profile::Stages(stages.collect());
        load.keys = u32::try_from(by_key.len())?;
        load.skew = Skew::Hot((f64::from(hottest) / f64::from(rows) * 1e4).round() / 1e4);
        load.hold = Hold::Constant(held / rows);
        (load.warm_up, load.cool_down) = (Duration::ZERO, Duration::ZERO);
        Ok(())
    }

    pub(crate) fn rows(&self) -> io::Result<Rows> {
        let (first_ns, speed) = (self.first_ns, self.speed);
        Ok(Box::new(self.spool.sorted()?.map(move |Row { time_ns, key, hold_ns }| {
            (
                Duration::from_nanos(time_ns.abs_diff(first_ns)).div_f64(speed),
                key,
                Duration::from_nanos(hold_ns),
            )
        })))
    }

    /// Each name as the file has it, with its key.
    pub(crate) fn names(&self) -> impl Iterator<Item = (u32, &str)> {
        self.keys.iter().map(|(name, key)| (*key, name.as_str()))
    }
}

/// Takes the time in nanoseconds, the name and the hold of a row.
type TakeRow<'a> = &'a mut dyn FnMut(i64, &str, Duration) -> Result<(), Error>;

#[cfg(not(feature = "traces"))]
fn read_rows(_: &Path, _: TakeRow<'_>) -> Result<(), Error> {
    Err(crate::system::left_out("traces"))
}
