//! Keeps the user's settings from the programs that tests start, as `scripts/forget-settings` does for scripts.

use std::env;
use std::ffi::OsStr;
use std::process::Command;

/// Like [`Command::new`], without the endpoints, passwords and other settings of this process and of
/// `/etc/leasehold.env`. They may name production.
pub fn isolated(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_setting)) {
        command.env_remove(name);
    }
    command.env("LEASEHOLD_CONFIG", "/dev/null");
    command
}

fn is_setting(name: &str) -> bool {
    match name.strip_prefix("LEASEHOLD_") {
        Some("SERVER" | "IMAGE" | "NO_DOWNLOAD" | "SKIP_NOTHING") => false,
        Some(rest) => !rest.starts_with("TEST_"),
        None => matches!(name, "DATABASE_URL" | "REDISCLI_AUTH" | "VALKEYCLI_AUTH"),
    }
}
