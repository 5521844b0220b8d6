//! Counters of this process, and figures from the database.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::db::{OnceDb, Statement, Store, sql};
use crate::error::EngineError;
use crate::record::Reply;

macro_rules! counters {
    ($($(#[$doc:meta])* $field:ident: $outcome:literal,)+) => {
        #[derive(Debug, Default)]
        pub(crate) struct Counters {
            $(pub(crate) $field: AtomicU64,)+
        }

        /// The number of requests by outcome, since this process started.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct Counts {
            $($(#[$doc])* pub $field: u64,)+
        }

        impl Counters {
            pub(crate) fn read(&self) -> Counts {
                Counts { $($field: self.$field.load(Ordering::Relaxed),)+ }
            }
        }

        impl Counts {
            pub(crate) fn outcomes(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$(($outcome, self.$field),)+].into_iter()
            }
        }
    };
}

counters! {
    /// Took effect now.
    completed: "completed",
    /// Took effect earlier, and got the stored answer unless it had expired.
    replayed: "replayed",
    /// Were refused permanently by the work, now or earlier.
    refused: "refused",
    /// Used the key of another request.
    conflicts: "conflict",
    /// Were in progress elsewhere.
    in_progress: "in_progress",
    /// Are to be retried, because the outside party did nothing.
    not_done: "not_done",
    /// Were accepted by the outside party, which decides later.
    pending: "pending",
    /// Ended with an unknown outcome.
    unresolved: "unresolved",
    /// Failed because of the database, the leases or the work.
    failed: "error",
    /// Were completed by the reconciler, without a waiting caller.
    reconciled: "reconciled",
    /// Took effect outside after they were refused, or a second time. A person must look at each.
    late_effects: "late_effect",
    /// Had an effect reported when only their key was remembered. It may be their first effect again, or a second one.
    unverified_effects: "unverified_effect",
}

impl Counters {
    pub(crate) fn count(&self, outcome: &Result<Reply, EngineError>, is_reconciler: bool) {
        let counter = match outcome {
            Ok(Reply::Answer { is_replay: false, .. }) if is_reconciler => &self.reconciled,
            Ok(Reply::Answer { is_replay: false, .. }) => &self.completed,
            Ok(Reply::Answer { is_replay: true, .. } | Reply::AnswerExpired) => &self.replayed,
            Ok(Reply::Refused { .. }) => &self.refused,
            Ok(Reply::OtherRequest) => &self.conflicts,
            Ok(Reply::InProgress { .. }) => &self.in_progress,
            Ok(Reply::NotDone { .. }) => &self.not_done,
            Ok(Reply::Pending { .. }) => &self.pending,
            Ok(Reply::Unresolved { .. }) => &self.unresolved,
            Ok(Reply::RolledBack { .. }) | Err(_) => &self.failed,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }
}

/// The figures that a service should monitor. Its text is in the Prometheus format, like that of
/// `leasehold::Metrics`, so you can serve one after the other. With several types of work, serve
/// [`Statuses`](crate::Statuses).
///
/// Alert on `unresolved_age`, which grows while the outside party cannot tell the outcome of a request.
/// `deploy/prometheus` has this alert.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// The name of the work.
    pub work: &'static str,
    /// The requests of this process.
    pub counts: Counts,
    /// The number of unfinished requests in the database.
    pub unfinished: u64,
    /// How many of these have an unknown outcome, or seem to be abandoned.
    pub unresolved: u64,
    /// The age of the oldest unresolved request.
    pub unresolved_age: Duration,
    /// How many unfinished requests are [pending](crate::CallError::Pending), and too old to ask the outside party. Only a
    /// webhook or a person can finish them. After three days, they also count as unresolved.
    pub pending_too_old: u64,
    /// The number of undelivered events in the database.
    pub outbox_pending: u64,
    /// The age of the oldest undelivered event.
    pub outbox_lag: Duration,
    /// The number of dead letters: events whose delivery was given up.
    pub outbox_dead: u64,
}

const UNFINISHED: Statement = sql!(
    "SELECT COUNT(*),
            COUNT(CASE WHEN " unresolved " THEN 1 END),
            " now " - MIN(CASE WHEN " unresolved " THEN created_at_ms END),
            COUNT(CASE WHEN " pending_too_old " THEN 1 END)
     FROM leasehold_once WHERE work = $1 AND expires_at_ms IS NULL"
);

// Each part has its own index. Delivered events are kept, so there may be millions.
const OUTBOX: Statement = sql!(
    "SELECT (SELECT COUNT(*) FROM leasehold_outbox WHERE " unsent "),
            " now " - (SELECT created_at_ms FROM leasehold_outbox WHERE " unsent " ORDER BY id LIMIT 1),
            (SELECT COUNT(*) FROM leasehold_outbox WHERE dead_at_ms IS NOT NULL AND sent_at_ms IS NULL)"
);

pub(crate) async fn status<D: OnceDb>(
    store: &Store<D>,
    work: &'static str,
    counts: Counts,
) -> Result<Status, sqlx::Error> {
    let mut status = Status { work, counts, ..Status::default() };
    if let Some(mut row) = store.fetch_first(&UNFINISHED, vec![work.into()]).await? {
        status.unfinished = row.count()?;
        status.unresolved = row.count()?;
        status.unresolved_age = row.duration()?;
        status.pending_too_old = row.count()?;
    }
    if let Some(mut row) = store.fetch_first(&OUTBOX, Vec::new()).await? {
        status.outbox_pending = row.count()?;
        status.outbox_lag = row.duration()?;
        status.outbox_dead = row.count()?;
    }
    Ok(status)
}
