//! The logs that loadgen replays: tables, text, JSON and gzip.
//!
//! The first line of an input has the options, as keys of a scenario's `[load]`. The rest is the log.

use std::io::Write as _;

use loadgen_engine::scenario::{Choices, Scenario};

/// A message may list forty fields, whose characters may all need an escape.
const MESSAGE_BYTES_MAX: usize = 64 << 10;

pub(super) fn run(bytes: &[u8]) {
    let (options, log) =
        bytes.split_at(bytes.iter().position(|byte| *byte == b'\n').map_or(0, |end| end + 1));
    let options = String::from_utf8_lossy(options);
    let Ok(mut scenario) = Scenario::parse("fuzz", "fuzz", &format!("load = {{ {} }}", options.trim()))
    else {
        return;
    };
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file can be created");
    file.write_all(log).expect("it can be written");
    scenario.load.trace = Some(file.path().to_owned());
    let choices = Choices {
        length: scenario.states("duration").then_some(scenario.load.duration),
        hold: scenario.states("hold").then_some(scenario.load.hold),
        replaces_holds: scenario.states("hold"),
        quiet: true,
    };
    match scenario.read_trace(choices) {
        Ok(preview) => {
            preview.iter().for_each(|sentence| check_message(sentence));
            assert!(scenario.trace.is_some() && scenario.load.keys > 0);
        }
        Err(error) => check_message(&error.to_string()),
    }
}

/// A log's text must not reach a terminal as commands.
fn check_message(message: &str) {
    assert!(message.len() <= MESSAGE_BYTES_MAX && !message.contains(char::is_control), "{message:?}");
}
