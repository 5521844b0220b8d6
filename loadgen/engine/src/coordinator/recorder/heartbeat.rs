//! Asks the servers during a run whether they still answer. Most locks do not tell.
//!
//! The questions bypass the fault proxies: a broken link is no outage of a server.

use std::cell::RefCell;
use std::time::Duration;

use fred::clients::Client;
use fred::error::ErrorKind;
use fred::interfaces::ClientLike;
use futures::future::join_all;
use loadgen_record::Outage;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::RunRecorder;
use crate::plan::Plan;
use crate::servers::{Backend, connection, host_and_port, is_looked_up, without_password};
use crate::system::clock::now_ns;

/// The pause between two pings on a connection to Redis.
const PING_EVERY: Duration = Duration::from_millis(100);
/// The pause between two connections to another server. PostgreSQL starts a process for each.
const KNOCK_EVERY: Duration = Duration::from_millis(500);
/// A server that takes longer counts as not answering.
const PATIENCE: Duration = Duration::from_millis(500);
/// PostgreSQL's `SSLRequest`, which it answers before any login.
const POSTGRES_GREETING: &[u8] = &[0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];
const ETCD_GREETING: &[u8] = b"GET /version HTTP/1.0\r\n\r\n";

/// Records the outages of the servers that the plan's lock uses, until this is dropped.
pub(crate) async fn watch_servers(plan: &Plan, recorder: &RefCell<RunRecorder>) {
    let used = recorder.borrow().outages.len();
    let watches = plan.endpoints.iter().take(used).enumerate();
    // Only a client of the cluster or the Sentinel knows which server is meant.
    let watches = watches.filter(|(_, url)| !is_looked_up(url)).map(|(endpoint, url)| async move {
        let mut client = None;
        loop {
            let asked_ns = now_ns();
            let (answer, pause) = match plan.lock.backend {
                Backend::Redis => (ping(url, &mut client).await, PING_EVERY),
                Backend::Postgres => (knock(url, POSTGRES_GREETING).await, KNOCK_EVERY),
                Backend::Etcd => (knock(url, ETCD_GREETING).await, KNOCK_EVERY),
            };
            // A late answer ends an outage when it comes, and a missing one begins it when it was asked for.
            let at_ns = if answer.is_ok() { now_ns() } else { asked_ns };
            recorder.borrow_mut().answered(endpoint, answer, at_ns);
            sleep(pause).await;
        }
    });
    join_all(watches).await;
}

/// Ends a connection when it is dropped. Otherwise, it would reconnect for as long as the command runs.
struct Connection(Client);

impl Drop for Connection {
    fn drop(&mut self) {
        let client = self.0.clone();
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { client.quit().await });
        }
    }
}

/// Pings a Redis server on a connection that is kept.
async fn ping(url: &str, kept: &mut Option<Connection>) -> Result<(), String> {
    let Connection(client) = match kept {
        Some(connection) => connection,
        None => {
            let prefix = format!("{}: ", without_password(url));
            let connected = connection::connect(url).await;
            kept.insert(Connection(
                connected.map_err(|error| error.0.trim_start_matches(&prefix).to_owned())?,
            ))
        }
    };
    let Err(error) = connection::within(client, PATIENCE).ping::<()>(None).await else { return Ok(()) };
    match error.kind() {
        ErrorKind::Timeout if client.is_connected() => Err(no_reply()),
        ErrorKind::Timeout | ErrorKind::IO | ErrorKind::Canceled | ErrorKind::Routing => {
            Err(Outage::BROKEN.to_owned())
        }
        _ if error.details().starts_with("LOADING") => Err("it was loading its data".to_owned()),
        // A refusal is an answer: this user may lack the right to ping.
        _ => Ok(()),
    }
}

/// Opens a connection, sends a greeting, and waits for the first byte of any reply.
async fn knock(url: &str, greeting: &[u8]) -> Result<(), String> {
    // A server without a TCP address cannot be asked.
    let Ok(address) = host_and_port(url) else { return Ok(()) };
    let exchange = async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(greeting).await?;
        stream.read_u8().await
    };
    timeout(PATIENCE, exchange).await.map_err(|_| no_reply())?.map(drop).map_err(|error| error.to_string())
}

fn no_reply() -> String {
    format!("no reply within {} ms", PATIENCE.as_millis())
}
