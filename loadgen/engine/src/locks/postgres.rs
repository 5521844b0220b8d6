//! PostgreSQL session advisory locks, on one server.
//!
//! A lock lasts as long as its connection. There is no TTL, so a paused holder keeps the lock, and there is
//! no fencing token.

use std::collections::HashMap;
use std::future::pending;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use loadgen_record::ReleaseOutcome;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_postgres::{Client, Config, NoTls};

use super::poll::{Poller, request_timeout};
use super::{Driver, Failure, Held, Job, Lock, Needs, NotGranted, Setup, preflight};
use crate::servers::{Backend, ConnectError};
use crate::system::clock::{duration_ns, now_ns, time_until};
use crate::system::{locked, with_causes};

pub(super) const POSTGRES: Driver = Driver {
    id: "postgres",
    title: "postgres",
    about: "PostgreSQL advisory locks on one server",
    program: None,
    backend: Backend::Postgres,
    needs: Needs::First,
    runs_in_memory: false,
    takes_pairs: false,
    polls: true,
    needs_runtime: true,
    attempts_max: None,
    prepare: |setup| async { preflight::enough(setup, vec![look(setup.first_endpoint()?).await]) }.boxed(),
    connect: |setup| async { Ok(Arc::new(Postgres::connect(setup).await?) as _) }.boxed(),
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const START_TIMEOUT: Duration = Duration::from_secs(10);
const LOOK_EVERY: Duration = Duration::from_millis(50);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// One node's connection, replaced when it breaks.
struct Postgres {
    config: Config,
    session: tokio::sync::Mutex<Option<PostgresSession>>,
    /// A session can acquire its own lock twice, so these mutexes exclude the tasks of one node.
    names: Mutex<HashMap<i64, Arc<tokio::sync::Mutex<()>>>>,
    poller: Poller,
}

/// A connection, and whether it has broken.
#[derive(Clone)]
struct PostgresSession {
    client: Arc<Client>,
    broken: watch::Receiver<bool>,
}

/// Waits for a server that is starting up.
async fn look(url: &str) -> Result<(), ConnectError> {
    let config = config(url)?;
    let patience = Instant::now() + START_TIMEOUT;
    loop {
        match PostgresSession::open(&config).await {
            Ok(_) => return Ok(()),
            Err(reason) if !reason.contains("starting up") || Instant::now() >= patience => {
                return Err(ConnectError::to(url, &reason));
            }
            Err(_) => sleep(LOOK_EVERY).await,
        }
    }
}

fn config(url: &str) -> Result<Config, ConnectError> {
    let mut config: Config =
        url.parse().map_err(|error: tokio_postgres::Error| ConnectError::to(url, &error.to_string()))?;
    config.connect_timeout(CONNECT_TIMEOUT);
    Ok(config)
}

impl PostgresSession {
    async fn open(config: &Config) -> Result<Self, String> {
        let connecting = timeout(CONNECT_TIMEOUT, config.connect(NoTls)).await;
        let (client, connection) = connecting
            .map_err(|_| "no connection in time".to_owned())?
            .map_err(|error| with_causes(&error))?;
        let (breaks, broken) = watch::channel(false);
        tokio::spawn(async move {
            // When a session ends, the server releases its locks.
            drop(connection.await);
            breaks.send_replace(true);
        });
        Ok(Self { client: Arc::new(client), broken })
    }

    async fn ask(&self, query: &str, key: i64, within: Duration) -> Result<bool, NotGranted> {
        let asked = timeout(within, self.client.query_one(query, &[&key])).await;
        let row = asked
            .map_err(|_| Failure::Unknown.because(0, "no answer in time"))?
            .map_err(|error| Failure::Unknown.because(0, with_causes(&error)))?;
        row.try_get(0).map_err(|error| Failure::Refused.because(0, with_causes(&error)))
    }
}

impl Postgres {
    async fn connect(setup: &Setup) -> Result<Self, ConnectError> {
        let url = setup.first_endpoint()?;
        let config = config(url)?;
        let session =
            PostgresSession::open(&config).await.map_err(|reason| ConnectError::to(url, &reason))?;
        Ok(Self {
            config,
            session: tokio::sync::Mutex::new(Some(session)),
            names: Mutex::default(),
            poller: Poller::new(setup),
        })
    }

    async fn session(&self) -> Result<PostgresSession, NotGranted> {
        let mut session = self.session.lock().await;
        if let Some(usable) = session.as_ref().filter(|session| !*session.broken.borrow()) {
            return Ok(usable.clone());
        }
        let new = PostgresSession::open(&self.config)
            .await
            .map_err(|reason| Failure::NoQuorum.because(0, reason))?;
        Ok(session.insert(new).clone())
    }

    /// Returns the session that has got the lock.
    async fn attempt(&self, key: i64, wait_end_ns: u64) -> Result<PostgresSession, NotGranted> {
        let opened = timeout(request_timeout(wait_end_ns), self.session()).await;
        let session = opened.map_err(|_| Failure::NoQuorum.because(0, "no connection in time"))??;
        match session.ask("SELECT pg_try_advisory_lock($1)", key, request_timeout(wait_end_ns)).await {
            Ok(true) => Ok(session),
            Ok(false) => Err(Failure::Held.into()),
            Err(refusal) => {
                self.retire(&session).await;
                Err(refusal)
            }
        }
    }

    /// Closes a session that may hold a lock by mistake, unless another task has replaced it already.
    async fn retire(&self, retired: &PostgresSession) {
        let mut session = self.session.lock().await;
        session.take_if(|session| Arc::ptr_eq(&session.client, &retired.client));
    }
}

/// Advisory locks are numbers.
fn key(name: &str) -> i64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish().cast_signed()
}

impl Lock for Postgres {
    type Grant = PostgresGrant;

    async fn acquire(&self, job: &Job) -> Result<PostgresGrant, NotGranted> {
        let wait_end_ns = now_ns().saturating_add(duration_ns(job.wait));
        let key = key(&job.name);
        let own = Arc::clone(locked(&self.names).entry(key).or_default());
        let own = timeout(time_until(wait_end_ns), own.lock_owned()).await.map_err(|_| Failure::Held)?;
        let session = self.poller.until(wait_end_ns, || self.attempt(key, wait_end_ns)).await?;
        Ok(PostgresGrant { session, key, _own: own })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async { *self.session.lock().await = None }.boxed()
    }
}

struct PostgresGrant {
    session: PostgresSession,
    key: i64,
    _own: OwnedMutexGuard<()>,
}

impl Held for PostgresGrant {
    fn is_valid(&self) -> bool {
        !*self.session.broken.borrow()
    }

    async fn lost(&self) {
        let mut broken = self.session.broken.clone();
        // If the sender was dropped without a message, its runtime has ended.
        if broken.wait_for(|broken| *broken).await.is_err() {
            pending::<()>().await;
        }
    }

    async fn release(self) -> ReleaseOutcome {
        match self.session.ask("SELECT pg_advisory_unlock($1)", self.key, RELEASE_TIMEOUT).await {
            Ok(_) => ReleaseOutcome::Clean,
            Err(_) => ReleaseOutcome::Unknown,
        }
    }
}
