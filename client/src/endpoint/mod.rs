//! What the client requires of an endpoint, whether it is a real server or in memory.

mod admin;
pub(crate) mod search;

use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use futures::future::BoxFuture;
use leasehold_proto::advice::{RedisCli, quoted};
use leasehold_proto::engine::{CallId, Notification, Silence};
use leasehold_proto::membership::directory::SetList;
use leasehold_proto::membership::join::{JoinReply, JoinRequest};
use leasehold_proto::wire::BatchReply;
pub(crate) use leasehold_proto::wire::call::{CallError, Connection};
use leasehold_proto::wire::operation::Operation;
use leasehold_proto::{ClientId, LeaseName, LockRecord, Moment};
use tokio::sync::{mpsc, watch};

pub(crate) use self::admin::{AdminEndpoint, Candidates, ClusterNode, KeySource, Saved, ServerFacts, Spaces};

/// The most names in one call to [`Endpoint::show`].
#[cfg(feature = "operators")]
pub(crate) const NAMES_LEN_MAX: usize = 256;

/// How much longer than its timeout a call may take. After a pause of this process, this lets connections
/// read replies before the calls fail: a runtime reads from all of them before any timer fires.
pub(crate) const READING_TIME: Duration = Duration::from_millis(1);

/// A server that votes.
///
/// Poll the returned futures on the runtime that has created the endpoint. Dropping one does not take its call back.
pub(crate) trait Endpoint: Send + Sync + 'static {
    /// The label to show to people: host and port, the path of a socket, a slot or a service. Never contains a password.
    fn label(&self) -> &str;

    /// The server that the open connection leads to: host and port, or the path of a socket.
    fn server(&self) -> Option<String> {
        None
    }

    /// The state of the connection, and its changes.
    fn connection(&self) -> watch::Receiver<Connection>;

    /// Runs a batch in order. `voter` is the text that the endpoint must have. Ends within `timeout_ms`.
    fn run<'a>(
        &'a self,
        voter: &'a str,
        operations: &'a [Operation],
        timeout_ms: u32,
    ) -> BoxFuture<'a, Result<BatchReply, CallError>>;

    /// The way for a driver's batches. Without one, the driver uses [`run`](Self::run).
    fn batches(self: Arc<Self>) -> Option<Box<dyn Batches>> {
        None
    }

    /// Sends a request to join a set, or to report the endpoint's state. Each call to the server ends within
    /// `timeout_ms`.
    fn join<'a>(
        &'a self,
        request: &'a JoinRequest,
        timeout_ms: u32,
    ) -> BoxFuture<'a, Result<JoinReply, CallError>>;

    /// The reply to a look that went out with the login of the endpoint's first connection, if the server had a set. It can be
    /// taken once. It was [asked earlier](JoinReply::early_ns), so it may not show what anybody has done since.
    fn take_first_look(&self) -> Option<JoinReply> {
        None
    }

    /// Starts or stops to dial because the endpoint is silent. One side may not know that the other has closed the
    /// connection.
    fn handle_silence(&self, _: Silence) {}

    /// Closes the connections for good. Later calls fail.
    fn close(&self) {}

    /// Receives the notifications for a client's waiters, over this connection and its successors, until the
    /// receiver is dropped.
    fn listen(&self, client: ClientId) -> mpsc::Receiver<Notification>;

    /// The record of each name, to show to people. At most [`NAMES_LEN_MAX`] names.
    fn show<'a>(
        &'a self,
        names: &'a [LeaseName],
        timeout_ms: u32,
    ) -> BoxFuture<'a, Result<Vec<LockRecord>, CallError>>;

    /// Writes a text that expires. Exclusion never depends on it. A revocation or a job's mark outlasts an eviction.
    fn write(
        &self,
        key: String,
        text: String,
        ttl_ms: u64,
        timeout_ms: u32,
    ) -> BoxFuture<'_, Result<(), CallError>>;

    /// Reads a text written by [`write`](Self::write), unless it has expired.
    fn read(&self, key: String, timeout_ms: u32) -> BoxFuture<'_, Result<Option<String>, CallError>>;

    /// The reply to `INFO memory persistence`. `None` if there is none, as for endpoints in memory.
    fn storage_info(&self, _timeout_ms: u32) -> BoxFuture<'_, Option<String>> {
        Box::pin(async { None })
    }

    /// Starts to connect to the members of each listed set, in this endpoint's cluster. Empty outside a cluster. They take the
    /// keys of this endpoint's space, and store them in their own. Must be called on the runtime for connections.
    fn connect_listed(&self, _list: &SetList) -> Vec<Vec<Arc<dyn AdminEndpoint>>> {
        Vec::new()
    }

    /// Authenticates open connections again. `Err` is the reason for a failure; the connections then keep
    /// their old user.
    fn reauthenticate(&self) -> BoxFuture<'_, Result<(), Arc<str>>>;
}

/// A driver's batches to one endpoint. A future for each would add 8 % to the client's work for a grant.
pub(crate) trait Batches: Send {
    /// Queues a batch. It goes over the connection with its epoch or not at all: the next one may lead to another server.
    fn send(&mut self, batch: Batch);

    /// Writes the queued batches, in order.
    fn flush(&mut self);

    /// A batch that has ended, and its result. If there is none, the next one wakes this task.
    fn poll_answer(&mut self, context: &mut Context<'_>) -> Option<(Batch, Result<BatchReply, CallError>)>;
}

/// A call of the engine that runs operations.
pub(crate) struct Batch {
    pub(crate) id: CallId,
    pub(crate) asked: Moment,
    /// The connection over which the endpoint was admitted.
    pub(crate) epoch: Option<u64>,
    pub(crate) voter: Arc<str>,
    pub(crate) operations: Vec<Operation>,
    /// It must be the same for all batches of a driver, because only the oldest one is polled.
    pub(crate) timeout_ms: u32,
}

/// How `redis-cli` reaches the server with this label, after these options.
pub(crate) fn redis_cli(options: &str, label: &str) -> RedisCli {
    let address = match label.rsplit_once(':').filter(|_| !label.starts_with('/')) {
        Some((host, port)) => format!("-h {} -p {port}", host.trim_matches(['[', ']'])),
        None => format!("-s {}", quoted(label)),
    };
    RedisCli(format!("{options} {address}").into())
}

/// A field of a reply to `INFO`.
pub(crate) fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// The `maxmemory-policy` in a reply to `INFO`, if the server may evict keys.
pub(crate) fn eviction_policy(info: &str) -> Option<&str> {
    let has_limit = field(info, "maxmemory")? != "0";
    field(info, "maxmemory_policy").filter(|policy| has_limit && *policy != "noeviction")
}
