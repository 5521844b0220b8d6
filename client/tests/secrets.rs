//! Tests that no log line of any crate, at any level, contains a password. This is a separate program,
//! because the log is shared.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod common;

use std::sync::Mutex;
use std::time::Duration;

use leasehold::{Client, Credentials, admin};
use leasehold_test_servers::{RedisServers, ServerOptions};

const SECRETS: [&str; 3] = ["first-of-three-secrets", "second-of-three-secrets", "third-of-three-secrets"];

/// All log lines.
struct Log(Mutex<String>);

static LOG: Log = Log(Mutex::new(String::new()));

impl log::Log for Log {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        let line = format!("{} {}: {}\n", record.level(), record.target(), record.args());
        self.0.lock().unwrap().push_str(&line);
    }

    fn flush(&self) {}
}

#[tokio::test(flavor = "multi_thread")]
async fn no_password_is_logged() {
    log::set_logger(&LOG).unwrap();
    log::set_max_level(log::LevelFilter::Trace);
    let [first, second, wrong] = SECRETS;
    let servers = RedisServers::start_with(ServerOptions::default().setting("requirepass", first)).unwrap();
    admin::declare_new(common::builder(&servers)).await.unwrap();

    let word = std::sync::Arc::new(Mutex::new(first));
    let kept = std::sync::Arc::clone(&word);
    let urls = servers.servers().iter().map(|server| format!("redis://127.0.0.1:{}", server.port()));
    let builder =
        Client::builder().endpoints(urls).connect_timeout(Duration::from_secs(10)).credentials(move |_| {
            std::future::ready(Ok::<_, std::io::Error>(Credentials::password(*kept.lock().unwrap())))
        });
    let client = common::connect(builder.clone()).await;
    let lease = client.lease("job").acquire().await.unwrap();
    // The first waiter makes fred log in too, to subscribe.
    client.lease("job").wait(Duration::from_millis(100)).acquire().await.unwrap_err();
    let has_subscribed = || servers.servers().iter().all(|server| server.says("PUBSUB CHANNELS", "wake"));
    common::eventually("it has subscribed", has_subscribed).await;
    for server in servers.servers() {
        server.command(&["CONFIG", "SET", "requirepass", second]).unwrap();
    }
    *word.lock().unwrap() = wrong;
    client.reauthenticate().await.unwrap_err();
    let refused = builder.connect_timeout(Duration::from_millis(500)).connect().await.unwrap_err();
    *word.lock().unwrap() = second;
    client.reauthenticate().await.unwrap();
    lease.release().await.unwrap();

    let logged = LOG.0.lock().unwrap().clone();
    for told in ["leasehold::", "fred::", "endpoint is ready", "WRONGPASS"] {
        assert!(logged.contains(told), "the log is not seen any more: {told}");
    }
    for text in [logged, format!("{refused} {refused:?}")] {
        let found = text.lines().find(|line| SECRETS.iter().any(|secret| line.contains(secret)));
        assert_eq!(found, None, "a password shows");
    }
}
