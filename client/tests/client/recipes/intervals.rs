//! Tests that a job with a minimum interval starts unless it has started within that time.

use std::time::Duration;

use leasehold::internal::admin;
use leasehold::memory::{MemoryEndpoints, MemoryServer};
use leasehold::{AcquireError, Client, LeaseRequest, OnUnknown};
use tokio::time::sleep;

use crate::log_lines;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const START: &str = "lh:started:job";

async fn client(endpoints: &MemoryEndpoints) -> Client {
    Client::builder().memory(endpoints).connect().await.unwrap()
}

async fn machine() -> (MemoryEndpoints, Client) {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = client(&endpoints).await;
    (endpoints, client)
}

fn job(machine: &Client, interval: Duration) -> LeaseRequest {
    machine.lease("job").min_interval(interval)
}

/// Runs a job that ends at once. `Err` has the seconds until it may start again, rounded up.
async fn start(request: LeaseRequest) -> Result<(), u128> {
    match request.run(|_| async {}).await {
        Ok(_) => Ok(()),
        Err(AcquireError::AlreadyStarted { left, .. }) => Err(left.as_millis().div_ceil(1_000)),
        Err(error) => panic!("{error}"),
    }
}

async fn is_unknown(request: LeaseRequest) -> bool {
    matches!(request.acquire().await, Err(AcquireError::StartUnknown { .. }))
}

#[tokio::test(start_paused = true)]
async fn only_the_last_start_counts_and_no_refusal_moves_it() {
    let (_endpoints, machine) = machine().await;
    // The seconds since the last call, and the outcome.
    let calls = [
        (0, Ok(())),
        (1, Err(59)),
        (29, Err(30)),
        (29, Err(1)),
        (2, Ok(())),
        (139, Ok(())),
        (55, Err(5)),
        (6, Ok(())),
    ];
    for (index, (pause, outcome)) in calls.into_iter().enumerate() {
        sleep(SECOND * pause).await;
        assert_eq!(start(job(&machine, MINUTE)).await, outcome, "call {index}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shorter_interval_applies_at_once_and_keeps_the_longer_record() {
    let (endpoints, machine) = machine().await;
    assert_eq!(start(job(&machine, 10 * MINUTE)).await, Ok(()));
    for _ in 0..3 {
        sleep(MINUTE / 2).await;
        assert_eq!(start(job(&machine, MINUTE)).await, Err(30));
        sleep(MINUTE / 2 + SECOND).await;
        assert_eq!(start(job(&machine, MINUTE)).await, Ok(()));
    }
    sleep(6 * MINUTE).await;
    assert!(endpoints.servers().iter().all(|server| server.get(START).is_some()));
    let status = admin::status(&Client::builder().memory(&endpoints), Some("job"), 1).await.unwrap();
    let next_s = status.leases[0].next_start.unwrap().as_millis().div_ceil(1_000);
    assert_eq!(start(job(&machine, 10 * MINUTE)).await, Err(next_s));
    sleep(MINUTE).await;
    assert!(endpoints.servers().iter().all(|server| server.get(START).is_none()));
}

#[tokio::test(start_paused = true)]
async fn a_longer_interval_applies_from_the_next_start() {
    let (_endpoints, machine) = machine().await;
    assert_eq!(start(job(&machine, MINUTE)).await, Ok(()));
    assert_eq!(start(job(&machine, 10 * MINUTE)).await, Err(60));
    sleep(MINUTE + SECOND).await;
    assert_eq!(start(job(&machine, 10 * MINUTE)).await, Ok(()));
    assert_eq!(start(job(&machine, 10 * MINUTE)).await, Err(600));
}

/// The second interval is shorter than an ordinary attempt to get the lease.
#[tokio::test(start_paused = true)]
async fn a_call_that_was_waiting_is_refused_however_long_the_other_start_runs() {
    for interval in [MINUTE, SECOND] {
        let (endpoints, machine) = machine().await;
        let other = client(&endpoints).await;
        let overrun = machine.lease("job").acquire().await.unwrap();
        let call = async |machine| {
            job(machine, interval).wait(10 * MINUTE).run(|_| sleep(3 * MINUTE)).await.map(drop)
        };
        let end = async {
            sleep(2 * MINUTE).await;
            overrun.release().await.unwrap();
        };
        let outcomes = tokio::join!(call(&machine), call(&other), end);
        assert!(
            matches!(
                outcomes,
                (Ok(()), Err(AcquireError::AlreadyStarted { .. }), ())
                    | (Err(AcquireError::AlreadyStarted { .. }), Ok(()), ())
            ),
            "{interval:?}: {outcomes:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_during_the_last_wait_is_no_conflict() {
    let (endpoints, machine) = machine().await;
    let other = client(&endpoints).await;
    let call = |machine| job(machine, MINUTE).wait(SECOND / 2).acquire();
    let (one, two) = tokio::join!(call(&machine), call(&other));
    let refusal = one.and(two).unwrap_err();
    assert!(matches!(refusal, AcquireError::AlreadyStarted { .. }), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn a_call_that_could_not_read_for_longer_than_the_interval_does_not_know() {
    for (outage, is_known) in [(MINUTE / 2, true), (2 * MINUTE, false)] {
        let (endpoints, machine) = machine().await;
        endpoints.servers().iter().for_each(|server| server.disconnect());
        let end = async {
            sleep(outage).await;
            endpoints.servers().iter().for_each(|server| server.reconnect());
        };
        let (was_unknown, ()) = tokio::join!(is_unknown(job(&machine, MINUTE).wait(10 * MINUTE)), end);
        assert_eq!(was_unknown, !is_known, "{outage:?}");
        assert_eq!(start(job(&machine, MINUTE)).await.is_ok(), !is_known, "the next call knows");
    }
}

#[tokio::test(start_paused = true)]
async fn doubt_reaches_back_one_interval() {
    let (endpoints, machine) = machine().await;
    endpoints.servers().iter().for_each(|server| server.restart());
    machine.lease("warm-up").wait(MINUTE).acquire().await.unwrap().release().await.unwrap();
    sleep(4 * MINUTE + 50 * SECOND).await;
    assert!(is_unknown(job(&machine, 5 * MINUTE)).await);
    let repeatable = machine.lease("other").min_interval(5 * MINUTE).on_unknown(OnUnknown::Run);
    assert_eq!(start(repeatable).await, Ok(()));
    sleep(20 * SECOND).await;
    assert_eq!(start(job(&machine, 5 * MINUTE)).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn an_old_record_does_not_hide_a_forgotten_start() {
    let (endpoints, machine) = machine().await;
    assert_eq!(start(job(&machine, 10 * MINUTE)).await, Ok(()));
    sleep(3 * MINUTE).await;
    let snapshots = Vec::from_iter(endpoints.servers().iter().map(|server| server.snapshot()));
    assert_eq!(start(job(&machine, 2 * MINUTE)).await, Ok(()));
    sleep(SECOND).await;
    endpoints.servers().iter().zip(&snapshots).for_each(|(server, snapshot)| server.restart_from(snapshot));
    assert!(is_unknown(job(&machine, 2 * MINUTE).wait(MINUTE)).await);
}

#[tokio::test(start_paused = true)]
async fn only_a_refusal_in_the_last_twentieth_warns() {
    let ((_endpoints, machine), lines) = (machine().await, log_lines::record());
    let request = || machine.lease("nearly-due").min_interval(100 * SECOND);
    assert_eq!(start(request()).await, Ok(()));
    for (pause, warnings) in [(94, 0), (2, 1)] {
        sleep(SECOND * pause).await;
        assert!(start(request()).await.is_err());
        let lines = lines.with("job \"nearly-due\" is skipped");
        assert_eq!(lines.len(), warnings, "{lines:?}");
        assert!(lines.iter().all(|line| line.starts_with("WARN") && line.contains("every other run")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_of_0_1_10_with_a_period_counts_whatever_its_open_mark_says() {
    let (endpoints, machine) = machine().await;
    for server in endpoints.servers() {
        assert!(server.set_nx_px(START, "period=600000 lifetime=540000 first=1", 9 * MINUTE));
        assert!(server.set_nx_px("lh:started:job@open", "1", 19 * MINUTE));
    }
    sleep(SECOND).await;
    assert_eq!(start(job(&machine, MINUTE)).await, Err(59));
    sleep(6 * MINUTE).await;
    assert_eq!(start(job(&machine, MINUTE)).await, Ok(()));
}

/// The cause of a doubt, its remaining minutes, and whether this call was the first request.
async fn doubt(machine: &Client) -> (String, u64, bool) {
    match job(machine, 60 * MINUTE).wait(MINUTE).acquire().await.unwrap_err() {
        AcquireError::StartUnknown { cause, left, was_first_request, .. } => {
            (cause, left.as_secs() / 60, was_first_request)
        }
        error => panic!("{error}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_skipped_job_is_told_the_one_cause_and_its_end() {
    let (endpoints, machine) = machine().await;
    endpoints.servers()[1..].iter().for_each(MemoryServer::restart);
    let restarted =
        "memory:1, memory:2 may have forgotten its start (it restarted, or its data was replaced)";
    assert_eq!(doubt(&machine).await, (restarted.to_owned(), 60, true));
    sleep(20 * MINUTE).await;
    assert_eq!(doubt(&machine).await, (restarted.to_owned(), 40, false));
    sleep(41 * MINUTE).await;

    // With both others, it would catch up.
    endpoints.servers()[0].disconnect();
    endpoints.servers()[1].restart();
    sleep(MINUTE).await;
    let (cause, ..) = doubt(&machine).await;
    assert_eq!(
        cause,
        "memory:0 does not answer, and memory:1 may have forgotten its start (it restarted, or its data was replaced)"
    );
}

#[tokio::test(start_paused = true)]
async fn a_restart_in_a_new_set_is_not_blamed_on_the_other_servers() {
    let (endpoints, first) = machine().await;
    first.shutdown(SECOND).await;
    endpoints.servers().iter().for_each(MemoryServer::restart_empty);
    let machine = Client::builder().memory(&endpoints).auto_create(true).connect().await.unwrap();
    assert_eq!(doubt(&machine).await.0, "the set is new");
    endpoints.servers()[1].restart();
    sleep(MINUTE).await;
    assert_eq!(
        doubt(&machine).await.0,
        "the set is new, and memory:1 may have forgotten its start (it restarted, or its data was replaced)"
    );
}

#[tokio::test(start_paused = true)]
async fn a_long_record_without_a_mark_counts_from_the_first_call_that_finds_it() {
    let (endpoints, machine) = machine().await;
    for server in endpoints.servers() {
        assert!(server.set_nx_px(START, "an older client", 10 * MINUTE));
    }
    assert_eq!(start(job(&machine, MINUTE)).await, Err(60));
    sleep(MINUTE / 2).await;
    assert_eq!(start(job(&machine, MINUTE)).await, Err(30));
    sleep(MINUTE / 2 + SECOND).await;
    assert_eq!(start(job(&machine, MINUTE)).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn the_mark_has_the_released_format_and_tells_the_status_of_the_next_start() {
    let (endpoints, machine) = machine().await;
    assert_eq!(start(job(&machine, 90 * SECOND)).await, Ok(()));
    sleep(10 * SECOND).await;
    for server in endpoints.servers() {
        assert!(server.get(START).unwrap().starts_with("period=100000 lifetime=90000 first=0 token="));
    }
    let status = admin::status(&Client::builder().memory(&endpoints), Some("job"), 1).await.unwrap();
    assert_eq!(status.leases[0].next_start.unwrap().as_millis().div_ceil(1_000), 80);
}

#[tokio::test(start_paused = true)]
async fn a_start_outlasts_its_eviction() {
    let (endpoints, machine) = machine().await;
    for _ in 0..2 {
        assert_eq!(start(job(&machine, MINUTE)).await, Ok(()));
        sleep(MINUTE / 2).await;
        endpoints.servers().iter().for_each(|server| server.evict(START));
        assert_eq!(start(job(&machine, MINUTE)).await, Err(30));
        sleep(MINUTE / 2 + SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_holder_has_one_start_in_the_interval() {
    let (_endpoints, machine) = machine().await;
    for _ in 0..2 {
        for is_started in [true, true, false] {
            assert_eq!(start(job(&machine, MINUTE).holders(2)).await.is_ok(), is_started);
        }
        sleep(MINUTE + SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn wrong_settings_are_refused_in_plain_units() {
    let (_endpoints, machine) = machine().await;
    for (interval, shown) in [(SECOND / 2, "500 ms"), (MINUTE * 60 * 24 * 32, "32 days")] {
        let error = job(&machine, interval).acquire().await.unwrap_err();
        assert_eq!(error.to_string(), format!("min_interval is {shown}; it must be 1 s to 31 days"));
    }
}
