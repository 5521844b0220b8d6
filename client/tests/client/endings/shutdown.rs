//! Tests shutting down a client while work is running under its leases.

use std::sync::mpsc;
use std::time::Duration;

use leasehold::{AcquireError, LossReason, ReleaseError, Renewal, RunOutcome};
use tokio::sync::oneshot;

use crate::common;

const SHORT: Duration = Duration::from_secs(2);
/// Longer than any of these tests.
const LONG: Duration = Duration::from_secs(30);
const DRAIN: Duration = Duration::from_millis(50);

/// Work that blocks its thread under the lease "job" until it is told to end, and another client that wants
/// the lease after the shutdown.
struct Scene {
    servers: leasehold_test_servers::RedisServers,
    rival: leasehold::Client,
    end: mpsc::Sender<()>,
    work: tokio::task::JoinHandle<Result<RunOutcome<()>, AcquireError>>,
}

async fn shut_down_while_work_blocks(ttl: Duration) -> Scene {
    let servers = common::servers().await;
    let (client, rival) = (common::client(&servers).await, common::client(&servers).await);
    let (end, ends) = mpsc::channel();
    let (begins, begun) = oneshot::channel();
    let work = tokio::spawn(client.lease("job").ttl(ttl).run(|_| async move {
        begins.send(()).unwrap();
        ends.recv().unwrap();
    }));
    begun.await.unwrap();
    assert_eq!(client.shutdown(DRAIN).await, ["job"]);
    Scene { servers, rival, end, work }
}

#[tokio::test(flavor = "multi_thread")]
async fn nobody_else_gets_the_lease_of_work_that_cannot_be_stopped_before_it_ends() {
    let Scene { servers, rival, end, work } = shut_down_while_work_blocks(LONG).await;
    let refused = rival.lease("job").try_acquire().await;
    assert!(matches!(refused, Err(AcquireError::Held { .. })), "{refused:?}");
    end.send(()).unwrap();
    let outcome = work.await.unwrap().unwrap();
    assert!(matches!(outcome, RunOutcome::Done { release: Ok(()), .. }), "{outcome:?}");
    assert!(common::no_locks(servers.servers()), "the lock outlives the work");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_a_task_owns_turns_invalid_and_is_renewed_until_it_is_dropped() {
    let (servers, client) = common::connected().await;
    let rival = common::client(&servers).await;
    let lease = client.lease("job").and("other").ttl(SHORT).acquire().await.unwrap();
    assert_eq!(client.shutdown(DRAIN).await.len(), 2);
    assert_eq!(lease.lost().await, LossReason::Released);
    for name in ["job", "other"] {
        assert!(rival.lease(name).wait(SHORT).acquire().await.unwrap_err().is_held());
    }
    drop(lease);
    let _next = rival.lease("job").and("other").wait(SHORT / 2).acquire().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_whose_lock_has_expired_after_a_shutdown_is_told_so() {
    let Scene { servers, end, work, .. } = shut_down_while_work_blocks(SHORT).await;
    for server in servers.servers() {
        // The third server may have no lock yet.
        common::give_lock(server, "job", common::SOMEBODY, 1, Duration::from_secs(30));
    }
    // A lease of the same TTL that is taken later ends later.
    let later = common::client(&servers)
        .await
        .lease("later")
        .ttl(SHORT)
        .renewal(Renewal::Manual)
        .acquire()
        .await
        .unwrap();
    later.lost().await;
    end.send(()).unwrap();
    let outcome = work.await.unwrap().unwrap();
    assert!(
        matches!(outcome, RunOutcome::Done { release: Err(ReleaseError::Lost { .. }), .. }),
        "{outcome:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn work_that_can_be_stopped_is_and_keeps_its_name() {
    let (servers, client) = common::connected().await;
    let (begins, begun) = oneshot::channel();
    let work = tokio::spawn(client.lease("job").ttl(LONG).run(|_| async move {
        begins.send(()).unwrap();
        std::future::pending::<()>().await;
    }));
    begun.await.unwrap();
    assert_eq!(client.shutdown(DRAIN).await, ["job"]);
    let outcome = work.await.unwrap().unwrap();
    assert!(matches!(outcome, RunOutcome::Lost(LossReason::Released)), "{outcome:?}");
    assert_held(&servers, "job").await;
}

/// Runs a future until its work has begun, and drops it.
async fn drop_when_begun<T>(run: impl AsyncFnOnce(oneshot::Sender<()>) -> T) {
    let (begins, begun) = oneshot::channel();
    tokio::select! {
        _ = run(begins) => panic!("the work never ends"),
        begun = begun => begun.unwrap(),
    }
}

async fn work_for_ever(begins: Option<oneshot::Sender<()>>) {
    begins.unwrap().send(()).unwrap();
    std::future::pending::<()>().await;
}

async fn lead(client: &leasehold::Client, begins: oneshot::Sender<()>) {
    let mut begins = Some(begins);
    client.elect("relay").ttl(LONG).run(|_| work_for_ever(begins.take())).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_election_keeps_its_name_and_the_shutdown_does_not_wait_for_it() {
    let (servers, client) = common::connected().await;
    drop_when_begun(async |begins| lead(&client, begins).await).await;
    assert!(common::soon("the shutdown", client.shutdown(LONG)).await.is_empty());
    assert_held(&servers, "relay").await;
}

async fn assert_held(servers: &leasehold_test_servers::RedisServers, name: &str) {
    assert!(common::client(servers).await.lease(name).try_acquire().await.unwrap_err().is_held());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_election_that_is_dropped_while_the_client_drains_keeps_its_name_too() {
    let (servers, client) = common::connected().await;
    let (begins, begun) = oneshot::channel();
    let leader = client.clone();
    let election = tokio::spawn(async move { lead(&leader, begins).await });
    begun.await.unwrap();
    let mut shutdown = std::pin::pin!(client.shutdown(LONG));
    assert!(futures::poll!(&mut shutdown).is_pending());
    election.abort();
    assert!(common::soon("the shutdown", shutdown).await.is_empty());
    assert_held(&servers, "relay").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_dropped_work_keeps_its_name_too() {
    let (servers, client) = common::connected().await;
    let job = client.lease("job").ttl(LONG);
    drop_when_begun(async |begins| job.run(|_| work_for_ever(Some(begins))).await).await;
    assert!(common::soon("the shutdown", client.shutdown(LONG)).await.is_empty());
    assert_held(&servers, "job").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_is_kept_can_disconnect() {
    let (servers, client) = common::connected().await;
    let lease = client.lease("job").ttl(SHORT).acquire().await.unwrap();
    client.disconnect();
    for server in servers.servers() {
        common::eventually("only this test is connected", || {
            server.says("INFO clients", "connected_clients:1\r")
        })
        .await;
    }
    assert!(matches!(client.lease("other").acquire().await, Err(AcquireError::Shutdown)));
    assert_eq!(common::soon("the loss", lease.lost()).await, LossReason::Expired);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endless_drain_that_is_given_up_leaves_leases_to_their_holders() {
    let (servers, client) = common::connected().await;
    let lease = client.lease("job").ttl(SHORT).acquire().await.unwrap();
    tokio::time::timeout(DRAIN, client.shutdown(Duration::MAX)).await.unwrap_err();
    assert!(matches!(client.lease("other").acquire().await, Err(AcquireError::Shutdown)));
    common::eventually("it has outlasted its TTL", || lease.generation() >= 3).await;
    lease.release().await.unwrap();
    common::eventually("it is free", || common::no_locks(servers.servers())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_hangs_does_not_use_up_the_drain_once_nothing_is_held() {
    let servers = common::servers().await;
    let client = common::connect(common::builder(&servers).request_timeout(Duration::from_millis(500))).await;
    let lease = client.lease("job").wait(LONG).acquire().await.unwrap();
    common::eventually("all three hold it", || lease.votes() == 3).await;
    servers.servers()[0].pause().unwrap();
    lease.release().await.unwrap();
    assert_eq!(common::soon("the shutdown", client.shutdown(Duration::MAX)).await, Vec::<String>::new());
    assert!(common::no_locks(&servers.servers()[1..]));
}
