//! Advances one request from its current state to its answer. Callers and the reconciler use the same code.
//!
//! `hold`: takes the record. `outside`: calls the outside party. `back_off`: when to call or ask it again.
//! `too_old`: requests whose id it may have forgotten. `decision`: outcomes that others report. `transaction`: writes
//! the outcome.

mod back_off;
mod decision;
mod hold;
mod outside;
mod too_old;
mod transaction;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use self::hold::{Holding, Progress};
use self::transaction::Write;
use crate::clock;
use crate::counters::Counters;
use crate::db::{OnceDb, Place, PooledConnection, Store};
use crate::error::{EngineError, RunError};
use crate::json;
use crate::key::{RecordId, StepId, age_limit};
use crate::leases::{Held, Leases};
use crate::outcome::{CallError, Failure, NotYet, with_causes};
use crate::record::{
    Change, Decision, Registered, Reply, Request, Step, Suspension, change, decide, look, postpone, recorded,
    reread, save_effect,
};
use crate::settings::Settings;
use crate::verification::{Mutation, is_broken, point};
use crate::work::Work;

/// The state that all requests of one [`Once`](crate::Once) share.
#[derive(Debug)]
pub(crate) struct Engine<D: OnceDb, W> {
    pub(crate) store: Store<D>,
    pub(crate) leases: Leases,
    pub(crate) work: W,
    pub(crate) settings: Settings,
    pub(crate) counters: Counters,
    /// Limits how many connections requests without a waiting caller use at once. While a table is locked, they
    /// would otherwise take the whole pool.
    pub(crate) turns: Semaphore,
}

/// The pause before the next check of a request that only another release can complete.
const OTHER_RELEASE_AFTER: Duration = Duration::from_secs(1);

/// Why work without [`Steps`](crate::Steps) leaves a request to another release.
const NO_STEPS: &str = "this release has no `Steps` for the request, and waits for one that does";

/// How long calls may do nothing before the request is reported as unresolved.
const NOT_DONE_UNTOLD_MAX: Duration = Duration::from_secs(600);

/// How often the engine tries to save the outcome of a call while the database fails. This takes at least 15
/// s.
const INSIST_MAX: u32 = 6;

impl<D: OnceDb, W: Work<D>> Engine<D, W> {
    /// Advances a request as far as possible.
    pub(crate) async fn advance(
        self: &Arc<Self>,
        request: &Request,
        value: &W::Request,
    ) -> Result<Reply, EngineError> {
        let reply = self.advance_signed(request, value).await?;
        if matches!(reply, Reply::OtherRequest)
            && let Some(recorded) = recorded(self.alone(), &request.id).await?
            && recorded.has_content(value)?
        {
            return self.advance_signed(&recorded, value).await;
        }
        Ok(reply)
    }

    /// Advances a request that was read from its record, and counts the outcome.
    pub(crate) async fn advance_recorded(self: &Arc<Self>, request: &Request) -> Result<Reply, EngineError> {
        let outcome = match serde_json::from_str(&request.text) {
            Ok(value) => self.advance(request, &value).await,
            Err(error) => Err(error.into()),
        };
        self.counters.count(&outcome, request.is_background);
        outcome
    }

    async fn advance_signed(
        self: &Arc<Self>,
        request: &Request,
        value: &W::Request,
    ) -> Result<Reply, EngineError> {
        if request.is_recorded
            && let Some(field) = json::unknown_field::<W::Request>(&request.text)?
        {
            return self.leave_to_another_release(request, &field).await;
        }
        if let Some(nothing) = W::no_effect() {
            return self.commit_at_once(request, value, &nothing).await;
        }
        let asked_at = clock::now();
        let Holding { held, registered, progress } = match self.hold(request, value).await? {
            Ok(holding) => holding,
            Err(reply) => return Ok(reply),
        };
        let step = request.id.step(registered.age, asked_at);
        match progress {
            Progress::Registered => self.complete(request, value, &step, &held, registered).await,
            Progress::Begun => self.call_and_conclude(request, value, &step, &held, &registered).await,
            Progress::NotReserved(failure) => {
                self.stop(request, value, &registered, not_reserved(failure, &registered)).await
            }
        }
    }

    /// Leaves the request to another release. This one does not know a field, and would do something else
    /// than requested.
    async fn leave_to_another_release(&self, request: &Request, field: &str) -> Result<Reply, EngineError> {
        match self.look(request).await? {
            Reply::InProgress { left: Duration::ZERO } => {}
            found => return Ok(found),
        }
        let problem = format!("this release does not know the field {field}, and waits for one that does");
        postpone(self.alone(), &request.id, OTHER_RELEASE_AFTER, Some(problem.clone())).await?;
        Ok(Reply::Unresolved { problem, retry_after: OTHER_RELEASE_AFTER })
    }

    /// Leaves a request in steps to the release that has them. This one would not settle what is reserved.
    async fn leave_to_steps(&self, request: &Request, registered: &Registered) -> Result<Reply, EngineError> {
        let to = Suspension::unresolved(registered, NO_STEPS, OTHER_RELEASE_AFTER);
        self.change(&request.id, registered.token, Change::Suspend(to)).await?;
        Ok(Reply::Unresolved { problem: NO_STEPS.to_owned(), retry_after: OTHER_RELEASE_AFTER })
    }

    /// Runs work inside the database in a single transaction. Concurrent requests with the same key wait for
    /// its end.
    async fn commit_at_once(
        &self,
        request: &Request,
        value: &W::Request,
        nothing: &W::Effect,
    ) -> Result<Reply, EngineError> {
        match self.write_reply(None, request, value, Write::Work(nothing)).await? {
            Ok(reply) => Ok(reply),
            Err(Failure::Refused(reason)) => {
                let refused = self.write_reply(None, request, value, Write::Refusal(&reason)).await?;
                Ok(refused.unwrap_or_else(|failure| Reply::RolledBack { problem: failure.into_problem() }))
            }
            // Nothing was written. Unless it was recorded before, the request leaves no trace.
            Err(Failure::Unknown(error)) => Ok(Reply::RolledBack { problem: with_causes(&*error) }),
        }
    }

    /// Continues from the state of the record: makes the call, asks for its outcome, or only writes a known
    /// outcome.
    async fn complete(
        self: &Arc<Self>,
        request: &Request,
        value: &W::Request,
        step: &StepId,
        held: &Held,
        mut registered: Registered,
    ) -> Result<Reply, EngineError> {
        if registered.step.is_some() && W::in_steps(&self.work).is_none() {
            return self.leave_to_steps(request, &registered).await;
        }
        if let Some(reply) = self.carry_out(request, value, &registered).await? {
            return Ok(reply);
        }
        // `None` if there was no call yet.
        let resolved = if registered.is_begun && !is_broken(Mutation::RestartAfterExpiry) {
            Some(self.resolve(step, value).await)
        } else {
            None
        };
        let unreadable =
            registered.effect.as_deref().and_then(|text| serde_json::from_str::<W::Effect>(text).err());
        let outcome = match (resolved, unreadable) {
            (Some(Ok(effect)), _) => Ok(effect),
            // The call took effect, whatever the outside party says.
            (_, Some(error)) => Err(format!("the stored effect cannot be read: {error}").into()),
            (None | Some(Err(CallError::NotDone { retry_after: None, .. })), None) => {
                // No call follows for an old request. If it were begun at each check, a crash would put it in doubt.
                let must_reserve = W::in_steps(&self.work).is_some() && registered.step.is_none();
                if (must_reserve || step.within(W::ID_MEMORY).is_ok())
                    && let Some(reply) = self.begin(request, value, &mut registered).await?
                {
                    return Ok(reply);
                }
                return self.call_and_conclude(request, value, step, held, &registered).await;
            }
            (Some(Err(error)), None) => Err(error),
        };
        self.conclude(request, value, &registered, outcome).await
    }

    /// Makes the call that the record announces, unless it has become unsafe, and writes its outcome.
    async fn call_and_conclude(
        &self,
        request: &Request,
        value: &W::Request,
        step: &StepId,
        held: &Held,
        registered: &Registered,
    ) -> Result<Reply, EngineError> {
        if let Err(forgotten) = step.within(W::ID_MEMORY) {
            return self.leave_to_a_person(request, value, registered, forgotten).await;
        }
        // The last check of the lease before the call. A process that was paused past its end stops here.
        if !held.is_valid() && !is_broken(Mutation::ActWithoutLease) {
            self.take_begin_back(request, registered).await?;
            return Ok(self.look(request).await?);
        }
        let outcome = self.call(step, value, registered.token).await;
        self.conclude(request, value, registered, outcome).await
    }

    /// Writes what the outside party has said.
    async fn conclude(
        &self,
        request: &Request,
        value: &W::Request,
        registered: &Registered,
        outcome: Result<W::Effect, CallError>,
    ) -> Result<Reply, EngineError> {
        match outcome {
            Ok(effect) => self.save_and_commit(request, value, &effect, registered).await,
            Err(error) => self.stop(request, value, registered, error).await,
        }
    }

    /// Saves the effect of a call, and writes its consequences.
    async fn save_and_commit(
        &self,
        request: &Request,
        value: &W::Request,
        effect: &W::Effect,
        registered: &Registered,
    ) -> Result<Reply, EngineError> {
        let mut kept = None;
        match json::readable("effect", effect) {
            Ok(text) => {
                let save = || save_effect(&self.store, &request.id, registered.token, &text);
                kept = self.insist(&request.id, save).await?;
                if kept.is_none() {
                    return self.report_effect(request, text).await;
                }
            }
            // If this process ends before the commit, the outside party is asked for the effect again.
            Err(error) => {
                tracing::warn!(work = W::NAME, key = %request.id.key, %error, "the effect is not saved");
            }
        }
        point("effect-saved");
        self.commit(kept, request, value, effect, registered).await
    }

    /// Resets the record, because the call was not made. The next holder need not ask for its outcome.
    async fn take_begin_back(&self, request: &Request, registered: &Registered) -> Result<(), sqlx::Error> {
        if !registered.is_begun {
            self.insist(&request.id, || self.change(&request.id, registered.token, Change::TakeBeginBack))
                .await?;
        }
        Ok(())
    }

    /// Saves the outcome of a call. With `Steps`, nobody else may know the outcome, so this is repeated while
    /// the database fails.
    async fn insist<T, F>(&self, id: &RecordId, save: impl Fn() -> F + Send) -> Result<T, sqlx::Error>
    where
        F: Future<Output = Result<T, sqlx::Error>> + Send,
    {
        let mut pause = Duration::from_millis(500);
        let attempts = if W::in_steps(&self.work).is_some() { INSIST_MAX } else { 1 };
        for _ in 1..attempts {
            match save().await {
                Ok(saved) => return Ok(saved),
                Err(
                    error
                    @ (sqlx::Error::Configuration(_) | sqlx::Error::Encode(_) | sqlx::Error::PoolClosed),
                ) => {
                    return Err(error);
                }
                Err(error) => {
                    tracing::warn!(work = W::NAME, key = %id.key, %error, "the outcome of the call is not saved yet; trying again");
                }
            }
            tokio::time::sleep(pause).await;
            pause *= 2;
        }
        save().await
    }

    /// Writes an outcome that is already decided: a known effect, or a refusal.
    async fn carry_out(
        &self,
        request: &Request,
        value: &W::Request,
        registered: &Registered,
    ) -> Result<Option<Reply>, EngineError> {
        Ok(match (&registered.effect, &registered.refusal) {
            // With an effect, the refusal says that it was reversed.
            (_, Some(reason)) => Some(self.refuse(request, value, registered, reason.clone()).await?),
            (Some(text), None) => match serde_json::from_str(text) {
                Ok(effect) => Some(self.commit(None, request, value, &effect, registered).await?),
                Err(_) => None,
            },
            (None, None) => None,
        })
    }

    /// Makes the reservation, and records that the call may have been made from now on. Returns `None` if the
    /// call comes next.
    async fn begin(
        &self,
        request: &Request,
        value: &W::Request,
        registered: &mut Registered,
    ) -> Result<Option<Reply>, EngineError> {
        let in_steps = W::in_steps(&self.work).is_some();
        // A release without steps may have begun the request, and reserved nothing.
        if !registered.is_begun || (in_steps && registered.step.is_none()) {
            let is_reserved = registered.step.is_some() && !is_broken(Mutation::ReserveAgain);
            let begun = if in_steps && !is_reserved {
                let reserved = self.write(None, request, value, Write::Reservation(registered)).await?;
                reserved.map(|stopped| stopped.is_none())
            } else {
                let begin = Change::Begin(registered.step.map(|_| Step::Reserved));
                let begun = self.change(&request.id, registered.token, begin).await;
                if begun.is_err() && in_steps {
                    // The change may have been written despite the error. The outside party may not be able to tell
                    // that there was no call.
                    drop(self.take_begin_back(request, registered).await);
                }
                Ok(begun?)
            };
            match begun {
                Ok(true) => {}
                Ok(false) => return self.follow_change(request, value, registered.token).await.map(Some),
                Err(failure) => {
                    return self
                        .stop(request, value, registered, not_reserved(failure, registered))
                        .await
                        .map(Some);
                }
            }
            point("begun");
        }
        // An earlier call may have been accepted. Its outcome is known, and that of the next one is not.
        registered.step = in_steps.then_some(Step::Reserved);
        Ok(None)
    }

    /// Writes the consequences of a known effect in one transaction, checked by the token.
    async fn commit(
        &self,
        kept: Option<PooledConnection<D>>,
        request: &Request,
        value: &W::Request,
        effect: &W::Effect,
        registered: &Registered,
    ) -> Result<Reply, EngineError> {
        match self.write_reply(kept, request, value, Write::Outcome(effect, registered)).await? {
            Ok(reply) => Ok(reply),
            Err(failure) => self.park(request, registered, failure.into_problem()).await,
        }
    }

    /// Records a refusal, and undoes the reservation.
    async fn refuse(
        &self,
        request: &Request,
        value: &W::Request,
        registered: &Registered,
        reason: String,
    ) -> Result<Reply, EngineError> {
        let id = &request.id;
        if registered.step.is_none() {
            return if self.change(id, registered.token, self.refusal(&reason)).await? {
                Ok(Reply::Refused { reason })
            } else {
                Ok(self.look(request).await?)
            };
        }
        let written = self.write_reply(None, request, value, Write::Undoing(&reason, registered)).await;
        if let Ok(Ok(reply)) = written {
            return Ok(reply);
        }
        // The request stays refused, whatever the outside party says later.
        let record = || decide(self.alone(), W::NAME, &id.key, Decision::Refusal(reason.clone()));
        self.insist(id, record).await?;
        match written? {
            Ok(reply) => Ok(reply),
            Err(failure) => {
                let problem = format!("refused, but not undone: {}", failure.into_problem());
                self.park(request, registered, problem).await
            }
        }
    }

    /// Handles a call that returned no effect. The request is refused, or continues later.
    async fn stop(
        &self,
        request: &Request,
        value: &W::Request,
        registered: &Registered,
        error: CallError,
    ) -> Result<Reply, EngineError> {
        let mut to = Suspension {
            is_begun: true,
            step: registered.step.map(|_| Step::Reserved),
            unknown_count: 0,
            problem: None,
            look_after: Duration::ZERO,
            is_decided: registered.effect.is_some(),
            is_new: false,
        };
        let longest = self.settings.look_every_max;
        let reply = match error {
            CallError::Refused(reason) => return self.refuse(request, value, registered, reason).await,
            CallError::NotDone { reason, retry_after } => {
                // Only `Failure::not_yet` asks for a pause before anything is reserved.
                to.is_new = !registered.is_begun && registered.step.is_none() && retry_after.is_some();
                let is_told = registered.age > NOT_DONE_UNTOLD_MAX && !to.is_new;
                let retry_after = back_off::after_nothing(registered.age, retry_after, longest);
                // An earlier call may still arrive, so the outside party must be asked before it is called
                // again.
                to.is_begun = registered.is_begun;
                to.step = registered.step.map(|_| Step::NotDone);
                to.unknown_count = u32::from(is_told);
                to.problem = Some(reason.clone());
                to.look_after = retry_after;
                Reply::NotDone { reason, retry_after }
            }
            CallError::Unknown(error) if registered.step != Some(Step::Accepted) || to.is_decided => {
                let problem = with_causes(&*error);
                to.unknown_count = registered.unknown_count.saturating_add(1);
                to.problem = Some(problem.clone());
                to.look_after = back_off::after_unknown(registered.unknown_count, longest);
                Reply::Unresolved { problem, retry_after: to.look_after }
            }
            // A party that has accepted the call reports its decision, even if it cannot be asked.
            CallError::Pending | CallError::Unknown(_) => {
                to.step = registered.step.map(|_| Step::Accepted);
                to.problem = too_old::pending_problem(&error);
                to.look_after = back_off::while_pending(registered.age, age_limit(W::ID_MEMORY));
                Reply::Pending { retry_after: to.look_after }
            }
        };
        let suspend = || self.change(&request.id, registered.token, Change::Suspend(to.clone()));
        if !self.insist(&request.id, suspend).await? {
            return self.follow_change(request, value, registered.token).await;
        }
        if let (Reply::Pending { .. }, Some(problem), false) = (&reply, &to.problem, registered.is_too_old) {
            tracing::warn!(work = W::NAME, key = %request.id.key, problem, "the outside party is no longer asked");
        }
        Ok(reply)
    }

    /// Suspends a request whose known outcome could not be written. The reconciler checks it less and less
    /// often.
    async fn park(
        &self,
        request: &Request,
        registered: &Registered,
        problem: String,
    ) -> Result<Reply, EngineError> {
        let look_after = back_off::after_unknown(registered.unknown_count, self.settings.look_every_max);
        let to = Suspension { is_begun: true, ..Suspension::unresolved(registered, &problem, look_after) };
        if self.change(&request.id, registered.token, Change::Suspend(to)).await? {
            Ok(Reply::Unresolved { problem, retry_after: look_after })
        } else {
            Ok(self.look(request).await?)
        }
    }

    /// Handles a record that changed unexpectedly: somebody has decided its outcome, or a later holder has
    /// registered.
    async fn follow_change(
        &self,
        request: &Request,
        value: &W::Request,
        token: i64,
    ) -> Result<Reply, EngineError> {
        if let Some(registered) = reread(self.alone(), &request.id, token).await?
            && let Some(reply) = self.carry_out(request, value, &registered).await?
        {
            return Ok(reply);
        }
        Ok(self.look(request).await?)
    }

    /// Runs a statement in its own transaction.
    pub(crate) fn alone(&self) -> Place<'_, D> {
        Place::Alone(&self.store)
    }

    /// Reads the state of a request that another holder may have finished.
    async fn look(&self, request: &Request) -> Result<Reply, sqlx::Error> {
        Ok(look(self.alone(), request).await?.unwrap_or(Reply::SUPERSEDED))
    }

    async fn change(&self, id: &RecordId, token: i64, to: Change) -> Result<bool, sqlx::Error> {
        change(self.alone(), id, token, to).await
    }
}

/// What a failed reservation means for the call that should have followed it.
fn not_reserved(failure: Failure, registered: &Registered) -> CallError {
    match failure {
        Failure::Refused(reason) if registered.is_begun => {
            format!("may have taken effect before, and now nothing can be reserved: {reason}").into()
        }
        Failure::Refused(reason) => CallError::Refused(reason),
        Failure::Unknown(error) if error.is::<NotYet>() => CallError::retry_after(back_off::NOT_YET, error),
        Failure::Unknown(error) => CallError::not_done(with_causes(&*error)),
    }
}

impl EngineError {
    pub(crate) fn of(self, key: crate::Key) -> RunError {
        match self {
            Self::Lease(source) => RunError::Lease { key, source },
            Self::Database(source) => RunError::Database { key, source },
            Self::Json(source) => RunError::Json { key, source },
        }
    }
}
