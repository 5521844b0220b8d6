//! Runs a command under a lease, in its own process group.
//!
//! * `work`: acquires the lease, runs the command, and releases the lease.
//! * `watchdog`: two processes that stop the group before the lease ends, even if `leasehold` itself was
//!   killed or stopped.
//! * `task`: the command to run. `program`: whether this machine can run it. `output`: its output.
//! * `terminal`: control of the terminal. `signals`: signals to pass on to the command. `processes`: which
//!   processes belong to the command. `process_table`: what the system tells about them.

mod output;
mod process_table;
mod processes;
mod program;
mod signals;
mod task;
mod terminal;
mod warnings;
pub(crate) mod watchdog;
mod work;

use std::ffi::OsString;
use std::io::{self, PipeReader, Read as _};
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::time::Duration;

use leasehold::LeaseHandle;
use leasehold::internal::renewed_after;
use leasehold::internal::terminal::log;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::process::{WaitOptions, WaitStatus, wait, waitpid};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{self, Instant};

pub(crate) use self::output::Output;
pub(crate) use self::processes::Daemons;
pub(crate) use self::signals::Signals;
pub(crate) use self::task::Task;
use self::terminal::Terminal;
use self::watchdog::Watchdogs;
pub(crate) use self::work::{OUTAGE_MAX, Plan, connect, own_lease, work};
use crate::exit;

/// When to look for processes that outlive the command, how long they may keep running, and how long they may
/// take to stop.
const LEFTOVERS_LOOK: Duration = Duration::from_millis(100);
const LEFTOVERS_MAY_RUN: Duration = Duration::from_secs(1);
const LEFTOVERS_MAY_STOP: Duration = Duration::from_secs(5);

/// The process group of `leasehold`. In a container, that is group 1, but `killpg(1)` reaches every process.
const OWN_GROUP: Pid = Pid::from_raw(0);

/// How a command ended.
#[derive(Debug)]
struct Ending {
    /// The exit status, or 128 plus the number of the signal that ended the command.
    status: u8,
    /// Whether the command was stopped because its lease was about to end.
    is_stopped: bool,
    /// Whether a signal asked `leasehold` to end, or Ctrl-C the command.
    is_asked: bool,
    /// Whether the command ended by itself, but after its lease.
    is_late: bool,
}

/// A change of the command's process.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    /// It ended with this exit status, or 128 plus the number of the signal that ended it.
    Ended(u8),
    /// This signal stopped it.
    Stopped(Signal),
}

/// What to do with processes that outlive the command.
enum Leftovers {
    /// They have not been looked for yet.
    Unknown,
    /// They may still end by themselves.
    Run,
    /// They have been told to stop.
    Stop,
}

struct Job {
    lease: LeaseHandle,
    watchdogs: Watchdogs,
    terminal: Terminal,
    /// Whether the command has ever controlled the terminal.
    is_interactive: bool,
    /// Whether this process has told the command to stop.
    is_terminating: bool,
}

/// Runs a command. Returns when the command and its process group have ended.
///
/// # Errors
/// If the command could not be started.
async fn run(
    lease: LeaseHandle,
    command: &[OsString],
    output: &Output,
    daemons: Daemons,
    signals: &mut Signals,
) -> io::Result<Ending> {
    let (watchdogs, terminal) =
        (Watchdogs::start(&lease, daemons).map_err(watchdog::not_started)?, Terminal::open());
    if !lease.is_valid() {
        return Ok(Ending { status: exit::LOST, is_stopped: true, is_asked: false, is_late: false });
    }
    let is_interactive = terminal.is_for_one();
    let mut job = Job { lease, watchdogs, terminal, is_interactive, is_terminating: false };
    if is_interactive {
        job.terminal.give(job.group());
    }
    match job.spawn(command, output) {
        Ok((changes, gone)) => Ok(job.watch(changes, gone, signals).await),
        Err(error) => {
            job.terminal.take_back(job.group());
            Err(error)
        }
    }
}

impl Job {
    fn group(&self) -> Pid {
        self.watchdogs.run().group()
    }

    /// Sends a signal to the command's group. A watchdog passes it on to processes that have left the group.
    fn signal(&self, signal: Signal) {
        // This fails if no process is left.
        let _ = killpg(self.group(), signal);
    }

    /// Tells the command to stop.
    fn terminate(&mut self, signal: Signal) {
        self.is_terminating = true;
        self.watchdogs.run().terminate(signal);
        if self.lease.is_valid() {
            // They must know of its sessions if this process is killed now. Their own end is noticed elsewhere.
            let _ = self.watchdogs.follow(&self.lease);
        }
    }

    /// Starts the command. The first receiver reports when it stops or ends, the second when all processes
    /// that it started have ended.
    fn spawn(
        &mut self,
        command: &[OsString],
        output: &Output,
    ) -> io::Result<(mpsc::UnboundedReceiver<Change>, oneshot::Receiver<()>)> {
        let (program, arguments) = command.split_first().ok_or(io::ErrorKind::InvalidInput)?;
        // Every process that the command starts inherits one end of this pipe. The other end closes when the
        // last one exits.
        let (other_end, inherited) = io::pipe()?;
        fcntl_setfd(&inherited, FdFlags::empty())?;
        let mut command = Command::new(program);
        output.apply(&mut command)?;
        let child = command
            .args(arguments)
            .env("LEASEHOLD_NAME", self.lease.name())
            .env("LEASEHOLD_TOKEN", self.lease.fencing_token().to_string())
            .env("LEASEHOLD_REMAINING_MS", self.lease.remaining().as_millis().to_string())
            .env(processes::VARIABLE, self.watchdogs.run().path())
            .process_group(self.group().as_raw())
            .spawn()?;
        let (changed, changes) = mpsc::unbounded_channel();
        self.watchdogs.watch(Pid::from_raw(child.id().cast_signed()));
        let pid = rustix::process::Pid::from_child(&child);
        // A process that adopts orphans must wait for them too.
        let is_adopting = self.watchdogs.run().adopter() != 0;
        let next = move || {
            if is_adopting { wait(WaitOptions::UNTRACED) } else { waitpid(Some(pid), WaitOptions::UNTRACED) }
        };
        std::thread::spawn(move || {
            while let Ok(Some((child, status))) = next() {
                let Some(change) = Change::of(status).filter(|_| child == pid) else { continue };
                if changed.send(change).is_err() || matches!(change, Change::Ended(_)) {
                    return;
                }
            }
        });
        Ok((changes, when_closed(other_end)))
    }

    /// Waits until the command and everything it has started have ended. Meanwhile, passes the lease's
    /// deadline on to the watchdogs.
    async fn watch(
        &mut self,
        mut changes: mpsc::UnboundedReceiver<Change>,
        mut gone: oneshot::Receiver<()>,
        signals: &mut Signals,
    ) -> Ending {
        let lost = self.lease.lost();
        tokio::pin!(lost);
        let (mut status, mut is_lost, mut is_killed) = (None, false, false);
        let (mut is_asked, mut is_unwatched, mut is_late, mut is_closed) = (false, false, false, false);
        let mut follow = time::interval(self.watchdogs.period());
        follow.set_missed_tick_behavior(time::MissedTickBehavior::Delay);
        let mut generation = self.lease.generation();
        let mut leftovers = Leftovers::Unknown;
        let mut limit = Instant::now();
        loop {
            tokio::select! {
                // Check the command first: if it has already ended, later events did not stop it.
                biased;
                change = changes.recv(), if status.is_none() => match change {
                    Some(Change::Stopped(signal)) => self.handle_stop(signal).await,
                    ended => {
                        // Without an exit status, something else has waited for the process.
                        status = Some(if let Some(Change::Ended(status)) = ended { status } else { exit::FAILED });
                        is_late = !self.lease.is_valid();
                        limit = Instant::now() + LEFTOVERS_LOOK;
                    }
                },
                _ = &mut lost, if !is_lost => {
                    is_lost = true;
                    is_killed = status.is_none();
                    self.watchdogs.kill();
                }
                // A late renewal may come just before the watchdogs would act.
                renewed = renewed_after(&self.lease, generation) => {
                    generation = renewed;
                    follow.reset_immediately();
                }
                _ = follow.tick() => {
                    if !is_lost && !is_unwatched && self.watchdogs.follow(&self.lease).is_err() && status.is_none() {
                        is_unwatched = true;
                        log!("both watchdogs were killed, so the command is stopped: nothing else could stop it in time");
                        self.terminate(Signal::SIGTERM);
                    }
                }
                signal = signals.next() => {
                    is_asked |= signals.ends(signal);
                    if signal == Signal::SIGCONT {
                        self.resume();
                    } else if signals.ends(signal) {
                        self.terminate(signal);
                    } else if signal != Signal::SIGHUP {
                        self.signal(signal);
                    } else if status.is_none() {
                        // A service tells its workers to reload itself: the signal would end them.
                        let _ = kill(Pid::from_raw(self.watchdogs.run().command()), signal);
                    }
                }
                _ = &mut gone, if status.is_some() && !is_closed => {
                    is_closed = true;
                    // A process may have closed the pipe, and still run.
                    if self.watchdogs.names().is_none_or(|names| names.is_empty()) {
                        break;
                    }
                }
                () = time::sleep_until(limit), if status.is_some() => match self.handle_leftovers(&mut leftovers) {
                    Some(time) => limit = Instant::now() + time,
                    None => break,
                }
            }
        }
        // If the command was told to stop and then reports success, a script must not continue.
        let status = status.filter(|&status| status != 0 || !is_unwatched).unwrap_or(exit::FAILED);
        // Take the terminal back first, so that its foreground is never a group that no longer exists.
        self.terminal.take_back(self.group());
        let is_stopped = self.watchdogs.end() || is_killed;
        if self.is_interactive {
            self.terminal.take_back_from_dead();
        }
        if status == status_of(Signal::SIGINT) && !is_asked {
            is_asked = true;
            if self.is_interactive {
                // Ctrl-C reached only the command's group. A script that runs `leasehold` must end too.
                let _ = kill(OWN_GROUP, Signal::SIGINT);
            }
        }
        Ending { status, is_stopped, is_asked, is_late }
    }

    /// Handles processes that are still running after the command has ended. Returns the time until the next
    /// check, or `None` if there is nothing left to wait for.
    fn handle_leftovers(&mut self, leftovers: &mut Leftovers) -> Option<Duration> {
        // Ignore daemons that are spared: they may keep the inherited pipe open forever.
        let found = self.watchdogs.names();
        if found.as_ref().is_some_and(Vec::is_empty) {
            return None;
        }
        match leftovers {
            Leftovers::Unknown => {
                *leftovers = Leftovers::Run;
                Some(LEFTOVERS_MAY_RUN.saturating_sub(LEFTOVERS_LOOK))
            }
            Leftovers::Run => {
                *leftovers = Leftovers::Stop;
                let who = found.map_or_else(|| "processes".to_owned(), |found| found.join(", "));
                log!(
                    "the command has ended, but left {who} running; stopping what is left, and killing it within {} s",
                    LEFTOVERS_MAY_STOP.as_secs()
                );
                self.terminate(Signal::SIGTERM);
                Some(LEFTOVERS_MAY_STOP)
            }
            Leftovers::Stop => None,
        }
    }

    /// Handles a command that was stopped from the keyboard, or because it used the terminal in the
    /// background.
    async fn handle_stop(&mut self, signal: Signal) {
        if signal == Signal::SIGSTOP {
            self.watchdogs.wake();
            // Whoever stops the command suspends it for a moment.
            if self.is_terminating || self.watchdogs.are_stopping() {
                return;
            }
        }
        let wants_terminal = matches!(signal, Signal::SIGTTIN | Signal::SIGTTOU);
        if wants_terminal && self.terminal.is_ours() {
            self.is_interactive = true;
            return self.resume();
        }
        // Some editors stop with SIGSTOP on Ctrl-Z.
        let is_from_keyboard = signal == Signal::SIGTSTP || self.terminal.is_given_to(self.group());
        if !wants_terminal && !is_from_keyboard {
            return;
        }
        // Stop this process too, so that the shell sees that its job has stopped.
        self.terminal.take_back(self.group());
        // Round down, so that the message promises no more than the lease.
        let left_s = (self.lease.remaining().as_secs_f32() * 10.0).floor() / 10.0;
        log!("continue within {left_s:.1} s: a stopped job cannot renew its lease, and ends with it");
        let _ = kill(OWN_GROUP, Signal::SIGTSTP);
        // The process stops here, unless no shell could continue it.
        time::sleep(Duration::from_millis(50)).await;
        self.resume();
    }

    /// Continues the command, in the foreground if `leasehold` is there.
    fn resume(&self) {
        if self.is_interactive && self.terminal.is_ours() {
            self.terminal.give(self.group());
        }
        self.signal(Signal::SIGCONT);
    }
}

impl Change {
    /// How the process ended or stopped. `None` if it still runs.
    pub(crate) fn of(status: WaitStatus) -> Option<Self> {
        // `nix` does not know real-time signals, which may end or stop a process too.
        let signal = |number| u8::try_from(128 + number).unwrap_or(u8::MAX);
        let ended = status.exit_status().map(|status| u8::try_from(status & 0xff).unwrap_or(u8::MAX));
        match ended.or_else(|| status.terminating_signal().map(signal)) {
            Some(ended) => Some(Self::Ended(ended)),
            None => Signal::try_from(status.stopping_signal()?).ok().map(Self::Stopped),
        }
    }
}

/// The exit status that a shell shows for a process that a signal ended.
pub(crate) fn status_of(signal: Signal) -> u8 {
    u8::try_from(128 + signal as i32).unwrap_or(u8::MAX)
}

/// Resolves when no process has the other end of the pipe open.
fn when_closed(mut pipe: PipeReader) -> oneshot::Receiver<()> {
    let (sender, closed) = oneshot::channel();
    std::thread::spawn(move || {
        let _ = pipe.read_to_end(&mut Vec::new());
        sender.send(())
    });
    closed
}
