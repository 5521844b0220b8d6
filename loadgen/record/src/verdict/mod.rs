//! The verdicts on a run: served, fast, safe. They end every summary, begin every page, and determine the exit
//! status.
//!
//! A run that could not have found a violation says `not shown`, and why:
//!
//! | why | exit status |
//! |---|---|
//! | Nothing was granted. | 2, for `served`; also for any lock of a suite |
//! | The scenario breaks servers or links, and an adapter's lock never used them. | 2, on any machine |
//! | On several machines, holds lasted at most as long as the error of the clocks. | 2, on any machine |
//! | A restart took too long for any hold, or no pause outlasted the TTL as planned. | unchanged |
//! | The run is one shard of several. | unchanged; `loadgen merge` judges the whole |
//! | No acquisition met a holder, most leases had expired when they were granted, or no lease was held during any of the scenario's faults. | unchanged, because you may have chosen a light load to measure speed |
//!
//! Latency includes every delay, so a disturbance can put a miss in doubt, but not a bound that was met:
//!
//! | a complete run | with `--max-p99` | without it |
//! |---|---|---|
//! | passes | if it was served, and p99 is within the bound | if it was served, other programs used at most 25 % of the processor time, and the lag's p99 is at most 1 ms or a fifth of p99 |
//! | misses | on a quiet machine, if it was not served, or p99 minus the lag's p99 is over the bound | on a quiet machine with such a lag, if it was not served |
//!
//! A run also misses, on any machine, if a perfect queue or the outages of its servers explain why it was not served.
//! Any other run is undecided. So is one that was interrupted, or has the objection `not_sent` or `trouble`.

pub(crate) mod not_shown;
pub(crate) mod overload;
pub(crate) mod validity;

use std::process::ExitCode;

use crate::text::{DOUBT, UNDECIDED, counted, decimal, ms, percent, whole};
use crate::{Doubt, LONGEST_US, Objection, PERCENTILES, Run, title};

/// A run without a bound on latency stands unless its send lag is over this, and over this share of its p99.
const LAG_HARMLESS_US: f64 = 1_000.0;
const LAG_HARMLESS_SHARE: f64 = 0.2;

/// How many acquisitions a run should have for a 99th percentile: 1,000, plus a margin for chance.
pub const SAMPLES_FOR_P99: f64 = 1_200.0;

/// The answer to one question about a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub question: &'static str,
    /// `None` if there is no bound, or nothing to judge.
    pub passed: Option<bool>,
    pub reason: String,
}

impl Verdict {
    pub const fn answer(&self) -> &'static str {
        match self.passed {
            Some(true) => "yes",
            Some(false) => "NO",
            None => "-",
        }
    }
}

/// The three answers. A run that is undecided about speed has missed nothing for certain, whether or not it was safe.
pub fn verdicts(run: &Run) -> [Verdict; 3] {
    let excused = |verdict: Verdict| match verdict.passed {
        Some(false) if run.is_undecided() => {
            Verdict { passed: None, reason: format!("{UNDECIDED}: {}", verdict.reason), ..verdict }
        }
        _ => verdict,
    };
    [excused(served(run)), excused(fast(run)), safe(run)]
}

/// The verdict on the whole run, in a sentence.
pub fn conclusion(run: &Run) -> String {
    let lock = title(&run.lock);
    let undecided = |why: &str| format!("The run is {UNDECIDED}: {why}.");
    let missed = if run.was_served() { "missed the bound on p99" } else { "granted too little" };
    match Exit::of(run) {
        Exit::Unsafe => format!("{lock} was not safe."),
        Exit::NotShown | Exit::Usage => format!("The run could not show whether {lock} is safe."),
        Exit::Undecided if !run.has_whole_load() => undecided("it did not measure its whole load"),
        Exit::Undecided if run.was_served() && run.bounds.max_p99_us.is_none() => {
            undecided(&format!("{lock} served the load, but the machine was too busy to judge speed"))
        }
        Exit::Undecided | Exit::Missed if run.was_served() && run.acquire_us(0.99).is_none() => {
            too_short(run)
        }
        // A busy machine delays the servers' answers too, so an outage need not be a server that was down.
        Exit::Undecided if run.servers_with_outages().next().is_some() => undecided(&format!(
            "{lock} {missed} while a server did not answer or vote in time, but the machine may be the cause"
        )),
        Exit::Undecided => undecided(&format!("{lock} {missed}, but the machine may be the cause")),
        Exit::Missed if run.was_served() => format!("{lock} missed the bound on p99."),
        Exit::Missed if run.were_servers_down() => {
            format!("{lock} granted too little, because its servers did not answer or vote.")
        }
        Exit::Missed => format!("{lock} granted too little of this load."),
        Exit::Fine if safe(run).passed.is_some() => format!("{lock} passed, and was safe."),
        Exit::Fine => format!("{lock} passed, but this run does not show that it is safe."),
    }
}

fn too_short(run: &Run) -> String {
    format!(
        "The run is too short for its bound on p99, which needs 1,000 acquisitions: {}.",
        lengthening(run)
    )
}

fn lengthening(run: &Run) -> String {
    if run.parameters.trace.is_empty() {
        format!("use --duration {}s", (SAMPLES_FOR_P99 / run.parameters.rate_per_s).ceil())
    } else {
        "replay more rows".to_owned()
    }
}

/// How a run can pass that is undecided only because it has no bound on p99. `None` for any other run.
pub fn advice_on_bound(run: &Run) -> Option<String> {
    let lacks_bound = run.bounds.max_p99_us.is_none() && run.has_whole_load() && run.was_served();
    match run.acquire_us(0.99) {
        _ if Exit::of(run) != Exit::Undecided || !lacks_bound => None,
        None => Some(format!(
            "A bound on p99 would decide, but needs 1,000 acquisitions: {}, and set --max-p99.",
            lengthening(run)
        )),
        // No bound passes a p99 that falls on refusals, or on the longest time that is recorded.
        Some(us) => {
            (us < LONGEST_US).then(|| "Set --max-p99: a run that meets it passes on any machine.".to_owned())
        }
    }
}

/// Whether enough acquisitions were granted, and at least one.
fn served(run: &Run) -> Verdict {
    if run.ended_in_warm_up() {
        let reason = "the run ended in its warm-up, so nothing was measured".to_owned();
        return Verdict { question: "served", passed: None, reason };
    }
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
    let passed = run.bounds.max_p99_us.filter(|_| !run.is_close_to_bound()).map(within);
    let doubt = if run.may_be_off_at(0.99) { DOUBT.to_string() } else { String::new() };
    let reason = match (p99_us, run.bounds.max_p99_us) {
        (None, _) => "too few acquisitions for a p99".to_owned(),
        (Some(f64::INFINITY), _) => {
            let failed = percent(run.granted_count().rate.map(|granted| 1.0 - granted));
            format!("{failed} of the acquisitions were not granted, so there is no p99")
        }
        (_, None) => format!("p99 {} ms{doubt}; --max-p99 sets a bound", ms(p99_us)),
        (_, Some(max_us)) if run.is_close_to_bound() => format!(
            "{UNDECIDED}: p99 {} ms is over {} ms by less than the send lag of {} ms",
            ms(p99_us),
            decimal(max_us / 1e3),
            ms(run.lag_us(0.99))
        ),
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
        let refused = match safety.refused_writes() {
            0 => String::new(),
            stale => format!("; the resource checks tokens, and refused {}", counted(stale, "stale write")),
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

impl Run {
    /// The run, with its validity drawn from its objections, and its verdict on safety.
    pub fn judged(mut self) -> Self {
        self.valid = self.invalid_because.is_empty();
        self.safe = safe(&self).passed;
        let valid = PERCENTILES.into_iter().filter(|(_, quantile)| self.is_valid_at(*quantile));
        self.valid_percentiles = valid.map(|(name, _)| name.to_owned()).collect();
        self.verdict = Exit::of(&self).name().to_owned();
        self
    }

    /// Whether the run was interrupted before its measured part.
    pub const fn ended_in_warm_up(&self) -> bool {
        !self.complete && self.attempted == 0
    }

    /// Whether enough acquisitions were granted.
    pub fn was_served(&self) -> bool {
        served(self).passed == Some(true)
    }

    /// Whether the run cannot tell if the lock was served and fast. Safety is another question.
    pub fn is_undecided(&self) -> bool {
        Exit::about_speed(self) == Exit::Undecided
    }

    /// Whether p99 is over its bound by less than the send lag. Older runs keep the verdict that they had.
    pub fn is_close_to_bound(&self) -> bool {
        let times = self.acquire_us(0.99).zip(self.without_lag_us(0.99)).filter(|(us, _)| *us < LONGEST_US);
        let is_between = |(max_us, (us, least_us)): (f64, (f64, f64))| (least_us..us).contains(&max_us);
        self.invalid_codes.is_some() && self.bounds.max_p99_us.zip(times).is_some_and(is_between)
    }

    fn is_spoilt_by_lag(&self) -> bool {
        let tolerated_us = LAG_HARMLESS_US.max(self.acquire_us(0.99).unwrap_or(0.0) * LAG_HARMLESS_SHARE);
        self.has(Objection::SentLate) && self.lag_us(0.99).is_none_or(|lag_us| lag_us > tolerated_us)
    }
}

/// The exit status of the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    Fine,
    /// Too few acquisitions were granted, or too slowly.
    Missed,
    /// The run was interrupted, or so disturbed that it cannot tell.
    Undecided,
    /// The run could not have found the violations that it looks for.
    NotShown,
    Unsafe,
    /// Wrong usage, or an environment in which nothing can run.
    Usage,
}

impl Exit {
    /// Safety comes first: a violation is a fact even if the load was not kept, and so is a test that tested nothing.
    pub fn of(run: &Run) -> Self {
        if safe(run).passed == Some(false) {
            Self::Unsafe
        } else if run.complete && Doubt::of(run).is_some_and(|doubt| doubt.fails) {
            Self::NotShown
        } else {
            Self::about_speed(run)
        }
    }

    /// A disturbance makes a run slower, never faster. So it can put a miss in doubt, but not a bound that was met.
    fn about_speed(run: &Run) -> Self {
        let (is_bounded, fast) = (run.bounds.max_p99_us.is_some(), fast(run).passed);
        if run.complete && !run.has(Objection::Trouble) && run.could_not_be_served() {
            Self::Missed
        } else if !run.has_whole_load() {
            Self::Undecided
        } else if !run.was_served() || fast == Some(false) {
            // No machine is so busy that it grants nothing.
            let is_excused = run.has(Objection::BusyMachine) || (run.was_busy() && run.granted > 0);
            if is_excused || (!is_bounded && run.is_spoilt_by_lag()) { Self::Undecided } else { Self::Missed }
        } else if is_bounded {
            if fast == Some(true) { Self::Fine } else { Self::Undecided }
        } else if run.has(Objection::BusyMachine) || run.is_spoilt_by_lag() {
            Self::Undecided
        } else {
            Self::Fine
        }
    }

    /// The worst that these runs say about safety, if it is a failure.
    pub fn about_safety(runs: &[Run]) -> Option<Self> {
        runs.iter().map(Self::of).filter(|exit| matches!(exit, Self::Unsafe | Self::NotShown)).max()
    }

    /// The value of `verdict` in `run.json`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Fine => "passed",
            Self::Missed => "missed",
            Self::Undecided | Self::Usage => UNDECIDED,
            Self::NotShown => "not_shown",
            Self::Unsafe => "unsafe",
        }
    }

    pub const fn code(self) -> u8 {
        match self {
            Self::Fine => 0,
            Self::Usage => 1,
            Self::Missed | Self::NotShown => 2,
            Self::Unsafe => 3,
            Self::Undecided => 4,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}
