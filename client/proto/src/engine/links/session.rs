//! What a client knows about one endpoint: whether it may be asked, and with which voter text.
//!
//! [`Membership`] decides who votes. A session makes the calls that this requires, over one connection.

use std::sync::Arc;

use crate::clocks::ClockAlarm;
use crate::clocks::{ClockWatch, Pace};
use crate::engine::messages::SessionState;
use crate::membership::join::{JoinReply, JoinRequest};
use crate::membership::{Membership, MembershipError, NextStep};
use crate::quorum::EndpointId;
use crate::time::Moment;
use crate::trouble::{Kind, Trouble};
use crate::wire::call::{CallError, Connection};
use crate::wire::operation::Reply;

/// The pause after a failed attempt to join.
const JOIN_RETRY_MS: u64 = 250;

/// What may be sent to an endpoint now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    /// Only this call.
    Join(JoinRequest),
    /// Batches, with the session's voter text.
    Run,
    /// Nothing yet: the client is connecting, a call is pending, or clocks are being compared.
    Wait,
    /// Nothing until the client knows more, which asking this endpoint again would not tell.
    Undecided,
    /// Nothing for a while. This is the reply to every queued request.
    Refuse(Reply),
}

/// The session with one endpoint. It restarts with each connection, because a new connection may lead to a
/// different server.
#[derive(Debug)]
pub(super) struct Session {
    endpoint: EndpointId,
    connection: Connection,
    /// The number of the current connection.
    epoch: Option<u64>,
    /// The last decision by [`Membership`].
    next_step: NextStep,
    /// The pending request to join.
    joining: Option<JoinRequest>,
    /// Whether the endpoint's clock was found to be wrong, and the endpoint has not been told yet.
    is_distrusted: bool,
    /// How long to wait for a verdict while this endpoint's clock seems off.
    doubt_until: Option<Moment>,
    /// Why the last batch got no reply, if it got none.
    unanswered: Option<Trouble>,
    /// Why the last request to join failed, and when to retry.
    failure: Option<(SessionState, Moment)>,
    watch: ClockWatch,
}

impl Session {
    pub(super) fn new(endpoint: EndpointId) -> Self {
        Self {
            endpoint,
            connection: Connection::Connecting,
            epoch: None,
            next_step: NextStep::Join(JoinRequest::Look),
            joining: None,
            is_distrusted: false,
            doubt_until: None,
            unanswered: None,
            failure: None,
            watch: ClockWatch::default(),
        }
    }

    /// The number of the current connection.
    pub(super) const fn epoch(&self) -> Option<u64> {
        self.epoch
    }

    /// The endpoint's voter text, if it votes.
    pub(super) const fn voter(&self) -> Option<&Arc<str>> {
        match &self.next_step {
            NextStep::Votes(voter) => Some(voter),
            _ => None,
        }
    }

    /// Whether a batch could be sent at once.
    pub(super) const fn is_open(&self) -> bool {
        self.is_up() && self.joining.is_none() && self.is_trusted() && self.voter().is_some()
    }

    /// Whether nothing speaks against the endpoint's clock.
    pub(super) const fn is_trusted(&self) -> bool {
        self.doubt_until.is_none() && !self.is_distrusted
    }

    /// Whether a connection is open.
    pub(super) const fn is_up(&self) -> bool {
        matches!(self.connection, Connection::Up { .. })
    }

    /// Whether the endpoint cannot be reached.
    pub(super) const fn is_down(&self) -> bool {
        matches!(self.connection, Connection::Down(_))
    }

    /// Whether the last dial has failed, or the client knows why the endpoint is not admitted over its connection.
    pub(super) fn has_failed(&self) -> bool {
        let is_blocked =
            matches!(&self.next_step, NextStep::Blocked(_, error) if *error != MembershipError::Unknown);
        self.is_down() || self.is_up() && (self.failure.is_some() || is_blocked)
    }

    /// Whether the endpoint cannot be reached, or did not answer the last batch.
    pub(super) const fn is_silent(&self) -> bool {
        self.is_down() || self.unanswered.is_some()
    }

    /// Whether a call is under way that the endpoint must answer before it votes.
    pub(super) const fn is_joining(&self) -> bool {
        self.joining.is_some()
    }

    /// The endpoint's state, to show to people.
    pub(super) fn state(&self, membership: &Membership) -> SessionState {
        let unreachable = |trouble: &Trouble| {
            SessionState::Unreachable(membership.explain_silence(self.endpoint, trouble.clone()))
        };
        // A server that closed the connection is probably fine. One that was silent is not, even while the client
        // makes a new connection.
        let counts = |trouble: &&Trouble| {
            self.is_up() || !self.is_down() && matches!(trouble.kind, Kind::Unanswered | Kind::Slow)
        };
        if let Some(trouble) = self.unanswered.as_ref().filter(|_| self.failure.is_none()).filter(counts) {
            return unreachable(trouble);
        }
        match (&self.failure, &self.connection, &self.next_step) {
            // The failure was on the last connection, so the reason why there is none is newer.
            (None | Some((SessionState::Unreachable(_), _)), Connection::Down(trouble), _) => {
                unreachable(trouble)
            }
            (Some((state, _)), ..) => state.clone(),
            (None, _, NextStep::Blocked(_, MembershipError::Unknown)) => SessionState::Connecting,
            (None, _, NextStep::Blocked(_, error)) => SessionState::Blocked(membership.explain(error)),
            // It is only being asked again.
            (None, _, NextStep::Join(_)) if membership.is_stranger(self.endpoint) => SessionState::Connecting,
            // A roster that names its process is on its way.
            _ if membership.roster_error(self.endpoint).is_some() => SessionState::Connecting,
            // So is the reason for its quarantine.
            _ if membership.is_reason_wanted(self.endpoint) => SessionState::Connecting,
            _ => match membership.reply(self.endpoint) {
                Some(reply) if reply.voter.is_some() => SessionState::Member {
                    quarantined_until: membership.quarantined_until(self.endpoint),
                    reason: membership.quarantine_reason(self.endpoint).map(Into::into),
                },
                _ => SessionState::Connecting,
            },
        }
    }

    /// Why requests get no reply. The error that closed the connection says more than a later timeout.
    pub(super) fn silence(&self) -> Arc<str> {
        match (&self.connection, &self.unanswered) {
            (Connection::Down(trouble), _) | (_, Some(trouble)) => Arc::clone(&trouble.problem),
            _ => "no answer in time".into(),
        }
    }

    /// What may be sent now.
    pub(super) fn next(&mut self, now: Moment, membership: &Membership) -> Readiness {
        match &self.connection {
            // Let requests wait: this endpoint's vote may decide.
            Connection::Connecting => return Readiness::Wait,
            Connection::Down(trouble) => {
                return Readiness::Refuse(Reply::NotSent(Arc::clone(&trouble.problem)));
            }
            Connection::Up { .. } => {}
        }
        if self.joining.is_some() || self.doubt_until.is_some() {
            return Readiness::Wait;
        }
        if let Some((state, _)) = self.failure.as_ref().filter(|(_, until)| now < *until) {
            return Readiness::Refuse(Reply::NotSent(state.to_string().into()));
        }
        if !matches!(self.next_step, NextStep::Votes(_)) {
            self.follow(now, membership);
        }
        match &self.next_step {
            NextStep::Join(request) => Readiness::Join(request.clone()),
            NextStep::Blocked(_, MembershipError::Unknown) => Readiness::Undecided,
            NextStep::Blocked(_, error) => {
                Readiness::Refuse(Reply::NotSent(error.trouble().worded(membership.reader()).into()))
            }
            NextStep::Votes(_) => match membership.set().filter(|_| self.is_distrusted) {
                Some(record) => Readiness::Join(JoinRequest::Distrust { set: record.set }),
                None => Readiness::Run,
            },
        }
    }

    /// When the session changes without any input.
    pub(super) fn poll_timeout(&self) -> Option<Moment> {
        if self.doubt_until.is_some() {
            return self.doubt_until;
        }
        if self.joining.is_some() || !self.is_up() {
            return None;
        }
        match (&self.failure, &self.next_step) {
            (Some((_, until)), _) | (None, NextStep::Blocked(until, _)) => Some(*until),
            (None, NextStep::Votes(_)) => None,
            (None, NextStep::Join(_)) => Some(Moment::default()),
        }
    }

    /// Updates the decision about who votes.
    pub(super) fn follow(&mut self, now: Moment, membership: &Membership) {
        self.next_step = membership.next_step(now, self.endpoint);
    }

    /// Records a request to join that is sent.
    pub(super) fn handle_joining(&mut self, request: JoinRequest) {
        self.joining = Some(request);
    }

    /// Handles a change of the connection. Returns whether it is a new one; calls over the old one do not
    /// count for this session.
    pub(super) fn handle_connection(
        &mut self,
        now: Moment,
        connection: Connection,
        membership: &mut Membership,
    ) -> bool {
        let is_new = matches!(&connection, Connection::Up { epoch } if self.epoch != Some(*epoch));
        if let Connection::Up { epoch } = connection
            && is_new
        {
            self.epoch = Some(epoch);
            membership.handle_dial(now, self.endpoint);
            self.watch.reset();
            self.joining = None;
            self.doubt_until = None;
            self.failure = None;
            self.unanswered = None;
        }
        if matches!(connection, Connection::Down(_)) {
            membership.handle_down(now, self.endpoint);
        }
        self.connection = connection;
        is_new
    }

    /// Handles the result of the pending request to join.
    pub(super) fn handle_join(
        &mut self,
        sent: Moment,
        now: Moment,
        answer: Result<JoinReply, CallError>,
        membership: &mut Membership,
    ) {
        let Some(request) = self.joining.take() else { return };
        match answer {
            Ok(reply) => {
                self.is_distrusted &= !matches!(request, JoinRequest::Distrust { .. });
                self.failure = None;
                membership.handle_join(sent, now, self.endpoint, request, reply);
            }
            Err(error) => {
                // This includes a failure to record that the endpoint's clock is off: without that record,
                // none of its votes may count.
                membership.forget(now, self.endpoint);
                self.failure = Some((self.failed(&error), now.plus_ms(JOIN_RETRY_MS)));
            }
        }
    }

    /// Handles the endpoint's time from a batch that was sent and answered at these moments; `None` if the
    /// batch did not bring it. Returns whether the batch's votes count. They do not if the clock is off.
    pub(super) fn handle_time(
        &mut self,
        sent: Moment,
        now: Moment,
        server_time_us: Option<u64>,
        request_timeout_ms: u32,
        alarm: &mut ClockAlarm,
    ) -> bool {
        self.unanswered = None;
        let Some(server_time_us) = server_time_us else { return self.doubt_until.is_none() };
        let is_off = self.watch.handle_sample(sent, now, server_time_us) != Pace::Steady;
        alarm.handle_reading(now, self.endpoint, is_off);
        if is_off && self.doubt_until.is_none() {
            self.doubt_until = Some(now.plus_ms(request_timeout_ms.into()));
        }
        self.doubt_until.is_none()
    }

    /// Handles a batch that did not run, because the endpoint's voter text had changed. The endpoint must be
    /// admitted again.
    pub(super) fn handle_change(&mut self, now: Moment, membership: &mut Membership) {
        membership.forget(now, self.endpoint);
        self.follow(now, membership);
    }

    /// Handles a batch without a reply. Returns the reply for each of its requests. An endpoint that can no
    /// longer vote must be admitted again. So must one with an unknown error, which shows when that is over.
    pub(super) fn handle_failure(
        &mut self,
        now: Moment,
        error: &CallError,
        membership: &mut Membership,
    ) -> Reply {
        if matches!(self.failed(error), SessionState::Refused(_)) || error.trouble().kind == Kind::Unexpected
        {
            self.unanswered = None;
            self.handle_change(now, membership);
        } else {
            self.unanswered = Some(error.trouble());
        }
        if error.is_silence() { Reply::Unknown(self.silence()) } else { error.reply(membership.reader()) }
    }

    /// Decides whose clock is off, if this endpoint's seems to be. If too few other endpoints answer, nobody
    /// is blamed, and only the votes that came with that clock are dropped.
    pub(super) fn poll_verdict(&mut self, now: Moment, own_is_off: Option<bool>) -> Option<Verdict> {
        let until = self.doubt_until?;
        if own_is_off.is_none() && now < until {
            return None;
        }
        self.doubt_until = None;
        self.is_distrusted |= own_is_off == Some(false);
        own_is_off.map(|own| if own { Verdict::Own } else { Verdict::Endpoint })
    }

    /// The state of an endpoint after a failed call.
    fn failed(&self, error: &CallError) -> SessionState {
        match (error, &self.connection) {
            (CallError::Forbidden(trouble) | CallError::Unfit(trouble), _) => {
                SessionState::Refused(trouble.clone())
            }
            (CallError::NoLibrary | CallError::Unknown(_), Connection::Down(trouble)) => {
                SessionState::Unreachable(trouble.clone())
            }
            _ => SessionState::Unreachable(error.trouble()),
        }
    }
}

/// Whose clock is off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Endpoint,
    Own,
}
