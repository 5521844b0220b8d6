//! Tests that a short lease costs a majority of the servers only.

use leasehold_test_servers::Server;

use crate::common;

/// The number of function calls that a server has served.
fn calls(server: &Server) -> u32 {
    let stats = server.command(&["INFO", "commandstats"]).unwrap().text().unwrap().to_owned();
    let fcall = stats.lines().find_map(|line| line.strip_prefix("cmdstat_fcall:calls=")).unwrap();
    fcall.split(',').next().unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_lease_asks_two_of_three_servers_and_each_server_in_turn() {
    const LEASES: u32 = 300;
    let (servers, client) = common::connected().await;
    let before: Vec<u32> = servers.servers().iter().map(calls).collect();
    for number in 0..LEASES {
        client.lease(format!("order-{number}")).acquire().await.unwrap().release().await.unwrap();
    }
    let calls = servers.servers().iter().zip(before).map(|(server, before)| calls(server) - before);
    let calls: Vec<u32> = calls.collect();
    // An acquisition and a release on two servers each, and a few more after late replies.
    assert!(calls.iter().sum::<u32>() < 5 * LEASES, "{calls:?}");
    assert!(calls.iter().all(|&calls| calls > LEASES / 2), "{calls:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_is_held_for_a_while_gets_its_lock_on_every_server() {
    let (servers, client) = common::connected().await;
    let lease = client.lease("report").acquire().await.unwrap();
    let is_everywhere = || common::is_locked_everywhere(&servers, "report");
    common::eventually("its lock is on every server", is_everywhere).await;
    lease.release().await.unwrap();
    common::eventually("and on none after its release", || common::no_locks(servers.servers())).await;
}
