//! Tests wrong clocks, on servers with separate clocks.
#![cfg(target_os = "linux")]

use std::time::{Duration, SystemTime};

use leasehold::internal::admin;
use leasehold::{EndpointState, LossReason};
use leasehold_test_servers::{Data, RedisServers, ServerOptions};

use crate::common;

/// An hour, and half a minute.
const AHEAD_MS: i64 = 3_600_000;
const PAUSE_MS: i64 = 30_000;
const TTL_MAX: Duration = Duration::from_secs(2);

async fn servers() -> RedisServers {
    let options = ServerOptions { own_clock: true, ..ServerOptions::default() };
    let servers = RedisServers::start_with(options).unwrap();
    admin::declare_new(common::builder(&servers).max_ttl(TTL_MAX)).await.unwrap();
    servers
}

/// One endpoint's clock was ahead and has been corrected, and then all data is lost. Tokens must still grow,
/// so that resources accept the new holders.
#[tokio::test(flavor = "multi_thread")]
async fn a_clock_that_is_ahead_gives_no_tokens_from_the_future() {
    let mut servers = servers().await;
    servers.servers()[1].step_clock(AHEAD_MS).unwrap();
    let client = common::builder(&servers).auto_create(true).connect().await.unwrap();
    common::ready(&client, 2).await;
    let told = || client.endpoints()[1].state.to_string().contains("s ahead of the other endpoints' clocks");
    common::eventually("its clock is named", told).await;
    let before = client.lease("job").acquire().await.unwrap().fencing_token().get();
    let now_us = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_micros();
    assert!(u128::from(before) < now_us + 2_000_000, "{before} is from the future: {now_us}");

    servers.servers()[1].step_clock(-AHEAD_MS).unwrap();
    for index in 0..3 {
        servers.server(index).restart(Data::Discard).unwrap();
    }
    let after = client.lease("job").wait(Duration::from_secs(60)).acquire().await.unwrap();
    assert!(after.fencing_token().get() > before);
}

/// A hypervisor has paused the holder's machine and its clock. To the holder, all endpoints' clocks seem to
/// jump.
#[tokio::test(flavor = "multi_thread")]
async fn a_holder_whose_own_clock_stood_still_loses_its_leases_at_the_next_answer() {
    let servers = servers().await;
    let client = common::client(&servers).await;
    let lease = client.lease("job").acquire().await.unwrap();
    lease.validate().await.unwrap();
    for server in servers.servers() {
        server.step_clock(PAUSE_MS).unwrap();
    }
    // The lease's renewals read the clocks.
    let reason = common::soon("the loss", lease.lost()).await;
    assert!([LossReason::ClockSuspect, LossReason::Expired].contains(&reason), "{reason}");
    assert!(!lease.is_valid());
    for server in servers.servers() {
        assert_eq!(
            server.command(&["FCALL", "lh_ready", "0"]).unwrap().text(),
            Some("ready"),
            "nobody accused it"
        );
    }
}

/// The clocks were ahead by an hour. Meanwhile a holder died, and a job started.
#[tokio::test(flavor = "multi_thread")]
async fn doctor_finds_what_a_stepped_clock_left_behind() {
    let servers = servers().await;
    let step = |ms| servers.servers().iter().for_each(|server| server.step_clock(ms).unwrap());
    step(AHEAD_MS);
    let client = common::client(&servers).await;
    let report = client.lease("report").min_interval(Duration::from_secs(5)).acquire().await.unwrap();
    // The mark tells the lifetime, and is written in the background.
    let marked = || servers.servers().iter().filter(|one| one.says("GET lh:started:report", "lifetime="));
    common::eventually("a majority has the start and its mark", || marked().count() >= 2).await;
    let dead = format!("{:032x}:{}", 7, report.fencing_token());
    for server in servers.servers() {
        server.command(&["SET", "lh:lock:backup", &dead, "PX", "2000"]).unwrap();
    }
    report.release().await.unwrap();
    step(-AHEAD_MS);
    let found = admin::diagnose(&common::builder(&servers).max_ttl(TTL_MAX)).await.unwrap();
    for trace in ["lh:lock:backup", "lh:started:report", "its tokens are"] {
        let endpoints = found.iter().filter(|one| one.finding.contains(trace));
        assert!(endpoints.count() >= 2, "{trace}: {found:#?}");
    }
}

/// The same, but only one endpoint answers, so nobody can tell whose clock is off.
#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_hears_one_endpoint_does_not_accuse_it() {
    let servers = servers().await;
    let client = common::client(&servers).await;
    drop(client.lease("job").acquire().await.unwrap());
    let [only, second, third] = servers.servers();
    second.pause().unwrap();
    third.pause().unwrap();
    only.step_clock(PAUSE_MS).unwrap();
    // Longer than the client waits for the other endpoints' clocks.
    let refused = client.lease("other").wait(common::REQUEST_TIMEOUT * 3).acquire().await.map(drop);
    refused.unwrap_err();
    assert_eq!(only.command(&["FCALL", "lh_ready", "0"]).unwrap().text(), Some("ready"));
    second.resume().unwrap();
    third.resume().unwrap();
    assert!(!matches!(client.endpoints()[0].state, EndpointState::Quarantined { .. }), "{client:?}");
}
