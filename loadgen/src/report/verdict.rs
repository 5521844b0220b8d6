//! The verdicts on a run: served, fast, safe. They end every summary, begin every page, and determine the exit
//! status.

use std::process::ExitCode;

use hdrhistogram::Histogram;

use super::doubt::Doubt;
use super::run::{PERCENTILES, Parameters, Run};
use super::table::{MAY_BE_OFF, counted, decimal, ms, per_second, percent, whole};
use crate::measure::LONGEST_US;
use crate::scenario::Skew;

/// How late arrivals may be sent without making the run invalid.
const LAG_TOLERATED_NS: u64 = 500_000;
/// How many times longer than this delay a percentile must be. The median decides about the whole run.
const ACQUIRE_PER_LAG_MIN: u64 = 10;
/// Begins the only objection that may leave some percentiles valid.
const SENT_LATE: &str = "acquisitions were sent late";
/// Begins the objection to a busy machine.
const OTHERS_USED: &str = "other processes used";
const QUIET: &str = "repeat the run on a quiet machine";
/// The percentage of due acquisitions that must be sent.
const SENT_PER_CENT_MIN: u64 = 99;
/// The largest share of all processor time that other processes may use.
pub(crate) const OTHERS_SHARE_MAX: f64 = 0.25;
/// The largest share of steal time without a warning. It is lower than that of other processes, because it delays
/// every wake-up: under a quarter has been seen to triple a hand-over.
const STEAL_SHARE_MAX: f64 = 0.1;

/// The answer to one question about a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) question: &'static str,
    /// `None` if there is no bound, or nothing to judge.
    pub(crate) passed: Option<bool>,
    pub(crate) reason: String,
}

impl Verdict {
    pub(crate) const fn answer(&self) -> &'static str {
        match self.passed {
            Some(true) => "yes",
            Some(false) => "NO",
            None => "-",
        }
    }
}

pub(crate) fn verdicts(run: &Run) -> [Verdict; 3] {
    [served(run), fast(run), safe(run)]
}

/// Whether enough acquisitions were granted, and at least one.
fn served(run: &Run) -> Verdict {
    let granted = run.granted_count();
    let share = granted.rate.unwrap_or(0.0);
    let lost =
        if run.lost() > 0 { format!("; {} lost", counted(run.lost(), "lease")) } else { String::new() };
    let reason = format!(
        "{} of {} acquisitions granted ({}; at least {}){lost}",
        whole(granted.count),
        whole(granted.of),
        percent(granted.rate),
        percent(Some(run.bounds.min_granted))
    );
    Verdict { question: "served", passed: Some(run.granted > 0 && share >= run.bounds.min_granted), reason }
}

/// Whether 99 % of acquisitions were granted in time. An acquisition that was not granted counts as too slow.
fn fast(run: &Run) -> Verdict {
    let p99_us = run.acquire_us(0.99);
    // The longest time that is recorded may have been any longer one.
    let within = |max_us: f64| p99_us.is_some_and(|us| us <= max_us && us < LONGEST_US);
    let passed = run.bounds.max_p99_us.map(within);
    let doubt = if run.may_be_off_at(0.99) { format!(", which {MAY_BE_OFF}") } else { String::new() };
    let reason = match (p99_us, run.bounds.max_p99_us) {
        (None, _) => "too few acquisitions for a p99".to_owned(),
        (Some(f64::INFINITY), _) => {
            let failed = percent(run.granted_count().rate.map(|granted| 1.0 - granted));
            format!("{failed} of the acquisitions were not granted, so their p99 has no bound")
        }
        (_, None) => format!("p99 {} ms{doubt}; --max-p99 sets a bound", ms(p99_us)),
        (_, Some(max_us)) => format!("p99 {} ms{doubt} (at most {} ms)", ms(p99_us), decimal(max_us / 1e3)),
    };
    Verdict { question: "fast", passed, reason }
}

/// Whether no two leases were valid at the same time, and the resource accepted no stale write and no work twice.
fn safe(run: &Run) -> Verdict {
    let safety = &run.safety;
    let unsafe_because = safety.unsafe_because();
    if let Some(Doubt { reason, .. }) = Doubt::of(run).filter(|_| unsafe_because.is_empty()) {
        return Verdict { question: "safe", passed: None, reason: format!("not shown: {reason}") };
    }
    let reason = if unsafe_because.is_empty() {
        let refused = match safety.stale_writes.count {
            0 => String::new(),
            stale => format!("; {} refused", counted(stale, "stale write")),
        };
        let exposure = match safety.exposure.count {
            _ if run.parameters.faults.is_empty() => String::new(),
            count => format!(", {} of them during a fault", whole(count)),
        };
        // These include warm-up and cool-down, which `served` leaves out.
        let grants = counted(safety.exposure.of, "grant");
        format!("no double acquisition in {grants}, warm-up included{exposure}{refused}")
    } else {
        unsafe_because.join("; ")
    };
    Verdict { question: "safe", passed: Some(unsafe_because.is_empty()), reason }
}

/// Explains why a run without faults fell behind: the leases were held for too much of the time, the servers did not
/// answer, or the lock was too slow.
pub(crate) fn overload(run: &Run) -> Option<String> {
    if !run.parameters.faults.is_empty() || !run.complete {
        return None;
    }
    let Parameters { keys, hold_us, wait_ms, skew, duration_ms, .. } = &run.parameters;
    let (hold, wait) = (ms(Some(*hold_us as f64)), ms(Some(*wait_ms as f64 * 1e3)));
    let remedy = "Shorten --hold, or use more --keys.";
    let popular_per_s = run.offered_per_s * skew.parse::<Skew>().ok()?.largest_share(*keys);
    let possible_per_s = 1e6 / (*hold_us).max(1) as f64;
    // With a long wait, such a run grants everything in the end.
    if popular_per_s >= possible_per_s && run.lock != "none" {
        let (popular, possible) = (per_second(popular_per_s), per_second(possible_per_s));
        return Some(format!(
            "No lock can serve this load: the most popular name is requested {popular}, and a hold time of {hold} ms \
             allows at most {possible}. {remedy}"
        ));
    }
    let due = run.offered_per_s * *duration_ms as f64 / 1e3;
    if run.granted as f64 >= due * run.bounds.min_granted && served(run).passed == Some(true) {
        return None;
    }
    let failed = |reason: &str| run.failed.get(reason).copied().unwrap_or(0);
    let are_most = |count: u64| count > 0 && count >= run.attempted.saturating_sub(run.granted).div_ceil(2);
    if are_most(failed("held")) && *hold_us >= wait_ms.saturating_mul(1_000) {
        return Some(format!(
            "{} gave up while somebody held the lease: leases are held for {hold} ms, and acquisitions wait for {wait} ms. \
             Raise --wait. {remedy}",
            counted(failed("held"), "acquisition"),
        ));
    }
    if are_most(failed("no_quorum") + failed("unknown")) {
        return Some(
            "Servers did not vote in time: they were down, hung or overloaded. The report shows when.".into(),
        );
    }
    let (granted, offered) = (per_second(run.achieved_per_s), per_second(run.offered_per_s));
    // A run that a busy machine has spoilt says nothing about the lock.
    (run.valid && run.crowding().is_none()).then(|| {
        format!(
            "The run offered more than this lock sustains here: {granted} of {offered} were granted. \
             `loadgen capacity` finds the highest rate."
        )
    })
}

impl Run {
    /// Whether this percentile of the acquisitions may be used. It may in a valid run. It also may if late sending
    /// is the only objection, and the delay is at most a tenth of this percentile.
    pub(crate) fn is_valid_at(&self, quantile: f64) -> bool {
        let Some(acquire_us) = self.acquire_us(quantile).filter(|_| self.complete) else { return false };
        let only_late = !self.invalid_because.is_empty()
            && self.invalid_because.iter().all(|reason| reason.starts_with(SENT_LATE));
        // Older runs tell only the delay of all nodes, which is no shorter.
        let lag = self.latency_us.send_lag.as_ref().unwrap_or(&self.latency_us.due_to_sent);
        let lag_us = if quantile > 0.99 { lag.p999 } else { lag.p99 }.or(lag.max);
        let is_small = lag_us.is_some_and(|lag_us| lag_us * ACQUIRE_PER_LAG_MIN as f64 <= acquire_us);
        self.valid || (only_late && is_small)
    }

    /// Whether this percentile of the acquisitions may be the machine's doing, and not the lock's.
    pub(crate) fn may_be_off_at(&self, quantile: f64) -> bool {
        let has_time = self.acquire_us(quantile).is_some_and(f64::is_finite);
        has_time && self.complete && (!self.is_valid_at(quantile) || self.crowding().is_some())
    }

    /// Says if the machine or its host was busy, beyond what the objections say.
    pub(crate) fn crowding(&self) -> Option<String> {
        let reasons: Vec<String> = self.busy_machine().into_iter().chain(self.busy_host()).collect();
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    fn busy_host(&self) -> Option<String> {
        let share = self.usage.steal_share.filter(|share| *share > STEAL_SHARE_MAX)?;
        Some(format!(
            "the host of this virtual machine took {} of the processor time (steal time); repeat the run later, or on \
             dedicated cores",
            percent(Some(share))
        ))
    }

    /// Says if other programs kept the machine busy, and no objection does. With the user's servers, that is no reason
    /// for an invalid run: what such servers cause on this machine, as through a container's network, is not all theirs.
    fn busy_machine(&self) -> Option<String> {
        let is_told = self.invalid_because.iter().any(|reason| reason.starts_with(OTHERS_USED));
        let share = self.usage.others_share.filter(|share| *share > OTHERS_SHARE_MAX && !is_told)?;
        Some(format!(
            "this machine was busy: besides the nodes and the servers, {OTHERS_USED} {} of the processor time; {QUIET}",
            percent(Some(share))
        ))
    }

    /// The run, with its validity drawn from its objections, and its verdict on safety.
    pub(crate) fn judged(mut self) -> Self {
        self.valid = self.invalid_because.is_empty();
        self.safe = safe(&self).passed;
        let valid = PERCENTILES.into_iter().filter(|(_, quantile)| self.is_valid_at(*quantile));
        self.valid_percentiles = valid.map(|(name, _)| name.to_owned()).collect();
        self
    }
}

/// The conditions that decide whether the results are valid.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Conditions<'a> {
    /// The number of due arrivals, and of those that were sent.
    pub(crate) due: u64,
    pub(crate) sent: u64,
    pub(crate) send_lag: &'a Histogram<u64>,
    pub(crate) acquire: &'a Histogram<u64>,
    /// The share of all processor time that other processes used, if known.
    pub(crate) others_share: Option<f64>,
    /// Whether the servers are the user's. Other processes are then no objection: see [`Run::crowding`].
    pub(crate) given_servers: bool,
}

impl Conditions<'_> {
    /// The reasons why the results are invalid, and what to do about them. Empty if they are valid.
    pub(crate) fn objections(&self) -> Vec<String> {
        let disturbed = self
            .others_share
            .filter(|share| *share > OTHERS_SHARE_MAX)
            .map(|share| format!("{OTHERS_USED} {} of the processor time", percent(Some(share))));
        // A lower rate does not help against other programs.
        let remedy = match disturbed {
            Some(_) => QUIET,
            None => "lower the rate, or use more processors",
        };
        let objections =
            [disturbed.filter(|_| !self.given_servers), self.late(), self.short()].into_iter().flatten();
        objections.map(|objection| format!("{objection}; {remedy}")).collect()
    }

    fn late(&self) -> Option<String> {
        let lag_ns = self.send_lag.value_at_quantile(0.99);
        let acquire_ns = self.acquire.value_at_quantile(0.5);
        let too_late = lag_ns > LAG_TOLERATED_NS && lag_ns.saturating_mul(ACQUIRE_PER_LAG_MIN) > acquire_ns;
        too_late.then(|| {
            format!(
                "{SENT_LATE}: p99 is {:.3} ms without paused nodes, over 0.5 ms and over a tenth of the \
                 median acquisition of {:.3} ms",
                lag_ns as f64 / 1e6,
                acquire_ns as f64 / 1e6,
            )
        })
    }

    fn short(&self) -> Option<String> {
        let too_few = self.sent.saturating_mul(100) < self.due.saturating_mul(SENT_PER_CENT_MIN);
        too_few
            .then(|| format!("only {} of {} due acquisitions were sent, less than 99 %", self.sent, self.due))
    }
}

/// The exit status of the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exit {
    Fine,
    /// Too few acquisitions were granted, or too slowly.
    Missed,
    /// The results are invalid.
    Invalid,
    /// The run could not have found the violations that it looks for.
    NotShown,
    Unsafe,
    /// Wrong usage, or an environment in which nothing can run.
    Usage,
}

impl Exit {
    /// Safety comes first: a violation is a fact even if the load was not kept, and so is a test that tested nothing.
    /// The latencies of an invalid run prove nothing.
    pub(crate) fn of(run: &Run) -> Self {
        let [served, fast, safe] = verdicts(run).map(|verdict| verdict.passed != Some(false));
        match (safe, run.valid && run.complete, served && fast) {
            (false, ..) => Self::Unsafe,
            _ if run.complete && Doubt::of(run).is_some_and(|doubt| doubt.fails) => Self::NotShown,
            (_, false, _) => Self::Invalid,
            (.., false) => Self::Missed,
            _ => Self::Fine,
        }
    }

    /// The worst that these runs say about safety, if it is a failure.
    pub(crate) fn about_safety(runs: &[Run]) -> Option<Self> {
        runs.iter().map(Self::of).filter(|exit| matches!(exit, Self::Unsafe | Self::NotShown)).max()
    }

    pub(crate) const fn code(self) -> u8 {
        match self {
            Self::Fine => 0,
            Self::Usage => 1,
            Self::Missed | Self::NotShown => 2,
            Self::Unsafe => 3,
            Self::Invalid => 4,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}
