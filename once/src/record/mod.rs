//! One record for each request: how it is read and changed, and the rules for interpreting it. `statement` has the SQL.
//! `late_effect`: effects that are reported for a finished request.

mod late_effect;
mod statement;

use std::time::Duration;

use serde::Serialize;

pub(crate) use self::late_effect::{LateEffect, note_late_effect, recorded_effect};
use crate::db::{OnceDb, Place, PooledConnection, Row, Store, Value, millis};
use crate::error::RunError;
use crate::fingerprint::Signature;
use crate::json::{self, Stored};
use crate::key::{ERASED, Key, RecordId, key_hash, salted};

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
    /// Whether the previous holder found the request too old for the outside party.
    pub(crate) is_too_old: bool,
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
    /// A request that has just arrived.
    pub(crate) const fn new(token: i64) -> Self {
        Self {
            token,
            is_begun: false,
            effect: None,
            unknown_count: 0,
            refusal: None,
            step: None,
            age: Duration::ZERO,
            is_too_old: false,
        }
    }

    /// Whether nothing was reserved, sent or decided.
    pub(crate) const fn is_untouched(&self) -> bool {
        !self.is_begun && self.step.is_none() && self.effect.is_none() && self.refusal.is_none()
    }

    fn read(mut row: Row) -> Result<Self, sqlx::Error> {
        Ok(Self {
            is_begun: row.text()? == "PROCESSING",
            token: row.int()?,
            effect: row.text_or_null()?,
            unknown_count: row.count()?,
            refusal: row.text_or_null()?,
            step: row.text_or_null()?.as_deref().map(Step::of_name),
            age: row.duration()?,
            is_too_old: row.text_or_null()?.is_some(),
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

    /// Whether a record with this signature was made for this request. An erased record has it salted.
    pub(crate) fn is_signed(&self, stored: &str) -> bool {
        stored == self.signature || stored == salted(self.id.work, &self.id.key, &self.signature)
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
    Row { ttl: Duration },
}

impl Holder {
    /// How long the row itself is leased.
    pub(crate) const fn row_ttl(self) -> Duration {
        match self {
            Self::Lease { .. } => Duration::ZERO,
            Self::Row { ttl } => ttl,
        }
    }
}

fn named(id: &RecordId) -> Vec<Value> {
    vec![id.work.into(), id.key.scope().into(), id.key.id().into()]
}

fn with(id: &RecordId, more: impl IntoIterator<Item = Value>) -> Vec<Value> {
    let mut values = named(id);
    values.extend(more);
    values
}

/// The parameters of `own_or_erased`.
fn own_or_erased(id: &RecordId) -> Vec<Value> {
    with(id, [ERASED.into(), key_hash(id.work, &id.key).into()])
}

/// The first parameters of the statements that insert a record.
fn new_row(request: &Request) -> Vec<Value> {
    let Request { id, signature, text, .. } = request;
    with(id, [signature.as_str().into(), key_hash(id.work, &id.key).into(), text.as_str().into()])
}

/// The reason for a remembered key that was refused.
const REASON_EXPIRED: &str = "the reason has expired; nothing was run again";
/// The same if it had a late effect, or one that was reversed.
const REASON_EXPIRED_WITH_EFFECT: &str =
    "the reason has expired, and an outside effect was reported; nothing was run again";

/// Reads the record without registering. A finished record is final, and only applies to the request that it
/// was made for.
pub(crate) async fn look<D: OnceDb>(
    place: Place<'_, D>,
    request: &Request,
) -> Result<Option<Reply>, sqlx::Error> {
    let Some(mut row) = place.fetch_first(&statement::LOOK, own_or_erased(&request.id)).await? else {
        return Ok(None);
    };
    let (state, signature, json, reason) = (row.text()?, row.text()?, row.text()?, row.text()?);
    let (left, retry_after, with_effect) = (row.duration()?, row.duration()?, row.text_or_null()?);
    let is_remembered = row.text_or_null()?.is_some();
    Ok(Some(match state.as_str() {
        // Also for another request: its caller may have missed the refusal, and takes another key now. After a late
        // effect, that would be a second payment.
        "FAILED" if with_effect.is_none() => {
            Reply::Refused { reason: if is_remembered { REASON_EXPIRED.to_owned() } else { reason } }
        }
        _ if !request.is_signed(&signature) => Reply::OtherRequest,
        "COMPLETED" if is_remembered => Reply::AnswerExpired,
        "FAILED" if is_remembered => Reply::Refused { reason: REASON_EXPIRED_WITH_EFFECT.to_owned() },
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
    let row = place.fetch_first(&statement::RECORDED, own_or_erased(id)).await?;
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

/// Adds a request whose call comes next, with the token of its holder. Returns `false` if the key is recorded or erased.
pub(crate) async fn start<D: OnceDb>(
    place: Place<'_, D>,
    request: &Request,
    holder: Holder,
    token: i64,
    step: Option<Step>,
    look_after: Duration,
) -> Result<bool, sqlx::Error> {
    let mut values = new_row(request);
    values.extend([
        millis(look_after).into(),
        token.into(),
        millis(holder.row_ttl()).into(),
        Step::value(step),
    ]);
    Ok(!place.fetch(&statement::START, values).await?.is_empty())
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
    let last = match holder {
        Holder::Lease { token } => token,
        Holder::Row { ttl } => millis(ttl),
    };
    let mut values = if request.is_recorded {
        with(&request.id, [request.signature.as_str().into()])
    } else {
        new_row(request)
    };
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
    /// Blocks later holders until the transaction ends.
    Lock,
    /// COMPLETED, with the answer as JSON.
    Complete { answer: String, keep: Duration },
    /// FAILED, with the reason. `is_remembered` says whether the key stays after `keep`.
    Refuse { reason: String, keep: Duration, is_remembered: bool },
    /// The request continues later.
    Suspend(Suspension),
    /// Extends the lease of the row.
    Renew { ttl: Duration },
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

impl Suspension {
    /// Reports a problem, and leaves the state and the step as the holder found them, even after a decision.
    pub(crate) fn unresolved(registered: &Registered, problem: &str, look_after: Duration) -> Self {
        Self {
            is_begun: registered.is_begun,
            step: registered.step,
            unknown_count: registered.unknown_count.saturating_add(1),
            problem: Some(problem.to_owned()),
            look_after,
            is_decided: true,
            is_new: false,
        }
    }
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
        Change::Lock => (&statement::LOCK, vec![]),
        Change::Complete { answer, keep } => (&statement::COMPLETE, vec![answer.into(), millis(keep).into()]),
        Change::Refuse { reason, keep, is_remembered } => {
            (&statement::REFUSE, vec![text(reason), millis(keep).into(), i64::from(is_remembered).into()])
        }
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
        Change::Renew { ttl } => (&statement::RENEW, vec![millis(ttl).into()]),
    };
    let values = with(id, [Value::Int(token)].into_iter().chain(more));
    Ok(!place.fetch(statement, values).await?.is_empty())
}

/// Saves the effect of a call, as JSON, in a commit of its own. Returns the connection for the transaction that
/// follows, or `None` if a later holder has registered or the record is finished.
pub(crate) async fn save_effect<D: OnceDb>(
    store: &Store<D>,
    id: &RecordId,
    token: i64,
    effect: &str,
) -> Result<Option<PooledConnection<D>>, sqlx::Error> {
    let values = with(id, [token.into(), effect.into()]);
    let (rows, connection) = store.fetch_keeping(&statement::SAVE_EFFECT, values).await?;
    Ok((!rows.is_empty()).then_some(connection))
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

/// Lets a request that is too old, and whose calls all did nothing, start its age again. Returns `false` for any other
/// request.
pub(crate) async fn send_now<D: OnceDb>(
    store: &Store<D>,
    work: &str,
    key: &Key,
) -> Result<bool, sqlx::Error> {
    let values = vec![work.into(), key.scope().into(), key.id().into()];
    Ok(!store.fetch(&statement::SEND_NOW, values).await?.is_empty())
}

/// Adds a request for the reconciler. Returns `false` if the key is recorded or erased.
pub(crate) async fn add<D: OnceDb>(place: Place<'_, D>, request: &Request) -> Result<bool, sqlx::Error> {
    Ok(!place.fetch(&statement::ADD, new_row(request)).await?.is_empty())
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
