//! What was new for a service that sorts its errors, and takes its URLs from redis-py.

use std::time::Duration;

use leasehold::{Client, ConnectError, HolderError, ReleaseError, RenewError, Settings, Tls, ValidateError};
use serde_json::json;

use super::Finished;

const PATIENCE: Duration = Duration::from_secs(20);

pub(crate) async fn check(urls: &str) -> Finished {
    let urls: Vec<String> = urls.trim().split(',').map(|url| format!("{url}?socket_timeout=5")).collect();
    let builder = Client::builder().endpoints(urls).request_timeout(PATIENCE).connect_timeout(PATIENCE);
    builder.check_endpoints()?;
    builder.prepare_fork()?;
    errors(builder.connect().await?).await?;
    unverified_tls()
}

async fn errors(locks: Client) -> Finished {
    assert!(!locks.needs_operator());
    let lease = locks.lease("job").acquire().await?;
    let held = locks.lease("job").try_acquire().await.err().ok_or("granted twice")?;
    assert!(held.is_held() && held.is_retryable() && !held.is_unavailable() && !held.is_invalid());
    let invalid = locks.lease("").try_acquire().await.err().ok_or("an empty name was granted")?;
    assert!(invalid.is_invalid() && !invalid.is_retryable());
    lease.release().await?;
    locks.disconnect();
    assert!(locks.lease("job").try_acquire().await.is_err());

    let _: fn(&ConnectError) -> bool = ConnectError::is_retryable;
    let _: fn(&HolderError) -> bool = HolderError::is_retryable;
    let _: fn(&ValidateError) -> bool = ValidateError::is_lost;
    let _: fn(&ReleaseError) -> bool = ReleaseError::is_lost;
    let _: fn(&RenewError) -> bool = RenewError::is_lost;
    Ok(())
}

/// No server here has TLS, so this shows only that the settings are taken.
fn unverified_tls() -> Finished {
    let url = "rediss://127.0.0.1:1?ssl_cert_reqs=none&db=0";
    let settings: Settings = serde_json::from_value(json!({ "endpoints": [url], "tls_insecure": true }))?;
    assert_eq!(settings.tls_insecure, Some(true));
    settings.builder()?.tls(Tls::default().insecure()).connect_lazy()?;
    Ok(())
}
