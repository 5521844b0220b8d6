//! A PostgreSQL server on this machine, if the programs are installed. PostgreSQL refuses to run as root, so
//! root starts it as another user.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

use rustix::fs::{Gid, Uid, chown};
use tempfile::TempDir;

use crate::{NotReady, Process, ReservedPort, Signal, Tool};

const READY_WITHIN: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// An immediate shutdown takes 5 s at most.
const STOP_WITHIN: Duration = Duration::from_secs(20);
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
    #[error("{what}; the end of its log:\n{log}")]
    NotReady {
        /// The program, and what it did.
        what: String,
        /// The last lines of its log.
        log: String,
    },
    /// The system's error.
    #[error("PostgreSQL: {0}")]
    Io(#[from] io::Error),
}

impl PostgresError {
    pub(crate) fn not_ready(program: &str, what: &NotReady, process: &Process) -> Self {
        Self::NotReady { what: format!("{program} {what}"), log: process.log_tail() }
    }
}

/// A server on a free port. Dropping it ends the process and removes its directory.
#[derive(Debug)]
pub struct PostgresServer {
    programs: PathBuf,
    user: Option<(u32, u32)>,
    dir: TempDir,
    port: ReservedPort,
    process: Option<Process>,
}

impl PostgresServer {
    /// The server that all running tests of this process share. Under nextest, that is one test.
    pub fn shared() -> Result<Arc<Self>, PostgresError> {
        static SHARED: Mutex<Weak<PostgresServer>> = Mutex::new(Weak::new());
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let server = shared.upgrade().map_or_else(|| Self::start().map(Arc::new), Ok)?;
        *shared = Arc::downgrade(&server);
        Ok(server)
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
        let mut programs = Tool::Postgres.find().ok_or(PostgresError::NotInstalled)?;
        programs.pop();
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
        self.process.as_ref().map(Process::id)
    }

    /// Pauses the server and its session processes.
    pub fn pause(&self) -> io::Result<()> {
        self.process()?.pause()
    }

    /// Resumes a paused server.
    pub fn resume(&self) -> io::Result<()> {
        self.process()?.resume()
    }

    /// Kills the server and its session processes.
    pub fn kill(&mut self) -> io::Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.kill().map(drop))
    }

    /// Ends the server cleanly, without waiting for its clients (a fast shutdown).
    pub fn stop(&mut self) -> io::Result<()> {
        self.process.take().map_or(Ok(()), |mut process| process.stop(Signal::INT, STOP_WITHIN).map(drop))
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
                Err(PostgresError::NotReady { log, .. })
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
        let (port, data) = (self.port().to_string(), self.data());
        let mut command = self.command("postgres");
        command
            .arg("-D")
            .arg(&data)
            .args(["-p", &port, "-h", "127.0.0.1", "-k", "", "-N", &CONNECTIONS_MAX.to_string()])
            // The data of a run is not worth waiting for the disk.
            .args(["-c", "fsync=off", "-c", "shared_buffers=16MB"]);
        let mut is_ready = self.command("pg_isready");
        is_ready.args(["--quiet", "-h", "127.0.0.1", "-p", &port]);
        let address = (Ipv4Addr::LOCALHOST, self.port());
        let mut process = Process::start_logged(command, &self.dir.path().join("server.log"))?;
        let ready = process.await_ready(READY_WITHIN, || {
            TcpStream::connect(address)?;
            // The server accepts connections slightly before it answers them.
            if is_ready.status()?.success() { Ok(()) } else { Err(io::Error::other("it is still starting")) }
        });
        ready.map_err(|what| PostgresError::not_ready("PostgreSQL", &what, &process))?;
        self.process = Some(process);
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

    fn process(&self) -> io::Result<&Process> {
        self.process.as_ref().ok_or_else(|| io::Error::other("the server does not run"))
    }
}

impl Drop for PostgresServer {
    fn drop(&mut self) {
        // A killed server leaves shared memory behind, which Linux limits.
        if let Some(mut process) = self.process.take()
            && let Err(error) = process.stop(Signal::QUIT, STOP_WITHIN)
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

/// The user and group id of an unprivileged user.
fn user() -> Option<(u32, u32)> {
    let passwd = fs::read_to_string("/etc/passwd").ok()?;
    USERS.iter().find_map(|user| {
        let line = passwd.lines().find(|line| line.split(':').next() == Some(user))?;
        let mut fields = line.split(':').skip(2);
        Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
    })
}
