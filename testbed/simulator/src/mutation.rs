//! Mutations: deliberately broken rules that the checker must find. What it misses here, it would also miss
//! in the client.
//!
//! No mutation changes the client. Instead, calls and replies are changed on their way, the engine gets a
//! wrong time or no input, its caller forgets something, or a server runs an operation differently. If a rule
//! matters only in few histories, the mutation draws its seeds from a [`Bias`] towards those.
//!
//! Two mutations exist only in the model: a token that is advanced in quarantine and counts, which does no
//! harm; and one for a lock that was acquired again, which needs a rarer combination than a swarm reaches.
//!
//! So does a firm wait that catching up ends. After a move, the new process inherits the same wait from the others. After a
//! clock that ran fast, the checker does not judge exclusion. The mutations about jobs are in [`jobs`](crate::jobs).

use strum::VariantArray;

use crate::plan::Bias;

/// A deliberately broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray)]
pub enum SimMutation {
    /// A client counts the first yes as a yes from every endpoint.
    MajorityOfOne,
    /// A token is handed out although no majority stores exactly this token.
    NoRaise,
    /// An endpoint advances the token of a lock that belongs to another owner.
    RaiseUnowned,
    /// An acquire does not store its token in the token counter.
    StripeUnwritten,
    /// An endpoint accepts any proposed token, however far from its own clock.
    ProposalUnclamped,
    /// An endpoint that forgot its votes votes again at once.
    NoQuarantine,
    /// A running process keeps voting after its record has changed, although another process has voted in its place.
    ReturnedDataCounts,
    /// A quarantine is shorter than the TTL.
    QuarantineBelowTtl,
    /// A quarantine covers the TTL, but not a grace lock's.
    QuarantineBelowGrace,
    /// An endpoint accepts any voter text, even from a client that counts the votes of another set.
    VotersUnchecked,
    /// Restoring a lock counts as a vote in quarantine.
    RestoreCounts,
    /// Extending a lock counts as a vote in quarantine.
    ExtendCounts,
    /// A grace lock counts as a vote in quarantine.
    GraceCounts,
    /// An extend with a smaller TTL shortens the lock.
    ExtendShortens,
    /// An extend deletes the owner's grace lock.
    ExtendDeletesGrace,
    /// An acquire ignores grace locks.
    GraceIgnored,
    /// A release deletes any owner's lock.
    ReleaseUnowned,
    /// All attempts of one acquisition share an owner id.
    OwnerPerAcquisition,
    /// Two forked processes draw the same owner ids.
    ForkedRandom,
    /// A failed attempt does not release locks on endpoints whose vote is unknown.
    NoUndoForUnknown,
    /// A failed attempt releases nothing.
    NoUndo,
    /// Votes count after the old deadline.
    VotesAfterDeadline,
    /// A reply to an older round counts for the latest one.
    OldRoundCounts,
    /// A deadline counts from the reply instead of from before the request.
    DeadlineFromReply,
    /// Deadlines have no margin for clock drift.
    NoDrift,
    /// A lease is handed out however little of it is left.
    NoHandOutCheck,
    /// A renewal is sent after the release.
    RenewalAfterRelease,
    /// Renewals without a reply use up the rate limit.
    LimiterDrained,
    /// Short leases always get a token, and long ones only what is left.
    LongLeasesStarved,
    /// The bucket fills at its usual rate, however many renewals are overdue.
    NoCatchingUp,
    /// Renewals wait until only a quarter of the TTL is left.
    MarginSpent,
    /// Renewals wait behind their client's acquisitions.
    RenewalsBehindAcquisitions,
    /// A loss is noticed only at the next tick of a coarse timer.
    NoticeAtTick,
    /// Due renewals are forgotten.
    RenewalForgotten,
    /// A lease is cancelled although its caller has taken it.
    TakenLeaseCancelled,
    /// An endpoint that became unavailable is never asked to join again.
    NeverJoinedAgain,
    /// An endpoint also tells the second waiter that it has the lock.
    TwoGiven,
    /// Waiters never poll, and rely on notifications.
    NoPoll,
    /// A hand-over counts from the waiter's latest request instead of the one it answers.
    HandOverForNewest,
    /// A lock that is handed over lasts half as long as its waiter expects.
    GivenInFull,
    /// If a waiter with the lock asks again, the endpoint says yes but does not extend the lock.
    RefreshKeepsExpiry,
    /// An endpoint hands over locks in quarantine.
    HandOverInQuarantine,
    /// An endpoint lets the owner of a revoked lease renew it.
    RevocationIgnored,
    /// An ordinary set cannot tell a member's processes apart.
    ProcessesUnknown,
    /// A new primary does not wait again after every member has given up the old one.
    ConfirmedVotesAtOnce,
    /// A member says that its votes have ended, so that a new primary waits only for the shortest quarantine.
    VotesUnnamed,
    /// An endpoint keeps running batches of clients that do not know its new roster.
    RosterUnannounced,
    /// An endpoint sends a hand-over, and deletes the lock if it counts no listener.
    VoteTakenBack,
    /// A client never resets a connection that it gives up, so its kernel keeps sending the requests in it.
    NoReset,
    /// A blank server that returns to an ordinary set waits only for that set's TTL.
    ReturnIgnoresQuarantines,
    /// A new primary waits at most for the TTL in its record.
    SuccessorTrustsRecord,
    /// A promoted replica never leaves the set in its record.
    OutdatedStays,
    /// A client makes a server leave a set of which it lists no majority.
    SetTakenApart,
    /// A client takes a slower network for an overload, and makes one attempt at a time.
    OneAttemptWhenSlow,
    /// A waiter that has won a minority stays away for seconds, and its callers get its old refusal.
    TiedWaiterStaysAway,
    /// A release that an endpoint has refused is never repeated.
    RefusedReleaseForgotten,
    /// A client trusts a small set without waiting for the rest of its list.
    SmallSetTrusted,
    /// A server's locks are keys, which it may evict.
    LocksInKeys,
    /// A server that was a replica meanwhile takes its missing record for evicted, whatever its replication id says.
    HistoryIgnored,
    /// The sets of a replaced list get the permits of the new one.
    PermitOfOtherList,
    /// A client keeps using listed sets after its permit has ended.
    PermitIgnored,
    /// A permit counts from its reply instead of from before its request.
    PermitFromReply,
    /// No waiter is far, so a backlog keeps the servers overloaded.
    NobodyFar,
    /// A declaration that has led to no set is not withdrawn.
    NotWithdrawn,
    /// A promoted replica can be declared new.
    PromotedDeclared,
    /// Clients create sets although only an operator should.
    ClientsCreate,
    /// `members create` leaves earlier declarations in place.
    CreatedOnDeclared,
    /// A minority restores empty servers although only an operator should.
    MinorityRestores,
    /// A move takes an empty majority for the old members.
    EmptyMajorityMoved,
    /// A page has no locks.
    PagesWithoutLocks,
    /// A new process copies from only one other member.
    OneSourceSuffices,
    /// A member does not pass on the locks that it has copied itself.
    CopiesNotPassedOn,
    /// A member does not pass on the rest of its quarantine.
    QuarantineNotPassedOn,
    /// A member does not pass on its revocations.
    RevocationsNotPassedOn,
    /// A new process keeps only the first copy of each name.
    OneOwnerPerName,
    /// A renewal succeeds although its name has the copy of another owner too.
    RenewalsIgnoreCopies,
    /// A page lists only the locks that its member had a moment before it accepted the roster.
    PageBeforeRoster,
    /// A member does not pass on its largest token.
    TokensNotPassedOn,
    /// A member advances the token of a lock from before its last roster.
    NoSeal,
    /// A process of an ordinary set returns after it was given up for another.
    BarredReturns,
    /// A member that answers late does not say how long its leases with the predecessor may last.
    OutlastedIgnored,
    /// A new process copies a lock whose release has overtaken the page.
    OvertakingReleaseForgotten,
    /// The first page is read as soon as the new process is confirmed.
    NoSettlingTime,
    /// A page also lists the locks that were taken after the roster.
    PageWithLaterLocks,
    /// Every client has the turn to carry pages.
    NoTurns,
}

impl SimMutation {
    /// All mutations.
    pub const ALL: [Self; Self::VARIANTS.len()] = *Self::VARIANTS.first_chunk().expect("it has this length");

    /// The bias for this mutation's seeds, if it needs one.
    #[must_use]
    pub const fn bias(self) -> Option<Bias> {
        Some(match self {
            Self::RaiseUnowned => Bias::LocksRunOut,
            Self::RestoreCounts | Self::ExtendCounts | Self::GraceCounts => Bias::VotesForgotten,
            Self::OldRoundCounts | Self::DeadlineFromReply => Bias::AnswersHeldUp,
            Self::NoDrift => Bias::ClocksApart,
            Self::NoHandOutCheck => Bias::WinnersAsleep,
            Self::NoPoll => Bias::HoldersDie,
            Self::HandOverForNewest | Self::RefreshKeepsExpiry => Bias::HandedOverUnheard,
            Self::HandOverInQuarantine => Bias::DistrustedWhileWaiting,
            Self::ReturnedDataCounts => Bias::DataReturns,
            Self::VotersUnchecked => Bias::SetMoves,
            Self::ForkedRandom => Bias::Forked,
            Self::ProcessesUnknown => Bias::DataCopied,
            Self::ConfirmedVotesAtOnce
            | Self::VotesUnnamed
            | Self::RosterUnannounced
            | Self::VoteTakenBack => Bias::NetworkSplits,
            Self::SmallSetTrusted => Bias::SetUpApart,
            Self::LocksInKeys => Bias::CachesFill,
            Self::HistoryIgnored => Bias::CacheFailsBack,
            Self::PermitOfOtherList | Self::PermitIgnored | Self::PermitFromReply => Bias::NamesSpread,
            Self::NotWithdrawn | Self::PromotedDeclared => Bias::Declared,
            Self::ClientsCreate | Self::CreatedOnDeclared => Bias::OperatorCreates,
            Self::MinorityRestores | Self::EmptyMajorityMoved => Bias::NamesRepointed,
            Self::PagesWithoutLocks
            | Self::OneSourceSuffices
            | Self::CopiesNotPassedOn
            | Self::QuarantineNotPassedOn
            | Self::RevocationsNotPassedOn => Bias::RestartsInTurn,
            Self::OneOwnerPerName => Bias::ContenderDies,
            Self::RenewalsIgnoreCopies => Bias::OldProcessAskedLate,
            Self::PageBeforeRoster => Bias::GrantedBeforeRoster,
            Self::TokensNotPassedOn | Self::NoSeal => Bias::TokensAhead,
            Self::BarredReturns => Bias::OldProcessesStay,
            Self::OutlastedIgnored => Bias::MemberAnswersLate,
            Self::OvertakingReleaseForgotten => Bias::SlowPatchNight,
            Self::NoSettlingTime | Self::PageWithLaterLocks | Self::NoTurns => Bias::PatchNight,
            Self::NobodyFar => Bias::Overloaded,
            Self::RevocationIgnored => Bias::HoldersRevoked,
            Self::NoReset => Bias::NetworkAway,
            Self::ReturnIgnoresQuarantines => Bias::EmptyAgain,
            Self::SuccessorTrustsRecord | Self::OutdatedStays => Bias::ReplicasBehind,
            Self::SetTakenApart => Bias::ListsApart,
            Self::LimiterDrained
            | Self::LongLeasesStarved
            | Self::NoCatchingUp
            | Self::MarginSpent
            | Self::RenewalsBehindAcquisitions => Bias::Crowds,
            Self::OneAttemptWhenSlow | Self::TiedWaiterStaysAway | Self::RefusedReleaseForgotten => {
                Bias::LinksDiffer
            }
            Self::ExtendShortens => Bias::TtlFalls,
            Self::ExtendDeletesGrace | Self::GraceIgnored => Bias::CutOffOnGrace,
            _ => return None,
        })
    }

    /// The number of seeds within which the checker must find the mutation.
    #[must_use]
    pub const fn seeds_max(self) -> u64 {
        match self {
            Self::RestoreCounts | Self::ExtendCounts | Self::GraceCounts => 30_000,
            _ => 3_000,
        }
    }
}
