//! The locks that a run can drive. Each is one [`Driver`], and is listed in `BUILTIN`.
//!
//! - `holder`: what a node does with a lock. `refusal`: why it got none.
//! - `exec`: any other lock, through a program.
//! - `poll`: the loop of locks without a wait queue. `preflight`: checks that enough servers answer.

#[cfg(feature = "peers")]
mod etcd;
mod exec;
mod holder;
mod lease;
mod leasehold;
mod none;
mod poll;
#[cfg(feature = "peers")]
mod postgres;
mod preflight;
mod refusal;
#[cfg(feature = "peers")]
mod rslock;
mod setnx;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use ::leasehold::memory::MemoryEndpoints;
use futures::future::BoxFuture;
use loadgen_record::stable_title;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub(crate) use self::leasehold::namespace;
pub use self::leasehold::{LEASEHOLD, Mutation, REQUEST_TIMEOUT};
use crate::probe::Probe;
use crate::scenario::FaultKind;
use crate::servers::{Backend, ConnectError, Topology};
use crate::system::left_out;
pub(crate) use exec::ExecOption;
pub use exec::adapt;
pub(crate) use holder::{Client, Holding, Job};
use holder::{Held, Lock};
pub(crate) use none::NONE;
pub(crate) use refusal::{Cause, Failure, NotGranted};
pub use setnx::REDIS_PLAIN;
use setnx::SETNX;

/// The locks that are compiled in.
const BUILTIN: &[Driver] = &[
    LEASEHOLD,
    REDIS_PLAIN,
    SETNX,
    lease::LEASE,
    #[cfg(feature = "peers")]
    rslock::RSLOCK,
    #[cfg(feature = "peers")]
    postgres::POSTGRES,
    #[cfg(feature = "peers")]
    etcd::ETCD,
    NONE,
    leasehold::NO_BUCKET,
    leasehold::NO_SMOOTHING,
];

/// The mean pause between two attempts of a lock that polls, unless the user sets another.
pub(crate) const POLL: Duration = Duration::from_millis(10);

/// A step that may find the servers unusable.
type Connecting<'a, T> = BoxFuture<'a, Result<T, ConnectError>>;

/// A lock: its names, its servers and its abilities. It is displayed as its id.
#[derive(Clone, Copy, Debug)]
pub struct Driver {
    /// The name in files, folders and metrics. It never changes.
    pub id: &'static str,
    /// The name in text for people. Options take both names.
    pub title: &'static str,
    /// One line for `--help`.
    pub about: &'static str,
    /// The whole option, if each node is a process of a program.
    pub program: Option<&'static str>,
    pub backend: Backend,
    pub needs: Needs,
    /// Whether it can run without servers.
    pub runs_in_memory: bool,
    /// Whether it can acquire two names at once.
    pub takes_pairs: bool,
    /// Whether it asks again after a pause of `Setup::poll` while a name is held.
    pub polls: bool,
    /// Whether its work runs on the caller's runtime, and not on a thread of its own.
    pub needs_runtime: bool,
    /// The number of attempts in flight, over all nodes, with which it grants most in an overload.
    pub(crate) attempts_max: Option<u32>,
    /// Waits until the servers can grant leases. Called once before a run, unless there are no servers.
    pub prepare: fn(&Setup) -> Connecting<'_, ()>,
    /// Connects one node.
    pub connect: fn(&Setup) -> Connecting<'_, Arc<dyn Client>>,
}

/// Which endpoints must answer a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    Nothing,
    /// The lock uses no other endpoint.
    First,
    Majority,
}

/// What a node needs to connect.
#[derive(Clone)]
pub struct Setup {
    pub(crate) lock: Driver,
    pub(crate) node: u32,
    /// The URLs at which this node reaches the servers.
    pub(crate) endpoints: Vec<String>,
    /// The endpoints, if they are in memory.
    pub(crate) memory: Option<MemoryEndpoints>,
    /// Whether this program has started the servers.
    pub(crate) own_servers: bool,
    /// How those servers are arranged.
    pub(crate) topology: Topology,
    /// leasehold's namespace, unless it is the default.
    pub(crate) namespace: Option<String>,
    pub(crate) ttl: Duration,
    /// The mean pause between two attempts.
    pub(crate) poll: Duration,
    /// The most attempts that this node has in flight.
    pub(crate) attempts_max: Option<usize>,
    /// How long a program may be silent while it owes an answer.
    pub(crate) patience: Duration,
    pub(crate) probe: Probe,
}

impl Setup {
    /// The URLs as a library takes them: that of a cluster only once.
    fn urls(&self) -> Vec<String> {
        let mut urls = self.endpoints.clone();
        urls.dedup();
        urls
    }

    /// The URL for a lock that uses one server.
    fn first_endpoint(&self) -> Result<&str, ConnectError> {
        self.endpoints.first().map(String::as_str).ok_or_else(|| ConnectError::of("no endpoint"))
    }
}

impl Driver {
    /// Whether it is leasehold, with or without its smoothing of renewals.
    pub(crate) fn is_leasehold(self) -> bool {
        leasehold::VARIANTS.iter().any(|(variant, _)| *variant == self)
    }

    /// Whether the lock's servers can have this fault.
    pub(crate) fn can_have(self, fault: FaultKind) -> bool {
        match fault {
            FaultKind::PauseNode => true,
            _ if self.needs == Needs::Nothing => false,
            // These exist only for Redis.
            FaultKind::Flush
            | FaultKind::FillCache
            | FaultKind::CopyEndpoint
            | FaultKind::Failover { .. }
            | FaultKind::Reshard => self.backend == Backend::Redis,
            _ => true,
        }
    }

    /// The spelling that `--help` shows: the title, if a shell takes it without quotes.
    fn option(self) -> &'static str {
        if self.title.contains(' ') { self.id } else { self.title }
    }
}

/// The built-in lock with this id or title.
fn builtin(name: &str) -> Option<Driver> {
    let has_title = |lock: &Driver| {
        [lock.title, stable_title(lock.id)].iter().any(|title| name.eq_ignore_ascii_case(title))
    };
    BUILTIN.iter().copied().find(|lock| name == lock.id || has_title(lock))
}

/// What `--lock` takes, each with a description.
pub fn choices() -> impl Iterator<Item = (&'static str, &'static str)> {
    BUILTIN.iter().map(|lock| (lock.option(), lock.about)).chain([exec::CHOICE])
}

impl FromStr for Driver {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(option) = ExecOption::parse(text) {
            return option.driver();
        }
        builtin(text).ok_or_else(|| {
            let mut reason =
                format!("there are {}", choices().map(|(name, _)| name).collect::<Vec<_>>().join(", "));
            if !cfg!(feature = "peers") {
                reason = format!("{reason}; {}", left_out("peers"));
            }
            reason
        })
    }
}

impl fmt::Display for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.id)
    }
}

impl PartialEq for Driver {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

/// A worker gets its lock as an option would name it.
impl Serialize for Driver {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.program.unwrap_or(self.id))
    }
}

impl<'de> Deserialize<'de> for Driver {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        // No option names a mutation, because it could harm the user's servers.
        let mutated = Mutation::ALL.map(Mutation::driver).into_iter().find(|lock| lock.id == text);
        mutated.map_or_else(|| text.parse().map_err(serde::de::Error::custom), Ok)
    }
}

#[cfg(all(test, feature = "peers"))]
mod tests {
    use loadgen_record::{is_peer, title};

    use super::*;

    #[test]
    fn records_name_each_lock_as_its_driver_does() {
        for lock in BUILTIN {
            assert_eq!((title(lock.id), is_peer(lock.id)), (lock.title, !lock.is_leasehold()));
        }
    }

    #[test]
    fn options_take_the_released_name_and_the_one_for_people() {
        for (id, for_people) in
            [("quorum", "leasehold"), ("redlock", "rslock"), ("setnx", "SET NX + bare DEL")]
        {
            assert_eq!(id.parse::<Driver>().unwrap().title, for_people);
            assert_eq!(for_people.parse::<Driver>().unwrap().to_string(), id);
        }
        assert_eq!("SET NX PX".parse(), Ok(SETNX));
        assert!(
            "redis".parse::<Driver>().unwrap_err().contains("leasehold, redis-plain, setnx, lease, rslock")
        );
    }
}
