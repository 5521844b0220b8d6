//! Tests events that make all servers forget a lease, or restore older data. There must never be a second
//! holder while the first one's lease is valid.

use std::time::Duration;

use leasehold::{Client, admin};
use leasehold_test_servers::{Data, Fault, Proxy, RedisServers, ServerOptions};

use crate::common;

/// The set's longest TTL, which each lease uses. Nobody may get a lease sooner than this.
const TTL: Duration = Duration::from_secs(5);

struct Fixture {
    servers: RedisServers,
    clients: [Client; 2],
}

impl Fixture {
    async fn new(options: ServerOptions) -> Self {
        let servers = RedisServers::start_with(options).unwrap();
        let builder = || common::builder(&servers).max_ttl(TTL).auto_create(true);
        admin::declare_new(builder()).await.unwrap();
        let clients = [common::connect(builder()).await, common::connect(builder()).await];
        Self { servers, clients }
    }

    fn command(&self, command: &[&str]) {
        for server in self.servers.servers() {
            server.command(command).unwrap();
        }
    }

    /// One client holds the lease while `befall` happens to all servers. The other client must get the lease
    /// only after the first one has lost it.
    async fn has_one_holder_after(&mut self, befall: impl AsyncFnOnce(&mut RedisServers)) {
        let [one, other] = &self.clients;
        let acquire = |client: &Client| client.lease("job").ttl(TTL).wait(Duration::from_secs(60)).acquire();
        let held = acquire(one).await.unwrap();
        assert!(held.is_valid());
        befall(&mut self.servers).await;
        let next = acquire(other).await.unwrap();
        assert!(!held.is_valid(), "two hold it: {held:?} {next:?}");
        assert!(next.fencing_token() > held.fencing_token());
    }
}

fn command(servers: &RedisServers, command: &[&str]) {
    for server in servers.servers() {
        server.command(command).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn after_databases_were_swapped_and_swapped_back() {
    let mut fixture = Fixture::new(ServerOptions::default()).await;
    fixture.command(&["SWAPDB", "0", "1"]);
    fixture.has_one_holder_after(async |servers| command(servers, &["SWAPDB", "0", "1"])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_old_data_was_restored() {
    let mut fixture = Fixture::new(ServerOptions::default()).await;
    fixture.command(&["COPY", "lh:member", "old", "DB", "1"]);
    fixture.command(&["FLUSHDB"]);
    let restore = async |servers: &mut RedisServers| {
        command(servers, &["FLUSHDB"]);
        command(servers, &["SWAPDB", "0", "1"]);
        command(servers, &["RENAME", "old", "lh:member"]);
    };
    fixture.has_one_holder_after(restore).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_restarts_without_data() {
    let mut fixture = Fixture::new(ServerOptions::default()).await;
    let restart = async |servers: &mut RedisServers| {
        (0..3).for_each(|index| servers.server(index).restart(Data::Discard).unwrap());
    };
    fixture.has_one_holder_after(restart).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_restarts_with_an_older_append_only_file() {
    let mut fixture = Fixture::new(Fault::options()).await;
    let restart = async |servers: &mut RedisServers| {
        for index in 0..3 {
            let way = Proxy::start(servers.servers()[index].port()).unwrap();
            Fault::RestartedFromOldData.inject(servers.server(index), &way).unwrap();
        }
    };
    fixture.has_one_holder_after(restart).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_all_functions_were_flushed() {
    let mut fixture = Fixture::new(ServerOptions::default()).await;
    fixture.has_one_holder_after(async |servers| command(servers, &["FUNCTION", "FLUSH"])).await;
}
