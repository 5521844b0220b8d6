//! Builds the small C libraries that are preloaded into servers and clients.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// Compiles `source` with `cc`, and returns the path of `NAME.so` in `dir`.
pub(crate) fn build(dir: &Path, name: &str, source: &str) -> io::Result<PathBuf> {
    let (file, library) = (dir.join(format!("{name}.c")), dir.join(format!("{name}.so")));
    fs::write(&file, source)?;
    let mut compiler = Command::new("cc");
    compiler.args(["-O2", "-shared", "-fPIC", "-o"]).arg(&library).arg(&file).stdin(Stdio::null());
    let built = compiler.output()?;
    if !built.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&built.stderr).into_owned()));
    }
    Ok(library)
}
