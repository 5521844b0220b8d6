//! Why a [move](super::set_move) has failed, with a remedy for each reason.

use std::fmt;
use std::sync::Arc;

use super::address::SLOT;
use crate::advice::Action;
use crate::remedy;

/// Why the endpoints were not moved. Run the command again to continue.
#[derive(Clone, PartialEq, Eq)]
pub enum MoveError {
    /// The new set has an even number of endpoints.
    Even {
        /// The number of endpoints given.
        endpoints: usize,
    },
    /// An endpoint of the new set does not answer, or refuses.
    Missing {
        /// The endpoint's address.
        endpoint: Arc<str>,
        /// The endpoint's reason, if it gave one.
        reason: Option<Arc<str>>,
    },
    /// Two addresses lead to the same server.
    Duplicate {
        /// The first address.
        endpoint: Arc<str>,
        /// The second address.
        other: Arc<str>,
    },
    /// A member of an old set does not answer, so it may still vote in that set.
    Silent {
        /// The member's address.
        endpoint: Arc<str>,
    },
    /// No old endpoint has a set, so the list of old endpoints is probably wrong.
    NoOldSet,
    /// Other servers answer for most members of an old set. That does not prove that those members have left.
    Replaced {
        /// The addresses of those members.
        endpoints: Vec<Arc<str>>,
    },
    /// An endpoint's state has changed: somebody else is moving it, or it restarted.
    Changed {
        /// The endpoint's address.
        endpoint: Arc<str>,
    },
}

crate::debug_as_display!(MoveError);

impl fmt::Display for MoveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Even { endpoints } => write!(f, "a set needs an odd number of endpoints, not {endpoints}"),
            Self::Missing { endpoint, reason: None } => {
                write!(f, "endpoint {endpoint} does not answer; every endpoint of the new set must")
            }
            Self::Missing { endpoint, reason: Some(reason) } => {
                write!(f, "endpoint {endpoint} cannot vote: {reason}")
            }
            Self::Duplicate { endpoint, other } => {
                write!(
                    f,
                    "{endpoint} and {other} are the same server; each vote needs a server of its own. If {endpoint} is only the old \
                     list's name for it, write {other} in both lists"
                )
            }
            Self::Silent { endpoint } => {
                let without = Action::MoveWithout(Arc::clone(endpoint));
                let remedy = if endpoint.starts_with(SLOT) {
                    remedy![
                        "Start its primary. Otherwise, ",
                        Action::ReassignLostSlots,
                        ". Or ",
                        without,
                        ". Every client then needs the new URL before that slot gets a primary again: the old URL can give two holders"
                    ]
                } else {
                    remedy![
                        "Start it, and name it in --endpoints. Or ",
                        without,
                        ": while it runs, that can give two holders. If you ever need that server again, first ",
                        Action::Retire
                    ]
                };
                write!(
                    f,
                    "endpoint {endpoint} belongs to the old set, and does not answer or is not listed. {remedy}"
                )
            }
            Self::NoOldSet => f.write_str(
                "the old endpoints have no set. If yours is on other servers, a new one would grant the same leases: name those in \
                 --endpoints, and check the namespace and the database. If your set is lost, see \"No set\" in docs/runbooks.md, \
                 or name most of the old servers in --gone, once they are off for good",
            ),
            Self::Replaced { endpoints } => write!(
                f,
                "most members of the old set have lost their data, or their addresses lead to other servers: {}. The old servers may \
                 still grant leases to connected clients. Switch them off. Then, with `members move`, {}",
                endpoints.join(", "),
                remedy![Action::MoveWithout(endpoints.join(",").into())]
            ),
            Self::Changed { endpoint } => {
                write!(
                    f,
                    "endpoint {endpoint} changed meanwhile; make sure that nobody else moves it, and run the command again"
                )
            }
        }
    }
}

impl std::error::Error for MoveError {}
