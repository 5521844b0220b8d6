//! Tests that a waiter far from the front asks seldom, and still gets the name when those ahead cannot wake it.

use std::net::TcpStream;
use std::time::Duration;

use leasehold::{AcquireError, Client, Lease};
use leasehold_proto::ClientId;
use leasehold_test_servers::{RedisServers, Server};
use tokio::task::JoinHandle;

use super::waiting::{everywhere, listen_idly, listener};
use crate::{common, library};

const TTL: Duration = Duration::from_secs(2);
/// Those ahead keep their places for a quarter of this, which is longer than a test waits for anything else.
const AHEAD_TTL_MS: u32 = 30_000;

/// A held name, two paused waiters at the front, and a far waiter.
struct Backlog {
    servers: RedisServers,
    held: Lease,
    ahead: Vec<TcpStream>,
    waiting: JoinHandle<Result<Lease, AcquireError>>,
}

impl Backlog {
    async fn start() -> Self {
        let (servers, holder) = common::connected().await;
        let (waiter, _) = listener(&servers).await;
        let backlog = Self::behind(servers, &holder, &waiter).await;
        common::eventually("it only keeps its place", || backlog.keeping() >= 2).await;
        backlog
    }

    async fn behind(servers: RedisServers, holder: &Client, waiter: &Client) -> Self {
        let held = everywhere(holder, "job").await;
        let mut ahead = Vec::new();
        for server in servers.servers() {
            server.ask("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 10000").unwrap();
            for client in [1, 2].map(ClientId::new) {
                ahead.push(listen_idly(server, client));
                library::wait_once(server, "job", client, AHEAD_TTL_MS);
            }
        }
        let waiting = tokio::spawn(waiter.lease("job").ttl(TTL).wait(Duration::from_secs(60)).acquire());
        Self { servers, held, ahead, waiting }
    }

    /// How many servers were asked to keep a place.
    fn keeping(&self) -> usize {
        self.servers.servers().iter().filter(|server| calls(server, ", k, job, ") > 0).count()
    }

    async fn assert_granted(waiting: JoinHandle<Result<Lease, AcquireError>>) {
        common::soon("the grant", waiting).await.unwrap().unwrap().renew().await.unwrap();
    }
}

/// How many calls contained these words.
fn calls(server: &Server, words: &str) -> usize {
    server.ask("SLOWLOG GET -1").unwrap().to_string().matches(words).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn it_is_reminded_and_served_when_those_ahead_have_died() {
    let Backlog { servers, held, ahead, waiting } = Backlog::start().await;
    drop(ahead);
    let listeners = |server: &Server| server.ask("PUBSUB CHANNELS lh:wake:00000*").unwrap().to_string();
    common::eventually("they are gone", || servers.servers().iter().all(|server| listeners(server) == "[]"))
        .await;
    held.release().await.unwrap();
    Backlog::assert_granted(waiting).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_takes_a_lock_that_ends_without_a_release() {
    let Backlog { servers, held, ahead, waiting } = Backlog::start().await;
    drop(ahead);
    for server in servers.servers() {
        common::take_over(server, "job", Duration::from_millis(1));
    }
    Backlog::assert_granted(waiting).await;
    drop(held);
}

#[tokio::test(flavor = "multi_thread")]
async fn it_joins_again_when_an_upgrade_drops_the_queue() {
    let Backlog { servers, held, ahead: _ahead, waiting } = Backlog::start().await;
    let _next = common::connect(common::builder(&servers).function_library(library::next_version())).await;
    let is_alone = |server: &&Server| library::waiters(server, "job") == 1;
    common::eventually("it is the only waiter", || servers.servers().iter().filter(is_alone).count() >= 2)
        .await;
    held.release().await.unwrap();
    Backlog::assert_granted(waiting).await;
}
