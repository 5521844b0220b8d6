//! Tests that an election has one leader at a time, and always another one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, LeaseHandle};

async fn client(endpoints: &MemoryEndpoints) -> Client {
    Client::builder().memory(endpoints).ttl(Duration::from_secs(5)).connect().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_loses_its_term_is_dropped_and_elected_again() {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let terms = Arc::new(AtomicU32::new(0));
    let election = tokio::spawn({
        let client = client(&endpoints).await;
        let terms = Arc::clone(&terms);
        async move {
            let lead = |term: LeaseHandle| {
                let number = terms.fetch_add(1, Ordering::Relaxed);
                async move {
                    if number == 0 {
                        // Only the loss of the lease ends the first term.
                        std::future::pending::<()>().await;
                    }
                    term.fencing_token()
                }
            };
            client.elect("relay").run(lead).await
        }
    });
    while terms.load(Ordering::Relaxed) == 0 {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    endpoints.servers().iter().for_each(|server| server.hang());
    // Longer than a lease lasts without replies.
    tokio::time::sleep(Duration::from_secs(120)).await;
    assert_eq!(terms.load(Ordering::Relaxed), 1);
    endpoints.servers().iter().for_each(|server| server.resume());
    election.await.unwrap().unwrap();
    assert_eq!(terms.load(Ordering::Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn the_next_one_leads_when_a_term_ends() {
    let endpoints = MemoryEndpoints::with_seed(3, 2).unwrap();
    let leaders = Arc::new(AtomicU32::new(0));
    let mut elections = Vec::new();
    for _ in 0..5 {
        let client = client(&endpoints).await;
        let leaders = Arc::clone(&leaders);
        elections.push(tokio::spawn(async move {
            let lead = |_| async {
                assert_eq!(leaders.fetch_add(1, Ordering::Relaxed), 0, "two at once");
                tokio::time::sleep(Duration::from_secs(60)).await;
                leaders.fetch_sub(1, Ordering::Relaxed);
            };
            client.elect("relay").run(lead).await
        }));
    }
    for election in elections {
        election.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn what_waiting_cannot_cure_is_an_error() {
    let endpoints = MemoryEndpoints::new(3).unwrap();
    let ten_s = Duration::from_secs(10);
    let _first = Client::builder().memory(&endpoints).max_ttl(ten_s).connect().await.unwrap();
    let client = client(&endpoints).await;
    let refused = client.elect("relay").ttl(ten_s * 2).run(|_| async {}).await;
    assert!(matches!(refused, Err(AcquireError::TtlTooLong { max, .. }) if max == ten_s), "{refused:?}");
    let refused = client.elect("").run(|_| async {}).await;
    assert!(matches!(refused, Err(AcquireError::Name(_))), "{refused:?}");
    client.shutdown(Duration::ZERO).await;
    let refused = client.elect("relay").run(|_| async {}).await;
    assert!(matches!(refused, Err(AcquireError::Shutdown)), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn followers_lead_in_the_order_in_which_they_came_however_long_they_wait() {
    let endpoints = MemoryEndpoints::with_seed(3, 3).unwrap();
    let (order, mut led) = tokio::sync::mpsc::unbounded_channel();
    for number in 0..5 {
        let (election, order) = (client(&endpoints).await.elect("relay"), order.clone());
        tokio::spawn(election.run(move |_| {
            order.send(number).unwrap();
            tokio::time::sleep(Duration::from_secs(100))
        }));
        tokio::time::sleep(Duration::from_secs(7)).await;
    }
    for number in 0..5 {
        assert_eq!(led.recv().await, Some(number));
    }
}
