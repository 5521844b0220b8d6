//! Why an acquisition was not granted.

use fred::error::ErrorKind;
use serde::{Deserialize, Serialize};

use crate::servers::connection::in_words;

/// Why an acquisition was not granted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotGranted {
    pub(crate) failure: Failure,
    /// The replies of individual endpoints, if the lock reports them.
    pub(crate) causes: Vec<Cause>,
}

/// Why one endpoint gave no vote.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Cause {
    /// The endpoint's number in the configuration, from 0.
    pub(crate) endpoint: u32,
    pub(crate) reason: String,
}

impl From<Failure> for NotGranted {
    fn from(failure: Failure) -> Self {
        Self { failure, causes: Vec::new() }
    }
}

impl From<fred::error::Error> for NotGranted {
    /// The error of the first Redis server, for a lock that uses no other.
    fn from(error: fred::error::Error) -> Self {
        // A server's own errors begin with a code, such as OOM. The command then had no effect.
        let code = error.details().split(' ').next().unwrap_or_default();
        let has_code = code.len() > 2 && code.bytes().all(|byte| byte.is_ascii_uppercase());
        let was_answered = has_code && *error.kind() != ErrorKind::IO;
        let failure = if was_answered { Failure::Refused } else { Failure::Unknown };
        failure.because(0, in_words(&error))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Failure {
    /// Another holder had the lock for the whole wait.
    Held,
    /// Another holder had the lock, or too few endpoints answered. The lock does not tell which.
    HeldOrUnreachable,
    /// Too few endpoints voted.
    NoQuorum,
    /// The lease was granted, but too late to be useful.
    ValidityExhausted,
    /// A timeout or a broken connection. The lock may be held.
    Unknown,
    /// The lock refused for another reason.
    Refused,
}

impl Failure {
    /// This failure, with the text of the endpoint that caused it.
    pub(crate) fn because(self, endpoint: u32, reason: impl Into<String>) -> NotGranted {
        NotGranted { failure: self, causes: vec![Cause { endpoint, reason: reason.into() }] }
    }

    /// The name in `run.json`.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::HeldOrUnreachable => "held_or_unreachable",
            Self::NoQuorum => "no_quorum",
            Self::ValidityExhausted => "validity_exhausted",
            Self::Unknown => "unknown",
            Self::Refused => "refused",
        }
    }
}
