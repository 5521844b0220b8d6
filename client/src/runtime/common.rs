//! What belongs to a whole client, whichever sets it has.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use leasehold_proto::Moment;
use tokio::runtime::Handle;

use crate::config::{Config, Endpoints};
use crate::observer::Observer;
use crate::runtime::metrics::Counters;
use crate::runtime::observer_queue::ObserverQueue;
use crate::system::fork::Process;
use crate::system::threads;

/// Where a client's code runs.
pub(crate) struct Runtimes {
    /// The runtime for connections, timers and the driver.
    pub(crate) tasks: Handle,
    /// The runtime for the user's callbacks.
    callbacks: Handle,
}

impl Runtimes {
    /// With endpoints in memory, both are the caller's runtime, where a test may pause time.
    pub(crate) fn of(endpoints: &Endpoints) -> io::Result<Self> {
        Ok(match endpoints {
            Endpoints::Urls(_) => Self { tasks: threads::clients()?, callbacks: threads::callbacks()? },
            Endpoints::Memory(_) => Self { tasks: Handle::current(), callbacks: Handle::current() },
        })
    }
}

/// What the sets of a client have in common.
pub(crate) struct Common {
    pub(crate) config: Config,
    pub(super) counters: Arc<Counters>,
    pub(super) observer: ObserverQueue,
    /// The runtime for drivers, and for calls to endpoints.
    pub(crate) tasks: Handle,
    /// The process in which the client's thread runs.
    process: Process,
    is_closed: AtomicBool,
    /// The first warning about a job whose last start was unknown, for a program without a log.
    pub(crate) job_warning: OnceLock<String>,
}

impl Common {
    pub(crate) fn new(config: Config, observer: Option<Arc<dyn Observer>>, runtimes: Runtimes) -> Self {
        Self {
            observer: ObserverQueue::start(observer, &config.clock, &runtimes.callbacks),
            config,
            counters: Arc::new(Counters::new()),
            tasks: runtimes.tasks,
            process: Process::current(),
            is_closed: AtomicBool::new(false),
            job_warning: OnceLock::new(),
        }
    }

    /// The time on the holder's clock.
    pub(crate) fn now(&self) -> Moment {
        self.config.clock.now()
    }

    /// Whether the client was created before this process was forked. The driver then does not exist in this
    /// process, and may have left any of the client's locks locked.
    pub(crate) fn is_forked(&self) -> bool {
        self.process.is_left()
    }

    /// Notes that the client shuts down, or has disconnected.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }
}
