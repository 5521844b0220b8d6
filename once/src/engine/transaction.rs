//! The transactions of a request: business rows, events, and the changes to its record.

use std::borrow::Cow;
use std::time::Duration;

use sqlx::{Connection as _, SqlStr};

use super::{Engine, NO_STEPS};
use crate::db::{Attempts, OnceDb, Place, PooledConnection, Stop, commit_checked, within};
use crate::error::EngineError;
use crate::json;
use crate::outcome::Failure;
use crate::record::{
    Change, Holder, Registered, Reply, Request, Step, change, look, register, reread, start,
};
use crate::tx::Tx;
use crate::verification::point;
use crate::work::Work;

/// The content of one transaction.
pub(super) enum Write<'a, E> {
    /// Work inside the database: everything at once.
    Work(&'a E),
    /// The refusal of work inside the database.
    Refusal(&'a str),
    /// The record of a new request, with its holder and its reservation.
    Start(&'a Registered, Holder),
    /// The reservation before an outside call, for a request that has its record.
    Reservation(&'a Registered),
    /// The consequences of an outside effect.
    Outcome(&'a E, &'a Registered),
    /// A refusal that undoes the reservation.
    Undoing(&'a str, &'a Registered),
}

impl<E> Write<'_, E> {
    /// Whether the user's code runs last, so that no statement of this crate would notice an aborted transaction.
    const fn needs_check(&self) -> bool {
        matches!(self, Self::Start(..) | Self::Reservation(_) | Self::Undoing(..))
    }
}

/// The result of a transaction.
enum Written {
    /// Committed. With `None`, the outside call comes next.
    Whole(Option<Reply>),
    /// Rolled back.
    Nothing(Result<Option<Reply>, Failure>),
    /// The commit failed. Whether the transaction was written is not known yet.
    Unknown(sqlx::Error),
}

impl<D: OnceDb, W: Work<D>> Engine<D, W> {
    /// Like [`write`](Self::write), for transactions that end with a reply.
    pub(super) async fn write_reply(
        &self,
        kept: Option<PooledConnection<D>>,
        request: &Request,
        value: &W::Request,
        write: Write<'_, W::Effect>,
    ) -> Result<Result<Reply, Failure>, EngineError> {
        let written = self.write(kept, request, value, write).await?;
        Ok(written.map(|reply| reply.unwrap_or(Reply::SUPERSEDED)))
    }

    /// Runs one transaction, and repeats it if a concurrent one aborts it. If the work fails, nothing is
    /// written. `None` means that the outside call comes next. `kept` is a connection that the caller has just used.
    pub(super) async fn write(
        &self,
        mut kept: Option<PooledConnection<D>>,
        request: &Request,
        value: &W::Request,
        write: Write<'_, W::Effect>,
    ) -> Result<Result<Option<Reply>, Failure>, EngineError> {
        let _turn = if request.is_background {
            // Requests that wait for their turn must not take the pool.
            kept = None;
            self.turns.acquire().await.ok()
        } else {
            None
        };
        let mut failed_commit = None;
        let written = self.write_until_known(kept, request, value, &write, &mut failed_commit).await;
        if let (Err(_), Some(_), Write::Start(registered, _) | Write::Reservation(registered)) =
            (&written, failed_commit, write)
        {
            // The transaction may be on disk, and the outside party may not be able to tell that there was no call.
            drop(self.take_begin_back(request, registered).await);
        }
        written
    }

    /// After an error, `failed_commit` is set if nobody knows whether the transaction was written.
    async fn write_until_known(
        &self,
        mut kept: Option<PooledConnection<D>>,
        request: &Request,
        value: &W::Request,
        write: &Write<'_, W::Effect>,
        failed_commit: &mut Option<sqlx::Error>,
    ) -> Result<Result<Option<Reply>, Failure>, EngineError> {
        let mut attempts = Attempts::default();
        loop {
            let mut connection = match kept.take() {
                Some(connection) => connection,
                None => within(self.store.connection()).await?,
            };
            let written = self.write_once(&mut connection, request, value, write, failed_commit).await;
            let stop = match &written {
                Err(EngineError::Database(error)) | Ok(Written::Unknown(error)) => Stop::of(error),
                Ok(Written::Nothing(Err(Failure::Unknown(error)))) => Stop::of(&**error),
                _ => None,
            };
            if self.store.may_repeat(connection, stop, &mut attempts).await {
                continue;
            }
            match written? {
                Written::Whole(reply) => return Ok(Ok(reply)),
                Written::Nothing(outcome) => return Ok(outcome),
                // A server can crash, or a pooler lose it, after the transaction is on disk. No error code tells,
                // but the record does. So the next transaction only looks at it.
                Written::Unknown(error) => *failed_commit = Some(error),
            }
        }
    }

    async fn write_once(
        &self,
        connection: &mut PooledConnection<D>,
        request: &Request,
        value: &W::Request,
        write: &Write<'_, W::Effect>,
        failed_commit: &mut Option<sqlx::Error>,
    ) -> Result<Written, EngineError> {
        let mut tx = within(connection.begin_with(SqlStr::from_static(D::BEGIN))).await?;
        let written = match self.write_within(&mut tx, request, value, write, failed_commit).await {
            Ok(written) => written,
            Err(error) => {
                // The transaction is rolled back when the connection returns to the pool.
                drop(tx);
                if let EngineError::Database(error) = &error {
                    connection.note(Some(error));
                }
                return Err(error);
            }
        };
        if let Written::Whole(reply) = written {
            let committed;
            if write.needs_check() {
                committed = within(commit_checked(tx)).await;
                connection.note_checked(committed.as_ref().err());
            } else {
                committed = within(tx.commit()).await;
                connection.note(committed.as_ref().err());
            }
            if let Err(error) = committed {
                return Ok(Written::Unknown(error));
            }
            if reply.is_some() {
                point("committed");
            }
            return Ok(Written::Whole(reply));
        }
        let rolled_back = within(tx.rollback()).await;
        connection.note(rolled_back.as_ref().err());
        // Without a connection, the database rolls back by itself.
        if let Err(error) = rolled_back {
            tracing::debug!(work = W::NAME, key = %request.id.key, %error, "the transaction was not rolled back");
        }
        Ok(written)
    }

    async fn write_within(
        &self,
        tx: &mut D::Connection,
        request: &Request,
        value: &W::Request,
        write: &Write<'_, W::Effect>,
        failed_commit: &mut Option<sqlx::Error>,
    ) -> Result<Written, EngineError> {
        let Some(registered) = self.enter(tx, request, write).await? else {
            if let (Write::Start(ours, _) | Write::Reservation(ours), Some(_)) = (write, failed_commit)
                && let Some(found) = reread::<D>(Place::Within(tx), &request.id, ours.token).await?
                && found.effect.is_none()
                && found.refusal.is_none()
            {
                // The reservation was committed after all.
                return Ok(Written::Nothing(Ok(None)));
            }
            return self.found_within(tx, request).await;
        };
        // The record is as it was before the failed commit, so nothing was written.
        if let Some(error) = failed_commit.take() {
            return Ok(Written::Nothing(Err(error.into())));
        }
        let token = registered.token;
        match write {
            Write::Work(_) | Write::Refusal(_) if registered.step.is_some() => {
                Ok(Written::Nothing(Err(NO_STEPS.into())))
            }
            Write::Work(effect) => match &registered.refusal {
                Some(reason) => self.refuse_within(tx, request, token, reason).await,
                None => self.commit_within(tx, request, value, effect, token).await,
            },
            Write::Refusal(reason) => self.refuse_within(tx, request, token, reason).await,
            Write::Start(..) | Write::Reservation(_) => {
                let reserved = self.reserve_within(tx, value).await;
                Ok(reserved.map_or_else(|failure| Written::Nothing(Err(failure)), |()| Written::Whole(None)))
            }
            Write::Outcome(effect, _) => {
                point("locked");
                // Somebody reported the effect before this release could reserve.
                if registered.step.is_none()
                    && let Err(failure) = self.reserve_within(tx, value).await
                {
                    return Ok(Written::Nothing(Err(match failure {
                        Failure::Refused(reason) => {
                            format!("took effect, but nothing can be reserved: {reason}").into()
                        }
                        unknown => unknown,
                    })));
                }
                self.commit_within(tx, request, value, effect, token).await
            }
            Write::Undoing(reason, _) => {
                let undone = match W::in_steps(&self.work) {
                    Some(steps) => self.bounded(steps.undo(&mut Tx::new(tx), value, reason)).await,
                    None => Ok(()),
                };
                point("undone");
                let refused = Written::Whole(Some(Reply::Refused { reason: (*reason).to_owned() }));
                Ok(undone.map_or_else(|failure| Written::Nothing(Err(failure)), |()| refused))
            }
        }
    }

    /// Makes the first change to the record, which locks it until the transaction ends. Returns `None` if the
    /// record is finished, has a later holder, was decided in the meantime, or should be new and is not.
    async fn enter<'a>(
        &self,
        tx: &mut D::Connection,
        request: &Request,
        write: &Write<'a, W::Effect>,
    ) -> Result<Option<Cow<'a, Registered>>, sqlx::Error> {
        let (registered, first) = match *write {
            Write::Work(_) | Write::Refusal(_) => {
                return Ok(self.take_within(tx, request).await?.map(Cow::Owned));
            }
            Write::Start(registered, holder) => {
                let (step, look_after) = (Some(Step::Reserved), self.settings.look_after);
                if !start::<D>(Place::Within(tx), request, holder, registered.token, step, look_after).await?
                {
                    return Ok(None);
                }
                point("registered");
                return Ok(Some(Cow::Borrowed(registered)));
            }
            Write::Reservation(registered) => (registered, Change::Begin(Some(Step::Reserved))),
            Write::Outcome(_, registered) => (registered, Change::Lock),
            Write::Undoing(reason, registered) => (registered, self.refusal(reason)),
        };
        let is_changed = change::<D>(Place::Within(tx), &request.id, registered.token, first).await?;
        Ok(is_changed.then_some(Cow::Borrowed(registered)))
    }

    /// Registers as the holder for the duration of this transaction.
    async fn take_within(
        &self,
        tx: &mut D::Connection,
        request: &Request,
    ) -> Result<Option<Registered>, sqlx::Error> {
        register::<D>(
            Place::Within(tx),
            request,
            Holder::Row { ttl: Duration::ZERO },
            self.settings.look_after,
        )
        .await
    }

    async fn refuse_within(
        &self,
        tx: &mut D::Connection,
        request: &Request,
        token: i64,
        reason: &str,
    ) -> Result<Written, EngineError> {
        if change::<D>(Place::Within(tx), &request.id, token, self.refusal(reason)).await? {
            Ok(Written::Whole(Some(Reply::Refused { reason: reason.to_owned() })))
        } else {
            self.found_within(tx, request).await
        }
    }

    /// Runs the work's own reservation, if it has steps.
    async fn reserve_within(&self, tx: &mut D::Connection, value: &W::Request) -> Result<(), Failure> {
        let Some(steps) = W::in_steps(&self.work) else { return Ok(()) };
        let reserved = self.bounded(steps.reserve(&mut Tx::new(tx), value)).await;
        point("reserved");
        reserved
    }

    /// Writes the user's rows and the answer.
    async fn commit_within(
        &self,
        tx: &mut D::Connection,
        request: &Request,
        value: &W::Request,
        effect: &W::Effect,
        token: i64,
    ) -> Result<Written, EngineError> {
        let answer = match self.bounded(self.work.commit(&mut Tx::new(tx), value, effect)).await {
            Ok(answer) => json::readable("answer", &answer).map_err(Failure::from),
            Err(failure) => Err(failure),
        };
        let json = match answer {
            Ok(json) => json,
            Err(failure) => return Ok(Written::Nothing(Err(failure))),
        };
        point("written");
        let complete = Change::Complete { answer: json.clone(), keep: self.settings.keep };
        // This transaction holds the row lock, so this only fails if the work has ended the transaction.
        if !change::<D>(Place::Within(tx), &request.id, token, complete).await? {
            let problem = "the record is gone; the work must not end its transaction";
            return Ok(Written::Nothing(Err(problem.into())));
        }
        point("completed");
        Ok(Written::Whole(Some(Reply::Answer { json, is_replay: false })))
    }

    /// Reports the state of a record that has a later holder or is finished.
    async fn found_within(&self, tx: &mut D::Connection, request: &Request) -> Result<Written, EngineError> {
        let found = look::<D>(Place::Within(tx), request).await?;
        Ok(Written::Nothing(Ok(Some(found.unwrap_or(Reply::SUPERSEDED)))))
    }

    pub(super) fn refusal(&self, reason: &str) -> Change {
        let is_remembered = W::no_effect().is_none();
        Change::Refuse { reason: reason.to_owned(), keep: self.settings.keep, is_remembered }
    }
}
