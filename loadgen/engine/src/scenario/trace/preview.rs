//! What was read of a log, told before the run, so that a misread shows at once.
//!
//! The text has the user's names. It is for standard error, and enters no file of the run.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashSet};
use std::time::Duration;

use loadgen_record::text::{counted, per_second, percent, time, whole};

use super::Trace;
use super::name::{path, quoted};

/// How many names are shown.
const MOST_WANTED: usize = 3;

/// Sums over the rows that are replayed.
pub(super) struct Demand {
    pub(super) rows_by_key: Vec<u32>,
    /// Their mean.
    pub(super) hold: Duration,
    /// That of the run.
    pub(super) length: Duration,
}

/// A rate that would round to nothing gets a longer unit.
fn rate(per_s: f64) -> String {
    if per_s < 0.1 { format!("{:.1} an hour", per_s * 3_600.0) } else { per_second(per_s) }
}

impl Trace {
    /// Sentences on the rows, the skipped lines, the times, the rate and the most wanted names, and then any warnings.
    pub(super) fn preview(&self, demand: &Demand) -> Vec<String> {
        let replay = &self.replay;
        let mut lines = vec![format!("trace: {} read ({})", self.about, replay.shown_columns())];
        lines.extend(replay.skipped.iter().map(|skipped| format!("trace: skipped {skipped}")));
        lines.push(format!("trace: its times go {}", self.hints.times));
        let (rows, length_s) = (replay.rows_in_window, demand.length.as_secs_f64());
        lines.push(format!(
            "trace: replaying {} in {length_s} s, which is {}, held for {} on average",
            counted(rows, "row"),
            rate(rows as f64 / length_s),
            time(demand.hold.as_secs_f64() * 1e9),
        ));
        let names = self.most_wanted(&demand.rows_by_key).into_iter();
        let names = names.map(|(count, name)| {
            format!("{} ({})", quoted(name), percent(Some(f64::from(count) / rows as f64)))
        });
        let all = counted(self.keys.len() as u64, "name");
        lines.push(format!("trace: {all}; most wanted: {}", names.collect::<Vec<_>>().join(", ")));
        let warnings =
            self.hints.kinds.iter().chain(&self.hints.misreads).cloned().chain(self.split_by_queries());
        lines.extend(warnings.map(|warning| format!("warning: {warning}")));
        lines
    }

    /// The names with the most rows. Of equal ones, the earliest in the log comes first.
    fn most_wanted(&self, rows_by_key: &[u32]) -> Vec<(u32, &str)> {
        let mut best = BinaryHeap::new();
        for (key, name) in self.names() {
            best.push((Reverse(rows_by_key[key as usize]), key, name));
            if best.len() > MOST_WANTED {
                best.pop();
            }
        }
        best.into_sorted_vec().into_iter().map(|(Reverse(rows), _, name)| (rows, name)).collect()
    }

    /// Says if names are URLs whose queries keep the requests for one path apart.
    fn split_by_queries(&self) -> Option<String> {
        let has_query = |name: &&String| name.split_once('?').is_some_and(|(before, _)| before.contains('/'));
        let with_query = self.keys.keys().filter(has_query).count() as u64;
        let columns = self.hints.columns_for_paths.as_ref().filter(|_| with_query > 0)?;
        let paths: HashSet<&str> = self.keys.keys().map(|name| path(name)).collect();
        Some(format!(
            "each query makes another name, which hides contention: {} of {} have one, on {}. --columns {columns} takes \
             the path alone",
            whole(with_query),
            counted(self.keys.len() as u64, "name"),
            counted(paths.len() as u64, "path"),
        ))
    }
}
