//! Lets the process wait, when it exits, for releases that are already due.
//!
//! Dropping a lease only asks the client's thread to release it, because `Drop` must not block. If `main` returns
//! next, the process would end before that thread has sent anything, and the next holder would wait for the TTL.
//!
//! The handler runs after the exiting thread's thread-local values are gone. So it logs nothing, and uses no channel.

use std::panic::catch_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, Weak};
use std::time::Duration;

use crate::runtime::inbox::{Inbox, Input};
use crate::system::fork::{PerProcess, between_forks};
use crate::system::sync::lock;

/// The longest wait, for all clients together.
const WAIT_MAX: Duration = Duration::from_millis(250);

/// A fork has its own, because it lacks the thread that would answer for its parent's clients.
static EXIT: PerProcess<Exit> = PerProcess::new();

#[derive(Default)]
struct Exit {
    /// The queues of all clients of real servers.
    inboxes: Mutex<Vec<Weak<Inbox>>>,
    /// The number of [delays](Delay).
    pending: Mutex<usize>,
    answered: Condvar,
}

/// Delays the exit until it is dropped.
pub(crate) struct Delay(&'static Exit);

impl Delay {
    pub(crate) fn new() -> Self {
        let exit = EXIT.get();
        *lock(&exit.pending) += 1;
        Self(exit)
    }
}

/// Makes the exit of this process wait for a client's releases.
pub(crate) fn await_releases_of(inbox: &Arc<Inbox>) {
    // A fork inherits the handler.
    static IS_REGISTERED: AtomicBool = AtomicBool::new(false);
    let mut inboxes = lock(&EXIT.get().inboxes);
    inboxes.retain(|inbox| inbox.strong_count() > 0);
    inboxes.push(Arc::downgrade(inbox));
    between_forks(|| {
        if IS_REGISTERED.swap(true, Ordering::Relaxed) {
            return;
        }
        extern "C" fn at_exit() {
            // A panic would abort the process, and replace its exit status.
            drop(catch_unwind(wait));
        }
        #[expect(
            unsafe_code,
            reason = "the handler uses only statics, which outlive it, and does not unwind"
        )]
        // This fails only if there is no memory. Locks then expire with their TTL.
        let _ = unsafe { libc::atexit(at_exit) };
    });
}

fn wait() {
    let exit = EXIT.get();
    for inbox in lock(&exit.inboxes).iter().filter_map(Weak::upgrade) {
        // If the driver has ended, nothing is left to release.
        drop(inbox.push(Input::WhenReleased(Box::new(Delay::new()))));
    }
    drop(exit.answered.wait_timeout_while(lock(&exit.pending), WAIT_MAX, |pending| *pending > 0));
}

impl Drop for Delay {
    fn drop(&mut self) {
        *lock(&self.0.pending) -= 1;
        self.0.answered.notify_all();
    }
}
