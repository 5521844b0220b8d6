//! The loop of the locks that ask again and again while a name is held.

use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::timeout;

use super::{Failure, NotGranted, Setup};
use crate::probe::Probe;
use crate::system::clock::{duration_ns, now_ns, sleep_until, time_until};

/// A request to a single server may take the rest of the wait, and at least this long.
const REQUEST_MIN: Duration = Duration::from_secs(1);

/// Repeats and measures attempts.
pub(super) struct Poller {
    /// The mean pause between two attempts.
    mean: Duration,
    probe: Probe,
    /// One for each attempt that may be in flight.
    turns: Semaphore,
}

impl Poller {
    pub(super) fn new(setup: &Setup) -> Self {
        Self {
            mean: setup.poll,
            probe: setup.probe.clone(),
            turns: Semaphore::new(setup.attempts_max.unwrap_or(Semaphore::MAX_PERMITS)),
        }
    }

    /// Makes attempts until one succeeds or the wait is over. Pauses last from zero to twice the mean.
    pub(super) async fn until<T, F: Future<Output = Result<T, NotGranted>>>(
        &self,
        wait_end_ns: u64,
        attempt: impl Fn() -> F,
    ) -> Result<T, NotGranted> {
        let mut unknown = None;
        loop {
            let turn = timeout(request_timeout(wait_end_ns), self.turns.acquire()).await;
            let Ok(turn) = turn else { return Err(unknown.unwrap_or_else(|| Failure::Refused.into())) };
            let sent_ns = now_ns();
            let outcome = attempt().await;
            drop(turn);
            self.probe.attempt(now_ns().saturating_sub(sent_ns));
            let refusal = match outcome {
                Ok(grant) => return Ok(grant),
                Err(refusal) => refusal,
            };
            let left = time_until(wait_end_ns);
            if left.is_zero() {
                // After a lost reply, the holder may be this client.
                return Err(unknown.unwrap_or(refusal));
            }
            if refusal.failure == Failure::Unknown {
                unknown = Some(refusal);
            }
            sleep_until(now_ns() + duration_ns(self.mean.mul_f64(2.0 * rand::random::<f64>()).min(left)))
                .await;
        }
    }
}

/// The timeout of an attempt at a single server. While one hangs, a client that sent the request again would
/// later find its own lock in the way.
pub(super) fn request_timeout(wait_end_ns: u64) -> Duration {
    time_until(wait_end_ns).max(REQUEST_MIN)
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test]
    async fn an_attempt_beyond_the_limit_waits_for_a_turn_but_not_forever() {
        let poller = Poller { mean: Duration::ZERO, probe: Probe::new(false), turns: Semaphore::new(1) };
        let mut hung = Box::pin(poller.until(0, pending::<Result<(), _>>));
        assert!(futures::poll!(&mut hung).is_pending());
        assert!(
            poller.until(0, || ready(Ok(()))).await.is_err_and(|refusal| refusal.failure == Failure::Refused)
        );
        drop(hung);
        assert!(poller.until(0, || ready(Ok(()))).await.is_ok());
    }
}
