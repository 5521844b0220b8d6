//! A published design: a lease on one server, with an adaptive TTL, renewal in the background, and a second
//! key as a fallback.
//!
//! Its mistakes are reproduced:
//! - The holder's deadline counts from the reply, but the server's from the request.
//! - A renewal sets the expiry to the *remaining* time, but the holder then counts a full TTL.
//! - A holder whose lock is gone acquires a key with another name, which no other client checks.
//! - The release deletes the key, whoever owns it.
//!
//! It has no check of validity, no loss notification and no fencing token.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fred::clients::Client;
use fred::interfaces::{ClientLike, KeysInterface, LuaInterface};
use fred::types::{Expiration, SetOptions};
use futures::FutureExt;
use futures::future::BoxFuture;
use loadgen_record::{Phase, ReleaseOutcome};
use tokio::task::AbortHandle;
use tokio::time::{Instant, interval_at};

use super::poll::request_timeout;
use super::{Driver, Failure, Held, Job, Lock, Needs, NotGranted, Setup, preflight};
use crate::probe::Probe;
use crate::servers::{Backend, ConnectError, connection};
use crate::system::clock::{duration_ns, now_ns, sleep_until, time_until};

pub(super) const LEASE: Driver = Driver {
    id: "lease",
    title: "lease",
    about: "the first server, with renewal at half the TTL and a second key when a renewal finds the lock gone",
    program: None,
    backend: Backend::Redis,
    needs: Needs::First,
    runs_in_memory: false,
    takes_pairs: false,
    polls: false,
    needs_runtime: true,
    attempts_max: None,
    prepare: |setup| preflight::redis(setup).boxed(),
    connect: |setup| async { Ok(Arc::new(LeaseLock::connect(setup).await?) as _) }.boxed(),
};

const RETRY_STEP: Duration = Duration::from_millis(100);
/// The attempt from which the pauses stop growing.
const LONGEST_PAUSE_AFTER: u32 = 3;
const JITTER_MAX: Duration = Duration::from_millis(200);
const TTL_MAX: Duration = Duration::from_secs(30);
const MARGIN: Duration = Duration::from_millis(200);
/// Shorter round trips do not change the TTL.
const RTT_MIN: Duration = Duration::from_millis(1);
/// The longest wait for the second key.
const SHADOW_WAIT: Duration = Duration::from_secs(2);
const RENEW: &str = "if redis.call('GET', KEYS[1]) == ARGV[1] then \
                     redis.call('PEXPIRE', KEYS[1], ARGV[2]) return 1 end return 0";

/// One node's client of the one server.
struct LeaseLock {
    manager: Manager,
    node: u32,
    grants: AtomicU64,
}

#[derive(Clone)]
struct Manager {
    client: Client,
    base_ttl: Duration,
    probe: Probe,
}

impl LeaseLock {
    async fn connect(setup: &Setup) -> Result<Self, ConnectError> {
        let client = connection::connect(setup.first_endpoint()?).await?;
        let manager = Manager { client, base_ttl: setup.ttl, probe: setup.probe.clone() };
        Ok(Self { manager, node: setup.node, grants: AtomicU64::new(0) })
    }
}

impl Manager {
    /// Returns the TTL of the grant.
    async fn acquire(&self, key: &str, owner: &str, wait_end_ns: u64) -> Result<Duration, NotGranted> {
        let ttl = self.adaptive_ttl().await;
        let (mut attempt, mut failure) = (0, Failure::Held.into());
        loop {
            let sent_ns = now_ns();
            let (expiry, options) = (Some(Expiration::PX(ms(ttl))), Some(SetOptions::NX));
            let client = connection::within(&self.client, request_timeout(wait_end_ns));
            let reply = client.set::<Option<String>, _, _>(key, owner, expiry, options, false).await;
            self.probe.attempt(now_ns().saturating_sub(sent_ns));
            match reply {
                Ok(Some(_)) => return Ok(ttl),
                Ok(None) => {}
                // The holder may now be this client.
                Err(error) => failure = error.into(),
            }
            let left = time_until(wait_end_ns);
            if left.is_zero() {
                return Err(failure);
            }
            let delay = RETRY_STEP * (attempt * attempt) + JITTER_MAX.mul_f64(rand::random::<f64>());
            sleep_until(now_ns() + duration_ns(delay.min(left))).await;
            attempt = LONGEST_PAUSE_AFTER.min(attempt + 1);
        }
    }

    async fn adaptive_ttl(&self) -> Duration {
        let sent = Instant::now();
        let pong = self.client.ping::<String>(None).await;
        let rtt = sent.elapsed();
        if pong.is_err() || rtt < RTT_MIN { self.base_ttl } else { (rtt * 3 + MARGIN).min(TTL_MAX) }
    }

    /// Returns whether the key still belonged to this owner.
    async fn renew(&self, key: &str, owner: &str, remaining: Duration) -> Result<bool, Failure> {
        let sent_ns = now_ns();
        let arguments = vec![owner.to_owned(), ms(remaining).to_string()];
        let reply = self.client.eval::<i64, _, _, _>(RENEW, vec![key], arguments).await;
        self.probe.record(Phase::Renew, now_ns().saturating_sub(sent_ns));
        reply.map(|renewed| renewed == 1).map_err(|_| Failure::Unknown)
    }
}

struct KeptLease {
    manager: Manager,
    key: String,
    owner: String,
    /// The holder's own deadline.
    expires_ns: AtomicU64,
}

impl KeptLease {
    /// Renews at half of the TTL while the lease exists. Falls back to the second key once.
    async fn keep(self: Arc<Self>, mut ttl: Duration) {
        let (mut key, mut shadow) = (self.key.clone(), false);
        let mut ticks = interval_at(Instant::now() + ttl / 2, ttl / 2);
        loop {
            ticks.tick().await;
            let remaining = time_until(self.expires_ns.load(Ordering::Relaxed));
            if remaining.is_zero() {
                return;
            }
            let renewed = self.manager.renew(&key, &self.owner, remaining).await;
            self.manager.probe.renewal(renewed == Ok(true), shadow);
            match renewed {
                Err(_) => continue,
                Ok(true) => {}
                Ok(false) if shadow => return,
                Ok(false) => {
                    key = format!("shadow:{}", self.key);
                    shadow = true;
                    let wait_end_ns = now_ns().saturating_add(duration_ns(SHADOW_WAIT));
                    let Ok(granted) = self.manager.acquire(&key, &self.owner, wait_end_ns).await else {
                        return;
                    };
                    ttl = granted;
                    ticks = interval_at(Instant::now() + ttl / 2, ttl / 2);
                }
            }
            self.expires_ns.store(now_ns().saturating_add(duration_ns(ttl)), Ordering::Relaxed);
        }
    }
}

fn ms(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX).max(1)
}

impl Lock for LeaseLock {
    type Grant = LeaseGrant;

    async fn acquire(&self, job: &Job) -> Result<LeaseGrant, NotGranted> {
        let owner = format!("{}-{}", self.node, self.grants.fetch_add(1, Ordering::Relaxed));
        let key = format!("lease:{}", job.name);
        let wait_end_ns = now_ns().saturating_add(duration_ns(job.wait));
        let ttl = self.manager.acquire(&key, &owner, wait_end_ns).await?;
        let lease = Arc::new(KeptLease {
            manager: self.manager.clone(),
            key,
            owner,
            expires_ns: AtomicU64::new(now_ns().saturating_add(duration_ns(ttl))),
        });
        let renewal = tokio::spawn(Arc::clone(&lease).keep(ttl)).abort_handle();
        Ok(LeaseGrant { lease, renewal })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        // The connection ends with the process anyway.
        async { self.manager.client.quit().await.unwrap_or_default() }.boxed()
    }
}

struct LeaseGrant {
    lease: Arc<KeptLease>,
    renewal: AbortHandle,
}

impl Drop for LeaseGrant {
    fn drop(&mut self) {
        self.renewal.abort();
    }
}

impl Held for LeaseGrant {
    fn valid_until_ns(&self) -> Option<u64> {
        Some(self.lease.expires_ns.load(Ordering::Relaxed))
    }

    async fn release(self) -> ReleaseOutcome {
        self.renewal.abort();
        // GETDEL deletes like DEL, and returns the owner.
        match self.lease.manager.client.getdel::<Option<String>, _>(&self.lease.key).await {
            Ok(Some(owner)) if owner != self.lease.owner => ReleaseOutcome::Foreign,
            Ok(_) => ReleaseOutcome::Clean,
            Err(_) => ReleaseOutcome::Unknown,
        }
    }
}
