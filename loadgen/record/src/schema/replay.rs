//! How a log was replayed.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::text::{argument, counted, whole};

/// What was read of a log, and how.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replay {
    /// The columns in use, such as `time=time,name=path`.
    pub columns: String,
    /// The same with their units, as a value for `--columns`. Missing in older runs.
    #[serde(default)]
    pub columns_option: Option<String>,
    pub rows_read: u64,
    pub rows_in_window: u64,
    /// Where the window begins, from the log's earliest row.
    pub from_ms: u64,
    /// Lines that were no rows, for any reason in `skipped`.
    pub lines_skipped: u64,
    pub first_skipped_line: Option<u64>,
    /// Those lines by their reason. Missing in older runs, which skipped only free text without a time or a name.
    #[serde(default)]
    pub skipped: Vec<Skipped>,
    /// Whether no time of the log has a fraction.
    pub whole_seconds: bool,
    /// Whether the rows were then spread within their seconds.
    pub spread: bool,
    /// Whether the holds were those of the log.
    pub own_holds: bool,
}

/// The lines of a log that were skipped for one reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skipped {
    pub reason: SkipReason,
    pub lines: u64,
    /// From 1.
    pub first_line: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SkipReason {
    /// `--where` left them out.
    NotSelected,
    /// The log is in JSON, and these lines have no whole object.
    NotJson,
    /// `--pattern` does not match them.
    NotMatched,
    NoTime,
    NoName,
    /// Their hold is -1, a dash, empty, or a word such as `n/a`.
    NoHold,
    /// A later version had another reason.
    #[serde(other)]
    Other,
}

impl fmt::Display for Skipped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self.reason {
            SkipReason::NotSelected => "that --where does not select",
            SkipReason::NotJson => "without valid JSON",
            SkipReason::NotMatched => "that --pattern does not match",
            SkipReason::NoTime => "without a time",
            SkipReason::NoName => "without a name",
            SkipReason::NoHold => "with a hold of -1 or none",
            SkipReason::Other => "for another reason",
        };
        write!(f, "{} {reason} (first: line {})", counted(self.lines, "line"), self.first_line)
    }
}

impl Replay {
    /// Counts a line that is no row.
    pub fn skip(&mut self, reason: SkipReason, line: u64) {
        self.lines_skipped += 1;
        self.first_skipped_line.get_or_insert(line);
        match self.skipped.iter_mut().find(|skipped| skipped.reason == reason) {
            Some(skipped) => skipped.lines += 1,
            None => self.skipped.push(Skipped { reason, lines: 1, first_line: line }),
        }
    }

    /// The columns as a user can paste them.
    pub fn shown_columns(&self) -> String {
        self.columns_option.as_deref().map_or_else(|| self.columns.clone(), argument)
    }

    /// Says what became of the log's lines, of which a run has replayed so many.
    pub fn account(&self, replayed: u64) -> String {
        let (read, replayed) = (counted(self.rows_read, "row"), whole(replayed));
        let skipped = self.first_skipped_line.map(|line| {
            let reasons =
                self.skipped.iter().map(Skipped::to_string).reduce(|all, next| format!("{all}, {next}"));
            let lines = counted(self.lines_skipped, "line");
            format!(
                "; skipped {}",
                reasons.unwrap_or_else(|| format!("{lines} without a time or a name (first: line {line})"))
            )
        });
        let times = match (self.whole_seconds, self.spread) {
            (_, true) => {
                "; its times are whole seconds, so rows were spread within them (--times written keeps them)"
            }
            (true, _) => "; its times are whole seconds, so rows came in bursts (--times spread avoids that)",
            _ => "",
        };
        format!(
            "{read} read, {replayed} replayed ({}){}{times}",
            self.shown_columns(),
            skipped.unwrap_or_default()
        )
    }
}
