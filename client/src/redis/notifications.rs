//! The second connection to a server, which wakes a client's waiters. It is opened for the first waiter.
//!
//! It ends with the first connection, whose successor may lead to another server. The old one would pass on the new one's
//! messages.
//!
//! After the subscription, nothing is written to this connection, so a dead one would go unnoticed. The
//! client therefore regularly sends itself an empty message through the first connection.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use fred::prelude::{Client, EventInterface as _, PubsubInterface as _, Value};
use fred::types::Message;
use futures::FutureExt as _;
use leasehold_proto::engine::Notification;
use leasehold_proto::trouble::{Kind, Trouble};
use leasehold_proto::wire::decode_notification;
use leasehold_proto::{ClientId, Space};
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{broadcast, mpsc, watch};
use tokio::time::{sleep, timeout};

use super::connection::CommandConnection;
use super::failure::Failure;
use super::redial::Pace;
use super::reply::trouble;
use super::side_connection::SideConnection;

/// The most unread notifications.
const NOTIFICATIONS_LEN_MAX: usize = 256;
/// The pause after a failed attempt to subscribe, unless the other connection is replaced meanwhile.
const SUBSCRIBE_RETRY: Duration = Duration::from_secs(5);
/// How often to check that messages arrive.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How many empty messages to send until one arrives, and how long to wait for each.
const MESSAGES_MAX: u32 = 20;
const MESSAGE_TIME: Duration = Duration::from_millis(50);

/// Starts to listen on a channel of the server that the command connection leads to. Ends when the receiver
/// or the endpoint is dropped.
pub(super) fn listen(
    command_connection: watch::Receiver<Option<Arc<CommandConnection>>>,
    channel: String,
) -> mpsc::Receiver<Notification> {
    let (sender, receiver) = mpsc::channel(NOTIFICATIONS_LEN_MAX);
    let mut endpoint = command_connection.clone();
    let subscriber = Subscriber { command_connection, channel, sender: sender.clone() };
    tokio::spawn(async move {
        // A logger may panic, and tokio does if it can start no thread to read TLS files.
        let subscribing = async {
            while AssertUnwindSafe(subscriber.run()).catch_unwind().await.is_err() {
                sleep(SUBSCRIBE_RETRY).await;
            }
        };
        tokio::select! {
            () = sender.closed() => {}
            () = async { while endpoint.changed().await.is_ok() {} } => {}
            () = subscribing => {}
        }
    });
    receiver
}

struct Subscriber {
    command_connection: watch::Receiver<Option<Arc<CommandConnection>>>,
    channel: String,
    sender: mpsc::Sender<Notification>,
}

impl Subscriber {
    async fn run(&self) {
        let (pace, mut was_refused) = (Pace::new(), false);
        let mut command_connection = self.command_connection.clone();
        // While the server is down, leave reconnecting to the other connection.
        while let Ok(open) = command_connection.wait_for(Option::is_some).await.map(|open| open.clone()) {
            let Some(open) = open else { continue };
            pace.until_allowed().await;
            let mut is_heard = false;
            let subscribed = tokio::select! {
                // First, so that no message is passed on once commands go elsewhere.
                biased;
                _ = command_connection.changed() => Ok(()),
                subscribed = self.subscribe(&open, &mut is_heard) => subscribed,
            };
            if is_heard {
                was_refused = false;
                self.tell(Notification::Disconnected).await;
            }
            let Err(reason) = subscribed else { continue };
            if !std::mem::replace(&mut was_refused, true) {
                let endpoint = open.dialer.address.label();
                let channel = &self.channel;
                tracing::warn!(endpoint, channel, %reason, "waiters are not woken and poll instead");
            }
            let _ = timeout(SUBSCRIBE_RETRY, command_connection.changed()).await;
        }
    }

    /// Subscribes at the server of a command connection, and forwards notifications until they stop arriving. `Err` is
    /// the reason if none ever did.
    async fn subscribe(&self, open: &CommandConnection, is_heard: &mut bool) -> Result<(), Trouble> {
        let SideConnection { client, mut task } =
            SideConnection::open_at(&open.dialer, &open.address).await?;
        let messages = client.message_rx();
        if open.dialer.address.slot().is_some() {
            // A shard channel spares the other nodes. Older libraries, and users without its rights, need the usual one.
            drop(client.ssubscribe(self.channel.as_str()).await);
        }
        client.subscribe(self.channel.as_str()).await.map_err(|error| trouble(&error.into()))?;
        check(open, &client, &self.channel).await?;
        *is_heard = true;
        self.tell(Notification::Connected).await;
        let keep_checking = async {
            sleep(CHECK_INTERVAL).await;
            while check(open, &client, &self.channel).await.is_ok() {
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = self.hand_on(messages) => {}
            _ = &mut task => {}
            () = keep_checking => {}
        }
        Ok(())
    }

    /// Forwards messages until the connection ends.
    async fn hand_on(&self, mut messages: broadcast::Receiver<Message>) {
        loop {
            match messages.recv().await {
                Ok(message) => {
                    if let Some(notification) = notification(&message.value) {
                        self.tell(notification).await;
                    }
                }
                // Some messages were lost because they arrived too fast. As after a new connection, each
                // waiter must ask again.
                Err(RecvError::Lagged(_)) => self.tell(Notification::Connected).await,
                Err(RecvError::Closed) => return,
            }
        }
    }

    async fn tell(&self, notification: Notification) {
        // The receiver may have been dropped.
        let _ = self.sender.send(notification).await;
    }
}

/// Sends empty messages to the channel until one arrives. This proves three things: the subscription is
/// allowed, which fred does not report; the connection is alive; and both connections lead to the same
/// server.
async fn check(open: &CommandConnection, subscriber: &Client, channel: &str) -> Result<(), Trouble> {
    let mut messages = subscriber.message_rx();
    for _ in 0..MESSAGES_MAX {
        match open.call(&["PUBLISH", channel, ""]).await {
            Err(Failure::Server(text)) if text.starts_with("NOPERM") => {
                return Err(Trouble::new(text, "allow the channel").of_kind(Kind::Permission));
            }
            Err(error) => return Err(trouble(&error)),
            // A replica, or another node of a cluster, gets the message too. But the server would skip its waiters.
            Ok(Value::Integer(0)) => sleep(MESSAGE_TIME).await,
            Ok(_) if timeout(MESSAGE_TIME, messages.recv()).await.is_ok() => return Ok(()),
            Ok(_) => {}
        }
    }
    Err(Trouble::new(
        "its messages do not arrive",
        "allow the channel, and make sure that the address leads to one server",
    )
    .of_kind(Kind::Permission))
}

/// Why waiters of this connection's user would not be notified. `None` if they would.
pub(super) async fn find_trouble(open: &CommandConnection, space: &Space) -> Option<Trouble> {
    let channel = space.wake_channel(ClientId::new(rand::random()));
    let subscribe = async {
        let opened = SideConnection::open_at(&open.dialer, &open.address).await?;
        opened.client.subscribe(channel.as_str()).await.map_err(|error| trouble(&error.into()))?;
        check(open, &opened.client, &channel).await
    };
    let Trouble { problem, kind, .. } = subscribe.await.err()?;
    let remedy = if kind == Kind::Permission {
        format!(
            "allow this user `&{}:* +publish +subscribe`, and make sure that the address leads to one server",
            space.namespace
        )
    } else {
        "run this command again, because a failover or a restart may have disturbed this check".to_owned()
    };
    Some(Trouble::new(format!("waiters are not woken, and poll instead: {problem}"), remedy))
}

pub(super) fn notification(message: &Value) -> Option<Notification> {
    decode_notification(&message.as_str()?).ok()
}
