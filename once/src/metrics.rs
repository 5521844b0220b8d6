//! The figures in the Prometheus text format.

use std::fmt;

use leasehold::internal::prometheus::{Kind, head, sample};

use crate::counters::Status;

/// The figures of several types of work for one `/metrics` page. Prometheus requires all samples of a metric
/// to be adjacent.
///
/// ```
/// use leasehold_once::{Status, Statuses};
///
/// let (payments, mails) = (Status::default(), Status::default()); // of Once::status
/// let body = Statuses::from([payments, mails]).to_string();
/// assert_eq!(body.matches("# TYPE leasehold_once_unfinished gauge").count(), 1);
/// ```
#[derive(Clone, Debug)]
pub struct Statuses(Vec<Status>);

impl<const N: usize> From<[Status; N]> for Statuses {
    fn from(statuses: [Status; N]) -> Self {
        Self(statuses.into())
    }
}

impl FromIterator<Status> for Statuses {
    fn from_iter<I: IntoIterator<Item = Status>>(statuses: I) -> Self {
        Self(statuses.into_iter().collect())
    }
}

impl fmt::Display for Statuses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write(f, &self.0)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write(f, std::slice::from_ref(self))
    }
}

/// The name, the description and the value.
type Gauge = (&'static str, &'static str, fn(&Status) -> f64);

const GAUGES: [Gauge; 7] = [
    ("leasehold_once_unfinished", "Requests that are not finished.", |status| status.unfinished as f64),
    ("leasehold_once_unresolved", "Requests whose outcome is unknown.", |status| status.unresolved as f64),
    ("leasehold_once_unresolved_age_seconds", "Age of the oldest unresolved request.", |status| {
        status.unresolved_age.as_secs_f64()
    }),
    (
        "leasehold_once_pending_too_old",
        "Pending requests whose outside party is no longer asked.",
        |status| status.pending_too_old as f64,
    ),
    ("leasehold_outbox_pending", "Events that are not delivered yet.", |status| status.outbox_pending as f64),
    ("leasehold_outbox_lag_seconds", "Age of the oldest undelivered event.", |status| {
        status.outbox_lag.as_secs_f64()
    }),
    ("leasehold_outbox_dead", "Events that were given up.", |status| status.outbox_dead as f64),
];

fn write(f: &mut fmt::Formatter<'_>, statuses: &[Status]) -> fmt::Result {
    let requests = "leasehold_once_requests_total";
    head(f, Kind::Counter, requests, "Requests by how they ended.")?;
    for Status { work, counts, .. } in statuses {
        for (outcome, count) in counts.outcomes() {
            sample(f, requests, &[("work", work), ("outcome", outcome)], count)?;
        }
    }
    for (name, help, value) in GAUGES {
        head(f, Kind::Gauge, name, help)?;
        if name.starts_with("leasehold_outbox") {
            // All types of work in a database share one outbox.
            sample(f, name, &[], statuses.iter().map(value).fold(0.0, f64::max))?;
            continue;
        }
        for status in statuses {
            sample(f, name, &[("work", status.work)], value(status))?;
        }
    }
    Ok(())
}
