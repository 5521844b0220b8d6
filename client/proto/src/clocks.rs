//! Finds clocks that are wrong: an endpoint's, or this machine's own. Locks expire by the endpoints' clocks.

use super::quorum::{EndpointId, EndpointSet, Quorum};
use super::time::{Moment, NS_PER_MS};

/// The age at which a sample becomes the base for comparison, and the age at which the next one replaces it.
const SPAN_MS: u64 = 5_000;
/// Clocks that are found off within this time belong to the same alarm.
const ALARM_MS: u64 = 5_000;
/// How far an endpoint's clock may be from the nearest other one when it joins. Tokens follow the endpoints'
/// clocks. If an endpoint forgot its largest token, its clock must have passed that token by the end of the
/// quarantine.
const CLOCK_DIFFERENCE_US_MAX: u64 = 1_000_000;

/// An endpoint's time, read between `sent` and `received`.
#[derive(Clone, Copy, Debug)]
struct Sample {
    sent: Moment,
    received: Moment,
    server_us: u64,
}

/// The result of comparing a sample.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// The clock keeps pace, as far as the duration of requests allows us to tell.
    Steady,
    /// The clock gained more than the drift bound allows, or lost more if negative.
    Off {
        /// How far beyond the bound, in microseconds.
        by_us: i64,
    },
}

/// Compares one endpoint's clock with the holder's, over one connection.
///
/// It compares how much time has passed over the last 5 to 10 s, never the time of day. This detects steps of
/// more than 0.1 s, and clocks that run a few per cent fast or slow.
#[derive(Clone, Debug, Default)]
pub struct ClockWatch {
    base: Option<Sample>,
    next: Option<Sample>,
}

impl ClockWatch {
    /// Handles an endpoint's time from a request that was sent and answered at these moments.
    pub fn handle_sample(&mut self, sent: Moment, received: Moment, server_us: u64) -> Pace {
        let sample = Sample { sent, received, server_us };
        let pace = self.base.map_or(Pace::Steady, |base| compare(&base, &sample));
        if pace != Pace::Steady {
            // Compare the next samples with the clock as it is now.
            *self = Self { base: Some(sample), next: Some(sample) };
            return pace;
        }
        let old_enough =
            |kept: Option<Sample>| kept.is_none_or(|kept| received >= kept.received.plus_ms(SPAN_MS));
        if old_enough(self.next) {
            self.base = self.next.or(Some(sample));
            self.next = Some(sample);
        }
        pace
    }

    /// Forgets all samples. A new connection may lead to a different clock.
    pub fn reset(&mut self) {
        *self = Self::default();
    }
}

/// Whether more or less time passed on the endpoint than can have passed here.
fn compare(base: &Sample, sample: &Sample) -> Pace {
    let us = |ns: u64| i64::try_from(ns / 1_000).unwrap_or(i64::MAX);
    let slack_us = us(2 * NS_PER_MS);
    // Negative if both requests were in flight at once. The client may have read their replies in either order.
    let least_us = us(sample.sent.ns_since(base.received)) - us(base.received.ns_since(sample.sent));
    let most_us = us(sample.received.ns_since(base.sent));
    let there_us = i64::try_from(sample.server_us).unwrap_or(i64::MAX)
        - i64::try_from(base.server_us).unwrap_or(i64::MAX);
    let low_us = least_us - least_us.abs() / 100 - slack_us;
    let high_us = most_us + most_us / 100 + slack_us;
    if there_us > high_us {
        Pace::Off { by_us: there_us - high_us }
    } else if there_us < low_us {
        Pace::Off { by_us: there_us - low_us }
    } else {
        Pace::Steady
    }
}

/// The endpoints checked since the last alarm, and those whose clocks are off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockAlarm {
    /// The number of alarms so far.
    number: u64,
    raised_at: Moment,
    read: EndpointSet,
    off: EndpointSet,
}

impl ClockAlarm {
    /// The number of alarms so far. After each new one, the client checks the clocks of all endpoints.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// Records the result of checking an endpoint's clock. The first clock that is off raises an alarm.
    pub fn handle_reading(&mut self, now: Moment, endpoint: EndpointId, is_off: bool) {
        if is_off && (self.off.is_empty() || now > self.raised_at.plus_ms(ALARM_MS)) {
            *self = Self { number: self.number + 1, raised_at: now, ..Self::default() };
        }
        self.read.insert(endpoint);
        if is_off {
            self.off.insert(endpoint);
        }
    }

    /// Whether so many clocks are off that it must be this machine's own. `None` while that is undecided.
    #[must_use]
    pub const fn own_is_off(&self, quorum: Quorum) -> Option<bool> {
        if self.off.len() > quorum.spare() {
            Some(true)
        } else if quorum.endpoints() - self.read.len() + self.off.len() <= quorum.spare() {
            Some(false)
        } else {
            None
        }
    }
}

/// A clock minus this machine's monotonic clock, and the possible error, both in microseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClockOffset {
    /// The difference.
    pub us: i64,
    /// How far off the difference may be.
    pub error_us: u64,
}

impl ClockOffset {
    /// The offset of a clock that showed `time_us` now.
    #[must_use]
    pub const fn new(now: Moment, time_us: u64, error_us: u64) -> Self {
        Self { us: time_us.wrapping_sub(now.as_nanos() / 1_000).cast_signed(), error_us }
    }

    /// How many seconds this clock is ahead of the nearest other one, if it is far from all of them. This needs
    /// at least two others for comparison.
    pub fn ahead_of_all_s(self, others: impl Iterator<Item = Self>) -> Option<i64> {
        let mut count = 0;
        let nearest = others.inspect(|_| count += 1).min_by_key(|other| other.us.abs_diff(self.us))?;
        let difference_us_max = CLOCK_DIFFERENCE_US_MAX + nearest.error_us + self.error_us;
        let is_off = count >= 2 && nearest.us.abs_diff(self.us) > difference_us_max;
        is_off.then(|| self.us.saturating_sub(nearest.us) / 1_000_000)
    }
}
