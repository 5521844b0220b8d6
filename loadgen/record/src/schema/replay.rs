//! How a log was replayed.

use serde::{Deserialize, Serialize};

use crate::text::{counted, whole};

/// What was read of a log, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// The columns in use, such as `time=time,name=path`.
    pub columns: String,
    pub rows_read: u64,
    pub rows_in_window: u64,
    /// Where the window begins, from the log's earliest row.
    pub from_ms: u64,
    /// Lines of free text without a time or a name.
    pub lines_skipped: u64,
    pub first_skipped_line: Option<u64>,
    /// Whether no time of the log has a fraction.
    pub whole_seconds: bool,
    /// Whether the rows were then spread within their seconds.
    pub spread: bool,
    /// Whether the holds were those of the log.
    pub own_holds: bool,
}

impl Replay {
    /// Says what became of the log's lines, of which a run has replayed so many.
    pub fn account(&self, replayed: u64) -> String {
        let (read, replayed) = (counted(self.rows_read, "row"), whole(replayed));
        let skipped = self.first_skipped_line.map(|line| {
            format!(
                "; skipped {} without a time or a name, the first being line {line}",
                counted(self.lines_skipped, "line")
            )
        });
        let times = match (self.whole_seconds, self.spread) {
            (_, true) => {
                "; its times are whole seconds, so rows were spread within them (--times written keeps them)"
            }
            (true, _) => "; its times are whole seconds, so rows came in bursts (--times spread avoids that)",
            _ => "",
        };
        format!("{read} read, {replayed} replayed ({}){}{times}", self.columns, skipped.unwrap_or_default())
    }
}
