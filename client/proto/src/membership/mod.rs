//! Decides which endpoints vote for a client: what to ask each endpoint before sending it a batch, and whose
//! votes count.
//!
//! A set's members never change. Each member stores its record, and a majority is more than half of the
//! recorded members, whatever the client's list says. A first set needs every endpoint of the list once. An
//! endpoint that lost its data gets its record back while a majority of members still has theirs.
//!
//! [`join`]: how an endpoint joins a set. `places`: which set and member that is. [`first_set`]: an operator makes a
//! set. [`set_move`]: an operator moves endpoints to another set, or gets a `move_error`.
//! `succession`: decides by a [`roster`] which process votes as a member. [`page`], [`carrier`]: how a new one
//! catches up. `lists`: whether the client's list fits its set. [`address`]: compares
//! addresses. `remedies`: what to do about a problem. `ids`: random ids. [`directory`]: a set that lists other sets.
//! [`replacement`]: an operator gives a member's place to another server. `outdated`: a list from before such a change.
//! `known`, `sightings`: what is remembered of each endpoint, and of its records.
//!
//! # Rules
//!
//! These rules decide which servers vote together. Without any one of them, the model or the simulator finds
//! two valid leases, or a set that never grants again. That is why a move pauses all grants, and does not change
//! members one by one.
//!
//! * Votes count only within one recorded set, and each member counts once, whatever its addresses. Owner ids are
//!   unique, even after a fork.
//! * A client creates no set if the last one that it saw had members beyond its list (`sightings.rs`).
//! * A client that reaches majorities of two sets uses neither. So that it cannot miss one, it does not trust a small
//!   set before it has heard the rest of its list (`engine/links/roll_call.rs`).
//! * A new set starts to vote when all its members have accepted it, and the longest of their quarantines is over.
//!   Clients ask the members in one order, so two clients cannot each recruit some members for a different set.
//! * An endpoint that lost all its data rejoins its set if a majority of that set still votes. It also rejoins if
//!   each other member either votes or has lost its data too. The endpoint then catches up or serves a quarantine,
//!   even if an operator has declared it new.
//! * For clients that create no set, a minority restores no empty endpoint, except in a cluster. The addresses may lead to new
//!   servers while the old ones still grant to connected clients. A move then needs the operator's word that those are gone.
//! * For those clients, a promoted replica leaves an ordinary set, because its primary may still vote there.
//! * An endpoint without a set draws a new id after each loss of data, and requests must name that id. So a late
//!   request cannot put the endpoint into an old set.
//! * Only an operator's command moves endpoints to another set. The new set starts once every endpoint has left the
//!   old one, or the operator has declared it gone for good. The endpoints that leave for good do so first. The
//!   command checks all of them again just before the start, and records every old set that it saw.
//! * A moved endpoint saves its data before the new set starts, so that a restart cannot bring the old set back.
//!   Its quarantine begins when the new set starts, and lasts for the longest TTL of both sets.
//! * A wait is shorter than 31 s only on grounds that cannot be out of date (`waits.md`).
//! * When a member learns that another process has replaced one of the members, clients ask all members again
//!   before they count more votes.
#![doc = include_str!("waits.md")]

pub mod address;
pub mod carrier;
pub mod directory;
mod error;
pub mod first_set;
pub(crate) mod ids;
pub mod join;
mod known;
mod lists;
mod move_error;
mod outdated;
pub mod page;
mod places;
mod remedies;
pub mod replacement;
pub mod roster;
pub mod set_move;
mod sightings;
mod succession;

use std::mem::discriminant;
use std::sync::Arc;

use self::directory::SetList;
pub use self::error::MembershipError;
use self::join::{JoinReply, JoinRequest, Member, MemberId, SetId, SetRecord};
use self::known::{KnownEndpoint, QUARANTINE_NEWS_NS};
use self::sightings::Sightings;
use self::succession::Succession;
use crate::advice::Reader;
use crate::clocks::ClockOffset;
use crate::quorum::{EndpointId, Quorum};
use crate::time::Moment;

/// The pause between calls that change nothing. It doubles after every eight such calls, at most four times.
const RETRY_MS: u64 = 250;
/// The largest difference in age at which two readings of clocks are trusted to show a wrong one.
const CLOCK_AGE_MS_MAX: u64 = 5_000;

/// What to do before an endpoint votes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NextStep {
    /// Make this call, then pass the reply to [`Membership::handle_join`].
    Join(JoinRequest),
    /// The endpoint votes. Send batches with this voter text.
    Votes(Arc<str>),
    /// Nothing can be done until this moment, or until another endpoint answers.
    Blocked(Moment, MembershipError),
}

/// What a client knows about its endpoints.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct Membership {
    /// The addresses in the client's list. They identify a member that lost its data.
    addresses: Vec<Arc<str>>,
    reader: Arc<Reader>,
    /// The list that has this set, if any. The reader's URLs are then those of its directory.
    listed_in: Option<SetList>,
    /// Whether this client creates a set on endpoints that have none.
    creates: bool,
    /// Whether only an operator replaces most members of a set. Unlike `creates`, this binds commands too.
    needs_operator: bool,
    /// Whether this is a command that declares the servers new.
    declares: bool,
    /// The longest TTL of a set that this client creates.
    ttl_ms_max: u32,
    /// Whether such a set is made for failovers.
    creates_for_failovers: bool,
    /// Its list, if an operator wants a directory.
    creates_list: Option<SetList>,
    /// Whether its caller replaces a connection [on request](Self::wants_redial).
    redials: bool,
    succession: Succession,
    endpoints: Vec<KnownEndpoint>,
    sightings: Sightings,
    /// This machine's wall clock.
    clock: ClockOffset,
    /// The set whose votes count.
    set: Option<SetRecord>,
    generation: u64,
    /// The first set that this client has begun, until that is [reported](Self::poll_created).
    begun: Option<SetId>,
}

impl Membership {
    /// Starts without knowledge of these endpoints. A set created by this client grants TTLs up to
    /// `ttl_ms_max`, and is made for failovers if one of several addresses [is found](address::is_found).
    #[must_use]
    pub fn new(addresses: Vec<Arc<str>>, ttl_ms_max: u32) -> Self {
        let endpoints = addresses.iter().map(|_| KnownEndpoint::default()).collect();
        Self {
            // With a single primary, a failover is a risk that only an operator may accept.
            creates_for_failovers: addresses.len() > 1
                && addresses.iter().any(|address| address::is_found(address)),
            creates_list: None,
            redials: false,
            succession: Succession::default(),
            addresses,
            reader: Arc::default(),
            listed_in: None,
            creates: true,
            needs_operator: false,
            declares: false,
            ttl_ms_max,
            endpoints,
            sightings: Sightings::default(),
            clock: ClockOffset::default(),
            set: None,
            generation: 0,
            begun: None,
        }
    }

    /// With an operator's consent, a set that this client creates is made for failovers whatever its addresses are.
    #[must_use]
    pub const fn for_failovers(mut self, has_consent: bool) -> Self {
        self.creates_for_failovers |= has_consent;
        self
    }

    /// Says whether this client creates a set on endpoints that have none. It always finishes a set that somebody has begun, and
    /// creates one that a directory lists. A client that creates none does not restore a set from a minority either.
    #[must_use]
    pub fn creating(self, creates: bool) -> Self {
        Self { creates, needs_operator: !creates, ..self }
    }

    /// For a client whose connections last. It must replace one [on request](Self::wants_redial). A command's are new anyway.
    #[must_use]
    pub fn redialling(self) -> Self {
        Self { redials: true, ..self }
    }

    /// Says which directory lists this set, if any.
    #[must_use]
    pub fn listed_in(self, list: Option<SetList>) -> Self {
        Self { listed_in: list, ..self }
    }

    /// Sets for whom remedies are worded.
    #[must_use]
    pub fn with_reader(self, reader: Arc<Reader>) -> Self {
        Self { reader, ..self }
    }

    /// For whom remedies are worded.
    #[must_use]
    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// The endpoints in the list, and the majority of the recorded members.
    #[must_use]
    pub fn quorum(&self) -> Quorum {
        let listed = self.addresses.len();
        Quorum::of(listed, self.set.as_ref().map_or(listed, |set| set.members.len()))
    }

    /// Increases when the client starts to count the votes of another set. Earlier requests and leases are
    /// then over.
    #[must_use]
    pub const fn generation(&self) -> u64 {
        self.generation
    }

    /// The set whose votes count. `None` until one is known.
    #[must_use]
    pub const fn set(&self) -> Option<&SetRecord> {
        self.set.as_ref()
    }

    /// The members of a set that this client has created, once it has started, and whether they were declared new. It tells that
    /// once, and not of a listed set.
    pub fn poll_created(&mut self) -> Option<(Arc<str>, bool)> {
        let set = self.set.as_ref().filter(|set| self.begun == Some(set.set) && self.listed_in.is_none())?;
        self.begun = None;
        Some((addresses(&set.members), self.replies().all(|(_, reply)| reply.quarantine.is_none())))
    }

    /// Whether the set whose votes count is made for failovers.
    #[must_use]
    pub fn is_for_failovers(&self) -> bool {
        self.set.as_ref().is_some_and(|set| set.failovers)
    }

    /// The endpoint's last reply over the current connection.
    #[must_use]
    pub fn reply(&self, endpoint: EndpointId) -> Option<&JoinReply> {
        self.known(endpoint).reply.as_ref()
    }

    /// Whether the endpoint has answered over its current connection, and is still reachable.
    #[must_use]
    pub fn answers(&self, endpoint: EndpointId) -> bool {
        self.reply(endpoint).is_some() && !self.known(endpoint).is_down
    }

    /// When the endpoint's quarantine ends. In the past if it votes.
    #[must_use]
    pub fn quarantined_until(&self, endpoint: EndpointId) -> Moment {
        self.known(endpoint).quarantined_until
    }

    /// What to ask the endpoint next, or how to send it batches.
    #[must_use]
    pub fn next_step(&self, now: Moment, endpoint: EndpointId) -> NextStep {
        let (next, error) = match self.next(now, endpoint) {
            Ok(Next::Votes(voter)) => return NextStep::Votes(voter),
            Ok(Next::Confirm) => return NextStep::Join(JoinRequest::Look),
            Ok(Next::Join(request)) => (request, MembershipError::Unknown),
            Err(error) => (JoinRequest::Look, error),
        };
        match self.asked_until(now, endpoint, &next) {
            Some(until) => NextStep::Blocked(until, error),
            None => NextStep::Join(next),
        }
    }

    /// A request as it is sent. An empty server has lost its data if this client has known a set, so it must not pass for new.
    #[must_use]
    pub fn to_send(&self, request: JoinRequest) -> JoinRequest {
        if request == JoinRequest::Look && self.set.is_some() { JoinRequest::Recall } else { request }
    }

    /// Until when this request would tell nothing new. `None` if it may.
    fn asked_until(&self, now: Moment, endpoint: EndpointId, next: &JoinRequest) -> Option<Moment> {
        let (_, until) = self.known(endpoint).asked.iter().find(|(asked, _)| asked == next)?;
        Some(*until).filter(|until| now < *until)
    }

    /// Handles the reply to a [`JoinRequest`] that was sent and answered at these moments.
    pub fn handle_join(
        &mut self,
        sent: Moment,
        received: Moment,
        endpoint: EndpointId,
        request: JoinRequest,
        reply: JoinReply,
    ) {
        // Whoever asks the later members may only be finishing the set.
        if let JoinRequest::Accept { id, record } = &request
            && is_in(&reply, record.set)
            && record.members.iter().all(|member| *id <= member.id)
        {
            self.begun = Some(record.set);
        }
        let known = &mut self.endpoints[endpoint.index()];
        let moved_on = known.reply.as_ref().is_some_and(|before| {
            (before.id, &before.record, &before.voter) != (reply.id, &reply.record, &reply.voter)
        });
        let tells_nothing = if moved_on { JoinRequest::Look } else { request };
        // Keep the others: two requests that change nothing must not take turns without a pause.
        known.asked.retain(|(asked, _)| !moved_on && discriminant(asked) != discriminant(&tells_nothing));
        known.unchanged = if moved_on { 0 } else { known.unchanged.saturating_add(1) };
        let pause_ms = RETRY_MS << (known.unchanged / 8).min(4);
        known.asked.push((tells_nothing, received.plus_ms(pause_ms)));
        let left_ms = reply.quarantine.as_ref().map_or(0, |quarantine| quarantine.left_ms);
        known.see_quarantine(sent, received, left_ms);
        known.answered_at = received;
        known.held_until = received.plus_ms(left_ms);
        known.clock = ClockOffset::new(received, reply.server_time_us, received.ns_since(sent) / 1_000);
        known.blank_since = known.blank_since.or(Some(received)).filter(|_| reply.record.is_none());
        known.asked_at = sent;
        let names_other_set =
            reply.record.is_some() && self.set.as_ref().is_some_and(|set| !is_in(&reply, set.set));
        let is_first = known.reply.is_none() || moved_on;
        if known.voter.is_some() && known.voter != reply.voter || is_first && names_other_set {
            known.changed_at = received;
        }
        known.voter.clone_from(&reply.voter);
        (known.reply, known.is_down) = (Some(reply), false);
        self.follow_records(endpoint);
        self.follow_majority();
        self.follow_succession(received, endpoint);
    }

    /// Handles an endpoint that has become unreachable. An ordinary set takes a new process without it.
    pub fn handle_down(&mut self, now: Moment, endpoint: EndpointId) {
        if !std::mem::replace(&mut self.endpoints[endpoint.index()].is_down, true) {
            self.follow_succession(now, endpoint);
        }
    }

    /// Forgets an endpoint's replies. Its address may now lead to another server, or to other data.
    pub fn forget(&mut self, now: Moment, endpoint: EndpointId) {
        let known = &mut self.endpoints[endpoint.index()];
        known.reply = None;
        known.asked.clear();
        known.blank_since = None;
        known.unchanged = 0;
        self.follow_succession(now, endpoint);
    }

    /// Handles a batch that was sent and answered at these moments. It ran, so the endpoint's voter text is
    /// still valid. `quarantine_ms` is how long the endpoint does not vote, if it says so.
    pub fn handle_batch(
        &mut self,
        sent: Moment,
        received: Moment,
        endpoint: EndpointId,
        quarantine_ms: Option<u64>,
    ) {
        let known = &mut self.endpoints[endpoint.index()];
        known.asked_at = sent;
        if let Some(left_ms) = quarantine_ms {
            known.see_quarantine(sent, received, left_ms);
        } else if known.quarantined_until <= received
            && let Some(reply) = &mut known.reply
        {
            // The quarantine is over. The first reply after it reports this.
            known.quarantined_until = Moment::default();
            reply.quarantine = None;
        }
    }

    /// Whether a batch has shown a quarantine that the last look did not. Only another look tells its reason.
    #[must_use]
    pub fn is_reason_wanted(&self, endpoint: EndpointId) -> bool {
        let known = self.known(endpoint);
        known.quarantined_until.ns_since(known.held_until) > QUARANTINE_NEWS_NS
    }

    /// Records this machine's wall clock, which counts as one more clock when endpoints' clocks disagree.
    pub const fn handle_wall_clock(&mut self, now: Moment, wall_us: u64) {
        self.clock = ClockOffset::new(now, wall_us, 0);
    }

    /// Reports a clock that is far from all others. Such an endpoint does not vote.
    #[must_use]
    pub fn clock_error(&self, endpoint: EndpointId) -> Option<MembershipError> {
        let others = self.replies().filter(|(place, _)| *place != endpoint.index());
        let others = others.map(|(place, _)| self.endpoints[place].clock).chain([self.clock]);
        let ahead_s = self.known(endpoint).clock.ahead_of_all_s(others)?;
        Some(MembershipError::Clock { ahead_s })
    }

    /// Whether another endpoint's clock seems wrong beside an old reading of this one's. This machine's clock has
    /// drifted since that reading, so only a new one can tell.
    fn is_clock_wanted(&self, endpoint: EndpointId) -> bool {
        let stale_at = self.known(endpoint).answered_at.plus_ms(CLOCK_AGE_MS_MAX);
        self.quorum().ids().any(|other| {
            let known = self.known(other);
            known.reply.is_some() && known.answered_at > stale_at && self.clock_error(other).is_some()
        })
    }

    fn known(&self, endpoint: EndpointId) -> &KnownEndpoint {
        &self.endpoints[endpoint.index()]
    }

    /// The endpoints that have answered over their current connections, with their indexes.
    fn replies(&self) -> impl Iterator<Item = (usize, &JoinReply)> {
        self.endpoints.iter().enumerate().filter_map(|(place, known)| Some((place, known.reply.as_ref()?)))
    }

    /// How many members vote in this set, as far as the client knows.
    fn started(&self, set: &SetRecord) -> usize {
        self.started_since(Moment::default(), set)
    }

    /// Like [`started`](Self::started), but counts only replies to requests sent at or after `since`.
    fn started_since(&self, since: Moment, set: &SetRecord) -> usize {
        let votes = |member: &&Member| {
            let as_member = |(place, reply): (usize, &JoinReply)| {
                let is_voter = reply.id == member.id && reply.voter.is_some() && is_in(reply, set.set);
                is_voter && self.endpoints[place].asked_at >= since
            };
            self.replies().any(as_member)
        };
        set.members.iter().filter(votes).count()
    }

    fn has_majority(&self, set: &SetRecord) -> bool {
        self.started(set) > set.members.len() / 2
    }

    /// The set of each endpoint that votes.
    fn voting_sets(&self) -> impl Iterator<Item = &SetRecord> {
        self.replies()
            .filter(|(_, reply)| reply.voter.is_some())
            .filter_map(|(_, reply)| reply.record.as_ref())
    }

    /// Switches to a set in which a majority of members votes, if it has replaced the current one, or that has no
    /// majority. Until one is known, follows the first set seen, which cannot grant anything without a majority.
    fn follow_majority(&mut self) {
        let is_newer = |record: &&SetRecord| match &self.set {
            None => true,
            Some(set) => {
                let is_over = || record.from.contains(&set.set) || !self.has_majority(set);
                set.set != record.set && self.has_majority(record) && is_over()
            }
        };
        let newer = self.voting_sets().find(is_newer).cloned();
        if let Some(newer) = newer {
            self.generation += u64::from(self.set.is_some());
            self.set = Some(newer);
        }
        let Some(set) = &mut self.set else { return };
        for record in self.endpoints.iter().filter_map(|known| known.reply.as_ref()?.record.as_ref()) {
            while let Some((member, generation)) = record.replacement_beyond(set) {
                set.replace(member, generation);
            }
        }
    }

    /// The set that keeps the votes of this one from counting: the client follows another, or another has a majority
    /// too. Other clients may use either of those two.
    fn rival_of(&self, own: &SetRecord) -> Option<&SetRecord> {
        let is_rival = |other: &&SetRecord| {
            other.set != own.set && !own.from.contains(&other.set) && self.has_majority(other)
        };
        self.set.as_ref().filter(|set| set.set != own.set).or_else(|| self.voting_sets().find(is_rival))
    }

    fn next(&self, now: Moment, endpoint: EndpointId) -> Result<Next, MembershipError> {
        let Some(reply) = self.reply(endpoint) else {
            return Ok(Next::Join(JoinRequest::Look));
        };
        if !self.creates
            && self.listed_in.is_none()
            && self.replies().all(|(_, reply)| reply.record.is_none())
        {
            return Err(self.no_set());
        }
        if reply.is_inherited && self.needs_operator {
            return Ok(Next::Join(JoinRequest::Leave { process: reply.process }));
        }
        // First, because the obstacle may be that its set was not made for failovers yet.
        if let Some(request) = self.outdated(endpoint, reply).or_else(|| self.missed_replacement(reply)) {
            return Ok(Next::Join(request));
        }
        if let Some(trouble) = self.obstacle(endpoint, reply) {
            return Err(MembershipError::Trouble(trouble));
        }
        // No Sentinel needs to name a process that the other members count.
        if !reply.is_named && !self.undisputed().contains(endpoint) {
            return Err(MembershipError::Unnamed);
        }
        if let Some(leave) = reply.record.as_ref().and_then(|own| self.misplaced(endpoint, reply, own)) {
            return Ok(Next::Join(leave));
        }
        if let Some(error) = self.duplicate_of(endpoint, reply.id).or_else(|| self.clock_error(endpoint)) {
            return Err(error);
        }
        if let Some(record) = &reply.record
            && !record.has_member(reply.id)
        {
            return Err(MembershipError::LeftOut { members: addresses(&record.members) });
        }
        let rival = reply.record.as_ref().and_then(|record| self.rival_of(record));
        if let Some(union) = self.pending_union().filter(|_| reply.voter.is_some() && rival.is_none()) {
            return Err(MembershipError::Unfinished { members: addresses(&union.members) });
        }
        let is_short = |record: &SetRecord| self.addresses.len() <= record.members.len() / 2;
        match (&reply.record, &reply.voter, rival) {
            (Some(own), Some(_), Some(rival)) if rival.failovers && own.has_addresses_of(rival) => {
                Err(MembershipError::TwoRecords)
            }
            // A set that has outgrown this client's list is no stranger.
            (Some(own), Some(_), Some(rival)) if !(own.from.contains(&rival.set) && is_short(own)) => {
                Err(MembershipError::OtherSet { members: addresses(&rival.members) })
            }
            (Some(record), Some(_), _) if is_short(record) => {
                let listed = self.addresses.len();
                let members = addresses(&record.members);
                Err(MembershipError::ShortList { listed, members })
            }
            // Whether an endpoint that lost its data may return depends on the latest replies of the others.
            (Some(_), Some(_), _) if self.known(endpoint).asked_at < self.word_wanted_since(endpoint) => {
                Ok(Next::Confirm)
            }
            (Some(_), Some(_), _) if self.is_clock_wanted(endpoint) || self.is_reason_wanted(endpoint) => {
                Ok(Next::Confirm)
            }
            (Some(_), Some(voter), _) => self.next_of_member(now, endpoint, reply, voter),
            (Some(record), None, _) => self.start(now, record).map(Next::Join),
            (None, ..) => match self.set_of_others(endpoint) {
                Some(record) => self.place_in(now, endpoint, reply.id, record),
                None => self.first_set(endpoint, reply.id),
            }
            .map(Next::Join),
        }
    }

    /// When another member last lost its data or changed its voter text. This endpoint must confirm its own
    /// state after that.
    fn word_wanted_since(&self, endpoint: EndpointId) -> Moment {
        let record = self.reply(endpoint).and_then(|reply| reply.record.as_ref());
        let others = || self.endpoints.iter().enumerate().filter(|(place, _)| *place != endpoint.index());
        let is_lost = |(place, known): (usize, &KnownEndpoint)| {
            let address = &self.addresses[place];
            let is_member = record?.members.iter().any(|member| self.is_address_of(address, member));
            known.blank_since.filter(|_| is_member)
        };
        let changed_at = others().map(|(_, known)| known.changed_at);
        others().filter_map(is_lost).chain(changed_at).max().unwrap_or_default()
    }

    /// Whether this server, or one with the same data, votes as another endpoint.
    fn duplicate_of(&self, endpoint: EndpointId, id: MemberId) -> Option<MembershipError> {
        let is_twin = |other: &EndpointId| {
            *other != endpoint
                && self.answers(*other)
                && self.reply(*other).is_some_and(|reply| reply.id == id)
        };
        let twin = self.undisputed().iter().find(is_twin)?;
        Some(MembershipError::DuplicateServer { place: twin.index() + 1 })
    }
}

/// The next request to an endpoint, or its voter text.
enum Next {
    Join(JoinRequest),
    /// Ask whether the endpoint still votes.
    Confirm,
    Votes(Arc<str>),
}

fn is_in(reply: &JoinReply, set: SetId) -> bool {
    reply.record.as_ref().is_some_and(|record| record.set == set)
}

/// The members' addresses as text.
fn addresses(members: &[Member]) -> Arc<str> {
    let mut addresses: Vec<&str> = members.iter().map(|member| &*member.address).collect();
    addresses.sort_unstable();
    addresses.join(", ").into()
}
