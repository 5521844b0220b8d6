//! Runs many seeds in parallel, and collects the results.

use std::fmt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::checker::{Counts, Violation};
use crate::mutation::SimMutation;
use crate::plan::Plan;
use crate::world::{Options, simulate};

/// The seeds to run, and when to stop.
#[derive(Clone, Copy)]
pub struct Swarm<'a> {
    /// The first seed. The others follow it.
    pub first: u64,
    /// The number of seeds.
    pub seeds: u64,
    /// No seed starts after this time.
    pub time: Option<Duration>,
    /// The number of seeds to run in parallel, each on its own thread.
    pub threads: usize,
    /// Makes the plan of a seed.
    pub draw: &'a (dyn Fn(u64) -> Plan + Sync),
    /// A mutation to apply.
    pub mutation: Option<SimMutation>,
    /// Whether to stop at the first failure.
    pub until_found: bool,
}

/// A seed that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// Its violations.
    pub violations: Vec<Violation>,
}

/// The results of a swarm.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// How many seeds were run.
    pub seeds: u64,
    /// The sums of their counts.
    pub counts: Counts,
    /// The failures, ordered by seed. If there are very many, only some.
    pub failures: Vec<Failure>,
    /// The number of failures.
    pub failed: u64,
    /// How long the swarm took.
    pub took: Duration,
}

/// The most failures to keep.
const FAILURES_MAX: usize = 100;

impl fmt::Debug for Swarm<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { first, seeds, mutation, .. } = self;
        f.debug_struct("Swarm")
            .field("first", first)
            .field("seeds", seeds)
            .field("mutation", mutation)
            .finish_non_exhaustive()
    }
}

impl Swarm<'_> {
    /// Runs the seeds.
    #[must_use]
    pub fn play(&self) -> Report {
        let began = Instant::now();
        let next = AtomicU64::new(0);
        let found = AtomicBool::new(false);
        let report = Mutex::new(Report::default());
        let work = || {
            while !found.load(Ordering::Relaxed) && self.time.is_none_or(|time| began.elapsed() < time) {
                let place = next.fetch_add(1, Ordering::Relaxed);
                if place >= self.seeds {
                    return;
                }
                let seed = self.first.wrapping_add(place);
                let plan = (self.draw)(seed);
                let outcome = simulate(&plan, Options { trace: false, mutation: self.mutation });
                let mut report = crate::lock(&report);
                report.seeds += 1;
                report.counts += &outcome.counts;
                if !outcome.violations.is_empty() {
                    report.failed += 1;
                    if report.failures.len() < FAILURES_MAX {
                        report.failures.push(Failure { seed, violations: outcome.violations });
                    }
                    found.store(self.until_found, Ordering::Relaxed);
                }
            }
        };
        thread::scope(|scope| {
            for _ in 0..self.threads.max(1) {
                scope.spawn(work);
            }
        });
        let mut report = report.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
        report.failures.sort_by_key(|failure| failure.seed);
        report.took = began.elapsed();
        report
    }
}
