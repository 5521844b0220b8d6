//! Tests the function library on real servers: when an endpoint votes, and what it reports otherwise.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../common/library.rs"]
mod library;

mod access_control;
#[cfg(target_os = "linux")]
mod differential;
#[cfg(target_os = "linux")]
mod far_waiters;
#[cfg(target_os = "linux")]
mod fast_batches;
#[cfg(target_os = "linux")]
mod jobs;
mod listeners;
#[cfg(target_os = "linux")]
mod listing;
#[cfg(target_os = "linux")]
mod lost_keys;
mod member;
#[cfg(target_os = "linux")]
mod memory_bounds;
mod memory_limit;
mod new_servers;
#[cfg(target_os = "linux")]
mod old_clients;
#[cfg(target_os = "linux")]
mod old_keys;
#[cfg(target_os = "linux")]
mod queue_limits;
mod ready;
mod refused_writes;
mod replicas;
mod single;
#[cfg(target_os = "linux")]
mod standbys;
mod text;
#[cfg(target_os = "linux")]
mod tokens;
mod unfit_servers;
mod upgrade;
mod waiting;
mod witness;
