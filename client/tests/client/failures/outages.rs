//! Tests an endpoint that is down for a long time: it costs little, and votes soon after it returns.

use std::time::{Duration, Instant};

use leasehold::EndpointState;
use leasehold_test_servers::{LinkDirection, LinkFault, Proxy};

use crate::common;

/// After this time, a client no longer assumes that the server is restarting.
const LONG: Duration = Duration::from_secs(61);
/// How long to count the attempts.
const COUNTED: Duration = Duration::from_secs(10);
const BACK_MAX: Duration = Duration::from_secs(5);

/// Resets connections to one server for this time, and then the first new ones too.
async fn comes_back_after(outage: Duration, attempts_max: u64) {
    let servers = common::servers().await;
    let way = Proxy::start(servers.servers()[0].port()).unwrap();
    let [_, second, third] = servers.urls();
    let client = common::connect(common::builder(&servers).endpoints([way.url(), second, third])).await;
    // The client listens for notifications, which must not cause additional attempts.
    let lease = client.lease("job").acquire().await.unwrap();
    let waiting = tokio::spawn(client.lease("job").wait(Duration::MAX).acquire());
    let state = || client.endpoints()[0].state.clone();

    let fault = way.begin(LinkDirection::Both, LinkFault::Reset);
    let is_missed = || matches!(state(), EndpointState::Unreachable { .. });
    common::eventually("it is missed", is_missed).await;
    tokio::time::sleep(outage).await;
    assert!(is_missed(), "{client:?}");
    let before = way.accepted();
    tokio::time::sleep(COUNTED).await;
    let attempts = way.accepted() - before;
    println!("{attempts} attempts in {COUNTED:?}, after {outage:?}");
    assert!((1..=attempts_max).contains(&attempts), "{attempts} attempts in {COUNTED:?}");

    way.end(fault);
    let (ended, begun) = (Instant::now(), way.accepted());
    common::eventually("it is tried", || way.accepted() > begun).await;
    way.close_connections();
    // The state may be older than the broken connection, so check for a lock on the server.
    for number in 0.. {
        let name = format!("voted:{number}");
        let _lease = client.lease(&name).try_acquire().await.unwrap();
        tokio::time::sleep(Duration::from_millis(50)).await;
        if common::lock_value(&servers.servers()[0], &name).is_some() {
            break;
        }
        assert!(ended.elapsed() < BACK_MAX, "no vote after {:?}", ended.elapsed());
    }
    println!("it votes after {:?}", ended.elapsed());
    lease.release().await.unwrap();
    common::soon("the hand-over", waiting).await.unwrap().unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_one() {
    comes_back_after(Duration::from_secs(1), 100).await;
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "long: make long"]
    async fn one_of_more_than_a_minute() {
        comes_back_after(LONG, 10).await;
    }
}
