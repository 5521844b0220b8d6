//! The names of a set's keys on an endpoint.

use std::fmt;

use crate::fence::{ClientId, OwnerId};
use crate::membership::ids::SetId;
use crate::name::LeaseName;

/// A namespace in one database. Sets may share a server if they use different spaces.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Space {
    /// The prefix of every key, without the colon.
    pub namespace: String,
    /// The number of the database.
    pub database: u8,
}

impl fmt::Display for Space {
    /// The format in the first argument of each function: `lh@0`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.namespace, self.database)
    }
}

impl Space {
    /// Parses the format of `Display`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (namespace, database) = text.rsplit_once('@')?;
        Some(Self { namespace: namespace.to_owned(), database: database.parse().ok()? })
    }

    /// The space in a message.
    #[must_use]
    pub fn in_words(&self) -> String {
        format!("namespace {} in database {}", self.namespace.escape_debug(), self.database)
    }

    /// For a member in a cluster, the space that its clients name. `None` in a listed set, for which its directory stands.
    #[must_use]
    pub fn without_tag(&self) -> Option<Self> {
        let (namespace, _) = self.namespace.rsplit_once(":{")?;
        let directory = namespace.rsplit(':').nth(1).and_then(SetId::from_hex);
        directory.is_none().then(|| Self { namespace: namespace.to_owned(), database: self.database })
    }

    /// What a lock is called in the library's memory.
    #[must_use]
    pub fn lock_key(&self, name: &LeaseName) -> String {
        self.key("lock", name.key())
    }

    /// The prefix of all locks.
    #[must_use]
    pub fn lock_prefix(&self) -> String {
        self.key("lock", "")
    }

    /// The prefix of all grace locks.
    #[must_use]
    pub fn grace_prefix(&self) -> String {
        self.key("grace", "")
    }

    /// The key that holds the largest token, to within a second.
    #[must_use]
    pub fn mark_key(&self) -> String {
        self.key("fence", "max")
    }

    /// The prefix of all revocations.
    #[must_use]
    pub fn revoked_prefix(&self) -> String {
        self.key("revoked", "")
    }

    /// The prefix of all records of jobs' starts.
    #[must_use]
    pub fn started_prefix(&self) -> String {
        self.key("started", "")
    }

    /// The prefix of all records of who last ran a job.
    #[must_use]
    pub fn run_prefix(&self) -> String {
        self.key("run", "")
    }

    /// The key of the last start of a scheduled job.
    #[must_use]
    pub fn started_key(&self, name: &LeaseName) -> String {
        self.key("started", name.key())
    }

    /// The key that records who last ran a scheduled job.
    #[must_use]
    pub fn run_key(&self, name: &LeaseName) -> String {
        self.key("run", name.key())
    }

    /// What the revocation of an owner's lease is called in a call of the library.
    #[must_use]
    pub fn revoked_key(&self, owner: OwnerId) -> String {
        self.key("revoked", &owner.to_string())
    }

    /// The key in which a client describes itself.
    #[must_use]
    pub fn client_key(&self, client: ClientId) -> String {
        self.key("client", &client.to_string())
    }

    /// The key of the admission record.
    #[must_use]
    pub fn member_key(&self) -> String {
        [&self.namespace, ":member"].concat()
    }

    /// The channel that notifies a client when a lock is granted to it.
    #[must_use]
    pub fn wake_channel(&self, client: ClientId) -> String {
        self.key("wake", &client.to_string())
    }

    /// Whether a client writes this through the library, which keeps it in memory: a revocation, or a job's mark.
    #[must_use]
    pub fn is_copied(&self, key: &str) -> bool {
        key.starts_with(&self.revoked_prefix()) || key.starts_with(&self.started_prefix())
    }

    fn key(&self, kind: &str, of: &str) -> String {
        [&self.namespace, ":", kind, ":", of].concat()
    }
}
