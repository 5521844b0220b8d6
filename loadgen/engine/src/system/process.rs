//! Processor time, memory, priorities and signals of processes, if the system reports them.

use std::fs;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The most memory that this process has used.
pub(crate) fn rss_kib_max() -> Option<u64> {
    rss_kib_max_of(Path::new("/proc/self"))
}

fn rss_kib_max_of(process: &Path) -> Option<u64> {
    let status = fs::read_to_string(process.join("status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().strip_suffix("kB")?.trim().parse().ok()
}

/// Processor time that another process has used, in seconds.
pub(crate) fn cpu_s(pid: u32) -> Option<f64> {
    let stat = fs::read_to_string(Path::new("/proc").join(pid.to_string()).join("stat")).ok()?;
    process_ticks(&stat).map(seconds)
}

/// The processor time in seconds and the memory in KiB that the other processes of this one's group have used.
pub(crate) fn usage_of_group() -> (f64, u64) {
    let own = std::process::id();
    let usage = |process: &Path| {
        let pid: u32 = process.file_name()?.to_str()?.parse().ok()?;
        let stat = fs::read_to_string(process.join("stat")).ok()?;
        // Field 5 is the group. Fields 16 and 17 are the times of children that have ended.
        let is_member = pid != own && sum_of_fields(&stat, 5..=5)? == u64::from(own);
        is_member.then(|| Some((sum_of_fields(&stat, 14..=17)?, rss_kib_max_of(process)?)))?
    };
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let (ticks, kib): (Vec<u64>, Vec<u64>) = processes.filter_map(|entry| usage(&entry.path())).unzip();
    (seconds(ticks.iter().sum()), kib.iter().sum())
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
    let read = |process: &Path| {
        let file = |name| fs::read_to_string(process.join(name)).ok();
        let id = process.file_name()?.to_str()?.parse().ok()?;
        let name = Some(file("comm")?.trim_end().to_owned()).filter(|name| is_wanted(name))?;
        let stat = file("stat")?;
        let (cpu_s, children_cpu_s) =
            (seconds(process_ticks(&stat)?), seconds(sum_of_fields(&stat, 16..=17)?));
        Some(OtherProcess { id, name, arguments: file("cmdline")?, cpu_s, children_cpu_s })
    };
    fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| read(&entry.path())).collect()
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
        let status = fs::read_to_string("/proc/self/status").ok()?;
        let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"))?;
        let (count, used, steal) = processor_ticks(&fs::read_to_string("/proc/stat").ok()?, allowed)?;
        Some(Self { count, used_s: seconds(used), steal_s: seconds(steal) })
    }
}

#[expect(clippy::cast_precision_loss, reason = "centuries of ticks are exact")]
fn seconds(ticks: u64) -> f64 {
    ticks as f64 / rustix::param::clock_ticks_per_second() as f64
}

/// Fields 14 and 15: user and system time.
fn process_ticks(stat: &str) -> Option<u64> {
    sum_of_fields(stat, 14..=15)
}

/// The name in field 2 may contain spaces and parentheses.
pub(crate) fn sum_of_fields(stat: &str, numbers: RangeInclusive<usize>) -> Option<u64> {
    let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    fields.get(numbers.start() - 3..=numbers.end() - 3)?.iter().map(|field| field.parse::<u64>().ok()).sum()
}

/// The number of processors in a list such as `0-3,7`, their used ticks, and the stolen ones among those. All fields of
/// their lines count as used, except idle and iowait. `guest` and `guest_nice` are included in `user` and `nice`.
fn processor_ticks(stat: &str, list: &str) -> Option<(u32, u64, u64)> {
    let number = |text: &str| text.trim().parse::<u32>().ok();
    let (mut count, mut used, mut steal) = (0, 0, 0);
    for range in list.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        for processor in number(first)?..=number(last)? {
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
        let stat = "42 (a) b (c) S 1 42 42 0 -1 4194560 100 0 0 0 17 25 0 0 20 0 5 0 1234";
        assert_eq!(process_ticks(stat), Some(42));
        assert_eq!(process_ticks("nonsense"), None);
        let machine =
            "cpu  50 9\ncpu0 10 1 5 1000 50 2 3 4 10 0\ncpu1 88 0 0 7 0 0 0 2 0 0\ncpu3 1 0 0 7 0 0 0 0 0 0";
        assert_eq!(processor_ticks(machine, "\t0"), Some((1, 25, 4)), "taskset leaves the others out");
        assert_eq!(processor_ticks(machine, "0-1,3"), Some((3, 116, 6)));
        assert_eq!(processor_ticks(machine, "nonsense"), None);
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
        assert!(rss_kib_max().is_some_and(|kib| kib > 100));
        assert!(Processors::look().is_some_and(|processors| processors.count > 0 && processors.used_s > 0.0));
    }
}
