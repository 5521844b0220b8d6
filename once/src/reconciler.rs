//! Completes requests that other instances did not finish, and removes expired records.

use std::future::ready;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::task::JoinError;
use tokio_util::task::TaskTracker;
use tracing::Instrument as _;

use crate::db::{OnceDb, Row, Statement, sql};
use crate::engine::Engine;
use crate::key::{Key, RecordId};
use crate::record::{Reply, Request, postpone};
use crate::retention;
use crate::work::Work;

const DUE: Statement = sql!(
    "SELECT scope, key, signature, request FROM leasehold_once
     WHERE work = $1 AND expires_at_ms IS NULL AND due_at_ms <= " now " ORDER BY due_at_ms LIMIT $2"
);

/// How many requests the reconciler processes at once. Nobody waits for them, and outside parties limit the
/// rate of calls.
const CONCURRENCY: usize = 32;
/// The longest pause after slow searches.
const REST_MAX: Duration = Duration::from_secs(60);
/// The number of records that one search of [`Once::reconcile`](crate::Once::reconcile) returns.
const BATCH: usize = 200;
/// How many transactions in a row remove expired records.
const REMOVE_BATCHES_MAX: u32 = 20;

/// Runs until the last handle is dropped or shut down. Removing records may be slow or forbidden, and must not
/// delay requests.
pub(crate) async fn run<D: OnceDb, W: Work<D>>(engine: Weak<Engine<D, W>>, tasks: TaskTracker) {
    tokio::join!(complete_due(&engine, &tasks), remove_expired(&engine, &tasks));
}

/// Each search returns only as many requests as can start at once, so none of them is outdated, and a call that
/// hangs delays no other.
async fn complete_due<D: OnceDb, W: Work<D>>(engine: &Weak<Engine<D, W>>, tasks: &TaskTracker) {
    let mut looks = FuturesUnordered::new();
    let mut is_more_due = false;
    // How long the last two searches took.
    let mut search_took = [Duration::ZERO; 2];
    loop {
        let Some(every) = engine.upgrade().map(|engine| engine.settings.reconcile_every) else { return };
        // While an old transaction is open, PostgreSQL keeps an index entry for each finished request, and searches
        // read them all. A single slow search proves nothing: it may have waited for a connection.
        let rest = (search_took[0].min(search_took[1]) * 10).min(REST_MAX);
        let mut pause = pin!(tokio::time::sleep(every.max(rest)));
        let (mut completed, mut has_progress) = (0, false);
        while !(is_more_due && has_progress && looks.len() <= CONCURRENCY / 2) {
            tokio::select! {
                () = &mut pause => break,
                Some(looked) = looks.next() => {
                    let looked = result::<D, W>(looked);
                    completed += u32::from(looked == Looked::Completed);
                    has_progress |= looked != Looked::StaysDue;
                }
            }
        }
        if completed > 0 {
            tracing::info!(work = W::NAME, completed, "completed requests without a waiting caller");
        }
        let Some(engine) = engine.upgrade() else { return };
        let free = CONCURRENCY - looks.len();
        let began = Instant::now();
        let due = due(&engine, free).await;
        search_took = [search_took[1], if due.is_ok() { began.elapsed() } else { Duration::ZERO }];
        let due = match due {
            _ if tasks.is_closed() => return,
            Ok(due) => due,
            Err(error) => {
                tracing::warn!(work = W::NAME, %error, "the reconciler cannot search; trying again");
                is_more_due = false;
                continue;
            }
        };
        is_more_due = due.len() == free;
        // A shutdown waits for these tasks.
        looks.extend(
            due.into_iter().map(|request| tasks.spawn(look_at(Arc::clone(&engine), request).boxed())),
        );
    }
}

/// The result of one search.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Searched {
    /// The number of completed requests.
    pub(crate) completed: u64,
    /// Whether another search may find more.
    pub(crate) is_more_due: bool,
}

/// Searches once and processes the requests that are due. After a shutdown, it starts no further request.
pub(crate) async fn search<D: OnceDb, W: Work<D>>(
    engine: &Arc<Engine<D, W>>,
    tasks: &TaskTracker,
) -> Result<Searched, sqlx::Error> {
    let due = due(engine, BATCH).await?;
    let is_full = due.len() == BATCH;
    let completed = futures::stream::iter(due)
        .take_while(|_| ready(!tasks.is_closed()))
        // The caller may drop this future, which must not interrupt a call to an outside party.
        .map(|request| tasks.spawn(look_at(Arc::clone(engine), request).in_current_span().boxed()))
        .buffer_unordered(CONCURRENCY)
        .fold(0, |sum, looked| ready(sum + u64::from(result::<D, W>(looked) == Looked::Completed)))
        .await;
    Ok(Searched { completed, is_more_due: is_full && completed > 0 })
}

/// The requests that have been due for longest.
async fn due<D: OnceDb, W: Work<D>>(
    engine: &Engine<D, W>,
    count: usize,
) -> Result<Vec<Request>, sqlx::Error> {
    let rows = engine.store.fetch(&DUE, vec![W::NAME.into(), (count as i64).into()]).await?;
    let request = |mut row: Row| {
        let id = RecordId { work: W::NAME, key: Key::of_record(row.text()?, row.text()?) };
        Ok(Request { id, signature: row.text()?, text: row.text()?, is_recorded: true, is_background: true })
    };
    rows.into_iter().map(request).collect()
}

/// What became of a request that was due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Looked {
    /// It took effect now.
    Completed,
    /// It is finished, or due later.
    Left,
    /// The database did not even postpone it.
    StaysDue,
}

/// The result of [`look_at`] as a task of its own.
fn result<D: OnceDb, W: Work<D>>(looked: Result<Looked, JoinError>) -> Looked {
    looked.unwrap_or_else(|error| {
        tracing::error!(work = W::NAME, %error, "the work panicked in the reconciler");
        Looked::StaysDue
    })
}

/// Advances one request as far as possible.
async fn look_at<D: OnceDb, W: Work<D>>(engine: Arc<Engine<D, W>>, request: Request) -> Looked {
    match engine.advance_recorded(&request).await {
        Ok(Reply::Answer { is_replay: false, .. }) => return Looked::Completed,
        Ok(Reply::Unresolved { problem, retry_after }) => {
            tracing::warn!(work = W::NAME, key = %request.id.key, problem, ?retry_after, "unresolved");
        }
        // Another instance is working on it, or nobody can. Delay it, so that other requests get their turn.
        Ok(Reply::InProgress { .. }) => return later(&engine, &request.id, None).await,
        Err(error) => {
            tracing::warn!(work = W::NAME, key = %request.id.key, %error, "the request cannot be completed now");
            return later(&engine, &request.id, Some(error.to_string())).await;
        }
        Ok(Reply::RolledBack { problem }) => return later(&engine, &request.id, Some(problem)).await,
        Ok(Reply::NotDone { reason, retry_after }) => {
            tracing::info!(work = W::NAME, key = %request.id.key, reason, ?retry_after, "not done yet");
        }
        Ok(
            Reply::Answer { .. }
            | Reply::AnswerExpired
            | Reply::Pending { .. }
            | Reply::Refused { .. }
            | Reply::OtherRequest,
        ) => {}
    }
    Looked::Left
}

async fn later<D: OnceDb, W: Work<D>>(
    engine: &Engine<D, W>,
    id: &RecordId,
    problem: Option<String>,
) -> Looked {
    let look_after = engine.settings.look_after.min(Duration::from_secs(5));
    match postpone(engine.alone(), id, look_after, problem).await {
        Ok(()) => Looked::Left,
        Err(error) => {
            tracing::debug!(work = W::NAME, key = %id.key, %error, "the request stays due");
            Looked::StaysDue
        }
    }
}

/// Removes expired records after each pause.
async fn remove_expired<D: OnceDb, W: Work<D>>(engine: &Weak<Engine<D, W>>, tasks: &TaskTracker) {
    loop {
        let Some(every) = engine.upgrade().map(|engine| engine.settings.reconcile_every) else { return };
        tokio::time::sleep(every).await;
        let Some(engine) = engine.upgrade().filter(|_| !tasks.is_closed()) else { return };
        if let Err(error) = remove_batches(&engine).await {
            tracing::warn!(work = W::NAME, %error, "expired records cannot be removed; trying again");
        }
    }
}

/// The next call continues with the rest.
async fn remove_batches<D: OnceDb, W: Work<D>>(engine: &Engine<D, W>) -> Result<(), sqlx::Error> {
    retention::remove_expired(&engine.store, W::NAME, REMOVE_BATCHES_MAX).await?;
    if let Some(remember) = engine.settings.remember {
        retention::forget(&engine.store, W::NAME, remember, REMOVE_BATCHES_MAX).await?;
    }
    Ok(())
}
