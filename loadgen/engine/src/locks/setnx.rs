//! The two locks that take `SET key owner NX PX ttl` on one server, and never renew it.
//!
//! One follows Redis's documentation, as redis-py does. The other is what many tutorials teach, and many services run.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fred::clients::Client;
use fred::interfaces::{ClientLike, KeysInterface, LuaInterface};
use fred::types::{Expiration, SetOptions};
use futures::FutureExt;
use futures::future::BoxFuture;
use leasehold::memory::MemoryServer;
use loadgen_record::ReleaseOutcome;

use super::poll::{Poller, request_timeout};
use super::{Driver, Failure, Held, Job, Lock, Needs, NotGranted, Setup, preflight};
use crate::servers::{Backend, ConnectError, connection};
use crate::system::clock::{duration_ns, now_ns};

/// The lock of Redis's documentation, which is the baseline of comparisons.
pub const REDIS_PLAIN: Driver = Driver {
    id: "redis-plain",
    title: "plain Redis",
    about: "the lock of Redis's documentation: SET NX PX on the first server, no renewal, and a release that compares \
            the owner",
    prepare: |setup| check_release(setup, Recipe::Documented).boxed(),
    connect: |setup| async { Ok(Arc::new(Setnx::connect(setup, Recipe::Documented).await?) as _) }.boxed(),
    ..SETNX
};

/// The same lock with a release that deletes the key, whoever owns it.
pub(super) const SETNX: Driver = Driver {
    id: "setnx",
    title: "SET NX + bare DEL",
    about: "SET NX PX on the first server, no renewal, and a bare DEL that may delete another holder's lock",
    program: None,
    backend: Backend::Redis,
    needs: Needs::First,
    runs_in_memory: true,
    takes_pairs: false,
    polls: true,
    needs_runtime: true,
    attempts_max: Some(5_120),
    prepare: |setup| check_release(setup, Recipe::Tutorial).boxed(),
    connect: |setup| async { Ok(Arc::new(Setnx::connect(setup, Recipe::Tutorial).await?) as _) }.boxed(),
};

const RELEASE: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";
static RELEASE_SHA: LazyLock<String> = LazyLock::new(|| fred::util::sha1_hash(RELEASE));

#[derive(Clone, Copy)]
enum Recipe {
    /// The holder's deadline counts from the request, and the release compares the owner.
    Documented,
    /// The holder's deadline counts from the reply, although the server's counts from the request. The release is a
    /// bare `DEL`.
    Tutorial,
}

/// Fails if the server refuses the release. Each lock would then stay for its TTL, and the run would blame the lock.
async fn check_release(setup: &Setup, recipe: Recipe) -> Result<(), ConnectError> {
    preflight::redis(setup).await?;
    let (client, id) = (connection::connect(setup.first_endpoint()?).await?, setup.lock.id);
    let key = format!("{id}:loadgen:check");
    let (released, commands) = match recipe {
        Recipe::Documented => (run_release(&client, &key, "nobody").await, "EVAL, EVALSHA, SET, GET and DEL"),
        Recipe::Tutorial => (client.getdel(&key).await, "SET and GETDEL"),
    };
    client.quit().await.unwrap_or_default();
    released.map_err(|error| {
        ConnectError(format!(
            "the server refuses the release of {id}: {}\n  allow {commands} on the keys {id}:*, or log in as a user \
             with those rights, such as admin",
            connection::in_words(&error),
        ))
    })
}

/// Sends only the script's hash, as client libraries do, unless the server does not know the script.
async fn run_release(client: &Client, key: &str, owner: &str) -> Result<(), fred::error::Error> {
    match client.evalsha(RELEASE_SHA.as_str(), key, owner).await {
        Err(error) if error.details().starts_with("NOSCRIPT") => client.eval(RELEASE, key, owner).await,
        outcome => outcome,
    }
}

/// A server in memory has no scripts, so this keeps other nodes from coming between two commands.
fn exclusively() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One node's client of the one server.
struct Setnx {
    server: SetnxServer,
    recipe: Recipe,
    /// Begins each key, so that one lock never meets what the other has left behind.
    prefix: &'static str,
    node: u32,
    ttl: Duration,
    grants: AtomicU64,
    poller: Poller,
}

#[derive(Clone)]
enum SetnxServer {
    Redis(Client),
    Memory(MemoryServer),
}

impl Setnx {
    async fn connect(setup: &Setup, recipe: Recipe) -> Result<Self, ConnectError> {
        let server = match setup.memory.as_ref().and_then(|memory| memory.server(0)) {
            Some(server) => SetnxServer::Memory(server.clone()),
            None => SetnxServer::Redis(connection::connect(setup.first_endpoint()?).await?),
        };
        let (prefix, poller) = (setup.lock.id, Poller::new(setup));
        Ok(Self {
            server,
            recipe,
            prefix,
            node: setup.node,
            ttl: setup.ttl,
            grants: AtomicU64::new(0),
            poller,
        })
    }
}

impl SetnxServer {
    /// Sets the key if it is free.
    async fn set_nx_px(
        &self,
        key: &str,
        value: &str,
        ttl: Duration,
        wait_end_ns: u64,
    ) -> Result<(), NotGranted> {
        let was_free = match self {
            Self::Memory(server) => {
                let _turn = exclusively();
                server.set_nx_px(key, value, ttl)
            }
            Self::Redis(client) => {
                let ttl_ms = i64::try_from(ttl.as_millis()).map_err(|_| Failure::Refused)?;
                let (expiry, options) = (Some(Expiration::PX(ttl_ms)), Some(SetOptions::NX));
                let client = connection::within(client, request_timeout(wait_end_ns));
                client.set::<Option<String>, _, _>(key, value, expiry, options, false).await?.is_some()
            }
        };
        if was_free { Ok(()) } else { Err(Failure::Held.into()) }
    }

    /// Deletes like DEL, and returns the value.
    async fn del(&self, key: &str) -> Result<Option<String>, Failure> {
        match self {
            Self::Memory(server) => Ok(server.del(key)),
            Self::Redis(client) => client.getdel(key).await.map_err(|_| Failure::Unknown),
        }
    }

    /// Deletes the key only if this owner still has it.
    async fn del_own(&self, key: &str, owner: &str) -> Result<(), Failure> {
        match self {
            Self::Memory(server) => {
                let _turn = exclusively();
                if server.get(key).as_deref() == Some(owner) {
                    server.del(key);
                }
                Ok(())
            }
            Self::Redis(client) => run_release(client, key, owner).await.map_err(|_| Failure::Unknown),
        }
    }
}

impl Lock for Setnx {
    type Grant = SetnxGrant;

    async fn acquire(&self, job: &Job) -> Result<SetnxGrant, NotGranted> {
        let key = format!("{}:{}", self.prefix, job.name);
        // With a bare `DEL`, the unique value only shows whose key was removed.
        let owner = format!("{}-{}", self.node, self.grants.fetch_add(1, Ordering::Relaxed));
        let wait_end_ns = now_ns().saturating_add(duration_ns(job.wait));
        let attempt = || async {
            let sent_ns = now_ns();
            self.server.set_nx_px(&key, &owner, self.ttl, wait_end_ns).await.map(|()| sent_ns)
        };
        let sent_ns = self.poller.until(wait_end_ns, attempt).await?;
        let since_ns = match self.recipe {
            Recipe::Documented => sent_ns,
            Recipe::Tutorial => now_ns(),
        };
        let valid_until_ns = since_ns.saturating_add(duration_ns(self.ttl));
        Ok(SetnxGrant { server: self.server.clone(), recipe: self.recipe, key, owner, valid_until_ns })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async {
            if let SetnxServer::Redis(client) = &self.server {
                // The connection ends with the process anyway.
                client.quit().await.unwrap_or_default();
            }
        }
        .boxed()
    }
}

struct SetnxGrant {
    server: SetnxServer,
    recipe: Recipe,
    key: String,
    owner: String,
    valid_until_ns: u64,
}

impl Held for SetnxGrant {
    fn valid_until_ns(&self) -> Option<u64> {
        Some(self.valid_until_ns)
    }

    async fn release(self) -> ReleaseOutcome {
        let deleted = match self.recipe {
            Recipe::Documented => self.server.del_own(&self.key, &self.owner).await.map(|()| None),
            Recipe::Tutorial => self.server.del(&self.key).await,
        };
        match deleted {
            Ok(Some(owner)) if owner != self.owner => ReleaseOutcome::Foreign,
            Ok(_) => ReleaseOutcome::Clean,
            Err(_) => ReleaseOutcome::Unknown,
        }
    }
}
