//! Tests what errors and the log say if the caller itself is the cause: it waits for itself, is late, or is paused.

use std::io::{self, Read as _, Seek as _};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use futures::poll;
use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquireError, Client, RunOutcome};
use tokio::time::{advance, sleep, timeout};

const HOUR: Duration = Duration::from_secs(3_600);
const OWN: &str = "held by this client";

async fn clients() -> [Client; 2] {
    let endpoints = MemoryEndpoints::with_seed(3, 1).unwrap();
    let connect = async || Client::builder().memory(&endpoints).connect().await.unwrap();
    [connect().await, connect().await]
}

/// What this thread logs meanwhile. Clients of endpoints in memory run on it.
async fn log_of(work: impl Future<Output = ()>) -> String {
    let file = Arc::new(tempfile::tempfile().unwrap());
    let _log =
        tracing::subscriber::set_default(tracing_subscriber::fmt().with_writer(Arc::clone(&file)).finish());
    work.await;
    let mut text = String::new();
    (&*file).seek(io::SeekFrom::Start(0)).and_then(|_| (&*file).read_to_string(&mut text)).unwrap();
    text
}

#[tokio::test(start_paused = true)]
async fn a_long_wait_for_a_lease_of_the_same_client_is_logged_once() {
    for (holders, wait, lines) in
        [(1, HOUR, 1), (2, Duration::from_secs(60), 1), (2, HOUR, 2), (1, Duration::from_secs(9), 0)]
    {
        let log = log_of(async {
            let [client, _] = clients().await;
            let request = || client.lease("job").holders(holders).wait(Duration::MAX).acquire();
            let _outer = join_all((0..holders).map(|_| request())).await;
            timeout(wait, request()).await.unwrap_err();
        });
        let log = log.await;
        assert_eq!(
            log.lines().filter(|line| line.contains(OWN) && line.contains("job")).count(),
            lines,
            "{log}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_logs_one_line_if_work_outlasts_its_drain() {
    for (drain, lines) in [(Duration::from_secs(1), 1), (HOUR, 0)] {
        let log = log_of(async {
            let [client, _] = clients().await;
            for name in ["job:1", "job:2"] {
                tokio::spawn(client.lease(name).run(async |_| sleep(Duration::from_secs(8)).await));
            }
            sleep(Duration::from_secs(1)).await;
            client.shutdown(drain).await;
        });
        let log = log.await;
        assert_eq!(
            log.lines().filter(|line| line.contains("after its drain") && line.contains("job:")).count(),
            lines,
            "{log}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn tasks_that_take_turns_and_other_clients_leave_the_log_empty() {
    let log = log_of(async {
        let [client, other] = clients().await;
        let turn = || client.lease("busy").wait(HOUR).run(async |_| sleep(Duration::from_secs(2)).await);
        assert!(join_all((0..100).map(|_| turn())).await.iter().all(Result::is_ok));
        let _theirs = other.lease("job").acquire().await.unwrap();
        assert!(client.lease("job").wait(HOUR).acquire().await.unwrap_err().is_held());
    });
    let log = log.await;
    assert!(!log.contains("WARN"), "{log}");
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_was_blocked_is_told_that_it_was_late() {
    let [client, _] = clients().await;
    let mut acquisition = Box::pin(client.lease("job").ttl(Duration::from_secs(30)).try_acquire());
    assert!(poll!(&mut acquisition).is_pending());
    sleep(Duration::from_secs(5)).await;
    let error = acquisition.await.unwrap_err();
    assert!(matches!(error, AcquireError::ValidityExhausted { .. }));
    assert!(
        error.to_string().contains("its caller was late") && !error.to_string().contains("TTL"),
        "{error}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_pause_is_one_reason_in_the_log_and_in_errors_and_finished_work_stays_finished() {
    let log = log_of(async {
        let [client, _] = clients().await;
        let lease = client.lease("other").acquire().await.unwrap();
        let mut terms = 0;
        let lead = |_| {
            terms += 1;
            let pause = if terms == 1 { HOUR } else { Duration::ZERO };
            async move { tokio::join!(advance(pause), sleep(2 * pause)) }
        };
        client.elect("relay").run(lead).await.unwrap();
        let error = lease.release().await.unwrap_err();
        assert!(error.to_string().ends_with("this process or its machine was paused"), "{error}");
        let outcome = RunOutcome::Done { value: 7, release: Err(error) };
        assert_eq!(outcome.into_result(), Ok(7));
    });
    let log = log.await;
    let reasons: Vec<_> =
        log.lines().filter(|line| line.contains("relay") && line.contains("reason")).collect();
    assert!(matches!(reasons[..], [line] if line.contains("its machine was paused")), "{log}");
}
