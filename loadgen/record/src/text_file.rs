//! Text files that people may have edited: UTF-8, or UTF-16 with a byte-order mark. Errors do not name the file.

use std::fs::File;
use std::io::Read;
use std::path::Path;

/// The largest file of a run.
pub const RUN_FILE_MIB_MAX: u64 = 512;

/// Reads a file of at most this size.
pub fn read_text(path: &Path, mib_max: u64) -> Result<String, String> {
    text_of(open(path, mib_max)?, mib_max)
}

/// Refuses a large file without reading it.
pub(crate) fn open(path: &Path, mib_max: u64) -> Result<File, String> {
    let file = File::open(path).map_err(|error| error.to_string())?;
    if file.metadata().is_ok_and(|metadata| metadata.len() > mib_max << 20) {
        Err(too_large(mib_max))
    } else {
        Ok(file)
    }
}

/// A pipe has no size, and a packed file may have any.
pub(crate) fn text_of(source: impl Read, mib_max: u64) -> Result<String, String> {
    let mut bytes = Vec::new();
    source.take((mib_max << 20) + 1).read_to_end(&mut bytes).map_err(|error| error.to_string())?;
    if bytes.len() as u64 > mib_max << 20 {
        return Err(too_large(mib_max));
    }
    match encoding_rs::UTF_8.decode(&bytes) {
        (text, _, false) => Ok(text.into_owned()),
        (.., true) => Err("it is not UTF-8: save it in that encoding".to_owned()),
    }
}

fn too_large(mib_max: u64) -> String {
    format!("it is larger than {mib_max} MiB, which is the limit; check its path")
}
