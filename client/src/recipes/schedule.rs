//! Scheduled jobs: takes the lease, and carries out the steps of [`leasehold_proto::job`], which has the rules.

use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::engine::Command;
use leasehold_proto::job::interval::{IntervalCall, IntervalStart};
use leasehold_proto::job::records::probe_of;
use leasehold_proto::job::steps::{Answers, Outcome, Query, Reading, Remark, Step, Write};
use leasehold_proto::{LeaseName, Moment};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};

use super::doubt::Doubt;
use super::failed_run;
use super::several_names::{self, Names};
use crate::acquirer::Acquirer;
use crate::config;
use crate::error::durations::about;
use crate::error::{AcquireError, ConfigError};
use crate::lease::{Lease, Untaken};
use crate::runtime::router::Router;
use crate::runtime::set::Set;

/// The longest interval: 31 days.
const INTERVAL_MS_MAX: u32 = 31 * 24 * 3_600_000;

/// How long one attempt waits for the lease. The job may have started elsewhere in the meantime.
const START_WAIT: Duration = Duration::from_secs(1);
/// The pause between such attempts when endpoints refuse at once.
const RETRY_EVERY: Duration = Duration::from_millis(100);
/// The pause between attempts to record a start.
const WRITE_EVERY: Duration = Duration::from_millis(100);

/// What a scheduled job does if it may already have started in this interval. That is unknown if no majority of endpoints can
/// rule it out, because too many are down, or have restarted, lost data or been replaced since the job could start again.
/// It is also unknown to a call that could not read the last start for longer than its interval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnUnknown {
    /// The job starts, perhaps a second time, and the client logs a warning. For jobs that are safe to repeat.
    Run,
    /// The job does not start. The caller gets [`AcquireError::StartUnknown`], which the client also logs.
    #[default]
    Skip,
}

/// What a caller asks of a job.
#[derive(Clone, Copy)]
pub(crate) struct Schedule {
    pub(crate) interval: Duration,
    pub(crate) on_unknown: OnUnknown,
    /// When the caller first asked, before it connected or tried other slots.
    pub(crate) asked: Moment,
}

/// Lets one caller record one start, although it may get several slots at once. Contains the error of a start that may
/// have been recorded.
#[derive(Default)]
pub(super) struct StartGate(Mutex<Option<AcquireError>>);

/// One request to start a job.
struct StartRequest {
    router: Arc<Router>,
    name: LeaseName,
    interval_ms: u32,
    asked: Moment,
    /// When this request began to wait.
    begun: Moment,
}

/// Fails if the job has started already, as far as a read can tell.
async fn check_start(router: &Arc<Router>, name: &LeaseName, schedule: Schedule) -> Result<(), AcquireError> {
    let (start, mut rule) = StartRequest::new(router, name, schedule)?;
    start.drive(&mut rule, None).await
}

/// The same, and the error says whether that run has failed.
pub(crate) async fn check(
    router: &Arc<Router>,
    name: &LeaseName,
    schedule: Schedule,
) -> Result<(), AcquireError> {
    let Err(error) = check_start(router, name, schedule).await else { return Ok(()) };
    Err(failed_run::tell_apart(router, error).await)
}

/// Whether the job has started already, as far as a read can tell.
pub(super) async fn has_started(router: &Arc<Router>, name: &LeaseName, schedule: Option<Schedule>) -> bool {
    let Some(schedule) = schedule else { return false };
    matches!(check_start(router, name, schedule).await, Err(AcquireError::AlreadyStarted { .. }))
}

/// Acquires the lease of a job with one holder if it may start, and records the start.
pub(crate) async fn take_job(
    acquirer: &Acquirer,
    names: &Names,
    schedule: Schedule,
    wait: Duration,
) -> Result<Lease, AcquireError> {
    match take_to_start(acquirer, names, schedule, wait, &StartGate::default()).await {
        Err(error) => Err(failed_run::tell_apart(&acquirer.router, error).await),
        lease => lease,
    }
}

/// Acquires the lease if the job may start, and records the start. All slots of one caller share the `gate`. After a success, drop
/// the other requests that share it before they run again.
pub(super) async fn take_to_start(
    acquirer: &Acquirer,
    names: &Names,
    schedule: Schedule,
    wait: Duration,
    gate: &StartGate,
) -> Result<Lease, AcquireError> {
    let (start, mut rule) = StartRequest::new(&acquirer.router, &names.first, schedule)?;
    // The record of another machine's start must not end between two checks.
    let attempt_wait = START_WAIT.min(schedule.interval / 4);
    loop {
        start.drive(&mut rule, None).await?;
        let left = wait.saturating_sub(start.waited());
        let lease = match several_names::take_all(acquirer, names, left.min(attempt_wait)).await {
            Ok(lease) => Untaken::new(lease),
            Err(error) if error.is_retryable() && left > attempt_wait => {
                sleep(RETRY_EVERY).await;
                continue;
            }
            Err(error) => {
                // The holder may have started the job during the last wait.
                if error.is_held() && !wait.is_zero() {
                    start.drive(&mut rule, None).await?;
                }
                return Err(error);
            }
        };
        let started = start.drive(&mut rule, Some((&lease, gate))).await;
        let lease = lease.take();
        let Err(error) = started else { return Ok(lease.with_run()) };
        // Nothing ran, so the minimum hold time does not matter. If the release fails, the lease expires.
        lease.cancel();
        let _ = lease.release().await;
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
        schedule: Schedule,
    ) -> Result<(Self, IntervalStart), ConfigError> {
        let Schedule { interval, on_unknown, asked } = schedule;
        let interval_ms = config::millis("min_interval", interval, 1_000, INTERVAL_MS_MAX)?;
        let call = IntervalCall { interval_ms, skips_unknown: on_unknown == OnUnknown::Skip, begun: asked };
        let (router, begun) = (Arc::clone(router), router.common.now());
        Ok((Self { router, name: name.clone(), interval_ms, asked, begun }, IntervalStart::new(call)))
    }

    /// The set that has all records of the job.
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
        rule: &mut IntervalStart,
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
                    rule.handle_recorded(lease.fencing_token());
                }
                (Some(Step::Write(Write { text, ttl_ms, endpoint })), _) => {
                    let key = self.router.common.config.space.started_key(&self.name);
                    self.set().write_to(endpoint, &key, &text, ttl_ms);
                }
                (Some(Step::Done(outcome)), _) => return self.end(outcome, rule.remark()).await,
                (Some(Step::Record { .. }) | None, _) => {
                    unreachable!("each step is answered, and only a holder records a start")
                }
            }
        }
    }

    async fn end(&self, outcome: Outcome, remark: Option<Remark>) -> Result<(), AcquireError> {
        let name = self.name.to_string();
        match outcome {
            Outcome::MayStart | Outcome::Started { was_unknown: false } => Ok(()),
            Outcome::Started { was_unknown: true } => {
                // Asking for the one cause would delay a job that runs in any case.
                let cause = match remark {
                    Some(Remark::Unwatched) => Doubt::unwatched().cause,
                    _ => "the set is new, or endpoints have restarted, lost data or are down".to_owned(),
                };
                self.warn(&format!("starts, but may have started in this interval already: {cause}"));
                Ok(())
            }
            Outcome::AlreadyStarted { left_ms, token } => {
                if remark == Some(Remark::NearlyDue) {
                    self.warn(&format!(
                        "is skipped {} before the end of its minimum interval. An interval as long as the schedule's period \
                         skips every other run: choose a shorter one",
                        about(Duration::from_millis(left_ms))
                    ));
                }
                Err(AcquireError::AlreadyStarted {
                    name,
                    left: Duration::from_millis(left_ms),
                    fencing_token: token,
                })
            }
            Outcome::Unknown => {
                let waited = Duration::from_nanos(self.router.common.now().ns_since(self.asked));
                let Doubt { cause, left, was_first_request } = match remark {
                    Some(Remark::Unwatched) => Doubt::unwatched(),
                    _ => {
                        Doubt::find([&self.set(), &self.router.root], &self.name, self.interval_ms, waited)
                            .await
                    }
                };
                let error = AcquireError::StartUnknown { name, cause, left, was_first_request };
                tracing::warn!(name = self.name.as_str(), "{error}");
                Err(error)
            }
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
    async fn read(&self, Query { window_ms, needs_doubts }: Query) -> Reading {
        let (set, root) = (self.set(), &self.router.root);
        let start = async {
            let start = self.ask(&set, window_ms).await;
            let mut directory = None;
            if (start.is_missing || needs_doubts) && !Arc::ptr_eq(&set, root) {
                directory = Some(self.ask(root, window_ms).await);
            }
            (start, directory)
        };
        let doubts = async {
            if !needs_doubts {
                return Vec::new();
            }
            set.validate(|id| Command::Doubts(probe_of(&self.name), id, window_ms))
                .await
                .err()
                .unwrap_or_default()
        };
        let ((start, directory), doubts) = tokio::join!(start, doubts);
        Reading { majority: set.majority(), start, doubts, directory }
    }

    async fn ask(&self, set: &Set, window_ms: u32) -> Answers {
        let name = self.name.clone();
        let key = self.router.common.config.space.started_key(&name);
        let mut answers = Answers::new(set.validate(|id| Command::LastStart(name, id, window_ms)).await);
        let holding = Vec::from_iter(answers.entries().map(|(index, _)| index));
        answers.texts = set.read_from(&holding, &key).await;
        answers
    }
}
