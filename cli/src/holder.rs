//! Whether a lease is held, and by whom.

use leasehold::internal::admin::{Holder, LeaseReport, LeaseStanding};

/// Whether somebody may be at work under the lease.
pub(crate) const fn is_held(lease: &LeaseReport) -> bool {
    !matches!(lease.standing, LeaseStanding::Free | LeaseStanding::Unknown)
}

pub(crate) fn holder(lease: &LeaseReport) -> String {
    let name =
        |holder: &Option<Holder>| holder.as_ref().map_or_else(|| "unknown".to_owned(), Holder::to_string);
    match &*lease.rivals {
        [] => name(&lease.holder),
        rivals => format!("one of: {}", Vec::from_iter(rivals.iter().map(name)).join("; ")),
    }
}
