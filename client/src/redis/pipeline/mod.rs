//! Carries calls over one socket. `calls`: which of them are written, answered or late. `resp`: their format.
//! `socket`: the stream, and how it ends.
//!
//! Callers encode their commands into one buffer, and write them together. A task writes what the socket did not take,
//! matches replies in order, and has one timer for all deadlines. It is not the engine's task, because logins, pings and
//! operators' commands use the connection even where no engine runs.
//!
//! * Commands are written once, in the order of their calls, and on no other socket.
//! * A call that times out before its first byte is written is never written. Any other is written to its end and keeps
//!   its place, and its reply is skipped. What TLS has taken counts as written, like what the kernel has.
//! * Only the runtime's tasks touch the socket. A forked child runs none of them.

mod calls;
mod resp;
mod socket;

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::AsyncReadExt as _;
use tokio::sync::{SetOnce, oneshot};
use tokio::time::{Instant, Sleep, sleep_until};

use self::calls::Calls;
pub(super) use self::resp::{Command, Reader, Reply};
pub(super) use self::socket::Socket;
use super::failure::Failure;
use crate::endpoint::READING_TIME;
use crate::system::sync::lock;

/// The least room for one read, in bytes.
const READ_LEN_MIN: usize = 1_024;
/// For how long after the deadline of an answered call a silent server counts as slow.
const LATELY: Duration = Duration::from_secs(5);

/// A connection that carries calls. Dropping it closes it. It has no `Debug`, because its buffer may hold a password.
pub(super) struct Pipeline(Arc<Shared>);

/// The reply to a call that has been queued.
pub(super) struct Pending(oneshot::Receiver<Reply>);

/// What callers share with the task.
struct Shared {
    /// The open connection, or why it has ended.
    open: Mutex<Result<Open, Failure>>,
    has_ended: SetOnce<()>,
}

struct Open {
    socket: Box<dyn Socket>,
    calls: Calls,
    /// Why writing has failed. Nobody knows how much was written then, so nothing more is.
    write_error: Option<io::Error>,
    input: BytesMut,
    reader: Reader,
    timer: Pin<Box<Sleep>>,
    /// When the timer fired, while the socket gets time to read what has arrived.
    overdue_at: Option<Instant>,
    /// Whether closing the socket resets the connection.
    resets: bool,
    task: Option<Waker>,
}

impl Pipeline {
    /// Starts the task. Must be called on a runtime.
    pub(super) fn start(socket: Box<dyn Socket>) -> Self {
        let open = Open {
            socket,
            calls: Calls::default(),
            write_error: None,
            input: BytesMut::with_capacity(8 * READ_LEN_MIN),
            reader: Reader::default(),
            timer: Box::pin(sleep_until(Instant::now())),
            overdue_at: None,
            resets: false,
            task: None,
        };
        let shared = Arc::new(Shared { open: Mutex::new(Ok(open)), has_ended: SetOnce::new() });
        // The task has a handle too, so the connection ends if it panics or its runtime shuts down.
        let own = Self(Arc::clone(&shared));
        tokio::spawn(async move {
            let poll = |context: &mut Context<'_>| match &mut *lock(&own.0.open) {
                Ok(open) => open.poll(context).map_or_else(Poll::Ready, |()| Poll::Pending),
                Err(error) => Poll::Ready(error.clone()),
            };
            own.end(poll_fn(poll).await);
        });
        Self(shared)
    }

    /// Queues commands, with no others between them, until the next [`flush`](Self::flush). The call fails at `end`.
    pub(super) fn queue(&self, commands: &[Command<'_>], end: Instant) -> Pending {
        let (caller, reply) = oneshot::channel();
        match &mut *lock(&self.0.open) {
            Ok(open) => open.calls.push(commands, end, caller),
            Err(error) => drop(caller.send(Err(error.clone()))),
        }
        Pending(reply)
    }

    /// Writes what the socket takes at once, and leaves the rest to the task.
    pub(super) fn flush(&self) {
        // A task that has not run yet writes everything when it does.
        if let Ok(open) = &mut *lock(&self.0.open)
            && let Some(task) = open.task.take()
        {
            open.write(&mut Context::from_waker(&task));
            let is_timed = open.calls.first_end().is_none_or(|end| end == open.timer.deadline());
            if open.write_error.is_some() || !is_timed {
                task.wake_by_ref();
            }
            open.task = Some(task);
        }
    }

    /// Sends commands, with no others between them, and returns the reply to the last one. Fails at `end`.
    pub(super) async fn call(&self, commands: &[Command<'_>], end: Instant) -> Reply {
        let reply = self.queue(commands, end);
        self.flush();
        reply.await
    }

    /// Closes the socket before it returns, and fails all calls.
    pub(super) fn close(&self) {
        self.end(Failure::Closed);
    }

    /// Whether the server has answered lately, in time or not.
    pub(super) fn has_answered_lately(&self) -> bool {
        let since = Instant::now().checked_sub(LATELY);
        lock(&self.0.open).as_ref().is_ok_and(|open| since.is_none_or(|since| open.calls.has_answered(since)))
    }

    pub(super) fn has_ended(&self) -> bool {
        self.0.has_ended.initialized()
    }

    pub(super) async fn until_ended(&self) {
        self.0.has_ended.wait().await;
    }

    fn end(&self, error: Failure) {
        let mut state = lock(&self.0.open);
        // The first reason stays.
        if state.is_ok()
            && let Ok(mut open) = std::mem::replace(&mut *state, Err(error.clone()))
        {
            open.set_reset(true);
            let _ = self.0.has_ended.set(());
            open.task.iter().for_each(Waker::wake_by_ref);
            open.calls.fail(&error);
        }
    }
}

impl Future for Pending {
    type Output = Reply;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Reply> {
        Pin::new(&mut self.0).poll(context).map(|reply| reply.unwrap_or(Err(Failure::Closed)))
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        self.close();
    }
}

impl Open {
    /// Does all that is possible without waiting. `Err` ends the connection.
    fn poll(&mut self, context: &mut Context<'_>) -> Result<(), Failure> {
        self.task.get_or_insert_with(|| context.waker().clone());
        self.write(context);
        // A peer that has hung up may have said why.
        self.read(context)?;
        if let Some(error) = self.write_error.take() {
            return Err(error.into());
        }
        let has_timed_out = self.time_out(context);
        if has_timed_out && self.calls.is_full() {
            // Refusals would hide from the engine that the server is silent.
            return Err(Failure::TimedOut);
        }
        // The process may exit after a timeout, and then nothing closes the connection but the kernel.
        self.set_reset(self.resets || has_timed_out);
        Ok(())
    }

    fn write(&mut self, context: &mut Context<'_>) {
        if self.write_error.is_none() {
            self.write_error = self.try_write(context).err();
        }
    }

    fn try_write(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        // TLS has a buffer too, from which a call cannot be taken back. So it gets more only when it is empty.
        while Pin::new(&mut *self.socket).poll_flush(context)?.is_ready() && !self.calls.output().is_empty() {
            self.calls.drop_late(Instant::now());
            let output = self.calls.output();
            match Pin::new(&mut *self.socket).poll_write(context, output)? {
                Poll::Ready(0) if !output.is_empty() => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(len) => self.calls.handle_written(len),
                Poll::Pending => break,
            }
        }
        Ok(())
    }

    /// The runtime's budget for a task bounds this loop.
    fn read(&mut self, context: &mut Context<'_>) -> Result<(), Failure> {
        loop {
            self.input.reserve(READ_LEN_MIN);
            match pin!(self.socket.read_buf(&mut self.input)).poll(context) {
                Poll::Pending => return Ok(()),
                Poll::Ready(Ok(1..)) => {}
                // For TLS, a plain end of the stream is an error.
                Poll::Ready(Err(error)) if error.kind() != io::ErrorKind::UnexpectedEof => {
                    return Err(error.into());
                }
                Poll::Ready(_) => return Err(Failure::Closed),
            }
            while !self.input.is_empty()
                && let Some(reply) = self.reader.read(&mut self.input)?
            {
                self.calls.handle_reply(reply)?;
            }
        }
    }

    /// Fails the calls that are late. Returns whether any of them had begun.
    ///
    /// After a pause of this process, the timer fires before the runtime has looked at the socket. So calls fail only
    /// [`READING_TIME`] later.
    fn time_out(&mut self, context: &mut Context<'_>) -> bool {
        let mut is_any = false;
        while let Some(end) = self.calls.first_end() {
            let due = self.overdue_at.map_or(end, |at| at + READING_TIME);
            if self.timer.deadline() != due {
                self.timer.as_mut().reset(due);
            }
            if self.timer.as_mut().poll(context).is_pending() {
                break;
            }
            match self.overdue_at.take() {
                Some(at) => is_any |= self.calls.handle_timeout(at),
                None => self.overdue_at = Some(Instant::now()),
            }
        }
        is_any
    }

    /// Arms the reset if the connection is in doubt while a request for a lock is on its way, and disarms it otherwise.
    fn set_reset(&mut self, is_in_doubt: bool) {
        let resets = is_in_doubt && self.calls.is_locking();
        if std::mem::replace(&mut self.resets, resets) != resets {
            self.socket.set_reset(resets);
        }
    }
}
