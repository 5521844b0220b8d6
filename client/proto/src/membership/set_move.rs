//! Moves a set to other endpoints, as an operator's command during maintenance.
//!
//! The endpoints stop voting in the old set before the new one starts, and the new set starts in quarantine.
//! So held leases end, and none is granted for the longest TTL. An interrupted command is run again, with the
//! same old endpoints, and the same new ones or others.
//!
//! A move that has ended may be repeated by mistake. So the command can [keep](SetMove::with_old_list) the set that it would make.
//!
//! Clients keep running meanwhile, and give each empty server a set. If one does so after the command has looked, that
//! server refuses the new set. The command then [starts over](SetMove::start_over) by itself.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::address::{is_found, is_same};
use super::directory::{PERMIT_MS, SetList};
use super::is_in;
use super::join::{JoinReply, JoinRequest, Member, SetId, SetRecord};
pub use super::move_error::MoveError;
use crate::advice::Reader;
use crate::validity::TTL_MS_MAX;

/// Stands for a replaced set of which no endpoint may have told.
pub(super) const UNKNOWN_SET: SetId = SetId::new(0);

/// How often a command starts over. Clients change an empty server about once: they create a set on it, or restore its place.
const RESTARTS_MAX: u32 = 3;

/// The next step of the command. Endpoints are given by their index in [`SetMove::new`]. Ask them all at
/// once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Make these calls, then pass the replies to [`SetMove::handle_replies`].
    Ask(Vec<(usize, JoinRequest)>),
    /// Make these endpoints write their data to disk, so that a restart does not restore the old set. Then
    /// call [`SetMove::handle_saved`]. The first such step checks whether they can, before anything is
    /// changed.
    Save(Vec<usize>),
    /// The new set has started, or is [kept](SetMove::is_kept).
    Done(SetRecord),
}

/// The addresses of members for which a server outside their set answers, of each set in which those are a majority. One
/// command must name them all. `replies` has each endpoint's index, and `is_at` says whether that endpoint has a member's address.
pub(super) fn replaced_majorities<'a>(
    sets: impl Iterator<Item = &'a SetRecord>,
    replies: &[(usize, &JoinReply)],
    is_at: impl Fn(usize, &Member) -> bool,
) -> Vec<Arc<str>> {
    let mut addresses = BTreeSet::new();
    for set in sets {
        let is_replaced = |member: &&Member| {
            replies.iter().all(|(_, reply)| reply.id != member.id)
                && replies.iter().any(|(place, reply)| !is_in(reply, set.set) && is_at(*place, member))
        };
        let replaced = Vec::from_iter(set.members.iter().filter(is_replaced));
        if replaced.len() > set.members.len() / 2 {
            addresses.extend(replaced.iter().map(|member| Arc::clone(&member.address)));
        }
    }
    Vec::from_iter(addresses)
}

/// The state machine of the command. Call [`poll_step`](Self::poll_step), carry out the step, and pass on the
/// result.
#[derive(Clone, Debug)]
pub struct SetMove {
    endpoints: Vec<Listed>,
    /// Addresses of old members that the operator says are gone for good.
    gone: Vec<Arc<str>>,
    /// Whether `gone` must also name the members of a set outside a cluster if most of them are empty.
    doubts_empty: bool,
    /// The addresses in the old list, if the command has one apart from the new list.
    old_list: Vec<Arc<str>>,
    /// Whether the new endpoints keep their set.
    is_kept: bool,
    set: SetId,
    ttl_ms: u32,
    /// Whether the new set is made for failovers. `None` until the old endpoints have told whether theirs is.
    failovers: Option<bool>,
    /// The sets that the new one lists.
    sets: Vec<[u32; 3]>,
    /// The replaced sets that any endpoint still has a record of.
    old: Vec<SetRecord>,
    /// Those of them that voted when the command looked.
    started: Vec<SetId>,
    record: Option<SetRecord>,
    phase: MovePhase,
    restarts: u32,
    reader: Arc<Reader>,
}

#[derive(Clone, Debug)]
struct Listed {
    address: Arc<str>,
    is_member: bool,
    reply: Option<JoinReply>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MovePhase {
    Look,
    TrySave,
    LookAgain,
    /// The endpoints that are no members of the new set accept it first. The next command may list only the members, and
    /// a record does not name the members of the sets that it replaces.
    Leave,
    SaveLeft,
    Accept,
    Save,
    Check,
    Start,
    Done,
}

impl SetMove {
    /// Prepares a move to the new set `set`, a random id that no command has used. Its members grant TTLs up
    /// to `ttl_ms`. `endpoints` lists the addresses of all old and new endpoints, and whether each belongs to
    /// the new set. `gone` lists members of the old set that will never return with their data.
    ///
    /// # Errors
    /// [`MoveError::Even`].
    pub fn new(
        set: SetId,
        ttl_ms: u32,
        endpoints: Vec<(Arc<str>, bool)>,
        gone: Vec<Arc<str>>,
    ) -> Result<Self, MoveError> {
        let members = endpoints.iter().filter(|(_, is_member)| *is_member).count();
        if members.is_multiple_of(2) {
            return Err(MoveError::Even { endpoints: members });
        }
        let failovers =
            endpoints.iter().any(|(address, is_member)| *is_member && is_found(address)).then_some(true);
        let listed = |(address, is_member)| Listed { address, is_member, reply: None };
        let endpoints = endpoints.into_iter().map(listed).collect();
        Ok(Self {
            endpoints,
            gone,
            doubts_empty: false,
            old_list: Vec::new(),
            is_kept: false,
            set,
            ttl_ms,
            failovers,
            sets: Vec::new(),
            old: Vec::new(),
            started: Vec::new(),
            record: None,
            phase: MovePhase::Look,
            restarts: 0,
            reader: Arc::default(),
        })
    }

    /// Decides whether the new set is made for failovers. By default it is if an old one is. It always is if it has
    /// members in a cluster or under Sentinels.
    #[must_use]
    pub fn with_failovers(mut self, failovers: bool) -> Self {
        self.failovers.get_or_insert(failovers);
        self
    }

    /// Decides which sets the new one [lists](SetList::new); it lists none if there are fewer than two.
    #[must_use]
    pub fn with_sets(self, sets: Vec<[u32; 3]>) -> Self {
        Self { sets, ..self }
    }

    /// For clients that create no set: outside a cluster, an empty majority has left only if the operator says that it is gone.
    /// An [old list](Self::with_old_list) without any set needs that word too, for most of its endpoints.
    #[must_use]
    pub const fn doubting_empty(mut self, doubts: bool) -> Self {
        self.doubts_empty |= doubts;
        self
    }

    /// Says which endpoints the operator has listed as the old ones. If those are not the new ones, and this move has been carried
    /// out before, the new endpoints keep their set, and only save their data.
    #[must_use]
    pub fn with_old_list(self, old_list: Vec<Arc<str>>) -> Self {
        Self { old_list, ..self }
    }

    /// Whether the new endpoints keep their set, so that no lease ends.
    #[must_use]
    pub const fn is_kept(&self) -> bool {
        self.is_kept
    }

    /// Sets for whom errors are worded.
    #[must_use]
    pub fn with_reader(self, reader: Arc<Reader>) -> Self {
        Self { reader, ..self }
    }

    /// The next step.
    #[must_use]
    pub fn poll_step(&self) -> Step {
        let ask = |request: &dyn Fn(&Listed) -> Option<JoinRequest>| {
            let calls = self.endpoints.iter().enumerate();
            Step::Ask(calls.filter_map(|(place, endpoint)| Some((place, request(endpoint)?))).collect())
        };
        match (self.phase, &self.record) {
            (MovePhase::Leave | MovePhase::Accept, Some(record)) => ask(&|endpoint| {
                let reply = endpoint.reply.as_ref()?;
                let member = record.members.iter().find(|member| member.address == endpoint.address);
                Some(match member {
                    Some(_) if self.phase == MovePhase::Leave => JoinRequest::Look,
                    _ => JoinRequest::Accept {
                        id: member.map_or(reply.id, |member| member.id),
                        record: record.clone(),
                    },
                })
            }),
            (MovePhase::SaveLeft, _) => Step::Save(self.leaving().collect()),
            (MovePhase::TrySave | MovePhase::Save, _) => {
                Step::Save(self.answering().map(|(place, _)| place).collect())
            }
            (MovePhase::Start, Some(record)) => ask(&|endpoint| {
                endpoint
                    .is_member
                    .then(|| JoinRequest::Start { set: record.set, quarantine_ms: self.quarantine_ms() })
            }),
            (MovePhase::Done, Some(record)) => Step::Done(record.clone()),
            _ => ask(&|_| Some(JoinRequest::Look)),
        }
    }

    /// Handles the replies to [`Step::Ask`], in the order of the endpoints. `None` means no reply.
    ///
    /// # Errors
    /// [`MoveError`]; pass it to [`start_over`](Self::start_over). Endpoints that accepted the new set do not vote until
    /// the command has been run again and succeeds.
    pub fn handle_replies(&mut self, mut replies: Vec<Option<JoinReply>>) -> Result<(), MoveError> {
        replies.resize(self.endpoints.len(), None);
        for (endpoint, reply) in self.endpoints.iter_mut().zip(replies) {
            endpoint.reply = reply;
        }
        let was =
            self.answering().any(|(_, reply)| reply.record.as_ref().is_some_and(|record| record.failovers));
        self.failovers.get_or_insert(was);
        self.check_members()?;
        if self.phase == MovePhase::Look && !self.old_list.is_empty() {
            if let Some(record) = self.finished() {
                (self.record, self.is_kept, self.phase) = (Some(record), true, MovePhase::Save);
                return Ok(());
            }
            if self.doubts_empty && self.has_wrong_old_list() {
                return Err(MoveError::NoOldSet);
            }
        }
        self.phase = match self.phase {
            MovePhase::Look | MovePhase::LookAgain => {
                self.plan();
                self.check_old()?;
                match (self.phase, self.leaving().next()) {
                    (MovePhase::Look, _) => MovePhase::TrySave,
                    (_, Some(_)) => MovePhase::Leave,
                    (_, None) => MovePhase::Accept,
                }
            }
            MovePhase::Leave => {
                self.check_moved()?;
                MovePhase::SaveLeft
            }
            MovePhase::Accept => {
                self.check_moved()?;
                MovePhase::Save
            }
            MovePhase::Check => {
                self.check_moved()?;
                MovePhase::Start
            }
            MovePhase::Start => {
                self.check_moved()?;
                MovePhase::Done
            }
            phase @ (MovePhase::TrySave | MovePhase::SaveLeft | MovePhase::Save | MovePhase::Done) => phase,
        };
        Ok(())
    }

    /// Begins again with the first step, if a client or a loss of data has changed an endpoint. This is the same as running the
    /// command again. So `set` must be another random id that no command has used.
    ///
    /// # Errors
    /// `error`, if it has another cause, or if the command has started over three times. Also if another command is moving
    /// an endpoint, because the two would undo each other's work.
    pub fn start_over(&mut self, error: MoveError, set: SetId) -> Result<(), MoveError> {
        // Only a move makes a set that replaces others.
        let is_of_rival = |record: &SetRecord| {
            !record.from.is_empty() && record.set != self.set && self.replaced().all(|set| set != record.set)
        };
        let has_rival = self.answering().filter_map(|(_, reply)| reply.record.as_ref()).any(is_of_rival);
        if !matches!(error, MoveError::Changed { .. }) || has_rival || self.restarts == RESTARTS_MAX {
            return Err(error);
        }
        let endpoints = self.endpoints.iter().map(|listed| (Arc::clone(&listed.address), listed.is_member));
        let fresh = Self::new(set, self.ttl_ms, endpoints.collect(), self.gone.clone())?;
        let restarts = self.restarts + 1;
        *self = Self { failovers: self.failovers, doubts_empty: self.doubts_empty, restarts, ..fresh }
            .with_sets(self.sets.clone())
            .with_reader(Arc::clone(&self.reader));
        Ok(())
    }

    /// Handles a completed [`Step::Save`].
    pub fn handle_saved(&mut self) {
        self.phase = match self.phase {
            MovePhase::TrySave => MovePhase::LookAgain,
            MovePhase::SaveLeft => MovePhase::Accept,
            MovePhase::Save if self.is_kept => MovePhase::Done,
            MovePhase::Save => MovePhase::Check,
            phase => phase,
        };
    }

    /// How long the new set does not vote: the longest TTL of any old set, or the longest quarantine of any
    /// member if that is longer. If a replaced set has left no record, as after an interrupted command, it may have had any TTL.
    /// For a set that is kept, the rest of its quarantine.
    #[must_use]
    pub fn quarantine_ms(&self) -> u32 {
        let left_ms = |reply: &JoinReply| reply.quarantine.as_ref().map_or(0, |found| found.left_ms);
        let reported = self.answering().map(|(_, reply)| u32::try_from(left_ms(reply)).unwrap_or(u32::MAX));
        if self.is_kept {
            // The members come to vote one by one, and a majority is enough.
            let members = self.endpoints.iter().filter(|endpoint| endpoint.is_member);
            let mut left =
                Vec::from_iter(members.filter_map(|endpoint| endpoint.reply.as_ref()).map(left_ms));
            left.sort_unstable();
            return left.get(left.len() / 2).map_or(0, |&ms| u32::try_from(ms).unwrap_or(u32::MAX));
        }
        let forgotten = self.replaced().any(|set| !self.knows(set)).then_some(TTL_MS_MAX);
        let sets = self.old.iter().chain(&self.record);
        sets.map(|set| set.ttl_ms).chain(reported).chain(forgotten).fold(self.ttl_ms, u32::max)
    }

    /// How far the clocks of the new members may be behind those of the old ones, in ms, if tokens are to grow. Tokens follow
    /// the clocks within a second on each side, and the quarantine lasts a second longer than it is asked to, and at least 5 s.
    #[must_use]
    pub fn clock_lag_ms_max(&self) -> u32 {
        // Listed sets go on granting until their permits end.
        let permit_ms = if self.old.iter().any(|set| set.list.is_some()) { PERMIT_MS } else { 0 };
        (self.quarantine_ms().max(4_000) - 1_000).saturating_sub(permit_ms)
    }

    /// The replaced sets of which an endpoint still has a record.
    #[must_use]
    pub fn old_sets(&self) -> &[SetRecord] {
        &self.old
    }

    /// Whether the last starts of scheduled jobs stay on the servers that grant them. Any move makes a missing start unknown
    /// for one period, but only other servers can lack a start.
    #[must_use]
    pub fn keeps_starts(&self) -> bool {
        let ([old], Some(new)) = (&self.old[..], &self.record) else { return false };
        let is_old = |member: &Member| old.members.iter().any(|other| other.id == member.id);
        let has_members = old.members.len() == new.members.len() && new.members.iter().all(is_old);
        has_members && new.from == [old.set] && old.list.is_none() && new.list.is_none()
    }

    /// Whether the move may go on if a server cannot save its data, as a managed one cannot. That holds when it only replaces the
    /// empty majority of a set for failovers, which grants nothing until then. A new process does not trust such a record.
    #[must_use]
    pub fn may_stay_unsaved(&self) -> bool {
        let is_lost = |set: &SetRecord| set.failovers && self.voters_in(set) <= set.members.len() / 2;
        self.failovers == Some(true)
            && !self.gone.is_empty()
            && self.endpoints.iter().all(|endpoint| endpoint.is_member)
            && self.old.iter().all(is_lost)
    }

    /// The sets that the new one replaces.
    fn replaced(&self) -> impl Iterator<Item = SetId> {
        self.record.iter().flat_map(|record| record.from.iter().copied())
    }

    /// Whether any endpoint still has a record of this replaced set.
    fn knows(&self, set: SetId) -> bool {
        self.old.iter().any(|known| known.set == set)
    }

    fn answering(&self) -> impl Iterator<Item = (usize, &JoinReply)> {
        self.endpoints
            .iter()
            .enumerate()
            .filter_map(|(place, endpoint)| Some((place, endpoint.reply.as_ref()?)))
    }

    /// The endpoints that answer, and are no members of the new set.
    fn leaving(&self) -> impl Iterator<Item = usize> {
        self.answering().map(|(place, _)| place).filter(|&place| !self.endpoints[place].is_member)
    }

    /// Checks that every endpoint of the new set answers and may vote, and that no two are the same server.
    fn check_members(&self) -> Result<(), MoveError> {
        for (place, endpoint) in self.endpoints.iter().enumerate() {
            let Some(reply) = &endpoint.reply else {
                if endpoint.is_member {
                    return Err(MoveError::Missing { endpoint: Arc::clone(&endpoint.address), reason: None });
                }
                continue;
            };
            if let Some(trouble) = reply.obstacle(self.failovers == Some(true)).filter(|_| endpoint.is_member)
            {
                let reason = Some(trouble.worded(&self.reader).into());
                return Err(MoveError::Missing { endpoint: Arc::clone(&endpoint.address), reason });
            }
            if let Some((other, _)) = self
                .answering()
                .take_while(|(other, _)| *other < place)
                .find(|(_, other)| other.id == reply.id)
            {
                let other = Arc::clone(&self.endpoints[other].address);
                return Err(MoveError::Duplicate { endpoint: Arc::clone(&endpoint.address), other });
            }
        }
        Ok(())
    }

    /// The set of the new endpoints, if it is the one that this command would make, and no old endpoint may vote in another.
    fn finished(&self) -> Option<SetRecord> {
        let members = || self.endpoints.iter().filter(|endpoint| endpoint.is_member);
        let set = members().next()?.reply.as_ref()?.record.as_ref()?;
        let is_done = |endpoint: &Listed| match &endpoint.reply {
            Some(reply) if endpoint.is_member => {
                let is_it =
                    |member: &Member| member.id == reply.id && is_same(&member.address, &endpoint.address);
                reply.voter.is_some() && is_in(reply, set.set) && set.members.iter().any(is_it)
            }
            Some(reply) => {
                reply.voter.is_none()
                    && reply.record.as_ref().is_none_or(|later| !later.from.contains(&set.set))
            }
            // A first set has not waited for the leases of a silent server.
            None => !set.from.is_empty() && self.is_gone(&endpoint.address),
        };
        let list = SetList::new(set.set, self.ttl_ms, self.sets.clone());
        let wanted = SetRecord {
            ttl_ms: self.ttl_ms,
            failovers: self.failovers == Some(true),
            list: None,
            ..set.clone()
        };
        let options = |set: &SetRecord| (set.lease_ttl_ms(), set.failovers, set.sets());
        let is_wanted =
            set.members.len() == members().count() && options(set) == options(&wanted.with_list(list));
        // A move onto the same list is how an operator asks for a new set.
        let is_other_list = self.endpoints.iter().any(|endpoint| self.is_old(endpoint) != endpoint.is_member);
        (is_other_list && is_wanted && self.endpoints.iter().all(is_done)).then(|| set.clone())
    }

    /// Whether no old endpoint has a set, although the operator has not said that most of them are gone.
    fn has_wrong_old_list(&self) -> bool {
        let lacks_set = |old: &Listed| match &old.reply {
            Some(reply) => reply.record.is_none(),
            None => self.is_gone(&old.address),
        };
        self.endpoints.iter().filter(|one| self.is_old(one)).all(lacks_set)
            && self.old_list.iter().filter(|old| self.is_gone(old)).count() <= self.old_list.len() / 2
    }

    fn is_gone(&self, address: &str) -> bool {
        self.gone.iter().any(|gone| is_same(gone, address))
    }

    fn is_old(&self, endpoint: &Listed) -> bool {
        self.old_list.iter().any(|old| is_same(old, &endpoint.address))
    }

    /// Creates the record of the new set: its members, and every set that it replaces.
    fn plan(&mut self) {
        let mut old: Vec<SetRecord> = Vec::new();
        for record in self.answering().filter_map(|(_, reply)| reply.record.as_ref()) {
            if old.iter().all(|known| known.set != record.set) {
                old.push(record.clone());
            }
        }
        let member = |endpoint: &Listed| {
            let id = endpoint.reply.as_ref().filter(|_| endpoint.is_member)?.id;
            Some(Member { id, address: Arc::clone(&endpoint.address) })
        };
        let members = self.endpoints.iter().filter_map(member).collect();
        // A set that has started has already replaced the sets in its own record.
        let mut from: Vec<SetId> = old.iter().map(|set| set.set).collect();
        let (started, others): (Vec<&SetRecord>, Vec<&SetRecord>) =
            old.iter().partition(|set| self.voters_in(set) > 0);
        self.started.extend(started.iter().map(|set| set.set));
        from.extend(others.iter().flat_map(|set| &set.from));
        from.extend((!self.knows_latest(&old)).then_some(UNKNOWN_SET));
        from.sort_unstable();
        from.dedup();
        let failovers = self.failovers == Some(true);
        let record = SetRecord { from, failovers, ..SetRecord::first(self.set, self.ttl_ms, members) };
        self.record = Some(record.with_list(SetList::new(self.set, self.ttl_ms, self.sets.clone())));
        self.old = old;
    }

    /// Whether a majority names an old set, and such sets account for every server that is silent or gone. If not, the
    /// latest set may be another, with any TTL and other members.
    fn knows_latest(&self, old: &[SetRecord]) -> bool {
        let sure = || old.iter().filter(|set| self.voters_in(set) > set.members.len() / 2);
        let is_member = |address: &Arc<str>| {
            sure().flat_map(|set| &set.members).any(|member| is_same(&member.address, address))
        };
        let silent = self.endpoints.iter().filter(|endpoint| endpoint.reply.is_none());
        sure().next().is_some() && silent.map(|endpoint| &endpoint.address).chain(&self.gone).all(is_member)
    }

    /// How many endpoints vote in this set.
    fn voters_in(&self, set: &SetRecord) -> usize {
        self.answering().filter(|(_, reply)| reply.voter.is_some() && is_in(reply, set.set)).count()
    }

    /// Checks that no old set can still vote.
    fn check_old(&self) -> Result<(), MoveError> {
        let is_gone = |address: &Arc<str>| self.is_gone(address);
        let is_at = |place: usize, member: &Member| is_same(&self.endpoints[place].address, &member.address);
        for set in &self.old {
            // A server that lost its data has left the set too. It answers with a new id, and may have joined another set.
            let has_left = |member: &Member| {
                self.answering().any(|(place, reply)| {
                    reply.id == member.id || !is_in(reply, set.set) && is_at(place, member)
                })
            };
            let is_silent = |member: &&Member| !is_gone(&member.address) && !has_left(member);
            let silent = set.members.iter().filter(is_silent).count();
            // A set that never started has no votes, and it can never start once a majority of its members
            // has left.
            let spare = if self.started.contains(&set.set) { 0 } else { set.members.len() / 2 };
            if let Some(member) = set.members.iter().find(is_silent).filter(|_| silent > spare) {
                return Err(MoveError::Silent { endpoint: Arc::clone(&member.address) });
            }
        }
        let doubted = self.old.iter().filter(|set| self.doubts_empty && !set.is_in_cluster());
        let endpoints = replaced_majorities(doubted, &Vec::from_iter(self.answering()), is_at);
        if !endpoints.iter().all(is_gone) {
            return Err(MoveError::Replaced { endpoints });
        }
        // Endpoints that do not answer may belong to a replaced set of which the others have no record.
        let silent = |endpoint: &&Listed| endpoint.reply.is_none() && !is_gone(&endpoint.address);
        match self.endpoints.iter().find(silent) {
            Some(silent) if !self.replaced().all(|set| self.knows(set)) => {
                Err(MoveError::Silent { endpoint: Arc::clone(&silent.address) })
            }
            _ => Ok(()),
        }
    }

    /// Checks that every member has accepted the new set, and that the old sets cannot vote any more.
    fn check_moved(&self) -> Result<(), MoveError> {
        let in_new = |reply: &JoinReply| reply.record.as_ref().is_some_and(|record| record.set == self.set);
        let changed = |endpoint: &&Listed| {
            let is_wanted =
                if endpoint.is_member { self.phase != MovePhase::Leave } else { endpoint.reply.is_some() };
            is_wanted && !endpoint.reply.as_ref().is_some_and(in_new)
        };
        if let Some(endpoint) = self.endpoints.iter().find(changed) {
            return Err(MoveError::Changed { endpoint: Arc::clone(&endpoint.address) });
        }
        if self.phase == MovePhase::Start {
            let waits = |endpoint: &&Listed| {
                endpoint.is_member && endpoint.reply.as_ref().is_none_or(|reply| reply.voter.is_none())
            };
            return match self.endpoints.iter().find(waits) {
                Some(endpoint) => Err(MoveError::Changed { endpoint: Arc::clone(&endpoint.address) }),
                None => Ok(()),
            };
        }
        self.check_old()
    }
}
