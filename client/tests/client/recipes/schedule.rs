//! Tests that a scheduled job starts once in each period, on all machines together.

use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, OnUnknown};
use tokio::time::{Instant, sleep, sleep_until};

const PERIOD: Duration = Duration::from_secs(300);

async fn client(endpoints: &MemoryEndpoints) -> Client {
    Client::builder().memory(endpoints).connect().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_job_starts_once_in_each_period_however_short_it_is() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let machines = [client(&endpoints).await, client(&endpoints).await, client(&endpoints).await];
    for tick in 0..5_u32 {
        let mut starts = 0;
        for machine in &machines {
            match machine.lease("job").once_per(PERIOD).run(|_| async {}).await {
                Ok(_) => starts += 1,
                Err(error) => assert!(matches!(error, AcquireError::AlreadyStarted { .. }), "{error}"),
            }
            sleep(Duration::from_millis(700)).await;
        }
        assert_eq!(starts, 1, "tick {tick}");
        // Clocks differ, so a tick may come early.
        sleep(PERIOD - Duration::from_secs(4)).await;
    }
}

const HOUR: Duration = Duration::from_secs(3_600);
const MINUTE: Duration = Duration::from_secs(60);

/// Requests an hourly job that ends at once. Returns whether it started.
async fn starts(machine: &Client) -> bool {
    match machine.lease("job").once_per(HOUR).run(|_| async {}).await {
        Ok(_) => true,
        Err(AcquireError::AlreadyStarted { .. }) => false,
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_that_comes_late_costs_no_other_tick() {
    let endpoints = MemoryEndpoints::with_seed(3, 5).unwrap();
    let machines = [client(&endpoints).await, client(&endpoints).await];
    let midnight = Instant::now();
    // The minute at which each machine calls, for each tick.
    let ticks = [[7, 7], [0, 1], [29, 30], [0, 0], [10, 25], [12, 12], [30, 30], [0, 29], [0, 0]];
    for (hour, minutes) in ticks.into_iter().enumerate() {
        let mut count = 0;
        for (machine, minute) in machines.iter().zip(minutes) {
            sleep_until(midnight + HOUR * u32::try_from(hour).unwrap() + MINUTE * minute).await;
            count += u32::from(starts(machine).await);
        }
        assert_eq!(count, 1, "at {hour} o'clock, called at {minutes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn who_asks_more_often_than_once_in_a_period_starts_the_job_once_in_each() {
    for minutes in [1, 5, 7, 11, 13, 20, 29] {
        let endpoints = MemoryEndpoints::with_seed(3, 6).unwrap();
        let machine = client(&endpoints).await;
        let mut last = None::<Instant>;
        for _ in 0..10 * 60 / minutes {
            if starts(&machine).await {
                let since = last.replace(Instant::now()).map_or(HOUR, |last| last.elapsed());
                assert!(since >= HOUR * 9 / 10, "again after {since:?}, asked for every {minutes} minutes");
            }
            sleep(MINUTE * minutes).await;
        }
        assert!(last.unwrap().elapsed() <= HOUR + MINUTE * minutes, "asked for every {minutes} minutes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_that_an_older_client_recorded_counts_for_nine_tenths_of_the_period() {
    let endpoints = MemoryEndpoints::with_seed(3, 7).unwrap();
    let machine = client(&endpoints).await;
    let recorded = (HOUR * 9 / 10).as_millis().try_into().unwrap();
    machine.lease("job").try_acquire().await.unwrap().release().await.unwrap();
    for server in endpoints.servers() {
        assert!(server.set_nx_px("lh:started:job", "an older client", Duration::from_millis(recorded)));
    }
    sleep(MINUTE * 53).await;
    assert!(!starts(&machine).await);
    sleep(MINUTE * 2).await;
    assert!(starts(&machine).await);
}

/// The marks of the first start still exist when an older client, which writes none, starts the job.
#[tokio::test(start_paused = true)]
async fn a_late_call_does_not_repeat_the_start_of_an_older_client() {
    let endpoints = MemoryEndpoints::with_seed(3, 9).unwrap();
    let machine = client(&endpoints).await;
    assert!(starts(&machine).await);
    sleep(HOUR).await;
    for server in endpoints.servers() {
        assert!(server.set_nx_px("lh:started:job", "an older client", HOUR * 9 / 10));
    }
    sleep(MINUTE * 10).await;
    assert!(!starts(&machine).await);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_takes_long_elsewhere_is_not_waited_for() {
    let endpoints = MemoryEndpoints::with_seed(3, 2).unwrap();
    let here = client(&endpoints).await;
    let there = client(&endpoints).await;
    let _lease = there.lease("job").once_per(PERIOD).acquire().await.unwrap();
    let begun = Instant::now();
    let refused = here.lease("job").once_per(PERIOD).wait(PERIOD).acquire().await;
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
    let (lease, ()) = tokio::join!(client.lease("job").once_per(PERIOD).acquire(), outage);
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
    let refusal = async |name| client.lease(name).once_per(PERIOD).acquire().await.unwrap_err();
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
    let request = || client.lease("job").once_per(PERIOD).wait(Duration::from_secs(60));
    drop(request().acquire().await.unwrap());
    endpoints.servers()[0].flush();
    let refused = request().acquire().await;
    assert!(matches!(refused, Err(AcquireError::AlreadyStarted { .. })), "two remember it: {refused:?}");
    endpoints.servers().iter().for_each(|server| server.flush());
    let refused = request().on_unknown(OnUnknown::Skip).acquire().await;
    assert!(matches!(refused, Err(AcquireError::StartUnknown { .. })), "{refused:?}");
    drop(request().acquire().await.unwrap());
    let refused = request().on_unknown(OnUnknown::Skip).acquire().await;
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
