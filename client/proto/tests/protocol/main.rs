//! Tests `leasehold-proto` without a clock, a socket or a server. There is one file per topic.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod advice;
mod attempt;
mod attempt_orders;
mod carried_jobs;
mod clock_watch;
mod creation;
mod degraded;
mod directories;
mod engine;
mod hand_over;
mod lease;
mod lease_histories;
mod limiter;
mod membership;
mod names;
mod outdated_records;
mod processes;
mod prolonged_starts;
mod quorum;
mod reconnect_delay;
mod rules;
mod running_clients;
mod servers;
mod set_move;
mod sets;
mod slots;
mod successors;
mod support;
mod tally;
mod troubles;
mod unnamed_primaries;
mod validation;
mod validity;
mod waiting;
mod wire;
