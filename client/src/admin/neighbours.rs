//! Finds the sets of other namespaces and databases on the same servers. A command sees only its own set, so an operator must
//! repeat it for each of them.

use std::collections::BTreeSet;

use futures::future::join_all;
use leasehold_proto::membership::address::{SLOT, is_same};
use leasehold_proto::{SetRecord, Space};

use super::Finding;
use super::scan::Names;
use super::servers::Servers;
use crate::endpoint::CallError;
use crate::endpoint::search::Search;

/// The most sets that a message names.
const NAMED_MAX: usize = 10;

/// Other sets, by namespace and database.
pub(super) struct Neighbours(Search<BTreeSet<Space>>);

impl Neighbours {
    /// Their names. `None` if there are none.
    fn names(&self) -> Option<String> {
        let found = &self.0.found;
        let more = if found.len() > NAMED_MAX { ", and more" } else { "" };
        (!found.is_empty())
            .then(|| Vec::from_iter(found.iter().take(NAMED_MAX).map(Space::in_words)).join(", ") + more)
    }

    /// Notes a server that the search has not covered.
    pub(super) fn miss(&mut self, label: &str) {
        self.0.miss(format!("{label}: it is not in the old list").as_str());
    }

    /// Says that there may be more, and why. `None` if the search is complete.
    pub(super) fn doubt(&self) -> Option<String> {
        let gap = self.0.gap.as_ref()?;
        Some(format!(
            "the search for the sets of other namespaces and databases is incomplete: {}",
            gap.problem
        ))
    }

    /// What a diagnosis says of them.
    pub(super) fn findings(&self) -> impl Iterator<Item = Finding> {
        let named = self.names().map(|names| {
            (
                format!("they have other sets, which this command does not check: {names}"),
                "each of those sets",
            )
        });
        let unnamed = self.doubt().map(|doubt| (doubt, "each namespace and database that your clients use"));
        named.into_iter().chain(unnamed).map(|(finding, which)| Finding {
            endpoint: Some("these servers".to_owned()),
            is_fault: false,
            finding,
            remedy: format!("around a restart or a move, repeat each command for {which}"),
        })
    }

    /// What to know after the member at this address was replaced.
    pub(super) fn after_replacement(&self, old: &str) -> impl Iterator<Item = String> {
        let named = self.names().map(|names| {
            format!("these servers have other sets: {names}. Repeat this command for each that has {old} as a member")
        });
        named.into_iter().chain(self.repetition())
    }

    /// Asks to repeat a command for the sets that the search may have missed.
    pub(super) fn repetition(&self) -> Option<String> {
        self.doubt().map(|doubt| format!("{doubt}. Repeat this command for each that your clients use"))
    }

    /// What to know before a move.
    pub(super) fn warning(&self) -> Option<String> {
        self.names().map(|names| {
            format!(
                "this command does not move the other sets on these servers: {names}. Repeat it for each, before its clients get the \
                 new list; otherwise they can make a second set, which gives two holders"
            )
        })
    }
}

impl Servers {
    /// The other sets on these servers, except those whose members are the endpoints `moved`. `scans` has the
    /// keys of the first endpoints, as far as they were read already.
    pub(super) async fn find_neighbours(
        &self,
        moved: Option<&Self>,
        scans: &[Result<Names, CallError>],
    ) -> Neighbours {
        let has_moved = |record: &SetRecord| {
            let is_member = |label: &str| record.members.iter().any(|member| is_same(&member.address, label));
            moved.is_some_and(|to| {
                to.endpoints.len() == record.members.len()
                    && to.endpoints.iter().all(|endpoint| is_member(endpoint.label()))
            })
        };
        let scanned = |place: usize| scans.get(place)?.as_ref().ok()?.namespaces.as_ref();
        let found = join_all(self.endpoints.iter().enumerate().map(async |(place, endpoint)| {
            match self.wait_for(endpoint).await {
                Ok(()) => endpoint.sets(scanned(place)).await,
                // The command reports the cause by itself, unless the server is said to be gone.
                Err(_) => Search { found: Vec::new(), gap: Some("there is no connection to it".into()) },
            }
        }));
        let found = found.await;
        let gap = self.endpoints.iter().zip(&found).find_map(|(endpoint, search)| {
            Some(format!("{}: {}", endpoint.label(), search.gap.as_ref()?.problem).as_str().into())
        });
        let is_cluster = self.endpoints[0].label().starts_with(SLOT);
        let name = |(space, _): (Space, _)| if is_cluster { space.without_tag() } else { Some(space) };
        let found = found.into_iter().flat_map(|search| search.found);
        let left = found.filter(|(_, record)| !record.as_ref().is_some_and(has_moved));
        let mut names: BTreeSet<_> = left.filter_map(name).collect();
        names.remove(&self.space);
        Neighbours(Search { found: names, gap })
    }
}
