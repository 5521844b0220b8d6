//! The end of a process's log, for error messages.

use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
};

/// Limits for the log in an error message, which needs only the last lines.
const LINES_MAX: usize = 12;
const BYTES_MAX: u64 = 4 * 1024;

/// The part of a log file that one process writes. A restarted server continues the same file.
#[derive(Debug)]
pub(crate) struct Log {
    path: PathBuf,
    start: u64,
}

impl Log {
    /// What will be appended to the file.
    pub(crate) fn from_end(path: &Path) -> Self {
        Self { path: path.to_owned(), start: fs::metadata(path).map_or(0, |meta| meta.len()) }
    }

    /// The last lines, indented. If the log cannot be read, returns a note about that, because this text is part
    /// of a more important error.
    pub(crate) fn tail(&self) -> String {
        let text = match self.read_tail() {
            Ok(text) => text,
            Err(error) => return format!("  ({} cannot be read: {error})", self.path.display()),
        };
        let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        if lines.is_empty() {
            return "  (it wrote nothing)".to_owned();
        }
        let skipped = lines.len().saturating_sub(LINES_MAX);
        lines[skipped..].iter().map(|line| format!("  {line}")).collect::<Vec<_>>().join("\n")
    }

    fn read_tail(&self) -> io::Result<String> {
        let mut file = File::open(&self.path)?;
        let from = self.start.max(file.metadata()?.len().saturating_sub(BYTES_MAX));
        file.seek(SeekFrom::Start(from))?;
        let mut bytes = Vec::new();
        file.take(BYTES_MAX).read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shows_the_last_lines_of_this_start() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.log");
        fs::write(&path, "earlier\n").unwrap();
        let log = Log::from_end(&path);
        let lines: String = (0..40).map(|i| format!("line {i}\n")).collect();
        fs::write(&path, format!("earlier\n{lines}")).unwrap();

        let tail = log.tail();
        assert_eq!(tail.lines().count(), LINES_MAX);
        assert!(tail.ends_with("line 39"), "{tail}");
    }

    #[test]
    fn says_when_there_is_nothing_of_this_start() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.log");
        fs::write(&path, "earlier\n").unwrap();
        assert_eq!(Log::from_end(&path).tail(), "  (it wrote nothing)");
        assert!(Log::from_end(&dir.path().join("none")).tail().contains("cannot be read"));
    }
}
