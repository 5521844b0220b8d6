//! Tests a client that has waited once, and is idle during a failover. It then still listens at the old primary, which
//! passes the new one's messages on.

use futures::future::{Either, select};
use leasehold::Client;
use leasehold::internal::admin;
use leasehold_test_servers::{Proxy, Server};

use crate::support::{self, PATIENCE, await_successor, builder, command, replica_of};
use crate::{common, library};

/// Makes a client wait for a lease, and then gives it up. The client keeps listening.
async fn wait_once(holder: &Client, waiter: &Client, server: &Server, listeners: usize) {
    let held = holder.lease("earlier").acquire().await.unwrap();
    let listens = || command(server, "PUBSUB CHANNELS").matches(":wake:").count() == listeners;
    tokio::select! {
        lease = waiter.lease("earlier").wait(PATIENCE).acquire() => panic!("{lease:?}"),
        () = common::eventually("it listens", listens) => held.release().await.unwrap(),
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn one_waiter_gets_the_lease() {
    let old = Server::start(support::options()).unwrap();
    let new = replica_of(&old);
    let address = Proxy::start(old.port()).unwrap();
    let builder = builder([address.url()]);
    admin::declare_new(builder.clone().failovers(true)).await.unwrap();
    let (holder, idle) = (common::connect(builder.clone()).await, common::connect(builder.clone()).await);
    wait_once(&holder, &idle, &old, 1).await;

    command(&old, "FAILOVER");
    old.await_following(&new).unwrap();
    address.set_target(new.port());
    await_successor(&holder, 0, &new).await;
    let other = common::connect(builder).await;
    wait_once(&holder, &other, &new, 1).await;

    let held = holder.lease("job").acquire().await.unwrap();
    let first = tokio::spawn(idle.lease("job").wait(PATIENCE).acquire());
    common::eventually("the idle client waits", || library::waiters(&new, "job") == 1).await;
    let second = tokio::spawn(other.lease("job").wait(PATIENCE).acquire());
    common::eventually("both wait", || library::waiters(&new, "job") == 2).await;
    held.release().await.unwrap();

    let (Either::Left((lease, next)) | Either::Right((lease, next))) = select(first, second).await;
    let lease = lease.unwrap().unwrap();
    assert!(lease.renew().await.is_ok() && !next.is_finished(), "two hold it: {:?}", next.await);
    lease.release().await.unwrap();
    next.await.unwrap().unwrap().renew().await.unwrap();
}
