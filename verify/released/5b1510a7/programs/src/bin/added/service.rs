//! What was new for a service that reports its health, and stops gracefully.

use std::time::Duration;

use leasehold::{Client, LossReason, RunOutcome, WorkLost};

use super::Finished;

const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) async fn check(urls: &str) -> Finished {
    let builder = Client::builder().endpoints(urls.trim().split(','));
    let locks = builder.request_timeout(PATIENCE).connect_timeout(PATIENCE).connect().await?;
    locks.wait_until_ready(PATIENCE).await?;
    assert!(locks.is_ready());

    assert_eq!(locks.lease("sum").run(|_| async { 7 }).await?.into_result()?, 7);
    let lost: Result<(), WorkLost> = RunOutcome::Lost(LossReason::Expired).into_result();
    assert_eq!(lost.map_err(|lost| lost.reason), Err(LossReason::Expired));

    let lease = locks.lease("relay").acquire().await?;
    assert!(!lease.is_shutting_down());
    let work = async {
        lease.shutting_down().await;
        assert!(lease.is_shutting_down() && lease.is_valid());
        lease.release().await
    };
    let (released, _) = tokio::join!(work, locks.shutdown(PATIENCE));
    Ok(released?)
}
