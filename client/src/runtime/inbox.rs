//! The queue of messages from handles and connections to the driver.

use std::sync::Mutex;
use std::task::{Context, Waker};

use leasehold_proto::EndpointId;
use leasehold_proto::engine::{Command, Notification, ValidationId};
use leasehold_proto::wire::call::Connection;
use leasehold_proto::wire::operation::Reply;
use tokio::sync::oneshot;

use crate::system::sync::lock;

/// `Err` contains each endpoint's reply.
pub(crate) type Validated = Result<(), Vec<Option<Reply>>>;

/// A message to the driver.
pub(crate) enum Input {
    /// A handle sends a command to the engine.
    Command(Command),
    /// Like `Command`, for a command that [`Event::Validated`](leasehold_proto::engine::Event::Validated)
    /// answers. The sender gets the outcome.
    Validate(ValidationId, Command, oneshot::Sender<Validated>),
    /// End all leases for their holders, and return their names.
    CutOff(oneshot::Sender<Vec<String>>),
    /// Reply `true` when a majority of endpoints answers, or `false` if none can.
    WhenConnected(oneshot::Sender<bool>),
    /// Reply when no lease is held, or waits for a majority to confirm its release. One that is left to expire does not count.
    WhenDrained(oneshot::Sender<()>),
    /// Reply when no lease is requested, and no request is pending. While leases remain, only releases count.
    WhenIdle(oneshot::Sender<()>),
    /// Drop this value when no release is waiting to be sent or answered.
    WhenReleased(Box<dyn Send>),
    /// The state of a connection has changed.
    Connection(EndpointId, Connection),
    /// An endpoint has sent a notification.
    Notification(EndpointId, Notification),
    /// The last handle was dropped, or has disconnected. The driver ends when everything is released.
    End,
}

/// The driver's queue. Any thread may add messages without waiting.
#[derive(Default)]
pub(crate) struct Inbox {
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    inputs: Vec<Input>,
    waker: Option<Waker>,
    /// The driver has ended with its runtime.
    is_closed: bool,
}

impl Inbox {
    /// Adds a message and wakes the driver. Returns the message if the driver has ended.
    pub(crate) fn push(&self, input: Input) -> Result<(), Input> {
        let waker = {
            let mut queue = lock(&self.queue);
            if queue.is_closed {
                return Err(input);
            }
            queue.inputs.push(input);
            // One wake-up is enough until the driver reads the queue.
            queue.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(())
    }

    /// Moves all messages into the empty `inputs`, in order. The next message wakes the driver.
    pub(crate) fn drain(&self, context: &Context<'_>, inputs: &mut Vec<Input>) {
        debug_assert!(inputs.is_empty(), "the previous messages were processed");
        let mut queue = lock(&self.queue);
        std::mem::swap(&mut queue.inputs, inputs);
        if !queue.waker.as_ref().is_some_and(|waker| waker.will_wake(context.waker())) {
            queue.waker = Some(context.waker().clone());
        }
    }

    /// Closes the queue, and drops the remaining messages.
    pub(crate) fn close(&self) {
        let unread = {
            let mut queue = lock(&self.queue);
            queue.is_closed = true;
            std::mem::take(&mut queue.inputs)
        };
        // This wakes their senders.
        drop(unread);
    }
}
