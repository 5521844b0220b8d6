//! Why a lease was not renewed in time.

use std::fmt;
use std::sync::Arc;

use leasehold_proto::engine::LeaseStatus;
use leasehold_proto::{LossReason, Renewal};

/// Why a lease has [expired](LossReason::Expired).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ExpiryCause {
    /// Its renewal waited too long in this client's own queues, although a majority of endpoints answered.
    Backlog,
    /// This process or its machine was paused.
    Paused,
    /// Its holder did not call [`heartbeat`](crate::LeaseHandle::heartbeat) in time.
    NoHeartbeat,
    /// Its renewal is manual, and its holder did not call [`renew`](crate::LeaseHandle::renew) in time.
    NoRenewal,
    /// No majority of endpoints voted. The text says why.
    Outage(Arc<str>),
}

impl ExpiryCause {
    /// Why a lease with this status expires, if the cause is in this process.
    pub(crate) const fn own(status: &LeaseStatus, was_paused: bool) -> Option<Self> {
        match status.awaits_holder {
            _ if status.is_backlogged => Some(Self::Backlog),
            _ if was_paused => Some(Self::Paused),
            Some(Renewal::OnHeartbeat) => Some(Self::NoHeartbeat),
            Some(_) => Some(Self::NoRenewal),
            None => None,
        }
    }
}

impl fmt::Display for ExpiryCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Backlog => {
                "its renewal waited too long in this client's own queues, although a majority of endpoints answered; hold fewer \
                 leases with one client, or give them a longer TTL"
            }
            Self::Paused => "this process or its machine was paused",
            Self::NoHeartbeat => {
                "its holder did not call heartbeat() in time, so it was not renewed; call that at least twice in each TTL"
            }
            Self::NoRenewal => "its renewal is manual, and its holder did not call renew() in time",
            Self::Outage(why) => return write!(f, "{why}; so {}", LossReason::Expired),
        })
    }
}

/// Why a lease was lost, in words. `cause` is that of an expiry, if it is known.
pub(crate) fn explain_loss(reason: LossReason, cause: Option<&ExpiryCause>) -> String {
    match (reason, cause) {
        (LossReason::Expired, Some(cause)) => cause.to_string(),
        (LossReason::Expired, None) => {
            format!("{reason} (this process or the endpoints were paused, slow or cut off)")
        }
        _ => reason.to_string(),
    }
}
