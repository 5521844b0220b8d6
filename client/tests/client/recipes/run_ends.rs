//! Tests that a call after a failed run of a scheduled job is told so, and that no other is.

use std::future::pending;
use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, LeaseRequest};
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3_600);

async fn machines(seed: u64) -> (MemoryEndpoints, [Client; 2]) {
    let endpoints = MemoryEndpoints::with_seed(3, seed).unwrap();
    let connect = async || Client::builder().memory(&endpoints).connect().await.unwrap();
    let machines = [connect().await, connect().await];
    (endpoints, machines)
}

fn job(machine: &Client) -> LeaseRequest {
    machine.lease("job").min_interval(HOUR)
}

/// `Err` has the exit status of a run that has failed.
async fn retry(request: LeaseRequest) -> Result<(), Option<u8>> {
    match request.acquire().await.unwrap_err() {
        AcquireError::AlreadyStarted { .. } => Ok(()),
        error @ AcquireError::RunFailed { exit_status, .. } if !error.is_retryable() => Err(exit_status),
        error => panic!("{error}"),
    }
}

#[tokio::test(start_paused = true)]
async fn each_way_to_end_a_run_gives_its_refusal() {
    let ways = [
        ("returns", Ok(())),
        ("released", Ok(())),
        ("dropped", Ok(())),
        ("marked", Err(Some(1))),
        ("marked and dropped", Err(Some(1))),
        ("panics", Err(Some(1))),
        ("panics with its lease", Err(Some(1))),
        ("cancelled", Err(Some(1))),
        ("lost", Err(Some(124))),
    ];
    for (way, refusal) in ways {
        let (_endpoints, [here, there]) = machines(1).await;
        let job_here = job(&here);
        let run = tokio::spawn(async move {
            match way {
                "returns" => drop(job_here.run(async |_| ()).await),
                "released" => job_here.acquire().await.unwrap().release().await.unwrap(),
                "dropped" => drop(job_here.acquire().await),
                "marked" => {
                    drop(
                        job_here.and("a").run(async |lease| lease.by_name("a").unwrap().mark_failed()).await,
                    );
                }
                "marked and dropped" => job_here.acquire().await.unwrap().mark_failed(),
                "panics" => drop(job_here.run(async |_| panic!("on purpose")).await),
                "cancelled" => drop(timeout(SECOND, job_here.run(|_| pending::<()>())).await),
                "lost" => drop(job_here.max_hold(SECOND).run(|_| pending::<()>()).await),
                _ => panic!("on purpose, under {:?}", job_here.acquire().await),
            }
        });
        assert_eq!(run.await.is_err(), way.starts_with("panics"));
        assert_eq!(retry(job(&there)).await, refusal, "{way}");
        sleep(60 * SECOND).await;
        assert_eq!(retry(job(&here)).await, refusal, "{way}, later");
        sleep(HOUR).await;
        drop(job(&there).acquire().await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_is_a_failure_once_the_lease_is_over() {
    let (_endpoints, [here, there]) = machines(1).await;
    // As after a crash, renewals stop, and nobody ends the lease.
    std::mem::forget(job(&here).max_hold(90 * SECOND).acquire().await.unwrap());
    sleep(60 * SECOND).await;
    assert_eq!(retry(job(&there)).await, Ok(()));
    sleep(60 * SECOND).await;
    assert_eq!(retry(job(&there)).await, Err(None));
}

#[tokio::test(start_paused = true)]
async fn a_short_run_never_looks_lost_however_its_writes_are_delayed() {
    for seed in 0..40 {
        let (endpoints, [here, there]) = machines(seed).await;
        for server in endpoints.servers() {
            server.set_latency(Duration::ZERO..=Duration::from_millis(40));
        }
        drop(job(&here).acquire().await.unwrap());
        for _ in 0..4 {
            assert_eq!(retry(job(&there)).await, Ok(()), "seed {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_rerun_ends_the_failure_and_a_stale_holder_does_not_hide_its_end() {
    let (_endpoints, [here, there]) = machines(1).await;
    let stale = job(&here).max_hold(SECOND).acquire().await.unwrap();
    sleep(60 * SECOND).await;
    let rerun = || job(&there).min_interval(SECOND).acquire();
    rerun().await.unwrap().mark_failed();
    sleep(SECOND).await;
    drop(stale);
    sleep(SECOND).await;
    assert_eq!(retry(job(&here)).await, Err(Some(1)));
    rerun().await.unwrap().release().await.unwrap();
    assert_eq!(retry(job(&here)).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn the_success_of_other_holders_hides_no_failure() {
    for failing in 0..3 {
        let (_endpoints, [here, there]) = machines(1).await;
        for number in 0..3 {
            let lease = job(&here).holders(3).acquire().await.unwrap();
            if number == failing {
                lease.mark_failed();
            }
            lease.release().await.unwrap();
        }
        assert_eq!(retry(job(&there).holders(3).wait(Duration::ZERO)).await, Err(Some(1)));
    }
}
