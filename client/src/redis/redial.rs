//! Dials a member's server until a connection is open: again after a dial has failed, and beside one that is silent.
//!
//! The kernel repeats a lost SYN only after a second, which a short lease does not outlast. So while a renewal is waiting,
//! further dials begin. The earlier ones go on, because on a slow link they are the first to succeed.

use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use leasehold_proto::engine::Silence;
use leasehold_proto::reconnect_delay::{DIALS_MAX, DialBudget, beside_delay_ns, delay_ns, login_delay_ns};
use leasehold_proto::trouble::{Kind, Trouble};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::connection::CommandConnection;
use super::dial::Dialer;
use super::finder::Finder;
use crate::system::sync::lock;

/// A connection that has carried no request yet, and the finder that knows where it leads.
pub(super) struct Dialled {
    pub(super) connection: CommandConnection,
    pub(super) finder: Finder,
}

/// The budget that all dials to one endpoint share, and when the last one began.
pub(super) struct Pace(Mutex<(DialBudget, Instant)>);

impl Pace {
    pub(super) fn new() -> Self {
        Self(Mutex::new((DialBudget::default(), Instant::now())))
    }

    /// Waits until a dial may begin, and counts it.
    pub(super) async fn until_allowed(&self) {
        let (mut budget, last) = *lock(&self.0);
        let allowed_at = last + Duration::from_nanos(budget.gap_ns());
        if allowed_at > Instant::now() {
            sleep_until(allowed_at).await;
        }
        budget.handle_dial(u64::try_from(last.elapsed().as_nanos()).unwrap_or(u64::MAX));
        *lock(&self.0) = (budget, Instant::now());
    }
}

/// The dials for one connection, and the pauses between them.
pub(super) struct Redial<'a> {
    dialer: &'a Dialer,
    pace: &'a Pace,
    silence: watch::Receiver<Silence>,
    /// The finder for the next dial.
    finder: Finder,
    /// Attempts in a row that gave no lasting connection, and when the last lasting one ended.
    failures: u32,
    away_since: Instant,
    /// The end of the pause after the last of them.
    retry_at: Instant,
    /// Whether the last dial that ended could not log in.
    was_refused: bool,
}

impl<'a> Redial<'a> {
    pub(super) fn new(
        dialer: &'a Dialer,
        pace: &'a Pace,
        silence: watch::Receiver<Silence>,
        finder: Finder,
    ) -> Self {
        let now = Instant::now();
        Self {
            dialer,
            pace,
            silence,
            finder,
            failures: 0,
            away_since: now,
            retry_at: now,
            was_refused: false,
        }
    }

    /// Uses these settings for later dials.
    pub(super) const fn set_dialer(&mut self, dialer: &'a Dialer) {
        self.dialer = dialer;
    }

    pub(super) fn silence(&self) -> watch::Receiver<Silence> {
        self.silence.clone()
    }

    /// Handles the end of a connection. One that has lasted is no failed attempt, so the next dial begins at once.
    pub(super) fn handle_end(&mut self, finder: Finder, has_lasted: bool) {
        if has_lasted {
            *self = Self::new(self.dialer, self.pace, self.silence(), finder);
        } else {
            self.finder = finder;
            self.pause(0);
        }
    }

    /// Handles a reply over the connection that the dials were to replace. The server is no longer away.
    pub(super) fn handle_answer(&mut self) {
        self.failures = 0;
    }

    /// Returns the first connection that opens, and tells of each dial that fails. Dropping this ends all dials.
    pub(super) async fn until_open(&mut self, on_failure: impl Fn(Trouble)) -> Dialled {
        if self.failures == 0 {
            self.away_since = Instant::now();
        }
        let mut dials = FuturesUnordered::new();
        let mut beside_at = Instant::now();
        let mut refused_before = self.refusals();
        loop {
            let (running, retry_at, pace, silence) =
                (dials.len(), self.retry_at, self.pace, &mut self.silence);
            let is_due = async move {
                if running > 0 {
                    sleep_until(beside_at).await;
                    until_silence(silence, |silence| silence == Silence::Urgent).await;
                }
                if retry_at > Instant::now() {
                    sleep_until(retry_at).await;
                }
                pace.until_allowed().await;
            };
            tokio::select! {
                biased;
                Some((finder, outcome)) = dials.next() => match outcome {
                    Ok(connection) => {
                        self.was_refused = false;
                        return Dialled { connection, finder };
                    }
                    Err::<_, Trouble>(trouble) => {
                        // Refusals of the credentials callback have no kind.
                        let refused = Some(self.refusals()).filter(|&now| now > refused_before).unwrap_or_default();
                        refused_before = self.refusals();
                        self.was_refused = refused > 0 || trouble.kind == Kind::Login;
                        self.finder = finder;
                        self.pause(login_delay_ns(refused));
                        on_failure(trouble);
                    }
                },
                () = is_due, if running == 0 || running < DIALS_MAX && !self.was_refused => {
                    let fork = self.finder.fork();
                    dials.push(dial(self.dialer, std::mem::replace(&mut self.finder, fork)));
                    beside_at = Instant::now() + Duration::from_nanos(beside_delay_ns(running, rand::random()));
                }
            }
        }
    }

    fn refusals(&self) -> u32 {
        self.dialer.login.as_ref().map_or(0, |login| login.refusals.load(Relaxed))
    }

    /// Begins the pause after a failed attempt.
    fn pause(&mut self, least_ns: u64) {
        self.failures = self.failures.saturating_add(1);
        let away_ns = u64::try_from(self.away_since.elapsed().as_nanos()).unwrap_or(u64::MAX);
        let delay_ns = delay_ns(self.failures, away_ns, rand::random()).max(least_ns);
        self.retry_at = Instant::now() + Duration::from_nanos(delay_ns);
    }
}

/// Dials once, and gives the finder back.
async fn dial(dialer: &Dialer, mut finder: Finder) -> (Finder, Result<CommandConnection, Trouble>) {
    // A logger may panic, and tokio does if it can start no thread for a name lookup.
    let outcome = AssertUnwindSafe(finder.connect(dialer)).catch_unwind().await;
    (finder, outcome.unwrap_or_else(|_| Err(panicked())))
}

pub(super) fn panicked() -> Trouble {
    "a panic ended the connection".into()
}

/// Returns when the engine reports such a silence.
pub(super) async fn until_silence(
    silence: &mut watch::Receiver<Silence>,
    is_wanted: impl Fn(Silence) -> bool,
) {
    if silence.wait_for(|&silence| is_wanted(silence)).await.is_err() {
        // The endpoint is being dropped.
        pending::<()>().await;
    }
}
