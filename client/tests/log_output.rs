//! Tests what the client logs: the lines and fields must not depend on the thread that writes them.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod common;

use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use futures::future::try_join_all;
use leasehold::Renewal;

/// A log in memory.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
    }
}

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn lines_have_their_level_module_and_fields_and_are_written_when_shutdown_returns() {
    let log = Log::default();
    let writer = log.clone();
    tracing_subscriber::fmt()
        .with_max_level(tracing::Level::DEBUG)
        .with_writer(move || writer.clone())
        .init();
    let (mut servers, client) = common::connected().await;
    let unix_ms = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis();
    let asked_ms = unix_ms();
    // In the background, a renewal is repeated if an endpoint finishes its handshake while it is under way.
    let lease = client.lease("job").renewal(Renewal::Manual).acquire().await.unwrap();
    let token = lease.fencing_token();
    lease.renew().await.unwrap();
    client.lease("job").try_acquire().await.unwrap_err();
    // The first waiter makes fred subscribe.
    client.lease("job").wait(Duration::from_millis(100)).acquire().await.unwrap_err();
    lease.release().await.unwrap();
    let on_heartbeat =
        |number| client.lease(format!("many:{number}")).renewal(Renewal::OnHeartbeat).acquire();
    let many = try_join_all((0..400).map(on_heartbeat)).await.unwrap();
    // Many of them are due by then, and wait only for a heartbeat.
    common::eventually("40 % of the TTL has passed", || many[399].remaining() < Duration::from_secs(6)).await;
    many.iter().for_each(|lease| lease.heartbeat());
    common::eventually("the bucket's delays are logged", || log.text().contains("token bucket")).await;
    drop(many);
    let short = client.lease("short").ttl(Duration::from_secs(3)).acquire().await.unwrap();
    common::eventually("it has all locks", || short.votes() == 3).await;
    common::take_over(&servers.servers()[1], "short", Duration::from_secs(30));
    common::eventually("the missing lock is logged", || log.text().contains("keeps another lock")).await;
    drop(short);
    let builder = common::builder(&servers).max_ttl(Duration::from_secs(20));
    leasehold::internal::admin::Operator::LOG.move_set(&builder, &builder, &[]).await.unwrap();
    client.lease("job").try_acquire().await.unwrap_err();
    let changed = format!(
        "to restore it, run `leasehold members move --max-ttl 30 --endpoints {}` (this ends all leases, and a scheduled job may be \
         skipped) old_ttl_ms=30000 new_ttl_ms=20000",
        servers.urls().join(",")
    );
    common::eventually("the set's new longest TTL is logged", || log.text().contains(&changed)).await;
    servers.server(0).kill().unwrap();
    common::eventually("the client notices", || format!("{client:?}").contains("Unreachable")).await;
    client.shutdown(Duration::ZERO).await;

    let lines = log.text();
    let (_, rest) = lines.split_once("lease.granted_unix_ms=").unwrap();
    let granted_ms: u128 = rest.split(' ').next().unwrap().parse().unwrap();
    assert!((asked_ms..unix_ms()).contains(&granted_ms));
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let line = |message: &str, generation: u32| {
        format!(
            "DEBUG leasehold::runtime::reports: {message} lease.name=\"job\" lease.token={token} lease.generation={generation} \
             lease.node=\"{host}:{}\" lease.ttl_ms=10000 lease.granted_unix_ms={granted_ms}",
            std::process::id()
        )
    };
    let wanted = [
        line("lease granted", 0) + " waited_ms=",
        line("lease renewed", 1),
        line("lease released", 1) + " confirmed=true",
        "DEBUG lease.acquire{lease.name=\"job\"}: leasehold::runtime::acquisition: lease refused".to_owned(),
        "reason=lease \"job\" is held by this client: another task".to_owned(),
        "INFO leasehold::runtime::reports: the token bucket has spread out renewals".to_owned(),
        format!(
            "INFO leasehold::runtime::driver: endpoint is ready endpoint=\"127.0.0.1:{}\"",
            servers.servers()[0].port()
        ),
        // The Redis driver logs through the crate `log`.
        " fred::".to_owned(),
    ];
    for wanted in wanted {
        assert!(lines.contains(&wanted), "no line has {wanted:?}:\n{lines}");
    }
}
