//! The system calls of Linux, macOS and the BSDs.

use std::mem::MaybeUninit;
use std::ptr;

use libc::{c_int, clock_gettime, clockid_t, sigset_t, timespec};

/// A monotonic clock that also advances while the machine is suspended, like the endpoints' clocks.
#[cfg(target_os = "linux")]
const HOLDER_CLOCK: clockid_t = libc::CLOCK_BOOTTIME;
/// On macOS and the BSDs, the monotonic clock includes suspended time.
#[cfg(not(target_os = "linux"))]
const HOLDER_CLOCK: clockid_t = libc::CLOCK_MONOTONIC;

/// The signals that concern the thread which gets them: its own faults, and a profiler's samples.
const OWN_SIGNALS: [c_int; 7] =
    [libc::SIGBUS, libc::SIGFPE, libc::SIGILL, libc::SIGPROF, libc::SIGSEGV, libc::SIGSYS, libc::SIGTRAP];

/// Runs `start` while this thread blocks all signals but [`OWN_SIGNALS`]. A thread that it starts inherits that.
pub(crate) fn without_signals<T>(start: impl FnOnce() -> T) -> T {
    let [mut blocked, mut earlier] = [MaybeUninit::<sigset_t>::zeroed(); 2];
    #[expect(unsafe_code, reason = "zeros are a valid set, and the calls use only these two sets")]
    // They fail only for an unknown signal or operation.
    unsafe {
        libc::sigfillset(blocked.as_mut_ptr());
        for signal in OWN_SIGNALS {
            libc::sigdelset(blocked.as_mut_ptr(), signal);
        }
        libc::pthread_sigmask(libc::SIG_BLOCK, blocked.as_ptr(), earlier.as_mut_ptr());
    }
    let started = start();
    #[expect(
        unsafe_code,
        reason = "the call only reads the set from above, and accepts null for the old one"
    )]
    unsafe {
        libc::pthread_sigmask(libc::SIG_SETMASK, earlier.as_ptr(), ptr::null_mut());
    }
    started
}

/// Reads the clock through libc. A program that reads the vDSO itself, as rustix does, cannot run under valgrind.
pub(crate) fn holder_clock_ns() -> u64 {
    let mut time = MaybeUninit::<timespec>::zeroed();
    #[expect(unsafe_code, reason = "zeros are a valid timespec, and the call writes only that")]
    let time = unsafe {
        clock_gettime(HOLDER_CLOCK, time.as_mut_ptr());
        time.assume_init()
    };
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(nanos)
}

pub(crate) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Has the system call these around each fork.
///
/// # Safety
/// `in_child` may do only what is safe in a signal handler.
#[expect(
    unsafe_code,
    reason = "the caller vouches for the child's handler, and the others are safe functions"
)]
pub(crate) unsafe fn watch_forks(
    before: extern "C" fn(),
    in_parent: extern "C" fn(),
    in_child: extern "C" fn(),
) {
    // This fails only if there is no memory. Forks are then not detected.
    let _ = unsafe { libc::pthread_atfork(Some(before), Some(in_parent), Some(in_child)) };
}
