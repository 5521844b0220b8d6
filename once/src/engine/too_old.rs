//! Requests whose id the outside party may have forgotten. Their records tell people what to do.

use std::error::Error;

use super::Engine;
use crate::db::OnceDb;
use crate::error::EngineError;
use crate::key::Forgotten;
use crate::outcome::CallError;
use crate::record::{Change, Registered, Reply, Request, Step, Suspension};
use crate::work::Work;

impl<D: OnceDb, W: Work<D>> Engine<D, W> {
    /// Suspends a request that is too old for a call. Its state still says whether an earlier call may have acted.
    pub(super) async fn leave_to_a_person(
        &self,
        request: &Request,
        value: &W::Request,
        registered: &Registered,
        forgotten: Forgotten,
    ) -> Result<Reply, EngineError> {
        let problem = if registered.is_begun {
            forgotten.to_string()
        } else {
            forgotten.problem("no call has acted: send it with `leasehold-once send-now`, or refuse it")
        };
        let retry_after = self.settings.look_every_max;
        let to = Suspension {
            // With `NotDone`, callers would hear that the call is repeated.
            step: registered.step.map(|_| Step::Reserved),
            is_decided: false,
            ..Suspension::unresolved(registered, &problem, retry_after)
        };
        if self.change(&request.id, registered.token, Change::Suspend(to)).await? {
            Ok(Reply::Unresolved { problem, retry_after })
        } else {
            self.follow_change(request, value, registered.token).await
        }
    }
}

/// The problem of an accepted call, if this error says that the outside party is no longer asked for its decision.
pub(super) fn pending_problem(error: &CallError) -> Option<String> {
    let CallError::Unknown(error) = error else { return None };
    // The user's code may have wrapped the error of `StepId::within`.
    let mut causes = std::iter::successors(Some(&**error as &dyn Error), |&error| error.source());
    let forgotten = causes.find_map(|cause| cause.downcast_ref::<Forgotten>())?;
    Some(
        forgotten
            .problem("it is pending, and no longer asked for: await its webhook, or settle or refuse it"),
    )
}
