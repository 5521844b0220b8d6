//! Decodes the replies of the function library; `arguments` encodes its calls. `server/{batch,single,fast_batch}.lua` are the
//! other side.
//!
//! [`operation`]: operations and their replies. [`call`]: connections, and why a call has no reply. [`space`]:
//! the names of keys. [`lock_record`]: what `leasehold status` shows of a lock.

mod arguments;
pub mod call;
pub mod library_texts;
pub mod lock_record;
pub mod operation;
pub mod space;

use std::fmt;
use std::sync::Arc;

use self::arguments::expected_token;
pub use self::arguments::{Arguments, Function};
use self::lock_record::{Lock, LockRecord};
use self::operation::{Action, HandOver, Notification, Operation, Reply};
use self::space::Space;
use super::fence::{FencingToken, OwnerId};
use super::membership::join::{
    JoinReply, Loss, MemberId, Peer, ProcessId, Quarantine, SetRecord, decode_addresses,
};
use super::membership::page::{Lack, Note, NoteKind, Page};
use super::membership::roster::AcceptedRoster;
use super::name::LeaseName;

/// The most operations in one call.
pub const BATCH_LEN_MAX: usize = 64;

/// One element of an endpoint's reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Field<'a> {
    /// An integer.
    Int(i64),
    /// Text.
    Text(&'a [u8]),
    /// Any other type. No valid reply contains one.
    Other,
}

/// The result of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BatchReply {
    /// Every operation ran.
    Done {
        /// The endpoint's clock, in microseconds since 1970. `None` if the call did not read it.
        server_time_us: Option<u64>,
        /// The replies, in the order of the operations.
        replies: Vec<Reply>,
    },
    /// Nothing ran, because the server is not the one that was admitted. Admit it again.
    NotAdmitted(Arc<str>),
}

/// A reply that does not follow this protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WireError;

impl fmt::Display for WireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the reply does not follow the protocol")
    }
}

impl std::error::Error for WireError {}

/// Stands for the set of an endpoint that belongs to none.
const NO_SET: &str = "-";
/// The first element of the reply to a batch that did not run.
const NOT_ADMITTED: i64 = -1;
/// Added to the number of waiters ahead of one that is far.
pub const FAR: u32 = 1 << 20;

/// Decodes the reply to a batch of `operations` operations.
///
/// # Errors
/// [`WireError`] if the reply does not follow the protocol. It is then unknown whether the operations ran.
pub fn decode_batch<'a>(
    mut fields: impl Iterator<Item = Field<'a>>,
    operations: usize,
) -> Result<BatchReply, WireError> {
    let first = integer(fields.next())?;
    if first == NOT_ADMITTED {
        return Ok(BatchReply::NotAdmitted(text(fields.next())?));
    }
    let server_time_us = u64::try_from(first).map_err(|_| WireError)?;
    let mut replies = Vec::with_capacity(operations);
    while let Some(code) = fields.next() {
        let value = fields.next().ok_or(WireError)?;
        replies.push(decode_reply(integer(Some(code))?, Some(value))?);
    }
    if replies.len() != operations {
        return Err(WireError);
    }
    Ok(BatchReply::Done { server_time_us: Some(server_time_us), replies })
}

/// Decodes the short reply: a number says that each operation did exactly what was asked.
///
/// # Errors
/// [`WireError`] if these operations have no such reply.
pub fn decode_number(number: i64, operations: &[Operation]) -> Result<BatchReply, WireError> {
    let server_time_us = match (operations, u64::try_from(number)) {
        // A single release does not read the clock.
        ([Operation { action: Action::Release, .. }], Ok(0)) => None,
        ([] | [Operation { action: Action::Release, .. }], _) | (_, Err(_)) => return Err(WireError),
        (_, Ok(time_us)) => Some(time_us),
    };
    let mut replies = Vec::with_capacity(operations.len());
    for Operation { action, .. } in operations {
        replies.push(match (expected_token(*action), action) {
            (Some(token), _) => Reply::Granted { fence: FencingToken::new(token) },
            (None, Action::Release) => Reply::Released,
            (None, _) => return Err(WireError),
        });
    }
    Ok(BatchReply::Done { server_time_us, replies })
}

/// Decodes the version of the library from its reply to a [`JoinRequest`](crate::JoinRequest). Every version begins that reply alike.
///
/// # Errors
/// [`WireError`] if the reply does not follow the protocol.
pub fn decode_library_version<'a>(mut fields: impl Iterator<Item = Field<'a>>) -> Result<u32, WireError> {
    narrow(fields.nth(1))
}

/// Decodes the reply to a [`JoinRequest`](crate::JoinRequest).
///
/// # Errors
/// [`WireError`] if the reply does not follow the protocol.
pub fn decode_join<'a>(mut fields: impl Iterator<Item = Field<'a>>) -> Result<JoinReply, WireError> {
    let server_time_us = unsigned(fields.next())?;
    let library_version = narrow(fields.next())?;
    let voter = text_or_none(fields.next())?;
    let id = MemberId::from_hex(&text(fields.next())?).ok_or(WireError)?;
    let set = text(fields.next())?;
    let ttl_ms = narrow(fields.next())?;
    let members = text(fields.next())?;
    let from = text(fields.next())?;
    let record = match &*set {
        NO_SET => None,
        set => Some(SetRecord::parse(set, ttl_ms, &members, &from).ok_or(WireError)?),
    };
    let left_ms = unsigned(fields.next())?;
    let reason = text(fields.next())?;
    let trouble = text_or_none(fields.next())?.map(|text| library_texts::trouble(&text));
    let process = ProcessId::from_hex(&text(fields.next())?).ok_or(WireError)?;
    let peers = Peer::parse_all(&text(fields.next())?).ok_or(WireError)?;
    let roster = text_or_none(fields.next())?;
    let mut roster =
        roster.map(|text| AcceptedRoster::parse(&text).map(Box::new).ok_or(WireError)).transpose()?;
    let is_precaution = flag(fields.next())?;
    let votes_left_ms = u64::try_from(integer(fields.next())?).ok();
    roster.iter_mut().for_each(|accepted| accepted.votes_left_ms = votes_left_ms);
    let has_voted = flag(fields.next())?;
    let is_declared = flag(fields.next())?;
    let is_promoted = flag(fields.next())?;
    let uncopied_start_ms = unsigned(fields.next())?;
    let (is_recalled, is_inherited) = (flag(fields.next())?, flag(fields.next())?);
    let other_sets = text(fields.next())?.split(' ').filter_map(Space::parse).collect();
    let last_loss = Some(Loss { reason: text(fields.next())?, noticed_ms: unsigned(fields.next())? });
    let lists_locks = flag(fields.next())?;
    let replaced = text(fields.next())?;
    let record = record.map(|record| record.with_replaced(&replaced).ok_or(WireError)).transpose()?;
    let barred = text(fields.next())?.split(',').filter_map(ProcessId::from_hex).collect();
    let home = decode_addresses(&text(fields.next())?).ok_or(WireError)?;
    let has_counted = flag(fields.next())?;
    let other_database = u8::try_from(integer(fields.next())?).ok();
    let lack = text_or_none(fields.next())?.map(|text| Lack::parse(&text).ok_or(WireError)).transpose()?;
    let page = decode_page(fields)?;
    let quarantine = (left_ms > 0).then_some(Quarantine { left_ms, reason, is_precaution });
    Ok(JoinReply {
        server_time_us,
        library_version,
        voter,
        id,
        record,
        quarantine,
        trouble,
        process,
        peers,
        home,
        has_counted,
        roster,
        barred,
        lack,
        page,
        has_voted,
        is_declared,
        is_promoted,
        uncopied_start_ms,
        is_recalled,
        is_inherited,
        other_sets,
        other_database,
        last_loss,
        lists_locks,
        is_named: true,
        early_ns: 0,
    })
}

/// Decodes the page that follows the word `page`, if any. A later library may put further fields before that word.
fn decode_page<'a>(mut fields: impl Iterator<Item = Field<'a>>) -> Result<Option<Box<Page>>, WireError> {
    if !fields.any(|field| field == Field::Text(b"page")) {
        return Ok(None);
    }
    let (next, sealed, complete_ms) =
        (narrow(fields.next())?, unsigned(fields.next())?, integer(fields.next())?);
    let lock_prefix_len = narrow(fields.next())? as usize;
    let mut notes = Vec::new();
    while let Some(first) = fields.next() {
        let (Field::Text(&[letter]), Some(Field::Text(name)), Some(Field::Text(text))) =
            (first, fields.next(), fields.next())
        else {
            return Err(WireError);
        };
        let kind = NoteKind::of(letter).ok_or(WireError)?;
        let name = name.get(if kind == NoteKind::Lock { lock_prefix_len } else { 0 }..).ok_or(WireError)?;
        let [name, text] = [name, text].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        notes.push(Note { kind, name, text, left_ms: unsigned(fields.next())? });
    }
    Ok(Some(Box::new(Page { next, sealed, complete_ms, notes })))
}

/// Decodes the records of `names` names.
///
/// # Errors
/// [`WireError`] if the reply does not follow the protocol.
pub fn decode_lock_records<'a>(
    mut fields: impl Iterator<Item = Field<'a>>,
    names: usize,
) -> Result<Vec<LockRecord>, WireError> {
    // The endpoint's clock.
    unsigned(fields.next())?;
    let mut record = || {
        let lock = text_or_none(fields.next())?;
        let lock_ms = integer(fields.next())?;
        let lock = lock.map(|text| Lock::parse(&text, lock_ms).ok_or(WireError)).transpose()?;
        let grace = text(fields.next())?;
        let grace_ms = integer(fields.next())?;
        let waiters = narrow(fields.next())?;
        let revocation = text_or_none(fields.next())?;
        let client = text_or_none(fields.next())?;
        let grace = OwnerId::from_hex(&grace).zip(u64::try_from(grace_ms).ok());
        let record = LockRecord { lock, grace, waiters, revocation, client };
        let is_owned = record.owner().is_some();
        Ok(if is_owned { record } else { LockRecord { revocation: None, client: None, ..record } })
    };
    (0..names).map(|_| record()).collect()
}

/// Decodes a message to a waiting client. A reminder is only a name.
///
/// # Errors
/// [`WireError`] if the text is neither a hand-over nor a reminder.
pub fn decode_notification(text: &str) -> Result<Notification, WireError> {
    if text.contains(' ') {
        decode_hand_over(text).map(Notification::HandOver)
    } else {
        LeaseName::from_key(text).map(Notification::Reminder).ok_or(WireError)
    }
}

fn decode_hand_over(text: &str) -> Result<HandOver, WireError> {
    let mut parts = text.splitn(5, ' ');
    let mut next = || parts.next().ok_or(WireError);
    let name = next()?;
    let owner = next()?;
    let proposal = next()?;
    let fence = next()?;
    let member = next()?;
    Ok(HandOver {
        name: LeaseName::from_key(name).ok_or(WireError)?,
        owner: OwnerId::from_hex(owner).ok_or(WireError)?,
        proposal: proposal.parse().map_err(|_| WireError)?,
        fence: FencingToken::new(fence.parse().map_err(|_| WireError)?),
        member: member.into(),
    })
}

fn decode_reply(code: i64, value: Option<Field<'_>>) -> Result<Reply, WireError> {
    Ok(match code {
        1 => Reply::Granted { fence: FencingToken::new(unsigned(value)?) },
        2 => Reply::Released,
        3 => Reply::Held { left_ms: unsigned(value)? },
        4 => Reply::Missing,
        6 => Reply::Superseded,
        7 => Reply::Quarantined { left_ms: unsigned(value)? },
        8 => Reply::TtlTooLong { max_ms: unsigned(value)? },
        9 => {
            let reason = text(value)?;
            reason
                .strip_prefix("REVOKED ")
                .map(|why| Reply::Revoked(why.into()))
                .unwrap_or(Reply::Refused(reason))
        }
        10 => waiting(unsigned(value)?)?,
        // The endpoint may have granted the lock.
        _ => Reply::Unknown("an answer that only newer clients understand".into()),
    })
}

/// Decodes the queue length and the lock's remaining milliseconds from one number. The time is in the lower
/// 32 bits.
fn waiting(packed: u64) -> Result<Reply, WireError> {
    let ahead = u32::try_from(packed >> 32).map_err(|_| WireError)?;
    Ok(Reply::Waiting {
        left_ms: packed & u64::from(u32::MAX),
        ahead: ahead & !FAR,
        is_far: ahead & FAR != 0,
    })
}

fn integer(field: Option<Field<'_>>) -> Result<i64, WireError> {
    match field {
        Some(Field::Int(value)) => Ok(value),
        _ => Err(WireError),
    }
}

fn unsigned(field: Option<Field<'_>>) -> Result<u64, WireError> {
    u64::try_from(integer(field)?).map_err(|_| WireError)
}

fn flag(field: Option<Field<'_>>) -> Result<bool, WireError> {
    integer(field).map(|value| value == 1)
}

fn narrow(field: Option<Field<'_>>) -> Result<u32, WireError> {
    u32::try_from(unsigned(field)?).map_err(|_| WireError)
}

/// Decodes a text. Empty means none.
fn text_or_none(field: Option<Field<'_>>) -> Result<Option<Arc<str>>, WireError> {
    text(field).map(|text| Some(text).filter(|text| !text.is_empty()))
}

fn text(field: Option<Field<'_>>) -> Result<Arc<str>, WireError> {
    match field {
        Some(Field::Text(bytes)) => Ok(String::from_utf8_lossy(bytes).into()),
        _ => Err(WireError),
    }
}
