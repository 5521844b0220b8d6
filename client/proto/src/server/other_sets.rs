//! Finds the sets that a client without one may have meant: `other_sets.lua` in Rust. A store has no databases, so only its
//! memory tells.

use super::inspection::LibraryMemory;
use crate::Space;
use crate::membership::join::OTHER_SETS_MAX;

impl LibraryMemory {
    /// The lowest other database in which the namespace has a set, unless this space's own has started.
    pub(super) fn other_database(&self, space: &Space) -> Option<u8> {
        let with_set = self.spaces.iter().filter(|(_, admission)| admission.set.is_some());
        let twins = with_set.filter(|(other, _)| *other != space && other.namespace == space.namespace);
        twins.map(|(other, _)| other.database).min().filter(|_| self.spaces[space].voter.is_none())
    }

    /// A few other spaces with a set, if this one has none.
    pub(super) fn other_sets(&self, space: &Space) -> Vec<Space> {
        if self.spaces[space].set.is_some() {
            return Vec::new();
        }
        let twin = self.other_database(space).map(|database| Space { database, ..space.clone() });
        let voting = self.spaces.iter().filter(|(_, admission)| admission.voter.is_some());
        let others = voting.map(|(other, _)| other).filter(|&other| Some(other) != twin.as_ref());
        let mut found = Vec::from_iter(twin.iter().chain(others).take(OTHER_SETS_MAX).cloned());
        found.sort_unstable();
        found
    }
}
