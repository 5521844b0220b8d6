//! Where the commands that change servers say what they cost, and what a failure has left behind.

use std::fmt;

use super::AdminError;

/// Runs the commands that change servers. For the command `leasehold`, which has no log. No promise of stability.
#[derive(Clone, Copy, Debug)]
pub struct Operator {
    /// Gets each note for the person who runs a command, as soon as it is known.
    pub tell: fn(&str),
}

impl Operator {
    /// The one behind the public functions.
    pub(super) const LOG: Self = Self { tell: |note| tracing::warn!("{note}") };
}

/// Why a command failed, and in which state it has left the servers. No promise of stability.
#[derive(Debug)]
pub struct Failure {
    /// The cause.
    pub error: AdminError,
    /// What has changed, and what to run. `None` if nothing has.
    pub effect: Option<&'static str>,
}

impl Failure {
    /// Logs the effect, because the variants of the error are released, and have no room for it.
    pub(super) fn logged(self) -> AdminError {
        self.effect.into_iter().for_each(Operator::LOG.tell);
        self.error
    }
}

impl<E: Into<AdminError>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self { error: error.into(), effect: None }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}. {}", self.error, self.effect.unwrap_or("This command has changed nothing"))
    }
}

impl std::error::Error for Failure {}
