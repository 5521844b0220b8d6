//! Finds a client's list that is older than its set's members, after a move or a replacement.
//!
//! A record does not name the servers that were removed. So once a set has changed, any listed server outside it may be one of
//! them. No message advises to start such a server, or prints a command that would give it a place.

use super::join::{Member, SetRecord};
use super::{Membership, addresses};
use crate::advice::{join_urls, quoted};
use crate::quorum::EndpointId;
use crate::trouble::Trouble;

impl Membership {
    /// The latest set, if an operator has changed it, and it has started.
    fn changed_set(&self) -> Option<&SetRecord> {
        let followed = self.set.as_ref()?;
        // The client follows a move only once a majority of the new set has started.
        let set = self.voting_sets().find(|later| later.from.contains(&followed.set)).unwrap_or(followed);
        let has_changed = !set.from.is_empty() || !set.replaced.is_empty();
        (has_changed && self.listed_in.is_none() && !self.has_rival()).then_some(set)
    }

    /// Whether an endpoint has answered or failed. Until then, it may be a member under another name. An ordinary set knows
    /// those names, so that even a short job can warn while a dead machine is silent.
    fn is_heard(&self, endpoint: EndpointId) -> bool {
        self.reply(endpoint).is_some() || self.known(endpoint).is_down
    }

    /// The problem if the list has a server that is no longer a member, or lacks one that has replaced another.
    #[must_use]
    pub fn outdated_list(&self) -> Option<Trouble> {
        let set = self.changed_set()?;
        let outsiders = Vec::from_iter(self.outsiders(set));
        let lacking = Vec::from_iter(self.unlisted(set));
        let is_new = |member: &&Member| set.generation_of(member.id) > 0;
        if outsiders.is_empty() && !lacking.iter().any(is_new)
            || set.failovers && !outsiders.iter().all(|&one| self.is_heard(one))
        {
            return None;
        }
        let outside = Vec::from_iter(outsiders.iter().map(|one| &*self.addresses[one.index()])).join(", ");
        let without = if outside.is_empty() { outside } else { format!(", without {outside}") };
        let problem =
            format!("this list is outdated: the members are now {}{without}", addresses(&set.members));

        let urls = self.urls_of(set);
        let mut advice = format!("give every client the new list, {}", quoted(&join_urls(&urls)));
        if !lacking.is_empty() && !set.is_in_cluster() {
            let added = set.members.iter().zip(&urls).filter(|(member, _)| lacking.contains(member));
            let added = Vec::from_iter(added.map(|(_, url)| url.as_str())).join(" and ");
            let (members, listed) = (set.members.len(), set.members.len() - lacking.len());
            let risk = match listed.saturating_sub(members / 2) {
                0 => ", which is no majority",
                1 => ", so the loss or the replacement of one more cuts its clients off",
                _ => "",
            };
            advice =
                format!("{advice}, which adds {added}. This list has {listed} of {members} members{risk}");
        }
        if !outsiders.is_empty() {
            advice += ". Only if you mean to change the members again, see docs/maintain.md";
        }
        Some(Trouble::new(problem, advice))
    }

    /// Whether this endpoint is a reason for the [outdated list](Self::outdated_list).
    #[must_use]
    pub fn is_removed(&self, endpoint: EndpointId) -> bool {
        self.changed_set().is_some_and(|set| self.outsiders(set).any(|one| one == endpoint))
            && self.outdated_list().is_some()
    }

    /// The trouble of an endpoint that does not answer. One that was removed needs no repair.
    #[must_use]
    pub fn explain_silence(&self, endpoint: EndpointId, trouble: Trouble) -> Trouble {
        match self.is_removed(endpoint).then(|| self.outdated_list()).flatten() {
            Some(outdated) => trouble.with_advice(outdated.message()),
            None => trouble,
        }
    }
}
