//! Names the folder for results, and writes them.

use std::fs;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use serde::Serialize;

use crate::contender::Failure;

/// The time in UTC, for names of folders.
#[must_use]
pub fn now() -> String {
    Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string()
}

/// Cargo starts a bench in the folder of its package, so this resolves a relative path from the workspace.
#[must_use]
pub fn in_workspace(path: &Path) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or_else(|| Path::new("")).join(path)
}

/// The folder for results: the given one, or `results/<kind>-<utc>` in the workspace.
#[must_use]
pub fn folder(named: Option<&Path>, kind: &str, started: &str) -> PathBuf {
    in_workspace(named.unwrap_or(&Path::new("results").join(format!("{kind}-{started}"))))
}

/// Prints a table, and writes it to a file. Writes the same figures as JSON.
///
/// # Errors
/// If the folder cannot be written to.
pub fn write(
    folder: &Path,
    table_name: &str,
    json_name: &str,
    table: &str,
    json: &impl Serialize,
) -> Result<(), Failure> {
    println!("{table}");
    let write = || -> Result<(), Failure> {
        fs::create_dir_all(folder)?;
        fs::write(folder.join(table_name), table)?;
        fs::write(folder.join(json_name), serde_json::to_vec_pretty(json)?)?;
        Ok(())
    };
    write().map_err(|error| {
        format!("cannot write to {}: {error}; name a folder with --out", folder.display())
    })?;
    println!("written to {}", folder.display());
    Ok(())
}
