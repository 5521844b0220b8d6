//! Tests a job whose period changes, and what its callers are told of its next start.

use std::time::Duration;

use leasehold::internal::admin;
use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client};
use tokio::time::sleep;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);

async fn machine() -> (MemoryEndpoints, Client) {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    (endpoints, client)
}

/// Requests the job. `Err` has the minutes until it may start again, rounded up.
async fn start(machine: &Client, period: Duration) -> Result<(), u128> {
    match machine.lease("job").once_per(period).run(|_| async {}).await {
        Ok(_) => Ok(()),
        Err(AcquireError::AlreadyStarted { left, .. }) => Err(left.as_millis().div_ceil(MINUTE.as_millis())),
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_shorter_period_starts_the_job_once_at_each_of_its_ticks() {
    // Beyond the end of the last record of the longer period.
    let (long, (_endpoints, machine)) = (5 * MINUTE, machine().await);
    assert_eq!(start(&machine, long).await, Ok(()));
    for tick in 0..30 {
        assert_eq!(start(&machine, MINUTE / 3).await, Err(1), "after tick {tick}");
        sleep(MINUTE / 3).await;
        assert_eq!(start(&machine, MINUTE / 3).await, Ok(()), "at tick {tick}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_start_of_an_earlier_version_blocks_a_shorter_period_once_and_is_never_shortened() {
    let (endpoints, machine) = machine().await;
    for server in endpoints.servers() {
        assert!(server.set_nx_px("lh:started:job", "an older client", 10 * MINUTE));
    }
    assert_eq!(start(&machine, MINUTE).await, Err(1));
    sleep(MINUTE).await;
    assert_eq!(start(&machine, MINUTE).await, Ok(()));
    sleep(8 * MINUTE).await;
    assert!(endpoints.servers().iter().all(|server| server.get("lh:started:job").is_some()));
}

#[tokio::test(start_paused = true)]
async fn a_longer_period_waits_for_the_last_start_to_end() {
    let (_endpoints, machine) = machine().await;
    assert_eq!(start(&machine, HOUR).await, Ok(()));
    assert_eq!(start(&machine, DAY).await, Err(54));
}

#[tokio::test(start_paused = true)]
async fn the_error_and_the_status_say_when_the_job_may_start_again() {
    let (endpoints, machine) = machine().await;
    let (builder, period) = (Client::builder().memory(&endpoints), 10 * MINUTE);
    let status = async || {
        let next_start = admin::status(&builder, Some("job"), 1).await.unwrap().leases[0].next_start;
        next_start.map(|left| left.as_millis().div_ceil(MINUTE.as_millis()))
    };
    assert_eq!(status().await, None);
    // A first start may have been late, and so may the second.
    for (minutes, pause) in [(5, period + 2 * MINUTE), (7, 7 * MINUTE), (9, Duration::ZERO)] {
        assert_eq!(start(&machine, period).await, Ok(()));
        sleep(Duration::from_secs(1)).await;
        assert_eq!((start(&machine, period).await, status().await), (Err(minutes), Some(minutes)));
        sleep(pause).await;
    }
}
