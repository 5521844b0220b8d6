//! The parameters of the protocol, in ticks, and its mutations.

use crate::state::{CLIENTS, Op};

/// A deliberately broken rule. Each one must be found; otherwise, the model proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is told by `text`")]
pub enum ModelMutation {
    MajorityOfOne,
    NoQuarantine,
    QuarantineShorterThanTtl,
    QuarantineShorterThanGrace,
    VotesInQuarantine,
    ExtendShortens,
    OwnerPerAcquisition,
    VotesAfterDeadline,
    AnswersOfOlderRounds,
    DeadlineFromReply,
    NoDrift,
    GraceIgnored,
    ExtendDropsGrace,
    ReleaseUnowned,
    TokenNotAdvanced,
    AdvanceUnowned,
    AdvanceByOwnerAlone,
    StripeAtHandOut,
    QuarantineShorterThanClocks,
    ProposalUnclamped,
    RecordAlone,
    WitnessKept,
    NewDespiteRecord,
    DeclaredInData,
    NonceKept,
    QuarantineNotHandedOver,
    QuarantineWithoutEnd,
    HandOverFromNotification,
    HandOverForNewest,
    RefreshKeepsExpiry,
    HandOverInQuarantine,
    TwoGiven,
    UndoGives,
    WaiterWithoutEnd,
    GivenInFull,
    ClaimOverwrites,
    ClaimWithoutEnd,
    NoMembership,
    FirstSetByMajority,
    AcceptInAnyOrder,
    VotesByAddress,
    OwnerAfterFork,
    TwoServersAtOneAddress,
    ReturnByOneMember,
    ReturnedAsNew,
    LateRequest,
    QuarantineOfEachMember,
    QuarantineFromMove,
    QuarantineOfNewTtl,
    RestartShortens,
    ReturnShortens,
    ClientsFinishMoves,
    UnstartedSetAlone,
    MajorityOfOneSet,
    OneSetPerMove,
    MajorityMoves,
    NoSecondLook,
    MoveNotSaved,
    ProcessesUnknown,
    OneWitness,
    SucceedsAtOnce,
    NobodyToldOfSuccessor,
    RoundOfTwoProcesses,
    OldRepliesOfOthers,
    EvictionsUncounted,
    VotesUncopied,
    HistoryIgnored,
    PromotionUnnoticed,
    MajorityConfirms,
    ConfirmedVotesAtOnce,
    UnconfirmedVotes,
    EpochsUnordered,
    GivenUpReturns,
    NewEntryConfirmed,
    OneRosterDecides,
    LocksUnnamed,
    QuarantineUnnamed,
    UnconfirmedNamesTime,
    OneTimeSuffices,
    TimeNamedEarly,
    AnyProcessFounds,
    MajoritySplit,
    MinorityRestores,
    EmptyMajorityMoved,
    RepointedInTurn,
    ReturnIgnoresQuarantines,
    ReturnWithoutTimeShortens,
    MinorityNamesTime,
    ForgetNotSaved,
    SuccessorTrustsRecord,
    NamedTimeCapped,
    UnconfirmedRecordTrusted,
    PromotedTrustsRecord,
    PendingRecordTrusted,
    MoveTrustsMinority,
    FollowsAnyMajority,
    FollowsOnlyConfirmed,
    FollowsOnlyMoves,
    NoPermit,
    PermitFromReply,
    RenewsWithoutPermit,
    PermitByOneVote,
    PermitInQuarantine,
    PermitForAnyList,
    ListedTtlLong,
    DirectoryTtlShort,
    DirectoryGrants,
    DirectoryDeclaredNew,
}

impl ModelMutation {
    /// Describes the mutation.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::MajorityOfOne => "one of three is a majority",
            Self::NoQuarantine => "no quarantine after a data loss",
            Self::QuarantineShorterThanTtl => "quarantine shorter than the TTL",
            Self::QuarantineShorterThanGrace => "quarantine shorter than a grace lock",
            Self::VotesInQuarantine => "votes count in quarantine",
            Self::ExtendShortens => "extend shortens the lock",
            Self::OwnerPerAcquisition => "one owner id for all attempts",
            Self::VotesAfterDeadline => "votes count after the old deadline",
            Self::AnswersOfOlderRounds => "a reply to an older round counts for the latest",
            Self::DeadlineFromReply => "the deadline counts from the reply",
            Self::NoDrift => "no margin for clock drift",
            Self::GraceIgnored => "acquire ignores grace locks",
            Self::ExtendDropsGrace => "extend deletes the owner's grace lock",
            Self::ReleaseUnowned => "release deletes any owner's lock",
            Self::TokenNotAdvanced => "smaller tokens are not advanced",
            Self::AdvanceUnowned => "advance token ignores the lock's owner",
            Self::AdvanceByOwnerAlone => "advance token ignores the lock's token",
            Self::StripeAtHandOut => "acquire does not store its token in the counter",
            Self::QuarantineShorterThanClocks => "quarantine shorter than the clock skew",
            Self::ProposalUnclamped => "endpoints accept any proposed token",
            Self::RecordAlone => "the record in the data is proof enough",
            Self::WitnessKept => "the witness is kept after a data loss",
            Self::NewDespiteRecord => "an endpoint with a record may be declared new",
            Self::DeclaredInData => "the data says that the endpoint is new",
            Self::NonceKept => "an upgrade keeps the old library's witness",
            Self::QuarantineNotHandedOver => "an upgrade ends a quarantine",
            Self::QuarantineWithoutEnd => "quarantine never ends",
            Self::HandOverFromNotification => "a hand-over counts from its notification",
            Self::HandOverForNewest => "a hand-over counts for the latest request",
            Self::RefreshKeepsExpiry => "asking again does not extend the lock",
            Self::HandOverInQuarantine => "the lock is handed over in quarantine",
            Self::TwoGiven => "the second waiter is notified as well",
            Self::UndoGives => "a release without a lock hands one over",
            Self::WaiterWithoutEnd => "waiters never expire",
            Self::GivenInFull => "a lock handed over counts for a full TTL",
            Self::ClaimOverwrites => "a restore replaces another owner's lock",
            Self::ClaimWithoutEnd => "claims never expire",
            Self::NoMembership => "clients count any endpoint in their list",
            Self::FirstSetByMajority => "a majority starts a first set",
            Self::AcceptInAnyOrder => "members accept a first set in any order",
            Self::VotesByAddress => "an endpoint with two addresses votes twice",
            Self::OwnerAfterFork => "two processes share an owner id",
            Self::TwoServersAtOneAddress => "one address leads to two servers",
            Self::ReturnByOneMember => "one member is enough to return an endpoint",
            Self::ReturnedAsNew => "a returned endpoint counts as new",
            Self::LateRequest => "requests do not contain the witness",
            Self::QuarantineOfEachMember => "a first set ignores a member's quarantine",
            Self::QuarantineFromMove => "quarantine counts from each endpoint's move",
            Self::QuarantineOfNewTtl => "quarantine lasts for the new set's TTL only",
            Self::RestartShortens => "a restart shortens a quarantine",
            Self::ReturnShortens => "a return after a move waits for the new TTL only",
            Self::ClientsFinishMoves => "clients finish an operator's move",
            Self::UnstartedSetAlone => "a move ignores what an unstarted set replaced",
            Self::MajorityOfOneSet => "a move ends only one of the old sets",
            Self::OneSetPerMove => "a move takes endpoints from one set only",
            Self::MajorityMoves => "a majority of the old set is enough for a move",
            Self::NoSecondLook => "a move counts endpoints that have left again",
            Self::MoveNotSaved => "a move is not saved to disk",
            Self::ProcessesUnknown => "two servers with one member's data both vote",
            Self::OneWitness => "one member decides which process counts",
            Self::SucceedsAtOnce => "a new process replaces the old one at once",
            Self::NobodyToldOfSuccessor => "clients do not learn of a new process",
            Self::OldRepliesOfOthers => "clients trust older replies of other members",
            Self::EvictionsUncounted => "a vote that predates the copies is evicted unnoticed",
            Self::VotesUncopied => "a cache keeps no copy of a vote",
            Self::HistoryIgnored => "a missing record is forgiven whatever the replication id says",
            Self::PromotionUnnoticed => "a promoted server keeps its memory",
            Self::MajorityConfirms => "a majority confirms a roster",
            Self::ConfirmedVotesAtOnce => "a confirmed process votes at once",
            Self::UnconfirmedVotes => "a process votes before it is confirmed",
            Self::EpochsUnordered => "a process accepts an earlier roster",
            Self::GivenUpReturns => "an entry that was given up returns",
            Self::NewEntryConfirmed => "a new entry needs no confirmation",
            Self::OneRosterDecides => "one of two voters' rosters decides",
            Self::LocksUnnamed => "a member's time leaves out its locks",
            Self::QuarantineUnnamed => "a member's time leaves out its quarantine",
            Self::UnconfirmedNamesTime => "an unconfirmed process names a time",
            Self::OneTimeSuffices => "one member's time shortens the wait",
            Self::TimeNamedEarly => "a member names its time before it accepts",
            Self::AnyProcessFounds => "no first roster needs a quarantine",
            Self::MinorityRestores => "a minority restores empty servers",
            Self::EmptyMajorityMoved => "a move trusts an empty majority",
            Self::RepointedInTurn => "two addresses change one after the other",
            Self::MajoritySplit => "two members have two primaries each",
            Self::ReturnIgnoresQuarantines => "a return to a first set waits for its TTL only",
            Self::ReturnWithoutTimeShortens => "a return without a time ends the long wait",
            Self::MinorityNamesTime => "a minority shortens the wait of a return",
            Self::ForgetNotSaved => "a forgotten set stays on disk",
            Self::SuccessorTrustsRecord => "a new primary waits for its record's TTL",
            Self::NamedTimeCapped => "its record's TTL caps a new primary's wait",
            Self::UnconfirmedRecordTrusted => "an unconfirmed process leaves after its TTL",
            Self::PromotedTrustsRecord => "a promoted replica trusts an ordinary record",
            Self::PendingRecordTrusted => "an interrupted move leaves the new TTL only",
            Self::MoveTrustsMinority => "a move without a majority waits less",
            Self::FollowsAnyMajority => "a process follows any majority",
            Self::FollowsOnlyConfirmed => "a process follows only a confirmed majority",
            Self::FollowsOnlyMoves => "a process follows only a moved set",
            Self::NoPermit => "a list needs no permit",
            Self::PermitFromReply => "a permit counts from the reply",
            Self::RenewsWithoutPermit => "renewals need no permit",
            Self::PermitByOneVote => "one vote gives a permit",
            Self::PermitInQuarantine => "members in quarantine give a permit",
            Self::PermitForAnyList => "a permit holds for an earlier list too",
            Self::ListedTtlLong => "listed sets grant the longest TTL",
            Self::DirectoryTtlShort => "a directory has the TTL of its sets",
            Self::DirectoryGrants => "a directory grants leases",
            Self::DirectoryDeclaredNew => "an emptied directory is declared new",
            Self::RoundOfTwoProcesses => "a round mixes votes for two processes",
        }
    }
}

/// The parameters of a configuration: protocol constants, bounds and faults.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// The mutation, if any.
    pub mutation: Option<ModelMutation>,
    /// The number of clients.
    pub clients: u8,
    /// Attempts per client. Each has its own owner id.
    pub attempts: [u8; CLIENTS],
    /// How many times each client's attempts may ask: 0 without a wait queue, 1 or 2 with one.
    pub asks: [u8; CLIENTS],
    /// Renewal rounds for each client's lease.
    pub renewals: [u8; CLIENTS],
    /// The most concurrent rounds of a holder.
    pub rounds: u8,
    /// The TTLs that an attempt or a renewal may request.
    pub ttls: &'static [u8],
    /// The margin for clock drift that is subtracted from a TTL.
    pub drift: u8,
    /// How long a grace lock lasts. Zero if there are none.
    pub grace_ttl: u8,
    /// An earlier holder's pending requests. If there are any, its lock initially exists on all endpoints.
    pub predecessor: &'static [Op],
    /// How much shorter than its TTL a lock is that was handed over.
    pub given_less: u8,
    /// How long a waiter stays in the queue.
    pub waiter_ttl: u8,
    /// Whether a restore that finds another owner's lock leaves a claim, as from function library 7 on.
    pub claims: bool,
    /// Whether the wait queue survives a loss of data.
    pub queue_kept: bool,
    /// The length of a quarantine.
    pub quarantine: u8,
    /// Whether a holder also sets its lock on endpoints that did not vote for it.
    pub grow: bool,
    /// Whether holders release their leases. If not, they hold them until they expire.
    pub release: bool,
    /// Whether holders may be paused, and keep acting when they resume.
    pub pauses: bool,
    /// The number of data losses.
    pub losses: u8,
    /// The number of quarantines without a loss of data.
    pub distrusts: u8,
    /// The total number of ticks by which one clock may fall behind the others.
    pub lags: u8,
    /// The number of requests that run twice.
    pub duplicates: u8,
    /// How tokens are drawn.
    pub tokens: Tokens,
}

/// How tokens are drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tokens {
    /// Without tokens: the configuration checks only exclusion.
    Off,
    /// Proposals and initial token counters have any value from 0 to this.
    Any(u8),
    /// Like `Any`, but without reliable clocks: locks expire at any time, and leases never. The configuration
    /// checks only tokens.
    NoClocks(u8),
    /// Endpoints limit proposals to their own clocks, which are off by up to `skew` ticks. The run lasts
    /// `end` ticks.
    Clocks {
        /// How far an endpoint's clock may be from true time.
        skew: u8,
        /// How far a proposal may be from an endpoint's clock.
        slack: u8,
        /// The number of ticks.
        end: u8,
    },
}

impl Rules {
    /// Two clients that each acquire once and release. Other configurations list their differences.
    pub const PLAIN: Self = Self {
        mutation: None,
        clients: 2,
        attempts: [1; CLIENTS],
        asks: [0; CLIENTS],
        renewals: [0; CLIENTS],
        rounds: 1,
        ttls: &[3],
        drift: 0,
        grace_ttl: 0,
        predecessor: &[],
        given_less: 0,
        waiter_ttl: 1,
        claims: false,
        queue_kept: false,
        quarantine: 3,
        grow: false,
        release: true,
        pauses: false,
        losses: 0,
        distrusts: 0,
        lags: 0,
        duplicates: 0,
        tokens: Tokens::Off,
    };

    /// Whether this mutation is active.
    #[must_use]
    pub fn broken(&self, mutation: ModelMutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Whether the client uses the wait queue.
    #[must_use]
    pub fn waits(&self, client: usize) -> bool {
        self.asks[client] > 0
    }

    /// How many endpoints are a majority.
    #[must_use]
    pub fn majority(&self) -> usize {
        if self.broken(ModelMutation::MajorityOfOne) { 1 } else { 2 }
    }

    /// The length of a quarantine.
    #[must_use]
    pub fn quarantine(&self) -> u8 {
        let longest = self.ttls.iter().copied().max().unwrap_or(0);
        match self.mutation {
            Some(ModelMutation::NoQuarantine) => 0,
            Some(ModelMutation::QuarantineShorterThanTtl) => longest - 1,
            Some(ModelMutation::QuarantineShorterThanGrace) => self.grace_ttl - 1,
            Some(ModelMutation::QuarantineShorterThanClocks) => 1,
            _ => self.quarantine,
        }
    }

    /// How long a round with this TTL keeps the lease valid.
    #[must_use]
    pub fn validity(&self, ttl: u8) -> u8 {
        if self.broken(ModelMutation::NoDrift) { ttl } else { ttl.saturating_sub(self.drift) }
    }

    /// The largest proposal and initial token counter.
    #[must_use]
    pub fn proposals(&self) -> u8 {
        match self.tokens {
            Tokens::Off | Tokens::Clocks { .. } => 0,
            Tokens::Any(most) | Tokens::NoClocks(most) => most,
        }
    }

    /// Whether time passes in ticks.
    #[must_use]
    pub fn timed(&self) -> bool {
        !matches!(self.tokens, Tokens::NoClocks(_))
    }
}
