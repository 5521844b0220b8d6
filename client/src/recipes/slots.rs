//! The slots of a lease with several holders: the names `NAME.1` to `NAME.N`.

use leasehold_proto::engine::Command;
use leasehold_proto::{LeaseName, NameError};

use crate::runtime::router::Router;

/// The most slots to read side by side. More would delay this client's renewals.
pub(super) const READS_MAX: usize = 256;

pub(crate) fn name(of: &LeaseName, number: u16) -> Result<LeaseName, NameError> {
    LeaseName::from_text(&format!("{of}.{number}"))
}

/// The numbers of all slots. Searches begin at different ones, so that they do not compete for the same.
pub(super) fn numbers(router: &Router, count: u16) -> impl Iterator<Item = u16> + use<> {
    let begin = router.common.config.clock.wall_us().wrapping_add(router.root.next_serial());
    let begin = u16::try_from(begin % u64::from(count)).unwrap_or_default();
    (begin + 1..=count).chain(1..=begin)
}

/// Whether an acquisition would succeed at this moment, as far as a read can tell. The read changes nothing.
pub(super) async fn seems_free(router: &Router, name: &LeaseName) -> bool {
    router.route(name).validate(|id| Command::IsFree(name.clone(), id)).await.is_ok()
}
