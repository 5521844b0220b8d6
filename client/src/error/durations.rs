//! The formats of [`leasehold_proto::durations`], for a `Duration`.

use std::time::Duration;

use leasehold_proto::durations;

/// A setting, without rounding.
#[must_use]
pub fn exactly(time: Duration) -> String {
    durations::exactly(time.as_nanos())
}

/// A measured time.
#[must_use]
pub fn about(time: Duration) -> String {
    durations::about(time.as_nanos())
}
