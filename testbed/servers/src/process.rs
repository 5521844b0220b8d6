//! A child process that can be awaited, paused, resumed and killed, and that never outlives its owner.

use std::{
    fmt,
    fs::{self, File},
    io,
    path::Path,
    process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus},
    thread,
    time::{Duration, Instant},
};

use rustix::io::{Errno, retry_on_intr};
use rustix::process::{
    Pid, Signal, WaitId, WaitIdOptions, WaitIdStatus, kill_process, kill_process_group, waitid,
};

use crate::log::Log;

/// How long a process may take to pause. Normally, this takes microseconds.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Not every system has an event for waiting with a deadline. The interval doubles from the first to the last.
const POLL_FIRST: Duration = Duration::from_micros(50);
const POLL_LAST: Duration = Duration::from_millis(20);
/// How many descendants are looked for, in case a program forks without end.
const DESCENDANTS_MAX: usize = 10_000;

/// A running program. Dropping it kills the program.
///
/// It leads a process group of its own, so Ctrl-C in the terminal does not reach it. On Linux, it is killed
/// when this process ends for any reason.
///
/// [`pause`](Self::pause), [`resume`](Self::resume) and [`kill`](Self::kill) act on its whole group. On Linux
/// they also reach descendants that have left the group, as PostgreSQL's sessions do.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: Option<Log>,
    /// Set once the child has been waited for. Its id may then belong to another process.
    status: Option<ExitStatus>,
}

/// Why a process did not become ready. The message continues a sentence that begins with the program's name.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotReady {
    /// The process has ended.
    #[error("ended at once ({0})")]
    Ended(ExitStatus),
    /// The process is still running.
    #[error("did not answer within {timeout:?} ({reason})")]
    Silent {
        /// How long it had.
        timeout: Duration,
        /// The error of the last probe.
        reason: String,
    },
    /// The system's error.
    #[error("cannot be watched: {0}")]
    Io(#[from] io::Error),
}

impl Process {
    /// Starts the command, with the input and output that it is set up for.
    pub fn start(command: Command) -> io::Result<Self> {
        Ok(Self { child: crate::spawn(command)?, log: None, status: None })
    }

    /// Starts the command, and appends its output and its errors to the file `log`.
    pub fn start_logged(mut command: Command, log: &Path) -> io::Result<Self> {
        let file = File::options().create(true).append(true).open(log);
        let file =
            file.map_err(|error| io::Error::other(format!("cannot write {}: {error}", log.display())))?;
        command.stdout(file.try_clone()?).stderr(file);
        let log = Some(Log::from_end(log));
        Ok(Self { child: crate::spawn(command)?, log, status: None })
    }

    /// The process id, which is also that of its group.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Takes the pipe to its input, if the command asked for one.
    pub fn take_stdin(&mut self) -> Option<ChildStdin> {
        self.child.stdin.take()
    }

    /// Takes the pipe from its output, if the command asked for one.
    pub fn take_stdout(&mut self) -> Option<ChildStdout> {
        self.child.stdout.take()
    }

    /// Takes the pipe from its errors, if the command asked for one.
    pub fn take_stderr(&mut self) -> Option<ChildStderr> {
        self.child.stderr.take()
    }

    /// The last lines that this process wrote to its log, indented for an error message. Empty unless it was
    /// started with [`start_logged`](Self::start_logged).
    #[must_use]
    pub fn log_tail(&self) -> String {
        self.log.as_ref().map(Log::tail).unwrap_or_default()
    }

    /// Calls `probe` until it succeeds. Fails if the process ends, or `timeout` passes.
    pub fn await_ready<E: fmt::Display>(
        &mut self,
        timeout: Duration,
        mut probe: impl FnMut() -> Result<(), E>,
    ) -> Result<(), NotReady> {
        let mut reason = String::new();
        let ready = poll(timeout, || {
            // Ask first, and check the process afterwards: then the process that replied still exists.
            let answer = probe().map_err(|error| reason = error.to_string());
            match self.exit_status()? {
                Some(status) => Err(NotReady::Ended(status)),
                None => Ok(answer.ok()),
            }
        })?;
        ready.ok_or(NotReady::Silent { timeout, reason })
    }

    /// Sends a signal to the process alone. Fails with [`NotFound`](io::ErrorKind::NotFound) if it is known to
    /// have ended.
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        Ok(kill_process(self.pid()?, signal)?)
    }

    /// Pauses the process (SIGSTOP), and returns when it has stopped. Fails with
    /// [`NotFound`](io::ErrorKind::NotFound) if it has ended.
    pub fn pause(&self) -> io::Result<()> {
        self.signal(Signal::STOP)?;
        let change = poll(PAUSE_TIMEOUT, || self.peek(WaitIdOptions::STOPPED | WaitIdOptions::EXITED))?;
        if !change.ok_or(io::ErrorKind::TimedOut)?.stopped() {
            return Err(has_ended());
        }
        // Only now, because it cannot start another child any more.
        self.signal_all(Signal::STOP)
    }

    /// Resumes a paused process (SIGCONT). Fails like [`signal`](Self::signal).
    pub fn resume(&self) -> io::Result<()> {
        self.signal_all(Signal::CONT)
    }

    /// Whether the process is paused, whoever paused it.
    pub fn is_paused(&self) -> io::Result<bool> {
        if self.status.is_some() {
            return Ok(false);
        }
        let change = self.peek(WaitIdOptions::STOPPED | WaitIdOptions::EXITED)?;
        Ok(change.is_some_and(|change| change.stopped()))
    }

    /// Kills the process (SIGKILL), even if it is paused, and waits for its end. Returns its own exit status
    /// if it had ended already.
    pub fn kill(&mut self) -> io::Result<ExitStatus> {
        if let Some(status) = self.status {
            return Ok(status);
        }
        self.signal_all(Signal::KILL)?;
        // This needs no timeout, because a process cannot block SIGKILL.
        Ok(*self.status.insert(self.child.wait()?))
    }

    /// Asks the process to end with `signal`, even if it is paused. Kills it after `grace`.
    pub fn stop(&mut self, signal: Signal, grace: Duration) -> io::Result<ExitStatus> {
        if self.exit_status()?.is_none() {
            self.resume()?;
            self.signal(signal)?;
            self.wait_within(grace)?;
        }
        self.kill()
    }

    /// How the process ended, or `None` while it runs or is paused. What it has left in its group is killed.
    pub fn exit_status(&mut self) -> io::Result<Option<ExitStatus>> {
        if self.status.is_none() && self.peek(WaitIdOptions::EXITED)?.is_none() {
            return Ok(None);
        }
        self.kill().map(Some)
    }

    /// Waits up to `timeout` for an [`exit_status`](Self::exit_status).
    pub fn wait_within(&mut self, timeout: Duration) -> io::Result<Option<ExitStatus>> {
        poll(timeout, || self.exit_status())
    }

    fn pid(&self) -> io::Result<Pid> {
        if self.status.is_some() { Err(has_ended()) } else { Ok(Pid::from_child(&self.child)) }
    }

    /// Looks for a change of state without consuming it, so that the ids of the process and its group stay ours.
    fn peek(&self, changes: WaitIdOptions) -> io::Result<Option<WaitIdStatus>> {
        let (pid, options) = (self.pid()?, changes | WaitIdOptions::NOWAIT | WaitIdOptions::NOHANG);
        Ok(retry_on_intr(|| waitid(WaitId::Pid(pid), options))?)
    }

    fn signal_all(&self, signal: Signal) -> io::Result<()> {
        let pid = self.pid()?;
        // Find them first: orphans get another parent.
        let descendants = descendants(pid);
        match kill_process(pid, signal) {
            // Some systems refuse signals to a process that has ended.
            Ok(()) | Err(Errno::SRCH) => {}
            Err(errno) => return Err(errno.into()),
        }
        // These may have ended already.
        let _ = kill_process_group(pid, signal);
        for descendant in descendants {
            let _ = kill_process(descendant, signal);
        }
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            // A destructor cannot return the error, but a remaining process must not go unnoticed.
            eprintln!("process {} could not be ended: {error}", self.id());
        }
    }
}

fn has_ended() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "the process has ended")
}

/// Calls `look` until it finds something, or `timeout` has passed.
fn poll<T, E>(timeout: Duration, mut look: impl FnMut() -> Result<Option<T>, E>) -> Result<Option<T>, E> {
    let (start, mut interval) = (Instant::now(), POLL_FIRST);
    loop {
        let found = look()?;
        if found.is_some() || start.elapsed() >= timeout {
            return Ok(found);
        }
        thread::sleep(interval);
        interval = (interval * 2).min(POLL_LAST);
    }
}

/// The children of a process, their children, and so on. Empty on systems other than Linux.
fn descendants(root: Pid) -> Vec<Pid> {
    let (mut found, mut next) = (vec![root], 0);
    while next < found.len().min(DESCENDANTS_MAX) {
        let threads = fs::read_dir(format!("/proc/{}/task", found[next].as_raw_nonzero()));
        for thread in threads.into_iter().flatten().flatten() {
            let children = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
            found.extend(children.split_whitespace().filter_map(|id| Pid::from_raw(id.parse().ok()?)));
        }
        next += 1;
    }
    found.split_off(1)
}
