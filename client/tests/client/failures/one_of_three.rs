//! Tests every way in which one of three endpoints can fail. New leases are granted at once, no held lease is
//! lost, and the client explains the problem.

use std::time::Duration;

use leasehold::{EndpointState, Lease};
use leasehold_test_servers::{Data, Delay, Fault, LinkFault};

use super::fixture::{Fixture, GONE, STRUCK, TTL};
use crate::common;

fn is_quarantined(state: &EndpointState) -> bool {
    matches!(state, EndpointState::Quarantined { .. })
}

async fn becomes(fixture: &Fixture, what: &str, is: impl Fn(&EndpointState) -> bool) {
    common::eventually(&format!("{what}: {:?}", fixture.client), || is(&fixture.state())).await;
}

/// Checks that the endpoint has caught up, long before its quarantine would have ended.
async fn stands_in_for_another(fixture: &mut Fixture) {
    becomes(fixture, "it has caught up", |state| *state == EndpointState::Ready).await;
    fixture.servers.server(2).kill().unwrap();
    fixture.goes_on().await;
}

/// Waits until the endpoint is ready again, and all held leases have their lock on it.
async fn votes_again(fixture: &mut Fixture) {
    becomes(fixture, "it is ready again", |state| *state == EndpointState::Ready).await;
    let whole = |lease: &Lease| lease.votes() == 3;
    for turn in 0.. {
        if fixture.held.iter().all(whole) {
            return;
        }
        assert!(turn < 2_000, "not all three hold {:?}", fixture.held);
        fixture.cycle().await;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn killed() {
    let mut fixture = Fixture::struck_by(&Fault::Killed).await;
    fixture.goes_on().await;
    assert!(matches!(fixture.state(), EndpointState::Unreachable { .. }), "{:?}", fixture.client);
    fixture.servers.server(STRUCK).restart(Data::Keep).unwrap();
    becomes(&fixture, "it is admitted again", |state| *state == EndpointState::Ready).await;
    fixture.servers.server(STRUCK).kill().unwrap();
    becomes(&fixture, "it is missed", |state| matches!(state, EndpointState::Unreachable { .. })).await;
    fixture.says(&GONE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hung() {
    let mut fixture = Fixture::struck_by(&Fault::Hung).await;
    fixture.goes_on().await;
    becomes(&fixture, "it is slow", |state| state.to_string().starts_with("slow: no answer in time")).await;
    assert!(matches!(fixture.state(), EndpointState::Unreachable { .. }));
    assert!(!fixture.state().to_string().contains("restart"), "{}", fixture.state());
    becomes(&fixture, "it stays silent", |state| {
        state.to_string().starts_with("unreachable: no answer in time; restart")
    })
    .await;
    fixture.server().resume().unwrap();
    votes_again(&mut fixture).await;
    fixture.strike(&Fault::Hung);
    fixture.says(&["no answer"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_and_resumed_in_the_middle_of_batches() {
    let mut fixture = Fixture::new().await;
    for turn in 0..20 {
        fixture.server().pause().unwrap();
        for _ in 0..3 {
            fixture.cycle().await;
        }
        // Some pauses are longer than the requests' timeout. The server then runs those requests late, and
        // the client releases their locks.
        if turn % 5 == 4 {
            tokio::time::sleep(TTL / 2).await;
        }
        fixture.server().resume().unwrap();
        fixture.cycle().await;
    }
    fixture.goes_on().await;
    votes_again(&mut fixture).await;
    fixture.held.clear();
    common::eventually("no lock is left anywhere", || common::no_locks(fixture.servers.servers())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_empty() {
    let mut fixture = Fixture::struck_by(&Fault::RestartedEmpty).await;
    fixture.goes_on().await;
    stands_in_for_another(&mut fixture).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_from_an_old_append_only_file() {
    let mut fixture = Fixture::new().await;
    for _ in 0..20 {
        fixture.cycle().await;
    }
    let late = fixture.client.lease("late").acquire().await.unwrap();
    common::eventually("it has voted", || common::lock_value(fixture.server(), "late").is_some()).await;
    fixture.strike(&Fault::RestartedFromOldData);
    fixture.goes_on().await;
    assert!(late.is_valid());
    stands_in_for_another(&mut fixture).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn its_keys_flushed() {
    let mut fixture = Fixture::struck_by(&Fault::Flushed).await;
    fixture.goes_on().await;
    fixture.servers.server(2).kill().unwrap();
    fixture.goes_on().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn its_functions_flushed() {
    let mut fixture = Fixture::struck_by(&Fault::FunctionsFlushed).await;
    fixture.goes_on().await;
    stands_in_for_another(&mut fixture).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_by_300_ms() {
    let slow = LinkFault::Latency(Delay::Constant(Duration::from_millis(150)));
    let mut fixture = Fixture::struck_by(&Fault::Link(slow)).await;
    fixture.goes_on().await;
    assert_eq!(fixture.state(), EndpointState::Ready, "slow, but there");
    fixture.way.end_all();
    votes_again(&mut fixture).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn half_open() {
    // A connection is given up after twice this time.
    let mut fixture = Fixture::with(|builder| builder.connect_timeout(Duration::from_secs(2))).await;
    fixture.strike(&Fault::Link(LinkFault::HalfOpen));
    fixture.goes_on().await;
    // The client gives up the dead connection by itself, and opens another one.
    votes_again(&mut fixture).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn refusing_connections_from_the_start() {
    let mut fixture = Fixture::struck_by(&Fault::Killed).await;
    let urls = fixture.servers.urls();
    fixture.client = common::client_of(&fixture.servers, 2).await;
    for _ in 0..20 {
        fixture.cycle().await;
    }
    let state = fixture.state();
    assert!(state.to_string().contains("refused"), "{urls:?}: {state}");
    fixture.servers.server(STRUCK).restart(Data::Discard).unwrap();
    becomes(&fixture, "it is admitted once it is there", |state| *state == EndpointState::Ready).await;
    fixture.nothing_is_lost();
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_password() {
    let mut fixture = Fixture::struck_by(&Fault::WrongPassword).await;
    fixture.goes_on().await;
    assert!(fixture.state().to_string().contains("NOAUTH"), "{:?}", fixture.client);
    fixture.says(&["NOAUTH"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn out_of_memory() {
    let mut fixture = Fixture::struck_by(&Fault::OutOfMemory).await;
    fixture.goes_on().await;
    fixture.server().command(&["CONFIG", "SET", "maxmemory", "0"]).unwrap();
    votes_again(&mut fixture).await;
    fixture.strike(&Fault::OutOfMemory);
    fixture.says(&["OOM"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only() {
    let mut fixture = Fixture::struck_by(&Fault::ReadOnly).await;
    fixture.goes_on().await;
    assert!(fixture.state().to_string().contains("replica"), "{:?}", fixture.client);
    fixture.server().command(&["REPLICAOF", "NO", "ONE"]).unwrap();
    // The server cannot tell what it has missed as a replica, so it waits for the longest TTL of any set.
    fixture.client.wait_until_all_vote(Duration::from_secs(60)).await.unwrap();
    votes_again(&mut fixture).await;
    fixture.strike(&Fault::ReadOnly);
    fixture.says(&["replica"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_in_a_foreign_script() {
    let mut fixture = Fixture::struck_by(&Fault::Busy).await;
    fixture.goes_on().await;
    assert!(fixture.state().to_string().contains("BUSY"), "{:?}", fixture.client);
    fixture.server().command(&["SCRIPT", "KILL"]).unwrap();
    votes_again(&mut fixture).await;
    fixture.strike(&Fault::Busy);
    fixture.says(&["BUSY"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn loading() {
    let mut fixture = Fixture::struck_by(&Fault::Loading).await;
    fixture.goes_on().await;
    assert!(fixture.state().to_string().contains("LOADING"), "{:?}", fixture.client);
    fixture.says(&["LOADING"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn its_clock_ten_per_cent_fast() {
    let mut fixture = Fixture::struck_by(&Fault::ClockFast).await;
    let seen = std::time::Instant::now();
    while !is_quarantined(&fixture.state()) {
        assert!(seen.elapsed() < Duration::from_secs(30), "its clock is not seen: {:?}", fixture.client);
        fixture.cycle().await;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    fixture.goes_on().await;
    fixture.says(&["in quarantine"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn its_clock_ahead_by_an_hour() {
    let mut fixture = Fixture::struck_by(&Fault::ClockJumped).await;
    fixture.goes_on().await;
    assert!(fixture.state().to_string().contains("its clock"), "{:?}", fixture.client);
    fixture.says(&["its clock"]).await;
}
