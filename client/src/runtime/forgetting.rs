//! Warns of servers that may forget: by evicting keys, or in a restart. What that costs shows in no test.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use leasehold_proto::advice::{Reader, Setting};
use leasehold_proto::engine::SessionState;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation::{Action, Operation, Reply, UNCOPIED_START};
use leasehold_proto::{advice, remedy};
use tokio::sync::watch;

use crate::endpoint::{Endpoint, eviction_policy, field};
use crate::status::{MORE_ROOM_FOR_JOBS, cost_of_cache};

/// Counts the servers without an append-only file, for a client that creates no set only because that is the default.
pub(super) struct Disks {
    majority: usize,
    missing: AtomicUsize,
    reader: Arc<Reader>,
}

impl Disks {
    pub(super) fn new(endpoints: usize, reader: &Arc<Reader>) -> Self {
        Self { majority: endpoints / 2 + 1, missing: AtomicUsize::new(0), reader: Arc::clone(reader) }
    }

    fn count_missing(&self) {
        if self.missing.fetch_add(1, Ordering::Relaxed) + 1 == self.majority {
            let warning = remedy![
                "most servers have no append-only file, so they may lose their set in a restart. Nobody then gets a lease until a \
                 person acts. If they keep no data, use ",
                Setting::AutoCreate,
                "; otherwise switch that setting off, which ends this warning"
            ];
            tracing::warn!("{}", self.reader.word(&warning));
        }
    }
}

/// Asks an endpoint once, when it is first admitted. The warning is only logged, or cron would mail it after every job.
pub(super) async fn check(
    server: Weak<dyn Endpoint>,
    mut session: watch::Receiver<SessionState>,
    disks: Option<Arc<Disks>>,
    timeout_ms: u32,
) -> Option<()> {
    session.wait_for(|state| matches!(state, SessionState::Member { .. })).await.ok()?;
    let server = server.upgrade()?;
    let info = server.storage_info(timeout_ms).await?;
    if let Some(disks) = disks.filter(|_| field(&info, "aof_enabled") == Some("0")) {
        disks.count_missing();
    }
    let (label, policy) = (server.label(), eviction_policy(&info)?);
    let cost = cost_of_cache(policy, label);
    tracing::warn!("{label}: {cost}; if you can, {}", remedy![advice::Action::StopEvicting]);
    Some(())
}

/// Warns once of a job's start for which this endpoint's memory had no room, and keeps the text in `warning`.
pub(super) fn check_starts(
    server: &dyn Endpoint,
    operations: &[Operation],
    reply: &BatchReply,
    warning: &OnceLock<String>,
) {
    let BatchReply::Done { replies, .. } = reply else { return };
    let is_uncopied = |(operation, reply): &(&Operation, &Reply)| {
        matches!(operation.action, Action::RecordStart { .. })
            && **reply == Reply::Granted { fence: UNCOPIED_START }
    };
    if let Some((Operation { name, .. }, _)) = operations.iter().zip(replies).find(is_uncopied) {
        let text = format!(
            "{}: its memory has no room for the start of job {:?}, so a loss of keys may repeat or skip that job, and others; {MORE_ROOM_FOR_JOBS}",
            server.label(),
            name.as_str()
        );
        if warning.set(text.clone()).is_ok() {
            tracing::warn!("{text}");
        }
    }
}
