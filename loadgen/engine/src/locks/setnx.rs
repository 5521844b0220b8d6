//! `SET key owner NX PX ttl` on one server, a plain DEL, and no renewal, as many tutorials teach it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fred::clients::Client;
use fred::interfaces::{ClientLike, KeysInterface};
use fred::types::{Expiration, SetOptions};
use futures::FutureExt;
use futures::future::BoxFuture;
use leasehold::memory::MemoryServer;
use loadgen_record::ReleaseOutcome;

use super::poll::{Poller, request_timeout};
use super::{Driver, Failure, Held, Job, Lock, Needs, NotGranted, Setup, preflight};
use crate::servers::{Backend, ConnectError, connection};
use crate::system::clock::{duration_ns, now_ns};

pub const SETNX: Driver = Driver {
    id: "setnx",
    title: "SET NX PX",
    about: "SET NX PX on the first server, fixed TTL, plain DEL, no renewal",
    program: None,
    backend: Backend::Redis,
    needs: Needs::First,
    runs_in_memory: true,
    takes_pairs: false,
    polls: true,
    needs_runtime: true,
    attempts_max: Some(5_120),
    prepare: |setup| preflight::redis(setup).boxed(),
    connect: |setup| async { Ok(Arc::new(Setnx::connect(setup).await?) as _) }.boxed(),
};

/// One node's client of the one server.
struct Setnx {
    server: SetnxServer,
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
    async fn connect(setup: &Setup) -> Result<Self, ConnectError> {
        let server = match setup.memory.as_ref().and_then(|memory| memory.server(0)) {
            Some(server) => SetnxServer::Memory(server.clone()),
            None => SetnxServer::Redis(connection::connect(setup.first_endpoint()?).await?),
        };
        let poller = Poller::new(setup);
        Ok(Self { server, node: setup.node, ttl: setup.ttl, grants: AtomicU64::new(0), poller })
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
            Self::Memory(server) => server.set_nx_px(key, value, ttl),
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
}

impl Lock for Setnx {
    type Grant = SetnxGrant;

    async fn acquire(&self, job: &Job) -> Result<SetnxGrant, NotGranted> {
        let key = format!("setnx:{}", job.name);
        // The unique value shows later whose key the plain delete has removed.
        let owner = format!("{}-{}", self.node, self.grants.fetch_add(1, Ordering::Relaxed));
        let wait_end_ns = now_ns().saturating_add(duration_ns(job.wait));
        self.poller.until(wait_end_ns, || self.server.set_nx_px(&key, &owner, self.ttl, wait_end_ns)).await?;
        // As in the tutorials, the deadline counts from the reply, but the server's from the request.
        let valid_until_ns = now_ns().saturating_add(duration_ns(self.ttl));
        Ok(SetnxGrant { server: self.server.clone(), key, owner, valid_until_ns })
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
    key: String,
    owner: String,
    valid_until_ns: u64,
}

impl Held for SetnxGrant {
    fn valid_until_ns(&self) -> Option<u64> {
        Some(self.valid_until_ns)
    }

    async fn release(self) -> ReleaseOutcome {
        match self.server.del(&self.key).await {
            Ok(Some(owner)) if owner != self.owner => ReleaseOutcome::Foreign,
            Ok(_) => ReleaseOutcome::Clean,
            Err(_) => ReleaseOutcome::Unknown,
        }
    }
}
