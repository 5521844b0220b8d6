//! What was new for clients that leave the creation of a set to an operator, and for that operator's program.

use std::time::Duration;

use leasehold::{Client, Settings, admin};

use super::Finished;

const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) async fn check(urls: &str) -> Finished {
    let builder = Client::builder().endpoints(urls.trim().split(',')).auto_create(false);
    let builder = builder.request_timeout(PATIENCE).connect_timeout(PATIENCE);
    let own = builder.clone().namespace("own");
    let quarantine: Option<Duration> = admin::create_set(&own).await?;
    assert!(quarantine.is_some_and(|left| !left.is_zero()));
    assert_eq!(admin::create_sets(&own, 1).await?, None);

    let locks = builder.clone().connect().await?;
    locks.lease("report").once_per(Duration::from_secs(3_600)).wait(PATIENCE).acquire().await?.release().await?;
    let next_start: Option<Duration> = admin::status(&builder, Some("report"), 1).await?.leases[0].next_start;
    assert!(next_start.is_some_and(|left| !left.is_zero()));

    let settings: Settings = serde_json::from_str(r#"{"auto_create": false}"#)?;
    assert_eq!(settings.auto_create, Some(false));
    Ok(())
}
