//! Keys, which identify requests.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::time::Duration;

use crate::clock;
use crate::fingerprint::Signature;
use crate::name::lease_name;

/// The longest text that is stored unchanged, in bytes.
const TEXT_LEN_MAX: usize = 500;

/// Identifies a request: an order id, the id of a webhook's event, or a client's `Idempotency-Key`.
///
/// Two requests with the same key are the same request, so a monthly payment needs a new key each month. Keys
/// in different scopes are always different.
///
/// A key never comes back, not even in a new database: the bank would answer with the old charge. Take a random
/// id or one with the year in it, not a number that starts again.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Key {
    // Not `String`: most errors have a key, and Clippy warns users of an error of 128 bytes.
    scope: Box<str>,
    id: Box<str>,
}

impl Key {
    /// A key that is unique for this [`Work`](crate::Work). Use it for your own ids.
    #[must_use]
    pub fn new(id: impl AsRef<str>) -> Self {
        Self::scoped("", id)
    }

    /// A key that is unique for one caller. Use it for ids that callers choose. Without a scope, one caller
    /// could read another's answer.
    #[must_use]
    pub fn scoped(scope: impl AsRef<str>, id: impl AsRef<str>) -> Self {
        Self::of_record(stored(scope.as_ref()), stored(id.as_ref()))
    }

    /// A key as stored in the table `leasehold_once`, and as the command shows it. Text that is too long is
    /// stored as a hash.
    #[must_use]
    pub fn of_record(scope: String, id: String) -> Self {
        let scope = if scope == ERASED { stored(&scope) } else { scope };
        Self { scope: scope.into(), id: id.into() }
    }

    /// The caller who chose the id. Empty for your own ids.
    #[must_use]
    pub fn scope(&self) -> &str {
        &self.scope
    }

    /// The id.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.scope.is_empty() {
            write!(f, "{:?}", self.id)
        } else {
            write!(f, "{:?} of {:?}", self.id, self.scope)
        }
    }
}

/// The start of a text that is stored as a hash.
const HASHED: &str = "sha256:";

/// The scope under which the hashes of erased keys are stored. No [`Key`] has it, because it would be stored as a hash.
pub(crate) const ERASED: &str = "sha256:erased";

/// The hash that stands for a key, also after its erasure. It differs from the [`StepId`], by which the outside party
/// could name the customer. The index `leasehold_once_hash` covers values with this prefix.
pub(crate) fn key_hash(work: &str, key: &Key) -> String {
    format!("hash:{}", salted(work, key, ""))
}

/// A hash of content that outlives its request. Nobody can test a guess of the content without the key.
pub(crate) fn salted(work: &str, key: &Key, content: &str) -> String {
    Signature::of_bytes(lease_name(["salted", work, &key.scope, &key.id, content]).as_bytes()).to_string()
}

/// Replaces text that PostgreSQL cannot store or index by its hash.
fn stored(text: &str) -> String {
    let fits = text.len() <= TEXT_LEN_MAX && !text.contains('\0') && !text.starts_with(HASHED);
    if fits { text.to_owned() } else { format!("{HASHED}{}", Signature::of_bytes(text.as_bytes())) }
}

/// The stored form of a scope that a person names. It may be a hash, copied from a list.
pub(crate) fn named_scope(scope: &str) -> String {
    const HASH_LEN: usize = 64;
    let is_hash = scope.strip_prefix(HASHED).is_some_and(|hash| hash.len() == HASH_LEN);
    if is_hash { scope.to_owned() } else { stored(scope) }
}

/// The id that the outside party knows a step by. It is the same on every attempt, and different for every
/// [`Key`].
///
/// Pass it as the bank's idempotency key. It has 64 characters, `0-9a-f`. If the bank takes fewer, the first 32 are
/// enough: always pass the same number of them.
#[derive(Clone)]
pub struct StepId {
    id: String,
    /// The age of the request, and the time of `clock` before the database was asked for it.
    age: Option<(Duration, Duration)>,
}

impl StepId {
    /// The id of a request, from the [`NAME`](crate::Work::NAME) of its work and its key. Use it to find the
    /// request in a bank's records.
    #[must_use]
    pub fn of(work: &str, key: &Key) -> Self {
        Self { id: Signature::of_bytes(record_lease(work, key).as_bytes()).to_string(), age: None }
    }

    /// The id, as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.id
    }

    /// The id, for a party that knows ids for `memory` after their first use. This subtracts the same margin as
    /// [`Work::ID_MEMORY`](crate::Work::ID_MEMORY).
    ///
    /// The library applies that constant before it calls `act` or `resolve`, and this method cannot extend its limit.
    /// Use it for a shorter limit that differs between requests or calls.
    ///
    /// # Errors
    /// [`Forgotten`] if the request is older, or if its age is unknown. Return it from `act` and `resolve`: the request
    /// then waits for a webhook or a person.
    pub fn within(&self, memory: Duration) -> Result<&str, Forgotten> {
        let limit = age_limit(memory);
        if self.age() < limit { Ok(&self.id) } else { Err(Forgotten { limit }) }
    }

    /// The time since the request arrived, by the database's clock. The longest possible time for an id from
    /// [`StepId::of`], which knows no request.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.age.map_or(Duration::MAX, |(age, asked_at)| age + clock::now().saturating_sub(asked_at))
    }

    #[cfg(feature = "verification")]
    pub(crate) fn attempt(&self, token: i64) -> Self {
        Self { id: format!("{}-{token}", self.id), age: self.age }
    }
}

impl PartialEq for StepId {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Eq for StepId {}

impl Hash for StepId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.id.hash(state);
    }
}

/// The age from which an id is not sent to a party that remembers ids for `memory`. The margin is for a call that is
/// slow to arrive.
pub(crate) fn age_limit(memory: Duration) -> Duration {
    const MARGIN_MAX: Duration = Duration::from_secs(3_600);
    memory.saturating_sub((memory / 10).min(MARGIN_MAX))
}

/// The outside party may no longer know the id of a request, and take a repetition for a new request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.problem("its outcome is unknown: find it out from the outside party, and settle or refuse it"))]
pub struct Forgotten {
    limit: Duration,
}

impl Forgotten {
    /// The problem that the record gets. Its first words are a stored format: see `too_old` in `db`.
    pub(crate) fn problem(self, remedy: &str) -> String {
        let limit = leasehold::internal::durations::exactly(self.limit);
        format!("the request is older than the {limit} for which its id is safe; {remedy}")
    }
}

impl fmt::Display for StepId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.id)
    }
}

impl fmt::Debug for StepId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.id, f)
    }
}

/// The identity of a record: the name of the work, and the key.
#[derive(Clone, Debug)]
pub(crate) struct RecordId {
    pub(crate) work: &'static str,
    pub(crate) key: Key,
}

impl RecordId {
    /// The name of the record's own lease. Tokens are only ordered within this name.
    pub(crate) fn lease_name(&self) -> String {
        record_lease(self.work, &self.key)
    }

    /// The step of a request that had this age when, or after, `clock` said `asked_at`.
    pub(crate) fn step(&self, age: Duration, asked_at: Duration) -> StepId {
        StepId { age: Some((age, asked_at)), ..StepId::of(self.work, &self.key) }
    }
}

fn record_lease(work: &str, key: &Key) -> String {
    lease_name(["once", work, &key.scope, &key.id])
}
