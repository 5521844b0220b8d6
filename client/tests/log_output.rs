//! Tests what the client logs: the lines and fields must not depend on the thread that writes them.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod common;

use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// A log in memory.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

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
    let lease = client.lease("job").acquire().await.unwrap();
    let token = lease.fencing_token();
    lease.release().await.unwrap();
    servers.server(0).kill().unwrap();
    common::eventually("the client notices", || format!("{client:?}").contains("Unreachable")).await;
    client.shutdown(Duration::ZERO).await;

    let lines = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    let wanted = [
        format!(
            "DEBUG leasehold::runtime::reports: lease granted lease.name=\"job\" lease.token={token} lease.generation=0 waited_ms="
        ),
        format!(
            "DEBUG leasehold::runtime::reports: lease released lease.name=\"job\" lease.token={token} lease.generation=0 confirmed=true"
        ),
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
