//! Tests addresses that lead to another cluster, as when a removed node's address is used again. A proxy is such an address.

use leasehold::{Client, EndpointState, admin};
use leasehold_test_servers::{Proxy, RedisCluster, Server};

use crate::common;
use crate::support::{PATIENCE, await_state, builder, command, is_untouched, start_cluster};

fn url(addresses: &[Proxy]) -> String {
    let nodes: Vec<String> =
        addresses[1..].iter().map(|node| format!("node=127.0.0.1:{}", node.port())).collect();
    format!("redis-cluster://127.0.0.1:{}?{}", addresses[0].port(), nodes.join("&"))
}

fn address_of(node: &Server) -> Proxy {
    Proxy::start(node.port()).unwrap()
}

fn reuse(address: &Proxy, cluster: &RedisCluster) {
    address.set_target(cluster.nodes()[0].port());
    address.close_connections();
}

/// Ends the connections of all clients.
fn disconnect(node: &Server) {
    command(node, "CLIENT KILL TYPE normal");
}

fn is_foreign(state: &EndpointState) -> bool {
    state.to_string().contains("it belongs to another cluster")
}

async fn is_granted_in(client: &Client, cluster: &RedisCluster) -> bool {
    let lease = client.lease("job").wait(PATIENCE).acquire().await.unwrap();
    let is_there = cluster.nodes().iter().flat_map(common::locks).any(|lock| lock.ends_with(":lock:job"));
    drop(lease.release().await);
    is_there
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_client_neither_asks_nor_uses_a_node_of_another_cluster() {
    let (own, other) = (start_cluster(3, false, 0), start_cluster(1, false, 0));
    let announced = address_of(&own.nodes()[2]);
    command(&own.nodes()[2], &format!("CONFIG SET cluster-announce-port {}", announced.port()));
    let knows = |node: &Server| command(node, "CLUSTER SLOTS").contains(&announced.port().to_string());
    common::eventually("all nodes know the address", || own.nodes().iter().all(knows)).await;
    admin::declare_new(builder([own.url()])).await.unwrap();
    let client = common::connect(builder([own.url()])).await;

    reuse(&announced, &other);
    await_state(&client, 2, is_foreign).await;
    // Each search begins with another node.
    for _ in 0..4 {
        disconnect(&own.nodes()[1]);
        assert!(is_granted_in(&client, &own).await);
    }
    assert!(is_untouched(&other.nodes()[0]));

    announced.set_target(own.nodes()[2].port());
    await_state(&client, 2, |state| *state == EndpointState::Ready).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_minority_of_the_urls_nodes_does_not_decide_which_cluster_it_is() {
    let (mut own, other) = (start_cluster(1, false, 0), start_cluster(1, false, 0));
    let addresses = [(); 3].map(|()| address_of(&own.nodes()[0]));
    reuse(&addresses[0], &other);
    admin::declare_new(builder([url(&addresses)])).await.unwrap();
    let client = common::connect(builder([url(&addresses)])).await;
    assert!(is_granted_in(&client, &own).await);

    let told = common::refused(builder([url(&addresses[..2])])).await.to_string();
    assert!(told.contains("different clusters") && told.contains(&addresses[0].port().to_string()), "{told}");

    // The running client reaches nothing but the address that was used again.
    let [_reused, second, third] = addresses;
    drop((second, third));
    own.nodes_mut()[0].kill().unwrap();
    await_state(&client, 0, is_foreign).await;
    assert!(is_untouched(&other.nodes()[0]));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn all_members_follow_the_url_to_a_cluster_that_has_replaced_theirs() {
    for is_old_running in [false, true] {
        let (mut old, new) = (start_cluster(1, false, 0), start_cluster(1, false, 0));
        let name = [address_of(&old.nodes()[0])];
        for cluster in [&old, &new] {
            admin::declare_new(builder([cluster.url()])).await.unwrap();
        }
        let client = common::connect(builder([url(&name)])).await;
        assert!(is_granted_in(&client, &old).await);

        reuse(&name[0], &new);
        if is_old_running {
            disconnect(&old.nodes()[0]);
        } else {
            old.nodes_mut()[0].kill().unwrap();
        }
        let members = || command(&new.nodes()[0], "CLIENT LIST").matches("cmd=fcall").count();
        common::eventually("all three members have moved", || members() == 3).await;
        assert!(is_granted_in(&client, &new).await);
    }
}
