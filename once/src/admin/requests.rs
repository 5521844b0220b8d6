//! Finds requests in the database.

use std::fmt;
use std::time::Duration;

use super::Admin;
use crate::db::{OnceDb, Row, Statement, Value, sql};
use crate::key::{Key, StepId, named_scope};

/// The first columns of both statements, for [`RequestReport::read`].
macro_rules! report {
    ($($rest:tt)+) => {
        sql!(
            "SELECT work, scope, key, state, created_at_ms, " now " - created_at_ms, unknown_count, problem, due_at_ms - " now ", lease, step,
                 CASE WHEN " too_old " THEN state END "
            $($rest)+
        )
    };
}

/// Only reads the index of unfinished requests.
const SEARCH: Statement = report!(
    "FROM leasehold_once
     WHERE expires_at_ms IS NULL AND work = COALESCE($1, work) AND scope = COALESCE($2, scope)
       AND ($3 = 1 OR " unresolved " OR " pending_too_old ") AND (created_at_ms, lease) > ($4, $5)
     ORDER BY created_at_ms, lease LIMIT $6"
);

const FIND: Statement = report!(
    ", request, effect, answer, refusal, expires_at_ms - " now "
     FROM leasehold_once WHERE work = $1 AND scope = $2 AND key = $3"
);

/// Which requests to find. The default is the first 100 that are unresolved or [too old](RequestReport::is_too_old).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RequestSearch {
    /// Only finds requests of the work with this [`NAME`](crate::Work::NAME).
    pub work: Option<String>,
    /// Only finds requests in this [scope](Key::scoped). The empty scope has the requests created with
    /// [`Key::new`].
    pub scope: Option<String>,
    /// Also finds requests that seem to be in progress.
    pub all_unfinished: bool,
    /// Only finds requests after this [`position`](RequestReport::position). To continue a search, pass the
    /// position of its last request.
    pub after: Option<String>,
    /// The maximum number of requests. Default: 100.
    pub limit: u32,
}

impl Default for RequestSearch {
    fn default() -> Self {
        Self { work: None, scope: None, all_unfinished: false, after: None, limit: 100 }
    }
}

/// The state of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RequestState {
    /// The outside party has not been called yet, or each call certainly did nothing.
    Pending,
    /// The outside party may have been called.
    Processing,
    /// The request took effect, and its answer is stored.
    Completed,
    /// The request was refused permanently.
    Failed,
}

impl RequestState {
    /// Whether the request is completed or refused, which is final.
    #[must_use]
    pub const fn is_finished(self) -> bool {
        matches!(self, Self::Completed | Self::Failed)
    }

    /// The state as stored in the table.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "PENDING",
            Self::Processing => "PROCESSING",
            Self::Completed => "COMPLETED",
            Self::Failed => "FAILED",
        }
    }

    fn read(text: &str) -> Result<Self, sqlx::Error> {
        let states = [Self::Pending, Self::Processing, Self::Completed, Self::Failed];
        let state = states.into_iter().find(|state| state.as_str() == text);
        state.ok_or_else(|| sqlx::Error::Protocol(format!("a request has the unknown state {text:?}")))
    }
}

impl fmt::Display for RequestState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The state of a request, for people.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RequestReport {
    /// The [`NAME`](crate::Work::NAME) of its work.
    pub work: String,
    /// The key of the request.
    pub key: Key,
    /// The state of the request.
    pub state: RequestState,
    /// The progress of its [`Steps`](crate::Steps), if it has any: `RESERVED`, `NOT_DONE` after a call that
    /// did nothing, or `ACCEPTED` while the outside party decides.
    pub step: Option<String>,
    /// When the request arrived, or when a person [had it sent](Admin::send_now), in milliseconds since 1970.
    pub created_at_ms: i64,
    /// The time since then.
    pub age: Duration,
    /// The number of attempts with an unknown outcome.
    pub unknown_count: u32,
    /// The error of the last attempt, or the reason if the request was refused. For a completed request, a
    /// second effect that was reported later.
    pub problem: Option<String>,
    /// The time until an instance checks the request, if it is unfinished.
    pub due_in: Duration,
    /// Whether an instance has stopped calling and asking the outside party, because that may have forgotten the
    /// request's id: [`Work::ID_MEMORY`](crate::Work::ID_MEMORY).
    pub is_too_old: bool,
    /// The position of the request in a search, for [`RequestSearch::after`].
    pub position: String,
}

/// A request with all its stored data.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RequestDetails {
    /// The state of the request.
    pub report: RequestReport,
    /// The id that the outside party knows the request by.
    pub step_id: StepId,
    /// Whether the request has expired, and only its key is [remembered](crate::Settings::remember).
    pub is_remembered: bool,
    /// The request, as JSON. Empty if only its key is remembered.
    pub request: String,
    /// The effect of the outside call, as JSON.
    pub effect: Option<String>,
    /// The answer to every repetition, as JSON.
    pub answer: Option<String>,
    /// The reason for refusing the request, if somebody has decided to and no instance has done it yet.
    pub refusal: Option<String>,
    /// How much longer a finished request is kept. `None` if only its key is remembered.
    pub expires_in: Option<Duration>,
}

impl<D: OnceDb> Admin<D> {
    /// Finds unfinished requests, the oldest first.
    ///
    /// # Errors
    /// Database errors, or if [`after`](RequestSearch::after) is not a valid position.
    pub async fn requests(&self, search: &RequestSearch) -> Result<Vec<RequestReport>, sqlx::Error> {
        let (created_at_ms, lease) = match &search.after {
            None => (i64::MIN, ""),
            Some(position) => read_position(position).ok_or_else(|| {
                let problem = format!("{position:?} is not a valid position; use one from an earlier search");
                sqlx::Error::Configuration(problem.into())
            })?,
        };
        let text = |text: &Option<String>| text.as_deref().map_or(Value::Null, Value::from);
        let values = vec![
            text(&search.work),
            search.scope.as_deref().map_or(Value::Null, |scope| named_scope(scope).into()),
            i64::from(search.all_unfinished).into(),
            created_at_ms.into(),
            lease.into(),
            i64::from(search.limit).into(),
        ];
        self.store.fetch(&SEARCH, values).await?.iter_mut().map(RequestReport::read).collect()
    }

    /// One request with all its stored data. Returns `None` if there is no such request, or if it was removed
    /// with its key or its scope.
    ///
    /// # Errors
    /// Database errors.
    pub async fn request(&self, work: &str, key: &Key) -> Result<Option<RequestDetails>, sqlx::Error> {
        let values = vec![work.into(), key.scope().into(), key.id().into()];
        let Some(mut row) = self.store.fetch_first(&FIND, values).await? else { return Ok(None) };
        let report = RequestReport::read(&mut row)?;
        let is_finished = report.state.is_finished();
        let request = row.text()?;
        let is_remembered = request.is_empty();
        Ok(Some(RequestDetails {
            report,
            step_id: StepId::of(work, key),
            is_remembered,
            request,
            effect: row.text_or_null()?.filter(|_| !is_remembered),
            answer: row.text_or_null()?,
            refusal: row.text_or_null()?,
            expires_in: (is_finished && !is_remembered).then_some(row.duration()?),
        }))
    }
}

impl RequestReport {
    /// Whether the request is too old, and no call has acted. [`Admin::send_now`] takes only such requests.
    #[must_use]
    pub fn is_unsent(&self) -> bool {
        self.is_too_old && self.state == RequestState::Pending
    }

    fn read(row: &mut Row) -> Result<Self, sqlx::Error> {
        let (work, key) = (row.text()?, Key::of_record(row.text()?, row.text()?));
        let state = RequestState::read(&row.text()?)?;
        let created_at_ms = row.int()?;
        Ok(Self {
            work,
            key,
            state,
            created_at_ms,
            age: row.duration()?,
            unknown_count: row.count()?,
            problem: row.text_or_null()?,
            due_in: row.duration()?,
            position: format!("{created_at_ms}/{}", row.text()?),
            step: row.text_or_null()?,
            is_too_old: row.text_or_null()?.is_some(),
        })
    }
}

/// Parses a position: the time when the request arrived, and its column `lease`, which is unique.
fn read_position(text: &str) -> Option<(i64, &str)> {
    let (created_at_ms, lease) = text.split_once('/')?;
    Some((created_at_ms.parse().ok()?, lease))
}
