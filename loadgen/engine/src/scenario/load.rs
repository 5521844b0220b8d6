//! The load of a run, and its random distributions.

use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use loadgen_record::Skew;
use serde::{Deserialize, Serialize};

use super::profile::fitted;
use super::{Columns, Hold, Profile, Selection, Stretch, Times, text};
use crate::system::clock::duration_ns;

/// The table `[load]` in a scenario file.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Load {
    pub nodes: u32,
    /// Acquisitions per second over all nodes, at the start of the profile. With stages, their mean.
    #[serde(rename = "rate")]
    pub rate_per_s: f64,
    #[serde(with = "text::parsed")]
    pub profile: Profile,
    pub arrivals: Arrivals,
    pub keys: u32,
    #[serde(with = "text::parsed")]
    pub skew: Skew,
    /// The share of acquisitions that take a second key at the same time.
    #[serde(with = "text::percent")]
    pub pairs: f64,
    /// How many leases each node takes when the run starts, and keeps until its end. Each has a name of its own.
    pub kept: u32,
    #[serde(with = "text::parsed")]
    pub hold: Hold,
    #[serde(with = "text::time")]
    pub ttl: Duration,
    /// How long an acquisition waits for a held lease.
    #[serde(with = "text::time")]
    pub wait: Duration,
    /// The pause of a node after each release. Without one, a node serves all its arrivals concurrently.
    #[serde(with = "text::time")]
    pub think: Duration,
    /// Load before the measured part, for connections and caches.
    #[serde(with = "text::time")]
    pub warm_up: Duration,
    #[serde(with = "text::time")]
    pub duration: Duration,
    /// Load after the measured part, so that its last acquisitions meet as much contention as the first.
    #[serde(with = "text::time")]
    pub cool_down: Duration,
    /// The share of acquisitions that must be granted.
    #[serde(with = "text::percent")]
    pub min_granted: f64,
    pub log: LogReader,
    /// A log of acquisitions to replay, until it has been read.
    pub trace: Option<PathBuf>,
    /// Divides its times. Shorter holds would hide timeouts and expired leases.
    pub speed: f64,
    /// A regular expression whose named groups are its columns. Without one, loadgen finds out its format.
    pub pattern: Option<String>,
    #[serde(with = "text::parsed")]
    pub columns: Columns,
    /// Which of its rows are replayed. Without conditions, all are.
    #[serde(rename = "where")]
    pub selection: Selection,
    /// Where its replay begins: a time of the log, or a distance from its first row.
    pub from: Option<String>,
    /// By default, only dates, times of day and Unix times are spread.
    pub times: Option<Times>,
}

/// How the log of the nodes' processes fails.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogReader {
    /// Nothing is logged.
    #[default]
    None,
    /// Logging a line blocks forever, as with a full pipe.
    Blocked,
    /// Logging a line panics.
    Panics,
}

impl Default for Load {
    fn default() -> Self {
        Self {
            nodes: 40,
            rate_per_s: 500.0,
            profile: Profile::Constant,
            arrivals: Arrivals::Poisson,
            keys: 200,
            skew: Skew::Uniform,
            pairs: 0.0,
            kept: 0,
            hold: Hold::Constant(Duration::from_millis(2)),
            ttl: Duration::from_secs(5),
            wait: Duration::from_secs(2),
            think: Duration::ZERO,
            warm_up: Duration::from_secs(2),
            duration: Duration::from_secs(30),
            cool_down: Duration::from_secs(1),
            min_granted: 0.99,
            log: LogReader::None,
            trace: None,
            speed: 1.0,
            pattern: None,
            columns: Columns::default(),
            selection: Selection::default(),
            from: None,
            times: None,
        }
    }
}

/// The distribution of the times between arrivals.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Arrivals {
    /// independent arrivals, as from many unrelated callers
    Poisson,
    /// evenly spaced
    Constant,
}

impl fmt::Display for Arrivals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Poisson => "poisson",
            Self::Constant => "constant",
        })
    }
}

impl Load {
    /// Returns the load if its values are valid.
    pub(super) fn checked(self) -> Result<Self, String> {
        text::in_range(self.rate_per_s).map_err(|error| format!("\"rate\": {error}"))?;
        if !(1..=1_000).contains(&self.nodes) {
            return Err("\"nodes\" must be 1 to 1000".to_owned());
        }
        if !(1..=1_000_000).contains(&self.keys) {
            return Err("\"keys\" must be 1 to 1000000".to_owned());
        }
        Ok(self)
    }

    /// The keys of the leases that nodes keep. They follow those of the acquisitions.
    pub(crate) const fn kept_keys(&self) -> Range<u32> {
        self.keys..self.keys + self.nodes * self.kept
    }

    /// The length of the whole run, in nanoseconds.
    pub fn length_ns(&self) -> u64 {
        self.measured_ns().1.saturating_add(duration_ns(self.cool_down))
    }

    /// The start and end of the measured part, from the start of the run.
    pub(crate) fn measured_ns(&self) -> (u64, u64) {
        let start = duration_ns(self.warm_up);
        (start, start.saturating_add(duration_ns(self.duration)))
    }

    /// Whether an arrival that is due `due_ns` after the start is in the measured part.
    pub(crate) fn measures(&self, due_ns: u64) -> bool {
        let (start, end) = self.measured_ns();
        (start..end).contains(&due_ns)
    }

    /// The rate over the whole run, as sections.
    pub(crate) fn stretches(&self) -> Vec<Stretch> {
        let flat = Stretch::flat;
        let (rate, length_s) = (self.rate_per_s, self.duration.as_secs_f64());
        let mut stretches = vec![flat(self.warm_up.as_secs_f64(), rate)];
        match self.profile {
            Profile::Stages(ref stages) => {
                stretches[0] =
                    flat(self.warm_up.as_secs_f64(), stages.first().map_or(rate, |first| first.from_per_s));
                stretches.extend(fitted(stages, length_s));
            }
            Profile::Constant => stretches.push(flat(length_s, rate)),
            Profile::Ramp { to_per_s } => {
                stretches.push(Stretch { length_s, from_per_s: rate, to_per_s });
            }
            Profile::Step { to_per_s, steps } => {
                let (each_s, last) = (length_s / f64::from(steps), f64::from(steps.saturating_sub(1).max(1)));
                let stair = |step| rate + (to_per_s - rate) * f64::from(step) / last;
                stretches.extend((0..steps).map(|step| flat(each_s, stair(step))));
            }
            Profile::Spike { to_per_s, at, length } => {
                let from_s = at.as_secs_f64().min(length_s);
                let until_s = (at + length).as_secs_f64().min(length_s);
                stretches.extend([
                    flat(from_s, rate),
                    flat(until_s - from_s, to_per_s),
                    flat(length_s - until_s, rate),
                ]);
            }
        }
        let last_per_s = stretches.last().map_or(rate, |stretch| stretch.to_per_s);
        stretches.push(flat(self.cool_down.as_secs_f64(), last_per_s));
        stretches
    }

    /// The sections without warm-up and cool-down.
    pub(crate) fn measured_stretches(&self) -> Vec<Stretch> {
        let all = self.stretches();
        all[1..all.len() - 1].to_vec()
    }

    /// The mean rate of the measured part.
    pub fn mean_per_s(&self) -> f64 {
        self.measured_stretches().iter().map(Stretch::arrivals).sum::<f64>() / self.duration.as_secs_f64()
    }

    /// The rate at a time, given in seconds from the start.
    pub(crate) fn rate_at(&self, mut at_s: f64) -> f64 {
        let mut rate_per_s = self.rate_per_s;
        for Stretch { length_s, from_per_s, to_per_s } in self.stretches() {
            if at_s < length_s {
                return from_per_s + (to_per_s - from_per_s) * at_s.max(0.0) / length_s;
            }
            at_s -= length_s;
            rate_per_s = to_per_s;
        }
        rate_per_s
    }
}
