//! One attempt to acquire a lease. It asks a majority of endpoints, and the others only if that is not enough.
//! It then settles the token and checks the remaining validity. A failed attempt releases its locks everywhere.
//!
//! `standing` has the table of its states while it collects votes. [`waiting`] decides when a waiter asks again.
//!
//! The error "held" needs replies from a majority, because it must not look like "down".

mod messages;
mod standing;
mod votes;
pub mod waiting;

use std::cmp::Ordering;
use std::collections::VecDeque;

pub use messages::{AttemptFailure, AttemptParams, Grant};

use self::standing::{Standing, Verdict, Wait};
use self::votes::{VoteAnswer, VoteRequest, Votes, is_report};
use super::fence::FencingToken;
use super::quorum::{EndpointId, EndpointSet};
use super::tally::Tally;
use super::time::Moment;
use super::validity;
use super::wire::operation::{Action, Reply, Request, Round, Vote};

#[derive(Debug)]
enum Phase {
    /// Waiting for a majority. This includes waiting in the queue.
    Voting(Wait),
    /// The voters drew different tokens. Those with a smaller one are asked to raise it.
    Raising {
        grant: Grant,
        raise: Tally,
    },
    Won(Grant),
    Lost(AttemptFailure),
}

/// The state machine of one attempt.
///
/// Inputs: [`handle_reply`](Self::handle_reply), [`handle_timeout`](Self::handle_timeout),
/// [`handle_cancel`](Self::handle_cancel). Outputs: [`poll_request`](Self::poll_request),
/// [`poll_timeout`](Self::poll_timeout), [`outcome`](Self::outcome). Late replies never change the outcome,
/// and spurious calls do nothing.
///
/// An attempt created with [`waiting`](Self::waiting) does not fail when the lock is held. It [waits in the
/// queue](Self::is_queued) of a majority whose notifications reach the client, and an endpoint may hand the
/// lock over to it ([`handle_hand_over`](Self::handle_hand_over)). It asks again from time to time
/// ([`handle_refresh`](Self::handle_refresh)), as the same owner.
///
/// **Each vote counts from just before its request was sent**, even a hand-over, because the endpoint may
/// have granted the lock at any time since then. A lock that was handed over lasts [half of the
/// TTL](validity::provisional_ttl_ms).
#[derive(Debug)]
pub struct Attempt {
    params: AttemptParams,
    phase: Phase,
    /// The attempt's place in the queue, if it may wait.
    ticket: Option<u64>,
    /// Endpoints whose notifications reach the client.
    heard: EndpointSet,
    /// The endpoints that the latest request was sent to.
    asked: EndpointSet,
    /// The latest [`REQUESTS_LEN_MAX`] requests, newest last.
    sent: VecDeque<VoteRequest>,
    /// Each endpoint's current reply: the token for a yes, the reason for a no.
    replies: Vec<Option<Reply>>,
    /// The request that each reply answers, and whether it was a hand-over.
    answered: Vec<Option<VoteAnswer>>,
    /// When the wait for the missing replies began.
    waiting_since: Moment,
    /// Whether a timeout decided the attempt, rather than a reply.
    is_timed_out: bool,
    /// Whether a voter failed while the token was settled.
    has_lost_voter: bool,
    /// Endpoints that may hold this attempt's lock, or grant it later.
    reached: EndpointSet,
    /// Endpoints, each with those whose votes do not count together with its own.
    contradictions: Vec<(EndpointId, EndpointSet)>,
    request: Option<Request>,
}

const VOTE: Round = Round(0);
const RAISE: Round = Round(1);
const UNDO: Round = Round(2);
/// The round of the requests that keep a far waiter's place. Their replies are no votes.
pub const KEEP: Round = Round(3);
/// Refreshes use this round and the following ones.
const REFRESH: Round = Round(4);

/// The number of refreshes to remember. Refreshes are usually at least 50 ms apart. Forgetting
/// one too early only costs time.
const REQUESTS_LEN_MAX: usize = 64;

impl Attempt {
    /// Starts an attempt. [`poll_request`](Self::poll_request) returns an acquire on the first endpoints.
    #[must_use]
    pub fn new(params: AttemptParams) -> Self {
        Self::asking(params, None, EndpointSet::EMPTY)
    }

    /// Starts an attempt that joins the queue, at the place given by `ticket`, wherever the lock is held. It
    /// waits there if the notifications of a majority reach the client.
    #[must_use]
    pub fn waiting(params: AttemptParams, ticket: u64, heard: EndpointSet) -> Self {
        Self::asking(params, Some(ticket), heard)
    }

    fn asking(params: AttemptParams, ticket: Option<u64>, heard: EndpointSet) -> Self {
        let AttemptParams { quorum, proposal, t0, .. } = params;
        let mut attempt = Self {
            params,
            phase: Phase::Voting(Wait::First),
            ticket,
            heard,
            asked: params.first,
            sent: VecDeque::new(),
            replies: quorum.ids().map(|_| None).collect(),
            answered: quorum.ids().map(|_| None).collect(),
            waiting_since: t0,
            is_timed_out: false,
            has_lost_voter: false,
            reached: params.first,
            contradictions: Vec::new(),
            request: None,
        };
        attempt.ask(VoteRequest { round: VOTE, proposal, t: t0 });
        attempt
    }

    fn ask(&mut self, asked: VoteRequest) {
        self.sent.push_back(asked);
        if self.sent.len() > REQUESTS_LEN_MAX {
            self.sent.pop_front();
        }
        self.send(asked, self.asked);
        self.phase = Phase::Voting(self.standing().wait());
    }

    fn send(&mut self, VoteRequest { round, proposal, .. }: VoteRequest, endpoints: EndpointSet) {
        let ttl_ms = self.params.ttl_ms;
        let action = match self.ticket {
            Some(ticket) => Action::AcquireOrWait { ttl_ms, proposal, ticket },
            None => Action::Acquire { ttl_ms, proposal },
        };
        self.reached = self.reached.union(endpoints);
        self.request = Some(Request { endpoints, round, action });
    }

    /// Sends the latest request to the endpoints that have not got it, and waits for all.
    fn ask_others(&mut self, now: Moment) {
        let all = self.params.quorum.all();
        let others = all.difference(self.asked);
        if !others.is_empty() {
            self.asked = all;
            self.waiting_since = now;
            self.send(self.newest(), others);
        }
        self.phase = Phase::Voting(self.standing().wait());
    }

    /// The latest request.
    fn newest(&self) -> VoteRequest {
        self.sent[self.sent.len() - 1]
    }

    /// The outcome, or `None` while the attempt is undecided.
    #[must_use]
    pub const fn outcome(&self) -> Option<Result<Grant, AttemptFailure>> {
        match &self.phase {
            Phase::Won(grant) => Some(Ok(*grant)),
            Phase::Lost(failure) => Some(Err(*failure)),
            Phase::Voting(_) | Phase::Raising { .. } => None,
        }
    }

    /// Whether votes are still counted.
    #[must_use]
    pub const fn is_voting(&self) -> bool {
        matches!(self.phase, Phase::Voting(_))
    }

    /// Whether the lock is held and the attempt is waiting for it in the queue.
    #[must_use]
    pub const fn is_queued(&self) -> bool {
        matches!(self.phase, Phase::Voting(Wait::Turn | Wait::Successor))
    }

    /// Whether the attempt is queued, and found the lock free elsewhere. The holder lacks it there, or another waiter has
    /// the rest. A lock from before the last roster is in the way too: it would block the others until it expires.
    ///
    /// The attempt must then be cancelled. A release of that lock alone could run after a later grant to the same
    /// owner. Another attempt can take over the caller's places first.
    #[must_use]
    pub fn is_in_the_way(&self) -> bool {
        let has_stray_lock = |votes: Votes| votes.has_asked_for_yes || votes.has_sealed_lock;
        matches!(self.phase, Phase::Voting(Wait::Successor))
            || self.is_queued() && has_stray_lock(self.votes())
    }

    /// Whether missing replies had their full timeout. If not, the other replies decided the attempt earlier.
    #[must_use]
    pub const fn is_timed_out(&self) -> bool {
        self.is_timed_out
    }

    /// Whether it had a majority, and failed because a voter did not confirm the token. Another majority may grant the lock.
    #[must_use]
    pub const fn has_lost_voter(&self) -> bool {
        self.has_lost_voter
    }

    /// Whether those that were asked first were not enough.
    #[must_use]
    pub fn has_asked_others(&self) -> bool {
        self.asked != self.params.first
    }

    /// The endpoints that may hold this attempt's lock, or grant it later.
    #[must_use]
    pub const fn reached(&self) -> EndpointSet {
        self.reached
    }

    /// Whether any endpoint handed the lock over to this attempt.
    #[must_use]
    pub fn was_handed_over(&self) -> bool {
        self.answered.iter().flatten().any(|answered| answered.handed_over)
    }

    /// Each endpoint's current reply, in order. `None` if there is none yet.
    #[must_use]
    pub fn replies(&self) -> &[Option<Reply>] {
        &self.replies
    }

    /// Whether an unsent request is still useful. A release is useful where the lock may exist, and any other
    /// request only while the attempt is undecided.
    #[must_use]
    pub fn wants(&self, endpoint: EndpointId, round: Round, action: Action) -> bool {
        match action {
            Action::Release => self.reached.contains(endpoint),
            Action::AdvanceToken { .. } | Action::KeepPlace => self.outcome().is_none(),
            _ => self.outcome().is_none() && round == self.newest().round,
        }
    }

    /// The request to send now, if any.
    pub const fn poll_request(&mut self) -> Option<Request> {
        self.request.take()
    }

    /// When to call [`handle_timeout`](Self::handle_timeout).
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Moment> {
        let length_ns = match self.phase {
            Phase::Voting(wait) => wait.length_ns(&self.params)?,
            Phase::Raising { .. } => self.params.reply_timeout_ns(),
            Phase::Won(_) | Phase::Lost(_) => return None,
        };
        Some(self.waiting_since.plus_ns(length_ns))
    }

    /// Handles a reply from an endpoint. Read `now` after the reply has arrived.
    pub fn handle_reply(&mut self, now: Moment, endpoint: EndpointId, round: Round, reply: Reply) {
        match round {
            RAISE => self.count_raise(now, endpoint, reply),
            UNDO | KEEP => {}
            _ => {
                let leaves_nothing =
                    !matches!(reply, Reply::Granted { .. } | Reply::Unknown(_) | Reply::Waiting { .. });
                if round == VOTE && self.newest().round == VOTE && leaves_nothing {
                    // Every attempt has a new owner id, and a request that may have run is never repeated. So this
                    // endpoint holds no lock of ours.
                    self.reached.remove(endpoint);
                }
                let asked = self.sent.iter().find(|asked| asked.round == round).copied();
                if let Some(to) = asked {
                    self.count_vote(now, endpoint, VoteAnswer { to, handed_over: false }, reply);
                }
            }
        }
    }

    /// Handles a notification that an endpoint handed the lock over to this attempt. `proposal` identifies
    /// the request that joined the queue. Read `now` after the notification has arrived.
    ///
    /// The caller must have checked that the notification comes from the admitted server.
    pub fn handle_hand_over(
        &mut self,
        now: Moment,
        endpoint: EndpointId,
        proposal: u64,
        fence: FencingToken,
    ) {
        let asked = self.sent.iter().find(|asked| asked.proposal == proposal).copied();
        if let Some(to) = asked {
            if self.is_queued() {
                // The wait in the queue is over. The other endpoints' notifications should arrive soon.
                self.waiting_since = now;
            }
            self.count_vote(now, endpoint, VoteAnswer { to, handed_over: true }, Reply::Granted { fence });
        }
    }

    /// Updates a waiter's ticket, and [`AttemptParams::late_ns`]. The client learns of clocks and links while it waits.
    pub fn update(&mut self, ticket: u64, late_ns: u64) {
        self.ticket = self.ticket.map(|_| ticket);
        self.params.late_ns = late_ns;
    }

    /// Asks again as the same owner, `first` these endpoints, which are a majority at least. An endpoint whose notification
    /// was lost then reports that it has granted the lock, and one that forgot this attempt, or was not asked, queues it.
    /// Read `now` before the first byte is sent.
    pub fn handle_refresh(&mut self, now: Moment, proposal: u64, first: EndpointSet) {
        if !self.is_voting() || self.ticket.is_none() {
            return;
        }
        let round = if self.newest().round == VOTE { REFRESH } else { self.newest().round.next() };
        (self.waiting_since, self.asked, self.params.first) = (now, first, first);
        self.ask(VoteRequest { round, proposal, t: now });
    }

    /// Keeps the attempt's place on the endpoints that have called it far.
    pub fn handle_keep(&mut self) {
        let is_far =
            |id: &EndpointId| matches!(self.replies[id.index()], Some(Reply::Waiting { is_far: true, .. }));
        let endpoints = self.params.quorum.ids().filter(is_far).collect();
        if self.is_queued() {
            self.request = Some(Request { endpoints, round: KEEP, action: Action::KeepPlace });
        }
    }

    /// Updates the endpoints whose notifications reach the client. With fewer than a majority, the attempt
    /// cannot wait.
    pub fn handle_heard(&mut self, now: Moment, heard: EndpointSet) {
        self.heard = heard;
        if self.is_queued() {
            self.decide(now);
        }
    }

    /// Handles an endpoint that counts other processes as these members than the client did. If it grants the lock,
    /// their grants do not count.
    pub fn handle_contradiction(&mut self, endpoint: EndpointId, members: EndpointSet) {
        let contradiction = (endpoint, members);
        if members.intersects(self.reached) && !self.contradictions.contains(&contradiction) {
            self.contradictions.push(contradiction);
        }
    }

    /// Ends the wait. Without a majority by now, the attempt fails.
    pub fn handle_end_of_wait(&mut self) {
        if self.is_voting() {
            self.is_timed_out = true;
            self.lose(self.classify());
        }
    }

    /// Handles the timeout: asks the other endpoints. After they have been asked too, missing replies count as
    /// unknown.
    pub fn handle_timeout(&mut self, now: Moment) {
        if self.poll_timeout().is_none_or(|at| at > now) {
            return;
        }
        if matches!(self.phase, Phase::Voting(Wait::First | Wait::Holder | Wait::HandOver)) {
            self.ask_others(now);
        } else if matches!(self.phase, Phase::Voting(Wait::Split)) && self.votes().places > 0 {
            self.phase = Phase::Voting(Wait::Successor);
        } else {
            self.is_timed_out = true;
            let failure = match &self.phase {
                // A majority said yes, so whatever the other endpoints hold, the missing confirmation of the
                // token is the reason.
                Phase::Raising { raise, .. } => {
                    for endpoint in raise.pending().iter() {
                        let unconfirmed = Reply::Unknown("it did not confirm the token in time".into());
                        self.replies[endpoint.index()] = Some(unconfirmed);
                    }
                    AttemptFailure::NoQuorum
                }
                _ => self.classify(),
            };
            self.lose(failure);
        }
    }

    /// Handles a caller that gave up, or never took the lease.
    pub fn handle_cancel(&mut self) {
        if !matches!(self.phase, Phase::Lost(_)) {
            self.lose(AttemptFailure::Cancelled);
        }
    }

    fn count_vote(&mut self, now: Moment, endpoint: EndpointId, answered: VoteAnswer, reply: Reply) {
        let place = endpoint.index();
        if let Some(before) = self.answered[place] {
            let had_lock = matches!(self.replies[place], Some(Reply::Granted { .. }));
            let is_old_news = match answered.to.round.cmp(&before.to.round) {
                Ordering::Less => true,
                // One request may get two replies: "held", and later the lock.
                Ordering::Equal => had_lock || !matches!(reply, Reply::Granted { .. }),
                Ordering::Greater => had_lock && matches!(reply, Reply::Unknown(_)),
            };
            if is_old_news {
                return;
            }
        }
        if !self.is_voting() {
            // Keep the reply for the error message only. A vote that has been counted stays as it is. A
            // request that was dropped, because the outcome was known, says nothing about the endpoint.
            if !matches!(reply, Reply::Dropped(_)) {
                self.replies[place].get_or_insert(reply);
            }
            return;
        }
        self.answered[place] = Some(answered);
        self.replies[place] = Some(reply);
        for &(witness, members) in &self.contradictions {
            for member in members.iter() {
                let pair = [witness, member].map(|endpoint| &self.replies[endpoint.index()]);
                if let [Some(Reply::Granted { .. }), Some(Reply::Granted { .. })] = pair {
                    self.replies[member.index()] = Some(Reply::Contradicted);
                }
            }
        }
        self.decide(now);
        if self.is_voting() && self.replies.contains(&Some(Reply::Contradicted)) {
            // The next attempt has the new roster. It is quicker than an endpoint that may still have to be admitted.
            self.lose(AttemptFailure::NoQuorum);
        }
    }

    /// Counts the replies to the latest request, and the locks granted to earlier ones.
    fn votes(&self) -> Votes {
        let round = self.newest().round;
        let mut votes = Votes::default();
        for endpoint in self.params.quorum.ids() {
            let (Some(answered), Some(reply)) =
                (self.answered[endpoint.index()], &self.replies[endpoint.index()])
            else {
                continue;
            };
            let newest = answered.to.round == round;
            votes.reported += u32::from(is_report(reply));
            votes.has_seen_holder |= matches!(reply, Reply::Held { .. } | Reply::Waiting { .. });
            votes.was_handed_over |= answered.handed_over;
            votes.has_sealed_lock |= reply.is_sealed();
            match reply {
                Reply::Granted { .. } => {
                    votes.yes.insert(endpoint);
                    votes.has_asked_for_yes |= newest && !answered.handed_over;
                }
                _ if !newest => {}
                Reply::Waiting { .. } if self.heard.contains(endpoint) => votes.places += 1,
                Reply::Waiting { .. } | Reply::Held { .. } => votes.held += 1,
                _ => votes.unable += 1,
            }
        }
        votes
    }

    fn standing(&self) -> Standing {
        Standing {
            quorum: self.params.quorum,
            votes: self.votes(),
            asked: self.asked.len(),
            may_queue: self.ticket.is_some(),
        }
    }

    /// Decides the attempt if the replies so far allow it.
    fn decide(&mut self, now: Moment) {
        let standing = self.standing();
        match standing.verdict() {
            Some(Verdict::Majority) => self.settle_token(now, standing.votes.yes),
            Some(Verdict::Queued) => self.phase = Phase::Voting(Wait::Turn),
            Some(Verdict::Refused) => self.lose(self.classify()),
            Some(Verdict::Short) => self.ask_others(now),
            None => self.phase = Phase::Voting(standing.wait()),
        }
    }

    /// Settles the token after a majority has granted the lock. The largest token wins. It is final once a
    /// majority stores exactly this token.
    fn settle_token(&mut self, now: Moment, voters: EndpointSet) {
        let drawn = |endpoint: EndpointId| match self.replies[endpoint.index()] {
            Some(Reply::Granted { fence }) => Some(fence),
            _ => None,
        };
        let Some(fence) = voters.iter().filter_map(drawn).max() else {
            return;
        };
        let answered = || voters.iter().filter_map(|endpoint| self.answered[endpoint.index()]);
        let t0 = answered().map(|one| one.to.t).min().unwrap_or(self.params.t0);
        let deadline = answered().map(|one| one.deadline(self.params.ttl_ms)).min().unwrap_or(t0);
        if answered().any(|one| one.handed_over) {
            self.waiting_since = now;
        }
        let mut raise = Tally::new(self.params.quorum);
        let mut behind = EndpointSet::EMPTY;
        for endpoint in self.params.quorum.ids() {
            if !voters.contains(endpoint) {
                raise.cast(endpoint, Vote::No);
            } else if drawn(endpoint) == Some(fence) {
                raise.cast(endpoint, Vote::Yes);
            } else {
                behind.insert(endpoint);
            }
        }
        if !behind.is_empty() {
            let action = Action::AdvanceToken { fence };
            self.request = Some(Request { endpoints: behind, round: RAISE, action });
        }
        let grant = Grant { fence, t0, deadline, voters, reached: self.reached };
        self.phase = Phase::Raising { grant, raise };
        self.conclude(now);
    }

    fn count_raise(&mut self, now: Moment, endpoint: EndpointId, reply: Reply) {
        let Phase::Raising { raise, .. } = &mut self.phase else {
            return;
        };
        raise.cast(endpoint, reply.vote());
        if reply.vote() != Vote::Yes {
            // Without the larger token, the earlier yes is worthless, so this reply replaces it.
            self.replies[endpoint.index()] = Some(reply);
        }
        self.conclude(now);
    }

    /// Wins the lease if a majority stores exactly its token and enough validity is left.
    fn conclude(&mut self, now: Moment) {
        let Phase::Raising { grant, raise } = &self.phase else {
            return;
        };
        if raise.has_majority() {
            if grant.deadline.ns_since(now) >= validity::min_validity_ns(self.params.ttl_ms) {
                self.phase = Phase::Won(Grant { voters: raise.yes(), reached: self.reached, ..*grant });
            } else {
                self.lose(AttemptFailure::ValidityExhausted);
            }
        } else if raise.has_failed() {
            self.has_lost_voter = true;
            self.lose(AttemptFailure::NoQuorum);
        }
    }

    fn count(&self, wanted: impl Fn(&Reply) -> bool) -> u32 {
        let replies = self.replies.iter().flatten().filter(|reply| wanted(reply)).count();
        u32::try_from(replies).unwrap_or(u32::MAX)
    }

    /// Why there is no majority. "Held" must never be reported as "down", nor the reverse.
    #[must_use]
    pub fn classify(&self) -> AttemptFailure {
        let quorum = self.params.quorum;
        let left_ms = self.replies.iter().flatten().filter_map(|reply| match reply {
            Reply::Held { left_ms } | Reply::Waiting { left_ms, .. } => Some(*left_ms),
            _ => None,
        });
        let too_long = self.replies.iter().flatten().filter_map(|reply| match reply {
            Reply::TtlTooLong { max_ms } => Some(*max_ms),
            _ => None,
        });
        match left_ms.min() {
            _ if self.count(|reply| matches!(reply, Reply::TtlTooLong { .. })) > quorum.spare() => {
                AttemptFailure::TtlTooLong { max_ms: too_long.min().unwrap_or_default() }
            }
            Some(left_ms) if self.count(is_report) >= quorum.majority() => AttemptFailure::Held { left_ms },
            _ => AttemptFailure::NoQuorum,
        }
    }

    /// Fails the attempt, and releases its lock on every endpoint that may hold it, even one that has not
    /// answered.
    fn lose(&mut self, failure: AttemptFailure) {
        self.phase = Phase::Lost(failure);
        let undo = Request { endpoints: self.reached, round: UNDO, action: Action::Release };
        self.request = Some(undo).filter(|undo| !undo.endpoints.is_empty());
    }
}
