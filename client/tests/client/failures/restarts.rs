//! Tests how long no lease is granted after servers restart.

use std::time::{Duration, Instant};

use leasehold::internal::admin;
use leasehold_proto::JoinRequest;
use leasehold_test_servers::{Data, Fsync, Persistence, RedisServers, Server, ServerOptions, isolated};

use crate::grants::Grants;
use crate::{common, library};

/// The set's longest TTL. The quarantine is 1 % and a second longer.
const TTL_MAX: Duration = Duration::from_secs(6);
const QUARANTINE: Duration = Duration::from_millis(7_060);
/// A margin for starting three processes and connecting to them on a busy machine.
const LATE_MAX: Duration = Duration::from_secs(10);

async fn servers(persistence: Persistence) -> RedisServers {
    let servers =
        RedisServers::start_with(ServerOptions { persistence, ..ServerOptions::default() }).unwrap();
    admin::declare_new(common::builder(&servers).max_ttl(TTL_MAX)).await.unwrap();
    servers
}

/// Waits until the server is ready, like a health check.
async fn until_ready(server: &Server) {
    let port = server.port().to_string();
    let begun = Instant::now();
    loop {
        let check = isolated("redis-cli").args(["-e", "-p", &port, "FCALL", "lh_ready", "0"]).output();
        let output = check.unwrap();
        if output.status.success() {
            return;
        }
        assert!(begun.elapsed() < QUARANTINE + LATE_MAX, "{}", String::from_utf8_lossy(&output.stdout));
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn one_after_the_other(persistence: Persistence) {
    let mut servers = servers(persistence).await;
    let client = common::connect(common::builder(&servers).max_ttl(TTL_MAX)).await;
    let held = client.lease("held").acquire().await.unwrap();
    let grants = Grants::start(&client);
    for index in 0..3 {
        servers.server(index).restart(Data::Keep).unwrap();
        until_ready(&servers.servers()[index]).await;
    }
    let seen = grants.end().await;
    println!("{persistence:?}: {} grants, longest pause {:?}", seen.grants, seen.longest_pause);
    assert!(seen.refusals.is_empty(), "{:?}", seen.refusals);
    held.validate().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_after_the_other_with_their_data_interrupts_nothing() {
    one_after_the_other(Persistence::AppendOnly(Fsync::Never)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_after_the_other_without_their_data_interrupts_nothing() {
    one_after_the_other(Persistence::None).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_at_once_cost_the_sets_longest_ttl_and_a_second() {
    let mut servers = servers(Persistence::AppendOnly(Fsync::Never)).await;
    let client = common::connect(common::builder(&servers).max_ttl(TTL_MAX)).await;
    let _held = client.lease("held").acquire().await.unwrap();
    let begun = Instant::now();
    for index in 0..3 {
        servers.server(index).restart(Data::Keep).unwrap();
    }
    let next = client.lease("next").wait(QUARANTINE + LATE_MAX).acquire().await.unwrap();
    let pause = begun.elapsed();
    println!("longest TTL {TTL_MAX:?}: no lease for {pause:?}");
    assert!(pause > QUARANTINE, "votes may have been forgotten: {pause:?}");
    assert!(pause < QUARANTINE + LATE_MAX, "{pause:?}");
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_lose_their_data_again_keep_waiting_for_the_leases_of_the_lost_set() {
    let mut servers = servers(Persistence::None).await;
    let builder = common::builder(&servers).max_ttl(TTL_MAX).auto_create(true);
    let lost_at = Instant::now();
    for lost in [0..3, 0..1, 1..2] {
        lost.for_each(|index| servers.server(index).restart(Data::Discard).unwrap());
        let _client = builder.clone().connect().await.unwrap();
        let look =
            |server| library::join(server, &JoinRequest::Look).ok().filter(|reply| reply.voter.is_some());
        common::eventually("all have their places", || {
            servers.servers().iter().all(|one| look(one).is_some())
        })
        .await;
        for server in servers.servers() {
            let left =
                Duration::from_millis(look(server).unwrap().quarantine.map_or(0, |found| found.left_ms));
            assert!(lost_at.elapsed() + left > Duration::from_secs(31), "{left:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forgotten_set_does_not_come_back_from_disk() {
    let mut servers = servers(Persistence::None).await;
    servers.servers()[0].command(&["SAVE"]).unwrap();
    admin::Operator::LOG.forget(&common::builder(&servers)).await.unwrap();
    servers.server(0).restart(Data::Keep).unwrap();
    assert_eq!(library::join(&servers.servers()[0], &JoinRequest::Look).unwrap().record, None);
}
