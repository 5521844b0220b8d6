//! Scheduled jobs: the schedule fires on many machines, and only one starts the job. There are two rules.
//!
//! With a minimum [`interval`], the job starts unless it has started within that time. With a *period*, it starts once for each
//! *tick* of a schedule that is inferred from earlier calls. The rest of this page describes that rule.
//!
//! Endpoints keep three records of a job. The client writes the last start under the lease, and a majority must confirm it. Only
//! then does it write all three to every endpoint, without the lease.
//!
//! | record | kept for | meaning |
//! |---|---|---|
//! | last start | 0.9 periods from the start, and never less than the one that it replaces | the job must not start, unless the other records show that the next tick has come |
//! | `@tick` | 1.5 periods from the tick | the time of the tick: one period after the previous tick, or when the job was requested, if that was earlier |
//! | `@open` | 0.9 periods from the start; one period longer if no earlier tick was known | every call since then was for a tick |
//!
//! A call belongs to the next tick if it comes 0.9 periods after the last one. If no earlier tick was known, half a period after
//! the start is enough, because that start may have been late. A call that belongs to no tick deletes `@open`: the job is requested
//! more than once per period.
//!
//! A record's remaining TTL tells its age, so no clocks are compared. That needs its lifetime, which depends on the period. So
//! the first two records have a *mark* as their text, with both. Clients before 0.1.9 neither write nor read marks, and those of
//! commit e3ac7e3 know only the last start.
//!
//! * [`records`]: what the records tell. [`start`]: one caller's steps. [`carry`]: which records an operator's command copies.
//! * [`prolonged`]: records that a step of the clock has prolonged.

pub mod carry;
pub mod interval;
pub mod prolonged;
pub mod records;
pub mod start;
