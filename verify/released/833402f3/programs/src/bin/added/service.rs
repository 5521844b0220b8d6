//! What was new for a service that waits for its servers, and for an operator's program.

use std::time::Duration;

use leasehold::admin::{self, AdminError};
use leasehold::memory::MemoryServer;
use leasehold::{Client, LossReason};
use released_833402f3::assert_samples;

use super::Finished;

const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) async fn check(urls: &str) -> Finished {
    let urls: Vec<&str> = urls.trim().split(',').collect();
    let builder = |urls: &[&str]| {
        Client::builder().endpoints(urls.to_vec()).request_timeout(PATIENCE).connect_timeout(PATIENCE)
    };
    let locks = builder(&urls).connect().await?;
    locks.wait_until_ready(PATIENCE).await?;
    assert_eq!(locks.metrics().sets(), 1);
    assert_samples(&locks.metrics().to_string(), "leasehold.metrics");
    assert!(!LossReason::RivalSet.to_string().is_empty());
    let _: fn(&MemoryServer) = MemoryServer::keep_copies;

    // These servers are no cluster.
    assert!(
        matches!(admin::spread(&builder(&urls), 2).await, Err(AdminError::Sets { problem }) if !problem.is_empty())
    );
    let several = admin::declare_new_sets(builder(&urls).namespace("several"), 2).await;
    assert!(matches!(several, Err(AdminError::Sets { .. })), "{several:?}");

    admin::declare_new_sets(builder(&urls[..1]).namespace("small"), 1).await?;
    let longer = builder(&urls).namespace("small");
    for report in admin::members(&longer).await? {
        assert_eq!((report.list_problem.is_some(), report.set), (true, None::<usize>));
    }
    let forced = admin::force_new(longer).await;
    assert!(matches!(&forced, Err(AdminError::ListDiffers { problem }) if !problem.is_empty()), "{forced:?}");
    Ok(())
}
