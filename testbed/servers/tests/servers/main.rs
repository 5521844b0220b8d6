//! Tests with real servers: how they start, fail and end, and the proxy in front of them.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[cfg(target_os = "linux")]
mod clock;
mod data;
mod end;
mod failures;
#[cfg(target_os = "linux")]
mod network;
mod pause;
mod process;
mod program;
mod proxy;
mod start;

use std::{path::PathBuf, process::Command};

use tempfile::TempDir;

const VERSION: &str = "Redis server v=7.0.15 sha=00000000:0 malloc=libc bits=64 build=0";

/// A program that replies to --version like a server, and otherwise runs `body`.
fn impostor(version: &str, body: &str) -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("redis-server");
    let script = format!("#!/bin/sh\nif [ \"$1\" = --version ]; then echo '{version}'; exit 0; fi\n{body}\n");
    // Let another process write the file. A child forked by a concurrent test could briefly inherit our open
    // file, and a file that is open for writing cannot be executed.
    let write = Command::new("/bin/sh")
        .args(["-c", "printf %s \"$2\" >\"$1\" && chmod +x \"$1\"", "sh"])
        .arg(&path)
        .arg(script)
        .status();
    assert!(write.expect("a shell").success());
    (dir, path)
}
