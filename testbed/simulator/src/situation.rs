//! Rare situations in which the client or the checker has been wrong. Each has a [saved plan](crate::saved_plan).

use serde::{Deserialize, Serialize};

/// A situation that few runs meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Situation {
    /// A duplicated request takes a lock that its owner may have released. The owner is not to blame.
    DuplicateTakesLock,
    /// A process sleeps past the longest time for which it may hold its lease. The engine must not spin.
    AsleepPastHoldTime,
    /// So many clocks seem wrong that a client blames its own.
    OwnClockSuspected,
    /// A client keeps a release while its endpoint does not vote. The lock is no leftover.
    ReleaseKeptBack,
    /// A lock expires on an endpoint that had to be admitted again, and so missed a renewal.
    LockExpiresWhileTurnedAway,
    /// No client can give the members their places back, so an operator makes them forget their set.
    SetForgotten,
    /// A quarantine outlasts the quiet phase, because its cause came to light late.
    QuietPhaseTooShort,
    /// A client lists a majority, but not the member without which it cannot bring in a new process.
    ListLacksMember,
    /// All servers of a client's list are empty, and it founds a second set.
    SecondSet,
    /// Two sets have a majority at the end. Clients that reach both must not change between them without a pause.
    TwoSetsVote,
    /// A blank server returns to an ordinary first set, and waits much longer than that set's TTL.
    ReturnOutlastsTtl,
    /// A promoted replica leaves the earlier set in its record.
    ReplicaLeavesEarlierSet,
    /// Most members have an earlier record, so an operator moves the set, as the error says.
    MajorityBehind,
    /// An old primary returns that has missed a move, and leaves its set although it is confirmed.
    OldPrimaryLeavesEarlierSet,
    /// An old primary returns with a set that the others do not know, so an operator moves the set.
    OldPrimaryOfUnknownSet,
    /// Callers wait for a name that is locked on every endpoint, but no client has a majority. One must give way.
    WaitersTie,
    /// A client holds a lease in a small set, and then hears of another set.
    RivalEndsLease,
    /// A move that unites several sets has not reached a small one, so an operator runs it again, as the error says.
    UnionInterrupted,
    /// A caller with seniority overtakes one of its own client that waits on the servers. The client has one place there.
    WaiterOvertaken,
    /// A revocation is on most servers, but one is a new primary, and the holder renews with the old one. It must not count.
    OldPrimaryRenewsRevoked,
}
