//! A PostgreSQL server on this machine, if the programs are installed. PostgreSQL refuses to run as root, so
//! root starts it as another user.

use std::fs;
use std::io::{self, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use rustix::fs::{Gid, Uid, chown};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::ReservedPort;

const READY_WITHIN: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The directory of the programs on Debian, by version.
const DEBIAN: &str = "/usr/lib/postgresql";
/// Unprivileged users, preferably the server's own.
const USERS: [&str; 2] = ["postgres", "nobody"];
const CONNECTIONS_MAX: u32 = 1_100;

/// Why the server could not be started.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PostgresError {
    /// The programs are not installed.
    #[error(
        "no initdb and postgres found; install PostgreSQL (Debian: apt-get install postgresql), or name a server with --endpoints postgres://user@host/db"
    )]
    NotInstalled,
    /// The server has started, but accepts no connections.
    #[error("PostgreSQL did not answer within {} s: {log}", READY_WITHIN.as_secs())]
    NotReady {
        /// Its log.
        log: String,
    },
    /// The system's error.
    #[error("PostgreSQL: {0}")]
    Io(#[from] io::Error),
}

/// A server on a free port. Dropping it ends the process and removes its directory.
#[derive(Debug)]
pub struct PostgresServer {
    programs: PathBuf,
    user: Option<(u32, u32)>,
    dir: TempDir,
    port: ReservedPort,
    process: Option<Child>,
}

impl PostgresServer {
    /// The server that all running tests of this process share. `None`, with a message, if PostgreSQL is not
    /// installed.
    ///
    /// # Panics
    /// If it cannot be started, or must not be skipped.
    pub fn shared() -> Option<Arc<Self>> {
        static SHARED: Mutex<Weak<PostgresServer>> = Mutex::new(Weak::new());
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let server = match shared.upgrade().map_or_else(|| Self::start().map(Arc::new), Ok) {
            Err(PostgresError::NotInstalled) if std::env::var_os("LEASEHOLD_SKIP_NOTHING").is_none() => {
                // Bypass the captured output, which is not shown for passing tests.
                drop(io::stderr().write_all(b"SKIPPED: PostgreSQL is not installed here\n"));
                return None;
            }
            server => server.unwrap_or_else(|error| panic!("{error}")),
        };
        *shared = Arc::downgrade(&server);
        Some(server)
    }

    /// Starts a server with an empty database, and returns when it accepts connections.
    pub fn start() -> Result<Self, PostgresError> {
        let mut server = Self::prepare()?;
        let data = server.data();
        server.run_to_end("initdb", |initdb| {
            initdb
                .args([
                    "--username=leasehold",
                    "--auth=trust",
                    "--no-sync",
                    "--encoding=UTF8",
                    "--locale=C",
                    "-D",
                ])
                .arg(&data)
        })?;
        server.launch()?;
        Ok(server)
    }

    /// Creates the directory and reserves the port for a server without data.
    pub(crate) fn prepare() -> Result<Self, PostgresError> {
        let programs = programs().ok_or(PostgresError::NotInstalled)?;
        let (dir, user) = own_dir("leasehold-postgres-")?;
        let port = ReservedPort::free()?;
        Ok(Self { programs, user, dir, port, process: None })
    }

    /// Runs a PostgreSQL program as the server's user, and returns its output.
    pub(crate) fn run_to_end(
        &self,
        program: &'static str,
        arguments: impl FnOnce(&mut Command) -> &mut Command,
    ) -> Result<Vec<u8>, PostgresError> {
        let output = arguments(&mut self.command(program)).output()?;
        if output.status.success() {
            return Ok(output.stdout);
        }
        let log = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        Err(io::Error::other(format!("{program} failed: {log}")).into())
    }

    /// `postgres://leasehold@127.0.0.1:PORT/postgres`
    #[must_use]
    pub fn url(&self) -> String {
        format!("postgres://leasehold@127.0.0.1:{}/postgres", self.port())
    }

    /// The loopback port on which it listens.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// The process id, if the server is running.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.process.as_ref().map(Child::id)
    }

    /// Pauses the server and its session processes.
    pub fn pause(&self) -> io::Result<()> {
        self.signal_all(Signal::STOP)
    }

    /// Resumes a paused server.
    pub fn resume(&self) -> io::Result<()> {
        self.signal_all(Signal::CONT)
    }

    /// Kills the server. Its session processes end by themselves.
    pub fn kill(&mut self) -> io::Result<()> {
        self.signal_all(Signal::KILL).unwrap_or_default();
        let Some(mut process) = self.process.take() else { return Ok(()) };
        process.kill()?;
        process.wait().map(drop)
    }

    /// Kills the server, and restarts it with its data on the same port. Advisory locks are lost, because
    /// they exist only in memory.
    pub fn restart(&mut self) -> Result<(), PostgresError> {
        self.kill()?;
        // A killed server leaves a pid file, and that id may belong to another process now.
        match fs::remove_file(self.data().join("postmaster.pid")) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
            _ => {}
        }
        let deadline = Instant::now() + READY_WITHIN;
        loop {
            match self.launch() {
                // The killed server's last session has not ended yet.
                Err(PostgresError::NotReady { log })
                    if log.lines().rev().take(3).any(|line| line.contains("is still in use"))
                        && Instant::now() < deadline =>
                {
                    std::thread::sleep(LOOK_EVERY);
                }
                outcome => return outcome,
            }
        }
    }

    pub(crate) fn launch(&mut self) -> Result<(), PostgresError> {
        let log = self.dir.path().join("server.log");
        let file = fs::File::options().create(true).append(true).open(&log)?;
        let (port, data) = (self.port().to_string(), self.data());
        let mut command = self.command("postgres");
        command
            .arg("-D")
            .arg(&data)
            .args(["-p", &port, "-h", "127.0.0.1", "-k", "", "-N", &CONNECTIONS_MAX.to_string()])
            // The data of a run is not worth waiting for the disk.
            .args(["-c", "fsync=off", "-c", "shared_buffers=16MB"])
            .stdout(Stdio::from(file.try_clone()?))
            .stderr(Stdio::from(file));
        let mut is_ready = self.command("pg_isready");
        is_ready.args(["--quiet", "-h", "127.0.0.1", "-p", &port]);
        let address = (Ipv4Addr::LOCALHOST, self.port());
        // Restarts may run on a thread that ends soon, so use the spawner.
        let child = self.process.insert(crate::spawn(command)?);
        let deadline = Instant::now() + READY_WITHIN;
        // The server accepts connections slightly before it answers them.
        while TcpStream::connect(address).is_err() || !is_ready.status()?.success() {
            if child.try_wait()?.is_some() || Instant::now() >= deadline {
                let log = fs::read_to_string(&log)?;
                return Err(PostgresError::NotReady { log: log.trim().to_owned() });
            }
            std::thread::sleep(LOOK_EVERY);
        }
        Ok(())
    }

    /// A command for one of the programs, as the right user. Where the system supports it, it ends with this
    /// process.
    fn command(&self, program: &str) -> Command {
        let mut command = as_user(self.user, &self.programs.join(program));
        command.current_dir(self.dir.path()).stdin(Stdio::null());
        command
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    fn signal_all(&self, signal: Signal) -> io::Result<()> {
        let pid = self.pid().ok_or_else(|| io::Error::other("the server does not run"))?;
        let sessions = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children")).unwrap_or_default();
        let sessions = sessions.split_whitespace().filter_map(|pid| pid.parse().ok());
        // Signal the server first, so that it cannot start another session meanwhile.
        for pid in [i32::try_from(pid).unwrap_or(i32::MAX)].into_iter().chain(sessions) {
            if let Some(pid) = Pid::from_raw(pid) {
                // A session may have ended already.
                kill_process(pid, signal).unwrap_or_default();
            }
        }
        Ok(())
    }
}

impl Drop for PostgresServer {
    fn drop(&mut self) {
        // An immediate shutdown takes 5 s at most. A killed server leaves shared memory behind, which Linux limits.
        let told = self.resume().and_then(|()| self.signal_all(Signal::QUIT));
        if let Some(mut process) = self.process.take()
            && let Err(error) = told.and_then(|()| process.wait())
        {
            eprintln!("PostgreSQL could not be ended: {error}");
        }
    }
}

/// A new directory, and the user who owns it and runs the programs there, if this process runs as root.
pub(crate) fn own_dir(prefix: &str) -> io::Result<(TempDir, Option<(u32, u32)>)> {
    let dir = tempfile::Builder::new().prefix(prefix).tempdir()?;
    if !rustix::process::geteuid().is_root() {
        return Ok((dir, None));
    }
    let missing = "it does not run as root, and there is no other user to run it as";
    let (uid, gid) = user().ok_or_else(|| io::Error::other(missing))?;
    chown(dir.path(), Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))?;
    Ok((dir, Some((uid, gid))))
}

/// A command that runs as another user, if there is one, and then ends with this process.
pub(crate) fn as_user(user: Option<(u32, u32)>, program: &Path) -> Command {
    let Some((uid, gid)) = user else { return Command::new(program) };
    let mut command = Command::new("setpriv");
    command.args([format!("--reuid={uid}"), format!("--regid={gid}")]);
    command.args(["--clear-groups", "--pdeathsig", "KILL", "--"]).arg(program);
    command
}

/// The directory of the latest installed version, or the one in `$PATH`.
fn programs() -> Option<PathBuf> {
    let versions = fs::read_dir(DEBIAN).into_iter().flatten().flatten().map(|entry| entry.path().join("bin"));
    let mut debian: Vec<PathBuf> = versions.filter(|bin| has_both(bin)).collect();
    debian.sort_by_key(|bin| {
        let version = bin.parent().and_then(Path::file_name).and_then(|name| name.to_str());
        version.and_then(|version| version.parse::<u32>().ok())
    });
    let path = std::env::var_os("PATH").unwrap_or_default();
    debian.pop().or_else(|| std::env::split_paths(&path).find(|bin| has_both(bin)))
}

fn has_both(bin: &Path) -> bool {
    bin.join("initdb").is_file() && bin.join("postgres").is_file()
}

/// The user and group id of an unprivileged user.
fn user() -> Option<(u32, u32)> {
    let passwd = fs::read_to_string("/etc/passwd").ok()?;
    USERS.iter().find_map(|user| {
        let line = passwd.lines().find(|line| line.split(':').next() == Some(user))?;
        let mut fields = line.split(':').skip(2);
        Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
    })
}
