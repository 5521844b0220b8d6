//! Ends or stops this process at a given point, once.

use std::str::FromStr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_once::verification::at_each_point;
use rustix::process::{Signal, getpid, kill_process};

/// What happens to the process and where, such as `kill:begun` or `stop:acted`.
#[derive(Clone, Debug)]
pub(crate) struct Halt {
    pub(crate) is_kill: bool,
    pub(crate) point: String,
}

impl FromStr for Halt {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.split_once(':') {
            Some(("kill", point)) => Ok(Self { is_kill: true, point: point.to_owned() }),
            Some(("stop", point)) => Ok(Self { is_kill: false, point: point.to_owned() }),
            _ => Err(format!("{text:?}: write kill:POINT or stop:POINT")),
        }
    }
}

static HALT: OnceLock<Halt> = OnceLock::new();
static IS_DONE: AtomicBool = AtomicBool::new(false);

pub(super) fn prepare(halt: Option<Halt>) {
    if let Some(halt) = halt {
        drop(HALT.set(halt));
        at_each_point(reach);
    }
}

/// Call this when the process reaches a point.
pub(super) fn reach(point: &'static str) {
    let Some(halt) = HALT.get().filter(|halt| halt.point == point) else { return };
    if !IS_DONE.swap(true, Ordering::AcqRel) {
        let signal = if halt.is_kill { Signal::KILL } else { Signal::STOP };
        kill_process(getpid(), signal).unwrap_or_else(|error| panic!("{error}"));
        // The signal may stop other threads first. Block this one until the harness lets it continue.
        std::io::stdin().read_line(&mut String::new()).unwrap_or_else(|error| panic!("{error}"));
    }
}
