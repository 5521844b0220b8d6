//! What was new for a service that explains its errors.

use std::time::Duration;

use leasehold::{Client, ClientBuilder, admin};

use super::Finished;

const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) async fn check(urls: &str) -> Finished {
    let locks = builder(urls, "/0/").connect().await?;
    assert!(!locks.is_denied());
    let lease = locks.lease("job").acquire().await?;
    let handle = lease.handle();
    assert_eq!(handle.explain_loss(), None::<String>);
    lease.release().await?;
    assert!(handle.explain_loss().is_some());

    let reports = admin::members(&builder(urls, "?username=nobody&password=wrong")).await?;
    assert_eq!(reports.iter().filter(|report| report.is_denied).count(), 3);
    Ok(())
}

fn builder(urls: &str, suffix: &str) -> ClientBuilder {
    let urls = urls.trim().split(',').map(|url| format!("{url}{suffix}"));
    Client::builder().endpoints(urls).request_timeout(PATIENCE).connect_timeout(PATIENCE)
}
