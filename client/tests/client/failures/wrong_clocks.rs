//! Tests wrong clocks, on servers with separate clocks.
#![cfg(target_os = "linux")]

use std::time::{Duration, SystemTime};

use leasehold::internal::admin;
use leasehold::{EndpointState, LossReason};
use leasehold_test_servers::{Data, Fault, RedisServers, Server, ServerOptions};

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

/// A server writes its mark of tokens only once in a second, so the last token is larger than any on disk.
#[tokio::test(flavor = "multi_thread")]
async fn tokens_grow_after_all_servers_restart_with_their_data_and_a_clock_that_was_set_back() {
    let mut servers = RedisServers::start_with(Fault::options()).unwrap();
    let builder = common::builder(&servers).max_ttl(TTL_MAX).ttl(TTL_MAX);
    admin::declare_new(builder.clone()).await.unwrap();
    let draw = async || {
        let client = builder.clone().connect().await.unwrap();
        let lease = client.lease("job").wait(Duration::from_secs(60)).acquire().await.unwrap();
        let token = lease.fencing_token().get();
        lease.release().await.unwrap();
        token
    };
    let mark = |server: &Server| server.ask("GET lh:fence:max").unwrap().parse().unwrap_or(0_u64);
    // The second restart finds a mark that was written while the tokens were ahead of the clocks.
    let mut last = draw().await;
    for _ in 0..2 {
        while servers.servers().iter().any(|server| mark(server) >= last) {
            last = draw().await;
        }
        for index in 0..3 {
            servers.server(index).kill().unwrap();
        }
        for index in 0..3 {
            servers.server(index).step_clock(-AHEAD_MS).unwrap();
            servers.server(index).restart(Data::Keep).unwrap();
        }
        let now_s = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
        let time = servers.servers()[0].ask("TIME").unwrap();
        assert!(time[1..11].parse::<u64>().unwrap() < now_s - 3_000, "the clock is not set back: {time}");
        let next = draw().await;
        assert!(next > last, "{next} after {last}");
        last = next;
    }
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
    for server in servers.servers() {
        common::leave_lock(server, "backup", TTL_MAX);
    }
    report.release().await.unwrap();
    step(-AHEAD_MS);
    let found = admin::diagnose(&common::builder(&servers).max_ttl(TTL_MAX)).await.unwrap();
    for trace in ["last start of job \"report\"", "its tokens are"] {
        let endpoints = found.iter().filter(|one| one.finding.contains(trace));
        assert!(endpoints.count() >= 2, "{trace}: {found:#?}");
    }
    // Neither the dead holder nor the start blocks its name for an hour.
    let is_limited = |server: &Server| {
        server.says("FCALL lh_join 0 lh@0 look", "") && common::lock_left_ms(server, "backup") <= 30_000
    };
    common::eventually("the lock is shortened", || servers.servers().iter().all(is_limited)).await;
    let is_shortened =
        |server: &Server| server.ask("PTTL lh:started:report").unwrap().parse::<i64>().unwrap() <= 5_000;
    assert!(servers.servers().iter().filter(|server| is_shortened(server)).count() >= 2);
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
