//! Warns of a server that may evict keys. What that costs shows only once its memory is full, and so in no test.

use std::sync::{OnceLock, Weak};

use leasehold_proto::engine::SessionState;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation::{Action, Operation, Reply, UNCOPIED_START};
use leasehold_proto::{advice, remedy};
use tokio::sync::watch;

use crate::endpoint::{Endpoint, eviction_policy};
use crate::status::{MORE_ROOM_FOR_JOBS, cost_of_cache};

/// Asks an endpoint once, when it is first admitted. The warning is only logged, or cron would mail it after every job.
pub(super) async fn check(
    server: Weak<dyn Endpoint>,
    mut session: watch::Receiver<SessionState>,
    timeout_ms: u32,
) -> Option<()> {
    session.wait_for(|state| matches!(state, SessionState::Member { .. })).await.ok()?;
    let server = server.upgrade()?;
    let info = server.memory_info(timeout_ms).await?;
    let (label, policy) = (server.label(), eviction_policy(&info)?);
    let cost = cost_of_cache(policy, label);
    tracing::warn!("{label}: {cost}; if you can, {}", remedy![advice::Action::StopEvicting]);
    Some(())
}

/// Warns once of a job's start that this endpoint could not copy, and keeps the text in `warning`.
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
            "{}: it has no room to copy the start of job {:?}, so an eviction may repeat or skip that job, and others; {MORE_ROOM_FOR_JOBS}",
            server.label(),
            name.as_str()
        );
        if warning.set(text.clone()).is_ok() {
            tracing::warn!("{text}");
        }
    }
}
