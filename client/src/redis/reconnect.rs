//! Keeps a connection to a server open while its endpoint is in use, and replaces it whenever it ends.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use leasehold_proto::engine::Silence;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::activity::Activity;
use super::connection::CommandConnection;
use super::dial::Dialer;
use super::failure::Failure;
use super::finder::Finder;
use super::redial::{Dialled, Pace, Redial, panicked, until_silence};
use crate::endpoint::Connection;

/// How often to ping, so that an idle connection is checked too.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// How long to keep a silent connection while no new one can be opened. Unanswered calls pile up in it.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// A connection that ends sooner than this counts as a failed attempt.
const LASTING: Duration = Duration::from_secs(1);
/// The shortest stay at a server that does not serve. The longest is [`LASTING`].
const STAY_MIN: Duration = Duration::from_millis(100);

/// Closes a connection when this is dropped, which also happens with the endpoint. Calls still refer to it then.
struct GiveUp<'a>(&'a CommandConnection);

impl Drop for GiveUp<'_> {
    fn drop(&mut self) {
        self.0.pipeline.close();
    }
}

/// Connects, and connects again whenever the connection ends, until this future is dropped. The first sender gets
/// the open connection, the second one its state for the engine.
pub(super) async fn keep_connected(
    first_dialer: Dialer,
    finder: Finder,
    silence: watch::Receiver<Silence>,
    command_connection: watch::Sender<Option<Arc<CommandConnection>>>,
    state: watch::Sender<Connection>,
) {
    let pace = Pace::new();
    // A later connection's look could be older than what its predecessor has told.
    let dialer = Dialer { looks_at: None, ..first_dialer.clone() };
    let mut redial = Redial::new(&first_dialer, &pace, silence.clone(), finder);
    // When a connection last ended that had lasted for longer than any stay.
    let mut served_at = Instant::now();
    let mut successor = None;
    // How many connections were replaced for their silence since the last admission.
    let mut replaced = 0_u32;
    // The epoch tells the engine that this may be another server.
    for epoch in 1.. {
        let Dialled { mut connection, mut finder } = match successor.take() {
            Some(dialled) => dialled,
            None => redial.until_open(|trouble| drop(state.send_replace(Connection::Down(trouble)))).await,
        };
        redial.set_dialer(&dialer);
        connection.epoch = epoch;
        connection.activity = Activity::new(replaced);
        let (current, opened_at) = (Arc::new(connection), Instant::now());
        command_connection.send_replace(Some(Arc::clone(&current)));
        state.send_replace(Connection::Up { epoch });
        // An address usually follows its failover within moments.
        let stay = served_at.elapsed().clamp(STAY_MIN, LASTING);
        let beside = Redial::new(&dialer, &pace, silence.clone(), finder.fork());
        // A logger may panic.
        let ended = AssertUnwindSafe(until_ended(&current, &mut finder, beside, stay)).catch_unwind().await;
        let lasted = opened_at.elapsed();
        if lasted >= 2 * LASTING {
            served_at = Instant::now();
        }
        redial.handle_end(finder, lasted >= LASTING);
        let next = if ended.is_ok() { Connection::Connecting } else { Connection::Down(panicked()) };
        successor = ended.ok().flatten();
        replaced = if current.activity.is_admitted() {
            0
        } else {
            replaced.saturating_add(successor.is_some().into())
        };
        if successor.is_none() {
            command_connection.send_replace(None);
            state.send_replace(next);
        }
    }
}

/// Waits for a connection to end, and closes it. Returns its successor if it was silent. A connection to a server that
/// does not serve lasts for `stay`.
async fn until_ended(
    current: &CommandConnection,
    finder: &mut Finder,
    beside: Redial<'_>,
    stay: Duration,
) -> Option<Dialled> {
    let _give_up = GiveUp(current);
    let leave_at = Instant::now() + stay;
    let until_left = async {
        current.outage.wait().await;
        // Otherwise a client would keep connecting to a replica without a pause.
        sleep_until(leave_at).await;
    };
    let mut silence = beside.silence();
    let until_given_up = async {
        until_heard_of(&mut silence).await;
        until_silence(&mut silence, |silence| silence == Silence::GivenUp).await;
        tracing::info!(
            endpoint = current.dialer.address.label(),
            "the members have given up this server; dialling its address again"
        );
    };
    let successor = tokio::select! {
        // A successor that was dialled before a move may lead to the old primary.
        biased;
        () = current.pipeline.until_ended() => None,
        () = until_left => None,
        () = until_given_up => None,
        () = finder.until_moved(current) => None,
        successor = until_replaced(current, beside) => successor,
    };
    let endpoint = current.dialer.address.label();
    match successor {
        Some(_) => tracing::warn!(endpoint, "no replies on this connection; using a new one"),
        None => tracing::debug!(endpoint, "the connection ended; reconnecting"),
    }
    successor
}

/// Returns once a silence is about the connection that has just opened. Until the engine has heard of that, it is the last one's.
async fn until_heard_of(silence: &mut watch::Receiver<Silence>) {
    if *silence.borrow_and_update() != Silence::Over {
        drop(silence.changed().await);
    }
}

/// Dials whenever the connection is silent, until a new one opens before it answers. `None` if neither happens for long.
async fn until_replaced(current: &CommandConnection, mut beside: Redial<'_>) -> Option<Dialled> {
    let mut silence = beside.silence();
    until_heard_of(&mut silence).await;
    loop {
        // Only the pings see that an idle connection is silent.
        let is_idle = tokio::select! {
            () = until_silence(&mut silence, |silence| silence != Silence::Over) => false,
            () = until_silent(current) => true,
        };
        let answered = async {
            if is_idle {
                while is_ping_unanswered(current).await {}
            } else {
                until_silence(&mut silence, |silence| silence == Silence::Over).await;
            }
        };
        let dial = async {
            sleep_until(current.activity.patience_ends()).await;
            let successor =
                beside.until_open(|trouble| current.activity.set_failed_dial(Some(trouble))).await;
            // When a stall ends, a greeting is answered as soon as a waiting call. This round trip lets the call win.
            drop(successor.connection.call(&["PING"]).await);
            successor
        };
        tokio::select! {
            biased;
            () = answered => {}
            // An admission may take several calls, and the engine hears only of the last.
            () = current.activity.until_answer() => {}
            successor = dial => return Some(successor),
            () = sleep(SILENCE_MAX) => return None,
        }
        beside.handle_answer();
        current.activity.set_failed_dial(None);
    }
}

/// Authenticates the open connection at regular intervals, until this is dropped.
pub(super) async fn keep_authenticated(
    every: Duration,
    command_connection: watch::Receiver<Option<Arc<CommandConnection>>>,
) {
    loop {
        sleep(every).await;
        let current = command_connection.borrow().clone();
        if let Some(open) = current
            && let Err(reason) = open.reauthenticate().await
        {
            tracing::warn!(endpoint = open.dialer.address.label(), %reason, "credentials were not refreshed");
        }
    }
}

/// Returns when the server stops answering pings.
async fn until_silent(current: &CommandConnection) {
    loop {
        sleep(PING_INTERVAL).await;
        if is_ping_unanswered(current).await {
            return;
        }
    }
}

async fn is_ping_unanswered(current: &CommandConnection) -> bool {
    current.call(&["PING"]).await == Err(Failure::TimedOut)
}
