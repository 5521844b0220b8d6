//! What a connection's calls and the dials beside it know of each other.

use std::sync::Mutex;
use std::time::Duration;

use leasehold_proto::reconnect_delay::patience_ns;
use leasehold_proto::trouble::{Kind, Trouble};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::system::sync::lock;

/// The signs of life of one connection, apart from its batches: the engine reports those.
pub(super) struct Activity {
    state: Mutex<State>,
    answered: Notify,
}

struct State {
    /// When the connection opened, or last answered.
    answered_at: Instant,
    /// How many connections before it were replaced without an admission. `None` once it is admitted.
    replaced: Option<u32>,
    /// Why the last dial beside it has failed, during the present silence.
    failed_dial: Option<Trouble>,
}

impl Activity {
    pub(super) fn new(replaced: u32) -> Self {
        let state = State { answered_at: Instant::now(), replaced: Some(replaced), failed_dial: None };
        Self { state: Mutex::new(state), answered: Notify::new() }
    }

    /// Records a timely reply, which may be an error.
    pub(super) fn handle_answer(&self) {
        lock(&self.state).answered_at = Instant::now();
        self.answered.notify_waiters();
    }

    pub(super) async fn until_answer(&self) {
        self.answered.notified().await;
    }

    /// Records that all calls of a request to join have been answered.
    pub(super) fn handle_admission(&self) {
        lock(&self.state).replaced = None;
    }

    pub(super) fn is_admitted(&self) -> bool {
        lock(&self.state).replaced.is_none()
    }

    /// The earliest time to open a second connection, if this one stays silent.
    pub(super) fn patience_ends(&self) -> Instant {
        let state = lock(&self.state);
        state.answered_at + Duration::from_nanos(patience_ns(state.replaced.unwrap_or_default()))
    }

    pub(super) fn set_failed_dial(&self, trouble: Option<Trouble>) {
        lock(&self.state).failed_dial = trouble;
    }

    /// Why a call has timed out. A dial that was refused meanwhile says more, and has the remedy.
    pub(super) fn silence(&self, has_answered_lately: bool) -> Trouble {
        let timeout = Trouble::unanswered();
        match &lock(&self.state).failed_dial {
            Some(dial) if dial.kind != Kind::Unanswered => Trouble {
                problem: format!("{}, and a new connection failed: {}", timeout.problem, dial.problem).into(),
                remedy: dial.remedy.clone(),
                ..timeout
            },
            _ if has_answered_lately => Trouble::slow(),
            _ => timeout,
        }
    }
}
