//! Sends requests that have become too old before any call has acted.

use super::{Admin, RequestReport, RequestSearch, RequestState};
use crate::db::OnceDb;
use crate::key::Key;
use crate::record::send_now;

/// The result of [`Admin::send_now`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sending {
    /// An instance of the service sends the request, usually within seconds.
    Scheduled,
    /// Nothing was changed, because there is no such request.
    Missing,
    /// Nothing was changed, because the request is finished.
    Finished(RequestState),
    /// Nothing was changed, because a call may have acted, or is pending. Settle or refuse the request.
    MayHaveActed,
    /// Nothing was changed, because no instance has left the request as too old. It is young, decided or scheduled already,
    /// or no instance runs its work.
    NotTooOld,
}

impl<D: OnceDb> Admin<D> {
    /// Sends a request that is [too old](RequestReport::is_too_old), if all its calls certainly did nothing. That is so if
    /// its service was off, or only got [`CallError::NotDone`](crate::CallError::NotDone). The request's age starts again,
    /// and an instance of the service calls the outside party with the same id. Repeating this does nothing.
    ///
    /// **After a restore, ask the outside party first.** A backup lacks the calls that were made after it, and the party
    /// has forgotten their ids, so it would act again.
    ///
    /// # Errors
    /// Database errors.
    pub async fn send_now(&self, work: &str, key: &Key) -> Result<Sending, sqlx::Error> {
        if send_now(&self.store, work, key).await? {
            return Ok(Sending::Scheduled);
        }
        Ok(match self.request(work, key).await?.map(|request| request.report.state) {
            None => Sending::Missing,
            Some(RequestState::Pending) => Sending::NotTooOld,
            Some(RequestState::Processing) => Sending::MayHaveActed,
            Some(state) => Sending::Finished(state),
        })
    }

    /// Like [`send_now`](Self::send_now), for all [`unsent`](Self::unsent) requests of a work. Returns their number.
    ///
    /// # Errors
    /// Database errors. Some requests may already be scheduled then, so call this again.
    pub async fn send_all_now(&self, work: &str) -> Result<u64, sqlx::Error> {
        let mut scheduled = 0;
        for request in self.unsent(work).await? {
            scheduled += u64::from(send_now(&self.store, work, &request.key).await?);
        }
        Ok(scheduled)
    }

    /// The requests of a work that [`send_now`](Self::send_now) would take, the oldest first.
    ///
    /// # Errors
    /// Database errors.
    pub async fn unsent(&self, work: &str) -> Result<Vec<RequestReport>, sqlx::Error> {
        let mut search =
            RequestSearch { work: Some(work.to_owned()), limit: 1_000, ..RequestSearch::default() };
        let mut unsent = Vec::new();
        loop {
            let page = self.requests(&search).await?;
            let is_last = page.len() < search.limit as usize;
            search.after = page.last().map(|last| last.position.clone());
            unsent.extend(page.into_iter().filter(RequestReport::is_unsent));
            if is_last {
                return Ok(unsent);
            }
        }
    }
}
