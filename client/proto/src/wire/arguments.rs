//! Encodes operations and requests as the arguments of a function.

use std::fmt::Display;

use super::operation::{Action, Operation};
use super::space::Space;
use crate::membership::join::{Encoded, JoinRequest, MemberId, SetRecord};
use crate::membership::page::{CarriedPage, Note, NoteKind};
use crate::membership::roster::Confirmation;
use crate::name::LeaseName;
use crate::server::library::LIBRARY_VERSION;

/// Stands for an argument that has no value.
const NONE: &[u8] = b"-";
/// Follows the voter text, so that a server can tell the batches of 0.2.0: see `server/old_clients.lua`.
const MARK: &[u8] = b"+";
/// The letter of an acquisition that has its own TTL and ticket, in [`Function::Batch`].
const WITH_TERMS: u8 = b'Q';
/// The letter of a renewal on its fast path.
const EXTEND: u8 = b'Y';

/// A function of the library that runs operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Function {
    /// Runs any batch.
    Run,
    /// Runs any batch while the server is out of memory.
    RunOutOfMemory,
    /// Runs any batch, and has a fast path for acquisitions, renewals and releases.
    Batch,
    /// Takes one lock.
    Acquire,
    /// Releases one lock.
    Release,
}

impl Function {
    /// Its name in the library.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Run => "lh_run",
            Self::RunOutOfMemory => "lh_run_oom",
            Self::Batch => "lh_batch",
            Self::Acquire => "lh_acquire",
            Self::Release => "lh_release",
        }
    }
}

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
        arguments.push_batch(space, voter, operations);
        arguments
    }

    /// The function that costs a server least for a batch, and its arguments.
    #[must_use]
    pub fn encode_shortest(space: &Space, voter: &str, operations: &[Operation]) -> (Function, Self) {
        let mut arguments = Self::with_capacity(operations.len());
        (arguments.set_shortest(space, voter, operations), arguments)
    }

    /// Like [`encode_shortest`](Self::encode_shortest), but reuses this buffer.
    pub fn set_shortest(&mut self, space: &Space, voter: &str, operations: &[Operation]) -> Function {
        self.bytes.clear();
        self.ends.clear();
        if !operations.iter().any(|operation| has_fast_path(operation.action)) {
            self.push_batch(space, voter, operations);
            return Function::Run;
        }
        self.add_space(space);
        self.add(b" ");
        self.add(voter.as_bytes());
        self.push(MARK);
        let only = match operations {
            [only] if !matches!(only.action, Action::Extend { .. }) => only,
            _ => {
                self.push_fast_batch(space, operations);
                return Function::Batch;
            }
        };
        self.push_keyed(space, only);
        let Some((ttl_ms, proposal, ticket)) = acquires(only.action) else { return Function::Release };
        self.push_numbers([ttl_ms.into()]);
        // The ticket of a new waiter equals the proposal, and is left out. Zero means: do not wait.
        if ticket != Some(proposal) {
            self.push_numbers([ticket.unwrap_or_default()]);
        }
        Function::Acquire
    }

    /// The arguments of a request to join, after the space's name.
    #[must_use]
    pub fn encode_join(space: &Space, request: &JoinRequest) -> Self {
        let mut arguments = Self::default();
        match request {
            JoinRequest::Look | JoinRequest::Recall => {
                arguments.push(b"look");
                arguments.push_numbers([LIBRARY_VERSION.into()]);
                if *request == JoinRequest::Recall {
                    arguments.push(b"used");
                }
            }
            JoinRequest::Accept { id, record } => {
                arguments.push(b"accept");
                arguments.push_record(*id, record);
            }
            JoinRequest::Return { now, id, record, wait_ms } => {
                arguments.push(b"return");
                arguments.push(now.to_string().as_bytes());
                arguments.push_record(*id, record);
                arguments.push_time(*wait_ms);
                arguments.push(record.replaced_text().as_bytes());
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
            JoinRequest::Locate { id, process, address } => {
                arguments.push_words([&"locate", id, process, &Encoded(address)]);
            }
            JoinRequest::Replace { set, member, generation } => {
                arguments.push_words([&"replace", set, &member.id, generation, &Encoded(&member.address)]);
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
            JoinRequest::Confirm(Confirmation { process, epoch, wait_ms, rest_ms, heard }) => {
                arguments.push_words([&"confirm", process, epoch]);
                arguments.push_time(*wait_ms);
                arguments.push_numbers([*rest_ms, (*heard).into()]);
            }
            JoinRequest::TakeTurn => arguments.push(b"turn"),
            JoinRequest::ReadPage { cursor } => arguments.push_words([&"read", cursor]),
            JoinRequest::WritePage(page) => arguments.push_page(space, page),
            JoinRequest::Loaded { process } => arguments.push_words([&"loaded", process]),
            JoinRequest::DeclareNew => arguments.push(b"new"),
            JoinRequest::Withdraw => arguments.push(b"withdraw"),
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

    fn push_batch(&mut self, space: &Space, voter: &str, operations: &[Operation]) {
        self.add_space(space);
        self.end();
        self.add(voter.as_bytes());
        self.push(MARK);
        for operation in operations {
            self.push(&[letter(operation.action)]);
            self.push_operation(operation);
        }
    }

    fn push_fast_batch(&mut self, space: &Space, operations: &[Operation]) {
        // Only an acquisition stays on the fast path with another TTL, so renewals choose first.
        let fast =
            || operations.iter().map(|operation| operation.action).filter(|&action| has_fast_path(action));
        let renewed = fast()
            .find_map(|action| if let Action::Extend { ttl_ms, .. } = action { Some(ttl_ms) } else { None });
        let shared_ttl_ms = renewed.or_else(|| Some(fast().find_map(acquires)?.0)).unwrap_or_default();
        let letter = |&Operation { action, .. }: &Operation| match action {
            _ if !has_fast_path(action) => letter(action),
            Action::Extend { ttl_ms, .. } if ttl_ms == shared_ttl_ms => EXTEND,
            Action::Extend { .. } => letter(action),
            _ if acquires(action).is_some_and(|(ttl_ms, ..)| ttl_ms != shared_ttl_ms) => WITH_TERMS,
            _ => letter(action).to_ascii_uppercase(),
        };
        self.bytes.extend(operations.iter().map(letter));
        self.end();
        self.push_numbers([shared_ttl_ms.into()]);
        for operation in operations {
            let letter = letter(operation);
            if letter.is_ascii_uppercase() {
                self.push_keyed(space, operation);
            } else {
                self.push_operation(operation);
            }
            if let (WITH_TERMS, Some((ttl_ms, _, ticket))) = (letter, acquires(operation.action)) {
                self.push_numbers([ttl_ms.into(), ticket.unwrap_or_default()]);
            }
        }
    }

    /// Appends the complete keys and values of an acquisition, a renewal or a release.
    fn push_keyed(&mut self, space: &Space, Operation { name, owner, action }: &Operation) {
        self.add(space.namespace.as_bytes());
        self.add(b":lock:");
        self.push(name.key().as_bytes());
        self.add(&owner.hex());
        self.add(b":");
        let Some(token) = expected_token(*action) else { return self.end() };
        self.push_numbers([token]);
        self.add(space.namespace.as_bytes());
        self.add(b":fence:");
        self.push_numbers([name.stripe().into()]);
    }

    fn push_operation(&mut self, Operation { name, owner, action }: &Operation) {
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
            Action::KeepPlace | Action::Validate | Action::Release => {}
        }
    }

    fn push_words<const COUNT: usize>(&mut self, words: [&dyn Display; COUNT]) {
        for word in words {
            self.push(word.to_string().as_bytes());
        }
    }

    fn push_time(&mut self, time_ms: Option<u64>) {
        match time_ms {
            Some(time_ms) => self.push_numbers([time_ms]),
            None => self.push(NONE),
        }
    }

    fn push_page(&mut self, space: &Space, carried: &CarriedPage) {
        let CarriedPage { source, entries, cursor, asked_us, wait_ms, barred, page } = carried;
        let entries = Vec::from_iter(entries.iter().map(ToString::to_string)).join(",");
        let barred = Vec::from_iter(barred.iter().map(ToString::to_string)).join(",");
        self.push_words([&"write", source, &entries, cursor, asked_us, wait_ms, &barred]);
        self.push_words([&page.next, &page.sealed, &page.complete_ms]);
        let lock_prefix = space.lock_prefix();
        for Note { kind, name, text, left_ms } in &page.notes {
            self.push(&[*kind as u8]);
            if *kind == NoteKind::Lock {
                self.add(lock_prefix.as_bytes());
            }
            self.push(name.as_bytes());
            self.push(text.as_bytes());
            self.push_numbers([*left_ms]);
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

const fn has_fast_path(action: Action) -> bool {
    matches!(
        action,
        Action::Acquire { .. } | Action::AcquireOrWait { .. } | Action::Extend { .. } | Action::Release
    )
}

/// The token in the lock after an acquisition or a renewal that does exactly what was asked.
pub(super) const fn expected_token(action: Action) -> Option<u64> {
    match action {
        Action::Acquire { proposal, .. } | Action::AcquireOrWait { proposal, .. } => Some(proposal),
        Action::Extend { fence, .. } => Some(fence.get()),
        _ => None,
    }
}

/// An action's letter in a batch.
const fn letter(action: Action) -> u8 {
    match action {
        Action::Acquire { .. } => b'a',
        // A new waiter needs no ticket: it equals the proposal.
        Action::AcquireOrWait { proposal, ticket, .. } if proposal == ticket => b'w',
        Action::AcquireOrWait { .. } => b'q',
        Action::Release => b'x',
        Action::Extend { .. } => b'e',
        Action::Restore { .. } => b'h',
        Action::AdvanceToken { .. } => b'r',
        Action::Grace { .. } => b's',
        Action::KeepPlace => b'k',
        Action::Validate => b'v',
        Action::LastStart { .. } => b'm',
        Action::RecordStart { .. } => b't',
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
