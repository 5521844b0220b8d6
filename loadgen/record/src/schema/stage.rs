//! The figures of each stage of a changing load.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::{Latency, Phase, Timeline};

/// The acquisitions that were due in some whole seconds of the measured part.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Stage {
    pub start_s: u32,
    pub end_s: u32,
    pub attempted: u64,
    pub granted: u64,
    /// One that was not granted is slower than all others.
    pub acquire_us: Latency,
}

impl Stage {
    pub fn of(timeline: &Timeline, seconds: Range<u32>) -> Self {
        let [sent, grants] =
            [Phase::DueToSent, Phase::Acquire].map(|phase| timeline.within(seconds.clone(), phase));
        Self {
            start_s: seconds.start,
            end_s: seconds.end,
            attempted: sent.len(),
            granted: grants.len(),
            acquire_us: Latency::of_sent(&grants, sent.len()),
        }
    }
}
