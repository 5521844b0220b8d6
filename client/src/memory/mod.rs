//! Endpoints in memory, for tests and for trying the crate without a server. They support every operation of
//! a real endpoint, and can simulate its failures.
//!
//! ```
//! use std::time::Duration;
//! use leasehold::Client;
//! use leasehold::memory::MemoryEndpoints;
//!
//! # let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build()?;
//! # runtime.block_on(async {
//! let endpoints = MemoryEndpoints::with_seed(3, 1)?;
//! let locks = Client::builder().memory(&endpoints).ttl(Duration::from_secs(10)).connect().await?;
//! let lease = locks.lease("job").acquire().await?;
//! endpoints.servers().iter().for_each(|server| server.hang());
//! let reason = lease.lost().await; // ten seconds later, or at once where time is virtual
//! # assert_eq!(reason, leasehold::LossReason::Expired);
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! # })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```
//!
//! # Time
//!
//! Clients and endpoints in memory use the clock of tokio's timers. If a test pauses it with
//! `#[tokio::test(start_paused = true)]` (tokio's feature `test-util`), time is virtual: hours of renewals
//! take only the time to compute them. Timers have a resolution of one millisecond, so shorter latencies are
//! rounded up.
//!
//! # Randomness
//!
//! With [`with_seed`](MemoryEndpoints::with_seed), the seed determines latency, loss, owner ids and jitter.
//! On a current-thread runtime with paused time, it determines the whole run.
//!
//! # Layout
//!
//! * [`MemoryServer`]: the process around a store of `leasehold-proto`, and its faults.
//! * `endpoint`: one client's connection, which delivers calls in order.

mod endpoint;
mod server;

use std::sync::Arc;

use leasehold_proto::{Quorum, QuorumError, Space};

use self::endpoint::MemoryEndpoint;
pub use self::server::{MemoryServer, Snapshot};
use crate::endpoint::AdminEndpoint;
use crate::system::clock::{self, Clock};
use crate::system::random::RandomSource;

/// The wall clock at the start of a seeded run: 2024-01-01.
const SEEDED_WALL_US: u64 = 1_704_067_200_000_000;

/// A set of endpoints in memory. Clones share the same endpoints, so several clients can compete for leases.
#[derive(Clone, Debug)]
pub struct MemoryEndpoints {
    servers: Arc<[MemoryServer]>,
    clock: Clock,
    random: RandomSource,
}

impl MemoryEndpoints {
    /// Starts `count` endpoints. They are new and vote immediately.
    ///
    /// # Errors
    /// [`QuorumError`] if `count` is zero, even, or too large, as for real servers.
    pub fn new(count: usize) -> Result<Self, QuorumError> {
        Self::start(count, Clock::timers(clock::wall_us()), RandomSource::System)
    }

    /// Like [`new`](Self::new), but draws all random numbers of these endpoints and their clients from a
    /// seed. The wall clock always starts at the same date, so tokens from different runs can be equal.
    ///
    /// # Errors
    /// [`QuorumError`] if `count` is zero, even, or too large, as for real servers.
    pub fn with_seed(count: usize, seed: u64) -> Result<Self, QuorumError> {
        Self::start(count, Clock::timers(SEEDED_WALL_US), RandomSource::seeded(seed))
    }

    fn start(count: usize, clock: Clock, random: RandomSource) -> Result<Self, QuorumError> {
        let quorum = Quorum::new(count)?;
        let servers = quorum.ids().map(|id| MemoryServer::start(id.index(), &clock, &random)).collect();
        Ok(Self { servers, clock, random })
    }

    /// The number of endpoints.
    #[must_use]
    pub fn len(&self) -> usize {
        self.servers.len()
    }

    /// Always `false`, because a set has at least one endpoint.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.servers.is_empty()
    }

    /// The endpoint with this index.
    #[must_use]
    pub fn server(&self, index: usize) -> Option<&MemoryServer> {
        self.servers.get(index)
    }

    /// All endpoints, in order.
    #[must_use]
    pub fn servers(&self) -> &[MemoryServer] {
        &self.servers
    }

    pub(crate) const fn clock(&self) -> &Clock {
        &self.clock
    }

    pub(crate) const fn random(&self) -> &RandomSource {
        &self.random
    }

    pub(crate) fn endpoints(&self, space: &Space) -> Vec<Arc<dyn AdminEndpoint>> {
        let endpoint = |server: &MemoryServer| -> Arc<dyn AdminEndpoint> {
            Arc::new(MemoryEndpoint::new(server.clone(), space.clone()))
        };
        self.servers.iter().map(endpoint).collect()
    }
}
