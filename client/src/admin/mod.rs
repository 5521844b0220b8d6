//! Creates a set of endpoints from Rust. The command `leasehold` does that too, and all other work of an operator.
//!
//! * [`create_set`]: these are the clients' servers, and their set is nowhere else.
//! * [`declare_new`], for tests: these servers have never voted, so there is no need to wait.
//!
//! Both rely on what an operator knows. Never call them from a start-up script: it would repeat them after a move or a loss of
//! data, when that is no longer true.
//!
//! They log what an operator should know as warnings of `tracing`: what a change costs, and what a failure has left behind.

mod creation;
mod crowds;
mod declaration;
mod first_set;
mod listed;
pub(crate) mod operator;
mod persistence;
pub(crate) mod runs;
mod saves;
mod servers;

// Only commands use these, so a service does not compile them.
#[cfg(feature = "operators")]
mod clocks;
#[cfg(feature = "operators")]
pub(crate) mod diagnosis;
#[cfg(feature = "operators")]
pub(crate) mod finding;
#[cfg(feature = "operators")]
mod jobs;
#[cfg(feature = "operators")]
mod keys;
#[cfg(feature = "operators")]
pub(crate) mod leases;
#[cfg(feature = "operators")]
pub(crate) mod lookout;
#[cfg(feature = "operators")]
mod looks;
#[cfg(feature = "operators")]
pub(crate) mod members;
#[cfg(feature = "operators")]
mod memory;
#[cfg(feature = "operators")]
pub(crate) mod moves;
#[cfg(feature = "operators")]
mod neighbours;
#[cfg(feature = "operators")]
pub(crate) mod pattern;
#[cfg(feature = "operators")]
pub(crate) mod replacement;
#[cfg(feature = "operators")]
pub(crate) mod revocation;
#[cfg(feature = "operators")]
mod scan;
#[cfg(feature = "operators")]
pub(crate) mod skips;
#[cfg(feature = "operators")]
mod spread;
#[cfg(feature = "operators")]
pub(crate) mod timestamp;
#[cfg(feature = "operators")]
mod votes;

use leasehold_proto::advice::{Check, Remedy};
use leasehold_proto::membership::set_move::MoveError;
use leasehold_proto::{NameError, remedy};

pub use self::creation::create_set;
pub use self::declaration::declare_new;
use self::operator::{Failure, Operator};
#[cfg(feature = "operators")]
use self::{finding::Finding, leases::LeaseReport, members::EndpointReport, runs::JobRun};
use crate::error::{ConfigError, ConnectError, EndpointReasons};
pub use crate::system::identity::Holder;

/// The state of a server that a killed command or `lh_new` has left without a set.
#[cfg(feature = "operators")]
const DECLARED: &str =
    "it is declared new, so it would grant at once, even in the place of a server with valid leases";

/// Why an operator's command failed. If a variant says that nothing was written, that holds for every
/// endpoint.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum AdminError {
    /// A setting is invalid. Nothing has been written.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// An endpoint did not answer, refused the command, or does not fit its arguments. So a retry may fail in the same way.
    #[error("endpoint {endpoint}: {reason}")]
    Endpoint {
        /// The endpoint's label.
        endpoint: String,
        /// What went wrong.
        reason: String,
    },
    /// An endpoint belongs to a set. Nothing has been written.
    #[error("endpoint {endpoint} is not new: it belongs to the set of {members}")]
    NotNew {
        /// The endpoint's label.
        endpoint: String,
        /// The members of its set.
        members: String,
    },
    /// An endpoint has a trace of an earlier vote or set. Nothing has been written.
    #[error("{}", self.message())]
    HasVoted {
        /// The endpoint's label.
        endpoint: String,
        /// What was found.
        trace: String,
    },
    /// The lease's name is invalid.
    #[error(transparent)]
    Name(#[from] NameError),
    /// Nobody holds a lease on the name.
    #[error("nobody is known to hold a lease on {name:?}")]
    NotHeld {
        /// The lease's name.
        name: String,
    },
    /// Too few endpoints recorded a revocation. It remains on those that did. Running the command again is
    /// safe.
    #[error("{}", self.message())]
    NoMajority {
        /// Each endpoint that failed, and why.
        endpoints: EndpointReasons,
    },
    /// The endpoints did not move to the new set. Run the command again to continue.
    #[error(transparent)]
    Move(#[from] MoveError),
    /// The endpoints cannot form a set, or have not in time. No endpoint without a set remains declared new.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The endpoints belong to separate sets, or only some belong to their set. Nothing has been written.
    #[error("{problem}")]
    ListDiffers {
        /// The sets, and the command that makes one set of the endpoints.
        problem: String,
    },
    /// The endpoints have a set that was made with other options. Nothing has been written.
    #[error("{problem}")]
    OptionsDiffer {
        /// The set's options, and the command that changes them.
        problem: String,
    },
    /// The endpoints cannot have that many sets, or have several already. Nothing has been written.
    #[error("{problem}")]
    Sets {
        /// The reason, and what to do.
        problem: String,
    },
}

leasehold_proto::debug_as_display!(AdminError);

impl AdminError {
    /// The message, which a reader may word otherwise than `Display`.
    pub(crate) fn message(&self) -> Remedy {
        match self {
            Self::HasVoted { endpoint, trace } => remedy![
                format!("endpoint {endpoint} is not new: {trace}. "),
                Check::Doctor,
                " says how to give it a set again"
            ],
            Self::NoMajority { endpoints } => remedy![
                format!(
                    "the holder may keep the lease, because too few endpoints took note: {endpoints}. See "
                ),
                Check::Doctor
            ],
            _ => self.to_string().into(),
        }
    }
}
