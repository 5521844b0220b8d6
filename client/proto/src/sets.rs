//! Connects the engine of a [directory](crate::membership::directory) with those of the sets that it lists.
//!
//! Exclusion depends on one rule here: a permit goes only to the sets of the list that it confirms. The sets of an earlier list
//! would otherwise keep renewing, while other clients get the same names from the new ones.
//!
//! Each set must get its messages in order, but they may be late: a permit names the moment at which it ends.

use crate::engine::{DirectoryEvent, Permit};
use crate::membership::directory::SetList;

/// The sets of a directory's present list. `S` is whatever the driver needs to reach one set's engine.
#[derive(Debug)]
pub struct Sets<S> {
    listed: Vec<S>,
}

impl<S> Default for Sets<S> {
    fn default() -> Self {
        Self { listed: Vec::new() }
    }
}

impl<S: Clone> Sets<S> {
    /// The sets in the order of their list, for [`set_of`](crate::membership::directory::set_of). Empty without a list.
    #[must_use]
    pub fn listed(&self) -> &[S] {
        &self.listed
    }

    /// Handles an event of the directory's engine. Returns what to [tell](crate::engine::Command::Permit) which set.
    ///
    /// If the list has changed, `start` must make a new [listed](crate::Engine::listed_in) engine for each set of the new one. It
    /// runs before the old sets are retired, so that the callers whom they send away find the new sets.
    #[must_use]
    pub fn handle(
        &mut self,
        event: &DirectoryEvent,
        start: impl FnOnce(Option<&SetList>) -> Vec<S>,
    ) -> Vec<(S, Permit)> {
        let (sets, permit) = match event {
            DirectoryEvent::Permit(permit) => (self.listed.clone(), *permit),
            DirectoryEvent::List(list) => {
                (std::mem::replace(&mut self.listed, start(list.as_deref())), Permit::Retired)
            }
        };
        sets.into_iter().map(|set| (set, permit)).collect()
    }
}
