//! Scheduled jobs: the schedule fires on many machines, and the job starts unless it has started within a minimum [`interval`].
//!
//! The client records the start under the lease, and a majority must confirm it. Only then does it write the record to every
//! endpoint, with a *mark* as its text. The mark has the record's lifetime, so the remaining TTL tells its age, and no clocks are
//! compared. Clients before 0.1.9 wrote no marks.
//!
//! Servers may still have two more records of a job, `@tick` and `@open`, which earlier releases wrote. Neither forbids a start.
//!
//! * [`records`]: what a record tells. [`steps`]: what a caller reads and writes. [`carry`]: which records an operator's command copies.
//! * [`doubt`]: which jobs will be skipped.

pub mod carry;
pub mod doubt;
pub mod interval;
pub mod records;
pub mod steps;
