//! Reads logs as a run would.

mod formats;
mod kinds_of_rows;
mod misreads;
mod objects;
mod patterns;
mod preview;
mod times;

use std::time::Duration;

use super::{Choices, Trace};
use crate::scenario::{Hold, Scenario};

/// Reads a log with these keys of `[load]`, as a scenario file would have them.
fn read(text: impl AsRef<[u8]>, keys: &str) -> Result<Trace, String> {
    Ok(read_and_preview(text, keys, None)?.0)
}

/// What the user is told before the run.
fn preview(text: impl AsRef<[u8]>, keys: &str) -> String {
    read_and_preview(text, keys, None).unwrap().1.join("\n")
}

/// `columns` replace those among the keys.
fn read_and_preview(
    text: impl AsRef<[u8]>,
    keys: &str,
    columns: Option<&str>,
) -> Result<(Trace, Vec<String>), String> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    let mut scenario = Scenario::parse("test", "test", &format!("load = {{ {keys} }}")).unwrap();
    scenario.load.trace = Some(file.path().to_owned());
    scenario.load.columns = columns.map_or(scenario.load.columns, |columns| columns.parse().unwrap());
    let hold = scenario.states("hold").then_some(Hold::Constant(Duration::ZERO));
    let length = scenario.states("duration").then_some(scenario.load.duration);
    let preview = scenario
        .read_trace(Choices { length, hold, replaces_holds: hold.is_some(), quiet: true })
        .map_err(|error| error.to_string())?;
    Ok((scenario.trace.unwrap(), preview))
}

/// Each row as `due name hold`, with times in milliseconds.
fn replayed(text: impl AsRef<[u8]>, keys: &str) -> Result<Vec<String>, String> {
    let trace = read(&text, keys)?;
    let rows = rows(&trace);
    // Every log of these tests must read the same with the columns that loadgen echoes.
    let again = read_and_preview(text, keys, trace.replay.columns_option.as_deref());
    assert_eq!(again.map(|(trace, _)| self::rows(&trace)).as_ref(), Ok(&rows), "{:?}", trace.replay);
    Ok(rows)
}

fn rows(trace: &Trace) -> Vec<String> {
    let name = |key| trace.names().find(|(of, _)| *of == key).unwrap().1;
    let rows = trace.rows(1).unwrap().map(|(due, key, hold)| {
        format!("{:.0} {} {:.1}", due.as_secs_f64() * 1e3, name(key), hold.as_secs_f64() * 1e3)
    });
    rows.collect()
}
