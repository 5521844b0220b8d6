//! Tests the client on real servers, which each test starts itself. There is one file per topic.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

#[path = "../common/mod.rs"]
mod common;
mod grants;
#[path = "../common/interruption.rs"]
mod interruption;
#[path = "../common/library.rs"]
mod library;
mod log_lines;
#[path = "../common/upgrade.rs"]
mod upgrade;

mod layers;

/// One lease, from its request to its end.
mod leases {
    mod exclusion;
    mod far_waiters;
    mod fences;
    mod handles;
    mod life_cycle;
    mod loss;
    mod majority_first;
    mod many_leases;
    mod names;
    mod promises;
    mod release;
    mod renewal;
    mod revocation;
    mod waiting;
    mod who_holds;
}

/// What is built on leases.
mod recipes {
    mod combinations;
    mod election;
    mod holders;
    mod intervals;
    mod leader;
    mod run_ends;
    mod schedule;
    mod several_names;
    mod slot_queues;
    mod terms;
}

/// Futures, runtimes and processes that end while they hold leases.
mod endings {
    mod dropped_futures;
    mod drops;
    mod exit;
    mod leaders;
    mod runtimes;
    mod shutdown;
    #[cfg(target_os = "linux")]
    mod signals;
    mod takeovers;
}

/// Addresses, TLS and passwords.
mod connections {
    mod addresses;
    mod command_proxy;
    mod connecting;
    mod connects_given_up;
    mod faulty_admissions;
    mod faulty_declarations;
    mod first_calls;
    mod greeting;
    mod idle_connections;
    #[cfg(target_os = "linux")]
    mod late_requests;
    mod passwords;
    mod pipelines;
    mod rights;
    mod rotation;
    mod self_signed;
    mod silent_connections;
    mod spelling;
    mod tls;
}

/// What users configure.
mod settings {
    mod deserialized;
    mod env_files;
    mod invalid;
    mod redis_py_urls;
    mod reference;
    mod unread;
}

/// Servers and holders that fail.
mod failures {
    mod backups;
    mod catching_up;
    mod clock_jumps;
    mod copies;
    mod fixture;
    mod forgetting;
    mod holder;
    mod identity;
    mod killed_servers;
    mod lost_keys;
    mod networks;
    mod one_holder;
    mod one_of_three;
    mod outages;
    mod restarts;
    mod two_of_three;
    mod wrong_clocks;
}

/// How operators make, change and upgrade a set.
mod sets {
    mod admission;
    mod caches;
    mod compose;
    mod lock_keys;
    mod released_libraries;
    mod running_clients;
    mod set_moves;
    mod single_server;
    mod small_sets;
    mod status;
    mod topologies;
    mod undeclared;
    mod used_sets;
    mod versions;
}

/// Errors, logs and metrics.
mod reports {
    mod acquisitions;
    mod causes;
    mod first_errors;
    mod logs;
    mod messages;
    mod metrics;
    mod own_faults;
    mod spans;
}

/// Endpoints in memory, for users' tests.
mod memory {
    mod faults;
    mod like_servers;
}
