//! Tests failures of two out of three endpoints: the error gives each endpoint's reason, leases last until
//! their deadline and are reported lost on time, and the set recovers without help.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::try_join_all;
use leasehold::{AcquireError, LeaseState, LossReason};
use leasehold_test_servers::{Data, Fault};

use super::fixture::{Fixture, GONE, is_healthy};
use crate::common::{self, Recorder};

/// How late events may be on a busy machine.
const LATE: Duration = Duration::from_secs(1);

/// Checks that leases are valid until their deadline, and then over.
async fn leases_run_out_in_time(fixture: &mut Fixture) {
    let held = std::mem::take(&mut fixture.held);
    let count = held.len();
    for lease in held {
        let deadline = lease.valid_until();
        if Instant::now() + LATE < deadline {
            assert!(lease.is_valid(), "lost before its time: {lease:?}");
        }
        assert_eq!(common::soon("the loss", lease.lost()).await, LossReason::Expired);
        assert!(Instant::now() < lease.valid_until() + LATE, "told too late");
        assert_eq!(lease.state(), LeaseState::Over(LossReason::Expired));
    }
    let observed = || fixture.recorder.losses.lock().unwrap().len() >= count;
    common::eventually("the observer was told of all losses", observed).await;
    let losses = fixture.recorder.losses.lock().unwrap();
    let late = losses.iter().map(|loss| loss.after_deadline).max().unwrap();
    assert!(late < LATE, "told too late: {late:?}");
}

/// Each endpoint's reason in the error.
async fn reasons(fixture: &Fixture) -> [String; 3] {
    let error = fixture.client.lease("job").try_acquire().await.unwrap_err();
    let AcquireError::NoQuorum { endpoints, .. } = &error else { panic!("{error}") };
    assert!(error.to_string().contains(&endpoints.0[0].reason), "{error}");
    [0, 1, 2].map(|index| endpoints.0[index].reason.clone())
}

/// Checks that leases are granted again without any help.
async fn recovers(fixture: &mut Fixture) {
    let lease = fixture.client.lease("job").wait(Duration::from_secs(60)).acquire().await.unwrap();
    lease.release().await.unwrap();
    for _ in 0..10 {
        fixture.cycle().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn killed() {
    let mut fixture = Fixture::new().await;
    fixture.strike(&Fault::Killed);
    fixture.servers.server(2).kill().unwrap();
    let [first, second, third] = reasons(&fixture).await;
    assert!(is_healthy(&first), "{first}");
    for reason in [second, third] {
        assert!(GONE.iter().any(|word| reason.contains(word)), "{reason}");
    }
    leases_run_out_in_time(&mut fixture).await;
    for index in [1, 2] {
        fixture.servers.server(index).restart(Data::Keep).unwrap();
    }
    recovers(&mut fixture).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hung() {
    let mut fixture = Fixture::new().await;
    fixture.strike(&Fault::Hung);
    fixture.servers.servers()[2].pause().unwrap();
    let [first, second, third] = reasons(&fixture).await;
    assert!(is_healthy(&first), "{first}");
    for reason in [second, third] {
        assert!(reason.contains("no answer"), "{reason}");
    }
    leases_run_out_in_time(&mut fixture).await;
    fixture.server().resume().unwrap();
    fixture.servers.servers()[2].resume().unwrap();
    recovers(&mut fixture).await;
    let locks = || common::no_locks(fixture.servers.servers());
    common::eventually("what the dead leases left has been removed", locks).await;
}

/// Renewals got no replies. When an endpoint returns, grace locks keep the leases until the next renewal. Only
/// one returns: the next one would start a renewal, which might overtake the request for a grace lock.
#[tokio::test(flavor = "multi_thread")]
async fn hung_until_little_of_the_ttl_is_left() {
    let servers = common::servers().await;
    let recorder = Recorder::new();
    // The default. With a longer timeout, the late reply to the renewal would still count, and no grace lock
    // would be needed.
    let request_timeout = Duration::from_millis(500);
    let builder =
        common::builder(&servers).request_timeout(request_timeout).observer(Arc::clone(&recorder) as _);
    let client = common::connect(builder).await;
    let leases = try_join_all((0..16).map(|number| client.lease(format!("job:{number}")).acquire())).await;
    let leases = leases.unwrap();
    let hung = &servers.servers()[1..];
    hung.iter().for_each(|server| server.pause().unwrap());
    // Scheduled renewals do not start once the client has noticed the outage, so none may have failed.
    leases[0].renew().await.unwrap_err();
    leases[0].expiring_soon().await;
    let old_deadlines: Vec<_> = leases.iter().map(|lease| lease.valid_until()).collect();
    hung[0].resume().unwrap();

    let are_renewed = || leases.iter().zip(&old_deadlines).all(|(lease, old)| lease.valid_until() > *old);
    common::eventually("every lease outlives the outage", are_renewed).await;
    let are_held = || leases.iter().all(|lease| lease.state() == LeaseState::Held);
    common::eventually("a renewal follows", are_held).await;
    let has_grace = || recorder.renewals.lock().unwrap().iter().any(|one| one.succeeded && one.grace);
    common::eventually("a grace lock is reported", has_grace).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hangs_of_three_seconds_in_every_six_cost_none_of_400_leases() {
    const HANG: Duration = Duration::from_secs(3);
    let servers = common::servers().await;
    let builder = leasehold::Client::builder().endpoints(servers.urls()).ttl(Duration::from_secs(10));
    let client = common::connect(builder).await;
    let leases =
        try_join_all((0..400).map(|number| client.lease(format!("job:{number}")).acquire())).await.unwrap();
    // The first hang begins when no renewal may wait any longer.
    tokio::time::sleep(HANG * 2).await;
    for _ in 0..3 {
        servers.servers()[..2].iter().for_each(|server| server.pause().unwrap());
        tokio::time::sleep(HANG).await;
        servers.servers()[..2].iter().for_each(|server| server.resume().unwrap());
        tokio::time::sleep(HANG).await;
    }
    assert_eq!(leases.iter().filter(|lease| !lease.is_valid()).count(), 0);
}
