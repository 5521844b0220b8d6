//! Makes a first set, as an operator's command. Clients may run meanwhile, and may be faster.
//!
//! A declared server without a set would grant at once wherever it is used later. So a command that declares servers new checks
//! everything first, and withdraws each declaration that has not led to a set. A command that promises the full quarantine
//! withdraws all declarations first.

use super::address::is_same;
use super::directory::{LISTED_TTL_MS_MAX, SetList};
use super::join::{JoinReply, JoinRequest, SetRecord};
use super::{Membership, MembershipError, NextStep};
use crate::quorum::EndpointId;
use crate::time::Moment;
use crate::trouble::Trouble;
use crate::wire::call::CallError;

/// The most rounds of requests to join. A set of seven for failovers needs about twenty.
const ROUNDS_MAX: u32 = 200;
/// The pause before an endpoint is asked again after an error.
const RETRY_MS: u64 = 250;

/// What the command is to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Make a set with the full quarantine, or find that the endpoints have the set that is wanted.
    Create {
        /// Over how many sets the names are to be spread.
        sets: usize,
    },
    /// Declare servers without a set new, so that their set grants at once.
    Declare,
    /// Do only what a client would do.
    Join,
}

/// The next step of the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Make these calls at once, then pass the answers to [`FirstSet::handle_answers`].
    Ask(Vec<(EndpointId, JoinRequest)>),
    /// Nothing has been changed yet. Check what no reply shows, then call [`FirstSet::handle_checked`].
    Check,
    /// Poll again at this moment.
    Wait(Moment),
    /// The command has ended.
    Done(Result<(), Failure>),
}

/// The result of one call.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The endpoint that was asked.
    pub endpoint: EndpointId,
    /// What it was asked.
    pub request: JoinRequest,
    /// When the request was sent.
    pub sent: Moment,
    /// When the call ended.
    pub received: Moment,
    /// The reply, or why there is none.
    pub reply: Result<JoinReply, CallError>,
}

/// Why the command has failed, and what it has left behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// `None` if all went well, except that a declaration remains.
    pub cause: Option<Cause>,
    /// The endpoints that may remain declared new without a set.
    pub declared: Vec<EndpointId>,
    /// Whether a set has started. `None` if the command has changed nothing.
    pub has_set: Option<bool>,
}

/// Why no set was made as wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// This endpoint did not answer, or cannot do what was asked.
    Endpoint(EndpointId, Trouble),
    /// This endpoint has a set.
    NotNew(EndpointId, SetRecord),
    /// This endpoint has a set with other members than the list's.
    OtherMembers(EndpointId, SetRecord),
    /// The list's set was made with other options.
    OtherOptions(SetRecord),
    /// This endpoint is empty, but a client has known a set there.
    Recalled(EndpointId),
    /// The endpoints have several sets, or only some belong to their set.
    ListDiffers(Trouble),
    /// A set cannot have this number of endpoints.
    Even(usize),
    /// These endpoints do not become members.
    Unfit(Vec<(EndpointId, Trouble)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Look,
    /// Withdraws the declarations of earlier commands.
    Retract,
    Check,
    Declare,
    Join,
    /// Asks whether the set is the one that was wanted.
    Verify,
    /// Finds the endpoints whose declaration has led to no set.
    Review,
    Withdraw,
    Done,
}

/// The state machine of the command. Call [`poll_step`](Self::poll_step), carry out the step, and pass on the result.
#[derive(Clone, Debug)]
pub struct FirstSet {
    goal: Goal,
    membership: Membership,
    phase: Phase,
    /// Each endpoint's last error since its last reply, and when it came.
    errors: Vec<Option<(Moment, CallError)>>,
    /// How long to wait for endpoints that do not join, and until when.
    patience_ms: u32,
    join_until: Moment,
    rounds: u32,
    failure: Failure,
}

impl FirstSet {
    /// Prepares the command. `membership` is that of a new client, which says what set to make. The command waits `patience_ms`
    /// for endpoints that do not join.
    #[must_use]
    pub fn new(goal: Goal, membership: Membership, patience_ms: u32) -> Self {
        Self {
            goal,
            errors: vec![None; membership.addresses.len()],
            membership: Membership { creates: true, declares: goal == Goal::Declare, ..membership },
            phase: Phase::Look,
            patience_ms,
            join_until: Moment::default(),
            rounds: 0,
            failure: Failure { cause: None, declared: Vec::new(), has_set: None },
        }
    }

    /// What the command knows of the endpoints.
    #[must_use]
    pub const fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The next step.
    pub fn poll_step(&mut self, now: Moment) -> Step {
        let ask = |endpoints: &[EndpointId], request: JoinRequest| {
            Step::Ask(endpoints.iter().map(|&endpoint| (endpoint, request.clone())).collect())
        };
        let all = Vec::from_iter(self.membership.quorum().ids());
        match self.phase {
            Phase::Check => Step::Check,
            Phase::Retract => ask(&all, JoinRequest::Withdraw),
            Phase::Declare => ask(&all, JoinRequest::DeclareNew),
            Phase::Join => self.join(now).unwrap_or_else(|| {
                self.advance(self.check_joined(now), Phase::Verify);
                self.poll_step(now)
            }),
            Phase::Look | Phase::Verify | Phase::Review => ask(&all, JoinRequest::Look),
            Phase::Withdraw => ask(&self.failure.declared, JoinRequest::Withdraw),
            Phase::Done if self.failure.cause.is_none() && self.failure.declared.is_empty() => {
                Step::Done(Ok(()))
            }
            Phase::Done => Step::Done(Err(self.failure.clone())),
        }
    }

    /// Handles a passed [`Step::Check`]. The set becomes the directory of any `list`.
    pub fn handle_checked(&mut self, now: Moment, list: Option<SetList>) {
        self.membership.creates_list = list;
        self.failure.has_set = Some(false);
        self.join_until = now.plus_ms(self.patience_ms.into());
        self.phase = if self.goal == Goal::Declare { Phase::Declare } else { Phase::Join };
    }

    /// Handles the answers to [`Step::Ask`]. `wall_us` is this machine's wall clock at the moment `now`.
    pub fn handle_answers(&mut self, now: Moment, wall_us: u64, answers: Vec<Answer>) {
        let asked_at = answers.iter().map(|answer| answer.sent).min().unwrap_or(now);
        self.membership.handle_wall_clock(now, wall_us);
        for Answer { endpoint, request, sent, received, reply } in answers {
            self.errors[endpoint.index()] = reply.as_ref().err().map(|error| (received, error.clone()));
            match reply {
                Ok(reply) => self.membership.handle_join(sent, received, endpoint, request, reply),
                Err(_) => self.membership.forget(received, endpoint),
            }
        }
        match self.phase {
            Phase::Look if matches!(self.goal, Goal::Create { .. }) => {
                self.advance(self.check_answered(), Phase::Retract);
            }
            Phase::Retract if self.membership.has_heard_majority() => {
                self.advance(self.check_wanted(), Phase::Done);
            }
            Phase::Look | Phase::Retract => self.advance(self.check_before(asked_at), Phase::Check),
            Phase::Declare => {
                self.join_until = now.plus_ms(self.patience_ms.into());
                self.advance(self.check_answered(), Phase::Join);
            }
            Phase::Verify => self.advance(self.check_after(), Phase::Review),
            Phase::Review => {
                self.failure.has_set = Some(self.membership.voting_sets().next().is_some());
                // After a success too, because somebody with a shorter list may have been faster.
                let is_left =
                    |&endpoint: &EndpointId| self.goal == Goal::Declare && !self.has_place(endpoint);
                self.failure.declared = self.membership.quorum().ids().filter(is_left).collect();
                self.phase = if self.failure.declared.is_empty() { Phase::Done } else { Phase::Withdraw };
            }
            Phase::Withdraw => {
                self.failure.declared.retain(|endpoint| self.errors[endpoint.index()].is_some());
                self.phase = Phase::Done;
            }
            Phase::Check | Phase::Join | Phase::Done => {}
        }
    }

    /// Goes on with `next`, or cleans up after a failure.
    fn advance(&mut self, checked: Result<(), Cause>, next: Phase) {
        self.failure.cause = checked.err();
        self.phase = match (&self.failure.cause, self.failure.has_set) {
            (None, _) => next,
            (Some(_), Some(_)) => Phase::Review,
            (Some(_), None) => Phase::Done,
        };
    }

    /// The next step by a client's rules. `None` if all endpoints are members, or the time is up.
    fn join(&mut self, now: Moment) -> Option<Step> {
        // A server may have restarted since, and been declared again by a script.
        if matches!(self.goal, Goal::Create { .. }) && self.rounds < ROUNDS_MAX {
            let declared = self.replies().filter(|(_, reply)| reply.is_declared);
            let calls = Vec::from_iter(declared.map(|(endpoint, _)| (endpoint, JoinRequest::Withdraw)));
            if !calls.is_empty() {
                self.rounds += 1;
                return Some(Step::Ask(calls));
            }
        }
        let (mut calls, mut wait_until) = (Vec::new(), None::<Moment>);
        for endpoint in self.membership.quorum().ids() {
            let retry_at = self.errors[endpoint.index()].as_ref().map(|(at, _)| at.plus_ms(RETRY_MS));
            let until = match (retry_at.filter(|at| now < *at), self.membership.next_step(now, endpoint)) {
                (Some(until), _) | (_, NextStep::Blocked(until, _)) => until,
                (_, NextStep::Join(request)) => {
                    calls.push((endpoint, request));
                    continue;
                }
                (_, NextStep::Votes(_)) => continue,
            };
            wait_until = Some(wait_until.map_or(until, |earlier| earlier.min(until)));
        }
        self.rounds += 1;
        // On a slow link, the steps alone may outlast the patience.
        let is_stuck = calls.iter().all(|(_, request)| *request == JoinRequest::Look);
        if self.rounds > ROUNDS_MAX || is_stuck && now >= self.join_until && self.failed().next().is_some() {
            return None;
        }
        if calls.is_empty() {
            return wait_until.filter(|_| now < self.join_until).map(Step::Wait);
        }
        Some(Step::Ask(calls))
    }

    /// The endpoints whose last call has failed.
    fn failed(&self) -> impl Iterator<Item = (EndpointId, Trouble)> {
        let errors = self.membership.quorum().ids().zip(&self.errors);
        errors.filter_map(|(endpoint, error)| Some((endpoint, error.as_ref()?.1.trouble())))
    }

    fn replies(&self) -> impl Iterator<Item = (EndpointId, &JoinReply)> {
        self.membership
            .quorum()
            .ids()
            .filter_map(|endpoint| Some((endpoint, self.membership.reply(endpoint)?)))
    }

    fn check_answered(&self) -> Result<(), Cause> {
        self.failed().next().map_or(Ok(()), |(endpoint, trouble)| Err(Cause::Endpoint(endpoint, trouble)))
    }

    /// Checks the first replies, which were asked for at `asked_at`.
    fn check_before(&self, asked_at: Moment) -> Result<(), Cause> {
        self.check_answered()?;
        match self.goal {
            Goal::Create { .. } => self.check_wanted()?,
            Goal::Declare => self.check_unused()?,
            Goal::Join => {}
        }
        let endpoints = self.errors.len();
        if endpoints.is_multiple_of(2) && matches!(self.goal, Goal::Create { .. } | Goal::Declare) {
            return Err(Cause::Even(endpoints));
        }
        // By a client's rules: no replica, no wrong clock, no second address, and no empty majority.
        let lasts = |error: &MembershipError| {
            !error.is_passing() || matches!(error, MembershipError::MajorityEmpty { .. })
        };
        let unfit =
            self.replies().filter_map(|(endpoint, _)| match self.membership.next_step(asked_at, endpoint) {
                NextStep::Blocked(_, error) if lasts(&error) => {
                    Some((endpoint, self.membership.explain(&error).trouble()))
                }
                _ => None,
            });
        Some(Vec::from_iter(unfit))
            .filter(|unfit| !unfit.is_empty())
            .map_or(Ok(()), |unfit| Err(Cause::Unfit(unfit)))
    }

    /// Checks that any set, begun or started, has exactly these endpoints and the wanted options.
    fn check_wanted(&self) -> Result<(), Cause> {
        let (membership, Goal::Create { sets }) = (&self.membership, self.goal) else { return Ok(()) };
        self.check_answered()?;
        let unfinished = membership.unfinished_move().map(|set| membership.finishing(set));
        if let Some(trouble) = unfinished.or_else(|| membership.list_trouble()) {
            return Err(Cause::ListDiffers(trouble));
        }
        let is_spread = sets > 1;
        let ttl_ms =
            if is_spread { membership.ttl_ms_max.min(LISTED_TTL_MS_MAX) } else { membership.ttl_ms_max };
        for (endpoint, record) in self.replies().filter_map(|(id, reply)| Some((id, reply.record.as_ref()?)))
        {
            if record.members.len() != self.errors.len() || membership.unlisted(record).next().is_some() {
                return Err(Cause::OtherMembers(endpoint, record.clone()));
            }
            if (record.sets(), record.lease_ttl_ms(), record.failovers)
                != (sets, ttl_ms, membership.creates_for_failovers)
            {
                return Err(Cause::OtherOptions(record.clone()));
            }
            if let Some(error @ MembershipError::MayBeCopies { .. }) = membership.roster_error(endpoint) {
                return Err(Cause::Endpoint(endpoint, error.trouble()));
            }
        }
        Ok(())
    }

    /// Checks that no endpoint has a set, unless that `is_wanted`.
    fn check_records(&self, is_wanted: impl Fn(&SetRecord) -> bool) -> Result<(), Cause> {
        let mut records =
            self.replies().filter_map(|(endpoint, reply)| Some((endpoint, reply.record.as_ref()?)));
        let other = records.find(|(_, record)| !is_wanted(record));
        other.map_or(Ok(()), |(endpoint, record)| Err(Cause::NotNew(endpoint, record.clone())))
    }

    /// Checks that no endpoint has a set, and that no client has known one there.
    fn check_unused(&self) -> Result<(), Cause> {
        self.check_records(|_| false)?;
        self.replies()
            .find(|(_, reply)| reply.is_recalled)
            .map_or(Ok(()), |(endpoint, _)| Err(Cause::Recalled(endpoint)))
    }

    /// Checks that a majority has joined. The next client admits any endpoint that is late.
    fn check_joined(&self, now: Moment) -> Result<(), Cause> {
        let quorum = self.membership.quorum();
        let outside = quorum.ids().filter_map(|endpoint| {
            let trouble = match (&self.errors[endpoint.index()], self.membership.next(now, endpoint)) {
                (Some((_, error)), _) => error.trouble(),
                (_, Err(error)) => self.membership.explain(&error).trouble(),
                _ if self.membership.reply(endpoint).is_some_and(|reply| reply.voter.is_some()) => {
                    return None;
                }
                _ => MembershipError::Unknown.trouble(),
            };
            Some((endpoint, trouble))
        });
        let outside = Vec::from_iter(outside);
        let members = self.errors.len() - outside.len();
        if members >= quorum.majority() as usize { Ok(()) } else { Err(Cause::Unfit(outside)) }
    }

    fn check_after(&self) -> Result<(), Cause> {
        let Membership { creates_for_failovers, creates_list, .. } = &self.membership;
        match self.goal {
            // A client may have been faster, and made another kind of set.
            Goal::Create { .. } => self.check_wanted(),
            Goal::Declare => self.check_records(|record| {
                (record.failovers || !creates_for_failovers)
                    && record.list.as_deref() == creates_list.as_ref()
            }),
            Goal::Join => Ok(()),
        }
    }

    /// Whether the endpoint is a member of a set that has started.
    fn has_place(&self, endpoint: EndpointId) -> bool {
        let mut members = self.membership.voting_sets().flat_map(|set| &set.members);
        match self.membership.reply(endpoint) {
            Some(reply) => members.any(|member| member.id == reply.id),
            None => {
                members.any(|member| is_same(&member.address, &self.membership.addresses[endpoint.index()]))
            }
        }
    }
}
