//! Compares a client's list with the sets that it leads to, and chooses the command that makes them agree.

use super::join::{JoinReply, Member, SetRecord};
use super::set_move::UNKNOWN_SET;
use super::{Membership, MembershipError, addresses, is_in};
use crate::advice::{join_urls, quoted};
use crate::quorum::EndpointId;
use crate::remedy;
use crate::trouble::Trouble;

impl Membership {
    /// Whether more than half of the listed endpoints are members of the set whose votes count. No other set of this list
    /// can then be as large.
    pub(crate) fn is_set_large(&self) -> bool {
        let Some(set) = &self.set else { return false };
        let places = || 0..self.addresses.len();
        // An address can suggest one match while an answer shows another, as with each machine's own `localhost`.
        let endpoints =
            places().filter(|&place| set.members.iter().any(|member| self.leads_to(place, set, member)));
        let members = set.members.len() - self.unlisted(set).count();
        endpoints.count().min(members) > self.addresses.len() / 2
    }

    /// Whether an endpoint is this member, by its address or by its answer.
    fn leads_to(&self, place: usize, set: &SetRecord, member: &Member) -> bool {
        let reply = self.endpoints[place].reply.as_ref();
        reply.is_some_and(|reply| {
            reply.id == member.id && is_in(reply, set.set) && self.is_current(reply, member)
        }) || self.is_address_of(&self.addresses[place], member)
    }

    pub(super) fn unlisted<'a>(&self, set: &'a SetRecord) -> impl Iterator<Item = &'a Member> {
        set.members
            .iter()
            .filter(|member| !(0..self.addresses.len()).any(|place| self.leads_to(place, set, member)))
    }

    /// The endpoints that lead to no member of this set.
    pub(super) fn outsiders<'a>(&'a self, set: &'a SetRecord) -> impl Iterator<Item = EndpointId> {
        let is_member = |place: usize| set.members.iter().any(|member| self.leads_to(place, set, member));
        self.quorum().ids().filter(move |endpoint| !is_member(endpoint.index()))
    }

    /// Remembers an endpoint's record, and the members to which the list leads while that exists.
    pub(super) fn follow_records(&mut self, endpoint: EndpointId) {
        let mut sightings = std::mem::take(&mut self.sightings);
        if let Some(record) = self.reply(endpoint).and_then(|reply| reply.record.as_ref()) {
            sightings.see(endpoint, record);
        }
        sightings.note_listed(|set, member| {
            (0..self.addresses.len()).any(|place| self.leads_to(place, set, member))
        });
        self.sightings = sightings;
    }

    /// The set of a move that is running or was interrupted: a member of it answers, and has neither started in it nor gone on to
    /// a later set.
    #[must_use]
    pub fn unfinished_move(&self) -> Option<&SetRecord> {
        let is_waiting = |set: &SetRecord, reply: &JoinReply| {
            let is_not_later = |own: &SetRecord| own.set == set.set || set.from.contains(&own.set);
            set.has_member(reply.id) && reply.record.as_ref().is_none_or(is_not_later)
        };
        self.unstarted_moves().find(|set| self.replies().any(|(_, reply)| is_waiting(set, reply)))
    }

    /// The sets of moves in which no listed member has started, unless a later move has replaced them.
    fn unstarted_moves(&self) -> impl Iterator<Item = &SetRecord> {
        let is_replaced = |set: &SetRecord| self.records().any(|(_, later)| later.from.contains(&set.set));
        let moves = self.records().map(|(_, set)| set).filter(|set| !set.from.is_empty());
        moves.filter(move |set| self.started(set) == 0 && !is_replaced(set))
    }

    /// The set of a move that has left all listed endpoints out. Only its members can tell whether it has started.
    #[must_use]
    pub fn move_beyond_list(&self) -> Option<&SetRecord> {
        self.unstarted_moves().find(|set| self.unlisted(set).count() == set.members.len())
    }

    /// The problem if a move has left a listed endpoint out. Moving back would take the set away from the clients with the new list.
    fn left_out_trouble(&self) -> Option<Trouble> {
        let is_left_out = |(place, record): &(usize, &SetRecord)| {
            self.endpoints[*place].reply.as_ref().is_some_and(|reply| !record.has_member(reply.id))
        };
        let (place, record) = self.records().find(is_left_out)?;
        if let Some(set) = self.unfinished_move() {
            return Some(self.finishing(set));
        }
        let latest = self.set.as_ref().filter(|set| !record.from.contains(&set.set)).unwrap_or(record);
        let problem = format!(
            "a move to the members {} has left {} out",
            addresses(&latest.members),
            self.addresses[place]
        );
        Some(Trouble::new(
            problem,
            format!("give every client the new list, {}", quoted(&join_urls(&self.urls_of(latest)))),
        ))
    }

    /// Whether a majority has answered of the set whose votes count.
    pub(crate) fn has_heard_majority(&self) -> bool {
        self.set.as_ref().is_some_and(|set| self.has_majority(set))
    }

    /// Whether every endpoint has told its state over its current connection.
    pub(crate) fn has_heard_all(&self) -> bool {
        self.replies().count() == self.addresses.len()
    }

    /// The set into which a move is uniting the small set whose votes count with others. Those may have left a moment
    /// earlier, and still have valid leases.
    pub(crate) fn pending_union(&self) -> Option<&SetRecord> {
        let set = self.set.as_ref()?.set;
        let mut records = self.replies().filter_map(|(_, reply)| reply.record.as_ref());
        records
            .find(|record| {
                record.from.contains(&set)
                    && record.from.iter().any(|from| ![set, UNKNOWN_SET].contains(from))
            })
            .filter(|_| !self.is_set_large())
    }

    /// Whether the list leads to the majority of another set too. No vote counts then.
    pub(crate) fn has_rival(&self) -> bool {
        self.set.as_ref().is_some_and(|set| self.rival_of(set).is_some())
    }

    /// The problem if the list leads to rival sets, or has endpoints that are no members.
    #[must_use]
    pub fn list_trouble(&self) -> Option<Trouble> {
        if let Some(trouble) = self.left_out_trouble().filter(|_| !self.has_rival()) {
            return Some(trouble);
        }
        if self.quorum().ids().any(|endpoint| self.is_removed(endpoint)) {
            return self.outdated_list();
        }
        let (set, listed) = (self.set.as_ref()?, self.addresses.len());
        if self.has_rival() {
            let sets: Vec<String> =
                self.distinct_sets().map(|set| format!("({})", addresses(&set.members))).collect();
            return Some(Trouble::new(
                format!(
                    "the endpoints belong to separate sets, {}, which could each grant the same lease",
                    sets.join(" and ")
                ),
                remedy!["correct the list; or, to make them one set, ", self.move_command()],
            ));
        }
        let members = addresses(&set.members);
        let problem = if self.is_list_longer() {
            format!("{listed} endpoints are listed, but only the set of {members} votes")
        } else {
            let is_outside =
                |&endpoint: &EndpointId| self.error(endpoint).is_some_and(|error| error.is_about_list());
            let stranger = self.quorum().ids().find(is_outside)?;
            let address = &self.addresses[stranger.index()];
            format!("{address} does not belong to the other endpoints' set, whose members are {members}")
        };
        let remedy = if listed.is_multiple_of(2) {
            remedy!["list only its members; a set that is to replace it needs an odd number of endpoints"]
        } else {
            remedy![
                "list only its members; or, to make the listed endpoints its members, ",
                self.replace_command().map_or_else(|| self.move_command(), Into::into)
            ]
        };
        Some(Trouble::new(problem, remedy))
    }

    /// Whether the list has more endpoints than the set whose votes count.
    pub(crate) fn is_list_longer(&self) -> bool {
        self.set.as_ref().is_some_and(|set| set.members.len() < self.addresses.len())
    }

    /// Whether the endpoint's votes do not count because it is outside the set, or the list leads to several.
    #[must_use]
    pub fn is_stranger(&self, endpoint: EndpointId) -> bool {
        self.error(endpoint)
            .is_some_and(|error| error.is_about_list() || matches!(error, MembershipError::Unfinished { .. }))
    }

    /// Why the endpoint did not vote when it last answered.
    fn error(&self, endpoint: EndpointId) -> Option<MembershipError> {
        self.next(self.known(endpoint).answered_at, endpoint).err()
    }

    /// Replaces an endpoint's error with the [problem of the list](Self::list_trouble), if that is its cause.
    #[must_use]
    pub fn explain(&self, error: &MembershipError) -> MembershipError {
        let Some(mut trouble) = error.is_about_list().then(|| self.list_trouble()).flatten() else {
            return error.clone();
        };
        let is_about_all = self.has_rival() || self.is_list_longer() || self.outdated_list().is_some();
        if !is_about_all && self.unfinished_move().is_none() {
            // That problem names only the first such endpoint.
            trouble.problem = error.trouble().problem;
        }
        MembershipError::Trouble(trouble)
    }

    /// Each set in which an endpoint votes, once.
    fn distinct_sets(&self) -> impl Iterator<Item = &SetRecord> {
        let is_first =
            |(at, set): &(usize, &SetRecord)| self.voting_sets().take(*at).all(|other| other.set != set.set);
        self.voting_sets().enumerate().filter(is_first).map(|(_, set)| set)
    }
}
