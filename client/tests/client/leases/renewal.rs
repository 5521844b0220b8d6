//! Tests renewals.

use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold::AcquireError;

use crate::common::{self, Recorder};

/// A renewal of the short lease below waits for its timer and for one request, and may take twice this.
const PUNCTUAL: Duration = Duration::from_millis(50);

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_of_three_hundred_milliseconds_is_kept_for_as_long_as_it_is_wanted() {
    let servers = common::servers().await;
    let recorder = Recorder::new();
    let client = common::connect(common::builder(&servers).observer(Arc::clone(&recorder) as _)).await;
    let other = common::client(&servers).await;
    // Its requests run on the same thread and the same servers as the renewals.
    let probe = other.lease("probe").acquire().await.unwrap();
    // On a machine that is too busy for such leases, each loss must have a cause.
    for attempt in 0..20 {
        let name = format!("job:{attempt}");
        let stalls = common::Stalls::watch();
        let lease = client.lease(&name).ttl(Duration::from_millis(300)).acquire().await.unwrap();
        let fence = lease.fencing_token();
        let (begun, wanted) = (Instant::now(), recorder.renewed() + 12);
        let mut longest = Duration::ZERO;
        while recorder.renewed() < wanted && lease.is_valid() {
            assert!(begun.elapsed() < Duration::from_secs(20), "it is not renewed");
            let asked = Instant::now();
            probe.validate().await.unwrap();
            longest = longest.max(asked.elapsed());
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let asked = Instant::now();
        let rival = other.lease(&name).try_acquire().await;
        longest = longest.max(asked.elapsed());
        if lease.is_valid() {
            assert_eq!(lease.fencing_token(), fence);
            assert!(matches!(rival, Err(AcquireError::Held { .. })), "{rival:?}");
            assert!(recorder.losses.lock().unwrap().is_empty() || attempt > 0);
            return;
        }
        // If requests take longer than a renewal may, losing such a lease is correct.
        longest = longest.max(stalls.longest());
        assert!(longest > PUNCTUAL, "lost, though no request took longer than {longest:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_moves_the_deadline_on_and_never_back() {
    let servers = common::servers().await;
    let recorder = Recorder::new();
    let client = common::connect(common::builder(&servers).observer(Arc::clone(&recorder) as _)).await;
    let lease = client.lease("job").ttl(Duration::from_secs(2)).acquire().await.unwrap();
    let (first, mut last) = (lease.valid_until(), lease.valid_until());
    common::eventually("two renewals", || {
        let until = lease.valid_until();
        // The two clocks are read some microseconds apart.
        assert!(until + Duration::from_millis(1) >= last, "moved back by {:?}", last - until);
        last = last.max(until);
        recorder.renewed() >= 2
    })
    .await;
    assert!(last > first + Duration::from_secs(1));
    let renewals = recorder.renewals.lock().unwrap();
    for report in renewals.iter().filter(|report| report.succeeded) {
        assert_eq!(report.name, "job");
        assert!(report.slack > Duration::ZERO && report.slack < Duration::from_secs(2), "{report:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn renewals_at_the_same_time_are_all_confirmed() {
    let servers = common::servers().await;
    let recorder = Recorder::new();
    let client = common::connect(common::builder(&servers).observer(Arc::clone(&recorder) as _)).await;
    let lease = client.lease("job").acquire().await.unwrap();
    for _ in 0..20 {
        futures::future::try_join_all((0..50).map(|_| lease.renew())).await.unwrap();
    }
    assert!(recorder.renewals.lock().unwrap().iter().all(|report| report.succeeded));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_that_is_missing_is_set_again() {
    let (servers, client) = common::connected().await;
    let lease = common::held(&client, "job", Duration::from_secs(2)).await;
    for server in servers.servers() {
        common::remove_lock(server, "job");
    }
    let healed = |server| {
        common::lock_value(server, "job")
            .is_some_and(|value| value.ends_with(&format!(":{}", lease.fencing_token())))
    };
    common::eventually("every server has its lock again", || servers.servers().iter().all(healed)).await;
    assert!(lease.is_valid());
    lease.validate().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_won_without_one_endpoint_grows_to_it_when_it_returns() {
    let (servers, client) = common::connected().await;
    let third = &servers.servers()[2];
    third.pause().unwrap();
    let lease = client.lease("job").ttl(Duration::from_secs(3)).acquire().await.unwrap();
    assert_eq!(lease.votes(), 2);
    third.resume().unwrap();
    common::eventually("all three vote", || lease.votes() == 3).await;
    assert!(common::lock_value(third, "job").is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_outlives_the_loss_of_any_one_endpoint() {
    let mut servers = common::servers().await;
    let recorder = Recorder::new();
    let client = common::connect(common::builder(&servers).observer(Arc::clone(&recorder) as _)).await;
    let lease = client.lease("job").ttl(Duration::from_secs(2)).acquire().await.unwrap();
    servers.server(0).kill().unwrap();
    let wanted = recorder.renewed() + 3;
    common::eventually("three renewals with an endpoint gone", || recorder.renewed() >= wanted).await;
    assert!(lease.is_valid());
    lease.validate().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn many_leases_are_kept_side_by_side() {
    let servers = common::servers().await;
    let recorder = Recorder::new();
    let client = common::connect(common::builder(&servers).observer(Arc::clone(&recorder) as _)).await;
    let request = |number: usize| client.lease(format!("job:{number}")).ttl(Duration::from_secs(3));
    let leases =
        futures::future::try_join_all((0..200).map(|number| request(number).acquire())).await.unwrap();
    common::eventually("each has been renewed twice", || recorder.renewed() >= 400).await;
    assert!(leases.iter().all(|lease| lease.is_valid()));
    drop(leases);
    common::eventually("every lock has been released", || common::no_locks(servers.servers())).await;
}
