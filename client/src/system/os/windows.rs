//! The system calls of Windows. This file compiles, and has never been run.

use windows_sys::Win32::System::Performance::{QueryPerformanceCounter, QueryPerformanceFrequency};

/// Reads the performance counter, which includes standby and hibernation. Source: Microsoft, "Acquiring high-resolution
/// time stamps", <https://learn.microsoft.com/windows/win32/sysinfo/acquiring-high-resolution-time-stamps>.
///
/// `Instant` reads the same counter, but does not promise to count suspended time.
pub(crate) fn holder_clock_ns() -> u64 {
    let (mut ticks, mut ticks_per_s) = (0, 0);
    #[expect(unsafe_code, reason = "each call writes only the integer that it is given")]
    // Neither call fails on any version of Windows that Rust supports.
    unsafe {
        QueryPerformanceCounter(&raw mut ticks);
        QueryPerformanceFrequency(&raw mut ticks_per_s);
    }
    let ns = i128::from(ticks) * 1_000_000_000 / i128::from(ticks_per_s.max(1));
    u64::try_from(ns).unwrap_or(u64::MAX)
}

pub(crate) fn host_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_default()
}

/// Windows delivers no signal to a running thread.
pub(crate) fn without_signals<T>(start: impl FnOnce() -> T) -> T {
    start()
}

/// Windows has no forks.
#[expect(unsafe_code, reason = "it does nothing, and has the signature that Unix needs")]
pub(crate) const unsafe fn watch_forks(_: extern "C" fn(), _: extern "C" fn(), _: extern "C" fn()) {}
