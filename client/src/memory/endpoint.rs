//! A client's connection to a server in memory. Calls arrive in order, can be delayed or lost, and run even
//! if their caller has stopped waiting.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{self, BoxFuture};
use leasehold_proto::engine::{Notification, Silence};
use leasehold_proto::job::carry::{Inventory, Item};
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::server::store::Value;
use leasehold_proto::trouble::Trouble;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation::Operation;
use leasehold_proto::{ClientId, LeaseName, LockRecord, Space};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time;

use super::server::{MemoryServer, Passage, ServerProcess};
use crate::endpoint::{AdminEndpoint, CallError, Connection, Endpoint, KeySource, Saved, ServerFacts};
use crate::system::sync::lock;

pub(super) struct MemoryEndpoint {
    server: MemoryServer,
    space: Space,
    connection: watch::Receiver<Connection>,
    /// Closed when the previous call has run, or is lost.
    previous: Mutex<Option<oneshot::Receiver<()>>>,
}

impl MemoryEndpoint {
    pub(super) fn new(server: MemoryServer, space: Space) -> Self {
        let connection = server.link();
        Self { server, space, connection, previous: Mutex::new(None) }
    }

    /// Sends a call. Returns the reply, or an error if it does not arrive within the timeout.
    fn call<T: Send + 'static>(
        &self,
        timeout_ms: u32,
        act: impl FnOnce(&mut ServerProcess) -> Result<T, Arc<str>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, CallError>> {
        let mut connection = self.connection.clone();
        connection.mark_unchanged();
        let broken = |trouble| future::ready(Err(CallError::Unknown(trouble))).boxed();
        match &*connection.borrow() {
            Connection::Up { .. } => {}
            Connection::Down(trouble) => return broken(trouble.clone()),
            Connection::Connecting => return broken("not connected yet".into()),
        }
        let passage = self.server.passage();
        let mut previous = lock(&self.previous);
        if previous.as_mut().is_some_and(|call| call.try_recv().is_err_and(is_over)) {
            *previous = None;
        }
        if previous.is_none() && passage.is_immediate() && !self.server.is_hung() {
            return future::ready(lock(&self.server.process).execute(act)).boxed();
        }
        let (done, next) = oneshot::channel();
        let before = previous.replace(next);
        drop(previous);
        let (answer, answered) = oneshot::channel();
        tokio::spawn(travel(self.server.clone(), passage, act, Way { before, done, answer }));
        wait(answered, connection, timeout_ms).boxed()
    }
}

/// Whether the call has finished. The sender never sends; it is only dropped.
fn is_over(error: oneshot::error::TryRecvError) -> bool {
    error == oneshot::error::TryRecvError::Closed
}

/// A call's position in the order of its connection, and the channel for its reply.
struct Way<T> {
    before: Option<oneshot::Receiver<()>>,
    done: oneshot::Sender<()>,
    answer: oneshot::Sender<Result<T, CallError>>,
}

/// Delivers a call to the server, and the reply to the caller.
async fn travel<T>(
    server: MemoryServer,
    passage: Passage,
    act: impl FnOnce(&mut ServerProcess) -> Result<T, Arc<str>>,
    Way { before, done, answer }: Way<T>,
) {
    let arrival = server.clock.now().plus_ns(nanos(passage.there));
    if let Some(before) = before {
        // The sender is dropped without sending.
        before.await.unwrap_or_default();
    }
    server.clock.sleep_until(arrival).await;
    if passage.request_lost {
        return;
    }
    server.resumed().await;
    let outcome = {
        let mut process = lock(&server.process);
        if process.incarnation() != passage.incarnation {
            return;
        }
        process.execute(act)
    };
    drop(done);
    if passage.answer_lost {
        return;
    }
    server.clock.sleep_until(server.clock.now().plus_ns(nanos(passage.back))).await;
    // The caller may have stopped waiting.
    drop(answer.send(outcome));
}

/// Waits for the reply until the timeout, or until the connection ends.
async fn wait<T>(
    answered: oneshot::Receiver<Result<T, CallError>>,
    mut connection: watch::Receiver<Connection>,
    timeout_ms: u32,
) -> Result<T, CallError> {
    let trouble = tokio::select! {
        biased;
        Ok(outcome) = answered => return outcome,
        _ = connection.changed() => match &*connection.borrow() {
            Connection::Down(trouble) => trouble.clone(),
            Connection::Connecting | Connection::Up { .. } => "the connection was broken".into(),
        },
        () = time::sleep(Duration::from_millis(timeout_ms.into())) => Trouble::unanswered(),
    };
    Err(CallError::Unknown(trouble))
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

impl Endpoint for MemoryEndpoint {
    fn label(&self) -> &str {
        &self.server.label
    }

    fn connection(&self) -> watch::Receiver<Connection> {
        self.connection.clone()
    }

    fn handle_silence(&self, silence: Silence) {
        if silence == Silence::GivenUp && self.server.is_connected() {
            self.server.disconnect();
            self.server.reconnect();
        }
    }

    fn run<'a>(
        &'a self,
        voter: &'a str,
        operations: &'a [Operation],
        timeout_ms: u32,
    ) -> BoxFuture<'a, Result<BatchReply, CallError>> {
        let space = self.space.clone();
        let voter = voter.to_owned();
        let operations = operations.to_vec();
        self.call(timeout_ms, move |process| {
            let now_us = process.now_us();
            process.store.run(&space, &voter, &operations, now_us)
        })
    }

    fn join<'a>(
        &'a self,
        request: &'a JoinRequest,
        timeout_ms: u32,
    ) -> BoxFuture<'a, Result<JoinReply, CallError>> {
        let space = self.space.clone();
        let request = request.clone();
        self.call(timeout_ms, move |process| process.join(&space, &request))
    }

    fn listen(&self, client: ClientId) -> mpsc::Receiver<Notification> {
        let connected = self.server.is_connected();
        lock(&self.server.process).listen(client, connected)
    }

    fn show<'a>(
        &'a self,
        names: &'a [LeaseName],
        timeout_ms: u32,
    ) -> BoxFuture<'a, Result<Vec<LockRecord>, CallError>> {
        let space = self.space.clone();
        let names = names.to_vec();
        self.call(timeout_ms, move |process| Ok(process.store.show(&space, &names, process.now_us())))
    }

    fn write(
        &self,
        key: String,
        text: String,
        ttl_ms: u64,
        timeout_ms: u32,
    ) -> BoxFuture<'_, Result<(), CallError>> {
        let space = self.space.clone();
        self.call(timeout_ms, move |process| {
            let now_us = process.now_us();
            if space.is_copied(&key) {
                return process.store.write(&space, &key, &text, ttl_ms, now_us);
            }
            process.store.set(&key, Value::Text(text), Some(ttl_ms), now_us);
            Ok(())
        })
    }

    fn read(&self, key: String, timeout_ms: u32) -> BoxFuture<'_, Result<Option<String>, CallError>> {
        self.call(timeout_ms, move |process| {
            let found = process.store.iter(process.now_us()).find(|(found, _, _)| *found == key);
            Ok(found.and_then(|(_, value, _)| match value {
                Value::Text(text) => Some(text.clone()),
                _ => None,
            }))
        })
    }

    fn reauthenticate(&self) -> BoxFuture<'_, Result<(), Arc<str>>> {
        future::ready(Ok(())).boxed()
    }
}

impl AdminEndpoint for MemoryEndpoint {
    fn scan(
        &self,
        source: KeySource,
        prefix: &str,
        _: u64,
        timeout_ms: u32,
    ) -> BoxFuture<'_, Result<(u64, Vec<String>), CallError>> {
        let (space, prefix) = (self.space.clone(), prefix.to_owned());
        self.call(timeout_ms, move |process| {
            let mut keys = match source {
                KeySource::Data | KeySource::AllSpaces => {
                    process.store.iter(process.now_us()).map(|(key, _, _)| key.to_owned()).collect()
                }
                KeySource::Memory => process.store.list(&space, process.now_us()),
            };
            keys.retain(|key| key.starts_with(&prefix));
            Ok((0, keys))
        })
    }

    fn carry<'a>(
        &'a self,
        items: &'a [Item],
        timeout_ms: u32,
    ) -> BoxFuture<'a, Result<Inventory, CallError>> {
        let (space, items) = (self.space.clone(), items.to_vec());
        self.call(timeout_ms, move |process| {
            let now_us = process.now_us();
            process.store.carry(&space, &items, now_us)
        })
    }

    fn facts(&self, _: u32) -> BoxFuture<'_, Result<Option<ServerFacts>, CallError>> {
        future::ready(Ok(None)).boxed()
    }

    fn save(&self, _: u32) -> BoxFuture<'_, Result<Saved, CallError>> {
        future::ready(Ok(Saved::AsConfigured)).boxed()
    }
}
