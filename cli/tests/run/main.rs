//! `leasehold run` and `leasehold elect`, as used by people and scripts, with real processes and servers.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[cfg(target_os = "linux")]
mod containers;
mod deletions;
mod election;
mod exclusion;
#[cfg(target_os = "linux")]
mod groups;
mod intervals;
mod loss;
#[cfg(target_os = "linux")]
mod remote;
mod renewals;
mod retries;
mod schedule;
mod sessions;
#[path = "../support/mod.rs"]
mod shell;
mod signals;
mod statuses;
mod supervisors;
mod support;
#[cfg(target_os = "linux")]
mod terminal;
mod warnings;
