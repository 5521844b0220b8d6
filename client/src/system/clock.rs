//! The clocks of this process. The protocol never reads a clock: it gets the time as an argument.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use leasehold_proto::Moment;
use tokio::runtime;
use tokio::time;

use crate::system::os;

/// With the machine's clock, timers are checked at least this often, because they do not count suspended
/// time.
const TIMER_TRUST_MS: u64 = 1_000;

/// The clock used by a client, its timers, and its endpoints in memory.
#[derive(Clone, Debug)]
pub(crate) enum Clock {
    /// The machine's clock, for real endpoints.
    Machine,
    /// The clock of the runtime's timers, which a test may pause and advance. Endpoints in memory use the
    /// same one.
    Runtime(Arc<RuntimeClock>),
}

/// A clock that follows the runtime's timers.
#[derive(Debug)]
pub(crate) struct RuntimeClock {
    origin: time::Instant,
    /// The wall clock at the origin.
    wall_us: u64,
    /// The latest moment returned. A thread without a runtime does not see the time that a test has advanced.
    latest_ns: AtomicU64,
}

/// The first moment of such a clock. It leaves room for earlier moments.
const TIMERS_ORIGIN_NS: u64 = 3_600_000_000_000;

impl Clock {
    /// A clock that follows the timers, and whose wall clock shows `wall_us` now.
    pub(crate) fn timers(wall_us: u64) -> Self {
        let origin = time::Instant::now();
        Self::Runtime(Arc::new(RuntimeClock { origin, wall_us, latest_ns: AtomicU64::new(TIMERS_ORIGIN_NS) }))
    }

    /// The current moment on the holder's clock.
    pub(crate) fn now(&self) -> Moment {
        match self {
            Self::Machine => Moment::from_nanos(os::holder_clock_ns()),
            Self::Runtime(clock) => Moment::from_nanos(clock.now_ns()),
        }
    }

    /// The current time on the user's monotonic clock.
    pub(crate) fn instant(&self) -> Instant {
        match self {
            Self::Machine => Instant::now(),
            Self::Runtime(clock) => {
                let origin = clock.origin.into_std();
                origin + Duration::from_nanos(clock.now_ns() - TIMERS_ORIGIN_NS)
            }
        }
    }

    /// The wall clock, in microseconds since 1970. Used to propose tokens, never to measure time.
    pub(crate) fn wall_us(&self) -> u64 {
        match self {
            Self::Machine => wall_us(),
            Self::Runtime(clock) => clock.wall_us + (clock.now_ns() - TIMERS_ORIGIN_NS) / 1_000,
        }
    }

    /// Sleeps until a moment. Without a runtime there is no timer, so it sleeps forever.
    pub(crate) async fn sleep_until(&self, at: Moment) {
        if runtime::Handle::try_current().is_err() {
            std::future::pending::<()>().await;
        }
        time::sleep(Duration::from_nanos(at.ns_since(self.now()))).await;
    }

    /// The latest moment for which a timer may be set.
    pub(crate) const fn timer_end(&self, now: Moment) -> Moment {
        match self {
            Self::Machine => now.plus_ms(TIMER_TRUST_MS),
            Self::Runtime(_) => Moment::from_nanos(u64::MAX),
        }
    }
}

impl RuntimeClock {
    fn now_ns(&self) -> u64 {
        let elapsed = time::Instant::now().saturating_duration_since(self.origin);
        let elapsed_ns = u64::try_from(elapsed.as_nanos()).unwrap_or(u64::MAX);
        let now_ns = elapsed_ns.saturating_add(TIMERS_ORIGIN_NS);
        now_ns.max(self.latest_ns.fetch_max(now_ns, Ordering::Relaxed))
    }
}

/// The machine's wall clock in microseconds since 1970.
pub(crate) fn wall_us() -> u64 {
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    u64::try_from(since_1970.as_micros()).unwrap_or(u64::MAX)
}
