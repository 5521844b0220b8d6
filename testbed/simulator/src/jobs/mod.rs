//! Simulates one scheduled job for several periods. Each call is a short-lived process, as under cron, with the client's own engine
//! and [`Rule`](leasehold_proto::job::start::Rule). Operators carry records over by the client's own rules.
//!
//! Periods last minutes, and few messages matter, so this is a small world of its own. It has three servers in one ordinary set.
//!
//! * [`plan`]: the calls, and the maintenance or the faults between them. [`uneven`]: minimum intervals, and calls by hand.
//! * `world`: servers, connections and the event queue. `caller`, `operator`: the two kinds of process.
//! * [`checker`]: the rules that must hold. `intervals`: that of a minimum interval.

mod caller;
pub mod checker;
mod intervals;
mod operator;
pub mod plan;
pub mod uneven;
mod world;

pub use world::simulate;

/// A deliberately broken rule, which the checker must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobMutation {
    /// One server's record that allows the next tick ends all doubt, as in versions up to 0.1.8.
    OneRecordSuffices,
    /// After a first start, too, a loss of data counts only from 0.9 periods after the tick.
    FirstStartForgotten,
    /// Every loss of data within 0.9 periods casts doubt.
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
    /// A call with an interval begins only when it has connected.
    ConnectingIgnored,
    /// A refused call records the last start anew.
    RefusalMovesStart,
    /// A call with an interval goes by the record's TTL, so a shorter interval does not apply at once.
    AgeIgnored,
    /// A call with an interval asks for doubt only within half of it.
    DoubtCut,
    /// A start with an interval leaves `@open` alone.
    OpenKept,
}

impl JobMutation {
    /// All of them.
    pub const ALL: [Self; 14] = [
        Self::OneRecordSuffices,
        Self::FirstStartForgotten,
        Self::AlwaysInDoubt,
        Self::NotSpread,
        Self::SpreadUnconfirmed,
        Self::NotCarried,
        Self::CarriedUnconfirmed,
        Self::CarriedTooLong,
        Self::IntervalCut,
        Self::ConnectingIgnored,
        Self::RefusalMovesStart,
        Self::AgeIgnored,
        Self::DoubtCut,
        Self::OpenKept,
    ];
}
