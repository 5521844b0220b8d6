//! Finds the programs that only some tests need, and skips a test that lacks something.

use std::{
    env, fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
    thread,
};

use crate::in_path;

/// The directory of PostgreSQL's programs on Debian, by version. It is not in `$PATH`.
const DEBIAN_POSTGRES: &str = "/usr/lib/postgresql";

/// A program that some tests need. `scripts/with-tools` provides these on Debian and Ubuntu.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    /// PostgreSQL's server. Its other programs are in the same directory.
    Postgres,
    /// The connection pooler for PostgreSQL.
    PgBouncer,
    /// etcd's server.
    Etcd,
    /// Prometheus's server.
    Prometheus,
    /// Prometheus's checker of metrics and rules.
    Promtool,
    /// Chromium or Chrome.
    Chromium,
    /// `pgrep`, which comes with `pkill` and `ps`.
    Pgrep,
}

impl Tool {
    /// The path of the program, if it is installed.
    #[must_use]
    pub fn find(self) -> Option<PathBuf> {
        if self == Self::Postgres {
            return postgres();
        }
        // Joining an absolute path replaces the directory of `$PATH`.
        self.names_and_package().0.iter().find_map(|name| in_path(Path::new(name)))
    }

    /// Like [`find`](Self::find), but reports the calling test as [skipped](skip) if the program is missing.
    ///
    /// ```no_run
    /// let Some(promtool) = leasehold_test_servers::Tool::Promtool.or_skip() else { return };
    /// ```
    ///
    /// # Panics
    /// Like [`skip`].
    #[must_use]
    #[track_caller]
    pub fn or_skip(self) -> Option<PathBuf> {
        let found = self.find();
        if found.is_none() {
            skip(&self.missing());
        }
        found
    }

    /// Says that the program is missing, and how to get it.
    #[must_use]
    pub fn missing(self) -> String {
        let (names, package) = self.names_and_package();
        format!("no {} found; install it (Debian: apt-get install {package})", names[0])
    }

    const fn names_and_package(self) -> (&'static [&'static str], &'static str) {
        match self {
            Self::Postgres => (&["postgres"], "postgresql"),
            Self::PgBouncer => (&["pgbouncer", "/usr/sbin/pgbouncer"], "pgbouncer"),
            Self::Etcd => (&["etcd"], "etcd-server"),
            Self::Prometheus => (&["prometheus"], "prometheus"),
            Self::Promtool => (&["promtool"], "prometheus"),
            Self::Chromium => (&["chromium", "chromium-browser", "google-chrome"], "chromium"),
            Self::Pgrep => (&["pgrep"], "procps"),
        }
    }
}

/// Reports that the calling test is skipped. `reason` says what is missing, and how to get it.
///
/// Call it on the test's own thread, whose name is the test's. `make test` lists all these reports at its end.
///
/// # Panics
/// If `$LEASEHOLD_SKIP_NOTHING` is set.
#[track_caller]
pub fn skip(reason: &str) {
    let is_allowed = env::var_os("LEASEHOLD_SKIP_NOTHING").is_none_or(|value| value.is_empty());
    assert!(is_allowed, "{reason}; LEASEHOLD_SKIP_NOTHING forbids skipping this test");
    let line = format!("SKIPPED {}: {reason}\n", thread::current().name().unwrap_or("a test"));
    // Bypass the captured output, which is not shown for passing tests. nextest captures standard error too. One write
    // keeps the line whole.
    let list =
        env::var_os("LEASEHOLD_TEST_SKIPS").and_then(|path| fs::File::options().append(true).open(path).ok());
    let _ = match list {
        Some(mut list) => list.write_all(line.as_bytes()),
        None => io::stderr().write_all(line.as_bytes()),
    };
}

/// The server of the latest version that Debian's packages have installed, or the one in `$PATH`.
fn postgres() -> Option<PathBuf> {
    let version = |dir: &PathBuf| dir.file_name()?.to_str()?.parse::<u32>().ok();
    let installed = fs::read_dir(DEBIAN_POSTGRES).into_iter().flatten().flatten();
    let mut debian: Vec<PathBuf> = installed.map(|entry| entry.path()).collect();
    debian.sort_by_key(version);
    let path = env::var_os("PATH").unwrap_or_default();
    let mut bins = debian.iter().rev().map(|dir| dir.join("bin")).chain(env::split_paths(&path));
    // The package of the client has a directory too.
    let bin = bins.find(|bin| bin.join("initdb").is_file() && bin.join("postgres").is_file())?;
    Some(bin.join("postgres"))
}
