//! Simulates one scheduled job for up to an hour. Each call is a short-lived process, as under cron, with the client's own engine
//! and [rule](leasehold_proto::job::interval). Operators carry records over by the client's own rules.
//!
//! Intervals last minutes, and few messages matter, so this is a small world of its own. It has three servers in one ordinary set.
//!
//! * [`plan`]: the calls, and the maintenance, the patch nights or the faults between them.
//! * `world`: servers, connections and the event queue. `caller`, `operator`: the two kinds of process.
//! * [`checker`]: the rules that must hold. `intervals`: that of a minimum interval.

mod caller;
pub mod checker;
mod intervals;
mod operator;
pub mod plan;
mod world;

pub use world::simulate;

/// A deliberately broken rule, which the checker must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::VariantArray)]
pub enum JobMutation {
    /// One server's record that allows a start ends all doubt.
    OneRecordSuffices,
    /// Every loss of data within two intervals casts doubt.
    AlwaysInDoubt,
    /// A start stays on the servers that had the lock.
    NotSpread,
    /// A start is written to all servers before a majority has confirmed it.
    SpreadUnconfirmed,
    /// `doctor` copies nothing.
    NotCarried,
    /// `doctor` copies every start that it finds.
    CarriedUnconfirmed,
    /// A copy's TTL counts from when it is written.
    CarriedTooLong,
    /// A start blocks the job for nine tenths of its interval.
    IntervalCut,
    /// A call begins only when it has connected.
    ConnectingIgnored,
    /// A refused call records the last start anew.
    RefusalMovesStart,
    /// A call goes by the record's TTL, so a shorter interval does not apply at once.
    AgeIgnored,
    /// A call asks for doubt only within half of it.
    DoubtCut,
    /// A member's pages have no starts.
    StartsNotPassedOn,
    /// A member's pages say that it has never forgotten a start.
    DoubtNotPassedOn,
    /// No member serves pages.
    NoPages,
}
