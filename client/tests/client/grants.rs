//! A service that acquires one lease after another, and records every refusal.

use std::time::{Duration, Instant};

use leasehold::Client;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// The pause between two leases, to avoid loading the machine.
const INTERVAL: Duration = Duration::from_millis(10);
/// Longer than anything takes on a busy machine, but shorter than any quarantine.
const WAIT: Duration = Duration::from_secs(5);

/// The service's results.
#[derive(Debug, Default)]
pub(crate) struct Seen {
    pub(crate) grants: usize,
    /// The error of each attempt that got no lease.
    pub(crate) refusals: Vec<String>,
    /// The longest time from one grant to the next.
    pub(crate) longest_pause: Duration,
}

pub(crate) struct Grants {
    stop: oneshot::Sender<()>,
    service: JoinHandle<Seen>,
}

impl Grants {
    /// Starts the service. Each lease is free, so only endpoints can delay it. After five seconds, an
    /// acquisition is refused.
    pub(crate) fn start(client: &Client) -> Self {
        let (stop, mut stopped) = oneshot::channel();
        let client = client.clone();
        let service = tokio::spawn(async move {
            let (mut seen, mut granted_at) = (Seen::default(), Instant::now());
            for number in 0.. {
                if stopped.try_recv().is_ok() {
                    break;
                }
                match client.lease(format!("service:{number}")).wait(WAIT).acquire().await {
                    Ok(lease) => {
                        seen.grants += 1;
                        seen.longest_pause = seen.longest_pause.max(granted_at.elapsed());
                        granted_at = Instant::now();
                        drop(lease);
                    }
                    Err(error) => seen.refusals.push(error.to_string()),
                }
                tokio::time::sleep(INTERVAL).await;
            }
            seen.longest_pause = seen.longest_pause.max(granted_at.elapsed());
            seen
        });
        Self { stop, service }
    }

    pub(crate) async fn end(self) -> Seen {
        self.stop.send(()).unwrap();
        self.service.await.unwrap()
    }
}
