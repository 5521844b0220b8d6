//! What Linux tells about this machine's processes, in `/proc`. On other systems, nothing can be listed.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{fmt, fs, io};

use nix::errno::Errno;
use nix::sys::signal::kill;
use nix::unistd::{Pid, getpgid, getsid};
use procfs_core::process::Stat;
use procfs_core::{FromRead as _, ProcResult};

/// The flag of a process that has begun to exit: it runs no more code of its own.
const EXITING: u32 = 4;
/// The flag of a process that has loaded no program since its fork.
const BARE_FORK: u32 = 0x40;

/// How often to look whether a process has halted. Only its parent could wait for that.
const HALT_LOOK_EVERY: Duration = Duration::from_micros(200);

/// A process in the list of all. That is much faster to make than reading a file for each process.
pub(super) struct Entry {
    pub(super) id: i32,
    pub(super) session: i32,
    /// For a process that may be hidden: its parent, or 0 if that is unknown.
    parent: Option<i32>,
}

/// One process.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct Process {
    pub(super) id: i32,
    pub(super) name: String,
    pub(super) has_ended: bool,
    pub(super) is_suspended: bool,
    /// Whether it still runs its parent's program.
    pub(super) is_bare_fork: bool,
    /// Whether `/proc` hides it from this user. Only its ids are known then.
    pub(super) is_hidden: bool,
    pub(super) parent: i32,
    pub(super) group: i32,
    pub(super) session: i32,
    /// When it started, in clock ticks since the boot.
    pub(super) started: u64,
}

impl fmt::Display for Process {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.name, self.id)
    }
}

impl Entry {
    /// `None` if the process is gone, or nothing is known about it.
    pub(super) fn process(&self) -> Option<Process> {
        read(self.id).ok().or_else(|| {
            Some(Process {
                parent: self.parent?,
                group: getpgid(Some(Pid::from_raw(self.id))).ok()?.as_raw(),
                id: self.id,
                session: self.session,
                name: "a hidden process".to_owned(),
                is_hidden: true,
                started: u64::MAX,
                ..Process::default()
            })
        })
    }
}

/// Fails if `/proc` belongs to an outer PID namespace. Its ids would name other processes here, or none.
pub(super) fn check_namespace() -> io::Result<()> {
    let status = fs::read("/proc/self/status").unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    // This process has an id in each namespace, from that of `/proc` inwards.
    let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap_or_default();
    let is_other_id = |link: std::path::PathBuf| link.as_os_str() != &*std::process::id().to_string();
    if ids.split_whitespace().count() > 1 || fs::read_link("/proc/self").is_ok_and(is_other_id) {
        return Err(io::Error::other(
            "/proc belongs to another PID namespace, so its processes could not be stopped when the lease ends; mount \
             this namespace's own /proc, as `unshare --mount-proc` does",
        ));
    }
    Ok(())
}

/// Whether `/proc` has the option `hidepid`. That also hides a user's own processes, if they have changed their rights.
pub(super) fn may_hide() -> bool {
    static MAY_HIDE: LazyLock<bool> = LazyLock::new(|| {
        let mounts = fs::read("/proc/self/mounts").unwrap_or_default();
        String::from_utf8_lossy(&mounts)
            .lines()
            .any(|line| line.contains(" /proc proc ") && line.contains("hidepid="))
    });
    *MAY_HIDE
}

/// All processes. Of the hidden ones, it has the children of visible ones, and those in `known`. `None` if they cannot be listed.
pub(super) fn list(known: impl Iterator<Item = i32>) -> Option<Vec<Entry>> {
    read(std::process::id().cast_signed()).ok()?;
    let ids = fs::read_dir("/proc").ok()?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    let mut parents = BTreeMap::from_iter(ids.map(|id: i32| (id, None)));
    if may_hide() {
        let children =
            Vec::from_iter(parents.keys().flat_map(|&id| children(id).map(move |child| (child, Some(id)))));
        parents.extend(known.filter(|&id| id != 0).map(|id| (id, Some(0))).chain(children));
    }
    let entry =
        |(id, parent)| Some(Entry { id, parent, session: getsid(Some(Pid::from_raw(id))).ok()?.as_raw() });
    Some(parents.into_iter().filter_map(entry).collect())
}

/// The file with this name of each thread of a process.
fn of_threads(id: i32, file: &'static str) -> impl Iterator<Item = std::path::PathBuf> {
    let threads = fs::read_dir(format!("/proc/{id}/task")).into_iter().flatten().flatten();
    threads.map(move |thread| thread.path().join(file))
}

fn children(id: i32) -> impl Iterator<Item = i32> {
    let lists = of_threads(id, "children").filter_map(|path| fs::read_to_string(path).ok());
    lists.flat_map(|list| Vec::from_iter(list.split_whitespace().filter_map(|word| word.parse().ok())))
}

/// Waits until a process that has got SIGSTOP runs no more, but not beyond `until`.
pub(super) fn await_halt(id: i32, until: Instant) {
    // A thread in the state D waits in the kernel, perhaps for a child of `vfork`, and stops before it returns.
    let runs = |path| Stat::from_file(path).is_ok_and(|stat| matches!(stat.state, 'R' | 'S'));
    while Instant::now() < until && of_threads(id, "stat").any(runs) {
        std::thread::sleep(HALT_LOOK_EVERY);
    }
}

/// Whether a process has ended, even if its parent has not waited for it yet. `false` if this is unknown.
pub(super) fn has_ended(id: Pid) -> bool {
    // A process that `/proc` does not show may only be hidden.
    read(id.as_raw()).map_or_else(|_| kill(id, None) == Err(Errno::ESRCH), |process| process.has_ended)
}

/// Reads a process that is not hidden.
pub(super) fn read(id: i32) -> ProcResult<Process> {
    let Stat { comm: name, state, ppid: parent, pgrp: group, session, flags, starttime: started, .. } =
        Stat::from_file(format!("/proc/{id}/stat"))?;
    let has_ended = matches!(state, 'Z' | 'X') || flags & EXITING != 0;
    let (is_suspended, is_bare_fork) = (state == 'T', flags & BARE_FORK != 0);
    Ok(Process {
        id,
        name,
        has_ended,
        is_suspended,
        is_bare_fork,
        is_hidden: false,
        parent,
        group,
        session,
        started,
    })
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_hold_anything() {
        let mut shell = std::process::Command::new("sh");
        let mut child = shell.args(["-c", r"printf 'a) b (\377' >/proc/$$/comm"]).spawn().unwrap();
        let id = child.id().cast_signed();
        leasehold_test_servers::wait_until("it has ended", || has_ended(Pid::from_raw(id))).unwrap();
        let process = read(id).unwrap();
        assert_eq!((&*process.name, process.parent), ("a) b (\u{fffd}", std::process::id().cast_signed()));
        child.wait().unwrap();
        assert!(has_ended(Pid::from_raw(id)));
    }
}
