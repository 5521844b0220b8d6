//! Encodes operations as arguments of a function, and decodes replies. `server/{batch,single}.lua` are the
//! other side.
//!
//! [`operation`]: operations and their replies. [`call`]: connections, and why a call has no reply. [`space`]:
//! the names of keys. [`lock_record`]: what `leasehold status` shows of a lock.

pub mod call;
pub mod lock_record;
pub mod operation;
pub mod space;

use std::fmt;
use std::sync::Arc;

use self::lock_record::{Lock, LockRecord};
use self::operation::{Action, HandOver, Operation, Reply};
use self::space::Space;
use super::fence::{FencingToken, OwnerId};
use super::membership::join::{
    Encoded, Introduction, JoinReply, JoinRequest, MemberId, Peer, ProcessId, Quarantine, SetRecord,
};
use super::membership::roster::AcceptedRoster;
use super::name::LeaseName;
use super::trouble::Trouble;

/// The most operations in one call.
pub const BATCH_LEN_MAX: usize = 64;

/// A function of the library that runs operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Function {
    /// Runs any batch.
    Run,
    /// Runs any batch while the server is out of memory.
    RunOutOfMemory,
    /// Takes one lock.
    Acquire,
    /// Releases one lock.
    Release,
}

/// The first version of the library with functions for one operation.
pub const SINGLE_SINCE: u32 = 5;
/// The first that keeps copies of votes if its server may evict keys.
pub const COPIES_SINCE: u32 = 12;

/// The arguments of a batch, in one buffer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Arguments {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Arguments {
    /// The arguments of [`Function::Run`] and [`Function::RunOutOfMemory`]. `voter` is the member that the
    /// caller expects.
    #[must_use]
    pub fn encode(space: &Space, voter: &str, operations: &[Operation]) -> Self {
        let mut arguments = Self::with_capacity(operations.len());
        arguments.push_batch(0, space, voter, operations);
        arguments
    }

    /// The function that costs a server least for a batch, and its arguments, with the latest library.
    #[must_use]
    pub fn encode_shortest(space: &Space, voter: &str, operations: &[Operation]) -> (Function, Self) {
        let mut arguments = Self::with_capacity(operations.len());
        (arguments.set_shortest(u32::MAX, space, voter, operations), arguments)
    }

    /// Like [`encode_shortest`](Self::encode_shortest), but for this version of the library. Reuses this buffer.
    pub fn set_shortest(
        &mut self,
        version: u32,
        space: &Space,
        voter: &str,
        operations: &[Operation],
    ) -> Function {
        self.bytes.clear();
        self.ends.clear();
        let (Operation { name, owner, .. }, taking) = match operations {
            [only]
                if version >= SINGLE_SINCE
                    && (only.action == Action::Release || acquires(only.action).is_some()) =>
            {
                (only, acquires(only.action))
            }
            _ => {
                self.push_batch(version, space, voter, operations);
                return Function::Run;
            }
        };
        self.add_space(space);
        self.add(b" ");
        self.push(voter.as_bytes());
        self.add(space.namespace.as_bytes());
        self.add(b":lock:");
        self.push(name.key().as_bytes());
        self.add(&owner.hex());
        self.add(b":");
        let Some((ttl_ms, proposal, ticket)) = taking else {
            self.end();
            return Function::Release;
        };
        self.push_numbers([proposal]);
        self.add(space.namespace.as_bytes());
        self.add(b":fence:");
        self.push_numbers([name.stripe().into(), ttl_ms.into()]);
        // The ticket of a new waiter equals the proposal, and is left out. Zero means: do not wait.
        if ticket != Some(proposal) {
            self.push_numbers([ticket.unwrap_or_default()]);
        }
        Function::Acquire
    }

    /// The arguments of a request to join, without the space.
    #[must_use]
    pub fn encode_join(request: &JoinRequest) -> Self {
        let mut arguments = Self::default();
        match request {
            JoinRequest::Look => arguments.push(b"look"),
            JoinRequest::Accept { id, record } => {
                arguments.push(b"accept");
                arguments.push_record(*id, record);
            }
            JoinRequest::Return { now, id, record, wait_ms } => {
                arguments.push(b"return");
                arguments.push(now.to_string().as_bytes());
                arguments.push_record(*id, record);
                if let Some(wait_ms) = *wait_ms {
                    arguments.push_numbers([wait_ms]);
                }
            }
            JoinRequest::Start { set, quarantine_ms } => {
                arguments.push(b"start");
                arguments.push(set.to_string().as_bytes());
                arguments.push_numbers([(*quarantine_ms).into()]);
            }
            JoinRequest::Abandon { set } => {
                arguments.push(b"abandon");
                arguments.push(set.to_string().as_bytes());
            }
            JoinRequest::Distrust { set } => {
                arguments.push(b"distrust");
                arguments.push(set.to_string().as_bytes());
            }
            JoinRequest::Introduce { set, processes } => {
                arguments.push(b"introduce");
                arguments.push(set.to_string().as_bytes());
                for Introduction { id, process, address } in processes {
                    arguments.push(id.to_string().as_bytes());
                    arguments.push(process.to_string().as_bytes());
                    let address = address
                        .as_deref()
                        .map_or_else(|| NO_ADDRESS.into(), |text| Encoded(text).to_string());
                    arguments.push(address.as_bytes());
                }
            }
            JoinRequest::Hold { process, quarantine_ms } => {
                arguments.push(b"hold");
                arguments.push(process.to_string().as_bytes());
                arguments.push_numbers([(*quarantine_ms).into()]);
            }
            JoinRequest::Leave { process } => {
                arguments.push(b"leave");
                arguments.push(process.to_string().as_bytes());
            }
            JoinRequest::Propose(roster) => {
                arguments.push(b"propose");
                arguments.push_numbers([roster.epoch.into()]);
                for entry in &roster.entries {
                    arguments.push(entry.to_string().as_bytes());
                }
            }
            JoinRequest::Confirm { process, epoch, wait_ms } => {
                arguments.push(b"confirm");
                arguments.push(process.to_string().as_bytes());
                arguments.push_numbers([(*epoch).into()]);
                if let Some(wait_ms) = *wait_ms {
                    arguments.push_numbers([wait_ms]);
                }
            }
            JoinRequest::DeclareNew => arguments.push(b"new"),
            JoinRequest::Forget => arguments.push(b"forget"),
        }
        arguments
    }

    /// The arguments of a call that reads the records of these names, without the space.
    #[must_use]
    pub fn encode_names(names: &[LeaseName]) -> Self {
        let mut arguments = Self::default();
        for name in names {
            arguments.push(name.key().as_bytes());
        }
        arguments
    }

    /// The arguments, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        let mut start = 0;
        self.ends.iter().map(move |&end| &self.bytes[std::mem::replace(&mut start, end)..end])
    }

    fn push_batch(&mut self, version: u32, space: &Space, voter: &str, operations: &[Operation]) {
        self.add_space(space);
        self.end();
        self.push(voter.as_bytes());
        for operation in operations {
            self.push_operation(version, operation);
        }
    }

    fn push_operation(&mut self, version: u32, operation: &Operation) {
        let Operation { name, owner, action } = operation;
        let code = match action {
            Action::Acquire { .. } => b"a",
            // A new waiter needs no ticket: it equals the proposal.
            Action::AcquireOrWait { proposal, ticket, .. } if proposal == ticket => b"w",
            Action::AcquireOrWait { .. } => b"q",
            Action::Extend { .. } => b"e",
            Action::Restore { .. } => b"h",
            Action::AdvanceToken { .. } => b"r",
            Action::Grace { .. } => b"s",
            Action::Validate => b"v",
            Action::LastStart { .. } if version >= COPIES_SINCE => b"m",
            Action::LastStart { .. } => b"l",
            Action::RecordStart { .. } => b"t",
            Action::Release => b"x",
        };
        self.push(code);
        self.push(name.key().as_bytes());
        self.push(&owner.hex());
        match *action {
            Action::Acquire { ttl_ms, proposal } => {
                self.push_numbers([proposal, name.stripe().into(), ttl_ms.into()]);
            }
            Action::AcquireOrWait { ttl_ms, proposal, ticket } => {
                self.push_numbers([proposal, name.stripe().into(), ttl_ms.into()]);
                if proposal != ticket {
                    self.push_numbers([ticket]);
                }
            }
            Action::Extend { ttl_ms, fence } | Action::Restore { ttl_ms, fence } => {
                self.push_numbers([fence.get(), name.stripe().into(), ttl_ms.into()]);
            }
            Action::AdvanceToken { fence } => self.push_numbers([fence.get(), name.stripe().into()]),
            Action::Grace { ttl_ms } => self.push_numbers([ttl_ms.into()]),
            Action::LastStart { period_ms } | Action::RecordStart { period_ms } => {
                self.push_numbers([period_ms.into()]);
            }
            Action::Validate | Action::Release => {}
        }
    }

    fn push_record(&mut self, id: MemberId, record: &SetRecord) {
        self.push(record.set.to_string().as_bytes());
        self.push(id.to_string().as_bytes());
        self.push_numbers([record.ttl_ms.into()]);
        self.push(record.members_text().as_bytes());
        self.push(record.from_text().as_bytes());
    }

    /// Enough for space, voter and this many operations on names of usual length.
    fn with_capacity(operations: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(128 + 96 * operations),
            ends: Vec::with_capacity(2 + 7 * operations),
        }
    }

    fn push_numbers<const COUNT: usize>(&mut self, numbers: [u64; COUNT]) {
        for number in numbers {
            self.add_number(number);
            self.end();
        }
    }

    fn add_number(&mut self, number: u64) {
        // 20 digits are enough for any `u64`. They are written from the end.
        let mut digits = [0; 20];
        let mut start = digits.len();
        let mut rest = number;
        loop {
            start -= 1;
            digits[start] = b"0123456789"[(rest % 10) as usize];
            rest /= 10;
            if rest == 0 {
                break;
            }
        }
        self.add(&digits[start..]);
    }

    /// Appends an argument, or the last part of one.
    fn push(&mut self, argument: &[u8]) {
        self.add(argument);
        self.end();
    }

    /// Appends a part of an argument.
    fn add(&mut self, part: &[u8]) {
        self.bytes.extend_from_slice(part);
    }

    fn end(&mut self) {
        self.ends.push(self.bytes.len());
    }

    fn add_space(&mut self, space: &Space) {
        self.add(space.namespace.as_bytes());
        self.add(b"@");
        self.add_number(space.database.into());
    }
}

/// The TTL, the proposal and the ticket, if the action takes a lock.
const fn acquires(action: Action) -> Option<(u32, u64, Option<u64>)> {
    match action {
        Action::Acquire { ttl_ms, proposal } => Some((ttl_ms, proposal, None)),
        Action::AcquireOrWait { ttl_ms, proposal, ticket } => Some((ttl_ms, proposal, Some(ticket))),
        _ => None,
    }
}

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
/// Stands for the missing address of an introduced process.
const NO_ADDRESS: &str = "-";
/// The first element of the reply to a batch that did not run.
const NOT_ADMITTED: i64 = -1;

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

/// Decodes the short reply to one operation: a number says that it did exactly what was asked.
///
/// # Errors
/// [`WireError`] if these operations have no such reply.
pub fn decode_single(number: i64, operations: &[Operation]) -> Result<BatchReply, WireError> {
    let [Operation { action, .. }] = operations else { return Err(WireError) };
    let time_us = u64::try_from(number).map_err(|_| WireError)?;
    let (reply, server_time_us) = match (acquires(*action), action) {
        (Some((_, proposal, _)), _) => (Reply::Granted { fence: FencingToken::new(proposal) }, Some(time_us)),
        (None, Action::Release) if time_us == 0 => (Reply::Released, None),
        _ => return Err(WireError),
    };
    Ok(BatchReply::Done { server_time_us, replies: vec![reply] })
}

/// Decodes the reply to a [`JoinRequest`].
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
    let trouble = text_or_none(fields.next())?.map(|text| Trouble::from_library(&text));
    // The reply of library version 4 ends here.
    let process = match fields.next() {
        None => None,
        process => Some(ProcessId::from_hex(&text(process)?).ok_or(WireError)?),
    };
    let peers = match fields.next() {
        None => Vec::new(),
        peers => Peer::parse_all(&text(peers)?).ok_or(WireError)?,
    };
    // That of version 6 ends here.
    let roster = fields.next().map(|roster| text_or_none(Some(roster))).transpose()?.flatten();
    let mut roster =
        roster.map(|text| AcceptedRoster::parse(&text).map(Box::new).ok_or(WireError)).transpose()?;
    let is_precaution = match fields.next() {
        // That of version 8 ends here. Released libraries never change, and all word this reason alike.
        None => reason.ends_with("has no record of earlier votes"),
        code => integer(code)? == 1,
    };
    if let (Some(accepted), left_ms @ Some(_)) = (&mut roster, fields.next()) {
        accepted.votes_left_ms = u64::try_from(integer(left_ms)?).ok();
    }
    // That of version 11 ends here.
    let has_voted = fields.next() == Some(Field::Int(1));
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
        roster,
        has_voted,
        is_named: true,
    })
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
        let lock = text(fields.next())?;
        let lock_ms = integer(fields.next())?;
        let grace = text(fields.next())?;
        let grace_ms = integer(fields.next())?;
        let waiters = narrow(fields.next())?;
        let revocation = text_or_none(fields.next())?;
        let client = text_or_none(fields.next())?;
        let grace = OwnerId::from_hex(&grace).zip(u64::try_from(grace_ms).ok());
        let record = LockRecord { lock: Lock::parse(&lock, lock_ms), grace, waiters, revocation, client };
        let is_owned = record.owner().is_some();
        Ok(if is_owned { record } else { LockRecord { revocation: None, client: None, ..record } })
    };
    (0..names).map(|_| record()).collect()
}

/// Decodes a notification to a waiting client.
///
/// # Errors
/// [`WireError`] if the text is not a hand-over.
pub fn decode_hand_over(word: &str) -> Result<HandOver, WireError> {
    let mut parts = word.splitn(5, ' ');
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
        5 => Reply::NotALock,
        6 => Reply::Superseded,
        7 => Reply::Quarantined { left_ms: unsigned(value)? },
        8 => Reply::TtlTooLong { max_ms: unsigned(value)? },
        9 => {
            let reason = text(value)?;
            // Older clients treat this as an ordinary refusal.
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
    Ok(Reply::Waiting { left_ms: packed & u64::from(u32::MAX), ahead })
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
