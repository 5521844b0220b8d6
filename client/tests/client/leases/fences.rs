//! Tests that tokens grow from holder to holder, whichever tokens the endpoints drew before.

use std::time::Duration;

use leasehold::FencingToken;
use leasehold_test_servers::Server;

use crate::common;

/// The number of servers on which the lock has exactly this token.
fn holding(servers: &[Server], name: &str, fence: FencingToken) -> usize {
    let ends = format!(":{fence}");
    let value =
        |server: &&Server| common::lock_value(server, name).is_some_and(|value| value.ends_with(&ends));
    servers.iter().filter(value).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_grow_from_holder_to_holder_across_clients() {
    let servers = common::servers().await;
    let clients =
        [common::client(&servers).await, common::client(&servers).await, common::client(&servers).await];
    let mut last = FencingToken::new(0);
    for turn in 0..60 {
        let lease = clients[turn % 3].lease("job").acquire().await.unwrap();
        assert!(lease.fencing_token() > last, "{} after {last}", lease.fencing_token());
        last = lease.fencing_token();
        lease.release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_grow_in_the_order_of_the_grants_of_rivals() {
    let servers = common::servers().await;
    let grants = std::sync::Arc::new(std::sync::Mutex::new(Vec::new()));
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..4 {
        let (client, grants) = (common::client(&servers).await, std::sync::Arc::clone(&grants));
        tasks.spawn(async move {
            for _ in 0..10 {
                let lease = client.lease("job").wait(Duration::from_secs(30)).acquire().await.unwrap();
                grants.lock().unwrap().push(lease.fencing_token());
                lease.release().await.unwrap();
            }
        });
    }
    while let Some(done) = tasks.join_next().await {
        done.unwrap();
    }
    let grants = grants.lock().unwrap();
    assert_eq!(grants.len(), 40);
    assert!(grants.is_sorted_by(|earlier, later| earlier < later), "{grants:?}");
}

/// Endpoints with different token counters draw different tokens, so the voters must be raised to the same
/// one.
#[tokio::test(flavor = "multi_thread")]
async fn a_majority_holds_exactly_the_token_that_is_handed_out() {
    let (servers, one, other) = common::rivals().await;
    // Tokens 1,000 s ahead of any clock, different on each server.
    let far = 1_000_000_000 + one.lease("probe").acquire().await.unwrap().fencing_token().get();
    let mut last = FencingToken::new(0);
    for turn in 0..30 {
        for (index, server) in servers.servers().iter().enumerate() {
            let token = far + 1_000 * turn + 100 * ((turn + index as u64) % 3);
            if last.get() < token {
                common::draw_until(server, "job", token);
            }
        }
        let client = if turn % 2 == 0 { &one } else { &other };
        let lease = client.lease("job").acquire().await.unwrap();
        assert!(lease.fencing_token() > last, "{} after {last}", lease.fencing_token());
        assert!(holding(servers.servers(), "job", lease.fencing_token()) >= 2, "turn {turn}");
        last = lease.fencing_token();
        lease.release().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_about_the_time_in_microseconds() {
    let (_servers, client) = common::connected().await;
    let before = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_micros();
    let lease = client.lease("job").acquire().await.unwrap();
    let fence = u128::from(lease.fencing_token().get());
    assert!((before..before + 60_000_000).contains(&fence), "{fence}, at {before}");
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_grow_on_while_endpoints_come_and_go_with_their_data() {
    let mut servers = common::lasting_servers().await;
    let client = common::client(&servers).await;
    let mut last = FencingToken::new(0);
    for turn in 0..3 {
        servers.servers()[turn].pause().unwrap();
        for _ in 0..5 {
            let lease = client.lease("job").acquire().await.unwrap();
            assert!(lease.fencing_token() > last, "{} after {last}", lease.fencing_token());
            last = lease.fencing_token();
            lease.release().await.unwrap();
        }
        servers.server(turn).resume().unwrap();
    }
}
