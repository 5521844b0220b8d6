//! Several sets behind one cluster's URL. That URL's set is then a *directory*: its record lists the others.
//!
//! A number of sets in each record would not do. If the URL's members lose their data, any client makes an ordinary set
//! there, while holders in the other sets keep renewing. So a client's knowledge of the list must expire.
//!
//! Nor can each client's URL list the sets, because a client with an outdated URL would ask the wrong set. And if all
//! primaries formed one set, a promoted replica could not vote until every one of them had accepted it.
//!
//! # Rules
//!
//! Without any one of these, the model finds two valid leases.
//!
//! * The votes of the directory's majority give a *permit* for its list. It lasts 10 s from before the request. A member in
//!   quarantine gives no vote.
//! * Without a permit, a client sends only releases to a listed set.
//! * Leases and grace locks in listed sets last 20 s at most.
//! * The directory's record has a TTL of 30 s. So whatever replaces it waits out a permit and a lease.
//! * A directory grants no lease.

use std::fmt;

use super::ids::SetId;
use crate::name::LeaseName;
use crate::validity::TTL_MS_MAX;

/// How long a permit lasts.
pub const PERMIT_MS: u32 = 10_000;
/// The longest TTL that a listed set may have.
pub const LISTED_TTL_MS_MAX: u32 = TTL_MS_MAX - PERMIT_MS;
/// The most sets in a list. Every client connects to all their members.
pub const SETS_LEN_MAX: usize = 32;

/// The sets of a directory. Like its record, the list never changes: a move makes new sets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetList {
    directory: SetId,
    ttl_ms: u32,
    sets: Vec<[u32; 3]>,
}

impl SetList {
    /// The list of the set `directory`, which must be a random id. Each set is given by the hash tags of its members, and
    /// grants TTLs up to `ttl_ms`, or 20 s if that is less. `None` unless there are 2 to [`SETS_LEN_MAX`] sets.
    #[must_use]
    pub fn new(directory: SetId, ttl_ms: u32, sets: Vec<[u32; 3]>) -> Option<Self> {
        let ttl_ms = ttl_ms.min(LISTED_TTL_MS_MAX);
        (2..=SETS_LEN_MAX).contains(&sets.len()).then_some(Self { directory, ttl_ms, sets })
    }

    /// Parses the format in a record.
    pub(super) fn parse(directory: SetId, text: &str) -> Option<Self> {
        let (ttl_ms, sets) = text.split_once(':')?;
        let set = |tags: &str| {
            tags.split('.').map(|tag| tag.parse().ok()).collect::<Option<Vec<u32>>>()?.try_into().ok()
        };
        let list =
            Self::new(directory, ttl_ms.parse().ok()?, sets.split('+').map(set).collect::<Option<_>>()?)?;
        (list.to_string() == text).then_some(list)
    }

    /// The set that has this list.
    #[must_use]
    pub const fn directory(&self) -> SetId {
        self.directory
    }

    /// The longest TTL of the listed sets.
    #[must_use]
    pub const fn ttl_ms(&self) -> u32 {
        self.ttl_ms
    }

    /// The hash tags of each set's members. A tag gives its slot at once, whereas the reverse takes a search.
    #[must_use]
    pub fn sets(&self) -> &[[u32; 3]] {
        &self.sets
    }

    /// The namespace of the set with this index, given that of the directory.
    #[must_use]
    pub fn namespace(&self, namespace: &str, index: usize) -> String {
        format!("{namespace}:{}:{}", self.directory, index + 1)
    }
}

/// The one of a list's sets that grants a name. `None` without a list. This rule never changes.
#[must_use]
pub fn set_of<'a, T>(name: &LeaseName, sets: &'a [T]) -> Option<&'a T> {
    (!sets.is_empty()).then(|| &sets[name.stripe() as usize % sets.len()])
}

/// Whether a key or a space on a server belongs to a listed set of this namespace, in any list.
#[must_use]
pub fn is_of_listed_set(namespace: &str, key: &str) -> bool {
    let parts: Vec<&str> = key.strip_prefix(namespace).unwrap_or_default().splitn(4, ':').collect();
    matches!(parts[..], ["", directory, number, rest]
        if SetId::from_hex(directory).is_some() && number.parse::<u8>().is_ok() && rest.starts_with('{'))
}

impl fmt::Display for SetList {
    /// The format in a record: `TTL_MS:TAG.TAG.TAG+TAG.TAG.TAG`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sets: Vec<String> =
            self.sets.iter().map(|tags| tags.map(|tag| tag.to_string()).join(".")).collect();
        write!(f, "{}:{}", self.ttl_ms, sets.join("+"))
    }
}
