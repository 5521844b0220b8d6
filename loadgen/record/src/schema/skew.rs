//! The popularity of the names, as options and `run.json` spell it.

use std::fmt;
use std::str::FromStr;

use crate::text::share_of;

/// The popularity of the keys.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Skew {
    /// All keys are equally popular.
    Uniform,
    /// The k-th key has the weight `k^-s`.
    Zipf(f64),
    /// The first key has this share of all arrivals. The others are equally popular.
    Hot(f64),
}

/// The text is not a valid skew.
#[derive(Debug, thiserror::Error)]
#[error("expected uniform, zipf:S with S from 0 to 10, or hot:SHARE with a share such as 10% or 0.1")]
pub struct SkewError;

impl FromStr for Skew {
    type Err = SkewError;

    fn from_str(text: &str) -> Result<Self, SkewError> {
        let number = |digits: &str, max: f64| {
            let value = digits.parse::<f64>().map_err(|_| SkewError)?;
            if (0.0..=max).contains(&value) { Ok(value) } else { Err(SkewError) }
        };
        match text.split_once(':') {
            None if text == "uniform" => Ok(Self::Uniform),
            Some(("zipf", exponent)) => Ok(Self::Zipf(number(exponent, 10.0)?)),
            Some(("hot", share)) => share_of(share).map_or_else(|| number(share, 1.0), Ok).map(Self::Hot),
            _ => Err(SkewError),
        }
    }
}

impl Skew {
    /// The share of arrivals for the most popular of `keys` keys.
    pub fn largest_share(self, keys: u32) -> f64 {
        let keys = keys.max(1);
        match self {
            Self::Uniform => 1.0 / f64::from(keys),
            Self::Zipf(exponent) => 1.0 / (1..=keys).map(|rank| f64::from(rank).powf(-exponent)).sum::<f64>(),
            Self::Hot(_) if keys == 1 => 1.0,
            Self::Hot(share) => share.max((1.0 - share) / f64::from(keys - 1)),
        }
    }
}

impl fmt::Display for Skew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Uniform => f.write_str("uniform"),
            Self::Zipf(exponent) => write!(f, "zipf:{exponent}"),
            Self::Hot(share) => write!(f, "hot:{share}"),
        }
    }
}
