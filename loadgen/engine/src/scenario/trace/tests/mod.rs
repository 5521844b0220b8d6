//! Reads logs as a run would.

mod formats;
mod kinds_of_rows;
mod objects;
mod preview;

use std::time::Duration;

use super::{Choices, Trace};
use crate::scenario::{Hold, Scenario};

/// Reads a log with these keys of `[load]`, as a scenario file would have them.
fn read(text: impl AsRef<[u8]>, keys: &str) -> Result<Trace, String> {
    Ok(read_and_preview(text, keys)?.0)
}

/// What the user is told before the run.
fn preview(text: impl AsRef<[u8]>, keys: &str) -> String {
    read_and_preview(text, keys).unwrap().1.join("\n")
}

fn read_and_preview(text: impl AsRef<[u8]>, keys: &str) -> Result<(Trace, Vec<String>), String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let mut scenario = Scenario::parse("test", "test", &format!("load = {{ {keys} }}")).unwrap();
    scenario.load.trace = Some(file.path().to_owned());
    let hold = scenario.states("hold").then_some(Hold::Constant(Duration::ZERO));
    let length = scenario.states("duration").then_some(scenario.load.duration);
    let preview = scenario
        .read_trace(Choices { length, hold, replaces_holds: hold.is_some(), quiet: true })
        .map_err(|error| error.to_string())?;
    Ok((scenario.trace.unwrap(), preview))
}

/// Each row as `due name hold`, with times in milliseconds.
fn replayed(text: impl AsRef<[u8]>, keys: &str) -> Result<Vec<String>, String> {
    let trace = read(text, keys)?;
    let name = |key| trace.names().find(|(of, _)| *of == key).unwrap().1;
    let rows = trace.rows(1).unwrap().map(|(due, key, hold)| {
        format!("{:.0} {} {:.1}", due.as_secs_f64() * 1e3, name(key), hold.as_secs_f64() * 1e3)
    });
    Ok(rows.collect())
}
