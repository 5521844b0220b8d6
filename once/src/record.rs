//! One record for each request: the statements that read and write it, and the rules for interpreting it.

use std::time::Duration;

use serde::Serialize;

use crate::db::{OnceDb, Place, Row, Statement, Store, Value, millis, sql};
use crate::error::RunError;
use crate::fingerprint::Signature;
use crate::json::{self, Stored};
use crate::key::{Key, RecordId};

/// Statements on one record, which the first three parameters identify.
mod statement {
    use super::{Statement, sql};

    pub(super) const LOOK: Statement = sql!(
        "SELECT state, signature, answer, problem, leased_until_ms - " now ",
             CASE WHEN step = 'NOT_DONE' THEN due_at_ms - " now " END,
             CASE WHEN effect IS NOT NULL THEN state END, CASE WHEN " remembered " THEN state END
         FROM leasehold_once WHERE work = $1 AND scope = $2 AND key = $3"
    );

    pub(super) const RECORDED: Statement =
        sql!("SELECT signature, request FROM leasehold_once WHERE work = $1 AND scope = $2 AND key = $3");

    /// Adds a request for the reconciler.
    pub(super) const ADD: Statement = sql!(
        "INSERT INTO leasehold_once
             (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms)
         VALUES ($1, $2, $3, $4, $5, $6, 'PENDING', 0, 0, " now ", " now ")
         ON CONFLICT (work, scope, key) DO NOTHING RETURNING token, " durable
    );

    /// Registers the token of a lease. Returns the record as it is *after* that, when no earlier holder can
    /// change it.
    pub(super) const REGISTER_NEW: Statement = sql!(
        "INSERT INTO leasehold_once AS r
             (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms)
         VALUES ($1, $2, $3, $4, $5, $6, 'PENDING', $8, 0, " now ", " now " + $7)
         ON CONFLICT (work, scope, key) DO UPDATE SET token = excluded.token, due_at_ms = excluded.due_at_ms
         WHERE r.token < excluded.token AND r.signature = excluded.signature AND " free "
         RETURNING " registered ", " durable
    );

    /// Like `REGISTER_NEW`, for a request that was read from its record. If the record has been removed since,
    /// the request was finished, and must not run again.
    pub(super) const REGISTER: Statement = sql!(
        "UPDATE leasehold_once AS r SET token = $6, due_at_ms = " now " + $5
         WHERE work = $1 AND scope = $2 AND key = $3 AND signature = $4 AND token < $6 AND " free "
         RETURNING " registered ", " durable
    );

    /// Like `REGISTER_NEW`, for a row that is itself the lease. Takes the row with the next token if it is free.
    pub(super) const TAKE_NEW: Statement = sql!(
        "INSERT INTO leasehold_once AS r
             (work, scope, key, signature, lease, request, state, token, leased_until_ms, created_at_ms, due_at_ms)
         VALUES ($1, $2, $3, $4, $5, $6, 'PENDING', 1, " now " + $8, " now ", " now " + $7)
         ON CONFLICT (work, scope, key) DO UPDATE SET
             token = r.token + 1, leased_until_ms = excluded.leased_until_ms, due_at_ms = excluded.due_at_ms
         WHERE r.signature = excluded.signature AND " free "
         RETURNING " registered ", " durable
    );

    /// Like `TAKE_NEW`, for a request that was read from its record.
    pub(super) const TAKE: Statement = sql!(
        "UPDATE leasehold_once AS r SET token = token + 1, leased_until_ms = " now " + $6, due_at_ms = " now " + $5
         WHERE work = $1 AND scope = $2 AND key = $3 AND signature = $4 AND " free "
         RETURNING " registered ", " durable
    );

    /// Reads the record for the holder that registered last.
    pub(super) const REREAD: Statement = sql!(
        "SELECT " registered " FROM leasehold_once
         WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished
    );

    /// Extends the lease of a row. A row that its holder has released stays free.
    pub(super) const RENEW: Statement = sql!(
        "UPDATE leasehold_once SET leased_until_ms = " now " + $5
         WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND leased_until_ms > 0 AND " unfinished "
         RETURNING token, " durable
    );

    /// A record without a step may be begun already, by an earlier release that had no steps.
    pub(super) const BEGIN: Statement = sql!(
        "UPDATE leasehold_once SET state = 'PROCESSING', step = $5
         WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished "
           AND (state = 'PENDING' OR step IS NULL) AND effect IS NULL AND refusal IS NULL
         RETURNING token, " durable
    );

    pub(super) const TAKE_BEGIN_BACK: Statement = sql!(
        "UPDATE leasehold_once SET state = 'PENDING', due_at_ms = " now ", leased_until_ms = 0
         WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND state = 'PROCESSING' AND effect IS NULL
         RETURNING token, " durable
    );

    pub(super) const SAVE_EFFECT: Statement = sql!(
        "UPDATE leasehold_once SET effect = $5, refusal = " reversal "
         WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND state = 'PROCESSING' RETURNING token, " durable
    );

    /// Locks the record until the transaction ends. A later holder must wait to register. The state may be
    /// PENDING if the effect was reported while another instance suspended the request.
    pub(super) const LOCK: Statement = sql!(
        "UPDATE leasehold_once SET due_at_ms = due_at_ms
         WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished " AND " reversal " IS NULL
         RETURNING token, " durable
    );

    pub(super) const COMPLETE: Statement = sql!(
        "UPDATE leasehold_once
         SET state = 'COMPLETED', answer = $5, expires_at_ms = " now " + $6, leased_until_ms = 0, problem = NULL
         WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished " RETURNING token, " durable
    );

    pub(super) const REFUSE: Statement = sql!(
        "UPDATE leasehold_once
         SET state = 'FAILED', problem = $5, expires_at_ms = " now " + $6, leased_until_ms = 0
         WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished "
           AND (effect IS NULL OR refusal IS NOT NULL)
         RETURNING token, " durable
    );

    /// Suspends the request. `$10` says whether its outcome is decided. If not, a decision made in the meantime
    /// takes precedence. `$11` says whether the request counts as new.
    pub(super) const SUSPEND: Statement = sql!(
        "UPDATE leasehold_once
         SET state = $5, step = $6, unknown_count = $7, problem = $8, due_at_ms = " now " + $9, leased_until_ms = 0,
             created_at_ms = CASE $11 WHEN 1 THEN " now " ELSE created_at_ms END
         WHERE work = $1 AND scope = $2 AND key = $3 AND token = $4 AND " unfinished "
           AND ($10 = 1 OR (effect IS NULL AND refusal IS NULL))
         RETURNING token, " durable
    );

    /// A known outside effect overrides a decision to refuse.
    pub(super) const DECIDE_EFFECT: Statement = sql!(
        "UPDATE leasehold_once SET effect = $4, refusal = " reversal ", state = 'PROCESSING', due_at_ms = " now "
         WHERE work = $1 AND scope = $2 AND key = $3 AND " unfinished " RETURNING token, " durable
    );

    /// Keeps the effect of a request that was refused, if it is the first one.
    pub(super) const SAVE_LATE_EFFECT: Statement = sql!(
        "UPDATE leasehold_once SET effect = $4
         WHERE work = $1 AND scope = $2 AND key = $3 AND state = 'FAILED' AND effect IS NULL RETURNING token, " durable
    );

    /// The effect of a request, and the problem if it is completed: `SAVE_SECOND_EFFECT`.
    pub(super) const EFFECTS: Statement = sql!(
        "SELECT effect, CASE state WHEN 'COMPLETED' THEN problem END
         FROM leasehold_once WHERE work = $1 AND scope = $2 AND key = $3"
    );

    /// Keeps another effect of a completed request for people, and to recognise it when it is reported again.
    pub(super) const SAVE_SECOND_EFFECT: Statement = sql!(
        "UPDATE leasehold_once SET problem = $4
         WHERE work = $1 AND scope = $2 AND key = $3 AND state = 'COMPLETED' AND problem IS NULL RETURNING token, " durable
    );

    /// `$5` says whether a known effect was reversed. Earlier releases would still write it, but not if the state
    /// is PENDING.
    pub(super) const DECIDE_REFUSAL: Statement = sql!(
        "UPDATE leasehold_once
         SET refusal = $4, state = CASE WHEN effect IS NULL THEN state ELSE 'PENDING' END, due_at_ms = " now "
         WHERE work = $1 AND scope = $2 AND key = $3 AND ($5 = 1 OR effect IS NULL) AND " unfinished "
         RETURNING token, " durable
    );

    pub(super) const POSTPONE: Statement = sql!(
        "UPDATE leasehold_once SET due_at_ms = " now " + $4
         WHERE work = $1 AND scope = $2 AND key = $3 AND " unfinished " AND due_at_ms <= " now " RETURNING token, " durable
    );

    /// The first problem is reported at once, even if the request has just been registered.
    pub(super) const REPORT: Statement = sql!(
        "UPDATE leasehold_once SET due_at_ms = " now " + $4, unknown_count = unknown_count + 1, problem = $5
         WHERE work = $1 AND scope = $2 AND key = $3 AND " unfinished " AND (due_at_ms <= " now " OR unknown_count = 0)
         RETURNING token, " durable
    );
}

/// The record as its holder finds it after registering.
#[derive(Clone, Debug)]
pub(crate) struct Registered {
    /// The registered token.
    pub(crate) token: i64,
    /// Whether an earlier holder may have made an outside call with an unknown outcome.
    pub(crate) is_begun: bool,
    /// The effect of that call, if known.
    pub(crate) effect: Option<String>,
    /// The number of attempts that ended with an unknown outcome.
    pub(crate) unknown_count: u32,
    /// The reason for refusing the request, if somebody has decided to.
    pub(crate) refusal: Option<String>,
    /// The progress of [`Steps`](crate::Steps).
    pub(crate) step: Option<Step>,
    /// The time since the request arrived.
    pub(crate) age: Duration,
}

/// The progress of [`Steps`](crate::Steps), stored in the column `step`. A plain [`Work`](crate::Work) has
/// none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The reservation is made.
    Reserved,
    /// The reservation is made, and the last call did nothing. The next call waits until the record is due.
    NotDone,
    /// The outside party has accepted the call and decides later.
    Accepted,
}

impl Step {
    const fn name(self) -> &'static str {
        match self {
            Self::Reserved => "RESERVED",
            Self::NotDone => "NOT_DONE",
            Self::Accepted => "ACCEPTED",
        }
    }

    fn of_name(name: &str) -> Self {
        match name {
            "NOT_DONE" => Self::NotDone,
            "ACCEPTED" => Self::Accepted,
            _ => Self::Reserved,
        }
    }

    fn value(step: Option<Self>) -> Value {
        step.map_or(Value::Null, |step| step.name().into())
    }
}

impl Registered {
    fn read(mut row: Row) -> Result<Self, sqlx::Error> {
        Ok(Self {
            is_begun: row.text()? == "PROCESSING",
            token: row.int()?,
            effect: row.text_or_null()?,
            unknown_count: row.count()?,
            refusal: row.text_or_null()?,
            step: row.text_or_null()?.as_deref().map(Step::of_name),
            age: row.duration()?,
        })
    }
}

/// The reply to a request. Answers are JSON.
#[derive(Debug)]
pub(crate) enum Reply {
    /// The request took effect, now or earlier.
    Answer { json: String, is_replay: bool },
    /// The request took effect earlier, and only its key is remembered.
    AnswerExpired,
    /// The request did not take effect and never will.
    Refused { reason: String },
    /// The key belongs to another request.
    OtherRequest,
    /// The request is in progress, or will be. If another instance has its lease, this much of it is left.
    InProgress { left: Duration },
    /// The transaction was rolled back, and nothing remains.
    RolledBack { problem: String },
    /// The outside call did nothing, and is repeated.
    NotDone { reason: String, retry_after: Duration },
    /// The outside party has accepted the call and decides later.
    Pending { retry_after: Duration },
    /// The outcome is unknown.
    Unresolved { problem: String, retry_after: Duration },
}

impl Reply {
    /// A later holder has the request, or its record is gone.
    pub(crate) const SUPERSEDED: Self = Self::InProgress { left: Duration::ZERO };

    /// The answer, or the reason why there is none.
    pub(crate) fn answer(self, key: Key) -> Result<String, RunError> {
        /// The bounds for the pause before a caller repeats a request that is in progress. Its holder releases
        /// the lease when it is done, which is usually long before the lease ends.
        const RETRY_AFTER_MIN: Duration = Duration::from_millis(200);
        const RETRY_AFTER_MAX: Duration = Duration::from_secs(1);
        Err(match self {
            Self::Answer { json, .. } => return Ok(json),
            Self::AnswerExpired => RunError::AnswerExpired { key },
            Self::Refused { reason } => RunError::Refused { key, reason },
            Self::OtherRequest => RunError::OtherRequest { key },
            Self::InProgress { left } => {
                RunError::InProgress { key, retry_after: left.clamp(RETRY_AFTER_MIN, RETRY_AFTER_MAX) }
            }
            Self::RolledBack { problem } => RunError::RolledBack { key, problem },
            Self::NotDone { reason, retry_after } => RunError::NotDone { key, reason, retry_after },
            Self::Pending { retry_after } => RunError::Pending { key, retry_after },
            Self::Unresolved { problem, retry_after } => RunError::Unresolved { key, problem, retry_after },
        })
    }
}

/// The parts of a request that are stored in the record.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) id: RecordId,
    pub(crate) signature: String,
    /// The request as JSON. Empty if only its key is remembered.
    pub(crate) text: String,
    /// Whether the request was read from its record. Another release may have stored it.
    pub(crate) is_recorded: bool,
    /// Whether the reconciler found it, so that no caller waits for it.
    pub(crate) is_background: bool,
}

impl Request {
    /// A request from a caller, with its JSON.
    pub(crate) fn new(
        work: &'static str,
        key: Key,
        request: &impl Serialize,
        text: String,
    ) -> Result<Self, serde_json::Error> {
        let signature = Signature::of(request)?.to_string();
        Ok(Self { id: RecordId { work, key }, signature, text, is_recorded: false, is_background: false })
    }

    /// Whether this stored request equals one with another signature. Without its content, nobody can tell.
    pub(crate) fn has_content<R: Stored>(&self, request: &R) -> Result<bool, serde_json::Error> {
        Ok(!self.text.is_empty() && json::is_same(&self.text, request)?)
    }
}

/// The kind of lease that the registering holder has.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Holder {
    /// The holder of a lease with this token.
    Lease { token: i64 },
    /// Any holder that finds the row free. It takes the row for this long.
    Row { ttl_ms: i64 },
}

fn named(id: &RecordId) -> Vec<Value> {
    vec![id.work.into(), id.key.scope().into(), id.key.id().into()]
}

fn with(id: &RecordId, more: impl IntoIterator<Item = Value>) -> Vec<Value> {
    let mut values = named(id);
    values.extend(more);
    values
}

/// The reason for a remembered key that was refused. It had a late effect, or one that was reversed.
const REASON_EXPIRED: &str =
    "the reason has expired, and an outside effect was reported; nothing was run again";

/// Reads the record without registering. A finished record is final, and only applies to the request that it
/// was made for.
pub(crate) async fn look<D: OnceDb>(
    place: Place<'_, D>,
    request: &Request,
) -> Result<Option<Reply>, sqlx::Error> {
    let Some(mut row) = place.fetch_first(&statement::LOOK, named(&request.id)).await? else {
        return Ok(None);
    };
    let (state, signature, json, reason) = (row.text()?, row.text()?, row.text()?, row.text()?);
    let (left, retry_after, with_effect) = (row.duration()?, row.duration()?, row.text_or_null()?);
    let is_remembered = row.text_or_null()?.is_some();
    Ok(Some(match state.as_str() {
        // Also for another request: its caller may have missed the refusal, and takes another key now. After a late
        // effect, that would be a second payment.
        "FAILED" if with_effect.is_none() => Reply::Refused { reason },
        _ if signature != request.signature => Reply::OtherRequest,
        "COMPLETED" if is_remembered => Reply::AnswerExpired,
        "FAILED" if is_remembered => Reply::Refused { reason: REASON_EXPIRED.to_owned() },
        "COMPLETED" => Reply::Answer { json, is_replay: true },
        "FAILED" => Reply::Refused { reason },
        _ if left.is_zero() && !retry_after.is_zero() => Reply::NotDone { reason, retry_after },
        _ => Reply::InProgress { left },
    }))
}

/// The request that the record was made for.
pub(crate) async fn recorded<D: OnceDb>(
    place: Place<'_, D>,
    id: &RecordId,
) -> Result<Option<Request>, sqlx::Error> {
    let row = place.fetch_first(&statement::RECORDED, named(id)).await?;
    let request = |mut row: Row| {
        Ok(Request {
            id: id.clone(),
            signature: row.text()?,
            text: row.text()?,
            is_recorded: true,
            is_background: false,
        })
    };
    row.map(request).transpose()
}

/// Registers a token before anything is read. Returns `None` if the record is finished, belongs to another
/// request, or has a later holder.
pub(crate) async fn register<D: OnceDb>(
    place: Place<'_, D>,
    request: &Request,
    holder: Holder,
    look_after: Duration,
) -> Result<Option<Registered>, sqlx::Error> {
    let statement = match (holder, request.is_recorded) {
        (Holder::Lease { .. }, false) => &statement::REGISTER_NEW,
        (Holder::Lease { .. }, true) => &statement::REGISTER,
        (Holder::Row { .. }, false) => &statement::TAKE_NEW,
        (Holder::Row { .. }, true) => &statement::TAKE,
    };
    let (Holder::Lease { token: last } | Holder::Row { ttl_ms: last }) = holder;
    let mut values = with(&request.id, [request.signature.as_str().into()]);
    if !request.is_recorded {
        values.extend([request.id.lease_name().into(), request.text.as_str().into()]);
    }
    values.extend([millis(look_after).into(), last.into()]);
    place.fetch_first(statement, values).await?.map(Registered::read).transpose()
}

/// The current record, for the holder of a token. Returns `None` if the record is finished or has a later
/// holder.
pub(crate) async fn reread<D: OnceDb>(
    place: Place<'_, D>,
    id: &RecordId,
    token: i64,
) -> Result<Option<Registered>, sqlx::Error> {
    place.fetch_first(&statement::REREAD, with(id, [token.into()])).await?.map(Registered::read).transpose()
}

/// A change to a record. Only the holder of the latest token may make it.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    /// An outside call is about to be made.
    Begin(Option<Step>),
    /// The call was not made.
    TakeBeginBack,
    /// The effect of the call, as JSON.
    SaveEffect(String),
    /// Blocks later holders until the transaction ends.
    Lock,
    /// COMPLETED, with the answer as JSON.
    Complete { answer: String, keep: Duration },
    /// FAILED, with the reason.
    Refuse { reason: String, keep: Duration },
    /// The request continues later.
    Suspend(Suspension),
    /// Extends the lease of the row.
    Renew { ttl_ms: i64 },
}

/// How a request is suspended.
#[derive(Clone, Debug)]
pub(crate) struct Suspension {
    /// Whether an outside call may have been made.
    pub(crate) is_begun: bool,
    pub(crate) step: Option<Step>,
    /// The number of attempts with an unknown outcome. Above zero, the request is reported as unresolved.
    pub(crate) unknown_count: u32,
    pub(crate) problem: Option<String>,
    pub(crate) look_after: Duration,
    /// Whether the outcome of the request is already decided. If not, a decision made in the meantime takes
    /// precedence, and nothing is changed.
    pub(crate) is_decided: bool,
    /// Whether the age of the request starts again, because the outside party never heard of it.
    pub(crate) is_new: bool,
}

/// Makes a change. Returns `false` if a later holder has registered or the record is finished. Nothing was
/// changed then.
pub(crate) async fn change<D: OnceDb>(
    place: Place<'_, D>,
    id: &RecordId,
    token: i64,
    change: Change,
) -> Result<bool, sqlx::Error> {
    let (statement, more) = match change {
        Change::Begin(step) => (&statement::BEGIN, vec![Step::value(step)]),
        Change::TakeBeginBack => (&statement::TAKE_BEGIN_BACK, vec![]),
        Change::SaveEffect(effect) => (&statement::SAVE_EFFECT, vec![effect.into()]),
        Change::Lock => (&statement::LOCK, vec![]),
        Change::Complete { answer, keep } => (&statement::COMPLETE, vec![answer.into(), millis(keep).into()]),
        Change::Refuse { reason, keep } => (&statement::REFUSE, vec![text(reason), millis(keep).into()]),
        Change::Suspend(to) => {
            let more = vec![
                if to.is_begun { "PROCESSING" } else { "PENDING" }.into(),
                Step::value(to.step),
                i64::from(to.unknown_count).into(),
                to.problem.map_or(Value::Null, text),
                millis(to.look_after).into(),
                i64::from(to.is_decided).into(),
                i64::from(to.is_new).into(),
            ];
            (&statement::SUSPEND, more)
        }
        Change::Renew { ttl_ms } => (&statement::RENEW, vec![ttl_ms.into()]),
    };
    let values = with(id, [Value::Int(token)].into_iter().chain(more));
    Ok(!place.fetch(statement, values).await?.is_empty())
}

/// The outcome of a request, as decided by somebody who does not hold it.
#[derive(Clone, Debug)]
pub(crate) enum Decision {
    /// The effect of the outside call, as JSON.
    Effect(String),
    /// The request did not take effect and never will.
    Refusal(String),
    /// The request may have taken effect, and the effect was reversed.
    Reversal(String),
}

/// Records a decision, which the holder or the reconciler carries out. Returns `false` if the request is
/// finished, or took effect and cannot be refused.
pub(crate) async fn decide<D: OnceDb>(
    place: Place<'_, D>,
    work: &str,
    key: &Key,
    decision: Decision,
) -> Result<bool, sqlx::Error> {
    let (statement, more) = match decision {
        Decision::Effect(effect) => (&statement::DECIDE_EFFECT, vec![effect.into()]),
        Decision::Refusal(reason) => (&statement::DECIDE_REFUSAL, vec![text(reason), 0.into()]),
        Decision::Reversal(reason) => (&statement::DECIDE_REFUSAL, vec![text(reason), 1.into()]),
    };
    let mut values = vec![work.into(), key.scope().into(), key.id().into()];
    values.extend(more);
    Ok(!place.fetch(statement, values).await?.is_empty())
}

/// The effect that the record has.
pub(crate) async fn recorded_effect<D: OnceDb>(
    store: &Store<D>,
    id: &RecordId,
) -> Result<Option<String>, sqlx::Error> {
    let row = store.fetch_first(&statement::EFFECTS, named(id)).await?;
    row.map_or(Ok(None), |mut row| row.text_or_null())
}

/// What it means if an effect is reported that the request should not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LateEffect {
    /// It was reported before.
    Known,
    /// The request was refused, and took effect all the same.
    AfterRefusal,
    /// The request had this other effect before. It may have taken effect twice.
    Second(String),
}

/// Compares an effect with the recorded one. Records it if it is new.
pub(crate) async fn note_late_effect<D: OnceDb>(
    store: &Store<D>,
    id: &RecordId,
    effect: &str,
    is_same: impl Fn(&str, &str) -> bool,
) -> Result<LateEffect, sqlx::Error> {
    /// The start of the problem of a request with two effects.
    const TWICE: &str = "took effect a second time: ";
    if !store.fetch(&statement::SAVE_LATE_EFFECT, with(id, [effect.into()])).await?.is_empty() {
        return Ok(LateEffect::AfterRefusal);
    }
    let Some(mut row) = store.fetch_first(&statement::EFFECTS, named(id)).await? else {
        return Ok(LateEffect::Known);
    };
    let (first, problem) = (row.text_or_null()?, row.text()?);
    let known = first.as_deref().into_iter().chain(problem.strip_prefix(TWICE));
    let is_known = known.into_iter().any(|known| is_same(known, effect));
    let Some(first) = first.filter(|_| !is_known) else { return Ok(LateEffect::Known) };
    store.fetch(&statement::SAVE_SECOND_EFFECT, with(id, [format!("{TWICE}{effect}").into()])).await?;
    Ok(LateEffect::Second(first))
}

/// Adds a request for the reconciler. Returns `false` if a record with this key exists.
pub(crate) async fn add<D: OnceDb>(place: Place<'_, D>, request: &Request) -> Result<bool, sqlx::Error> {
    let values =
        [request.signature.as_str().into(), request.id.lease_name().into(), request.text.as_str().into()];
    Ok(!place.fetch(&statement::ADD, with(&request.id, values)).await?.is_empty())
}

/// Delays the reconciler's next check of a record. With a problem, the request becomes unresolved and visible
/// to operators. Without one, it is in progress elsewhere.
pub(crate) async fn postpone<D: OnceDb>(
    place: Place<'_, D>,
    id: &RecordId,
    look_after: Duration,
    problem: Option<String>,
) -> Result<(), sqlx::Error> {
    let statement = if problem.is_some() { &statement::REPORT } else { &statement::POSTPONE };
    let values = with(id, [millis(look_after).into()].into_iter().chain(problem.map(text)));
    place.fetch(statement, values).await.map(drop)
}

/// Text from outside this crate. PostgreSQL cannot store zero bytes, and long texts belong in a log.
fn text(words: String) -> Value {
    const CHARS_MAX: usize = 1_000;
    words.chars().filter(|&char| char != '\0').take(CHARS_MAX).collect::<String>().into()
}
