//! Tests the function library on real servers: when an endpoint votes, and what it reports otherwise.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../common/library.rs"]
mod library;

mod access_control;
#[cfg(target_os = "linux")]
mod cache_limits;
#[cfg(target_os = "linux")]
mod cached_jobs;
#[cfg(target_os = "linux")]
mod differential;
#[cfg(target_os = "linux")]
mod eviction;
#[cfg(target_os = "linux")]
mod far_waiters;
#[cfg(target_os = "linux")]
mod fast_batches;
mod listeners;
mod member;
mod memory_limit;
mod new_servers;
#[cfg(target_os = "linux")]
mod queue_limits;
mod ready;
mod replicas;
mod single;
#[cfg(target_os = "linux")]
mod standbys;
mod text;
mod unfit_servers;
mod upgrade;
mod waiting;
mod witness;
