//! Runs whose times say nothing good about a lock, however short they are.

use loadgen_record::Run;
use loadgen_record::text::listed;

use super::RUNS_MIN;

/// How a run went wrong, the gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Unsafe,
    Unserved,
    /// It was interrupted, or did not send its whole load.
    Incomplete,
}

impl Kind {
    pub(super) fn of(run: &Run) -> Option<Self> {
        if run.safety.unsafe_because().is_empty() { Self::about_grants(run) } else { Some(Self::Unsafe) }
    }

    /// The same, whether or not the run was safe.
    pub(super) fn about_grants(run: &Run) -> Option<Self> {
        if run.complete && !run.was_served() {
            Some(Self::Unserved)
        } else {
            (!run.has_whole_load()).then_some(Self::Incomplete)
        }
    }
}

/// Some runs of a side went wrong in the same way.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Failure {
    pub(crate) kind: Kind,
    runs: usize,
    of: usize,
}

impl Failure {
    /// The failures among runs with these outcomes, the gravest first.
    pub(super) fn among(outcomes: &[Option<Kind>]) -> Vec<Self> {
        let failure = |kind| {
            let runs = outcomes.iter().filter(|outcome| **outcome == Some(kind)).count();
            (runs > 0).then_some(Self { kind, runs, of: outcomes.len() })
        };
        [Kind::Unsafe, Kind::Unserved, Kind::Incomplete].into_iter().filter_map(failure).collect()
    }

    /// Whether it keeps a difference from being noise. Other runs can replace an incomplete one, but refusals and
    /// violations are real on any machine.
    pub(super) const fn counts(&self) -> bool {
        !matches!(self.kind, Kind::Incomplete) || self.of - self.runs < RUNS_MIN
    }

    /// Says that the sides with these names have failed in this way.
    pub(super) fn of_sides(&self, names: &[String]) -> String {
        let was = if names.len() == 1 { "was" } else { "were" };
        let how = match self.kind {
            Kind::Unsafe => format!("{was} NOT safe"),
            Kind::Unserved => format!("{was} not served"),
            Kind::Incomplete => "did not finish the load".to_owned(),
        };
        let runs = if self.of > 1 { format!(" in {} of {} runs", self.runs, self.of) } else { String::new() };
        format!("{} {how}{runs}", listed(names))
    }
}
