//! Processor time, memory, priorities and signals of processes, if the system reports them.

use std::fmt::Display;
use std::fs;
use std::io;

use procfs_core::FromRead as _;
use procfs_core::process::{Stat, Status};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The most memory that this process has used.
pub(crate) fn rss_kib_max() -> Option<u64> {
    status("self")?.vmhwm
}

fn status(process: impl Display) -> Option<Status> {
    Status::from_file(format!("/proc/{process}/status")).ok()
}

fn stat(id: u32) -> Option<Stat> {
    Stat::from_file(format!("/proc/{id}/stat")).ok()
}

/// The id and the state of each process.
fn all() -> impl Iterator<Item = (u32, Stat)> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok())
        .filter_map(|id| Some((id, stat(id)?)))
}

fn own_s(stat: &Stat) -> f64 {
    seconds(stat.utime + stat.stime)
}

/// The processor time of a process's children that have ended.
fn children_s(stat: &Stat) -> f64 {
    seconds((stat.cutime + stat.cstime).unsigned_abs())
}

/// Processor time that another process has used, in seconds.
pub(crate) fn cpu_s(pid: u32) -> Option<f64> {
    stat(pid).as_ref().map(own_s)
}

/// The processor time in seconds and the memory in KiB that the other processes of this one's group have used.
pub(crate) fn usage_of_group() -> (f64, u64) {
    let own = std::process::id();
    let members = all().filter(|(id, stat)| *id != own && stat.pgrp == own.cast_signed());
    let usages =
        members.filter_map(|(id, stat)| Some((own_s(&stat) + children_s(&stat), status(id)?.vmhwm?)));
    usages.fold((0.0, 0), |(all_s, all_kib), (cpu_s, kib)| (all_s + cpu_s, all_kib + kib))
}

/// A process of this machine.
pub(crate) struct OtherProcess {
    pub(crate) id: u32,
    pub(crate) name: String,
    /// Each ends with a zero byte.
    pub(crate) arguments: String,
    /// Its own processor time.
    pub(crate) cpu_s: f64,
    /// The whole processor time of its children that have ended.
    pub(crate) children_cpu_s: f64,
}

/// The processes with one of these names, which the system cuts to 15 bytes.
pub(crate) fn processes(is_wanted: impl Fn(&str) -> bool) -> Vec<OtherProcess> {
    let read = |(id, stat): (u32, Stat)| {
        let arguments = fs::read_to_string(format!("/proc/{id}/cmdline")).ok()?;
        Some(OtherProcess {
            id,
            arguments,
            cpu_s: own_s(&stat),
            children_cpu_s: children_s(&stat),
            name: stat.comm,
        })
    };
    all().filter(|(_, stat)| is_wanted(&stat.comm)).filter_map(read).collect()
}

/// The processors that this process may run on.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Processors {
    pub(crate) count: u32,
    /// The time that all processes and the hypervisor have used on them, in seconds.
    pub(crate) used_s: f64,
    /// The hypervisor's part of that: they had work, and it did not run them.
    pub(crate) steal_s: f64,
}

impl Processors {
    /// `None` if the system does not tell.
    pub(crate) fn look() -> Option<Self> {
        let allowed = status("self")?.cpus_allowed_list?;
        let (count, used, steal) = processor_ticks(&fs::read_to_string("/proc/stat").ok()?, &allowed)?;
        Some(Self { count, used_s: seconds(used), steal_s: seconds(steal) })
    }
}

#[expect(clippy::cast_precision_loss, reason = "centuries of ticks are exact")]
fn seconds(ticks: u64) -> f64 {
    ticks as f64 / rustix::param::clock_ticks_per_second() as f64
}

/// The number of processors in these ranges, their used ticks, and the stolen ones among those. All fields of
/// their lines count as used, except idle and iowait. `guest` and `guest_nice` are included in `user` and `nice`.
///
/// `procfs` drops the processors' numbers, which have gaps if one is off.
fn processor_ticks(stat: &str, ranges: &[(u32, u32)]) -> Option<(u32, u64, u64)> {
    let (mut count, mut used, mut steal) = (0, 0, 0);
    for &(first, last) in ranges {
        for processor in first..=last {
            let name = format!("cpu{processor} ");
            // A processor that is off has no line.
            let Some(line) = stat.lines().find_map(|line| line.strip_prefix(&name)) else { continue };
            let fields = line.split_whitespace().take(8).map(str::parse);
            let fields: Vec<u64> = fields.collect::<Result<_, _>>().ok()?;
            count += 1;
            steal += fields.get(7)?;
            used += fields.iter().sum::<u64>() - fields.get(3..5)?.iter().sum::<u64>();
        }
    }
    Some((count, used, steal))
}

/// Lets this process, and those that it starts, open so many files at once.
pub(crate) fn allow_open_files(needed: u64) -> Result<(), String> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current.is_none_or(|current| current >= needed) {
        return Ok(());
    }
    // Only root may raise the maximum.
    let maximum = maximum.map(|maximum| maximum.max(needed));
    setrlimit(Resource::Nofile, Rlimit { current: Some(needed), maximum }).map_err(|_| {
        let allowed = current.unwrap_or_default();
        format!(
            "{needed} open files are needed, and the limit is {allowed}; raise it with `ulimit -n {needed}`"
        )
    })
}

/// Gives this thread the lowest real-time priority, which is above all normal ones. Returns `false` without
/// the privilege (root, or an `rtprio` limit). Threads and processes that it starts have the normal priority.
#[cfg(target_os = "linux")]
pub(crate) fn raise_priority() -> bool {
    set_policy(libc::SCHED_FIFO | libc::SCHED_RESET_ON_FORK, 1)
}

/// Sets whether this thread, when it wakes and no core is free, waits for its turn instead of interrupting another
/// thread. Its share of the processor time stays the same.
#[cfg(target_os = "linux")]
pub(crate) fn wait_for_turns(waits: bool) {
    thread_local!(static WAITS: std::cell::Cell<bool> = const { std::cell::Cell::new(false) });
    if WAITS.replace(waits) != waits {
        // A refusal costs only some speed.
        set_policy(if waits { libc::SCHED_BATCH } else { libc::SCHED_OTHER }, 0);
    }
}

#[cfg(target_os = "linux")]
fn set_policy(policy: libc::c_int, sched_priority: libc::c_int) -> bool {
    // The kernel's `sched_param` is this one number. musl's has further fields, and its wrapper always fails.
    #[expect(unsafe_code, reason = "rustix does not have this call")]
    // SAFETY: the system reads one `int` from a reference that outlives the call, and keeps none of
    // it; zero is the calling thread. No memory of this program is written.
    let refused =
        unsafe { libc::syscall(libc::SYS_sched_setscheduler, 0, policy, &raw const sched_priority) };
    refused == 0
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn raise_priority() -> bool {
    false
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn wait_for_turns(_waits: bool) {}

/// Signals that end a run early. While this value exists, they do not end the process by themselves.
#[derive(Debug)]
pub struct Interrupts {
    interrupt: Signal,
    terminate: Signal,
    hang_up: Signal,
}

impl Interrupts {
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    /// Completes at the next signal.
    pub async fn next(&mut self) {
        tokio::select! {
            _ = self.interrupt.recv() => {}
            _ = self.terminate.recv() => {}
            _ = self.hang_up.recv() => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_found_in_the_systems_texts() {
        let machine =
            "cpu  50 9\ncpu0 10 1 5 1000 50 2 3 4 10 0\ncpu1 88 0 0 7 0 0 0 2 0 0\ncpu3 1 0 0 7 0 0 0 0 0 0";
        assert_eq!(processor_ticks(machine, &[(0, 0)]), Some((1, 25, 4)), "taskset leaves the others out");
        assert_eq!(processor_ticks(machine, &[(0, 1), (3, 3)]), Some((3, 116, 6)));
        assert_eq!(processor_ticks("cpu0 nonsense", &[(0, 0)]), None);
    }

    #[test]
    fn a_limit_that_cannot_be_raised_is_named() {
        assert_eq!(allow_open_files(1), Ok(()));
        let refused = allow_open_files(u64::MAX / 2).unwrap_err();
        assert!(refused.contains("open files are needed") && refused.contains("ulimit -n"), "{refused}");
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn this_process_holds_memory_and_uses_the_processor() {
        assert!(cpu_s(std::process::id()).is_some() && cpu_s(u32::MAX).is_none());
        assert!(rss_kib_max().is_some_and(|kib| kib > 100));
        assert!(Processors::look().is_some_and(|processors| processors.count > 0 && processors.used_s > 0.0));
    }
}
