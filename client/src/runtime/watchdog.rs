//! Notifies holders that their leases end, even if the client's thread is blocked, for example by a logger of
//! the crate `log`.
//!
//! One thread per process sleeps until the first notification would be overdue. Usually, the lease has been
//! renewed by then, or the client's thread has notified the holder. This costs an acquisition a single
//! comparison.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};
use std::time::Duration;

use leasehold_proto::Moment;
use leasehold_proto::engine::Command;

use crate::runtime::inbox::{Inbox, Input};
use crate::runtime::registry::Registry;
use crate::runtime::shared_lease::SharedLease;
use crate::system::clock::Clock;
use crate::system::fork::{self, PerProcess};
use crate::system::sync::lock;

/// The number of leases to check at once. The client's thread can use them between these steps.
const STEP_LEN: usize = 64;

static WATCH: PerProcess<Watch> = PerProcess::new();

/// What the thread shares with the clients of its process.
struct Watch {
    /// When the thread checks next, in nanoseconds of the machine's clock.
    next_ns: AtomicU64,
    /// Notified when the next check is earlier than planned.
    sooner: Condvar,
    /// `None` until the thread runs.
    clients: Mutex<Option<Vec<Weak<Client>>>>,
}

/// The leases of one client, and the queue of its driver.
struct Client {
    leases: Arc<Registry>,
    inbox: Arc<Inbox>,
}

/// Watches one client's leases until it is dropped.
pub(crate) struct Watchdog {
    /// The thread has a weak pointer to it.
    _client: Arc<Client>,
}

impl Watchdog {
    /// Starts the thread if this is the first client of the process.
    pub(crate) fn start(leases: Arc<Registry>, inbox: Arc<Inbox>) -> io::Result<Self> {
        let client = Arc::new(Client { leases, inbox });
        let watch = WATCH.get();
        let mut clients = lock(&watch.clients);
        if clients.is_none() {
            fork::spawn("leasehold-watch", || watch.run())?;
        }
        let clients = clients.get_or_insert_default();
        clients.retain(|client| client.strong_count() > 0);
        clients.push(Arc::downgrade(&client));
        Ok(Self { _client: client })
    }

    /// Makes sure that the thread checks a newly granted lease in time.
    #[expect(clippy::unused_self, reason = "without a watchdog there is no thread")]
    pub(crate) fn expect(&self, lease: &SharedLease) {
        let watch = WATCH.get();
        if let Some(at) = lease.late_notice()
            && at.as_nanos() < watch.next_ns.load(Ordering::Relaxed)
        {
            watch.wake_at(at);
        }
    }
}

impl Client {
    /// Notifies holders of whatever is overdue. Returns when to check next.
    fn notify_overdue(&self, now: Moment) -> Option<Moment> {
        let mut next = None;
        let mut last = None;
        loop {
            let step = self.leases.after(last, STEP_LEN);
            let Some(lease) = step.last() else { return next };
            last = Some(lease.id);
            for lease in &step {
                if lease.notify_if_overdue(now) {
                    // If the driver has ended, there is nothing left to expire.
                    let _ = self.inbox.push(Input::Command(Command::Expire(lease.id)));
                }
                next = [next, lease.late_notice()].into_iter().flatten().min();
            }
        }
    }
}

impl Default for Watch {
    fn default() -> Self {
        Self { next_ns: AtomicU64::new(u64::MAX), sooner: Condvar::new(), clients: Mutex::default() }
    }
}

impl Watch {
    fn wake_at(&self, at: Moment) {
        // Hold the lock, so that the thread cannot begin a longer sleep at the same time.
        let _watch = lock(&self.clients);
        self.next_ns.fetch_min(at.as_nanos(), Ordering::Relaxed);
        self.sooner.notify_one();
    }

    /// The thread's main loop.
    fn run(&self) {
        let clock = Clock::Machine;
        let mut watch = lock(&self.clients);
        loop {
            let now = clock.now();
            let next_ns = self.next_ns.load(Ordering::Relaxed);
            if now.as_nanos() < next_ns {
                // Without leases, it sleeps forever.
                let latest_ns =
                    if next_ns == u64::MAX { next_ns } else { clock.timer_end(clock.now()).as_nanos() };
                let left = Duration::from_nanos(next_ns.min(latest_ns).saturating_sub(now.as_nanos()));
                watch = self.sooner.wait_timeout(watch, left).unwrap_or_else(PoisonError::into_inner).0;
                continue;
            }
            // Leases granted from now on set their own next check.
            self.next_ns.store(u64::MAX, Ordering::Relaxed);
            let clients: Vec<_> = watch.iter().flatten().filter_map(Weak::upgrade).collect();
            drop(watch);
            let next = clients.iter().filter_map(|client| client.notify_overdue(now)).min();
            drop(clients);
            if let Some(next) = next {
                self.wake_at(next);
            }
            watch = lock(&self.clients);
        }
    }
}
