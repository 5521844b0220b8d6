//! Scheduled jobs: the schedule fires on many machines, and the job starts once.
//!
//! Endpoints keep three records of a job. The client writes the last start under the lease, and a majority
//! must confirm it. The other two records tell for which tick of its schedule the job started.
//!
//! | record | kept for | meaning |
//! |---|---|---|
//! | last start | 0.9 periods from the start | the job must not start, unless the other records show that the next tick has come |
//! | `@tick` | 1.5 periods from the tick | the time of the tick: one period after the previous tick, or when the job was requested, if that was earlier |
//! | `@open` | as long as the last start; one period longer if no earlier tick was known | every call since then was for a tick |
//!
//! A call belongs to the next tick if it comes 0.9 periods after the last one. If no earlier tick was known,
//! half a period after the start is enough, because that start may have been late. A call that belongs to no
//! tick deletes `@open`: the job is requested more than once per period.
//!
//! Clients of commit e3ac7e3 know only the last start.

use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::engine::Command;
use leasehold_proto::name::marked;
use leasehold_proto::wire::operation::Reply;
use leasehold_proto::{LeaseName, Moment};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::several_names::{self, Names};
use crate::acquirer::Acquirer;
use crate::config;
use crate::error::{AcquireError, ConfigError, EndpointReasons};
use crate::lease::{Lease, Untaken};
use crate::runtime::router::Router;
use crate::runtime::set::Set;

/// The longest period: 31 days.
pub(crate) const PERIOD_MS_MAX: u32 = 31 * 24 * 3_600_000;

/// How long one attempt waits for the lease. The job may have started elsewhere in the meantime.
const START_WAIT: Duration = Duration::from_secs(1);
/// The pause between such attempts when endpoints refuse at once.
const RETRY_EVERY: Duration = Duration::from_millis(100);
/// The pause between attempts to record a start.
const WRITE_EVERY: Duration = Duration::from_millis(100);

/// The mark of the record that tells for which tick the job started.
pub(crate) const TICK: &str = "tick";
const OPEN: &str = "open";

/// How long each record is kept, in tenths of the period.
const START_TENTHS: u64 = 9;
const TICK_TENTHS: u64 = 15;
const OPEN_TENTHS: u64 = 9;
/// `@open` after a start without an earlier tick.
const FIRST_OPEN_TENTHS: u64 = 19;

/// What a scheduled job does if it may already have started in this period. That is unknown after a majority of
/// endpoints is down, or has restarted, lost data or been replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnUnknown {
    /// The job starts, perhaps a second time.
    #[default]
    Run,
    /// The job does not start.
    Skip,
}

/// How often a job may start.
#[derive(Clone, Copy)]
pub(crate) struct Schedule {
    pub(crate) period: Duration,
    pub(crate) on_unknown: OnUnknown,
}

/// What a majority of endpoints knows about a record.
enum Record {
    /// The record does not exist.
    Missing,
    /// The record exists for this many more milliseconds.
    Exists(u64),
    /// A majority answered, but may have forgotten the record.
    Unknown,
    /// No majority answered.
    NoQuorum(EndpointReasons),
}

/// Lets one caller record one start, although it may get several slots at once. Contains the error of a start that may
/// have been recorded.
#[derive(Default)]
pub(crate) struct StartGate(Mutex<Option<AcquireError>>);

/// One request to start a job.
struct StartRequest {
    router: Arc<Router>,
    name: LeaseName,
    period_ms: u32,
    on_unknown: OnUnknown,
    begun: Moment,
}

/// Whether the job has started in this period, as far as a read can tell.
pub(super) async fn has_started(router: &Arc<Router>, name: &LeaseName, schedule: Option<Schedule>) -> bool {
    match schedule.map(|schedule| StartRequest::new(router, name, schedule)) {
        Some(Ok(start)) => start.check().await.is_err(),
        Some(Err(_)) | None => false,
    }
}

/// Acquires the lease if the job may start, and records the start. All slots of one caller share the `gate`.
pub(crate) async fn take_to_start(
    acquirer: &Acquirer,
    names: &Names,
    schedule: Schedule,
    wait: Duration,
    gate: &StartGate,
) -> Result<Lease, AcquireError> {
    let start = StartRequest::new(&acquirer.router, &names.first, schedule)?;
    loop {
        // Check before waiting for the lease: the job may run for a long time on another machine.
        start.check().await?;
        let left = wait.saturating_sub(start.waited());
        let lease = match several_names::take_all(acquirer, names, left.min(START_WAIT)).await {
            Ok(lease) => Untaken::new(lease),
            Err(error) if error.is_retryable() && left > START_WAIT => {
                sleep(RETRY_EVERY).await;
                continue;
            }
            Err(error) => return Err(error),
        };
        let checked = start.check_for_sure().await;
        let may_try_again = checked.as_ref().is_err_and(AcquireError::is_retryable) && left > START_WAIT;
        let started = match checked {
            Ok(()) => start.record_start(&lease, gate).await,
            error => error,
        };
        let lease = lease.take();
        let Err(error) = started else { return Ok(lease) };
        // Nothing ran, so the minimum hold time does not matter. If the release fails, the lease expires.
        lease.cancel();
        let _ = lease.release().await;
        if !may_try_again {
            return Err(error);
        }
        sleep(RETRY_EVERY).await;
    }
}

impl StartRequest {
    fn new(router: &Arc<Router>, name: &LeaseName, schedule: Schedule) -> Result<Self, ConfigError> {
        Ok(Self {
            router: Arc::clone(router),
            name: name.clone(),
            period_ms: config::millis("once_per", schedule.period, 1_000, PERIOD_MS_MAX)?,
            on_unknown: schedule.on_unknown,
            begun: router.common.now(),
        })
    }

    /// The set that has all records of the job. The names of its marks would lead to others.
    fn set(&self) -> Arc<Set> {
        self.router.route(&self.name)
    }

    /// The time since the job was requested.
    fn waited(&self) -> Duration {
        Duration::from_nanos(self.router.common.now().ns_since(self.begun))
    }

    fn waited_ms(&self) -> u64 {
        u64::try_from(self.waited().as_millis()).unwrap_or(u64::MAX)
    }

    /// A part of the period, in tenths.
    const fn part_ms(&self, tenths: u64) -> u64 {
        self.period_ms as u64 * tenths / 10
    }

    /// The age of a record that is kept for this part of the period, and still exists for `left_ms`.
    const fn age_ms(&self, lifetime_tenths: u64, left_ms: u64) -> u64 {
        self.part_ms(lifetime_tenths).saturating_sub(left_ms)
    }

    /// How long a start blocks others: nine tenths of the period.
    const fn start_ms(&self) -> u32 {
        self.period_ms - self.period_ms / 10
    }

    /// Fails if the job has started in this period.
    async fn check(&self) -> Result<(), AcquireError> {
        self.last_start().await.map(drop)
    }

    /// Reads the last start. Fails if it forbids a new one.
    async fn last_start(&self) -> Result<Record, AcquireError> {
        let (set, root) = (self.set(), &self.router.root);
        let mut record = self.record(&set, self.name.clone()).await;
        // A directory that has lost data may be back at an earlier list, while a later one has the start.
        if matches!(record, Record::Missing) && !Arc::ptr_eq(&set, root) {
            record = self.record(root, self.name.clone()).await;
        }
        match record {
            Record::Exists(left_ms) if !self.is_for_next_tick(left_ms).await => {
                let left = Duration::from_millis(left_ms);
                Err(AcquireError::AlreadyStarted { name: self.name.to_string(), left })
            }
            record => Ok(record),
        }
    }

    /// Whether this call belongs to the next tick, because the last start was late for its own. `left_ms` is
    /// how long the record of the last start will still exist.
    async fn is_for_next_tick(&self, left_ms: u64) -> bool {
        let called_after = |age_ms: u64| age_ms.saturating_sub(self.waited_ms());
        let since_start_ms = called_after(self.age_ms(START_TENTHS, left_ms));
        if since_start_ms < self.part_ms(1) {
            return false;
        }
        let Record::Exists(open_ms) = self.mark(OPEN).await else { return false };
        let is_first = open_ms > self.part_ms(OPEN_TENTHS);
        let (since_tick_ms, next_ms) = if is_first {
            (since_start_ms, self.part_ms(5))
        } else {
            let Record::Exists(tick_ms) = self.mark(TICK).await else { return false };
            if tick_ms <= left_ms {
                // Every mark outlives the start that it belongs to. This one is older: the last start wrote none.
                return false;
            }
            (called_after(self.age_ms(TICK_TENTHS, tick_ms)), self.part_ms(START_TENTHS))
        };
        if since_tick_ms >= next_ms {
            return true;
        }
        if is_first || since_tick_ms >= self.part_ms(5) {
            drop(self.set_mark(OPEN, 1).await);
        }
        false
    }

    /// Fails if the job has started in this period, or may have. Call this under the lease, where nobody else can start
    /// the job.
    async fn check_for_sure(&self) -> Result<(), AcquireError> {
        let name = || self.name.to_string();
        match self.last_start().await? {
            Record::NoQuorum(endpoints) => return Err(AcquireError::NoQuorum { name: name(), endpoints }),
            Record::Unknown if self.on_unknown == OnUnknown::Skip => {
                return Err(AcquireError::StartUnknown { name: name() });
            }
            Record::Unknown => {
                tracing::warn!(
                    name = self.name.as_str(),
                    "endpoints lost data: the job may have started in this period already"
                );
            }
            Record::Missing | Record::Exists(_) => {}
        }
        Ok(())
    }

    /// Records that the job starts. After a success, drop the other requests that share the `gate` before they run again.
    async fn record_start(&self, lease: &Lease, gate: &StartGate) -> Result<(), AcquireError> {
        let mut failure = gate.0.lock().await;
        if let Some(error) = &*failure {
            return Err(error.clone());
        }
        let last_tick = self.mark(TICK).await;
        let waited_ms = self.waited_ms();
        self.write_start(lease).await.inspect_err(|error| *failure = Some(error.clone()))?;
        let waited_now_ms = self.waited_ms();
        let late_ms = match last_tick {
            Record::Exists(left_ms) => {
                let since_tick_ms = self.age_ms(TICK_TENTHS, left_ms) + waited_now_ms - waited_ms;
                since_tick_ms.saturating_sub(self.part_ms(10))
            }
            _ => 0,
        };
        // A start more than half a period late also counts for the next tick.
        let late_ms = late_ms.max(waited_now_ms).min(self.part_ms(5));
        drop(self.set_mark(TICK, self.part_ms(TICK_TENTHS) - late_ms));
        let is_first = matches!(last_tick, Record::Missing) && waited_ms < self.part_ms(1);
        let open_tenths = if is_first { FIRST_OPEN_TENTHS } else { OPEN_TENTHS };
        drop(self.set_mark(OPEN, self.part_ms(open_tenths)));
        drop(lease.set().record_run(&self.name, lease.fencing_token(), None));
        Ok(())
    }

    /// Writes the record of the start, and repeats this until a majority has confirmed it or the lease's TTL has
    /// passed. An unconfirmed record may still keep every machine from starting the job.
    async fn write_start(&self, lease: &Lease) -> Result<(), AcquireError> {
        let until = Instant::now() + lease.remaining();
        loop {
            let record = |id| Command::RecordStart(lease.id(), id, self.start_ms());
            let Err(replies) = lease.set().validate(record).await else { return Ok(()) };
            if !lease.is_valid() || Instant::now() >= until {
                return Err(AcquireError::of_unconfirmed_start(&self.name, lease.set().reasons(&replies)));
            }
            sleep(WRITE_EVERY).await;
        }
    }

    /// Asks the endpoints for a record. An endpoint that lost data within the period may have forgotten it.
    async fn record(&self, set: &Set, name: LeaseName) -> Record {
        let replies = match set.validate(|id| Command::LastStart(name, id, self.start_ms())).await {
            Ok(()) => return Record::Missing,
            Err(replies) => replies,
        };
        let left_ms = replies.iter().flatten().filter_map(|reply| match reply {
            Reply::Held { left_ms } => Some(*left_ms),
            _ => None,
        });
        if let Some(left_ms) = left_ms.max() {
            return Record::Exists(left_ms);
        }
        let answers = replies.iter().flatten();
        let answers =
            answers.filter(|reply| matches!(reply, Reply::Granted { .. } | Reply::Quarantined { .. }));
        if answers.count() >= set.majority() {
            Record::Unknown
        } else {
            Record::NoQuorum(set.reasons(&replies))
        }
    }

    /// Reads `@tick` or `@open`.
    async fn mark(&self, mark: &str) -> Record {
        self.record(&self.set(), marked(&self.name, mark)).await
    }

    /// Writes `@tick` or `@open`, to be kept for `ttl_ms`. If this fails, the last start blocks the job
    /// for its full time.
    fn set_mark(&self, mark: &str, ttl_ms: u64) -> JoinHandle<()> {
        let key = self.router.common.config.space.started_key(&marked(&self.name, mark));
        self.set().write(key, "1", ttl_ms)
    }
}
