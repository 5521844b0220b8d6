//! Keeps a fork apart from its parent. A fork has its parent's memory, but none of its threads. So a lock that one of
//! them held stays locked in the fork for good.
//!
//! * This crate's process-wide locks are in a [`PerProcess`], so a fork has its own.
//! * Inherited clients and leases take no lock, because their [`Process`] tells them of the fork.
//! * Other code's locks, such as that of the standard output, cannot be replaced. This crate's threads call such code
//!   [`between_forks`].

use std::io;
use std::marker::PhantomData;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU32, Ordering};
use std::sync::{Condvar, Mutex, PoisonError, mpsc};
use std::time::Duration;

use crate::system::os;
use crate::system::sync::lock;

/// The longest time for which a fork waits for [`between_forks`]. The user's code may never return.
const WAIT_MAX: Duration = Duration::from_millis(250);

/// Grows with each fork between this process and the ancestor that created the first client.
static FORKS: AtomicU32 = AtomicU32::new(0);
/// Whether the handlers are registered. Racing threads register them twice, which is harmless. A `Once` would be a lock.
static IS_WATCHED: AtomicBool = AtomicBool::new(false);
static GATE: PerProcess<Gate> = PerProcess::new();

/// Distinguishes this process from those it was forked from. Reading it costs no system call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process(u32);

/// A static value of which each process has its own, beginning with the default. Finding it takes no lock.
///
/// A fork neither reads nor drops its parent's value, which a thread may have left half changed.
#[derive(Debug, Default)]
pub struct PerProcess<T: 'static>(AtomicPtr<(Process, T)>, PhantomData<&'static T>);

/// Makes forks and calls of [`between_forks`] take turns.
#[derive(Default)]
struct Gate {
    running: Mutex<Running>,
    changed: Condvar,
}

#[derive(Default)]
struct Running {
    forks: u32,
    calls: u32,
}

/// A running call of [`between_forks`], which may panic.
struct Call;

impl Process {
    /// The current process.
    #[must_use]
    pub fn current() -> Self {
        if !IS_WATCHED.load(Ordering::Acquire) {
            #[expect(
                unsafe_code,
                reason = "the handlers use only statics and do not unwind, and the child's only adds to an atomic"
            )]
            unsafe {
                os::watch_forks(before_fork, in_parent, in_child);
            }
            IS_WATCHED.store(true, Ordering::Release);
        }
        Self(FORKS.load(Ordering::Relaxed))
    }

    /// Whether the caller runs in a different process.
    #[must_use]
    pub fn is_left(self) -> bool {
        self.0 != FORKS.load(Ordering::Relaxed)
    }
}

impl<T: Default + Sync> PerProcess<T> {
    /// No process has a value yet.
    #[must_use]
    pub const fn new() -> Self {
        Self(AtomicPtr::new(ptr::null_mut()), PhantomData)
    }

    /// The value of this process.
    pub fn get(&self) -> &'static T {
        loop {
            let stored = self.0.load(Ordering::Acquire);
            #[expect(
                unsafe_code,
                reason = "the pointer is null, or is a leaked box that was complete before it was stored, and is only shared"
            )]
            if let Some((process, value)) = unsafe { stored.as_ref() }
                && !process.is_left()
            {
                return value;
            }
            let new = Box::into_raw(Box::new((Process::current(), T::default())));
            // If another thread was first, its value counts, and this one leaks.
            let _ = self.0.compare_exchange(stored, new, Ordering::Release, Ordering::Relaxed);
        }
    }
}

/// Runs code that may take locks of other crates. A fork waits for it, for at most [`WAIT_MAX`].
pub(crate) fn between_forks<T>(call: impl FnOnce() -> T) -> T {
    let gate = GATE.get();
    let running = gate.changed.wait_while(lock(&gate.running), |running| running.forks > 0);
    running.unwrap_or_else(PoisonError::into_inner).calls += 1;
    let _call = Call;
    call()
}

impl Drop for Call {
    fn drop(&mut self) {
        let gate = GATE.get();
        let mut running = lock(&gate.running);
        // If the call itself has forked, this is the fork's gate.
        running.calls = running.calls.saturating_sub(1);
        if running.forks > 0 {
            gate.changed.notify_all();
        }
    }
}

extern "C" fn before_fork() {
    // The thread that has registered this may not have said so yet, and a handler must not register handlers.
    IS_WATCHED.store(true, Ordering::Release);
    let gate = GATE.get();
    let mut running = lock(&gate.running);
    running.forks += 1;
    drop(gate.changed.wait_timeout_while(running, WAIT_MAX, |running| running.calls > 0));
}

extern "C" fn in_parent() {
    let gate = GATE.get();
    let mut running = lock(&gate.running);
    // Some systems also call a handler that was registered during the fork.
    running.forks = running.forks.saturating_sub(1);
    gate.changed.notify_all();
}

extern "C" fn in_child() {
    FORKS.fetch_add(1, Ordering::Relaxed);
}

/// Starts a thread, and waits until it runs. A starting thread holds a lock of `std`, which a fork must not inherit.
///
/// The thread takes no signals, and neither do the threads that it starts. Otherwise a signal that the user's threads have
/// blocked would be delivered here, and end the process.
pub(crate) fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (sender, started) = mpsc::channel();
    let thread = std::thread::Builder::new().name(name.to_owned());
    between_forks(|| {
        os::without_signals(|| {
            thread.spawn(move || {
                // The starter waits for this.
                let _ = sender.send(());
                run();
            })
        })?;
        started.recv().map_err(io::Error::other)
    })
}
