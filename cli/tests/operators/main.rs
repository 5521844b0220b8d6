//! The commands for operators.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod access;
mod addresses;
mod answers;
#[cfg(target_os = "linux")]
mod clocks;
mod creation;
mod databases;
mod halfway;
mod jobs;
mod leases;
mod listings;
mod lists;
mod members;
mod names;
mod namespaces;
mod neighbours;
mod new_addresses;
mod patch_day;
mod promotions;
mod remedies;
mod repeats;
mod replacements;
mod saves;
mod searches;
mod servers;
mod sets;
mod spares;
#[path = "../support/mod.rs"]
mod support;
#[cfg(target_os = "linux")]
mod unattended;
mod unfinished;
#[cfg(unix)]
mod users;
mod waiting;

use std::process::Output;

fn leasehold(arguments: &[&str], endpoints: &str) -> Output {
    let program = env!("CARGO_BIN_EXE_leasehold");
    leasehold_test_servers::isolated(program)
        .args(arguments)
        .env("LEASEHOLD_ENDPOINTS", endpoints)
        .output()
        .unwrap()
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}
