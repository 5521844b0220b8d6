//! Tests that a scheduled job starts once for each firing, on all machines together.

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, OnUnknown};
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_secs(300);

async fn client(endpoints: &MemoryEndpoints) -> Client {
    Client::builder().memory(endpoints).connect().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_job_starts_once_for_each_firing_however_short_it_is() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let machines = [client(&endpoints).await, client(&endpoints).await, client(&endpoints).await];
    for firing in 0..5_u32 {
        let mut starts = 0;
        for machine in &machines {
            match machine.lease("job").min_interval(INTERVAL).run(|_| async {}).await {
                Ok(_) => starts += 1,
                Err(error) => assert!(matches!(error, AcquireError::AlreadyStarted { .. }), "{error}"),
            }
            sleep(Duration::from_millis(700)).await;
        }
        assert_eq!(starts, 1, "firing {firing}");
        sleep(INTERVAL).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_that_takes_long_elsewhere_is_not_waited_for() {
    let endpoints = MemoryEndpoints::with_seed(3, 2).unwrap();
    let here = client(&endpoints).await;
    let there = client(&endpoints).await;
    let _lease = there.lease("job").min_interval(INTERVAL).acquire().await.unwrap();
    let begun = Instant::now();
    let refused = here.lease("job").min_interval(INTERVAL).wait(INTERVAL).acquire().await;
    assert!(matches!(refused, Err(AcquireError::AlreadyStarted { .. })), "{refused:?}");
    assert!(begun.elapsed() < Duration::from_secs(1));
}

/// Otherwise a record on one endpoint could keep every machine from starting the job.
#[tokio::test(start_paused = true)]
async fn a_start_is_recorded_although_an_endpoint_refuses_for_a_moment() {
    let endpoints = MemoryEndpoints::with_seed(3, 8).unwrap();
    let client = client(&endpoints).await;
    let [down, slow, fast] = endpoints.servers() else { panic!("three endpoints") };
    let latency = Duration::from_millis(30);
    down.disconnect();
    slow.set_latency(latency..=latency);
    let outage = async {
        while fast.get("lh:started:job").is_none() {
            sleep(Duration::from_millis(1)).await;
        }
        slow.refuse("it is busy");
        sleep(Duration::from_millis(500)).await;
        slow.accept();
    };
    let (lease, ()) = tokio::join!(client.lease("job").min_interval(INTERVAL).acquire(), outage);
    drop(lease.unwrap());
}

#[tokio::test(start_paused = true)]
async fn only_an_error_after_the_start_was_sent_says_that_it_may_count() {
    let endpoints = MemoryEndpoints::with_seed(3, 8).unwrap();
    let client = client(&endpoints).await;
    let [down, slow, fast] = endpoints.servers() else { panic!("three endpoints") };
    let latency = Duration::from_millis(30);
    down.disconnect();
    slow.set_latency(latency..=latency);
    let outage = async {
        while fast.get("lh:started:job").is_none() {
            sleep(Duration::from_millis(1)).await;
        }
        slow.refuse("it is busy");
    };
    let refusal = async |name| client.lease(name).min_interval(INTERVAL).acquire().await.unwrap_err();
    let (sent, ()) = tokio::join!(refusal("job"), outage);
    for (error, may_count) in [(sent, true), (refusal("other").await, false)] {
        assert!(matches!(error, AcquireError::NoQuorum { .. }), "{error}");
        assert_eq!(error.to_string().contains("its start may count"), may_count, "{error}");
    }
    slow.accept();
    assert!(matches!(refusal("job").await, AcquireError::AlreadyStarted { .. }));
}

#[tokio::test(start_paused = true)]
async fn where_a_majority_lost_its_data_the_user_decides() {
    let endpoints = MemoryEndpoints::with_seed(3, 3).unwrap();
    let client = client(&endpoints).await;
    let request = || client.lease("job").min_interval(INTERVAL).wait(Duration::from_secs(60));
    drop(request().acquire().await.unwrap());
    let forget = |server: &leasehold::memory::MemoryServer| {
        server.del("lh:started:job");
        server.restart();
    };
    forget(&endpoints.servers()[0]);
    let refused = request().acquire().await;
    assert!(matches!(refused, Err(AcquireError::AlreadyStarted { .. })), "two remember it: {refused:?}");
    endpoints.servers().iter().for_each(forget);
    let refused = request().acquire().await;
    assert!(matches!(refused, Err(AcquireError::StartUnknown { .. })), "{refused:?}");
    drop(request().on_unknown(OnUnknown::Run).acquire().await.unwrap());
    let refused = request().acquire().await;
    assert!(matches!(refused, Err(AcquireError::AlreadyStarted { .. })), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_kept_for_as_long_as_it_is_to_be_held_at_least() {
    let endpoints = MemoryEndpoints::with_seed(3, 4).unwrap();
    let client = client(&endpoints).await;
    drop(client.lease("job").hold_at_least(Duration::from_secs(60)).acquire().await.unwrap());
    sleep(Duration::from_secs(55)).await;
    let refused = client.lease("job").try_acquire().await;
    assert!(matches!(refused, Err(AcquireError::Held { .. })), "{refused:?}");
    drop(client.lease("job").acquire().await.unwrap());
}
