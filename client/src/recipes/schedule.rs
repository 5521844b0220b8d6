//! Scheduled jobs: takes the lease, and carries out the steps of [`leasehold_proto::job`], which has the rules.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use leasehold_proto::engine::Command;
use leasehold_proto::job::interval::{IntervalCall, IntervalStart};
use leasehold_proto::job::records::{Kind, Period, probe_of};
use leasehold_proto::job::start::{
    Answers, Call, JobStart, Outcome, Query, Reading, Remark, Rule, Step, Write,
};
use leasehold_proto::{LeaseName, Moment};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::several_names::{self, Names};
use crate::acquirer::Acquirer;
use crate::config;
use crate::error::{AcquireError, ConfigError, hours_and_minutes};
use crate::lease::{Lease, Untaken};
use crate::runtime::router::Router;
use crate::runtime::set::Set;

/// The longest period or interval: 31 days.
pub(crate) const PERIOD_MS_MAX: u32 = 31 * 24 * 3_600_000;

/// How long one attempt waits for the lease. The job may have started elsewhere in the meantime.
const START_WAIT: Duration = Duration::from_secs(1);
/// The pause between such attempts when endpoints refuse at once.
const RETRY_EVERY: Duration = Duration::from_millis(100);
/// The pause between attempts to record a start.
const WRITE_EVERY: Duration = Duration::from_millis(100);
/// In how many steps the end of a doubt is searched for. Each is about a hundredth of the period or interval.
const DOUBT_STEPS: u32 = 90;
/// The reason of [`Remark::Unwatched`].
const UNWATCHED: &str = "this call could not read its last start for longer than its interval";

/// What a scheduled job does if it may already have started in this interval or period. That is unknown if no majority of endpoints can
/// rule it out, because too many are down, or have restarted, lost data or been replaced since the job could start again.
/// It is also unknown to a call that could not read the last start for longer than its interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnUnknown {
    /// The job starts, perhaps a second time. The client logs a warning.
    #[default]
    Run,
    /// The job does not start. The client logs a warning, which says how long the last start stays unknown.
    Skip,
}

/// How often a job may start.
#[derive(Clone, Copy)]
pub(crate) enum Spacing {
    /// Once for each tick of a schedule with this period.
    Period(Duration),
    /// Not within this time of the last start.
    Interval(Duration),
}

/// What a caller asks of a job.
#[derive(Clone, Copy)]
pub(crate) struct Schedule {
    pub(crate) spacing: Spacing,
    pub(crate) on_unknown: OnUnknown,
    /// When the caller first asked, before it connected or tried other slots.
    pub(crate) asked: Moment,
}

/// Lets one caller record one start, although it may get several slots at once. Contains the error of a start that may
/// have been recorded.
#[derive(Default)]
pub(crate) struct StartGate(Mutex<Option<AcquireError>>);

/// One request to start a job.
struct StartRequest {
    router: Arc<Router>,
    name: LeaseName,
    spacing: Spacing,
    /// How far back a loss of data can matter.
    window_ms: u32,
    begun: Moment,
}

/// Fails if the job has started already, as far as a read can tell.
pub(crate) async fn check(
    router: &Arc<Router>,
    name: &LeaseName,
    schedule: Schedule,
) -> Result<(), AcquireError> {
    let (start, mut rule) = StartRequest::new(router, name, schedule)?;
    start.drive(&mut *rule, None).await
}

/// Whether [`check`] finds a start.
pub(super) async fn has_started(router: &Arc<Router>, name: &LeaseName, schedule: Option<Schedule>) -> bool {
    let Some(schedule) = schedule else { return false };
    matches!(check(router, name, schedule).await, Err(AcquireError::AlreadyStarted { .. }))
}

/// Acquires the lease if the job may start, and records the start. All slots of one caller share the `gate`. After a success, drop
/// the other requests that share it before they run again.
pub(crate) async fn take_to_start(
    acquirer: &Acquirer,
    names: &Names,
    schedule: Schedule,
    wait: Duration,
    gate: &StartGate,
) -> Result<Lease, AcquireError> {
    let (start, mut rule) = StartRequest::new(&acquirer.router, &names.first, schedule)?;
    let (attempt_wait, has_interval) = match schedule.spacing {
        Spacing::Period(_) => (START_WAIT, false),
        // The record of another machine's start must not end between two checks.
        Spacing::Interval(interval) => (START_WAIT.min(interval / 4), true),
    };
    loop {
        start.drive(&mut *rule, None).await?;
        let left = wait.saturating_sub(start.waited());
        let lease = match several_names::take_all(acquirer, names, left.min(attempt_wait)).await {
            Ok(lease) => Untaken::new(lease),
            Err(error) if error.is_retryable() && left > attempt_wait => {
                sleep(RETRY_EVERY).await;
                continue;
            }
            Err(error) => {
                // The holder may have started the job during the last wait.
                if has_interval && error.is_held() && !wait.is_zero() {
                    start.drive(&mut *rule, None).await?;
                }
                return Err(error);
            }
        };
        let started = start.drive(&mut *rule, Some((&lease, gate))).await;
        let lease = lease.take();
        let Err(error) = started else { return Ok(lease) };
        // Nothing ran, so the minimum hold time does not matter. If the release fails, the lease expires.
        lease.cancel();
        let _ = lease.release().await;
        if rule.remark() == Some(Remark::Unwatched) && matches!(error, AcquireError::StartUnknown { .. }) {
            start.warn(&format!("is skipped, because {UNWATCHED}; the next call can tell again"));
        } else if matches!(error, AcquireError::StartUnknown { .. }) {
            let left = hours_and_minutes(start.doubt_left().await);
            start.warn(&format!("is skipped, and its last start stays unknown for up to {left} more"));
        }
        if !error.is_retryable() || left <= attempt_wait || gate.0.lock().await.is_some() {
            return Err(error);
        }
        sleep(RETRY_EVERY).await;
    }
}

impl StartRequest {
    fn new(
        router: &Arc<Router>,
        name: &LeaseName,
        Schedule { spacing, on_unknown, asked }: Schedule,
    ) -> Result<(Self, Box<dyn Rule>), ConfigError> {
        let (begun, skips_unknown) = (router.common.now(), on_unknown == OnUnknown::Skip);
        let millis = |setting, time| config::millis(setting, time, 1_000, PERIOD_MS_MAX);
        let (window_ms, rule): (_, Box<dyn Rule>) = match spacing {
            Spacing::Period(period) => {
                let period = Period(millis("once_per", period)?);
                (period.start_ms(), Box::new(JobStart::new(Call { period, skips_unknown, begun })))
            }
            Spacing::Interval(interval) => {
                let interval_ms = millis("min_interval", interval)?;
                let call = IntervalCall { interval_ms, skips_unknown, begun: asked };
                (interval_ms, Box::new(IntervalStart::new(call)))
            }
        };
        Ok((Self { router: Arc::clone(router), name: name.clone(), spacing, window_ms, begun }, rule))
    }

    /// The set that has all records of the job. The names of its marks would lead to others.
    fn set(&self) -> Arc<Set> {
        self.router.route(&self.name)
    }

    /// The time since the job was requested.
    fn waited(&self) -> Duration {
        Duration::from_nanos(self.router.common.now().ns_since(self.begun))
    }

    /// Without a lease, fails if the job has started. With one, records a start or fails.
    async fn drive(
        &self,
        rule: &mut dyn Rule,
        held: Option<(&Lease, &StartGate)>,
    ) -> Result<(), AcquireError> {
        let now = || self.router.common.now();
        rule.begin(now(), held.is_some());
        loop {
            match (rule.poll_step(), held) {
                (Some(Step::Read(query)), _) => {
                    let reading = self.read(query).await;
                    rule.handle_reading(now(), &reading);
                }
                (Some(Step::Record { ttl_ms }), Some((lease, gate))) => {
                    self.record(lease, gate, ttl_ms).await?;
                    rule.handle_recorded(now());
                    drop(lease.set().record_run(&self.name, lease.fencing_token(), None));
                }
                (Some(Step::Write(Write { kind, text, ttl_ms, endpoint })), _) => {
                    let key = self.router.common.config.space.started_key(&kind.name(&self.name));
                    drop(self.set().write_to(endpoint, key, &text, ttl_ms));
                }
                (Some(Step::Done(outcome)), _) => return self.end(outcome, rule.remark()),
                (Some(Step::Record { .. }) | None, _) => {
                    unreachable!("each step is answered, and only a holder records a start")
                }
            }
        }
    }

    fn end(&self, outcome: Outcome, remark: Option<Remark>) -> Result<(), AcquireError> {
        let name = self.name.to_string();
        match outcome {
            Outcome::MayStart | Outcome::Started { was_unknown: false } => Ok(()),
            Outcome::Started { was_unknown: true } => {
                let span = if matches!(self.spacing, Spacing::Period(_)) { "period" } else { "interval" };
                let reason = match remark {
                    Some(Remark::Unwatched) => UNWATCHED,
                    _ => "the set is new, or endpoints have restarted, lost data or are down",
                };
                self.warn(&format!("starts, but may have started in this {span} already: {reason}"));
                Ok(())
            }
            Outcome::AlreadyStarted { left_ms } => {
                if remark == Some(Remark::NearlyDue) {
                    self.warn(&format!(
                        "is skipped {} before the end of its minimum interval. An interval as long as the schedule's period \
                         skips every other run: choose a shorter one",
                        hours_and_minutes(Duration::from_millis(left_ms))
                    ));
                }
                Err(AcquireError::AlreadyStarted { name, left: Duration::from_millis(left_ms) })
            }
            Outcome::Unknown => Err(AcquireError::StartUnknown { name }),
            Outcome::NoQuorum { is_directory, replies } => {
                let set = if is_directory { Arc::clone(&self.router.root) } else { self.set() };
                Err(AcquireError::NoQuorum { name, endpoints: set.reasons(&replies), start_may_count: false })
            }
        }
    }

    fn warn(&self, what: &str) {
        let warning = format!("job {:?} {what}", self.name.as_str());
        tracing::warn!(name = self.name.as_str(), "{warning}");
        self.router.common.job_warning.get_or_init(|| warning);
    }

    /// Writes the record of the start, and repeats this until a majority has confirmed it or the lease's TTL has
    /// passed. An unconfirmed record may still keep every machine from starting the job.
    async fn record(&self, lease: &Lease, gate: &StartGate, ttl_ms: u32) -> Result<(), AcquireError> {
        let mut failure = gate.0.lock().await;
        let until = Instant::now() + lease.remaining();
        loop {
            if let Some(error) = &*failure {
                return Err(error.clone());
            }
            let record = |id| Command::RecordStart(lease.id(), id, ttl_ms);
            let Err(replies) = lease.set().validate(record).await else { return Ok(()) };
            if lease.is_valid() && Instant::now() < until {
                sleep(WRITE_EVERY).await;
            } else {
                let (name, endpoints) = (self.name.to_string(), lease.set().reasons(&replies));
                *failure = Some(AcquireError::NoQuorum { name, endpoints, start_may_count: true });
            }
        }
    }

    /// Asks for all records side by side, because each question may wait for a silent endpoint.
    async fn read(&self, Query { window_ms, needs_marks, needs_doubts }: Query) -> Reading {
        let (set, root) = (self.set(), &self.router.root);
        let start = async {
            let start = self.ask(&set, Kind::Start, window_ms).await;
            let mut directory = None;
            if (start.is_missing || needs_doubts) && !Arc::ptr_eq(&set, root) {
                directory = Some(self.ask(root, Kind::Start, window_ms).await);
            }
            let reading = Reading { majority: set.majority(), start, directory, ..Reading::default() };
            // The error only ends the other questions.
            if reading.start.is_missing && !needs_marks { Err(reading) } else { Ok(reading) }
        };
        let mark = async |kind| Ok(self.ask(&set, kind, window_ms).await);
        let doubts = async {
            if !needs_doubts {
                return Ok(Vec::new());
            }
            let replies = set.validate(|id| Command::Doubts(probe_of(&self.name), id, window_ms)).await;
            Ok(replies.err().unwrap_or_default())
        };
        match futures::try_join!(start, mark(Kind::Tick), mark(Kind::Open), doubts) {
            Ok((reading, tick, open, doubts)) => Reading { tick, open, doubts, ..reading },
            Err(reading) => reading,
        }
    }

    async fn ask(&self, set: &Set, kind: Kind, window_ms: u32) -> Answers {
        let name = kind.name(&self.name);
        let key = self.router.common.config.space.started_key(&name);
        let mut answers = Answers::new(set.validate(|id| Command::LastStart(name, id, window_ms)).await);
        if kind != Kind::Open {
            let holding = Vec::from_iter(answers.entries().map(|(index, _)| index));
            answers.texts = set.read_from(&holding, &key).await;
        }
        answers
    }

    /// How long it takes at most until a majority has no doubt. The endpoints tell only whether they have any within a window.
    async fn doubt_left(&self) -> Duration {
        let (set, full_ms) = (self.set(), self.window_ms);
        let is_sure = async |window_ms| {
            let probe = probe_of(&self.name);
            set.validate(|id| Command::LastStart(probe, id, window_ms)).await.is_ok().then_some(window_ms)
        };
        let windows = (0..DOUBT_STEPS).map(|step| full_ms / DOUBT_STEPS * step);
        let sure_ms = join_all(windows.map(is_sure)).await.into_iter().flatten().max().unwrap_or_default();
        Duration::from_millis((full_ms - sure_ms).into())
    }
}
