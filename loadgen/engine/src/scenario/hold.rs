//! How long leases are held.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::text::{duration, show};

/// The longest exponential draw, in means. One draw in 22,000 would be longer.
const MEANS_MAX: u32 = 10;

/// A distribution of times. The fault `latency` takes the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    Constant(Duration),
    /// Between these bounds.
    Uniform(Duration, Duration),
    /// With this mean.
    Exponential(Duration),
}

impl Hold {
    pub fn mean(self) -> Duration {
        match self {
            Self::Constant(mean) | Self::Exponential(mean) => mean,
            Self::Uniform(least, most) => (least + most) / 2,
        }
    }

    pub(crate) fn longest(self) -> Duration {
        self.at(1.0)
    }

    /// The time that this share of all draws stays below.
    pub(crate) fn at(self, quantile: f64) -> Duration {
        match self {
            Self::Constant(time) => time,
            Self::Uniform(least, most) => least + (most - least).mul_f64(quantile),
            Self::Exponential(mean) => mean.mul_f64(libm::log(1.0 - quantile).abs().min(MEANS_MAX.into())),
        }
    }
}

impl FromStr for Hold {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let or_law =
            |error| format!("{error}; or \"uniform:1ms-9ms\", or \"exp:5ms\" (exponential with that mean)");
        if let Some(mean) = text.strip_prefix("exp:") {
            return duration(mean).map(Self::Exponential);
        }
        let is_range = text.split_once('-').is_some_and(|(least, _)| !least.is_empty());
        let Some(range) = text.strip_prefix("uniform:").or_else(|| is_range.then_some(text)) else {
            return duration(text).map(Self::Constant).map_err(or_law);
        };
        let expected = "expected the shorter and the longer time, as in \"uniform:1ms-9ms\"";
        let (least, most) = range.split_once('-').ok_or(expected)?;
        let (least, most) = (duration(least.trim())?, duration(most.trim())?);
        if least <= most { Ok(Self::Uniform(least, most)) } else { Err(expected.to_owned()) }
    }
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Constant(time) => f.write_str(&show(time)),
            Self::Uniform(least, most) => write!(f, "uniform:{}-{}", show(least), show(most)),
            Self::Exponential(mean) => write!(f, "exp:{}", show(mean)),
        }
    }
}
