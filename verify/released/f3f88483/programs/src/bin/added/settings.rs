//! What was new for a service that has its own configuration, passwords and TLS, on real servers.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use leasehold::{Client, Credentials, Destination, LeaseName, Settings, Tls, admin};
use leasehold_once::RedisStreamRelay;
use serde_json::json;

use super::Finished;

const SECOND: Duration = Duration::from_secs(1);

pub(crate) async fn check(urls: &str) -> Finished {
    let urls: Vec<&str> = urls.trim().split(',').collect();
    deserialized(&urls).await?;
    passwords(&urls).await?;
    tls(urls[0]).await
}

async fn deserialized(urls: &[&str]) -> Finished {
    let settings: Settings = serde_json::from_value(json!({
        "endpoints": urls, "namespace": "settings", "user": null, "password": null, "application": "shop",
        "ttl_ms": 9_000, "min_ttl_ms": 5_000, "max_ttl_ms": 20_000, "wait_ms": 20_000,
        "request_timeout_ms": 2_000, "connect_timeout_ms": 20_000, "failovers": false,
        "tls_ca": null, "tls_cert": null, "tls_key": null, "tls_server_name": null,
    }))?;
    assert_eq!((settings.endpoints.len(), settings.ttl_ms), (3, Some(9_000)));
    admin::declare_new(settings.builder()?).await?;
    let builder = settings.apply_to(Client::builder().failovers(true))?;
    for report in admin::members(&builder).await? {
        assert_eq!((report.max_ttl, report.failovers), (Some(20 * SECOND), false));
    }
    let (locks, name) = (builder.connect().await?, LeaseName::from_text("pay ü")?);
    let lease = locks.lease(&name).acquire().await?;
    assert_eq!((lease.name(), lease.ttl()), ("pay ü", 9 * SECOND));
    drop(locks.elect(&name));
    Ok(lease.release().await?)
}

async fn passwords(urls: &[&str]) -> Finished {
    let (sender, asked) = mpsc::channel();
    let builder = Client::builder().endpoints(urls.to_vec()).credentials_for(move |server: &Destination| {
        let _ = sender.send((server.label.clone(), server.host.clone(), server.port));
        async { Ok::<_, std::io::Error>(Credentials::new("default", "word")) }
    });
    let _locks = builder.connect_timeout(20 * SECOND).connect().await?;
    let (label, host, port) = asked.recv()?;
    assert_eq!(label, format!("{host}:{}", port.ok_or("no port")?));
    Ok(())
}

/// These servers have no TLS, so this shows only that the settings are taken.
async fn tls(url: &str) -> Finished {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config =
        rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let config = config.with_root_certificates(rustls::RootCertStore::empty()).with_no_client_auth();
    let tls = Tls::from_rustls(config).server_name("redis.example.com");
    assert!(RedisStreamRelay::connect_with_tls(url, &tls).await.is_err());
    Client::builder().endpoints([url.replace("redis:", "rediss:")]).tls(tls).connect_lazy()?;
    Ok(())
}
