//! The settings after their check.

use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::Space;
use leasehold_proto::advice::Reader;
use leasehold_proto::engine::Smoothing;
use leasehold_proto::round_times::Ttl;
use leasehold_proto::server::library::Library;

use super::{Address, CredentialSource, Tls};
use crate::system::clock::Clock;
use crate::system::identity::Identity;
use crate::system::random::RandomSource;

/// The checked settings that the rest of the client uses.
#[derive(Clone)]
pub(crate) struct Config {
    pub(crate) space: Space,
    pub(crate) limits: Limits,
    /// Whether anybody has switched the creation of sets on or off.
    pub(crate) has_chosen_creation: bool,
    /// Whether a set that this client creates is made for failovers.
    pub(crate) failovers: bool,
    pub(crate) clock: Clock,
    pub(crate) random: RandomSource,
    pub(crate) addresses: Vec<Address>,
    pub(crate) tls: Option<Tls>,
    pub(crate) credentials: Option<CredentialSource>,
    pub(crate) identity: Identity,
    pub(crate) library: Library,
    pub(crate) smoothing: Smoothing,
    /// For whom remedies are worded.
    pub(crate) reader: Arc<Reader>,
}

impl Config {
    /// Whether the endpoints are in this process, for tests.
    pub(crate) const fn is_in_memory(&self) -> bool {
        self.addresses.is_empty()
    }

    /// For each endpoint, the options for TLS that `redis-cli` needs.
    pub(crate) fn redis_cli_tls(&self) -> Vec<String> {
        let options = |address: &Address| {
            let tls = address
                .is_encrypted()
                .then(|| address.options.tls.over(self.tls.as_ref()).unwrap_or_default());
            tls.map(|tls| tls.redis_cli_options()).unwrap_or_default()
        };
        self.addresses.iter().map(options).collect()
    }

    /// A warning for each option that a URL repeats.
    pub(crate) fn repeats(&self) -> Vec<String> {
        let options = self
            .addresses
            .iter()
            .flat_map(|address| address.options.repeated.iter().map(move |name| (address.label(), name)));
        let warning = |(label, name)| {
            format!(
                "{label}: its URL repeats the option {name}; leasehold takes the last value, and redis-py the first, so keep only one"
            )
        };
        options.map(warning).collect()
    }

    /// The labels of the endpoints whose certificates are not verified.
    pub(crate) fn unverified(&self) -> Vec<String> {
        let is_unverified = |address: &&Address| {
            address.is_encrypted() && address.options.tls.is_insecure_over(self.tls.as_ref())
        };
        self.addresses.iter().filter(is_unverified).map(Address::label).collect()
    }
}

/// Time limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    /// The TTL of leases that do not set one.
    pub(crate) ttl: Ttl,
    pub(crate) ttl_ms_max: u32,
    /// How long an acquisition waits by default.
    pub(crate) wait: Duration,
    pub(crate) request_timeout_ms: u32,
    pub(crate) connect_timeout_ms: u32,
}
