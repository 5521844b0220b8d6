//! Which holders currently believe that they hold a name.

use super::GrantId;
use crate::time::At;

/// The current beliefs. Each is a half-open interval: a belief that ends when another begins does not overlap
/// with it.
#[derive(Clone, Debug, Default)]
pub(super) struct Beliefs {
    open: Vec<(GrantId, At)>,
}

impl Beliefs {
    /// Begins or extends a belief. Returns the other beliefs that overlap with it now. This finds every
    /// overlap, because one of the two beliefs must begin or be extended then.
    pub(super) fn begin(&mut self, id: GrantId, now: At, until: At) -> Vec<GrantId> {
        self.open.retain(|&(other, end)| other != id && end > now);
        if until <= now {
            return Vec::new();
        }
        let others = self.open.iter().map(|&(other, _)| other).collect();
        self.open.push((id, until));
        others
    }

    /// Ends a belief.
    pub(super) fn end(&mut self, id: GrantId) {
        self.open.retain(|&(other, _)| other != id);
    }
}
