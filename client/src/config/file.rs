//! Reads the small files that settings name.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

/// The largest file of settings.
pub(super) const SETTINGS_KIB_MAX: u64 = 128;
/// The largest file of certificates. That of all public roots has about 220 KiB.
pub(super) const PEM_KIB_MAX: u64 = 4_096;

/// Refuses a larger file before it has read more, because that may have no end.
pub(super) fn read(path: &Path, kib_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take((kib_max << 10) + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > kib_max << 10 {
        return Err(io::Error::other(format!(
            "it has over {kib_max} KiB, which is the limit; check its path"
        )));
    }
    Ok(bytes)
}
