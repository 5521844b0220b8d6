//! How the rate of a run changes.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::text;

/// How the rate changes during the measured part. Before and after it, the rate is that of its start or end.
#[derive(Clone, Debug, PartialEq)]
pub enum Profile {
    Constant,
    /// The rate changes linearly to this value.
    Ramp {
        to_per_s: f64,
    },
    /// The rate changes to this value in equally long steps.
    Step {
        to_per_s: f64,
        steps: u32,
    },
    /// The rate jumps to this value after `at`, and returns after `length`.
    Spike {
        to_per_s: f64,
        at: Duration,
        length: Duration,
    },
    /// Each stage has its own length and rates.
    Stages(Vec<Stretch>),
}

/// The text is not a valid profile.
#[derive(Debug, thiserror::Error)]
#[error(
    "expected constant, ramp:RATE, step:RATE,STEPS with 2 to 1000 steps, spike:RATE,AT,LENGTH such as spike:4000,10s,2s, or up to 1000 \
     stages of whole seconds, such as stages:10s@100,20s@100-800,10s@50"
)]
pub struct ProfileError;

impl FromStr for Profile {
    type Err = ProfileError;

    fn from_str(text: &str) -> Result<Self, ProfileError> {
        let (name, arguments) = text.split_once(':').unwrap_or((text, ""));
        let arguments: Vec<&str> = arguments.split(',').collect();
        let rate = |text: &str| text::rate(text).map_err(|_| ProfileError);
        let time = |text: &str| text::duration(text).map_err(|_| ProfileError);
        match (name, arguments.as_slice()) {
            ("constant", [""]) => Ok(Self::Constant),
            ("ramp", [to]) => Ok(Self::Ramp { to_per_s: rate(to)? }),
            ("step", [to, steps]) => {
                let steps = steps.parse().ok().filter(|steps| (2..=1_000).contains(steps));
                Ok(Self::Step { to_per_s: rate(to)?, steps: steps.ok_or(ProfileError)? })
            }
            ("spike", [to, at, length]) => {
                Ok(Self::Spike { to_per_s: rate(to)?, at: time(at)?, length: time(length)? })
            }
            ("stages", stages) if stages.len() <= 1_000 => {
                let stages: Option<Vec<_>> = stages.iter().map(|stage| Stretch::parse(stage)).collect();
                stages.map(Self::Stages).ok_or(ProfileError)
            }
            _ => Err(ProfileError),
        }
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Constant => f.write_str("constant"),
            Self::Ramp { to_per_s } => write!(f, "ramp:{to_per_s}"),
            Self::Step { to_per_s, steps } => write!(f, "step:{to_per_s},{steps}"),
            Self::Stages(stages) => {
                let shown = stages.iter().map(|Stretch { length_s, from_per_s, to_per_s }| {
                    let to = if from_per_s == to_per_s { String::new() } else { format!("-{to_per_s}") };
                    format!("{length_s}s@{from_per_s}{to}")
                });
                write!(f, "stages:{}", shown.collect::<Vec<_>>().join(","))
            }
            Self::Spike { to_per_s, at, length } => {
                write!(f, "spike:{to_per_s},{},{}", text::show(*at), text::show(*length))
            }
        }
    }
}

/// A section of the profile, in which the rate changes linearly.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Stretch {
    pub(crate) length_s: f64,
    pub(crate) from_per_s: f64,
    pub(crate) to_per_s: f64,
}

impl Stretch {
    pub(crate) const fn flat(length_s: f64, rate_per_s: f64) -> Self {
        Self { length_s, from_per_s: rate_per_s, to_per_s: rate_per_s }
    }

    /// How many arrivals are expected in it.
    pub(crate) fn arrivals(&self) -> f64 {
        (self.from_per_s + self.to_per_s) / 2.0 * self.length_s
    }

    /// Parses `30s@200` or `30s@200-800`. A run's histograms have whole seconds.
    fn parse(text: &str) -> Option<Self> {
        let (length, rates) = text.trim().split_once('@')?;
        let length =
            text::duration(length).ok().filter(|length| !length.is_zero() && length.subsec_nanos() == 0)?;
        let (from, to) = rates.split_once('-').unwrap_or((rates, rates));
        let rate = |text| if text == "0" { Some(0.0) } else { text::rate(text).ok() };
        Some(Self { length_s: length.as_secs_f64(), from_per_s: rate(from)?, to_per_s: rate(to)? })
    }
}

impl Profile {
    /// When the profile ends, if that does not depend on the run's length.
    pub fn end(&self) -> Option<Duration> {
        match self {
            Self::Constant | Self::Ramp { .. } | Self::Step { .. } => None,
            Self::Spike { at, length, .. } => Some(*at + *length),
            Self::Stages(stages) => {
                Some(Duration::from_secs_f64(stages.iter().map(|stage| stage.length_s).sum()))
            }
        }
    }
}

/// These stages, cut off after `left_s` seconds. If they end earlier, the last rate stays.
pub(super) fn fitted(stages: &[Stretch], mut left_s: f64) -> Vec<Stretch> {
    let rest = stages.last().map(|last| Stretch::flat(left_s, last.to_per_s));
    let fit = |Stretch { length_s, from_per_s, to_per_s }| {
        let played_s = f64::min(length_s, left_s);
        left_s -= played_s;
        let to_per_s = from_per_s + (to_per_s - from_per_s) * played_s / length_s;
        (played_s > 0.0).then_some(Stretch { length_s: played_s, from_per_s, to_per_s })
    };
    stages.iter().copied().chain(rest).map_while(fit).collect()
}
