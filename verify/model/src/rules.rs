//! The parameters of the protocol, in ticks, and its mutations.

use strum::{EnumMessage, VariantArray};

use crate::state::{CLIENTS, Op};

/// A deliberately broken rule. Each one must be found; otherwise, the model proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumMessage, VariantArray)]
pub enum ModelMutation {
    /// one of three is a majority
    MajorityOfOne,
    /// no quarantine after a data loss
    NoQuarantine,
    /// quarantine shorter than the TTL
    QuarantineShorterThanTtl,
    /// quarantine shorter than a grace lock
    QuarantineShorterThanGrace,
    /// votes count in quarantine
    VotesInQuarantine,
    /// extend shortens the lock
    ExtendShortens,
    /// one owner id for all attempts
    OwnerPerAcquisition,
    /// votes count after the old deadline
    VotesAfterDeadline,
    /// a reply to an older round counts for the latest
    AnswersOfOlderRounds,
    /// the deadline counts from the reply
    DeadlineFromReply,
    /// no margin for clock drift
    NoDrift,
    /// acquire ignores grace locks
    GraceIgnored,
    /// extend deletes the owner's grace lock
    ExtendDropsGrace,
    /// release deletes any owner's lock
    ReleaseUnowned,
    /// smaller tokens are not advanced
    TokenNotAdvanced,
    /// advance token ignores the lock's owner
    AdvanceUnowned,
    /// advance token ignores the lock's token
    AdvanceByOwnerAlone,
    /// acquire does not store its token in the counter
    StripeAtHandOut,
    /// quarantine shorter than the clock skew
    QuarantineShorterThanClocks,
    /// endpoints accept any proposed token
    ProposalUnclamped,
    /// the record in the data is proof enough
    RecordAlone,
    /// the witness is kept after a data loss
    WitnessKept,
    /// an endpoint with a record may be declared new
    NewDespiteRecord,
    /// the data says that the endpoint is new
    DeclaredInData,
    /// an upgrade keeps the old library's witness
    NonceKept,
    /// an upgrade ends a quarantine
    QuarantineNotHandedOver,
    /// quarantine never ends
    QuarantineWithoutEnd,
    /// a hand-over counts from its notification
    HandOverFromNotification,
    /// a hand-over counts for the latest request
    HandOverForNewest,
    /// asking again does not extend the lock
    RefreshKeepsExpiry,
    /// the lock is handed over in quarantine
    HandOverInQuarantine,
    /// the second waiter is notified as well
    TwoGiven,
    /// a release without a lock hands one over
    UndoGives,
    /// waiters never expire
    WaiterWithoutEnd,
    /// a lock handed over counts for a full TTL
    GivenInFull,
    /// a restore replaces another owner's lock
    ClaimOverwrites,
    /// claims never expire
    ClaimWithoutEnd,
    /// clients count any endpoint in their list
    NoMembership,
    /// a majority starts a first set
    FirstSetByMajority,
    /// members accept a first set in any order
    AcceptInAnyOrder,
    /// an endpoint with two addresses votes twice
    VotesByAddress,
    /// two processes share an owner id
    OwnerAfterFork,
    /// one address leads to two servers
    TwoServersAtOneAddress,
    /// one member is enough to return an endpoint
    ReturnByOneMember,
    /// a returned endpoint counts as new
    ReturnedAsNew,
    /// requests do not contain the witness
    LateRequest,
    /// a first set ignores a member's quarantine
    QuarantineOfEachMember,
    /// quarantine counts from each endpoint's move
    QuarantineFromMove,
    /// quarantine lasts for the new set's TTL only
    QuarantineOfNewTtl,
    /// a restart shortens a quarantine
    RestartShortens,
    /// a return after a move waits for the new TTL only
    ReturnShortens,
    /// clients finish an operator's move
    ClientsFinishMoves,
    /// a move ignores what an unstarted set replaced
    UnstartedSetAlone,
    /// a move ends only one of the old sets
    MajorityOfOneSet,
    /// a move takes endpoints from one set only
    OneSetPerMove,
    /// a majority of the old set is enough for a move
    MajorityMoves,
    /// a move counts endpoints that have left again
    NoSecondLook,
    /// a move is not saved to disk
    MoveNotSaved,
    /// any two members' votes count together
    AnyVotesPair,
    /// a sealed lock's token is raised
    SealedLockRaised,
    /// a waiter gets its sealed lock again
    SealedLockAcquired,
    /// a copy is not sealed
    CopyUnsealed,
    /// a hand-over counts for an earlier roster
    HandOverOfOldRoster,
    /// pages of another roster count
    PagesOfAnyRoster,
    /// a process copies from all others but one
    OneSourceLeftOut,
    /// an unconfirmed process serves pages
    UnconfirmedServesPages,
    /// pages count after the entries have changed
    CursorsKept,
    /// a set of one catches up
    OnlyServerCatchesUp,
    /// only one owner's lock is copied
    OneOwnerCopied,
    /// a third owner's copy displaces the second
    ThirdOwnerDisplaces,
    /// a renewal ignores another owner's copy
    RenewalIgnoresCopy,
    /// a hand-over ignores another owner's copy
    HandOverIgnoresCopy,
    /// a page brings a released lock back
    NoTombstone,
    /// copies are not passed on
    CopiesNotPassedOn,
    /// a wait for lost memory is not passed on
    MemoryWaitNotPassedOn,
    /// a firm wait is not passed on
    FirmWaitNotPassedOn,
    /// the largest token is not passed on
    TokensNotPassedOn,
    /// a job's start is not passed on
    StartNotPassedOn,
    /// a doubt about jobs is not passed on
    DoubtNotPassedOn,
    /// a source vouches for jobs of library 16
    OldKeysVouchedFor,
    /// a process that cannot catch up does not wait
    NoMemoryWait,
    /// catching up ends a firm wait
    FirmWaitEnded,
    /// a confirmation ignores the others' votes
    OutlastedIgnored,
    /// the largest group enters again
    GroupEnters,
    /// each confirmation passes on the others' waits
    WaitAlwaysInherited,
    /// a confirmation ignores the others' waits
    WitnessWaitIgnored,
    /// a confirmation adds no doubt about jobs
    ConfirmedWithoutDoubt,
    /// a member that was heard never disagrees
    HeardForGood,
    /// a member is heard for a later entry too
    HeardForAnyEntry,
    /// a voter without a roster disputes nobody
    VotingNewcomerIgnored,
    /// a client ignores a late member's votes
    UnheardVotesIgnored,
    /// a further confirmation adds no wait
    FurtherWaitIgnored,
    /// a process enters, and keeps whom it has heard
    HeardKept,
    /// a short quarantine hides a member's votes
    QuarantineHidesVotes,
    /// a client ignores a member that disagrees
    DisputeIgnored,
    /// a roster brings a barred process back
    BarredProposed,
    /// a rival runs beside a silent member
    RivalBesideSilence,
    /// a rival runs beside a member with library 16
    RivalBesideOldLibrary,
    /// a rival enters a TTL after a job's start
    RivalAfterIdleTtl,
    /// pages follow an unmarked vote
    PagesAfterUnmarked,
    /// an unmarked vote follows a page
    UnmarkedAfterPages,
    /// an unmarked vote follows catching up
    UnmarkedAfterCatchingUp,
    /// an introduced process counts at once
    SucceedsAtOnce,
    /// an application hides a member's votes
    ApplicationUntimed,
    /// a roster ignores the last application
    RosterReturnsAtOnce,
    /// a roster drops a pending process's timer
    RosterDropsTimer,
    /// a process waits after an objection
    ObjectionLeavesWait,
    /// a barred process is introduced
    BarredIntroduced,
    /// pages follow an upgrade at once
    PagesAfterUpgrade,
    /// an upgrade drops an application's timer
    UpgradeDropsTimer,
    /// an upgrade forgets the last vote
    UpgradeForgetsVotes,
    /// a lock key of library 16 is evicted unnoticed
    EvictionsUncounted,
    /// an upgrade ignores the lock keys of library 16
    OldKeysIgnored,
    /// a flush just after that upgrade starts no quarantine
    OldKeysFlushed,
    /// library 16 accepts the hand-over of its successor
    DowngradeAccepted,
    /// a missing record is forgiven whatever the replication id says
    HistoryIgnored,
    /// a promoted server keeps its memory
    PromotionUnnoticed,
    /// a majority confirms a roster
    MajorityConfirms,
    /// a confirmed process votes at once
    ConfirmedVotesAtOnce,
    /// a process votes before it is confirmed
    UnconfirmedVotes,
    /// a process accepts an earlier roster
    EpochsUnordered,
    /// an entry that was given up returns
    GivenUpReturns,
    /// a new entry needs no confirmation
    NewEntryConfirmed,
    /// one of two voters' rosters decides
    OneRosterDecides,
    /// a member's time leaves out its locks
    LocksUnnamed,
    /// a member's time leaves out its quarantine
    QuarantineUnnamed,
    /// an unconfirmed process names a time
    UnconfirmedNamesTime,
    /// one member's time shortens the wait
    OneTimeSuffices,
    /// a member names its time before it accepts
    TimeNamedEarly,
    /// no first roster needs a quarantine
    AnyProcessFounds,
    /// two members have two primaries each
    MajoritySplit,
    /// a minority restores empty servers
    MinorityRestores,
    /// a move trusts an empty majority
    EmptyMajorityMoved,
    /// two addresses change one after the other
    RepointedInTurn,
    /// a return to a first set waits for its TTL only
    ReturnIgnoresQuarantines,
    /// a return without a time ends the long wait
    ReturnWithoutTimeShortens,
    /// a minority shortens the wait of a return
    MinorityNamesTime,
    /// a forgotten set stays on disk
    ForgetNotSaved,
    /// a new primary waits for its record's TTL
    SuccessorTrustsRecord,
    /// its record's TTL caps a new primary's wait
    NamedTimeCapped,
    /// an unconfirmed process leaves after its TTL
    UnconfirmedRecordTrusted,
    /// a promoted replica trusts an ordinary record
    PromotedTrustsRecord,
    /// an interrupted move leaves the new TTL only
    PendingRecordTrusted,
    /// a move without a majority waits less
    MoveTrustsMinority,
    /// a process follows any majority
    FollowsAnyMajority,
    /// a process follows only a confirmed majority
    FollowsOnlyConfirmed,
    /// a process follows only a moved set
    FollowsOnlyMoves,
    /// a list needs no permit
    NoPermit,
    /// a permit counts from the reply
    PermitFromReply,
    /// renewals need no permit
    RenewsWithoutPermit,
    /// one vote gives a permit
    PermitByOneVote,
    /// members in quarantine give a permit
    PermitInQuarantine,
    /// a permit holds for an earlier list too
    PermitForAnyList,
    /// listed sets grant the longest TTL
    ListedTtlLong,
    /// a directory has the TTL of its sets
    DirectoryTtlShort,
    /// a directory grants leases
    DirectoryGrants,
    /// an emptied directory is declared new
    DirectoryDeclaredNew,
}

impl ModelMutation {
    /// Describes the mutation, by its doc comment.
    #[must_use]
    pub fn text(self) -> &'static str {
        self.get_documentation().unwrap_or_default()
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
