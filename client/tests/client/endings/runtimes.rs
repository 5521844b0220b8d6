//! Tests leases that outlive the runtime on which they were acquired.

use std::sync::mpsc;
use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, Lease, LossReason};
use tokio::runtime::{Builder, Runtime};

use crate::common;

/// Short, so that leases are renewed, but long enough for a busy machine.
const TTL: Duration = Duration::from_secs(3);

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

/// Runs `work` on a new thread, which must end without a panic and in time.
fn ends<T: Send + 'static>(what: &str, work: impl FnOnce() -> T + Send + 'static) -> T {
    let (done, outcome) = mpsc::channel();
    let thread = std::thread::spawn(move || done.send(work()));
    match outcome.recv_timeout(Duration::from_secs(20)) {
        Ok(value) => value,
        Err(mpsc::RecvTimeoutError::Timeout) => panic!("it hangs: {what}"),
        Err(mpsc::RecvTimeoutError::Disconnected) => panic!("it panicked: {what}: {:?}", thread.join()),
    }
}

/// A lease on real servers whose holder's runtime has ended.
fn orphan(name: &'static str) -> (leasehold_test_servers::RedisServers, Lease) {
    ends("the runtime", move || {
        let runtime = runtime();
        let (servers, lease) = runtime.block_on(async {
            let (servers, client) = common::connected().await;
            let lease = client.lease(name).ttl(TTL).acquire().await.unwrap();
            (servers, lease)
        });
        drop(runtime);
        (servers, lease)
    })
}

#[test]
fn a_runtime_that_ends_with_leases_held_neither_panics_nor_hangs() {
    let (_servers, lease) = orphan("job");
    ends("the drop of a lease", move || drop(lease));
}

#[test]
fn a_lease_outlives_the_runtime_it_was_acquired_on() {
    let (_servers, lease) = orphan("job");
    std::thread::sleep(TTL * 3 / 2);
    assert!(lease.is_valid(), "it was not renewed");
    ends("the release", move || runtime().block_on(lease.release())).unwrap();
}

#[test]
fn the_loss_of_an_orphan_is_told_on_another_runtime() {
    let (servers, lease) = orphan("job");
    drop(servers);
    let reason = ends("the loss", move || runtime().block_on(lease.lost()));
    assert_eq!(reason, LossReason::Expired);
}

#[test]
fn an_acquisition_on_another_runtime_comes_to_an_end() {
    let client = ends("the first runtime", || {
        let runtime = runtime();
        runtime.block_on(async {
            let endpoints = MemoryEndpoints::new(3).unwrap();
            Client::builder().memory(&endpoints).connect().await.unwrap()
        })
    });
    let refused = ends("the acquisition", move || {
        let client = client;
        runtime().block_on(client.lease("job").wait(Duration::ZERO).acquire())
    });
    assert!(matches!(refused, Err(AcquireError::Shutdown)), "nobody is there to carry it out: {refused:?}");
}

#[test]
fn a_runtime_that_ends_in_the_middle_of_everything_neither_panics_nor_hangs() {
    for millis in [0, 1, 3, 10] {
        ends("the runtime", move || {
            let runtime = runtime();
            runtime.block_on(async {
                let endpoints = MemoryEndpoints::new(3).unwrap();
                let client = Client::builder().memory(&endpoints).connect().await.unwrap();
                for number in 0..50 {
                    let request = client.lease(format!("job:{}", number % 5));
                    tokio::spawn(async move { request.acquire().await.unwrap().lost().await });
                }
                tokio::time::sleep(Duration::from_millis(millis)).await;
            });
        });
    }
}

#[test]
fn a_lease_can_be_used_from_another_runtime_while_its_own_lives() {
    let home = runtime();
    let endpoints = MemoryEndpoints::new(3).unwrap();
    let client = home.block_on(Client::builder().memory(&endpoints).connect()).unwrap();
    let reason = ends("work elsewhere", move || {
        runtime().block_on(async move {
            let lease = client.lease("job").acquire().await.unwrap();
            lease.validate().await.unwrap();
            let over = lease.lost();
            lease.release().await.unwrap();
            over.await
        })
    });
    assert_eq!(reason, LossReason::Released);
    drop(home);
}
