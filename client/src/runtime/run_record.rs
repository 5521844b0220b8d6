//! Records who runs a scheduled job, and how that run ends. No start depends on the record, only what a refused caller is told.

use std::future::ready;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use leasehold_proto::{FencingToken, LeaseName};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::endpoint::{CallError, Endpoint};
use crate::runtime::set::Set;
use crate::system::clock;
use crate::system::sync::lock;

/// How long endpoints remember who ran a scheduled job. Longer than the longest interval.
const RUN_TTL_MS: u64 = 40 * 24 * 3_600_000;
/// How often a record is sent to an endpoint whose connection closes under it.
const WRITES_MAX: u32 = 3;

/// The status of a run that has failed, and has no exit status.
pub(crate) const FAILED: u8 = 1;
/// The status of a run that has lost its lease, as from the command.
pub(crate) const LOST: u8 = 124;

/// One run of a job, which all handles of its lease share.
pub(crate) struct RunRecord {
    key: String,
    token: FencingToken,
    /// The status of a failure that the holder has reported; otherwise 0.
    failure: AtomicU8,
    /// Each endpoint's write of the beginning. `None` once the end is on its way.
    begun: Mutex<Option<Vec<JoinHandle<bool>>>>,
}

impl RunRecord {
    /// Records in the background that the run has begun, and that its end is to follow.
    pub(crate) fn begin(set: &Set, job: &LeaseName, token: FencingToken) -> Self {
        let key = set.common.config.space.run_key(job);
        let run = Self { key, token, failure: AtomicU8::new(0), begun: Mutex::default() };
        let write = |server| set.common.tasks.spawn(run.write(set, server, (0, 1), false));
        *lock(&run.begun) = Some(set.servers().map(write).collect());
        run
    }

    /// Makes the run end with this status, unless it is 0.
    pub(crate) fn set_failure(&self, status: u8) {
        self.failure.store(status, Ordering::Relaxed);
    }

    /// Records the end in the background. Without a status or a failure, the record says that no end will follow.
    ///
    /// The future resolves when a majority has the record, or all have replied. `None` if an end was recorded before.
    pub(crate) fn end(
        &self,
        set: &Set,
        status: Option<u8>,
        is_lost: bool,
    ) -> Option<impl Future<Output = ()> + Send + use<>> {
        let begun = lock(&self.begun).take()?;
        let status = Some(self.failure.load(Ordering::Relaxed)).filter(|&failure| failure != 0).or(status);
        let end = status.map_or((0, 0), |status| (clock::wall_us(), status));
        let write = |(server, begun): (_, JoinHandle<bool>)| {
            let write = self.write(set, server, end, is_lost);
            set.common.tasks.spawn(async move {
                // The beginning of a short run must not replace its end.
                drop(begun.await);
                write.await
            })
        };
        let writes: FuturesUnordered<_> = set.servers().zip(begun).map(write).collect();
        let written = writes.filter(|outcome| ready(matches!(outcome, Ok(true))));
        Some(written.take(set.majority()).for_each(|_| ready(())))
    }

    /// Writes the text that [`JobRun`](crate::admin::runs::JobRun) parses. Returns whether the endpoint has it, or a later run's.
    fn write(
        &self,
        set: &Set,
        server: Arc<dyn Endpoint>,
        (ended_us, status): (u64, u8),
        is_lost: bool,
    ) -> impl Future<Output = bool> + Send + use<> {
        let (config, key, token) = (&set.common.config, self.key.clone(), self.token);
        let text = format!("{token} {ended_us} {status} {}", config.identity.text());
        let timeout_ms = config.limits.request_timeout_ms;
        async move {
            // Without the lease, the next run may have begun.
            if is_lost {
                let Ok(found) = server.read(key.clone(), timeout_ms).await else { return false };
                if found.and_then(|text| text.split(' ').next()?.parse().ok()) > Some(token.get()) {
                    return true;
                }
            }
            // A connection that closes must not make a finished run look crashed. A later repeat could replace the next run's record.
            let until = Instant::now() + Duration::from_millis(timeout_ms.into());
            for _ in 0..WRITES_MAX {
                match server.write(key.clone(), text.clone(), RUN_TTL_MS, timeout_ms).await {
                    Err(CallError::Unknown(_)) if Instant::now() < until => {}
                    outcome => return outcome.is_ok(),
                }
            }
            false
        }
    }
}
