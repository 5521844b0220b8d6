//! leasehold with one deliberately broken rule. The checker must find each of these, or its zeros prove
//! nothing.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fred::clients::Client;
use fred::interfaces::{ClientLike, KeysInterface};
use fred::types::{CustomCommand, Value};
use futures::FutureExt;
use futures::future::BoxFuture;
use loadgen_record::ReleaseOutcome;
use tokio::task::AbortHandle;
use tokio::time::sleep;

use super::{LEASEHOLD, Quorum, QuorumGrant, builder};
use crate::locks::{Driver, Held, Job, Lock, NotGranted, Setup};
use crate::servers::{ConnectError, connection};
use crate::system::clock::duration_ns;

/// Long enough for the next holder to have acquired the lock.
const DELETE_DELAY: Duration = Duration::from_millis(20);
/// How often to replace the function library with the one without a quarantine.
const FORGET_EVERY: Duration = Duration::from_millis(5);

/// A deliberately broken rule of leasehold. The checker must find each one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// One vote of three is enough.
    MajorityOfOne,
    /// Holders ignore their deadline.
    ValidityOff,
    /// Endpoints that forgot their votes vote again at once.
    QuarantineOff,
    /// A release deletes any holder's lock.
    ReleaseWithoutOwnership,
    TokensReused,
    /// Some tokens are smaller than earlier ones.
    TokensBackwards,
}

impl Mutation {
    pub const ALL: [Self; 6] = [
        Self::MajorityOfOne,
        Self::ValidityOff,
        Self::QuarantineOff,
        Self::ReleaseWithoutOwnership,
        Self::TokensReused,
        Self::TokensBackwards,
    ];

    /// Such as `validity-off`.
    pub fn name(self) -> &'static str {
        self.id().trim_start_matches("mutated-")
    }

    /// leasehold with this rule broken.
    pub fn driver(self) -> Driver {
        let mut lock = Driver {
            id: self.id(),
            title: self.id(),
            runs_in_memory: false,
            takes_pairs: false,
            connect: |setup| async { Ok(Arc::new(Mutated::connect(setup).await?) as _) }.boxed(),
            ..LEASEHOLD
        };
        if self == Self::MajorityOfOne {
            lock.prepare = |setup| declare_each_new(setup).boxed();
        }
        lock
    }

    const fn id(self) -> &'static str {
        match self {
            Self::MajorityOfOne => "mutated-majority-of-one",
            Self::ValidityOff => "mutated-validity-off",
            Self::QuarantineOff => "mutated-quarantine-off",
            Self::ReleaseWithoutOwnership => "mutated-release-without-ownership",
            Self::TokensReused => "mutated-tokens-reused",
            Self::TokensBackwards => "mutated-tokens-backwards",
        }
    }
}

/// Makes each endpoint a set of its own.
async fn declare_each_new(setup: &Setup) -> Result<(), ConnectError> {
    for url in setup.endpoints.chunks(1) {
        leasehold::admin::declare_new(builder(setup, url)?).await.map_err(ConnectError::of)?;
    }
    Ok(())
}

struct Mutated {
    mutation: Mutation,
    right: Quorum,
    /// Plain connections, for mutations that need them.
    servers: Vec<Client>,
    forgetting: Option<AbortHandle>,
    grants: AtomicU64,
    last_token: Arc<AtomicU64>,
}

impl Mutated {
    async fn connect(setup: &Setup) -> Result<Self, ConnectError> {
        let mutation = Mutation::ALL.into_iter().find(|mutation| mutation.id() == setup.lock.id);
        let mutation = mutation.ok_or_else(|| ConnectError::of("there is no such mutation"))?;
        let urls = &setup.endpoints;
        let own = match urls.chunks(1).cycle().nth(setup.node as usize) {
            Some(one) if mutation == Mutation::MajorityOfOne => one,
            _ => urls,
        };
        let right = Quorum::connect_to(setup, own).await?;
        let mut servers = Vec::new();
        if matches!(mutation, Mutation::QuarantineOff | Mutation::ReleaseWithoutOwnership) {
            for url in urls {
                servers.push(connection::connect(url).await?);
            }
        }
        let forgetting = (mutation == Mutation::QuarantineOff).then(|| {
            let servers = servers.clone();
            tokio::spawn(async move {
                loop {
                    replace_library(&servers).await;
                    sleep(FORGET_EVERY).await;
                }
            })
            .abort_handle()
        });
        let last_token = Arc::default();
        Ok(Self { mutation, right, servers, forgetting, grants: AtomicU64::new(0), last_token })
    }

    fn token(&self, right: u64) -> u64 {
        let nth = self.grants.fetch_add(1, Ordering::Relaxed);
        let before = self.last_token.swap(right, Ordering::Relaxed);
        match self.mutation {
            // Tokens of different names may be equal. Only equal tokens of the same name are a violation.
            Mutation::TokensReused => right / 1_000_000,
            Mutation::TokensBackwards if nth % 4 == 3 && before > 0 => right / 2,
            _ => right,
        }
    }
}

/// Replaces the function library with one that has no quarantine.
async fn replace_library(servers: &[Client]) {
    let right = "function quarantine_left_ms()";
    let wrong =
        leasehold_proto::server::library::LIBRARY.replacen(right, &format!("{right} do return 0 end"), 1);
    for server in servers {
        // A server that is down has no library.
        let load = CustomCommand::new_static("FUNCTION", None, false);
        server.custom::<Value, _>(load, vec!["LOAD", "REPLACE", &wrong]).await.map(drop).unwrap_or_default();
    }
}

/// Deletes the key, whoever owns it.
async fn delete_everywhere(servers: &[Client], key: &str) {
    for server in servers {
        // A server that is down has nothing to delete.
        server.del::<i64, _>(key).await.unwrap_or_default();
    }
}

impl Lock for Mutated {
    type Grant = MutatedGrant;

    async fn acquire(&self, job: &Job) -> Result<MutatedGrant, NotGranted> {
        let right = self.right.acquire(job).await?;
        let token = right.token().map(|token| self.token(token));
        let key = format!("lh:lock:{}", job.name);
        Ok(MutatedGrant { mutation: self.mutation, right, token, key, servers: self.servers.clone() })
    }

    fn close(&self) -> BoxFuture<'_, ()> {
        async {
            if let Some(forgetting) = &self.forgetting {
                forgetting.abort();
            }
            for server in &self.servers {
                // The connection ends with the process in any case.
                server.quit().await.unwrap_or_default();
            }
            self.right.close().await;
        }
        .boxed()
    }
}

struct MutatedGrant {
    mutation: Mutation,
    right: QuorumGrant,
    token: Option<u64>,
    key: String,
    servers: Vec<Client>,
}

impl Held for MutatedGrant {
    fn token(&self) -> Option<u64> {
        self.token
    }

    fn valid_until_ns(&self) -> Option<u64> {
        let deadline_ns = self.right.valid_until_ns()?;
        let forever_ns = duration_ns(Duration::from_secs(3_600));
        Some(if self.mutation == Mutation::ValidityOff { deadline_ns + forever_ns } else { deadline_ns })
    }

    fn is_valid(&self) -> bool {
        self.mutation == Mutation::ValidityOff || self.right.is_valid()
    }

    async fn lost(&self) {
        if self.mutation == Mutation::ValidityOff { pending().await } else { self.right.lost().await }
    }

    async fn release(self) -> ReleaseOutcome {
        let Self { mutation, right, key, servers, .. } = self;
        let outcome = right.release().await;
        if mutation == Mutation::ReleaseWithoutOwnership {
            sleep(DELETE_DELAY).await;
            delete_everywhere(&servers, &key).await;
        }
        outcome
    }
}
