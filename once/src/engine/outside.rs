//! Runs the user's code that calls the outside party, or asks it for the outcome of a call.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;

use super::Engine;
use crate::db::OnceDb;
use crate::key::StepId;
use crate::outcome::{CallError, Failure, Resolved};
use crate::verification::point;
#[cfg(feature = "verification")]
use crate::verification::{Mutation, is_broken};
use crate::work::Work;

impl<D: OnceDb, W: Work<D>> Engine<D, W> {
    /// Makes the call. If its outcome is unknown, asks the outside party at once.
    pub(super) async fn call(
        &self,
        id: &StepId,
        value: &W::Request,
        token: i64,
    ) -> Result<W::Effect, CallError> {
        let error = match self.act(id, value, token).await {
            Err(CallError::Unknown(error)) => error,
            outcome => return outcome,
        };
        match self.resolve(id, value).await {
            // The call may still arrive, so the outside party must be asked again later.
            Err(CallError::NotDone { .. } | CallError::Unknown(_)) => Err(CallError::Unknown(error)),
            outcome => outcome,
        }
    }

    async fn act(&self, id: &StepId, value: &W::Request, token: i64) -> Result<W::Effect, CallError> {
        point("acting");
        // A rule that tests break on purpose.
        #[cfg(feature = "verification")]
        let id = &if is_broken(Mutation::RestartAfterExpiry) { id.attempt(token) } else { id.clone() };
        #[cfg(not(feature = "verification"))]
        let _ = token;
        let effect = match W::in_steps(&self.work) {
            Some(steps) => self.bounded(steps.act(id, value)).await,
            None => self.bounded(self.work.act(id, value)).await.map_err(|failure| match failure {
                Failure::Refused(reason) => CallError::Refused(reason),
                Failure::Unknown(error) => CallError::Unknown(error),
            }),
        };
        point("acted");
        effect
    }

    /// Runs a part of the user's code. If it panics or takes too long, the outcome is unknown.
    pub(super) async fn bounded<T, E: From<String>>(
        &self,
        part: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        // As with a panicking task, users must tolerate state that a panic left inconsistent.
        let part = AssertUnwindSafe(part).catch_unwind();
        let timeout = self.settings.step_timeout;
        let panic = match tokio::time::timeout(timeout, part).await {
            Ok(Ok(outcome)) => return outcome,
            Ok(Err(panic)) => panic,
            Err(_) => return Err(format!("the step did not end within {timeout:?}").into()),
        };
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a message");
        Err(format!("the work panicked: {text}").into())
    }

    /// Asks the outside party for the outcome of a call, unless it may have forgotten the id. It would then deny the
    /// call, or act again if asking means repeating the call.
    pub(super) async fn resolve(&self, id: &StepId, value: &W::Request) -> Result<W::Effect, CallError> {
        id.within(W::ID_MEMORY)?;
        if let Some(steps) = W::in_steps(&self.work) {
            return self.bounded(steps.resolve(id, value)).await;
        }
        match self.bounded(self.work.resolve(id, value)).await {
            Ok(Resolved::Done(effect)) => Ok(effect),
            Ok(Resolved::NotDone) => Err(CallError::not_done("")),
            Ok(Resolved::Unknown) => Err(CallError::Unknown("the outside party cannot say yet".into())),
            // A late charge may still arrive, so this does not refuse the request.
            Err(Failure::Refused(reason)) => Err(CallError::Unknown(reason.into())),
            Err(Failure::Unknown(error)) => Err(CallError::Unknown(error)),
        }
    }
}
