//! Finds the processes of a command, and sends them signals.
//!
//! Most of them stay in the command's process group. `timeout`, shells with job control and a nested
//! `leasehold` move what they start into other groups. On Linux, these processes are found as well. So is a session
//! whose leader is the command, or is still a child of its processes when it is told to stop. Any other process outside the session
//! is a daemon. Other systems provide no information, so only the group counts there.
//!
//! # Side effects
//!
//! * The processes are suspended while they are told to stop, so they also get SIGCONT.
//! * A watchdog suspends the processes before SIGKILL, so the next holder may find a file still locked.
//! * LVM warns about the pipe by which `leasehold` tracks processes. `LVM_SUPPRESS_FD_WARNINGS=1` silences that.
//! * A daemon can be hit by mistake if `leasehold` is killed or stopped just as the command starts.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::CStr;
use std::fs;
use std::io;
use std::sync::atomic::{AtomicI32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use leasehold::LeaseHandle;
use nix::errno::Errno;
use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::{Pid, getsid};

use super::process_table::{self, Entry, Process, await_halt, read};

/// The variable that a command's processes inherit. It lists the runs that the process is part of, the
/// innermost last.
pub(super) const VARIABLE: &str = "LEASEHOLD_RUN";

/// The name of a watchdog's process. Watchdogs are no part of any command.
pub(super) const WATCHDOG: &CStr = c"lh-watchdog";

/// How often to look for processes to kill. They may start new ones until they are dead.
const LOOKS_MAX: u32 = 100;

/// How often to look for processes to suspend before a request to stop, and how long to wait for all of them. The command
/// loses that time for its cleanup.
const SUSPENDING_LOOKS_MAX: u32 = 10;
const SUSPENDING_MAX: Duration = Duration::from_millis(200);

/// What becomes of a command's daemons when its lease ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Daemons {
    /// A job may start a database that is meant to outlive it.
    Spared,
    /// The next leader would start a second one.
    Stopped,
}

/// One run of a command.
#[derive(Clone, Debug)]
pub(super) struct Run {
    group: Pid,
    /// The value of [`VARIABLE`].
    path: String,
    /// The command's process id; 0 before it starts.
    command: Arc<AtomicI32>,
    adopter: Arc<AtomicI32>,
    /// The sessions that its processes are known to have started.
    sessions: Arc<Mutex<BTreeSet<i32>>>,
}

/// The value of [`VARIABLE`] for a new run, which may be nested in others.
pub(super) fn new_path(lease: &LeaseHandle) -> String {
    let outer = std::env::var(VARIABLE).map(|outer| outer + " ").unwrap_or_default();
    format!("{outer}{}/{}", lease.name(), lease.fencing_token())
}

impl Run {
    pub(super) fn new(group: Pid, path: String) -> Self {
        Self { group, path, command: Arc::default(), adopter: Arc::default(), sessions: Arc::default() }
    }

    /// The command's process id; 0 before it starts.
    pub(super) fn command(&self) -> i32 {
        self.command.load(Relaxed)
    }

    /// Sets the command's process id, for all clones.
    pub(super) fn set_command(&self, id: i32) {
        self.command.store(id, Relaxed);
    }

    /// Makes daemons a part of this run. Many overwrite their environment, so this process becomes their parent.
    pub(super) fn adopt_orphans(&self) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?;
        self.set_adopter(std::process::id().cast_signed());
        Ok(())
    }

    /// The id of the process that adopts the command's daemons; 0 if they are spared.
    pub(super) fn adopter(&self) -> i32 {
        self.adopter.load(Relaxed)
    }

    pub(super) fn set_adopter(&self, id: i32) {
        self.adopter.store(id, Relaxed);
    }

    fn lock_sessions(&self) -> MutexGuard<'_, BTreeSet<i32>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The sessions that have been noted.
    pub(super) fn sessions(&self) -> Vec<i32> {
        self.lock_sessions().iter().copied().collect()
    }

    /// Adds sessions that another process has noted.
    pub(super) fn add_sessions(&self, ids: impl Iterator<Item = i32>) {
        self.lock_sessions().extend(ids);
    }

    /// Call this often: the id of a session without processes may go to a stranger.
    pub(super) fn forget_ended_sessions(&self) {
        let noted = self.sessions();
        if let Some(table) = (!noted.is_empty()).then(|| self.table()).flatten() {
            let is_used = |id: i32| table.iter().any(|entry| entry.session == id || entry.id == id);
            self.lock_sessions().retain(|&id| !noted.contains(&id) || is_used(id));
        }
    }

    /// All processes. `None` if they cannot be listed.
    fn table(&self) -> Option<Vec<Entry>> {
        process_table::list(self.sessions().into_iter().chain([self.command()]))
    }

    /// The process group in which the command starts.
    pub(super) const fn group(&self) -> Pid {
        self.group
    }

    /// The value of [`VARIABLE`] for the command.
    pub(super) fn path(&self) -> &str {
        &self.path
    }

    /// The names and ids of the command's processes. `None` if they cannot be listed.
    pub(super) fn names(&self) -> Option<Vec<String>> {
        let processes = self.candidates(&self.table()?)?;
        let members = self.members(&processes);
        let members = processes.iter().filter(|process| members.contains_key(&process.id));
        Some(members.map(Process::to_string).collect())
    }

    /// Sends a signal that the group has received to the processes outside the group.
    pub(super) fn pass_on(&self, signal: Signal) {
        let processes = self.table().and_then(|table| self.candidates(&table)).unwrap_or_default();
        let members = self.members(&processes);
        let sessions = self.sessions();
        // Whoever has noted a session signals it.
        let is_left =
            |process: &&Process| process.group != self.group.as_raw() && !sessions.contains(&process.session);
        for process in processes.iter().filter(is_left) {
            // A nested `leasehold` passes signals on itself. Some programs abort when they get one twice.
            if members.get(&process.id) == Some(&false) {
                // This fails if the process has ended.
                let _ = kill(Pid::from_raw(process.id), signal);
            }
        }
    }

    /// Asks the command to end. That may orphan the sessions that it has started, so this notes them first, and asks them too.
    pub(super) fn terminate(&self, signal: Signal) {
        self.terminate_telling(signal, |_| {});
    }

    /// The same. `tell` gets any sessions before the first signal is sent.
    pub(super) fn terminate_telling(&self, signal: Signal, tell: impl FnOnce(&[i32])) {
        let (table, suspended) = self.suspend();
        let sessions = self.sessions();
        if !sessions.is_empty() {
            tell(&sessions);
        }
        // These fail if the processes have ended.
        let _ = killpg(self.group, signal);
        for entry in table.iter().filter(|entry| sessions.contains(&entry.session)) {
            let _ = kill(Pid::from_raw(entry.id), signal);
        }
        for &id in suspended.iter().rev() {
            let _ = kill(Pid::from_raw(id), Signal::SIGCONT);
        }
    }

    /// Suspends the command's processes one by one, so that none starts a session between the last look and a signal. The
    /// watchdogs share their group, and must keep running. Returns that look, and whom to continue, parents first.
    ///
    /// A parent must never see its child suspended: `su`, `sudo` and shells would take that for Ctrl-Z.
    fn suspend(&self) -> (Vec<Entry>, Vec<i32>) {
        let until = Instant::now() + SUSPENDING_MAX;
        let (mut table, mut halted, mut suspended) = (Vec::new(), BTreeSet::new(), Vec::new());
        for _ in 0..SUSPENDING_LOOKS_MAX {
            table = self.table().unwrap_or_default();
            let (members, known_len) = (self.note_sessions(&table), halted.len());
            let mut tried = halted.clone();
            loop {
                let is_next = |process: &&Process| {
                    !tried.contains(&process.id)
                        && (halted.contains(&process.parent) || !members.contains_key(&process.parent))
                };
                let generation = Vec::from_iter(members.values().filter(is_next));
                if generation.is_empty() {
                    break;
                }
                let first = suspended.len();
                for process in generation {
                    tried.insert(process.id);
                    if process.is_suspended {
                        halted.insert(process.id);
                    } else if kill(Pid::from_raw(process.id), Signal::SIGSTOP).is_ok() {
                        halted.insert(process.id);
                        suspended.push(process.id);
                    }
                }
                suspended[first..].iter().for_each(|&id| await_halt(id, until));
            }
            if halted.len() == known_len {
                // A fork still has its parent's handlers. It may swallow the signal, and start its session afterwards.
                let forks = members.values().filter(|process| process.is_bare_fork);
                self.add_sessions(forks.map(|process| process.id));
                break;
            }
        }
        (table, suspended)
    }

    /// Notes the sessions whose leader is still a child of the command's processes, as under `su`, `sudo` or Python's
    /// `start_new_session`. Returns the command's processes by their ids.
    fn note_sessions(&self, table: &[Entry]) -> BTreeMap<i32, Process> {
        let known = [getsid(None).map_or(0, Pid::as_raw), self.command()];
        let leaders = table.iter().filter(|entry| entry.id == entry.session && !known.contains(&entry.id));
        // Most commands leave nothing behind, and need no reading.
        let leaders = LazyCell::new(|| Vec::from_iter(leaders.filter_map(Entry::process)));
        loop {
            let processes = self.candidates(table).unwrap_or_default();
            let members = self.members(&processes);
            if members.is_empty() {
                return BTreeMap::new();
            }
            let new = leaders.iter().filter(|leader| members.contains_key(&leader.parent));
            let mut sessions = self.lock_sessions();
            if new.filter(|leader| sessions.insert(leader.id)).count() == 0 {
                let own = processes.into_iter().filter(|process| members.contains_key(&process.id));
                return own.map(|process| (process.id, process)).collect();
            }
        }
    }

    /// Kills the command's processes, until no new ones are found. Returns the names and ids of those that run as another user,
    /// and cannot be killed.
    pub(super) fn kill(&self) -> Vec<String> {
        let (mut seen, mut suspended, mut refused) = (BTreeSet::new(), BTreeMap::new(), Vec::new());
        for _ in 0..LOOKS_MAX {
            let mut new = self.note_sessions(&self.table().unwrap_or_default());
            new.retain(|&id, _| seen.insert(id));
            if new.is_empty() && suspended.is_empty() {
                break;
            }
            // Kill only after a look that finds no more: a process may be known only by its parent. And no script must
            // react to the death of a child.
            if new.is_empty() {
                refused.extend(kill_each(&std::mem::take(&mut suspended)));
            }
            for &id in new.keys() {
                let _ = kill(Pid::from_raw(id), Signal::SIGSTOP);
            }
            suspended.append(&mut new);
        }
        refused.extend(kill_each(&suspended));
        refused
    }

    /// Those of all processes whose session may be the command's, without watchdogs. `None` if
    /// this session is unknown.
    fn candidates(&self, table: &[Entry]) -> Option<Vec<Process>> {
        let (own, command) = (getsid(None).ok()?.as_raw(), self.command());
        // `leasehold` may have been stopped before it told a watchdog the command's id. Any session may then be its.
        let (is_any, noted) = (command == 0 || self.adopter() != 0, self.sessions());
        let near = table.iter().filter(|Entry { session, .. }| {
            is_any || [own, command].contains(session) || noted.contains(session)
        });
        let is_part =
            |process: &Process| !process.has_ended && process.name.as_bytes() != WATCHDOG.to_bytes();
        Some(near.filter_map(Entry::process).filter(is_part).collect())
    }

    /// The ids of the processes that belong to the command, and whether each also belongs to a nested run.
    fn members(&self, processes: &[Process]) -> BTreeMap<i32, bool> {
        let (sessions, adopter) = (self.sessions(), self.adopter());
        // The adopter's earlier children are those of the script that it has replaced.
        let begun =
            (adopter != 0).then(|| read(self.group.as_raw()).ok()).flatten().map(|leader| leader.started);
        let known = |process: &Process| {
            if process.group == self.group.as_raw() {
                return Some(false);
            }
            let is_adopted = process.parent == adopter && begun.is_some_and(|begun| process.started >= begun);
            // A hidden process shows no variable.
            let is_command = process.is_hidden && process.id == self.command();
            self.inherited_by(process.id).or_else(|| {
                (is_adopted || is_command || sessions.contains(&process.session)).then_some(false)
            })
        };
        let mut members =
            processes.iter().filter_map(|process| Some((process.id, known(process)?))).collect();
        // Some processes have lost the variable: `env -i` removes it, and a program that changes its title may
        // overwrite it.
        add_children(&mut members, processes);
        members
    }

    /// Whether a process inherited the variable from this run, and if so, whether from a nested one.
    fn inherited_by(&self, id: i32) -> Option<bool> {
        let environment = fs::read(format!("/proc/{id}/environ")).ok()?;
        let environment = String::from_utf8_lossy(&environment);
        let (_, rest) = environment.split_once(&format!("{VARIABLE}={}", self.path))?;
        match rest.chars().next() {
            None | Some('\0') => Some(false),
            Some(' ') => Some(true),
            _ => None,
        }
    }
}

/// Adds all processes that members started.
fn add_children(members: &mut BTreeMap<i32, bool>, processes: &[Process]) {
    loop {
        let others = processes.iter().filter(|process| !members.contains_key(&process.id));
        let children: Vec<_> =
            others.filter_map(|process| Some((process.id, *members.get(&process.parent)?))).collect();
        if children.is_empty() {
            return;
        }
        members.extend(children);
    }
}

/// Kills these processes. Returns the names and ids of those that may not be killed.
fn kill_each(processes: &BTreeMap<i32, Process>) -> Vec<String> {
    // Children before their parents, so that the other watchdog finds the rest if this process is killed meanwhile.
    // Children have the larger ids as a rule.
    let is_refused = |process: &&Process| {
        let id = Pid::from_raw(process.id);
        if process.group == process.id && process_table::may_hide() {
            // The children of a hidden process cannot be listed, nor those whose parent has ended.
            let _ = killpg(id, Signal::SIGKILL);
        }
        kill(id, Signal::SIGKILL) == Err(Errno::EPERM) && !process_table::has_ended(id)
    };
    processes.values().rev().filter(is_refused).map(Process::to_string).collect()
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn a_command_in_its_own_session_is_killed_before_its_id_is_known() {
        use std::io::Read as _;
        use std::os::unix::process::ExitStatusExt as _;
        use std::process::{Command, Stdio};

        let run = Run::new(Pid::from_raw(i32::MAX), format!("job/{}", std::process::id()));
        let mut command = Command::new("setsid");
        command.args(["sh", "-c", "echo; sleep 10"]).env(VARIABLE, run.path()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        run.kill();
        assert_eq!(child.wait().unwrap().signal(), Some(Signal::SIGKILL as i32));
    }
}
