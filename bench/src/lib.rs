//! Measures leasehold and `rslock` side by side, on the same three servers.
//!
//! # Layout
//!
//! * [`contender`]: the locks. [`sample`]: measures both under one load, in a closed loop.
//! * [`table`]: results as a table and as JSON.
//! * [`machine`]: describes the machine. [`fixture`]: starts three servers. [`output`]: writes results.
//!
//! `benches/` has one file for each question. Under criterion, `protocol`: the pure core. `limiter`: the token
//! bucket. `servers`: the cycle on real servers.
//!
//! The others take turns with `rslock`, or measure more than time. `cycles`: free locks. `links`: slow links. `renewals`: 100,000
//! leases of one client. `memory`: leases and waiters. `instructions`: what one grant costs, also on a busy
//! machine. `trips`: the round trips and server commands of each operation, in each interface.

pub mod contender;
pub mod fixture;
pub mod machine;
pub mod output;
pub mod sample;
pub mod table;
