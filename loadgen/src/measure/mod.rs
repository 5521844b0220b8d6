//! Measures how long each phase takes. Workers record histograms, and the coordinator adds them up without
//! loss.

mod histogram;
mod phase;
mod probe;
mod renewals;
mod spool;
#[cfg(test)]
mod tests;

pub(crate) use histogram::{CodecError, Interval, LONGEST_US, Latency, Slack, Timeline, new_histogram};
pub(crate) use phase::Phase;
pub(crate) use probe::{Counts, Probe};
pub(crate) use renewals::{Delays, RenewalRate, RenewalTimes};
