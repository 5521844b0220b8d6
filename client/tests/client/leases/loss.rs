//! Tests the loss of a lease: the notification is on time, and final.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, LossReason, ReleaseError, RenewError, Renewal, ValidateError};

use crate::common::{self, Recorder, Stalls};

const SHORT: Duration = Duration::from_millis(600);

/// How late a timer may be on a machine that is running. This is less than the head start of the
/// notification.
const PUNCTUAL: Duration = Duration::from_millis(3);

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_cut_off_from_the_majority_is_told_before_its_deadline() {
    let servers = common::servers().await;
    let recorder = Recorder::new();
    let client = common::connect(common::builder(&servers).observer(Arc::clone(&recorder) as _)).await;
    for attempt in 0.. {
        let lease = client.lease(format!("job:{attempt}")).ttl(SHORT).acquire().await.unwrap();
        let stalls = Stalls::watch();
        for server in &servers.servers()[1..] {
            server.pause().unwrap();
        }
        let reason = common::soon("the loss", lease.lost()).await;
        let told = Instant::now();
        for server in &servers.servers()[1..] {
            server.resume().unwrap();
        }
        assert_eq!(reason, LossReason::Expired);
        assert!(!lease.is_valid());
        let reported = || recorder.losses.lock().unwrap().len() > attempt;
        common::eventually("the loss is reported", reported).await;
        let report = recorder.losses.lock().unwrap()[attempt].clone();
        assert_eq!((report.name.as_str(), report.reason), (lease.name(), LossReason::Expired));
        assert!(lease.valid_until() <= told, "it is over");
        if report.after_deadline == Duration::ZERO {
            return;
        }
        // If no timer is on time, the machine proves nothing. Try again.
        let longest = stalls.longest();
        assert!(longest > PUNCTUAL, "told too late, though no timer was late by more than {longest:?}");
        assert!(attempt < 20, "no timer of this machine is punctual");
        common::ready(&client, 3).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_loss_is_not_taken_back_when_the_endpoints_return() {
    let (servers, client) = common::connected().await;
    let lease = client.lease("job").ttl(SHORT).acquire().await.unwrap();
    let fence = lease.fencing_token();
    for server in &servers.servers()[1..] {
        server.pause().unwrap();
    }
    common::soon("the loss", lease.lost()).await;
    for server in &servers.servers()[1..] {
        server.resume().unwrap();
    }
    common::ready(&client, 3).await;
    common::eventually("what was left has been removed", || common::no_locks(servers.servers())).await;

    assert!(!lease.is_valid());
    assert_eq!(lease.remaining(), Duration::ZERO);
    assert_eq!(common::soon("the reason", lease.lost()).await, LossReason::Expired);
    assert_eq!(lease.fencing_token(), fence, "to tell what was written under it");
    let expired = LossReason::Expired;
    let error = lease.validate().await.unwrap_err();
    assert!(matches!(&error, ValidateError::Lost { reason, .. } if *reason == expired), "{error}");
    let error = lease.renew().await.unwrap_err();
    assert!(matches!(&error, RenewError::Lost { reason, .. } if *reason == expired), "{error}");
    let error = lease.release().await.unwrap_err();
    assert!(matches!(&error, ReleaseError::Lost { reason, .. } if *reason == expired), "{error}");
    assert!(common::no_locks(servers.servers()), "nothing brought the lock back");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_whose_locks_were_taken_is_lost_at_the_next_look() {
    let (servers, client) = common::connected().await;
    let lease = common::held(&client, "job", Duration::from_secs(4)).await;
    let deadline = lease.valid_until();
    for server in &servers.servers()[..2] {
        common::take_over(server, "job", Duration::from_secs(30));
    }
    assert_eq!(common::soon("the loss", lease.lost()).await, LossReason::Taken);
    assert!(Instant::now() < deadline, "long before it");
    assert!(lease.valid_until() <= Instant::now(), "somebody else holds it");
    assert!(!lease.is_valid());
    common::freed(&servers.servers()[2..]).await;
    for server in &servers.servers()[..2] {
        assert_eq!(common::lock_value(server, "job").as_deref(), Some(common::SOMEBODYS_LOCK));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_taken_elsewhere_is_lost_even_with_an_endpoint_down() {
    let (mut servers, client) = common::connected().await;
    let lease = common::held(&client, "job", Duration::from_secs(4)).await;
    servers.server(0).kill().unwrap();
    for server in &servers.servers()[1..] {
        common::take_over(server, "job", Duration::from_secs(30));
    }
    assert_eq!(common::soon("the loss", lease.lost()).await, LossReason::Taken);
}

#[tokio::test(flavor = "multi_thread")]
async fn everybody_who_waits_for_the_end_is_told() {
    let (servers, client) = common::connected().await;
    let lease = client.lease("job").ttl(SHORT).acquire().await.unwrap();
    let mut waiting = tokio::task::JoinSet::new();
    for _ in 0..20 {
        waiting.spawn(lease.lost());
    }
    let token = lease.cancellation_token();
    for server in &servers.servers()[..2] {
        server.pause().unwrap();
    }
    let told = common::soon("the loss", waiting.join_all()).await;
    assert_eq!(told, [LossReason::Expired; 20]);
    common::soon("the cancellation", token.cancelled()).await;
}

// On real servers, a busy machine hides a few milliseconds.
#[tokio::test(start_paused = true)]
async fn the_next_holder_begins_after_the_end_that_an_expiring_lease_reported() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = common::connect(Client::builder().memory(&endpoints)).await;
    let rival = common::connect(Client::builder().memory(&endpoints)).await;
    let lease = client.lease("job").ttl(SHORT).renewal(Renewal::Manual).acquire().await.unwrap();
    let until = lease.valid_until();
    let _next = rival.lease("job").wait(2 * SHORT).acquire().await.unwrap();
    let overlap = until.saturating_duration_since(tokio::time::Instant::now().into_std());
    assert_eq!(overlap, Duration::ZERO, "two holders at once");
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_valid_for_exactly_the_time_that_it_reports() {
    let tick = Duration::from_nanos(1);
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let recorder = Recorder::new();
    let client =
        common::connect(Client::builder().memory(&endpoints).observer(Arc::clone(&recorder) as _)).await;
    for request in [client.lease("one"), client.lease("first").and("second")] {
        let lease = request.ttl(SHORT).renewal(Renewal::Manual).acquire().await.unwrap();
        let (before, reported) = (lease.remaining(), recorder.renewed());
        lease.renew().await.unwrap();
        let (until, remaining) = (lease.valid_until(), lease.remaining());
        assert_eq!(until, tokio::time::Instant::now().into_std() + remaining);
        assert!(lease.each_name().all(|name| name.valid_until() == until));

        tokio::time::advance(remaining - tick).await;
        assert!(lease.is_valid(), "it ended before the time that it reported");
        assert_eq!(lease.remaining(), tick);
        tokio::time::advance(tick).await;
        assert!(!lease.is_valid());

        tokio::time::advance(SHORT).await;
        assert_eq!((lease.valid_until(), lease.remaining()), (until, Duration::ZERO));
        common::eventually("the renewal is reported", || recorder.renewed() > reported).await;
        assert!(recorder.renewals.lock().unwrap()[reported].slack <= before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_loss_that_is_noticed_late_does_not_move_the_end() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = common::connect(Client::builder().memory(&endpoints)).await;
    let lease = client.lease("job").ttl(SHORT).renewal(Renewal::Manual).acquire().await.unwrap();
    let until = lease.valid_until();
    // Like a pause of the process.
    tokio::time::advance(2 * SHORT).await;
    assert_eq!(lease.lost().await, LossReason::Expired);
    assert_eq!(lease.valid_until(), until);
}
