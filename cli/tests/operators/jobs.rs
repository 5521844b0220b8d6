//! What `leasehold status` says of a scheduled job whose end was not recorded.

use std::time::Duration;

use leasehold::{Client, admin};
use leasehold_test_servers::RedisServers;

use crate::{leasehold, text};

const GONE: &str = "no longer running; no end was recorded, so it may have finished or crashed";

#[tokio::test(flavor = "multi_thread")]
async fn a_run_without_an_end_is_not_called_running_once_it_has_left_its_lease() {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    let patience = Duration::from_secs(10);
    let builder =
        Client::builder().endpoints(servers.urls()).connect_timeout(patience).request_timeout(patience);
    admin::declare_new(builder.clone()).await.unwrap();
    let client = builder.connect().await.unwrap();
    let status = || text(&leasehold(&["status", "payout"], &urls));

    let lease = client.lease("payout").min_interval(Duration::from_secs(3_600)).acquire().await.unwrap();
    // The client writes the record of the run in the background.
    let during = (0..100).map(|_| status()).find(|shown| shown.contains("last run")).unwrap();
    assert!(during.contains("ended        not yet: it is running") && !during.contains(GONE), "{during}");

    drop(lease);
    client.lease("payout").acquire().await.unwrap().release().await.unwrap();
    let program = env!("CARGO_BIN_EXE_leasehold");
    let before_rerun = status();
    let during_rerun = text(&leasehold(&["run", "payout", "--", program, "status", "payout"], &urls));
    for shown in [before_rerun, during_rerun, status()] {
        assert!(
            shown.contains(GONE) && !shown.contains("still be running") && !shown.contains("is running"),
            "{shown}"
        );
        assert!(
            shown.contains("not shown    runs without --min-interval") && shown.contains("first check"),
            "{shown}"
        );
    }
}
