//! Where the commands that change servers say what they cost, and what a failure has left behind.

use std::fmt;

use leasehold_proto::advice::{Check, Remedy};
use leasehold_proto::remedy;

use super::AdminError;

/// Runs the commands that change servers. For the command `leasehold`, which has no log. No promise of stability.
#[derive(Clone, Copy, Debug)]
pub struct Operator {
    /// Gets each note for the person who runs a command, as soon as it is known.
    pub tell: fn(&str),
}

impl Operator {
    /// The one that logs its notes, as the public functions do.
    pub const LOG: Self = Self { tell: |note| tracing::warn!("{note}") };
}

/// Why a command failed, and in which state it has left the servers. No promise of stability.
#[derive(Debug)]
pub struct Failure {
    /// The cause.
    pub error: AdminError,
    /// What has changed. `None` if nothing has.
    pub effect: Option<Effect>,
}

/// The state in which a failed command has left the servers.
#[derive(Clone, Copy, Debug)]
pub enum Effect {
    /// It was to make a first set, and there is none.
    NoSet,
    /// It was to make a first set, and there is one.
    HasSet,
    /// A save has failed, and makes its server refuse writes.
    Unsaved,
    /// Some servers may have left their set.
    Halfway,
    /// Some members may have given up the one that is to be replaced.
    Replacing,
    /// Its set was made, and has been replaced.
    Overtaken,
}

impl Effect {
    fn message(self) -> Remedy {
        match self {
            Self::NoSet => remedy!["No set was made: remove the cause, and run this command again"],
            Self::HasSet => {
                remedy![
                    "A set was made, so do not run this command again: ",
                    Check::Doctor,
                    " says what it lacks"
                ]
            }
            Self::Unsaved => {
                remedy!["The set is as it was: run this command again when that server accepts writes"]
            }
            Self::Halfway => remedy![
                "The change is half done, so grants may have stopped, and do not resume by themselves: remove the cause, and run \
                 this command again. If another one ran at the same time, ask ",
                Check::Doctor,
                " first"
            ],
            Self::Replacing => remedy![
                "The replacement is half done, so only the other members may vote: remove the cause, and run this command again"
            ],
            Self::Overtaken => {
                remedy![
                    "Another command has replaced the set that this one made: ",
                    Check::Show,
                    " describes the result"
                ]
            }
        }
    }
}

impl Failure {
    /// Logs the effect, and returns the cause.
    #[must_use]
    pub fn logged(self) -> AdminError {
        self.effect.into_iter().for_each(|effect| (Operator::LOG.tell)(&effect.message().to_string()));
        self.error
    }

    pub(crate) fn message(&self) -> Remedy {
        let effect = self.effect.map_or_else(|| "This command has changed nothing".into(), Effect::message);
        remedy![self.error.message(), ". ", effect]
    }
}

impl<E: Into<AdminError>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self { error: error.into(), effect: None }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.message().fmt(f)
    }
}

impl std::error::Error for Failure {}
