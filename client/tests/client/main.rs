//! Tests the client on real servers, which each test starts itself. There is one file per topic.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

#[path = "../common/mod.rs"]
mod common;
#[path = "../common/library.rs"]
mod library;

mod acquisition_reports;
mod addresses;
mod admission;
mod causes;
mod clocks;
mod combinations;
mod connecting;
mod deserialized;
mod dropped_futures;
mod drops;
mod election;
mod env_files;
mod exclusion;
mod exit;
mod failures;
mod fences;
mod forgetting;
mod handles;
mod holders;
mod identity;
mod layers;
mod life_cycle;
mod loss;
mod majority_first;
mod many_leases;
mod memory;
mod memory_faults;
mod metrics;
mod names;
mod passwords;
mod promises;
mod release;
mod renewal;
mod revocation;
mod rights;
mod rotation;
mod runtimes;
mod schedule;
mod self_signed;
mod settings;
mod several_names;
mod shutdown;
mod status;
mod terms;
mod tls;
mod versions;
mod waiting;
mod who_holds;
