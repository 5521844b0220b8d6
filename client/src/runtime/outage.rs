//! Why an engine's leases are not renewed, where no failed call says so.

use std::sync::Arc;

use leasehold_proto::Moment;
use leasehold_proto::engine::{Engine, NO_PERMIT, SessionState};
use tokio::sync::watch;

use crate::status::EndpointState;

/// The cause, if it is a missing permit, or if quarantines or refusals leave no majority. `endpoints` has labels and states.
pub(super) fn cause<'a>(
    now: Moment,
    engine: &Engine,
    endpoints: impl Iterator<Item = (&'a str, &'a watch::Sender<SessionState>)>,
) -> Option<Arc<str>> {
    if engine.lacks_permit(now) {
        return Some(NO_PERMIT.into());
    }
    let states = endpoints
        .map(|(label, session)| (label, EndpointState::new(&session.borrow(), now, engine.reader())));
    let absent = Vec::from_iter(states.filter(|(_, state)| *state != EndpointState::Ready));
    let answers = |state: &EndpointState| {
        matches!(state, EndpointState::Quarantined { .. } | EndpointState::Refused { .. })
    };
    let is_cause =
        absent.len() > engine.quorum().spare() as usize && absent.iter().any(|(_, state)| answers(state));
    is_cause.then(|| {
        Vec::from_iter(absent.iter().map(|(label, state)| format!("{label}: {state}"))).join("; ").into()
    })
}
