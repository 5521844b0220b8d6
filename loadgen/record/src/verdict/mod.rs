//! The verdicts on a run: served, fast, safe. They end every summary, begin every page, and determine the exit
//! status.
//!
//! 1. Counts decide on any machine. A run that has sent its whole load, grants enough and is safe passes, unless it has
//!    a bound on p99.
//! 2. A time that the machine may have distorted has a mark: see `validity`. Latency includes every delay, so the machine
//!    can put a miss in doubt, but not a bound that was met.
//! 3. A run is undecided if it was incomplete or too short, or if the machine may explain a miss. The machine explains
//!    nothing if the run itself shows why grants are missing: see `overload`.
//!
//! `not_shown` tells whether a run could have found a violation.

pub(crate) mod not_shown;
pub(crate) mod overload;
pub(crate) mod validity;

use std::process::ExitCode;

use crate::text::{DOUBT, UNDECIDED, counted, decimal, ms, percent, whole};
use crate::{Doubt, LONGEST_US, Objection, PERCENTILES, Run, title};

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
    // Nearly any lock has no violation while nothing fails, so people are not told that it was safe.
    let safe = match safe(run) {
        verdict if run.has_faults() || verdict.passed == Some(false) => verdict,
        verdict if verdict.passed.is_none() => Verdict { question: "safety", ..verdict },
        Verdict { reason, .. } => {
            Verdict { question: "safety", passed: None, reason: format!("{reason}; {}", run.no_faults()) }
        }
    };
    [excused(served(run)), excused(fast(run)), safe]
}

/// The verdict on the whole run, in a sentence.
pub fn conclusion(run: &Run) -> String {
    let lock = title(&run.lock);
    let undecided = |why: &str| format!("The run is {UNDECIDED}: {why}.");
    let missed = if run.was_served() { "missed the bound on p99" } else { "granted too little" };
    match Exit::of(run) {
        Exit::Unsafe => format!("{lock} was not safe."),
        Exit::NotShown | Exit::Usage => format!("The run could not show whether {lock} is safe."),
        Exit::Undecided if !run.has_whole_load() => undecided("it was incomplete"),
        Exit::Undecided if run.is_too_short() => too_short(run),
        // A busy machine delays the servers' answers too, so an outage need not be a server that was down.
        Exit::Undecided if run.servers_with_outages().next().is_some() => undecided(&format!(
            "{lock} {missed} while a server did not answer or vote in time, but the machine may be the cause"
        )),
        Exit::Undecided => undecided(&format!("{lock} {missed}, but the machine may be the cause")),
        Exit::Missed => match run.shortfall() {
            Some(cause) => format!("{lock} {missed}, because {cause}."),
            None if run.was_served() => format!("{lock} {missed}."),
            None => format!("{lock} {missed} of this load."),
        },
        Exit::Fine if !run.has_faults() && safe(run).passed.is_some() => {
            format!("{lock} passed. It had no double acquisition, and {}.", run.no_faults())
        }
        Exit::Fine if !run.has_faults() => {
            format!("{lock} passed, but this run could not find a double acquisition.")
        }
        Exit::Fine if safe(run).passed.is_some() => format!("{lock} passed, and was safe."),
        Exit::Fine => format!("{lock} passed, but this run does not show that it is safe."),
    }
}

fn too_short(run: &Run) -> String {
    let remedy = if run.parameters.trace.is_empty() {
        format!("use --duration {}s", (SAMPLES_FOR_P99 / run.parameters.rate_per_s).ceil())
    } else {
        "replay more rows".to_owned()
    };
    match run.bounds.max_p99_us {
        Some(_) => {
            format!("The run is too short for its bound on p99, which needs 1,000 acquisitions: {remedy}.")
        }
        None => "The run is too short: no acquisition was due in it. Use a longer --duration.".to_owned(),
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
    /// The run, with the fields that other programs read its verdicts from.
    pub fn judged(mut self) -> Self {
        self.valid = self.invalid_because.is_empty();
        self.safe = safe(&self).passed;
        let valid = PERCENTILES.into_iter().filter(|(_, quantile)| self.is_valid_at(*quantile));
        self.valid_percentiles = valid.map(|(name, _)| name.to_owned()).collect();
        self.verdict = Exit::of(&self).name().to_owned();
        self
    }

    /// Whether faults were planned. Only such a run is called safe.
    pub const fn has_faults(&self) -> bool {
        !self.parameters.faults.is_empty()
    }

    /// The words for a run without them.
    pub fn no_faults(&self) -> &'static str {
        if self.servers_with_outages().next().is_some() { "no planned faults" } else { "no faults" }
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

    /// Whether it has no acquisition to count, or too few for its bound on p99.
    fn is_too_short(&self) -> bool {
        let lacks_p99 = self.bounds.max_p99_us.is_some() && self.acquire_us(0.99).is_none();
        self.attempted == 0 || (self.was_served() && lacks_p99)
    }

    /// Whether a busy machine may be why the run granted too little, or too slowly.
    pub fn may_blame_machine(&self) -> bool {
        // No machine is so busy that it grants nothing.
        self.was_busy() && self.granted > 0 && self.shortfall().is_none()
    }
}

/// The exit status of the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    Fine,
    /// Too few acquisitions were granted, or too slowly.
    Missed,
    /// The run was incomplete or too short, or the machine may explain a miss.
    Undecided,
    /// The run could not have found the violations that it looks for.
    NotShown,
    Unsafe,
    /// Wrong usage, or an environment in which nothing can run.
    Usage,
}

impl Exit {
    /// A violation is a fact even if the load was not kept, and so is a test that tested nothing.
    pub fn of(run: &Run) -> Self {
        match (Self::of_safety(run), Self::about_speed(run)) {
            (Some(Self::NotShown), Self::Missed) => Self::Missed,
            (of_safety, about_speed) => of_safety.unwrap_or(about_speed),
        }
    }

    fn of_safety(run: &Run) -> Option<Self> {
        if safe(run).passed == Some(false) {
            return Some(Self::Unsafe);
        }
        (run.complete && Doubt::of(run)?.fails).then_some(Self::NotShown)
    }

    fn about_speed(run: &Run) -> Self {
        let fast = fast(run).passed;
        if !run.has(Objection::Trouble) && run.shortfall().is_some() {
            // An overloaded lock keeps its nodes from sending the whole load.
            Self::Missed
        } else if !run.has_whole_load() || run.is_too_short() {
            Self::Undecided
        } else if !run.was_served() || fast == Some(false) {
            if run.may_blame_machine() { Self::Undecided } else { Self::Missed }
        } else if run.is_close_to_bound() {
            Self::Undecided
        } else {
            Self::Fine
        }
    }

    /// The worst that these runs say about safety, if it is a failure.
    pub fn about_safety(runs: &[Run]) -> Option<Self> {
        runs.iter().filter_map(Self::of_safety).max()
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
