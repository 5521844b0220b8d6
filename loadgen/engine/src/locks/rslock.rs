//! The peer crate `rslock`: Redlock over all endpoints.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use leasehold::internal::settings::endpoint;
use loadgen_record::ReleaseOutcome;
use redis::{ConnectionAddr, IntoConnectionInfo as _, RedisConnectionInfo};
use rslock::{LockError, LockGuard, LockManager};
use tokio::time::timeout;

use super::poll::Poller;
use super::{Cause, Driver, Failure, Held, Job, Lock, Needs, NotGranted, Setup, preflight};
use crate::servers::{Backend, ConnectError, connection, is_looked_up, without_password};
use crate::system::clock::{duration_ns, now_ns};
use crate::system::locked;

pub(super) const RSLOCK: Driver = Driver {
    id: "redlock",
    title: "rslock",
    about: "the crate rslock (Redlock); `redlock` in files",
    program: None,
    backend: Backend::Redis,
    needs: Needs::Majority,
    runs_in_memory: false,
    takes_pairs: false,
    polls: true,
    needs_runtime: true,
    attempts_max: Some(1_280),
    prepare: |setup| prepare(setup).boxed(),
    connect: |setup| async { Ok(Arc::new(Redlock::connect(setup).await?) as _) }.boxed(),
};

/// Long enough for a busy machine to connect all nodes at once.
const FIRST_TTL: Duration = Duration::from_secs(15);
/// How long a server may take to say what is wrong with it.
const LOOK_TIMEOUT: Duration = Duration::from_millis(250);
/// How long its answer counts, so that refusals add next to no load.
const LOOK_VALID_NS: u64 = 1_000_000_000;

/// Checks the servers, and that this lock's own driver gets through their TLS.
async fn prepare(setup: &Setup) -> Result<(), ConnectError> {
    preflight::redis(setup).await?;
    for url in setup.endpoints.iter().filter(|url| url.starts_with("rediss:")) {
        if let Err(error) = client(url)?.get_multiplexed_async_connection().await
            && connection::connect(url).await.is_ok()
        {
            return Err(ConnectError::of(format!(
                "rslock cannot use the TLS of {}: {error}\n  it needs a certificate that a root in LEASEHOLD_TLS_CA has \
                 signed for that host, always verifies it, and sends none; choose other locks with --lock or --locks",
                without_password(url)
            )));
        }
    }
    Ok(())
}

/// One node's lock manager.
struct Redlock {
    manager: LockManager,
    ttl: Duration,
    poller: Poller,
    servers: Vec<redis::Client>,
    /// A key that no other node uses.
    own_key: String,
    /// The servers' errors, and until when they count.
    errors: Mutex<(u64, Vec<Cause>)>,
}

impl Redlock {
    /// Creates the lock manager. It connects with its first request, so this makes one, which is not measured.
    async fn connect(setup: &Setup) -> Result<Self, ConnectError> {
        let servers = setup.endpoints.iter().map(|url| client(url)).collect::<Result<Vec<_>, _>>()?;
        let mut lock = Self {
            manager: LockManager::from_clients(servers.clone()),
            ttl: setup.ttl,
            poller: Poller::new(setup),
            servers,
            own_key: format!("redlock:loadgen:node:{}", setup.node),
            errors: Mutex::default(),
        };
        match lock.manager.lock(lock.own_key.as_str(), FIRST_TTL).await {
            Ok(first) => lock.manager.unlock(&first).await,
            Err(error) => {
                let causes = lock.errors().await.into_iter();
                let causes =
                    causes.map(|Cause { endpoint, reason }| format!("; endpoint {endpoint}: {reason}"));
                return Err(ConnectError(format!("rslock: {error}{}", causes.collect::<String>())));
            }
        }
        // Make one attempt per call, and repeat it here: rslock's own loop has no time limit, and does not
        // report its attempts.
        lock.manager.set_retry(1, Duration::from_millis(1));
        Ok(lock)
    }

    async fn attempt(&self, key: &str) -> Result<RedlockGrant, NotGranted> {
        // The crate returns the time that is left, without saying since when. This is the deadline that it means.
        let drift = self.ttl / 100 + Duration::from_millis(2);
        let valid_until_ns = now_ns().saturating_add(duration_ns(self.ttl.saturating_sub(drift)));
        let lock = self.manager.lock(key, self.ttl).await.map_err(|error| match error {
            LockError::Unavailable => NotGranted::from(Failure::HeldOrUnreachable),
            LockError::TtlExceeded => Failure::ValidityExhausted.into(),
            LockError::TtlTooLarge => Failure::Refused.because(0, error.to_string()),
            _ => Failure::Unknown.into(),
        })?;
        Ok(RedlockGrant { guard: LockGuard { lock }, valid_until_ns })
    }

    /// What the servers answer to a write. rslock drops their errors.
    async fn errors(&self) -> Vec<Cause> {
        if locked(&self.errors).0 <= now_ns() {
            // Other failures take the last answers meanwhile.
            locked(&self.errors).0 = now_ns() + LOOK_VALID_NS;
            let looks = (0..).zip(&self.servers).map(|(endpoint, server)| async move {
                let reason = match timeout(LOOK_TIMEOUT, self.write(server)).await {
                    Ok(written) => written.err()?.to_string(),
                    Err(_) => "no answer in time".to_owned(),
                };
                Some(Cause { endpoint, reason })
            });
            let causes = join_all(looks).await.into_iter().flatten().collect();
            locked(&self.errors).1 = causes;
        }
        locked(&self.errors).1.clone()
    }

    async fn write(&self, server: &redis::Client) -> redis::RedisResult<()> {
        let mut connection = server.get_multiplexed_async_connection().await?;
        redis::cmd("SET").arg(&self.own_key).arg(&["", "NX", "PX", "1"]).exec_async(&mut connection).await
    }
}

fn client(url: &str) -> Result<redis::Client, ConnectError> {
    if is_looked_up(url) {
        return Err(ConnectError::of(
            "rslock knows no cluster and no Sentinel; use --servers replicas, or plain addresses",
        ));
    }
    let named = endpoint(url).map_err(ConnectError::of)?;
    let info = if named.is_socket {
        // The driver spells these URLs differently.
        let mut settings = RedisConnectionInfo::default().set_db(named.database.into());
        if let Some((user, password)) = named.login {
            settings =
                user.into_iter().fold(settings, RedisConnectionInfo::set_username).set_password(password);
        }
        let socket = ConnectionAddr::Unix(named.label.into()).into_connection_info();
        socket.map(|info| info.set_redis_settings(settings))
    } else {
        url.into_connection_info()
    };
    let info = info.map_err(|error| ConnectError::to(url, &error.to_string()))?;
    // By default, the driver lets the kernel delay small packets.
    let tcp = info.tcp_settings().clone().set_nodelay(true);
    redis::Client::open(info.set_tcp_settings(tcp)).map_err(|error| ConnectError::to(url, &error.to_string()))
}

impl Lock for Redlock {
    type Grant = RedlockGrant;

    async fn acquire(&self, job: &Job) -> Result<RedlockGrant, NotGranted> {
        let key = format!("redlock:{}", job.name);
        let wait_end_ns = now_ns().saturating_add(duration_ns(job.wait));
        match self.poller.until(wait_end_ns, || self.attempt(&key)).await {
            Ok(grant) => Ok(grant),
            Err(NotGranted { failure, .. }) => Err(NotGranted { failure, causes: self.errors().await }),
        }
    }
}

struct RedlockGrant {
    guard: LockGuard,
    valid_until_ns: u64,
}

impl Held for RedlockGrant {
    fn valid_until_ns(&self) -> Option<u64> {
        Some(self.valid_until_ns)
    }

    fn is_valid(&self) -> bool {
        now_ns() < self.valid_until_ns
    }

    async fn release(self) -> ReleaseOutcome {
        // The release deletes only the holder's own key, and returns no result.
        self.guard.release().await;
        ReleaseOutcome::Clean
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use leasehold_test_servers::RedisServers;

    use super::*;
    use crate::locks::POLL;
    use crate::probe::Probe;

    #[tokio::test]
    async fn the_deadline_counts_from_the_start_of_the_attempt() {
        let servers = RedisServers::start().unwrap();
        let setup = Setup {
            lock: RSLOCK,
            node: 0,
            endpoints: servers.urls().into(),
            memory: None,
            own_servers: true,
            topology: Default::default(),
            namespace: None,
            ttl: Duration::from_secs(10),
            poll: POLL,
            attempts_max: None,
            patience: Duration::MAX,
            probe: Probe::new(false),
        };
        let lock = Redlock::connect(&setup).await.unwrap();
        for name in (0..20).map(|number| number.to_string()) {
            let (before_ns, mut attempt) = (now_ns(), pin!(lock.attempt(&name)));
            assert!(futures::poll!(&mut attempt).is_pending());
            let started_ns = before_ns..=now_ns();
            let Ok(grant) = attempt.await else { panic!("{name} was refused") };
            assert!(started_ns.contains(&(grant.valid_until_ns - 9_898_000_000)));
        }
    }
}
