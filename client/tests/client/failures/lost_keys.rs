//! Tests that deleting, flushing or evicting keys on all servers ends no lease, frees no name, and repeats no job.

use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{AcquireError, Client, LossReason, OnUnknown, Renewal};
use leasehold_test_servers::{RedisServers, Reply, Server, ServerOptions};

use crate::common;

/// Longer than a test, so that no renewal sets a lock again before the rival has asked.
const LONG: Duration = Duration::from_secs(30);

/// Causes each loss in turn on all three servers, while leases are held and a job has started.
async fn nothing_changes(options: ServerOptions, losses: &[&dyn Fn(&Server)]) {
    let servers = RedisServers::start_with(options).unwrap();
    let builder = common::builder(&servers);
    admin::declare_new(builder.clone()).await.unwrap();
    let (holder, rival) = (common::client(&servers).await, common::client(&servers).await);
    // Only the record of its start keeps this job from running.
    let job = |client: &Client| {
        client.lease("report").min_interval(Duration::from_secs(3_600)).on_unknown(OnUnknown::Run).acquire()
    };
    job(&holder).await.unwrap().release().await.unwrap();
    let lease = common::held(&holder, "job", LONG).await;
    let revoked = holder.lease("stuck").ttl(LONG).renewal(Renewal::Manual).acquire().await.unwrap();
    common::eventually("all three hold it", || revoked.votes() == 3).await;
    admin::revoke(&builder, "stuck", "it is stuck").await.unwrap();

    for (number, lose) in losses.iter().enumerate() {
        servers.servers().iter().for_each(lose);
        let refused = rival.lease("job").wait(Duration::from_millis(300)).acquire().await.unwrap_err();
        assert!(refused.is_held(), "loss {number}: {refused}");
        let refused = job(&rival).await.unwrap_err();
        assert!(matches!(refused, AcquireError::AlreadyStarted { .. }), "loss {number}: {refused}");
        lease.renew().await.unwrap();
        let reports = admin::members(&builder).await.unwrap();
        assert!(reports.iter().all(|report| report.votes), "loss {number}: {reports:?}");
    }

    revoked.renew().await.unwrap_err();
    assert_eq!(revoked.lost().await, LossReason::Revoked);
    let (token, waiting) = (lease.fencing_token(), tokio::spawn(rival.lease("job").wait(LONG).acquire()));
    common::queued(servers.servers(), "job", 1).await;
    lease.release().await.unwrap();
    assert!(common::soon("the hand-over", waiting).await.unwrap().unwrap().fencing_token() > token);
}

/// Deletes the keys that match a pattern. There must be one.
fn delete(pattern: &str) -> impl Fn(&Server) {
    move |server| {
        let Ok(Reply::Array(keys)) = server.command(&["KEYS", pattern]) else { unreachable!() };
        assert!(!keys.is_empty(), "no key matches {pattern}");
        for key in keys {
            server.command(&["DEL", key.text().unwrap()]).unwrap();
        }
    }
}

fn command(command: &str) -> impl Fn(&Server) {
    move |server| drop(server.ask(command).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_keys() {
    let former_keys = command("DEL lh:lock:job lh:grace:job");
    let losses: [&dyn Fn(&Server); 6] = [
        &former_keys,
        &delete("lh:started:*"),
        &delete("lh:fence:max"),
        &delete("lh:client:*"),
        &delete("lh:member"),
        &delete("*"),
    ];
    nothing_changes(ServerOptions::default(), &losses).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flushed_or_swapped_databases() {
    let losses: [&dyn Fn(&Server); 4] =
        [&command("FLUSHALL"), &command("FLUSHDB ASYNC"), &command("SWAPDB 0 1"), &command("SCRIPT FLUSH")];
    nothing_changes(ServerOptions::default(), &losses).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn evictions_on_caches() {
    let evict = |server: &Server| server.evict_all().unwrap();
    nothing_changes(ServerOptions::default().cache(), &[&evict, &evict]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn evictions_that_were_just_switched_on() {
    nothing_changes(ServerOptions::default(), &[&|server| server.evict_all().unwrap()]).await;
}
