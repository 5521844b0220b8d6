//! Warns of a server that may evict keys. What that costs shows only once its memory is full, and so in no test.

use std::sync::{Arc, OnceLock, Weak};

use leasehold_proto::engine::SessionState;
use tokio::sync::watch;

use crate::endpoint::{Endpoint, eviction_policy};
use crate::status::{STOP_EVICTING, cost_of_cache};

/// Asks an endpoint once, when it is first admitted. Logs the warning, and keeps it in `warning`.
pub(super) async fn check(
    server: Weak<dyn Endpoint>,
    mut session: watch::Receiver<SessionState>,
    timeout_ms: u32,
    warning: Arc<OnceLock<String>>,
) -> Option<()> {
    session.wait_for(|state| matches!(state, SessionState::Member { .. })).await.ok()?;
    let server = server.upgrade()?;
    let info = server.memory_info(timeout_ms).await?;
    let (label, policy) = (server.label(), eviction_policy(&info)?);
    let cost = cost_of_cache(policy, server.can_copy(), label);
    let warning = warning.get_or_init(|| format!("{label}: {cost}; if you can, {STOP_EVICTING}"));
    tracing::warn!("{warning}");
    Some(())
}
