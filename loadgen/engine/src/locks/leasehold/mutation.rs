//! leasehold with one deliberately broken rule. The checker must find each of these, or its zeros prove
//! nothing.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fred::clients::Client;
use fred::error::Error;
use fred::interfaces::ClientLike;
use fred::types::{CustomCommand, Value};
use futures::FutureExt;
use futures::future::BoxFuture;
use leasehold_proto::server::library::LIBRARY;
use loadgen_record::ReleaseOutcome;
use tokio::task::AbortHandle;
use tokio::time::sleep;

use super::{LEASEHOLD, NAMESPACE, Quorum, QuorumGrant, builder};
use crate::locks::{Driver, Held, Job, Lock, NotGranted, Setup};
use crate::servers::{ConnectError, connection};
use crate::system::clock::duration_ns;

/// Long enough for the next holder to have acquired the lock.
const RELEASE_DELAY: Duration = Duration::from_millis(20);
/// How often to look for a server that has a quarantine, as one does after a restart.
const FORGET_EVERY: Duration = Duration::from_millis(5);
/// A function that only the library without a quarantine has.
const IS_MUTATED: &str = "lh_is_mutated";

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
    /// The first argument of the library's functions.
    space: String,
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
        let space = format!("{}@0", setup.namespace.as_deref().unwrap_or(NAMESPACE));
        Ok(Self { mutation, right, servers, space, forgetting, grants: AtomicU64::new(0), last_token })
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

async fn call(server: &Client, function: &str, arguments: &[&str]) -> Result<Value, Error> {
    server
        .custom(CustomCommand::new_static("FCALL", None, false), [&[function, "0"], arguments].concat())
        .await
}

/// Replaces the function library with one that has no quarantine, and copies no lock. Each replacement drops a server's locks, so it happens only once.
async fn replace_library(servers: &[Client]) {
    let skips = [("function quarantine_left_ms()", "0"), ("function read_page(cursor)", "nil")];
    let skip = |text: String, (right, value): (&str, &str)| {
        text.replacen(right, &format!("{right} do return {value} end"), 1)
    };
    for server in servers {
        if call(server, IS_MUTATED, &[]).await.is_ok() {
            continue;
        }
        let wrong = skips.into_iter().fold(LIBRARY.to_owned(), skip)
            + &format!("\nredis.register_function('{IS_MUTATED}', function() return 1 end)");
        // A server that is down has no library.
        let load = CustomCommand::new_static("FUNCTION", None, false);
        server.custom::<Value, _>(load, vec!["LOAD", "REPLACE", &wrong]).await.map(drop).unwrap_or_default();
    }
}

/// Releases a lock in the name of whoever owns it.
async fn release_any(server: &Client, space: &str, name: &str) -> Result<(), Error> {
    let field =
        |reply: Value, at: usize| reply.into_array().get(at).and_then(Value::as_string).unwrap_or_default();
    let lock = field(call(server, "lh_show", &[space, name]).await?, 1);
    let Some((owner, _token)) = lock.split_once(':') else { return Ok(()) };
    let voter = field(call(server, "lh_join", &[space, "look"]).await?, 2);
    call(server, "lh_run", &[space, &voter, "x", name, owner]).await.map(drop)
}

impl Lock for Mutated {
    type Grant = MutatedGrant;

    async fn acquire(&self, job: &Job) -> Result<MutatedGrant, NotGranted> {
        let right = self.right.acquire(job).await?;
        let token = right.token().map(|token| self.token(token));
        let (space, name, servers) = (self.space.clone(), job.name.to_string(), self.servers.clone());
        Ok(MutatedGrant { mutation: self.mutation, right, token, space, name, servers })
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
    space: String,
    name: String,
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
        let Self { mutation, right, space, name, servers, .. } = self;
        let outcome = right.release().await;
        if mutation == Mutation::ReleaseWithoutOwnership {
            sleep(RELEASE_DELAY).await;
            for server in &servers {
                // A server that is down has nothing to release.
                release_any(server, &space, &name).await.unwrap_or_default();
            }
        }
        outcome
    }
}
