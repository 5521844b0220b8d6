//! Simulates one scheduled job for several periods. Each call is a short-lived process, as under cron, with the client's own engine
//! and [`JobStart`](leasehold_proto::job::start::JobStart). Operators carry records over by the client's own rules.
//!
//! Periods last minutes, and few messages matter, so this is a small world of its own. It has three servers in one ordinary set.
//!
//! * [`plan`]: the calls, and the maintenance or the faults between them.
//! * `world`: servers, connections and the event queue. `caller`, `operator`: the two kinds of process.
//! * [`checker`]: the rules that must hold.

mod caller;
pub mod checker;
mod operator;
pub mod plan;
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
}

impl JobMutation {
    /// All of them.
    pub const ALL: [Self; 8] = [
        Self::OneRecordSuffices,
        Self::FirstStartForgotten,
        Self::AlwaysInDoubt,
        Self::NotSpread,
        Self::SpreadUnconfirmed,
        Self::NotCarried,
        Self::CarriedUnconfirmed,
        Self::CarriedTooLong,
    ];
}
