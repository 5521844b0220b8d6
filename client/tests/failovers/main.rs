//! Tests sets that are made for failovers on real servers, with a lease held across each fault.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../common/mod.rs"]
mod common;
#[path = "../common/interruption.rs"]
mod interruption;
#[path = "../common/library.rs"]
mod library;
mod support;
#[path = "../common/upgrade.rs"]
mod upgrade;

mod cluster;
mod cluster_votes;
mod commands;
mod foreign_clusters;
mod idle_waiters;
mod looking_again;
mod maintenance;
mod migrations;
mod outdated_replicas;
mod recovery;
mod replication_rights;
mod sentinel;
mod set_changes;
mod several_sets;
mod stable_addresses;
mod stale_sentinels;
mod urls;
