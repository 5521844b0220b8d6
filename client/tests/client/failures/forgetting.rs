//! Tests endpoints that lose their data while a client is connected: they must not vote twice.

use std::time::Duration;

use leasehold::{AcquireError, Client};
use leasehold_test_servers::{Proxy, RedisServers, Server};

use crate::common::{self, quarantined, refused_for};

/// Acquires leases until the client knows that the second endpoint is in quarantine. The first request that
/// reaches it reveals this.
async fn meets_the_quarantine(client: &Client, who: usize) {
    for turn in 0..1_000 {
        if quarantined(client, 1) {
            return;
        }
        let lease = client.lease(format!("meet:{who}:{turn}")).acquire().await.unwrap();
        lease.release().await.unwrap();
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("not noticed: {client:?}");
}

/// Checks that the client notices what happened to the second endpoint with its next request. That endpoint
/// stops voting, and the others continue.
async fn is_noticed(client: &Client) {
    let lease = client.lease("held").acquire().await.unwrap();
    meets_the_quarantine(client, 0).await;
    let refused = client.lease("held").try_acquire().await.unwrap_err();
    assert!(matches!(refused, AcquireError::Held { .. }), "{refused}");
    lease.validate().await.unwrap();
    assert_eq!(client.lease("next").acquire().await.unwrap().votes(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn flushed_functions() {
    let (servers, client) = common::connected().await;
    let held = common::held(&client, "long", Duration::from_secs(30)).await;
    common::stop_pages(servers.servers());
    servers.servers()[1].command(&["FUNCTION", "FLUSH"]).unwrap();
    is_noticed(&client).await;
    assert!(held.is_valid());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_that_is_swapped_back() {
    let (servers, client) = common::connected().await;
    let (held, second) =
        (common::held(&client, "long", Duration::from_secs(30)).await, &servers.servers()[1]);
    common::stop_pages(servers.servers());
    second.ask("SWAPDB 0 1").unwrap();
    held.renew().await.unwrap();
    common::eventually("it has written a new record", || second.says("EXISTS lh:member", "1")).await;
    second.ask("SWAPDB 0 1").unwrap();
    is_noticed(&client).await;
    assert!(held.is_valid());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_set_replaced_by_replication() {
    let (servers, client) = common::connected().await;
    let [_, second, _] = servers.servers();
    common::stop_pages(servers.servers());
    let other = common::lone_server();
    replicate(&other, second).await;
    second.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
    is_noticed(&client).await;
}

/// Makes a server a replica of another one, and waits until it has the data.
async fn replicate(from: &Server, to: &Server) {
    from.command(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]).unwrap();
    from.command(&["SET", "mark", "of the master"]).unwrap();
    to.command(&["REPLICAOF", "127.0.0.1", &from.port().to_string()]).unwrap();
    // Commands fail while the server is receiving the data.
    let has_it = || to.command(&["GET", "mark"]).is_ok_and(|mark| mark.text() == Some("of the master"));
    common::eventually("the replica has the master's data", has_it).await;
    let online = || from.command(&["INFO", "replication"]).unwrap().to_string().contains("state=online");
    common::eventually("the master knows", online).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failover_to_a_replica() {
    let mut servers = common::servers().await;
    let [first, _, third] = servers.urls();
    let way = Proxy::start(servers.servers()[1].port()).unwrap();
    let client = common::connect(common::builder(&servers).endpoints([first, way.url(), third])).await;
    let held = client.lease("long").ttl(Duration::from_secs(30)).acquire().await.unwrap();
    common::eventually("all three hold it", || {
        servers.servers().iter().all(|server| common::lock_value(server, "long").is_some())
    })
    .await;

    common::stop_pages(servers.servers());
    let replica = common::lone_server();
    replicate(&servers.servers()[1], &replica).await;
    servers.server(1).kill().unwrap();
    replica.command(&["REPLICAOF", "NO", "ONE"]).unwrap();
    way.set_target(replica.port());
    common::eventually("the new master is quarantined", || quarantined(&client, 1)).await;
    // The replica has a copy of all data, but cannot know which votes were given since.
    assert!(replica.command(&["GET", "lh:member"]).unwrap().text().is_some());
    assert!(held.is_valid());
    assert_eq!(client.lease("next").acquire().await.unwrap().votes(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_with_replicas_is_not_admitted() {
    let servers = common::servers().await;
    let replica = common::lone_server();
    replicate(&servers.servers()[1], &replica).await;
    let client = common::client_of(&servers, 2).await;
    common::eventually("it is refused", || refused_for(&client, 1, "it has a replica")).await;
    drop(replica);
    common::ready(&client, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_admit_at_once_write_one_record_and_one_quarantine() {
    let servers = common::servers().await;
    let mut clients = Vec::new();
    for _ in 0..6 {
        clients.push(common::client(&servers).await);
    }
    let member = |server: &Server| server.command(&["GET", "lh:member"]).unwrap().text().map(str::to_owned);
    let before = member(&servers.servers()[1]);
    common::stop_pages(servers.servers());
    servers.servers()[1].command(&["FUNCTION", "FLUSH"]).unwrap();
    // All clients find the library missing, in any order of their requests.
    let mut tasks = tokio::task::JoinSet::new();
    for (number, client) in clients.iter().cloned().enumerate() {
        tasks.spawn(async move { meets_the_quarantine(&client, number).await });
    }
    tasks.join_all().await;
    let after = member(&servers.servers()[1]);
    assert_ne!(after, before, "it has a new witness");
    // Clients that connect later do not restart the quarantine.
    let late = common::client_of(&servers, 2).await;
    common::eventually("it is a member", || quarantined(&late, 1)).await;
    assert_eq!(member(&servers.servers()[1]), after, "one record, whoever comes");
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_meet_a_new_set_at_once_agree_on_it() {
    let servers = RedisServers::start().unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..6 {
        tasks.spawn(common::builder(&servers).auto_create(true).connect());
    }
    let clients: Vec<Client> = tasks.join_all().await.into_iter().map(Result::unwrap).collect();
    let all = |index: usize| clients.iter().all(|client| quarantined(client, index));
    common::eventually("all have admitted all of it", || (0..3).all(all)).await;
    for server in servers.servers() {
        server.command(&["FCALL", "lh_new", "0"]).unwrap();
    }
    for (number, client) in clients.iter().enumerate() {
        let lease = client.lease(format!("job:{number}")).acquire().await.unwrap();
        common::eventually("all three vote for it", || {
            servers.servers().iter().all(|server| common::lock_value(server, lease.name()).is_some())
        })
        .await;
    }
}
