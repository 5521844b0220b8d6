//! The watchdogs: two small processes that stop the command before its lease ends.
//!
//! They belong to the command's process group, and start before the command. `leasehold` sends them each new
//! deadline through pipes. If `leasehold` is killed or stopped, no new deadlines arrive, and the watchdogs
//! act by themselves.
//!
//! One watchdog leads the group. It asks the command to stop, and later kills it. It also passes each signal that
//! the group gets on to those of the command's processes that have left the group. The other watchdog only kills
//! the command, in case somebody kills or stops both `leasehold` and the leader. A watchdog's name and arguments
//! do not contain `leasehold`, so that `pkill -f leasehold` does not end it.

use std::ffi::OsStr;
use std::io::{self, BufRead as _, Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitCode, Stdio};
use std::sync::LazyLock;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use leasehold::LeaseHandle;
use leasehold::internal::terminal::log;
use nix::sys::signal::{SigSet, Signal, kill, killpg};
use nix::unistd::{Pid, getpgrp, getpid, setpgid};
use rustix::io::ioctl_fionread;
use rustix::time::{ClockId, clock_gettime};

use super::process_table;
use super::processes::{self, Daemons, Run, VARIABLE, WATCHDOG};
use super::signals::FORWARDED;

/// How often to read the clock at least, because timers do not count the time in suspend.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// A pause longer than this between two looks at the clock means that the process was stopped. It then takes this
/// long to read what has arrived.
const PAUSED_MS: u64 = 1_000;
const READING_TIME: Duration = Duration::from_millis(20);

/// A clock that all processes on this machine share, and that also advances in suspend.
#[cfg(target_os = "linux")]
const CLOCK: ClockId = ClockId::Boottime;
#[cfg(not(target_os = "linux"))]
const CLOCK: ClockId = ClockId::Monotonic;

/// How long the group may wait to be killed while the search for other processes goes on. Reading `/proc` can block,
/// for example while a process waits for a broken disk.
const KILLING_TIME: Duration = Duration::from_secs(5);

/// The most ids in one report. A pipe may split a write of more than 512 bytes.
const REPORT_IDS_MAX: usize = 40;

/// Both watchdogs, as `leasehold` uses them.
pub(super) struct Watchdogs {
    leader: Watchdog,
    other: Watchdog,
    run: Run,
    term: Term,
    /// Whether the watchdogs have ended. The group's id may then belong to other processes.
    is_over: bool,
}

/// The longest remaining time of the lease so far, up to its TTL. A lease that was waited for begins with less.
struct Term(Duration);

impl Term {
    /// How many milliseconds before the lease's end to tell the command to stop, and to kill it.
    fn margins_ms(&mut self, remaining: Duration, ttl: Duration) -> [u64; 2] {
        // Grace locks last up to ten TTLs, and a fifth of that would come before the next ordinary renewal.
        self.0 = self.0.max(remaining).min(ttl);
        [millis(self.0 / 5), millis(self.0 / 20)]
    }
}

struct Watchdog {
    process: Child,
    deadlines: ChildStdin,
    /// Receives an empty line when the watchdog is ready, and each time it stops the command. Other lines have the ids of
    /// the command's sessions.
    reports: ChildStdout,
    has_stopped_command: bool,
}

/// When to tell the command to stop, and when to kill it, on the shared clock.
#[derive(Clone, Copy)]
struct Deadline {
    stop_ms: u64,
    kill_ms: u64,
    /// The command's process id; 0 before it starts.
    command: i32,
    /// See [`Run::adopter`].
    adopter: i32,
}

impl Watchdog {
    /// Starts a watchdog in this process group. 0 creates a new group with this watchdog as its leader.
    fn start(group: i32, path: &str) -> io::Result<Self> {
        let mut process = own_program()?
            .arg0(OsStr::from_bytes(WATCHDOG.to_bytes()))
            .arg("watchdog")
            .env(VARIABLE, path)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(group)
            .spawn()?;
        let (Some(deadlines), Some(reports)) = (process.stdin.take(), process.stdout.take()) else {
            return Err(io::Error::other("the watchdog has no pipes"));
        };
        Ok(Self { process, deadlines, reports, has_stopped_command: false })
    }

    /// Waits until the watchdog blocks all signals except SIGKILL.
    fn await_ready(&mut self) -> io::Result<()> {
        self.reports.read_exact(&mut [0])
    }

    /// Reads what has been reported so far. Each report is one write, so no line is cut.
    fn read_reports(&mut self, run: &Run) {
        let (len, mut text) = (ioctl_fionread(&self.reports).unwrap_or_default(), String::new());
        let _ = (&mut self.reports).take(len).read_to_string(&mut text);
        self.has_stopped_command |= text.lines().any(str::is_empty);
        run.add_sessions(numbers(&text));
    }
}

impl Watchdogs {
    /// Starts both watchdogs in a new process group.
    pub(super) fn start(lease: &LeaseHandle, daemons: Daemons) -> io::Result<Self> {
        let path = processes::new_path(lease);
        let leader = Watchdog::start(0, &path)?;
        // If starting the other one fails, the leader ends by itself, because it has no deadline.
        let other = Watchdog::start(leader.process.id().cast_signed(), &path)?;
        let run = Run::new(Pid::from_raw(leader.process.id().cast_signed()), path);
        if daemons == Daemons::Stopped {
            run.adopt_orphans()?;
        }
        let mut watchdogs = Self { leader, other, run, term: Term(lease.remaining()), is_over: false };
        watchdogs.leader.await_ready()?;
        watchdogs.other.await_ready()?;
        watchdogs.follow(lease)?;
        Ok(watchdogs)
    }

    /// The run that they watch.
    pub(super) const fn run(&self) -> &Run {
        &self.run
    }

    /// See [`Run::names`].
    pub(super) fn names(&mut self) -> Option<Vec<String>> {
        self.leader.read_reports(&self.run);
        self.run.names()
    }

    /// Whether a watchdog has begun to stop the command.
    pub(super) fn are_stopping(&mut self) -> bool {
        self.other.read_reports(&self.run);
        self.leader.read_reports(&self.run);
        self.other.has_stopped_command || self.leader.has_stopped_command
    }

    /// Tells the watchdogs the command's process id with the next [`follow`](Self::follow). They can then
    /// tell whether they stopped the command itself, or only processes that it left behind.
    pub(super) fn watch(&self, command: Pid) {
        self.run.set_command(command.as_raw());
    }

    /// How often to call [`follow`](Self::follow) between renewals.
    pub(super) fn period(&self) -> Duration {
        (self.term.0 / 10).max(Duration::from_millis(1))
    }

    /// Sends the lease's deadline to the watchdogs.
    ///
    /// # Errors
    /// If both watchdogs have ended.
    pub(super) fn follow(&mut self, lease: &LeaseHandle) -> io::Result<()> {
        // Read the clock first: a pause in between makes the deadline too early, never too late.
        let now_ms = now_ms();
        let remaining = lease.remaining();
        let end_ms = now_ms + millis(remaining);
        let [stop_ms, kill_ms] =
            self.term.margins_ms(remaining, lease.ttl()).map(|ms| end_ms.saturating_sub(ms));
        // After a revocation, the command is told to stop at once, and has the remaining time to clean up.
        let stop_ms = if lease.revocation().is_some() { now_ms } else { stop_ms };
        self.leader.read_reports(&self.run);
        self.run.forget_ended_sessions();
        let (command, adopter) = (self.run.command(), self.run.adopter());
        let line = format!("{stop_ms} {kill_ms} {command} {adopter};{}\n", words(&self.run.sessions()));
        let tell = |watchdog: &mut Watchdog| watchdog.deadlines.write_all(line.as_bytes());
        let (leader, other) = (tell(&mut self.leader), tell(&mut self.other));
        leader.or(other)
    }

    /// Continues the watchdogs after a SIGSTOP to the whole group, which they cannot block.
    pub(super) fn wake(&self) {
        self.signal(Signal::SIGCONT);
    }

    fn signal(&self, signal: Signal) {
        for watchdog in [&self.leader, &self.other] {
            let _ = kill(Pid::from_raw(watchdog.process.id().cast_signed()), signal);
        }
    }

    /// Kills the command's processes now, and the watchdogs.
    pub(super) fn kill(&mut self) {
        self.leader.read_reports(&self.run);
        for process in self.run.kill() {
            log!("cannot stop {process}: it runs as another user, and continues without the lease");
        }
        // This fails if no process is left.
        let _ = killpg(self.run.group(), Signal::SIGKILL);
        // They may have left the group.
        self.signal(Signal::SIGKILL);
    }

    /// Ends the watchdogs and everything left of the command. Returns whether one of them had stopped the
    /// command.
    pub(super) fn end(&mut self) -> bool {
        if std::mem::replace(&mut self.is_over, true) {
            return false;
        }
        self.kill();
        for watchdog in [&mut self.other, &mut self.leader] {
            let _ = watchdog.process.wait();
        }
        self.are_stopping()
    }
}

impl Drop for Watchdogs {
    fn drop(&mut self) {
        self.end();
    }
}

/// Starts two watchdogs without a command, and ends them.
pub(super) fn rehearse() -> io::Result<()> {
    // No run has this path, so they find nothing to stop even if this process is killed now.
    let path = format!("rehearsal/{}", getpid());
    let mut started = [Watchdog::start(0, &path), Watchdog::start(0, &path)];
    let ready = started.iter_mut().flatten().try_for_each(Watchdog::await_ready);
    for watchdog in started.iter_mut().flatten() {
        let _ = watchdog.process.kill();
        let _ = watchdog.process.wait();
    }
    started.into_iter().try_for_each(|watchdog| watchdog.map(drop)).and(ready)
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
pub(super) fn not_started(error: io::Error) -> io::Error {
    let advice = if error.kind() == io::ErrorKind::NotFound { "; they need /proc, so mount it" } else { "" };
    io::Error::other(format!("its watchdogs did not start: {error}{advice}"))
}

/// The program of a watchdog. It ends by killing the command and itself.
pub(crate) fn run() -> ExitCode {
    // Signals that a terminal or a script sends to the group are meant for the command.
    if SigSet::all().thread_block().is_err() {
        return ExitCode::FAILURE;
    }
    // If this fails, `ps` shows a different name.
    #[cfg(target_os = "linux")]
    let _ = rustix::thread::set_name(WATCHDOG);
    let run = Run::new(getpgrp(), std::env::var(VARIABLE).unwrap_or_default());
    let is_leader = getpid() == getpgrp();
    if is_leader {
        let run = run.clone();
        std::thread::spawn(move || pass_signals_on(&run));
    }
    report("");
    let ((sender, deadlines), told) = (mpsc::channel(), run.clone());
    std::thread::spawn(move || {
        let lines = io::stdin().lock().lines().map_while(Result::ok);
        lines.filter_map(|line| Deadline::parse(&line, &told)).try_for_each(|deadline| sender.send(deadline))
    });
    let mut deadline = Deadline { stop_ms: u64::MAX, kill_ms: u64::MAX, command: 0, adopter: 0 };
    let (mut is_alone, mut is_told) = (false, false);
    let mut looked_ms = now_ms();
    loop {
        if now_ms().saturating_sub(looked_ms) > PAUSED_MS && !is_alone {
            // This process was stopped. Read the deadlines that arrived meanwhile before acting on the old one.
            while let Ok(next) = deadlines.recv_timeout(READING_TIME) {
                deadline = next;
            }
        }
        if !is_leader {
            // The other watchdog asks the command to stop. This one only kills it.
            deadline.stop_ms = deadline.kill_ms;
        }
        run.set_command(deadline.command);
        run.set_adopter(deadline.adopter);
        let now_ms = now_ms();
        looked_ms = now_ms;
        let is_due = deadline.stop_ms <= now_ms;
        let is_news = is_due && !is_told;
        is_told = is_due;
        // Processes left behind are stopped too, but that does not count as stopping the command.
        if is_news && (deadline.command == 0 || !process_table::has_ended(Pid::from_raw(deadline.command))) {
            report("");
        }
        // Without SIGCONT: it would wake processes that are stopped, perhaps by the other watchdog, past their lease.
        if deadline.kill_ms <= now_ms {
            kill_all(&run);
            return ExitCode::SUCCESS;
        }
        if is_news {
            // `leasehold` must hear of the sessions before the command ends, or it would release the lease beside them.
            run.terminate_telling(Signal::SIGTERM, |sessions| {
                sessions.chunks(REPORT_IDS_MAX).for_each(|ids| report(&words(ids)));
            });
            // A stopped process handles the signal only after it is continued.
            let _ = killpg(run.group(), Signal::SIGCONT);
            // Starting a process is slow on a busy machine, so do it ahead of time.
            // The other watchdog may never hear of the sessions, and would kill this one with the group.
            let has_sessions = !run.sessions().is_empty();
            let _ =
                std::thread::Builder::new().spawn(move || REFUGE.is_some() && has_sessions && take_refuge());
        }
        if !is_told {
            run.forget_ended_sessions();
        }
        let next_ms = if is_told { deadline.kill_ms } else { deadline.stop_ms };
        let pause = Duration::from_millis(next_ms.saturating_sub(now_ms)).min(LOOK_EVERY);
        if is_alone {
            std::thread::sleep(pause);
            continue;
        }
        match deadlines.recv_timeout(pause) {
            Ok(next) => deadline = next,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                // `leasehold` is gone, so nobody renews the lease. Without a deadline, the command has not
                // started.
                is_alone = true;
                deadline.stop_ms = 0;
                if deadline.kill_ms == u64::MAX {
                    deadline.kill_ms = 0;
                }
            }
        }
    }
}

/// Passes signals on to the processes that have left the group.
fn pass_signals_on(run: &Run) {
    let passed: SigSet = FORWARDED.into_iter().chain([Signal::SIGTSTP]).collect();
    while let Ok(signal) = passed.wait() {
        run.pass_on(signal);
    }
}

/// Kills the command's processes. It stops the group at once, but kills it last: some of the others are known only by
/// their parents, and finding them takes long on a busy machine.
fn kill_all(run: &Run) {
    let group = run.group();
    // This fails if the command has used up the limit on processes.
    let _ = std::thread::Builder::new().spawn(move || {
        std::thread::sleep(KILLING_TIME);
        killpg(group, Signal::SIGKILL)
    });
    if take_refuge() {
        let _ = killpg(group, Signal::SIGSTOP);
    }
    run.kill();
    let _ = killpg(group, Signal::SIGKILL);
}

/// Leaves the command's process group. Returns whether that has worked.
fn take_refuge() -> bool {
    REFUGE.is_some_and(|refuge| setpgid(getpid(), refuge).is_ok())
}

/// The process group that this watchdog moves to before it stops the command's. A leader cannot create another
/// group, so it joins that of a child. The group lasts, because nobody waits for the child. If the start of that child
/// hangs, and the other watchdog is gone, the command runs for up to [`KILLING_TIME`] more.
static REFUGE: LazyLock<Option<Pid>> = LazyLock::new(|| {
    if getpid() != getpgrp() {
        return Some(getpid());
    }
    let mut child = own_program().ok()?;
    child.arg("--version").env_remove(VARIABLE).stdout(Stdio::null()).process_group(0);
    Some(Pid::from_raw(child.spawn().ok()?.id().cast_signed()))
});

/// This program, even if its file has been replaced.
fn own_program() -> io::Result<Command> {
    let path = if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { std::env::current_exe()? };
    Ok(Command::new(path))
}

/// Reports an event to `leasehold`, if it is still reading.
fn report(line: &str) {
    let mut output = io::stdout();
    let _ = output.write_all(format!("{line}\n").as_bytes()).and_then(|()| output.flush());
}

fn words(ids: &[i32]) -> String {
    Vec::from_iter(ids.iter().map(i32::to_string)).join(" ")
}

fn numbers(text: &str) -> impl Iterator<Item = i32> {
    text.split_whitespace().filter_map(|word| word.parse().ok())
}

impl Deadline {
    /// Parses `STOP KILL COMMAND ADOPTER;SESSION ...`, and adds the sessions to the run.
    fn parse(line: &str, run: &Run) -> Option<Self> {
        let (fields, sessions) = line.split_once(';')?;
        run.add_sessions(numbers(sessions));
        let mut fields = fields.split(' ');
        let (stop_ms, kill_ms) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        Some(Self {
            stop_ms,
            kill_ms,
            command: fields.next()?.parse().ok()?,
            adopter: fields.next()?.parse().ok()?,
        })
    }
}

fn now_ms() -> u64 {
    let time = clock_gettime(CLOCK);
    time.tv_sec.cast_unsigned() * 1_000 + time.tv_nsec.cast_unsigned() / 1_000_000
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_margins_grow_after_a_hand_over_but_not_with_grace_locks() {
        let (mut term, ttl) = (Term(Duration::ZERO), Duration::from_secs(10));
        let margins_ms = [5, 10, 30, 6].map(|left_s| term.margins_ms(Duration::from_secs(left_s), ttl));
        assert_eq!(margins_ms, [[1_000, 250], [2_000, 500], [2_000, 500], [2_000, 500]]);
    }
}
