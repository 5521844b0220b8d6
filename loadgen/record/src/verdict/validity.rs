//! Whether the times of a run are the lock's, or may be those of a busy machine.
//!
//! `run.json` has each objection as a sentence in `invalid_because`, and as a code in `invalid_codes`. `valid`
//! means that there is none, and `valid_percentiles` lists the percentiles without a mark.
//!
//! | code | objection | percentiles that are marked |
//! |---|---|---|
//! | `sent_late` | The p99 of the send lag is over 0.5 ms, and over a tenth of the median acquisition. | those below ten times the lag |
//! | `busy_machine` | Other programs used over 25 % of the processor time. | all |
//! | `not_sent` | Less than 99 % of the due acquisitions were sent. | all |
//! | `trouble` | A worker or a fault failed. | all |
//!
//! All percentiles of an interrupted run are marked too, because its slowest acquisitions may be missing.
//!
//! With `--endpoints`, `run.json` has no objection `busy_machine`, but marks and verdicts are the same. loadgen reads your
//! Redis servers' processor time from `INFO cpu`, which includes the work for their other clients. It subtracts the time
//! of local servers from the time of other programs.
//!
//! On a virtual machine, *steal time* counts as that of other programs: a core had work, and the host did not run
//! it. If it is over 10 % (`usage.steal_share`), the machine counts as busy in the same way.

use std::collections::BTreeSet;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use crate::text::{ms, percent};
use crate::{PERCENTILES, Run};

/// How late arrivals may be sent without making the run invalid.
const LAG_TOLERATED_NS: u64 = 500_000;
/// How many times longer than this delay a percentile must be. The median decides about the whole run.
const ACQUIRE_PER_LAG_MIN: u64 = 10;
const QUIET: &str = "repeat the run on a quiet machine";
/// The percentage of due acquisitions that must be sent.
const SENT_PER_CENT_MIN: u64 = 99;
/// The largest share of all processor time that other processes may use.
pub const OTHERS_SHARE_MAX: f64 = 0.25;
/// The largest share of steal time without a warning. It is lower than that of other processes, because it delays
/// every wake-up: under a quarter has been seen to triple a hand-over.
const STEAL_SHARE_MAX: f64 = 0.1;

/// Why a run is invalid. `run.json` has one for each sentence in `invalid_because`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Objection {
    /// Other programs used the processors.
    BusyMachine,
    /// Acquisitions were sent late. Only this one may leave some percentiles valid.
    SentLate,
    /// Too many were never sent.
    NotSent,
    /// A worker or a fault failed, or a later version had another reason.
    #[serde(other)]
    Trouble,
}

impl Objection {
    /// For the runs of released versions, which stored only the sentence.
    fn of_sentence(sentence: &str) -> Self {
        let openings = [
            ("other processes used", Self::BusyMachine),
            ("acquisitions were sent late", Self::SentLate),
            ("only ", Self::NotSent),
        ];
        let known = openings.into_iter().find(|(opening, _)| sentence.starts_with(opening));
        known.map_or(Self::Trouble, |(_, objection)| objection)
    }
}

/// The conditions that decide whether the results are valid.
#[derive(Clone, Copy, Debug)]
pub struct Conditions<'a> {
    /// The number of due arrivals, and of those that were sent.
    pub due: u64,
    pub sent: u64,
    pub send_lag: &'a Histogram<u64>,
    pub acquire: &'a Histogram<u64>,
    /// The share of all processor time that other processes used, if known.
    pub others_share: Option<f64>,
    /// Whether the servers are the user's. Other processes are then no objection: see [`Run::crowding`].
    pub given_servers: bool,
}

impl Conditions<'_> {
    /// The reasons why the results are invalid, each with a sentence that says what to do. Empty if they are valid.
    pub fn objections(&self) -> Vec<(Objection, String)> {
        let disturbed = self.others_share.filter(|share| *share > OTHERS_SHARE_MAX).map(others_used);
        // A lower rate does not help against other programs.
        let remedy = match disturbed {
            Some(_) => QUIET,
            None => "lower the rate, or use more processors",
        };
        let found = [
            (Objection::BusyMachine, disturbed.filter(|_| !self.given_servers)),
            (Objection::SentLate, self.late()),
            (Objection::NotSent, self.short()),
        ];
        found.into_iter().filter_map(|(code, text)| Some((code, format!("{}; {remedy}", text?)))).collect()
    }

    fn late(&self) -> Option<String> {
        let lag_ns = self.send_lag.value_at_quantile(0.99);
        let acquire_ns = self.acquire.value_at_quantile(0.5);
        let too_late = lag_ns > LAG_TOLERATED_NS && lag_ns.saturating_mul(ACQUIRE_PER_LAG_MIN) > acquire_ns;
        too_late.then(|| {
            format!(
                "acquisitions were sent late: p99 is {:.3} ms without paused nodes, over 0.5 ms and over a tenth of \
                 the median acquisition of {:.3} ms",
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

fn others_used(share: f64) -> String {
    format!("other processes used {} of the processor time", percent(Some(share)))
}

impl Run {
    /// Each objection with its sentence.
    pub fn objections(&self) -> impl Iterator<Item = (Objection, &str)> {
        self.invalid_because.iter().enumerate().map(|(at, sentence)| {
            let stored =
                self.invalid_codes.as_ref().filter(|codes| codes.len() == self.invalid_because.len());
            (stored.map_or_else(|| Objection::of_sentence(sentence), |codes| codes[at]), sentence.as_str())
        })
    }

    pub fn has(&self, objection: Objection) -> bool {
        self.objections().any(|(found, _)| found == objection)
    }

    /// Whether the run is complete, and is valid or has no objections but these.
    fn has_only(&self, allowed: &[Objection]) -> bool {
        let are_allowed = || self.objections().all(|(objection, _)| allowed.contains(&objection));
        self.complete && (self.valid || (!self.invalid_because.is_empty() && are_allowed()))
    }

    /// Whether the whole load was measured. Each time is then an upper bound, since it includes all delays.
    pub fn has_whole_load(&self) -> bool {
        self.has_only(&[Objection::BusyMachine, Objection::SentLate])
    }

    /// Whether other programs, or the host of a virtual machine, took the processors.
    pub fn was_busy(&self) -> bool {
        self.has(Objection::BusyMachine) || self.crowding().is_some()
    }

    /// The send lag at this quantile, or at the next higher one that is recorded.
    pub fn lag_us(&self, quantile: f64) -> Option<f64> {
        // Older runs tell only the delay of all nodes, which is no shorter.
        let lag = self.latency_us.send_lag.as_ref().unwrap_or(&self.latency_us.due_to_sent);
        let recorded = PERCENTILES.into_iter().zip([lag.p50, lag.p90, lag.p99, lag.p999]);
        recorded.filter(|((_, of), _)| *of >= quantile).find_map(|(_, us)| us).or(lag.max)
    }

    /// This percentile of the acquisitions, less the send lag.
    pub fn without_lag_us(&self, quantile: f64) -> Option<f64> {
        Some(self.acquire_us(quantile)? - self.lag_us(quantile).unwrap_or(0.0))
    }

    /// Whether `valid_percentiles` lists this percentile: there is no objection, or only a send lag of at most a tenth of it.
    pub fn is_valid_at(&self, quantile: f64) -> bool {
        let Some(acquire_us) = self.acquire_us(quantile) else { return false };
        let is_small = |lag_us: f64| lag_us * ACQUIRE_PER_LAG_MIN as f64 <= acquire_us;
        self.has_only(&[Objection::SentLate])
            && (self.valid || self.lag_us(quantile.max(0.99)).is_some_and(is_small))
    }

    /// Whether the machine or an interruption may have distorted this percentile, or would have if the run had it.
    pub fn is_distorted_at(&self, quantile: f64) -> bool {
        self.is_distorted() && (self.was_busy() || !self.is_valid_at(quantile))
    }

    /// The same for any other measured figure.
    pub fn is_distorted(&self) -> bool {
        self.unusable_because().is_some() || self.was_busy()
    }

    /// Whether this percentile is a time, and has a mark.
    pub fn may_be_off_at(&self, quantile: f64) -> bool {
        self.acquire_us(quantile).is_some_and(f64::is_finite) && self.is_distorted_at(quantile)
    }

    /// Says if the machine or its host was busy, beyond what the objections say.
    pub fn crowding(&self) -> Option<String> {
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
        let share = self.usage.others_share.filter(|share| *share > OTHERS_SHARE_MAX);
        let used = others_used(share.filter(|_| !self.has(Objection::BusyMachine))?);
        Some(format!("this machine was busy: besides the nodes and the servers, {used}; {QUIET}"))
    }
}

/// One sentence on all that disturbed these runs. `None` if nothing did.
pub fn disturbances<'a>(runs: impl IntoIterator<Item = &'a Run>) -> Option<String> {
    let runs: Vec<&Run> = runs.into_iter().collect();
    let remedy = if runs.iter().any(|run| run.was_busy()) { "; a quiet machine would tell more" } else { "" };
    Some(disturbing_causes(&runs)? + remedy)
}

/// The same without a remedy.
pub fn disturbing_causes(runs: &[&Run]) -> Option<String> {
    let disturbed = runs.iter().filter(|run| run.is_distorted()).count();
    let which =
        if runs.len() > 1 { format!("in {disturbed} of {} runs, ", runs.len()) } else { String::new() };
    let causes = causes(runs);
    (!causes.is_empty()).then(|| which + &causes.join("; "))
}

/// The disturbance that best explains the others, and what helps against it. `None` if there was none.
pub fn main_disturbance(runs: &[&Run]) -> Option<(String, String)> {
    let remedy = if runs.iter().any(|run| run.was_busy()) {
        "a quiet machine would tell more".to_owned()
    } else if runs.iter().any(|run| run.has(Objection::SentLate) || run.has(Objection::NotSent)) {
        format!("use a lower {}, or more processors", runs.first()?.parameters.rate_option())
    } else {
        "repeat that run".to_owned()
    };
    Some((causes(runs).into_iter().next()?, remedy))
}

fn causes(runs: &[&Run]) -> Vec<String> {
    let most = |figure: fn(&Run) -> Option<f64>| runs.iter().filter_map(|run| figure(run)).reduce(f64::max);
    let up_to = if runs.len() > 1 { "up to " } else { "" };
    let share = |what: &str, share: Option<f64>, max: f64| {
        let share = percent(Some(share.filter(|share| *share > max)?));
        Some(format!("{what} {up_to}{share} of the processor time"))
    };
    let others = share("other processes used", most(|run| run.usage.others_share), OTHERS_SHARE_MAX);
    let host =
        share("the host of this virtual machine took", most(|run| run.usage.steal_share), STEAL_SHARE_MAX);
    let late = most(|run| run.lag_us(0.99).filter(|_| run.has(Objection::SentLate)))
        .map(|us| format!("acquisitions were sent late, by {up_to}{} ms at p99", ms(Some(us))));
    let short =
        runs.iter().any(|run| run.has(Objection::NotSent)).then(|| "over 1 % were never sent".to_owned());
    let is_told = |objection| match objection {
        Objection::BusyMachine => others.is_some(),
        Objection::SentLate => late.is_some(),
        Objection::NotSent => true,
        Objection::Trouble => false,
    };
    let untold = runs.iter().flat_map(|run| run.objections()).filter(|(objection, _)| !is_told(*objection));
    let untold: BTreeSet<String> = untold.map(|(_, sentence)| sentence.to_owned()).collect();
    let interrupted = runs.iter().any(|run| !run.complete).then(|| "a run was interrupted".to_owned());
    [others, host, late, short, interrupted].into_iter().flatten().chain(untold).collect()
}
