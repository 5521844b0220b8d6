//! Faults of a server, caused in the same way as in production.

use std::{
    fs::{self, File},
    io,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use crate::{CommandError, Data, Fsync, LinkDirection, LinkFault, Persistence, Proxy, Server, ServerOptions};

/// How long a server may take to show a fault.
const PATIENCE: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long a script may run before the server answers BUSY. No script of ours takes this long, even on a
/// busy machine.
const BUSY_MS: &str = "1000";
/// The delay per key while the server loads its data, in microseconds, and the number of keys with which
/// loading takes at least twenty seconds. Several scripts write them, because none may be busy for too long.
const LOAD_DELAY_US: &str = "100";
const LOAD_KEYS: usize = 130_000;
const LOAD_SCRIPT_KEYS: usize = 10_000;
/// How much faster the clock runs (ten per cent), and how far it jumps (an hour).
#[cfg(target_os = "linux")]
const FAST_PPM: i64 = 100_000;
#[cfg(target_os = "linux")]
const JUMP_MS: i64 = 3_600_000;

/// A fault of a server that was started with [`Fault::options`], and that clients reach through a [`Proxy`].
#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    /// The process was killed. Connections are refused.
    Killed,
    /// The process is paused (SIGSTOP).
    Hung,
    /// The process was killed, and restarted without data.
    RestartedEmpty,
    /// The process was killed, and restarted with the first half of its append-only file.
    RestartedFromOldData,
    /// All keys were deleted (FLUSHALL). The locks remain.
    Flushed,
    /// The function libraries were deleted (FUNCTION FLUSH), and with them all locks. The keys remain.
    FunctionsFlushed,
    /// The link to the server has a fault in both directions.
    Link(LinkFault),
    /// The password was changed, and all connections were closed.
    WrongPassword,
    /// The server has no memory left for writes.
    OutOfMemory,
    /// The server became a replica, and accepts no writes.
    ReadOnly,
    /// The server answers BUSY, because a script never ends.
    Busy,
    /// The server answers LOADING, because it is restarting and loads its data.
    Loading,
    /// The server's clock runs ten per cent fast.
    ClockFast,
    /// The server's clock has jumped ahead by an hour.
    ClockJumped,
}

/// Why a fault could not be caused.
type Failure = Box<dyn std::error::Error + Send + Sync>;

impl Fault {
    /// Options for a server that supports all of these faults.
    #[must_use]
    pub fn options() -> ServerOptions {
        let persistence = Persistence::AppendOnly(Fsync::Never);
        ServerOptions { persistence, own_clock: cfg!(target_os = "linux"), ..ServerOptions::default() }
            .setting("busy-reply-threshold", BUSY_MS)
            .setting("key-load-delay", LOAD_DELAY_US)
    }

    /// Causes the fault, and returns when it is in effect.
    pub fn inject(&self, server: &mut Server, proxy: &Proxy) -> Result<(), Failure> {
        match self {
            Self::Killed => server.kill()?,
            Self::Hung => server.pause()?,
            Self::RestartedEmpty => server.restart(Data::Discard)?,
            Self::RestartedFromOldData => {
                server.command(&["SET", "last", "write"])?;
                server.kill()?;
                halve_append_only_files(&server.dir().join("data"))?;
                server.restart(Data::Keep)?;
            }
            Self::Flushed => drop(server.command(&["FLUSHALL"])?),
            Self::FunctionsFlushed => drop(server.command(&["FUNCTION", "FLUSH"])?),
            Self::Link(fault) => drop(proxy.begin(LinkDirection::Both, *fault)),
            Self::WrongPassword => {
                server.command(&["CONFIG", "SET", "requirepass", "changed"])?;
                proxy.close_connections();
            }
            Self::OutOfMemory => drop(server.command(&["CONFIG", "SET", "maxmemory", "1"])?),
            Self::ReadOnly => drop(server.command(&["REPLICAOF", "127.0.0.1", "1"])?),
            Self::Busy => be_busy(server)?,
            Self::Loading => {
                let fill = "for i = ARGV[1], ARGV[2] do redis.call('SET', 'filler:' .. i, i) end";
                for first in (0..LOAD_KEYS).step_by(LOAD_SCRIPT_KEYS) {
                    let last = first + LOAD_SCRIPT_KEYS - 1;
                    server.command(&["EVAL", fill, "0", &first.to_string(), &last.to_string()])?;
                }
                server.begin_restart(Data::Keep)?;
                await_answer(server, "LOADING")?;
            }
            #[cfg(target_os = "linux")]
            Self::ClockFast => server.set_clock_rate(FAST_PPM)?,
            #[cfg(target_os = "linux")]
            Self::ClockJumped => server.step_clock(JUMP_MS)?,
            #[cfg(not(target_os = "linux"))]
            Self::ClockFast | Self::ClockJumped => {
                return Err("only Linux servers have their own clock".into());
            }
        }
        Ok(())
    }
}

/// Keeps the first half of each file. The server ignores an incomplete command at the end.
fn halve_append_only_files(data: &Path) -> io::Result<()> {
    for entry in fs::read_dir(data.join("appendonlydir"))? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with(".incr.aof") {
            let file = File::options().write(true).open(&path)?;
            file.set_len(file.metadata()?.len() / 2)?;
        }
    }
    Ok(())
}

fn be_busy(server: &Server) -> Result<(), Failure> {
    // The script continues after its caller disconnects.
    server.send(&["EVAL", "while true do end", "0"])?;
    await_answer(server, "BUSY")
}

/// Waits until the server replies with this error.
fn await_answer(server: &Server, word: &'static str) -> Result<(), Failure> {
    let end = Instant::now() + PATIENCE;
    while Instant::now() < end {
        match server.command_within(PATIENCE, &["GET", "any"]) {
            Err(CommandError::Refused { message, .. }) if message.starts_with(word) => return Ok(()),
            // A process that has just started refuses connections at first.
            _ => thread::sleep(POLL_INTERVAL),
        }
    }
    Err(format!("the server on port {} does not answer {word} within {PATIENCE:?}", server.port()).into())
}
