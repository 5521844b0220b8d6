//! Tests that an observer gets one report for each call, with the whole time that its caller waited.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold::AcquisitionOutcome::{Cancelled, Granted, Held, Invalid, Skipped};
use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquisitionReport, Client, Observer};
use tokio::time::{sleep, timeout};

#[derive(Default)]
struct Acquisitions(Mutex<Vec<AcquisitionReport>>);

impl Observer for Acquisitions {
    fn on_acquisition(&self, report: &AcquisitionReport) {
        self.0.lock().unwrap().push(report.clone());
    }
}

#[tokio::test(start_paused = true)]
async fn each_call_is_reported_once_with_its_whole_wait() {
    let (endpoints, reports) = (MemoryEndpoints::with_seed(3, 1).unwrap(), Arc::<Acquisitions>::default());
    let other = Client::builder().memory(&endpoints).connect().await.unwrap();
    let client = Client::builder().memory(&endpoints).observer(reports.clone()).connect().await.unwrap();
    let second = Duration::from_secs(1);

    let held = other.lease("order").acquire().await.unwrap();
    client.lease("order").wait(second * 2).acquire().await.unwrap_err();
    timeout(second * 3, client.lease("order").acquire()).await.unwrap_err();
    let release = async {
        sleep(second * 5).await;
        held.release().await.unwrap();
    };
    let (lease, ()) = tokio::join!(client.lease("stock").and("order").acquire(), release);
    drop(lease.unwrap());
    let _slots =
        [other.lease("import.1").acquire().await.unwrap(), other.lease("import.2").acquire().await.unwrap()];
    client.lease("import").holders(2).wait(second).acquire().await.unwrap_err();
    drop(client.lease("report").min_interval(second * 60).acquire().await.unwrap());
    client.lease("report").min_interval(second * 60).acquire().await.unwrap_err();
    client.lease("").acquire().await.unwrap_err();

    sleep(second).await;
    let reports = reports.0.lock().unwrap();
    let seen: Vec<_> =
        reports.iter().map(|report| (&*report.name, report.outcome, report.latency.as_secs())).collect();
    let expected = [
        ("order", Held, 2),
        ("order", Cancelled, 3),
        ("stock", Granted, 5),
        ("import", Held, 1),
        ("report", Granted, 0),
        ("report", Skipped, 0),
        ("", Invalid, 0),
    ];
    assert_eq!(seen, expected);
}
