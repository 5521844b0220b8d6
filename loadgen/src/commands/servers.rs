//! `loadgen servers`: runs three local servers in a background process.
//!
//! That process locks the state file while it is alive. If the file can be locked, its process has ended.

use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use clap::Subcommand;
use leasehold::{Client, admin};
use leasehold_test_servers::{RedisServers, Server, ServerOptions, StartError};
use loadgen_record::{Error, Exit};
use rustix::fs::{FlockOperation, OFlags, flock};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};

const END_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  loadgen servers up --port 7001
  loadgen servers down")]
pub(crate) enum ServersCommand {
    /// Start three servers in the background, and print their URLs
    Up {
        /// The first of three ports [default: free ports]
        #[arg(long, value_name = "PORT")]
        port: Option<u16>,
    },
    /// Stop the servers
    Down,
    /// Print the URLs of the running servers
    Status,
    /// The background process that owns the servers; started by `up`
    #[command(hide = true)]
    Own {
        #[arg(long)]
        port: Option<u16>,
    },
}

/// The contents of the state file.
#[derive(Debug, Serialize, Deserialize)]
struct State {
    owner: i32,
    urls: Vec<String>,
}

/// Runs a subcommand.
pub(crate) fn run(command: &ServersCommand) -> Result<Exit, Error> {
    match command {
        ServersCommand::Up { port } => up(*port),
        ServersCommand::Down => down(),
        ServersCommand::Status => status(),
        ServersCommand::Own { port } => own(*port),
    }
}

fn up(port: Option<u16>) -> Result<Exit, Error> {
    if let Some(state) = running()? {
        return Err(format!(
            "the servers are already running at {}; `loadgen servers down` stops them",
            state.urls.join(",")
        )
        .into());
    }
    let mut owner = Command::new(std::env::current_exe()?);
    owner.args(["servers", "own"]);
    if let Some(port) = port {
        owner.args(["--port", &port.to_string()]);
    }
    let mut owner = owner.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let answer = owner.stdout.take().map(BufReader::new).map(|mut pipe| {
        let mut line = String::new();
        pipe.read_line(&mut line).map(|_| line)
    });
    let answer = answer.transpose()?.unwrap_or_default();
    match answer.trim_end().split_once(' ') {
        Some(("up", urls)) => {
            say!("{urls}");
            log!("three servers run until `loadgen servers down`:");
            log!("  loadgen run --endpoints {urls}");
            Ok(Exit::Fine)
        }
        Some(("failed", reason)) => Err(reason.replace('\u{1f}', "\n").into()),
        _ => Err("the process that starts the servers ended without an error message".into()),
    }
}

/// The background process. It prints one line about the start, and runs the servers until it is told to stop.
fn own(port: Option<u16>) -> Result<Exit, Error> {
    // Leave the terminal's session, so that ctrl-C does not end the servers.
    rustix::process::setsid().map_err(io::Error::from)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let _guard = runtime.enter();
    let mut interrupts = loadgen_engine::system::process::Interrupts::new()?;
    let started = RedisServers::start_with(ServerOptions { port, ..ServerOptions::default() })
        .map_err(|error: StartError| error.to_string())
        .and_then(|servers| {
            // The servers are new, so they have never voted.
            let declared = runtime.block_on(admin::declare_new(Client::builder().endpoints(servers.urls())));
            declared.map(|()| servers).map_err(|error| error.to_string())
        })
        .and_then(|servers| {
            write_state(&servers).map(|file| (servers, file)).map_err(|error| error.to_string())
        });
    let answer = match &started {
        Ok((servers, _)) => format!("up {}", servers.urls().join(",")),
        Err(reason) => format!("failed {}", reason.replace('\n', "\u{1f}")),
    };
    writeln!(io::stdout(), "{answer}")?;
    let Ok((servers, _locked)) = started else { return Ok(Exit::Usage) };
    runtime.block_on(interrupts.next());
    drop(servers);
    let path = state_path();
    std::fs::remove_file(&path).map_err(|error| wrong_state(&path, error))?;
    Ok(Exit::Fine)
}

fn down() -> Result<Exit, Error> {
    let Some(state) = running()? else {
        say!("no servers are running");
        return Ok(Exit::Fine);
    };
    let pid = Pid::from_raw(state.owner).ok_or("the state file names no process")?;
    kill_process(pid, Signal::TERM).map_err(io::Error::from)?;
    let deadline = Instant::now() + END_TIMEOUT;
    // The process is not a child of this one, so watch its lock on the state file instead.
    while running()?.is_some() {
        if Instant::now() >= deadline {
            return Err(format!(
                "the process {}, which owns the servers, did not end within {END_TIMEOUT:?}",
                state.owner
            )
            .into());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    say!("stopped {}", state.urls.join(","));
    Ok(Exit::Fine)
}

fn status() -> Result<Exit, Error> {
    match running()? {
        Some(state) => say!("{}", state.urls.join(",")),
        None => say!("no servers are running"),
    }
    Ok(Exit::Fine)
}

fn wrong_state(path: &Path, error: io::Error) -> Error {
    format!("{}: {error}; this file names the running servers", path.display()).into()
}

/// The state file, if its process is alive.
fn running() -> Result<Option<State>, Error> {
    let path = state_path();
    let wrong = |error| wrong_state(&path, error);
    let mut file = match open(&path, false) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(wrong(error)),
    };
    if flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() {
        return Ok(None);
    }
    let mut text = String::new();
    file.read_to_string(&mut text).map_err(wrong)?;
    serde_json::from_str(&text).map(Some).map_err(|error| wrong(error.into()))
}

/// Writes the state file, and returns it locked.
fn write_state(servers: &RedisServers) -> io::Result<File> {
    let mut file = open(&state_path(), true)?;
    flock(&file, FlockOperation::NonBlockingLockExclusive)?;
    let owner = rustix::process::getpid().as_raw_nonzero().get();
    let state = State { owner, urls: servers.servers().iter().map(Server::url).collect() };
    file.set_len(0)?;
    file.rewind()?;
    file.write_all(serde_json::to_string(&state)?.as_bytes())?;
    Ok(file)
}

/// Opens the file only if it belongs to this user and is not a link, because every user may write to the
/// directory.
fn open(path: &PathBuf, create: bool) -> io::Result<File> {
    let no_link = i32::try_from(OFlags::NOFOLLOW.bits()).unwrap_or(0);
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(create)
        .truncate(false)
        .mode(0o600)
        .custom_flags(no_link)
        .open(path)?;
    if file.metadata()?.uid() == rustix::process::getuid().as_raw() {
        Ok(file)
    } else {
        Err(io::Error::new(io::ErrorKind::PermissionDenied, "it belongs to another user"))
    }
}

fn state_path() -> PathBuf {
    let dir = std::env::var_os("XDG_RUNTIME_DIR").map_or_else(std::env::temp_dir, PathBuf::from);
    dir.join(format!("leasehold-test-servers-{}.json", rustix::process::getuid().as_raw()))
}
