//! Work that takes effect once, on real databases. Most tests run on both SQLite and PostgreSQL.
// Services nest these futures more deeply than the tests do, and the default limit is 128.
#![recursion_limit = "100"]
#![allow(clippy::unwrap_used, reason = "a helper that fails is a test that fails")]

mod admin;
mod broker;
mod command;
mod commits;
mod conversion;
mod databases;
mod erasure;
mod failovers;
mod fencing;
mod first_commit;
mod forgotten_ids;
mod http;
mod in_memory;
mod late_effects;
mod log;
mod metrics;
mod outbox;
mod parcels;
mod payments;
mod plans;
mod poolers;
mod receivers;
mod reconciler;
mod relays;
mod releases;
mod remembered_keys;
mod removal;
mod repetitions;
mod requests;
mod restores;
mod sending;
mod server_settings;
mod setup;
mod spans;
mod steps;
mod tables;
mod takeover;
mod values;
