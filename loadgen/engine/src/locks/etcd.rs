//! etcd's own lock recipe.
//!
//! Each node has a session: an etcd lease that it renews at a third of its TTL. A lock is a key under the
//! name, bound to the session. The oldest key has the lock, and its revision is the fencing token.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use loadgen_record::{Phase, ReleaseOutcome};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::poll::Poller;
use super::{Driver, Failure, Held, Job, Lock, Needs, NotGranted, Setup, preflight};
use crate::probe::Probe;
use crate::servers::etcd_api::{Api, ApiError, EtcdLease};
use crate::servers::{Backend, ConnectError};
use crate::system::clock::{duration_ns, now_ns, time_until};

pub(super) const ETCD: Driver = Driver {
    id: "etcd",
    title: "etcd",
    about: "etcd's lock recipe on three members",
    program: None,
    backend: Backend::Etcd,
    needs: Needs::Majority,
    runs_in_memory: false,
    takes_pairs: false,
    polls: false,
    needs_runtime: true,
    attempts_max: None,
    prepare: |setup| async { preflight::enough(setup, look(&setup.endpoints).await) }.boxed(),
    connect: |setup| async { Ok(Arc::new(Etcd::connect(setup).await?) as _) }.boxed(),
};

/// The pause after a member did not answer.
const AGAIN_AFTER: Duration = Duration::from_millis(20);

/// One node's client.
struct Etcd {
    api: Arc<Api>,
    ttl: Duration,
    session: tokio::sync::Mutex<Option<Arc<EtcdSession>>>,
    /// The number of keys that this node has created.
    keys: AtomicU64,
    poller: Poller,
    probe: Probe,
}

struct EtcdSession {
    api: Arc<Api>,
    lease: EtcdLease,
    /// The deadline, counted from the last keep-alive that was sent, or the time at which the servers no longer
    /// knew the session.
    deadline_ns: watch::Sender<u64>,
    /// Whether the session may have a key with an unknown outcome. It must then end with its last lock.
    retired: AtomicBool,
}

impl EtcdSession {
    async fn open(api: &Arc<Api>, ttl: Duration, probe: &Probe) -> Result<Arc<Self>, ApiError> {
        let sent_ns = now_ns();
        let lease = api.grant(ttl).await?;
        let deadline_ns = watch::Sender::new(sent_ns.saturating_add(duration_ns(lease.ttl)));
        let session =
            Arc::new(Self { api: Arc::clone(api), lease, deadline_ns, retired: AtomicBool::new(false) });
        tokio::spawn(keep_alive(Arc::downgrade(&session), probe.clone()));
        Ok(session)
    }

    fn is_over(&self) -> bool {
        *self.deadline_ns.borrow() <= now_ns()
    }

    /// Ends the session now. Until now, its holders took their locks for valid.
    fn end(&self) {
        self.deadline_ns.send_modify(|deadline_ns| *deadline_ns = now_ns().min(*deadline_ns));
    }

    fn retire(&self) {
        self.retired.store(true, Ordering::Relaxed);
    }

    fn is_of_use(&self) -> bool {
        !self.is_over() && !self.retired.load(Ordering::Relaxed)
    }
}

impl Drop for EtcdSession {
    /// Revokes the lease. If that fails, the lease expires.
    fn drop(&mut self) {
        let (api, id) = (Arc::clone(&self.api), self.lease.id.clone());
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { drop(api.revoke(&id).await) });
        }
    }
}

/// Renews the lease until the session is over or dropped.
async fn keep_alive(session: Weak<EtcdSession>, probe: Probe) {
    loop {
        let Some(third) = session.upgrade().map(|session| session.lease.ttl / 3) else { return };
        sleep(third).await;
        let Some(session) = session.upgrade() else { return };
        let sent_ns = now_ns();
        while !session.is_over() {
            let old_deadline_ns = *session.deadline_ns.borrow();
            let kept = session.api.keep_alive(&session.lease.id, third).await;
            let done_ns = now_ns();
            probe.renewal(matches!(kept, Ok(true)), false);
            match kept {
                Ok(true) => {
                    probe.record(Phase::Renew, done_ns.saturating_sub(sent_ns));
                    probe.record(Phase::RenewalSlack, old_deadline_ns.saturating_sub(done_ns));
                    session.deadline_ns.send_replace(sent_ns.saturating_add(duration_ns(session.lease.ttl)));
                    break;
                }
                Ok(false) => session.end(),
                Err(_) => sleep(AGAIN_AFTER).await,
            }
        }
        if session.is_over() {
            return;
        }
    }
}

/// Checks that the members answer.
async fn look(urls: &[String]) -> Vec<Result<(), ConnectError>> {
    let looks = urls.iter().map(|url| async move {
        let api = Api::new(std::slice::from_ref(url), 0);
        api.look().await.map_err(|error| ConnectError::to(url, &error.to_string()))
    });
    futures::future::join_all(looks).await
}

impl Etcd {
    async fn connect(setup: &Setup) -> Result<Self, ConnectError> {
        let api = Arc::new(Api::new(&setup.endpoints, setup.node as usize));
        let (ttl, probe) = (setup.ttl, setup.probe.clone());
        // Try each member once, because one may be down.
        let mut opened = EtcdSession::open(&api, ttl, &probe).await;
        for _ in 1..setup.endpoints.len() {
            if opened.is_err() {
                opened = EtcdSession::open(&api, ttl, &probe).await;
            }
        }
        let session = opened.map_err(|error| ConnectError(error.to_string()))?;
        let session = tokio::sync::Mutex::new(Some(session));
        Ok(Self { api, ttl, session, keys: AtomicU64::new(0), poller: Poller::new(setup), probe })
    }

    async fn session(&self) -> Result<Arc<EtcdSession>, ApiError> {
        let mut session = self.session.lock().await;
        if let Some(usable) = session.as_ref().filter(|session| session.is_of_use()) {
            return Ok(Arc::clone(usable));
        }
        Ok(Arc::clone(session.insert(EtcdSession::open(&self.api, self.ttl, &self.probe).await?)))
    }

    fn failed(&self, failure: Failure, error: &ApiError) -> NotGranted {
        failure.because(self.api.last_failed(), error.to_string())
    }

    /// Waits in the queue until its key is the oldest, or the wait is over.
    async fn attempt(&self, name: &str, wait_end_ns: u64) -> Result<EtcdGrant, NotGranted> {
        let session = self.session().await.map_err(|error| self.failed(Failure::NoQuorum, &error))?;
        let key = format!("{name}/{}-{}", session.lease.id, self.keys.fetch_add(1, Ordering::Relaxed));
        let failure = match self.api.put(&key, &session.lease.id).await {
            Ok(revision) => {
                let queue = self.wait_in_queue(name, &key, revision);
                match timeout(time_until(wait_end_ns), queue).await {
                    // A session that has ended took the key with it.
                    Ok(Ok(())) if session.is_over() => return Err(Failure::ValidityExhausted.into()),
                    Ok(Ok(())) => return Ok(EtcdGrant { session, key, revision }),
                    Ok(Err(error)) => self.failed(Failure::NoQuorum, &error),
                    Err(_) => Failure::Held.into(),
                }
            }
            Err(error) => {
                // The key may still be created.
                session.retire();
                self.failed(Failure::NoQuorum, &error)
            }
        };
        if let Err(error) = self.api.delete(&key).await {
            session.retire();
            return Err(self.failed(Failure::Unknown, &error));
        }
        Err(failure)
    }

    /// Waits until the key created in `revision` is the oldest under the name.
    async fn wait_in_queue(&self, name: &str, key: &str, revision: u64) -> Result<(), ApiError> {
        let mut waited = false;
        while let Some(before) = self.api.last_before(name, revision).await? {
            waited = true;
            self.api.deleted(&before.key, before.seen_revision + 1).await?;
        }
        // If the session has ended, this key is gone too.
        if waited && !self.api.exists(key).await? {
            return Err(ApiError::Refused("the session has ended".to_owned()));
        }
        Ok(())
    }
}

impl Lock for Etcd {
    type Grant = EtcdGrant;

    async fn acquire(&self, job: &Job) -> Result<EtcdGrant, NotGranted> {
        let wait_end_ns = now_ns().saturating_add(duration_ns(job.wait));
        // The next attempt uses another member, or another session.
        self.poller.until(wait_end_ns, || self.attempt(&job.name, wait_end_ns)).await
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async { *self.session.lock().await = None }.boxed()
    }
}

struct EtcdGrant {
    session: Arc<EtcdSession>,
    key: String,
    revision: u64,
}

impl Held for EtcdGrant {
    fn token(&self) -> Option<u64> {
        Some(self.revision)
    }

    fn valid_until_ns(&self) -> Option<u64> {
        Some(*self.session.deadline_ns.borrow())
    }

    fn is_valid(&self) -> bool {
        !self.session.is_over()
    }

    async fn lost(&self) {
        let mut deadline_ns = self.session.deadline_ns.subscribe();
        loop {
            let until_ns = *deadline_ns.borrow_and_update();
            if until_ns <= now_ns() {
                return;
            }
            tokio::select! {
                () = sleep(time_until(until_ns)) => {}
                changed = deadline_ns.changed() => if changed.is_err() { return },
            }
        }
    }

    async fn release(self) -> ReleaseOutcome {
        match self.session.api.delete(&self.key).await {
            Ok(()) => ReleaseOutcome::Clean,
            Err(_) => {
                self.session.retire();
                ReleaseOutcome::Unknown
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_was_valid_until_its_session_was_found_lost() {
        let (api, ttl) = (Arc::new(Api::new(&[], 0)), Duration::from_secs(10));
        let granted_ns = now_ns();
        let deadline_ns = watch::Sender::new(granted_ns + duration_ns(ttl));
        let lease = EtcdLease { id: "1".to_owned(), ttl };
        let session = Arc::new(EtcdSession { api, lease, deadline_ns, retired: AtomicBool::new(false) });
        let grant = EtcdGrant { session: Arc::clone(&session), key: "a/1-0".to_owned(), revision: 1 };
        assert!(grant.is_valid());
        session.end();
        assert!(!grant.is_valid());
        assert!((granted_ns..=now_ns()).contains(&grant.valid_until_ns().unwrap()));
    }
}
