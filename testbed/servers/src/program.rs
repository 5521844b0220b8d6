//! Finds the server program and its version.

use std::{
    env, fmt, io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use crate::{Process, ServerError};

const VARIABLE: &str = "LEASEHOLD_SERVER";
const NAMES: [&str; 2] = ["redis-server", "valkey-server"];
/// The oldest version (major, minor) that supports the lease functions.
const OLDEST: (u32, u32) = (7, 0);
/// A timeout, in case the program is not a server and never answers.
const VERSION_TIMEOUT: Duration = Duration::from_secs(5);

/// A `redis-server` or `valkey-server` program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerProgram {
    path: PathBuf,
    /// `Redis` or `Valkey`.
    kind: &'static str,
    version: String,
}

impl ServerProgram {
    /// Finds the program: `$LEASEHOLD_SERVER` (a path, or a name to look up in `$PATH`) if it is set, or else
    /// the first `redis-server`, then `valkey-server`, in `$PATH`.
    pub fn find() -> Result<Self, ServerError> {
        let path = match env::var_os(VARIABLE).filter(|value| !value.is_empty()) {
            Some(value) => {
                let named = PathBuf::from(value);
                let is_name = named.components().count() == 1;
                let found = is_name.then(|| in_path(&named)).flatten();
                found.unwrap_or(named)
            }
            None => NAMES.iter().find_map(|name| in_path(Path::new(name))).ok_or_else(not_found)?,
        };
        if !path.is_file() {
            return Err(ServerError(format!(
                "${VARIABLE} names {}, which is not a file: name a redis-server or valkey-server program, or unset it",
                path.display()
            )));
        }
        Self::at(path)
    }

    /// Uses the program at `path`, after asking for its version.
    pub fn at(path: impl Into<PathBuf>) -> Result<Self, ServerError> {
        let path = path.into();
        let wrong = |what: String| {
            ServerError(format!("{} {what}; name another server program in ${VARIABLE}", path.display()))
        };
        let answer = ask_version(&path).map_err(|error| wrong(format!("does not run: {error}")))?;
        let (kind, version) = parse_version(&answer).ok_or_else(|| {
            let answer: String = answer.lines().next().unwrap_or_default().chars().take(80).collect();
            wrong(format!("is not a Redis or Valkey server: it answers --version with {answer:?}"))
        })?;
        if major_minor(version).is_none_or(|found| found < OLDEST) {
            return Err(wrong(format!("is version {version}, but 7.0 is the oldest that will do")));
        }
        Ok(Self { kind, version: version.to_owned(), path })
    }

    /// The path of the program.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The version, such as `7.0.15`.
    #[must_use]
    pub fn version(&self) -> &str {
        &self.version
    }
}

/// `Redis 7.0.15`.
impl fmt::Display for ServerProgram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.version)
    }
}

fn not_found() -> ServerError {
    ServerError(format!(
        "found no redis-server or valkey-server in $PATH. Install one (Debian, Ubuntu: `apt-get install redis-server`; \
         macOS: `brew install redis`), or name one in ${VARIABLE}, or do without: `loadgen run --memory`"
    ))
}

/// The path of a program in `$PATH`.
#[must_use]
pub fn in_path(name: &Path) -> Option<PathBuf> {
    let dirs = env::var_os("PATH")?;
    env::split_paths(&dirs).map(|dir| dir.join(name)).find(|path| path.is_file())
}

fn ask_version(path: &Path) -> io::Result<String> {
    // Use a file, so that nothing must be read while waiting.
    let out = tempfile::tempfile()?;
    let mut command = Command::new(path);
    command.arg("--version").stdin(Stdio::null()).stdout(out.try_clone()?).stderr(out.try_clone()?);
    if Process::start(command)?.wait_within(VERSION_TIMEOUT)?.is_none() {
        return Err(io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {VERSION_TIMEOUT:?}")));
    }
    read_start(out)
}

/// Reads the child's output, up to a limit that no version reaches.
fn read_start(mut file: std::fs::File) -> io::Result<String> {
    use std::io::{Read, Seek};
    file.rewind()?;
    let mut bytes = Vec::new();
    file.take(4096).read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Parses `Redis server v=7.0.15 sha=...`, `Valkey server v=8.1.3 sha=...`, or `Server v=7.2.7 sha=...` of Valkey 7.2.
/// Warnings may precede this line.
fn parse_version(answer: &str) -> Option<(&'static str, &str)> {
    let starts = [("Redis", "Redis server v="), ("Valkey", "Valkey server v="), ("Valkey", "Server v=")];
    answer.lines().find_map(|line| {
        let (kind, rest) =
            starts.iter().find_map(|(kind, start)| Some((*kind, line.strip_prefix(start)?)))?;
        rest.split_whitespace().next().map(|version| (kind, version))
    })
}

fn major_minor(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split('.');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}
