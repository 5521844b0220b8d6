//! Advice as data. Code decides by these types, and a [`Reader`] turns them into words last.
//!
//! A [`Remedy`] is a sequence of words, [`Setting`]s, [`Check`]s and [`Action`]s. Whatever changes a server must be an action.
//! Its wording then includes its conditions and its price, and `cli/tests/advice` plays it while a lease is held.
//!
//! Any server may also hold an application's data. No action may destroy that data, and one that changes how the server treats
//! the application says so.

mod wording;

use std::fmt;
use std::ops::Add;
use std::sync::Arc;

pub use self::wording::{NO_EVICTION, Origin, Reader, join_urls, quoted};

/// Makes a [`Remedy`] of words, settings, checks, actions and other remedies.
#[macro_export]
#[doc(hidden)]
macro_rules! remedy {
    ($($part:expr),* $(,)?) => { $crate::advice::Remedy::default() $(+ $part)* };
}

/// What to do about a problem. `Display` words it for a reader of whom nothing is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remedy(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Words(Arc<str>),
    Setting(Setting),
    Check(Check),
    Action(Action),
}

/// A change of servers that somebody is advised to make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make a first set with the full quarantine. Only with the clients' current settings.
    CreateSet {
        /// Whether its servers may have replicas.
        failovers: bool,
    },
    /// Make the set one for failovers.
    AllowFailovers,
    /// Make one new set of the endpoints `to`.
    Move {
        /// The URLs of all old members.
        from: Vec<String>,
        /// The URLs of the new members.
        to: Vec<String>,
        /// The members whose old servers may still run, although empty ones answer at their addresses. Only once they are off.
        gone: Vec<Arc<str>>,
        /// The longest TTL of the new set.
        ttl_ms: u32,
    },
    /// Make a new set of servers that have the old one's data at other addresses. Only once no server has it at the old ones.
    Readdress {
        /// The old addresses.
        old: Vec<Arc<str>>,
        /// The URLs of all members.
        to: Vec<String>,
        /// The longest TTL of the set.
        ttl_ms: u32,
    },
    /// Give one member's place to an empty server.
    Replace {
        /// The member's address.
        old: Arc<str>,
        /// The empty server's URL.
        new: String,
    },
    /// Repeat a move without the members at these addresses, which commas separate. Only if they are off for good.
    MoveWithout(Arc<str>),
    /// Make a set of the same endpoints with this longest TTL, in milliseconds.
    ChangeMaxTtl(u32),
    /// Make new sets in a cluster.
    Spread {
        /// How many.
        sets: usize,
        /// Their longest TTL.
        ttl_ms: u32,
    },
    /// Give the slots of a lost primary to another one.
    ReassignLostSlots,
    /// Move a member's slot away from the primary that it shares with another member.
    MoveSlot {
        /// The hash slot.
        slot: Arc<str>,
        /// A primary without a member, if there is one.
        to: Option<Arc<str>>,
    },
    /// Make the endpoint with this URL leave its set, and end its declaration.
    Forget(String),
    /// Make a server that no client reaches leave its sets for good. Its other data stays.
    Retire,
    /// Replace the function library, so that the old one hands its state over.
    UpgradeLibrary,
    /// Load the function library into a server that has none.
    LoadLibrary(RedisCli),
    /// Let a member's replica stop following it.
    DetachReplica,
    /// Make a listed replica a primary.
    PromoteReplica,
    /// Let a standby with a copy of a server's data take over.
    SwitchToCopy,
    /// Keep one of two servers that both have the data of a set's only member.
    DropCopy,
    /// Give the locks a server that evicts no keys.
    StopEvicting,
    /// Switch a running server's append-only file on.
    StartAppending(RedisCli),
    /// Change a setting of a server, which is given as for `CONFIG SET`.
    Configure(RedisCli, Arc<str>),
    /// Make room on a server's disk, repeat a snapshot that has failed, and let the server replace its append-only file,
    /// which a failed write may have damaged.
    RewriteFile(RedisCli),
}

/// The options by which `redis-cli` reaches a server, each after a space. Empty if the server is not known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RedisCli(pub Arc<str>);

/// A command that does nothing beyond what any client does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// Finds problems.
    Doctor,
    /// Waits until all endpoints vote.
    Wait,
    /// Shows the members.
    Show,
}

/// A setting of a client. Its name depends on where the client reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    /// The user and the password.
    Login,
    /// The namespace.
    Namespace,
    /// The creation of sets, switched on.
    AutoCreate,
    /// The consent to failovers, switched on.
    Failovers,
    /// The trusted roots.
    TlsRoots,
    /// The client's certificate and its key.
    TlsIdentity,
    /// The host that certificates must name.
    TlsServerName,
    /// Encryption without verification, switched on.
    TlsInsecure,
}

impl Remedy {
    /// Names the server that a function library has meant.
    #[must_use]
    pub fn at(mut self, server: &RedisCli) -> Self {
        for part in &mut self.0 {
            if let Part::Action(
                Action::Configure(meant, _) | Action::RewriteFile(meant) | Action::StartAppending(meant),
            ) = part
            {
                meant.clone_from(server);
            }
        }
        self
    }

    /// The actions that this advises.
    #[must_use]
    pub fn actions(&self) -> Vec<&Action> {
        self.0
            .iter()
            .filter_map(|part| if let Part::Action(action) = part { Some(action) } else { None })
            .collect()
    }
}

impl<T: Into<Self>> Add<T> for Remedy {
    type Output = Self;

    fn add(mut self, rest: T) -> Self {
        self.0.extend(rest.into().0);
        self
    }
}

macro_rules! from_part {
    ($($source:ty => $part:ident,)*) => {$(
        impl From<$source> for Remedy {
            fn from(source: $source) -> Self {
                Self(vec![Part::$part(source.into())])
            }
        }
    )*};
}

from_part! {
    &str => Words,
    String => Words,
    Arc<str> => Words,
    Setting => Setting,
    Check => Check,
    Action => Action,
}

impl fmt::Display for Remedy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Reader::default().word(self))
    }
}
