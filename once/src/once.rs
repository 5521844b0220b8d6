//! [`Once`] runs each request in its own task.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use sqlx::Pool;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::task::TaskTracker;
use tracing::Instrument as _;

use crate::claim::Claim;
use crate::counters::{Counters, Status, status};
use crate::db::{OnceDb, Store};
use crate::engine::Engine;
use crate::error::RunError;
use crate::json::{self, check_readable};
use crate::key::{Key, RecordId};
use crate::leases::Leases;
use crate::reconciler;
use crate::record::{Decision, Reply, Request};
use crate::settings::Settings;
use crate::verification::{Mutation, is_broken};
use crate::work::Work;

/// Runs each request once, even if the process crashes, the caller hangs up, or a connection fails.
///
/// Clones are cheap and share all state. A background reconciler completes requests that crashed instances
/// started. It runs until the last clone is dropped, so keep one `Once` for each type of work while the
/// process lives.
pub struct Once<D: OnceDb, W> {
    engine: Arc<Engine<D, W>>,
    slots: Arc<Semaphore>,
    /// Limits decisions separately. Otherwise, requests that wait for a webhook could keep its handler out.
    decision_slots: Arc<Semaphore>,
    tasks: TaskTracker,
    /// `Err` is the type that already uses this name.
    claim: Result<Arc<Claim>, &'static str>,
}

impl<D: OnceDb, W: Work<D>> Once<D, W> {
    /// Starts with the default [`Settings`] on your own connection pool. `leases` is a [`leasehold::Client`]
    /// or [`Leases::database`].
    ///
    /// # Panics
    /// If called outside a tokio runtime.
    pub fn new(pool: Pool<D>, leases: impl Into<Leases>, work: W) -> Self {
        Self::with_settings(pool, leases, work, Settings::default())
    }

    /// Starts with other settings.
    ///
    /// # Panics
    /// If called outside a tokio runtime.
    pub fn with_settings(pool: Pool<D>, leases: impl Into<Leases>, work: W, settings: Settings) -> Self {
        let slots = || Arc::new(Semaphore::new(settings.in_flight_max.min(Semaphore::MAX_PERMITS)));
        let (slots, decision_slots) = (slots(), slots());
        let leases = leases.into();
        let claim = Claim::new::<W>(D::address(&pool), W::NAME);
        let store = Store::new(pool);
        let turns = Semaphore::new((store.connections_max() / 4).max(1));
        let engine = Arc::new(Engine { store, leases, work, settings, counters: Counters::default(), turns });
        let tasks = TaskTracker::new();
        if claim.is_ok() {
            // The tracker does not wait for this task, which ends with the last clone.
            // Tasks are boxed, or each kind of work would compile tokio's code for tasks again.
            tokio::spawn(reconciler::run(Arc::downgrade(&engine), tasks.clone()).boxed());
        }
        Self { engine, slots, decision_slots, tasks, claim }
    }

    /// Makes a request take effect once for each key, and returns its answer. A repeated request gets the
    /// stored answer.
    ///
    /// From the first poll on, the work runs in its own task. Dropping this future does not stop it.
    ///
    /// # Errors
    /// [`RunError`] says whether the request is running, is unresolved, or was not started. You can repeat it
    /// with the same key, but [`OtherRequest`](RunError::OtherRequest), [`Refused`](RunError::Refused) and
    /// [`AnswerExpired`](RunError::AnswerExpired) are final.
    pub async fn run(&self, key: Key, request: W::Request) -> Result<W::Answer, RunError> {
        self.answer(key, request).await.map(|answered| answered.answer)
    }

    /// Like [`run`](Self::run), and tells whether the request was a repetition: for a header
    /// `Idempotent-Replayed`, or for what only the first caller gets.
    ///
    /// # Errors
    /// As [`run`](Self::run).
    pub async fn answer(&self, key: Key, request: W::Request) -> Result<Answered<W::Answer>, RunError> {
        // Those that are stored already can still be finished.
        if key.scope().is_empty() && key.id().is_empty() {
            return Err(RunError::EmptyKey);
        }
        if self.tasks.is_closed() {
            return Err(RunError::Shutdown);
        }
        self.name_is_free()?;
        let slot = self.slot(&self.slots)?;
        let json = |source| RunError::Json { key: key.clone(), source };
        let text = serde_json::to_string(&request).map_err(json)?;
        let limit = self.engine.settings.request_len_max;
        if text.len() > limit {
            return Err(RunError::TooLarge { key, len: text.len(), limit });
        }
        // If this instance crashes after an outside effect, another one must be able to read the request.
        // Work inside the database is never read back.
        if W::no_effect().is_none() {
            check_readable::<W::Request>("request", &text).map_err(json)?;
        }
        let kept = Request::new(W::NAME, key.clone(), &request, text).map_err(json)?;
        let engine = Arc::clone(&self.engine);
        let work = async move {
            let _slot = slot;
            let outcome = engine.advance(&kept, &request).await;
            engine.counters.count(&outcome, false);
            outcome
        };
        let outcome = if is_broken(Mutation::ReleaseOnHangUp) {
            work.await
        } else {
            match self.tasks.spawn(work.in_current_span().boxed()).await {
                Ok(outcome) => outcome,
                // The work panicked, or the runtime is shutting down. The record stays, and the reconciler
                // checks it later.
                Err(error) => Ok(Reply::Unresolved {
                    problem: error.to_string(),
                    retry_after: self.engine.settings.look_after,
                }),
            }
        };
        let reply = outcome.map_err(|error| error.of(key.clone()))?;
        let is_replay = matches!(reply, Reply::Answer { is_replay: true, .. });
        let answer = reply.answer(key.clone())?;
        match serde_json::from_str(&answer) {
            Ok(answer) => Ok(Answered { answer, is_replay }),
            Err(source) => Err(RunError::OldAnswer { key, answer, source }),
        }
    }

    /// Reports the effect of an outside call, by the key of its request. Use this in the handler of the
    /// outside party's webhook, or by hand. The request is completed at once, or by the instance that is
    /// working on it. You can safely repeat this call.
    ///
    /// Give the key to the outside party, for example as metadata, so that its webhook can name it.
    ///
    /// Webhooks that report a state, such as "pending" or "paid", can arrive in any order, and their timestamps do not
    /// reveal the true one. If a payment never returns to an earlier state, let your own `UPDATE` match only the earlier
    /// states. If states can recur, lock the payment's row, fetch its state from the provider, and store that.
    ///
    /// If the request took effect and only its key is [remembered](Settings::remember), nothing is left to compare the
    /// effect with. The call succeeds, logs the effect, and counts it as
    /// [`unverified_effects`](crate::Counts::unverified_effects).
    ///
    /// # Errors
    /// [`Refused`](RunError::Refused) if the request was refused before. The effect is then logged, and
    /// counted as [`late_effects`](crate::Counts::late_effects): somebody must reverse it. Otherwise
    /// [`NotFound`](RunError::NotFound), or a database error.
    pub async fn settle(&self, key: &Key, effect: W::Effect) -> Result<(), RunError> {
        let text = json::readable("effect", &effect);
        let text = text.map_err(|source| RunError::Json { key: key.clone(), source })?;
        match self.decide(key, Decision::Effect(text)).await? {
            None | Some(Reply::AnswerExpired) => Ok(()),
            Some(Reply::Refused { reason }) => {
                let reason = format!(
                    "{reason}; it took effect all the same: return the money, or deliver and note it by hand"
                );
                Err(RunError::Refused { key: key.clone(), reason })
            }
            Some(found) => found.answer(key.clone()).map(drop),
        }
    }

    /// Ends a request that did not take effect and never will, by its key. Use this in the handler of a
    /// webhook that says so, or by hand. A declined card is no such end if the customer can still pay with
    /// another one. The request becomes FAILED permanently, and [`Steps::undo`](crate::Steps::undo) runs. You can
    /// safely repeat this call.
    ///
    /// If a call is in progress and takes effect after all, the effect counts and the request is completed.
    ///
    /// # Errors
    /// [`TookEffect`](RunError::TookEffect) if an outside effect is known. Otherwise
    /// [`NotFound`](RunError::NotFound), or a database error.
    pub async fn refuse(&self, key: &Key, reason: impl fmt::Display) -> Result<(), RunError> {
        match self.decide(key, Decision::Refusal(reason.to_string())).await? {
            None | Some(Reply::Refused { .. }) => Ok(()),
            Some(_) => Err(RunError::TookEffect { key: key.clone() }),
        }
    }

    /// Records a decision and carries it out as far as possible. If the decision is too late, returns the
    /// state of the request.
    async fn decide(&self, key: &Key, decision: Decision) -> Result<Option<Reply>, RunError> {
        self.name_is_free()?;
        let slot = self.slot(&self.decision_slots)?;
        let id = RecordId { work: W::NAME, key: key.clone() };
        let engine = Arc::clone(&self.engine);
        // The caller of a webhook may hang up too.
        let deciding = self.tasks.spawn(
            async move {
                let _slot = slot;
                engine.decide(&id, decision).await
            }
            .in_current_span()
            .boxed(),
        );
        deciding.await.unwrap_or_else(|error| {
            let source = std::io::Error::other(error).into();
            Err(RunError::Database { key: key.clone(), source })
        })
    }

    fn slot(&self, slots: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, RunError> {
        let limit = self.engine.settings.in_flight_max;
        Arc::clone(slots).try_acquire_owned().map_err(|_| RunError::Overloaded { limit })
    }

    fn name_is_free(&self) -> Result<(), RunError> {
        let second = std::any::type_name::<W>();
        self.claim.as_ref().map(drop).map_err(|&first| RunError::NameTaken { name: W::NAME, first, second })
    }

    /// Processes the requests that are due, as the reconciler does in the background. Returns how many it
    /// completed. If you drop the future, requests that have started continue. A panic in the work is logged.
    ///
    /// # Errors
    /// Database errors.
    pub async fn reconcile(&self) -> Result<u64, sqlx::Error> {
        self.name_is_free().map_err(|error| sqlx::Error::Configuration(error.into()))?;
        let mut completed = 0;
        loop {
            let searched = reconciler::search(&self.engine, &self.tasks).await?;
            completed += searched.completed;
            if !searched.is_more_due {
                return Ok(completed);
            }
        }
    }

    /// The counters of this process, and figures from the database.
    ///
    /// # Errors
    /// Database errors.
    pub async fn status(&self) -> Result<Status, sqlx::Error> {
        let counts = self.engine.counters.read();
        status(&self.engine.store, W::NAME, counts).await
    }

    /// Stops starting requests, and waits for those in progress. Call this on SIGTERM.
    ///
    /// Returns whether all requests ended within `drain`. Other instances complete the rest.
    pub async fn shutdown(&self, drain: Duration) -> bool {
        self.tasks.close();
        tokio::time::timeout(drain, self.tasks.wait()).await.is_ok()
    }
}

/// An answer, with where it comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Answered<A> {
    /// The answer.
    pub answer: A,
    /// Whether the request took effect earlier, and this answer was stored.
    pub is_replay: bool,
}

impl<D: OnceDb, W> Clone for Once<D, W> {
    fn clone(&self) -> Self {
        Self {
            engine: Arc::clone(&self.engine),
            slots: Arc::clone(&self.slots),
            decision_slots: Arc::clone(&self.decision_slots),
            tasks: self.tasks.clone(),
            claim: self.claim.clone(),
        }
    }
}

impl<D: OnceDb, W> fmt::Debug for Once<D, W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Once")
            .field("leases", &self.engine.leases)
            .field("settings", &self.engine.settings)
            .field("counts", &self.engine.counters.read())
            .finish_non_exhaustive()
    }
}
