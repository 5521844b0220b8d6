//! The errors of invalid settings.

use std::path::PathBuf;
use std::time::Duration;

use leasehold_proto::QuorumError;
use leasehold_proto::membership::address::{SERVICE, SLOT};

use super::durations::exactly;

/// The most names of one lease.
pub(crate) const NAMES_MAX: usize = 1_000;
/// The most holders of one name. `leasehold status` reads all of their slots.
pub const HOLDERS_MAX: u16 = 1_000;

/// An invalid setting. Nothing has been sent.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A URL does not name a server.
    #[error(
        "endpoint {:?}: {reason}; write redis://[[user]:password@]host[:port][/database], \
         unix://[[user]:password@]/path[?db=database], redis-cluster://… or redis-sentinel://…, with rediss for TLS",
        excerpt(endpoint)
    )]
    Url {
        /// The URL, without user and password.
        endpoint: String,
        /// What is wrong with the URL.
        reason: String,
    },
    /// Neither the environment nor a file names any endpoints.
    #[error(
        "no endpoints are named: set LEASEHOLD_ENDPOINTS=redis://host1,redis://host2,redis://host3, or write that line into \
         /etc/leasehold.env or the file that LEASEHOLD_CONFIG names"
    )]
    NoEndpoints,
    /// The settings file cannot be read.
    #[error("settings in {}: {reason}", excerpt(&path.to_string_lossy()))]
    File {
        /// The path of the file.
        path: PathBuf,
        /// What is wrong with the file. Contains none of its text.
        reason: String,
    },
    /// This number of endpoints cannot form a majority vote.
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    /// An endpoint is listed twice, so it would vote twice.
    #[error("endpoint {endpoint} is named twice; each vote needs a server of its own")]
    Duplicate {
        /// The endpoint's label.
        endpoint: String,
    },
    /// The endpoints use different databases.
    #[error("endpoint {endpoint} names database {found}, the first one {expected}; name the same everywhere")]
    Databases {
        /// The endpoint's label.
        endpoint: String,
        /// The endpoint's database.
        found: u8,
        /// The first endpoint's database.
        expected: u8,
    },
    /// The certificates or the key cannot be used.
    #[error("TLS: {reason}")]
    Tls {
        /// What is wrong, and what to change.
        reason: String,
    },
    /// TLS is configured, but this endpoint would be used without it.
    #[error(
        "endpoint {endpoint} would not be encrypted; write {}, or leave TLS out for all",
        scheme_of(endpoint, true)
    )]
    NotEncrypted {
        /// The endpoint's label.
        endpoint: String,
    },
    /// A URL contains a user or password, and the builder has a source of credentials as well.
    #[error(
        "endpoint {endpoint} names a user or password in its URL, and the builder has credentials; use one of them"
    )]
    CredentialsTwice {
        /// The endpoint's label.
        endpoint: String,
    },
    /// A refresh interval is set, but there is no source of credentials.
    #[error("refresh_credentials needs credentials on the builder: those in a URL do not change")]
    NothingToRefresh,
    /// The namespace is not valid as the start of a key.
    #[error(
        "namespace {:?}: use 1 to 100 of a-z, A-Z, 0-9, `_`, `-`, `.`, `:`, `{{`, `}}`",
        excerpt(namespace)
    )]
    Namespace {
        /// The namespace.
        namespace: String,
    },
    /// The namespace ends with `@DATABASE`, and the URLs have another database.
    #[error(
        "the namespace names database {named}, but the URLs name database {database}: correct one of them"
    )]
    NamespaceDatabase {
        /// The database after the namespace.
        named: u8,
        /// That of the URLs.
        database: u8,
    },
    /// The client names no namespace, while its environment names another one than the default.
    #[error(
        "{named_in} names the namespace {:?}, but this client does not read that. Give it a namespace, with --namespace \
         or in code: \"lh\" keeps the locks that it has used so far. Change to another only while all its instances are stopped",
        excerpt(namespace)
    )]
    UnreadNamespace {
        /// The variable, or the path of the settings file.
        named_in: String,
        /// The namespace that it names.
        namespace: String,
    },
    /// A request has both [`holders`](crate::LeaseRequest::holders) and [`and`](crate::LeaseRequest::and).
    #[error(
        "a lease with several holders has only one name: take it first, and inside it a second lease on the other names"
    )]
    HoldersOfSeveralNames,
    /// A request allows more than 1,000 [`holders`](crate::LeaseRequest::holders).
    #[error("a name has at most {HOLDERS_MAX} holders, not {count}: divide the callers among several names")]
    TooManyHolders {
        /// How many were asked for.
        count: u16,
    },
    /// A request has more than 1,000 [names](crate::LeaseRequest::and).
    #[error(
        "a lease has at most {NAMES_MAX} names, not {count}: split the work, or use one name for all of it"
    )]
    TooManyNames {
        /// How many names were given.
        count: usize,
    },
    /// A setting that must be on or off is neither.
    #[error("{setting} must be on or off")]
    Switch {
        /// The name of the setting.
        setting: &'static str,
    },
    /// A duration is out of range.
    #[error("{setting} is {}; it must be {} to {}{}", exactly(*value), exactly(Duration::from_millis((*min_ms).into())), exactly(Duration::from_millis((*max_ms).into())), if_long_ttl(setting, *value, *max_ms))]
    Range {
        /// The name of the setting.
        setting: &'static str,
        /// The value given.
        value: Duration,
        /// The smallest valid value, in milliseconds.
        min_ms: u32,
        /// The largest valid value, in milliseconds.
        max_ms: u32,
    },
}

/// The start of a value, for an error that repeats it. It may be a whole file, pasted by mistake.
pub(crate) fn excerpt(value: &str) -> String {
    const CHARS_MAX: usize = 200;
    value
        .char_indices()
        .nth(CHARS_MAX)
        .map_or_else(|| value.to_owned(), |(end, _)| format!("{}…", &value[..end]))
}

/// Other locks need a TTL that outlasts the work.
fn if_long_ttl(setting: &str, value: Duration, max_ms: u32) -> &'static str {
    if setting == "ttl" && value.as_millis() > max_ms.into() {
        ". Leave it out: the lease is renewed for as long as the work takes, and its TTL only counts after a crash"
    } else {
        ""
    }
}

/// How the URL of the endpoint with this label begins, with TLS or without.
pub(crate) fn scheme_of(label: &str, is_encrypted: bool) -> String {
    let kinds = [(SLOT, "-cluster"), (SERVICE, "-sentinel")];
    let kind = kinds.into_iter().find(|(start, _)| label.starts_with(start)).map_or("", |(_, kind)| kind);
    format!("redis{}{kind}://", if is_encrypted { "s" } else { "" })
}
