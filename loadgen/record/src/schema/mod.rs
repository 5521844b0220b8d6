//! The contents of `run.json`. Unknown fields are ignored.
//!
//! # Where a run differs from its scenario
//!
//! | what | in `run.json` |
//! |---|---|
//! | The servers that the lock used, and how long each did not answer or vote | `servers` |
//! | The share of acquisitions that took two names, and whether the lock cannot take two | `parameters.pairs`, `pairs_left_out` |
//! | Faults that the end of the run prevented or shortened | `parameters.faults_cut_off` |
//! | Faults that do not apply to this lock | `parameters.faults_left_out` |
//! | Nodes and endpoints that a fault names, and the run does not have | `parameters.targets_left_out` |
//! | The latency that was added, and the measured round trip | `parameters.latency_us`, `round_trip_us` |
//! | The mean pause between two attempts of a lock that polls | `parameters.poll_us` |
//!
//! # Why an acquisition was not granted
//!
//! | not granted | meaning |
//! |---|---|
//! | `held` | Another holder had the lease for the whole wait. |
//! | `held_or_unreachable` | The lock cannot tell a holder from servers that do not answer. |
//! | `no_quorum` | Too few servers voted. |
//! | `validity_exhausted` | The grant came too late to be useful. |
//! | `refused` | Any other refusal. `failures.causes` has its error. Without one, a built-in lock was too overloaded to send the request. |
//! | `unknown` | No answer came in time, or the connection broke. |
//!
//! # Folders of earlier versions
//!
//! | version | limit |
//! |---|---|
//! | run folders of 0.1.0 | They may lack `latency_us.acquire_of_sent`, `contention.met_a_holder`, `contention.names`, `safety.done_twice`, `unconfirmed_releases` and `granted_in_time`. |
//! | run folders up to 0.1.1 | They lack `servers`, `valid_percentiles`, the perfect queue, and all fields of what really ran except `faults_left_out`. |
//! | run folders up to 0.1.3 | They lack `safe`, `safety.expired_at_grant`, `usage.others_share`, `usage.steal_share` and `usage.request_bytes`. |
//! | run folders up to 0.1.4 | They lack `leases_lost`, `kept`, `kept_lost` and `renewals.peak_per_100ms`. |
//! | run folders up to 0.1.6 | They lack `parameters.replay`, `grantable` and `faults_off_plan`. |
//! | run folders up to 0.1.7 | They lack `parameters.replay.skipped`. |
//! | run folders up to 0.1.10 | They lack `cut_off` and `bounds.must_show_safety`. |
//! | run folders up to 0.2.0 | They lack `grant_pauses`. |

pub(crate) mod contention;
pub(crate) mod environment;
pub(crate) mod findings;
pub(crate) mod grant;
pub(crate) mod lock;
pub(crate) mod pause;
pub(crate) mod renewals;
pub(crate) mod replay;
pub(crate) mod shard;
pub(crate) mod skew;
pub(crate) mod stage;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::text::printable;
use crate::{
    Contention, Count, Environment, GrantPause, Harness, Latency, NameCounts, Objection, Phase, RenewalRate,
    Replay, Safety, Shard, Slack, Stage, Timeline, Usage,
};

/// The version of `run.json` that this program writes and reads.
pub const SCHEMA: u32 = 2;

/// The names and quantiles of the percentiles that a run records.
pub const PERCENTILES: [(&str, f64); 4] = [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p999", 0.999)];

/// The system counts a process's time in steps of 10 ms, so less than this is too coarse to divide.
const SERVER_CPU_S_MIN: f64 = 0.2;

/// One run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Run {
    pub schema: u32,
    /// The command line, without paths and passwords.
    pub command: String,
    /// When the run began, as RFC 3339 in UTC.
    pub started: String,
    pub scenario: String,
    pub lock: String,
    /// What the program of an `exec:` lock says about its library, version and settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<String>,
    pub nodes: u32,
    /// The seed of all random choices.
    pub seed: u64,
    /// The other parameters of the workload.
    pub parameters: Parameters,
    pub environment: Environment,
    /// Missing in older runs, and if the endpoints were in memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub harness: Option<Harness>,
    /// The servers that the lock used. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub servers: Option<Vec<Server>>,
    /// The namespace on the servers, if the user set one, or the run had its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// Whether leasehold's clients were told to create a set on empty servers. Missing in older runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_create: bool,
    /// What the servers saw before each name. Older runs had no prefix.
    #[serde(default)]
    pub prefix: String,
    /// Whether the results may be used.
    pub valid: bool,
    /// The reasons why not, as sentences. Empty for a valid run.
    pub invalid_because: Vec<String>,
    /// A code for each of those. Missing in older runs, so read [`Run::objections`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invalid_codes: Option<Vec<Objection>>,
    /// The percentiles of acquisitions that may be used, such as `p99`, even if the run is invalid. This is for
    /// other programs, and missing in older runs.
    #[serde(default)]
    pub valid_percentiles: Vec<String>,
    /// The verdict `safe`: `null` if it was not shown. This is for other programs, and missing in older runs.
    #[serde(default)]
    pub safe: Option<bool>,
    /// The exit status in a word: see [`Exit::name`](crate::Exit::name). This is for other programs, and missing in older runs.
    #[serde(default)]
    pub verdict: String,
    /// `false` if the run was interrupted.
    pub complete: bool,
    /// Whether the interval log has each acquisition in the second in which it was due. Older runs have each phase in
    /// the second in which it ended.
    #[serde(default)]
    pub intervals_by_due_time: bool,
    /// Acquisitions due per second.
    pub offered_per_s: f64,
    /// Grants per second of the measured part.
    pub achieved_per_s: f64,
    /// Grants during the measured part, whenever they were due. Missing in older runs, whose rate counts those of
    /// acquisitions that were due in it, even if they came later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub granted_in_time: Option<u64>,
    /// Acquisitions sent.
    pub attempted: u64,
    /// Acquisitions that won a lease.
    pub granted: u64,
    /// The share that a perfect queue would have granted, if that is below `bounds.min_granted`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grantable: Option<f64>,
    /// The share of acquisitions that planned faults kept from a majority of the lock's servers for their whole wait.
    /// Missing if there were none, or if everything was granted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut_off: Option<f64>,
    /// Why the faults could not have exposed a lock, although leases were held during them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub faults_off_plan: Option<String>,
    /// The hundred longest times in which nothing was granted, in order. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grant_pauses: Option<Vec<GrantPause>>,
    /// Acquisitions that were not granted, by reason.
    pub failed: BTreeMap<String, u64>,
    /// The failures over time, and the replies of individual endpoints.
    pub failures: Failures,
    /// What the run must achieve.
    pub bounds: Bounds,
    pub latency_us: LatencyTable,
    /// Empty unless the load has several. Missing in older runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stages: Vec<Stage>,
    /// What a trace calls the keys in `contention.names` and in the violations. `--json` prints them, but only the
    /// files of runs up to 0.1.7 have them, because reports get passed on.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub trace_names: BTreeMap<u32, String>,
    /// The median round trip through a link that `--latency` delays, without any work of a server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub round_trip_us: Option<f64>,
    pub contention: Contention,
    pub renewals: Renewals,
    /// How many of the leases that nodes were to keep were granted.
    #[serde(default)]
    pub kept: u64,
    /// How many of those ended before their release.
    #[serde(default)]
    pub kept_lost: u64,
    /// Leases that ended before their release, out of all grants, including warm-up and cool-down. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leases_lost: Option<Count>,
    /// Releases that no majority confirmed in time, including warm-up and cool-down. Missing in older runs.
    #[serde(default)]
    pub unconfirmed_releases: u64,
    pub safety: Safety,
    pub usage: Usage,
    /// The part of a shared run that this file describes. `None` for a whole run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard: Option<Shard>,
    /// The parts from which this run was merged. `None` if a single machine made it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub merged: Option<Merged>,
}

/// A server of a run, and how long it was of no use in the measured part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// The URL without a password. Empty for an endpoint in memory.
    pub url: String,
    /// How long it did not answer.
    pub no_answer_ms: u64,
    /// How long it answered, but did not vote, as in a quarantine. Only leasehold's endpoints tell this.
    /// It is what one node saw, which may connect again only after the server has caught up.
    pub no_vote_ms: u64,
    /// The first hundred of these periods.
    pub outages: Vec<Outage>,
}

/// A period in which a server was of no use. Times count from the start of the measured part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    pub kind: OutageKind,
    pub start_ms: u64,
    pub end_ms: u64,
    pub cause: String,
}

impl Outage {
    /// The cause if a server has closed its connections. Unlike a late answer, that is never a busy machine's doing.
    pub const BROKEN: &str = "the connection broke";
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OutageKind {
    NoAnswer,
    NoVote,
}

impl OutageKind {
    pub const fn words(self) -> &'static str {
        match self {
            Self::NoAnswer => "did not answer",
            Self::NoVote => "did not vote",
        }
    }
}

impl Server {
    /// How long each kind of outage lasted, if there was any.
    pub fn outages_ms(&self) -> impl Iterator<Item = (OutageKind, u64)> {
        let all = [(OutageKind::NoAnswer, self.no_answer_ms), (OutageKind::NoVote, self.no_vote_ms)];
        all.into_iter().filter(|(_, length_ms)| *length_ms > 0)
    }
}

/// Acquisitions that were not granted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failures {
    /// The length of a column in `over_time`.
    pub column_s: u32,
    /// For each reason, the number of failures in each column of the measured part.
    pub over_time: BTreeMap<String, Vec<u64>>,
    /// The most frequent causes first.
    pub causes: Vec<FailureCause>,
}

/// A reply of one endpoint to acquisitions that were not granted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureCause {
    pub reason: String,
    /// The endpoint's number, from 0.
    pub endpoint: u32,
    pub cause: String,
    pub count: u64,
}

/// What a run must achieve to pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Bounds {
    /// The smallest share of acquisitions that must be granted.
    pub min_granted: f64,
    /// The highest allowed p99 of acquisitions, in microseconds.
    pub max_p99_us: Option<f64>,
    /// Whether the run fails if its safety is not shown: it has faults, and does not measure only speed.
    #[serde(default)]
    pub must_show_safety: bool,
}

/// The parts from which a shared run was merged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Merged {
    /// The endpoint to whose clock all times were converted, without a password.
    pub clock: String,
    /// How much the converted times of two machines may differ.
    pub clocks_disagree_by_us: f64,
    /// The time between the first and the last machine's start, on that clock.
    pub starts_apart_us: f64,
    /// The parts, in order.
    pub machines: Vec<Machine>,
}

/// A part of a shared run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Machine {
    pub shard: Shard,
    /// Acquisitions sent.
    pub attempted: u64,
    /// Acquisitions that were granted.
    pub granted: u64,
    /// How much the machine's times may be off on the endpoint's clock.
    pub clock_known_to_us: f64,
    /// The machine and the program that made this part.
    pub environment: Environment,
}

/// The parameters of a workload, in addition to scenario, nodes and seed. Runs with different parameters are
/// not comparable.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Parameters {
    pub rate_per_s: f64,
    pub duration_ms: u64,
    pub warm_up_ms: u64,
    pub cool_down_ms: u64,
    pub keys: u32,
    /// How names are chosen, as on the command line: `zipf:1.0`, `uniform`, `hot:0.9`.
    pub skew: String,
    /// The distribution of arrivals: `poisson`, `constant` or `replayed`.
    pub arrivals: String,
    /// How many leases each node keeps through the whole run. Older runs kept none.
    #[serde(default)]
    pub kept: u32,
    /// How long a lease is held on average, in microseconds.
    pub hold_us: u64,
    /// The distribution of the holds, such as `exp:20ms`. Empty if they are not drawn.
    #[serde(default)]
    pub hold_law: String,
    /// The file that was replayed, with its rows and the speed. Empty without one.
    #[serde(default)]
    pub trace: String,
    /// How it was read. Missing in older runs, which spread no rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
    /// What the end of the run did to the profile or the trace, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load_cut_off: Option<String>,
    /// How long an acquisition waits for a held lease.
    pub wait_ms: u64,
    pub ttl_ms: u64,
    /// How the rate changes: `constant`, `trace`, or a ramp, step, spike or stages.
    pub profile: String,
    /// How long a holder pauses after each release.
    pub think_us: u64,
    /// What `--latency` added to each round trip. Older runs added nothing.
    #[serde(default)]
    pub latency_us: u64,
    /// The share of acquisitions that took two names. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pairs: Option<f64>,
    /// Whether the scenario has pairs, and this lock cannot take them.
    #[serde(default)]
    pub pairs_left_out: bool,
    /// The mean time between two attempts, if the lock polls. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub poll_us: Option<u64>,
    /// The planned faults.
    pub faults: Vec<FaultParameters>,
    /// What `loadgen demo` aimed them at. Missing if their times come from a scenario.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aim: Option<Aim>,
    /// The names of the scenario's faults that this lock cannot have. Missing in older runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults_left_out: Vec<String>,
    /// The scenario's faults that the end of the run prevented or shortened, in words.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults_cut_off: Vec<String>,
    /// The targets of faults that this run does not have, in words.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub targets_left_out: Vec<String>,
    /// Whether faults are simulated within this program, because the endpoints are in memory.
    pub faults_simulated: bool,
}

impl Parameters {
    /// What a user changes for another rate.
    pub fn rate_option(&self) -> &'static str {
        match self.profile.split(':').next() {
            Some("trace") => "--speed",
            Some("stages") => "rate in --profile",
            _ => "--rate",
        }
    }
}

/// The leases whose times decided those of a run's faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Aim {
    Load,
    /// One that loadgen added to the load, with a rival.
    AddedLease,
}

/// A planned fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultParameters {
    /// The name in scenario files, such as `pause-node`.
    pub fault: String,
    /// The target, such as `node 5`.
    pub target: String,
    /// Further details. Often empty.
    pub detail: String,
    /// When the fault begins, from the start of the measured part.
    pub at_ms: u64,
    /// How long the fault lasts.
    pub length_ms: u64,
}

/// The latency of each phase, in microseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LatencyTable {
    /// From the due time until the request was sent.
    pub due_to_sent: Latency,
    /// The same without nodes that faults pause, or that think. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub send_lag: Option<Latency>,
    /// From the due time until the grant.
    pub acquire: Latency,
    /// The same for all acquisitions that were sent. One that was not granted is slower than all others.
    /// Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub acquire_of_sent: Option<Latency>,
    /// The same for a queue that serves these arrivals first come, first served, and hands over in no time, or in
    /// `round_trip_us`. Only for a complete run without faults, pairs, think time or refusals.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub perfect_queue: Option<Latency>,
    pub attempt: Latency,
    /// From the grant until the call of the release.
    pub hold: Latency,
    pub renew: Latency,
    pub release: Latency,
    /// From the deadline until the loss notification.
    pub loss_notice: Latency,
    /// What the pipe to the program of an `exec:` lock adds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pipe: Option<Latency>,
    /// Further quantiles like those of `acquire_of_sent`, each with its time. They are read from the run's log when a
    /// rule asks for them.
    #[serde(skip)]
    pub further: Vec<(f64, Option<f64>)>,
}

impl LatencyTable {
    /// `perfect_queue` is empty if the run has none.
    pub fn of(timeline: &Timeline, sent: u64, perfect_queue: &Timeline) -> Self {
        let with_samples = |latency: Latency| (latency.count > 0).then_some(latency);
        // A histogram puts a wait of zero at the end of its first bucket.
        let exact = |us: Option<f64>| us.map(|us| if us < 1.0 { 0.0 } else { us });
        let Latency { p50, p90, p99, p999, max, count } = perfect_queue.latency(Phase::Acquire);
        let [p50, p90, p99, p999, max] = [p50, p90, p99, p999, max].map(exact);
        Self {
            perfect_queue: with_samples(Latency { p50, p90, p99, p999, max, count }),
            pipe: with_samples(timeline.latency(Phase::Pipe)),
            further: Vec::new(),
            send_lag: Some(timeline.latency(Phase::SendLag)),
            acquire_of_sent: Some(Latency::of_sent(&timeline.total(Phase::Acquire), sent)),
            due_to_sent: timeline.latency(Phase::DueToSent),
            acquire: timeline.latency(Phase::Acquire),
            attempt: timeline.latency(Phase::Attempt),
            hold: timeline.latency(Phase::Hold),
            renew: timeline.latency(Phase::Renew),
            release: timeline.latency(Phase::Release),
            loss_notice: timeline.latency(Phase::LossNotice),
        }
    }
}

/// The renewals of leases.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Renewals {
    pub attempted: u64,
    /// Renewals that extended the deadline.
    pub succeeded: u64,
    /// The time left until the old deadline when a renewal succeeded.
    pub slack_us: Slack,
    /// Renewals that needed a grace lock.
    pub grace: u64,
    /// How evenly they were spread. `None` unless leases needed renewals and got some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<RenewalRate>,
    /// The most that ended within a tenth of a second. Missing in older runs, in merged ones, and if there were none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peak_per_100ms: Option<u64>,
}

impl Run {
    /// What people call one of `contention.names`.
    pub fn name_of(&self, counts: &NameCounts) -> String {
        printable(counts.key().and_then(|key| self.trace_names.get(&key)).unwrap_or(&counts.name))
    }

    /// How long the measured part lasted. That is less than `parameters.duration_ms` if the run was interrupted.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "saturates; never negative")]
    pub fn measured_ms(&self) -> u64 {
        if self.complete {
            return self.parameters.duration_ms;
        }
        // Rates are counts over that length, so the runs of all versions tell it.
        let rates =
            [(self.granted_in_time.unwrap_or(0), self.achieved_per_s), (self.attempted, self.offered_per_s)];
        let length_ms =
            rates.into_iter().map(|(count, per_s)| 1e3 * count as f64 / per_s).find(|ms| ms.is_normal());
        length_ms.map_or(0, |ms| ms.round() as u64).min(self.parameters.duration_ms)
    }

    /// Granted acquisitions, out of all that were sent.
    pub fn granted_count(&self) -> Count {
        Count::new(self.granted.min(self.attempted), self.attempted)
    }

    /// Renewals that succeeded, out of all that ended. `None` if there were none.
    pub fn renewed_count(&self) -> Option<Count> {
        let Renewals { succeeded, attempted, .. } = self.renewals;
        (attempted > 0).then(|| Count::new(succeeded.min(attempted), attempted))
    }

    /// Kept leases that were lost, out of all that were kept. `None` if there were none.
    pub fn kept_lost_count(&self) -> Option<Count> {
        (self.kept > 0).then(|| Count::new(self.kept_lost.min(self.kept), self.kept))
    }

    /// The number of leases that are known to be lost.
    pub fn lost(&self) -> u64 {
        self.leases_lost.as_ref().map_or(0, |lost| lost.count)
    }

    /// A percentile of all acquisitions that were sent, in microseconds. It is infinite if it falls on one that was
    /// not granted, and `None` if there are too few samples. Older runs tell only the latency of the grants, which
    /// may be a little less.
    pub fn acquire_us(&self, quantile: f64) -> Option<f64> {
        if self.granted_count().rate.is_some_and(|granted| granted < quantile) {
            return Some(f64::INFINITY);
        }
        let Latency { p50, p90, p99, p999, .. } =
            self.latency_us.acquire_of_sent.as_ref().unwrap_or(&self.latency_us.acquire);
        let recorded = PERCENTILES.into_iter().map(|(_, of)| of).zip([*p50, *p90, *p99, *p999]);
        let mut known = recorded.chain(self.latency_us.further.iter().copied());
        known.find(|(of, _)| *of == quantile).and_then(|(_, us)| us)
    }

    /// The processor time that a grant cost the busiest server, warm-up and cool-down included. `None` if it is
    /// unknown, or the run was too small to tell.
    pub fn grant_cpu_us(&self) -> Option<f64> {
        let (cpu_s, grants) = (self.usage.busiest_server_cpu_s?, self.safety.exclusion_violations.of);
        (cpu_s >= SERVER_CPU_S_MIN && grants > 0).then(|| cpu_s * 1e6 / grants as f64)
    }

    /// Each primary's share of the calls, the largest first. Empty unless leasehold ran on a cluster.
    pub fn primary_shares(&self) -> Vec<f64> {
        let mut calls: Vec<u64> =
            self.usage.primary_calls.iter().flat_map(BTreeMap::values).copied().collect();
        calls.sort_unstable();
        let all: u64 = calls.iter().sum();
        calls.iter().rev().filter(|_| all > 0).map(|&own| own as f64 / all as f64).collect()
    }

    /// What became of the rows of a replayed log.
    pub fn trace_account(&self) -> Option<String> {
        Some(self.parameters.replay.as_ref()?.account(self.attempted))
    }

    /// The servers with an outage, and their numbers.
    pub fn servers_with_outages(&self) -> impl Iterator<Item = (usize, &Server)> {
        let servers = self.servers.iter().flatten().enumerate();
        servers.filter(|(_, server)| server.outages_ms().next().is_some())
    }

    /// Why measured values of this run may not be used. `None` if they may.
    pub fn unusable_because(&self) -> Option<String> {
        let interrupted = (!self.complete).then(|| "it was interrupted".to_owned());
        let reasons: Vec<String> = self.invalid_because.iter().cloned().chain(interrupted).collect();
        (!self.valid || !self.complete).then(|| reasons.join("; "))
    }
}
