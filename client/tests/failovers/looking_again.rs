//! Tests servers that answer, but serve no writes for now. The client keeps looking for the primary.

use leasehold::{EndpointState, admin};
use leasehold_test_servers::{Proxy, Server};

use crate::common;
use crate::support::{self, PATIENCE, await_state, builder, command, replica_of, start_cluster};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_client_starts_although_its_address_lags_behind_a_failover() {
    let primary = Server::start(support::options()).unwrap();
    let replica = replica_of(&primary);
    let address = Proxy::start(primary.port()).unwrap();
    admin::declare_new(builder([address.url()]).failovers(true)).await.unwrap();

    address.set_target(replica.port());
    let client = builder([address.url()]).connect_lazy().unwrap();
    let catch_up = async {
        common::eventually("it finds the replica", || common::refused_for(&client, 0, "it is a replica"))
            .await;
        address.set_target(primary.port());
    };
    tokio::join!(client.connected(PATIENCE), catch_up).0.unwrap();
    client.lease("job").acquire().await.unwrap().release().await.unwrap();
}

/// With `min-replicas-to-write`, this is a primary that is cut off. It never becomes a replica.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_client_follows_its_address_away_from_a_primary_that_has_lost_its_replicas() {
    let old = Server::start(support::options()).unwrap();
    let new = replica_of(&old);
    let address = Proxy::start(old.port()).unwrap();
    admin::declare_new(builder([address.url()]).failovers(true)).await.unwrap();
    let client = common::connect(builder([address.url()])).await;
    common::eventually("the replica has the set", || command(&new, "GET lh:member").contains("started=1"))
        .await;

    command(&old, "CONFIG SET min-replicas-to-write 2");
    command(&new, "REPLICAOF NO ONE");
    address.set_target(new.port());
    client.lease("job").wait(PATIENCE).acquire().await.unwrap().release().await.unwrap();
}

/// Such a node runs functions.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_client_leaves_a_node_that_is_down_and_allows_reads() {
    let cluster = start_cluster(1, false, 0);
    let node = &cluster.nodes()[0];
    let builder = builder([cluster.url()]);
    admin::declare_new(builder.clone()).await.unwrap();
    let client = common::connect(builder).await;
    command(node, "CONFIG SET cluster-allow-reads-when-down yes cluster-require-full-coverage yes");
    command(node, "CLUSTER DELSLOTS 0");
    common::eventually("it is down", || command(node, "CLUSTER INFO").contains("state:fail")).await;

    let last_id: u64 = command(node, "CLIENT ID").parse().unwrap();
    let told = client.lease("job").try_acquire().await.unwrap_err().to_string();
    assert!(told.contains("cluster is down"), "{told}");
    let is_new = |line: &str| {
        let id = line.strip_prefix("id=").and_then(|rest| rest.split(' ').next()?.parse().ok());
        id > Some(last_id) && line.contains("cmd=fcall")
    };
    let has_reconnected = || command(node, "CLIENT LIST").lines().any(is_new);
    common::eventually("it looks for the primary", has_reconnected).await;

    command(node, "CLUSTER ADDSLOTS 0");
    await_state(&client, 0, |state| *state == EndpointState::Ready).await;
    client.lease("job").wait(PATIENCE).acquire().await.unwrap().release().await.unwrap();
}
