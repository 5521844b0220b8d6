//! The machine-wide clock, `CLOCK_MONOTONIC`. All processes on a machine share it, and no fault affects it.

use std::mem::MaybeUninit;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use leasehold_test_servers::Alarm;
use libc::{CLOCK_MONOTONIC, CLOCK_PROCESS_CPUTIME_ID, clock_gettime, clockid_t, timespec};

use super::process::raise_priority;

/// Nanoseconds on the machine-wide monotonic clock.
pub(crate) fn now_ns() -> u64 {
    nanoseconds(CLOCK_MONOTONIC)
}

/// The processor time that all threads of this process have used so far.
pub(crate) fn cpu_ns() -> u64 {
    nanoseconds(CLOCK_PROCESS_CPUTIME_ID)
}

/// `instant` on the machine-wide clock.
pub(crate) fn ns_of(instant: Instant) -> u64 {
    let (now, now_ns) = (Instant::now(), now_ns());
    match instant.checked_duration_since(now) {
        Some(ahead) => now_ns.saturating_add(duration_ns(ahead)),
        None => now_ns.saturating_sub(duration_ns(now.saturating_duration_since(instant))),
    }
}

/// A duration in nanoseconds, or `u64::MAX` if it is too long.
pub fn duration_ns(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

/// The time until `instant_ns`; zero once it has passed.
pub(crate) fn time_until(instant_ns: u64) -> Duration {
    Duration::from_nanos(instant_ns.saturating_sub(now_ns()))
}

static ALARM: OnceLock<&'static Alarm> = OnceLock::new();

fn alarm() -> &'static Alarm {
    // This thread wakes the senders, so it must not wait for other processes.
    ALARM.get_or_init(|| Alarm::start(|| _ = raise_priority()))
}

/// Lets the current runtime end all sleeps of this process. Call this before the first one.
pub(crate) fn sleep_on_this_runtime() {
    // Elsewhere, or after a failure, a thread does it.
    #[cfg(target_os = "linux")]
    if let Ok(alarm) = Alarm::spawn() {
        ALARM.get_or_init(|| alarm);
    }
}

/// Sleeps until a time on the machine-wide clock, with a precision of microseconds.
pub(crate) fn sleep_until(end_ns: u64) -> impl Future<Output = ()> + Unpin {
    // In this order, a pause between the two readings cannot make the sleep end early.
    let left = time_until(end_ns);
    alarm().sleep_until(Instant::now() + left)
}

/// Lets all sleeps of this process end up to `spacing_ns` late, so that they share wake-ups.
pub(crate) fn merge_sleeps(spacing_ns: u64) {
    alarm().merge_within(Duration::from_nanos(spacing_ns));
}

/// Reads a clock through libc. A program that reads the vDSO itself, as rustix does, cannot run under valgrind.
fn nanoseconds(clock: clockid_t) -> u64 {
    let mut time = MaybeUninit::<timespec>::zeroed();
    #[expect(unsafe_code, reason = "zeros are a valid timespec, and the call writes only that")]
    let time = unsafe {
        clock_gettime(clock, time.as_mut_ptr());
        time.assume_init()
    };
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let fraction = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(fraction)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instants_and_nanoseconds_agree_in_both_directions() {
        let before = now_ns();
        let later = ns_of(Instant::now() + Duration::from_secs(1));
        let earlier = ns_of(Instant::now() - Duration::from_millis(1));
        let after = now_ns();
        assert!((before + 1_000_000_000..=after + 1_000_000_000).contains(&later));
        assert!((before - 1_000_000..=after - 1_000_000).contains(&earlier));
    }
}
