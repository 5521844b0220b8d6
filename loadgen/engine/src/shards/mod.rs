//! The clocks of several machines that share a run.
//!
//! Every machine draws the same arrivals from the same seed, and sends those of its own nodes. `loadgen
//! merge` checks all histories together, on the clock of an endpoint that all machines have read.
//!
//! - `watch`: reads the endpoints' clocks. `clock`: converts between clocks.

mod clock;
mod watch;

use std::fmt;
use std::str::FromStr;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

pub use clock::Clock;
pub(crate) use clock::ClockLog;
use loadgen_record::Shard;

pub(crate) use watch::ClockWatch;

/// Describes a shard.
pub const SHARD_FILE: &str = "shard.json";
/// The history of a shard.
pub const HISTORY_FILE: &str = "history.bin";
/// The version of both files.
const SCHEMA: u32 = 2;

/// The contents of `shard.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShardFile {
    pub schema: u32,
    /// The program's version.
    pub version: String,
    pub shard: Shard,
    /// When all machines should begin, as RFC 3339.
    pub start_at: String,
    /// The endpoints' URLs without passwords, in order.
    pub endpoints: Vec<String>,
    /// The start of the run and the time of the last report, on this machine's clock.
    pub start_ns: u64,
    pub end_ns: u64,
    pub clocks: Vec<ClockLog>,
}

impl ShardFile {
    pub fn version() -> (u32, String) {
        (SCHEMA, env!("CARGO_PKG_VERSION").to_owned())
    }
}

/// A time on the endpoints' clocks, in nanoseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StartAt(pub(crate) u64);

/// The text is not a valid time.
#[derive(Debug, thiserror::Error)]
#[error("expected a time as RFC 3339, such as 2026-11-25T12:00:00Z, or seconds since 1970")]
pub struct StartAtError;

impl FromStr for StartAt {
    type Err = StartAtError;

    fn from_str(text: &str) -> Result<Self, StartAtError> {
        let timestamp = match text.parse::<u32>() {
            Ok(seconds) => Timestamp::from_second(i64::from(seconds)).map_err(|_| StartAtError)?,
            Err(_) => text.parse().map_err(|_| StartAtError)?,
        };
        u64::try_from(timestamp.as_nanosecond()).map(Self).map_err(|_| StartAtError)
    }
}

impl fmt::Display for StartAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Timestamp::from_nanosecond(i128::from(self.0)).unwrap_or_default().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ways_of_writing_a_moment_mean_the_same() {
        let moment: StartAt = "2026-11-25T12:00:00Z".parse().unwrap();
        assert_eq!(moment, "1795608000".parse().unwrap());
        assert_eq!(moment, "2026-11-25T13:00:00+01:00".parse().unwrap());
        assert_eq!(moment.to_string(), "2026-11-25T12:00:00Z");
        for wrong in ["", "now", "12:00", "1e9", "-5", "1900-01-01T00:00:00Z"] {
            assert!(wrong.parse::<StartAt>().is_err(), "{wrong}");
        }
    }
}
