//! Measures how many seeds the checker needs to find each mutation.

use std::time::Duration;

use crate::checker::Violation;
use crate::mutation::SimMutation;
use crate::plan::Plan;
use crate::swarm::Swarm;
use crate::world::{Options, simulate};

/// The search for one mutation.
#[derive(Clone, Debug)]
pub struct Detection {
    /// The mutation.
    pub mutation: SimMutation,
    /// How many seeds were run, including the one that found it.
    pub seeds: u64,
    /// The seed that found the mutation, and the violation.
    pub found: Option<(u64, Violation)>,
    /// Seeds that also fail without the mutation.
    pub unsound: Vec<u64>,
    /// How long the search took.
    pub took: Duration,
}

/// Runs seeds with a mutation until the checker finds it, up to `seeds_max`. A seed that also fails without
/// the mutation proves nothing about it. It is reported, because it has found a real problem.
#[must_use]
pub fn detect(mutation: SimMutation, first: u64, seeds_max: u64, threads: usize) -> Detection {
    let mut detection =
        Detection { mutation, seeds: 0, found: None, unsound: Vec::new(), took: Duration::ZERO };
    while detection.found.is_none() && detection.seeds < seeds_max {
        let swarm = Swarm {
            first: first.wrapping_add(detection.seeds),
            seeds: seeds_max - detection.seeds,
            time: None,
            threads,
            draw: &|seed| Plan::draw_from(mutation.bias(), seed),
            mutation: Some(mutation),
            until_found: true,
        };
        let report = swarm.play();
        detection.seeds += report.seeds;
        detection.took += report.took;
        for failure in report.failures {
            let plan = Plan::draw_from(mutation.bias(), failure.seed);
            if !simulate(&plan, Options::default()).violations.is_empty() {
                detection.unsound.push(failure.seed);
            } else if detection.found.is_none() {
                detection.found =
                    failure.violations.into_iter().next().map(|violation| (failure.seed, violation));
            }
        }
    }
    detection
}
