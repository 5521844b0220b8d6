//! Asks every endpoint one question, for example whether the holder has the lock, and waits for a majority.

use super::quorum::{EndpointId, Quorum};
use super::tally::Tally;
use super::time::Moment;
use super::wire::operation::{Action, Reply, Request, Round, Vote};

/// What the endpoints are asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    /// Whether the owner holds the lock.
    IsHeld,
    /// Whether nobody holds the lock.
    IsFree,
    /// Whether the endpoint votes. It is sent as a question about a job that nobody can start, which writes nothing and
    /// fails in quarantine. [`IsFree`](Self::IsFree) would succeed there.
    IsVoting,
    /// Whether the scheduled job may start.
    MayStart {
        /// How long a start blocks the job.
        period_ms: u32,
    },
    /// Which endpoints may have lost data. No reply counts as a yes, so the outcome has every reply.
    Doubts {
        /// How far back a loss matters.
        window_ms: u32,
    },
    /// Whether the start of the scheduled job is recorded, which this question does.
    RecordStart {
        /// How long the job may not start again.
        period_ms: u32,
    },
}

/// The state machine of one question.
#[derive(Debug)]
pub struct Validation {
    tally: Tally,
    question: Question,
    round: Round,
    until: Moment,
    replies: Vec<Option<Reply>>,
    outcome: Option<bool>,
    is_timed_out: bool,
    request: Option<Request>,
}

impl Validation {
    /// Asks every endpoint. Replies that are missing after `reply_timeout_ms` count as unknown.
    #[must_use]
    pub fn new(quorum: Quorum, now: Moment, reply_timeout_ms: u32, question: Question) -> Self {
        let action = match question {
            Question::IsHeld | Question::IsFree => Action::Validate,
            Question::IsVoting => Action::LastStart { period_ms: 1 },
            Question::MayStart { period_ms } => Action::LastStart { period_ms },
            Question::Doubts { window_ms } => Action::LastStart { period_ms: window_ms },
            Question::RecordStart { period_ms } => Action::RecordStart { period_ms },
        };
        Self {
            tally: Tally::new(quorum),
            question,
            round: Round::default(),
            until: now.plus_ms(reply_timeout_ms.into()),
            replies: quorum.ids().map(|_| None).collect(),
            outcome: None,
            is_timed_out: false,
            request: Some(Request { endpoints: quorum.all(), round: Round::default(), action }),
        }
    }

    /// The same question in the next round, if it has failed and a change of the roster has cost it a reply. Each endpoint
    /// reports that change once. A start is not recorded again here: its caller knows whether that still helps.
    #[must_use]
    pub fn repeated(&self, now: Moment, reply_timeout_ms: u32) -> Option<Self> {
        let quorum = self.tally.quorum();
        let is_spoiled = self.outcome == Some(false) && self.replies.contains(&Some(Reply::Contradicted));
        let may_repeat =
            self.round.0 < quorum.all().len() && !matches!(self.question, Question::RecordStart { .. });
        (is_spoiled && may_repeat && !self.is_timed_out).then(|| {
            let (round, first) = (self.round.next(), Self::new(quorum, now, reply_timeout_ms, self.question));
            Self { round, request: first.request.map(|request| Request { round, ..request }), ..first }
        })
    }

    /// The round whose replies count.
    #[must_use]
    pub const fn round(&self) -> Round {
        self.round
    }

    /// Whether a majority said yes. `None` while the question is undecided.
    #[must_use]
    pub const fn outcome(&self) -> Option<bool> {
        self.outcome
    }

    /// Whether missing replies had their full timeout. If not, the other replies decided the question
    /// earlier.
    #[must_use]
    pub const fn is_timed_out(&self) -> bool {
        self.is_timed_out
    }

    /// Each endpoint's reply, in order.
    #[must_use]
    pub fn replies(&self) -> &[Option<Reply>] {
        &self.replies
    }

    /// The request to send now, if any.
    pub const fn poll_request(&mut self) -> Option<Request> {
        self.request.take()
    }

    /// When to call [`handle_timeout`](Self::handle_timeout).
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Moment> {
        if self.outcome.is_none() { Some(self.until) } else { None }
    }

    /// Handles a reply from an endpoint.
    pub fn handle_reply(&mut self, endpoint: EndpointId, reply: Reply) {
        let vote = match self.question {
            Question::IsFree if reply == Reply::Missing => Vote::Yes,
            Question::Doubts { .. } => Vote::No,
            _ => reply.vote(),
        };
        // One endpoint may remember a start that the others have forgotten. Each may tell when its quarantine ends.
        let waits_for_all =
            matches!(self.question, Question::MayStart { .. } | Question::Doubts { .. } | Question::IsVoting);
        if self.outcome.is_none() && self.tally.cast(endpoint, vote) {
            self.replies[endpoint.index()] = Some(reply);
            if self.tally.has_majority() {
                self.outcome = Some(true);
            } else if self.tally.has_failed() && (!waits_for_all || self.replies.iter().all(Option::is_some))
            {
                self.outcome = Some(false);
            }
        }
    }

    /// Waits for replies until this moment at least.
    pub fn extend(&mut self, until: Moment) {
        self.until = self.until.max(until);
    }

    /// Whether a majority has shown a job's start. The other replies then hardly ever change what its caller does.
    #[must_use]
    pub fn has_found_start(&self) -> bool {
        let starts = self.replies.iter().filter(|reply| matches!(reply, Some(Reply::Held { .. })));
        matches!(self.question, Question::MayStart { .. })
            && starts.count() >= self.tally.quorum().majority() as usize
    }

    /// Waits for replies until this moment at most.
    pub fn shorten(&mut self, until: Moment) {
        self.until = self.until.min(until);
    }

    /// Handles the timeout.
    pub fn handle_timeout(&mut self, now: Moment) {
        if self.outcome.is_none() && self.until <= now {
            self.outcome = Some(false);
            self.is_timed_out = true;
        }
    }
}
