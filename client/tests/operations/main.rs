//! Tests what operations teams do and see, on real servers: restarts, backups, topologies, logs and errors.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../common/mod.rs"]
mod common;
mod grants;
#[cfg(target_os = "linux")]
mod late_requests;
#[path = "../common/library.rs"]
mod library;
mod log_lines;

mod backups;
mod clocks;
mod compose;
mod connects_given_up;
mod copies;
mod idle_connections;
mod logs;
mod messages;
mod one_holder;
mod outages;
mod released_libraries;
mod restarts;
mod set_moves;
mod single_server;
mod spelling;
mod topologies;
mod undeclared;
mod used_sets;
