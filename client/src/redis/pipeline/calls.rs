//! The calls on one connection, from their encoding to their replies. It does no I/O, and reads no clock.

use std::collections::VecDeque;

use tokio::sync::oneshot;
use tokio::time::Instant;

use super::resp::{Command, Reply, unreadable};
use crate::redis::failure::Failure;

/// The most calls without a reply. The engine has 33 in flight, but those that timed out keep their places.
const CALLS_MAX: usize = 16_384;
/// Further calls are refused while this much is unwritten. The engine's calls together have less than 1 MiB.
const UNWRITTEN_BYTES_MAX: usize = 8 << 20;

/// The calls that have no reply yet, oldest first.
#[derive(Default)]
pub(super) struct Calls {
    /// Those whose first byte has been written.
    begun: VecDeque<Call>,
    unwritten: VecDeque<Call>,
    /// The rest of the last call that has begun, and then the unwritten calls.
    output: Vec<u8>,
    /// The length of that rest.
    rest_len: usize,
    /// No call times out before this.
    first_end: Option<Instant>,
    /// How many of the calls that have begun may take a lock.
    locking: usize,
    /// The deadline of the last call that was answered, in time or not. Noting the time of each reply would cost more.
    answered_end: Option<Instant>,
}

struct Call {
    /// The length of its commands in bytes.
    len: usize,
    /// How many of its commands have no reply yet.
    unanswered: usize,
    may_take_lock: bool,
    end: Instant,
    /// `None` after the timeout.
    caller: Option<oneshot::Sender<Reply>>,
}

impl Call {
    fn answer(&mut self, reply: Reply) {
        if let Some(caller) = self.caller.take() {
            // The caller may have gone.
            drop(caller.send(reply));
        }
    }
}

impl Calls {
    /// Queues all of these commands, or none. The caller gets the reply to the last one.
    pub(super) fn push(&mut self, commands: &[Command<'_>], end: Instant, caller: oneshot::Sender<Reply>) {
        let start = self.output.len();
        if self.begun.len() + self.unwritten.len() >= CALLS_MAX || start >= UNWRITTEN_BYTES_MAX {
            return drop(caller.send(Err(Failure::Backlog)));
        }
        commands.iter().for_each(|command| command.encode(&mut self.output));
        self.unwritten.push_back(Call {
            len: self.output.len() - start,
            unanswered: commands.len(),
            may_take_lock: commands.iter().any(|command| command.may_take_lock),
            end,
            caller: Some(caller),
        });
        self.first_end = Some(self.first_end.map_or(end, |first| first.min(end)));
    }

    /// The bytes to write. Call [`drop_late`](Self::drop_late) first.
    pub(super) fn output(&self) -> &[u8] {
        &self.output
    }

    /// Records that the first `len` bytes of the output were written.
    pub(super) fn handle_written(&mut self, len: usize) {
        self.output.drain(..len);
        while self.rest_len < len
            && let Some(call) = self.unwritten.pop_front()
        {
            self.rest_len += call.len;
            self.locking += usize::from(call.may_take_lock);
            self.begun.push_back(call);
        }
        self.rest_len -= len;
    }

    /// Passes a reply to the oldest call, unless that has timed out. `Err` if no call has begun.
    pub(super) fn handle_reply(&mut self, reply: Reply) -> Result<(), Failure> {
        let Some(call) = self.begun.front_mut() else {
            // A server that refuses a connection says why at once.
            return Err(reply.err().unwrap_or_else(|| unreadable("it replies without being asked")));
        };
        call.unanswered -= 1;
        if call.unanswered == 0 {
            call.answer(reply);
            self.answered_end = Some(call.end);
            self.locking -= usize::from(call.may_take_lock);
            self.begun.pop_front();
        }
        Ok(())
    }

    /// When to call [`handle_timeout`](Self::handle_timeout). It may then find nothing to do.
    pub(super) const fn first_end(&self) -> Option<Instant> {
        self.first_end
    }

    /// Fails the calls that have timed out by `now`. Returns whether any of them had begun.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> bool {
        self.drop_late(now);
        let mut is_any = false;
        for call in self.begun.iter_mut().filter(|call| call.end <= now && call.caller.is_some()) {
            call.answer(Err(Failure::TimedOut));
            is_any = true;
        }
        let waiting = self.begun.iter().chain(&self.unwritten).filter(|call| call.caller.is_some());
        self.first_end = waiting.map(|call| call.end).min();
        is_any
    }

    /// Fails the unwritten calls that have timed out by `now`, and removes their bytes.
    pub(super) fn drop_late(&mut self, now: Instant) {
        if self.first_end.is_none_or(|end| end > now) {
            return;
        }
        let (mut start, mut kept_len) = (self.rest_len, self.rest_len);
        self.unwritten.retain_mut(|call| {
            if call.end > now {
                self.output.copy_within(start..start + call.len, kept_len);
                kept_len += call.len;
            } else {
                call.answer(Err(Failure::TimedOut));
            }
            start += call.len;
            call.end > now
        });
        self.output.truncate(kept_len);
    }

    /// Whether a call has been answered that was due after this moment.
    pub(super) fn has_answered(&self, due_after: Instant) -> bool {
        self.answered_end.is_some_and(|end| end > due_after)
    }

    /// Whether no further call fits until the server replies.
    pub(super) fn is_full(&self) -> bool {
        self.begun.len() >= CALLS_MAX
    }

    /// Whether a request for a lock may still be on its way to the server.
    pub(super) const fn is_locking(&self) -> bool {
        self.locking > 0
    }

    /// Fails all calls.
    pub(super) fn fail(self, error: &Failure) {
        self.begun.into_iter().chain(self.unwritten).for_each(|mut call| call.answer(Err(error.clone())));
    }
}
