//! All that a comparison leaves open, in one sentence that ends with the next step.

use loadgen_record::text::{DOUBT, MAY_BE_OFF, listed};

use super::failure::Kind;
use super::{Certainty, Metric, RUNS_MIN, Side, certainty, failure, median, pairs};

/// The next step for runs or files that do not tell enough to decide by turns.
pub(super) const RECORD_AGAIN: &str = "record them again, on a quiet machine";

/// Why figures have a mark, and what helps against that.
#[derive(Clone, Debug)]
pub struct Marks {
    pub(crate) cause: String,
    pub(crate) remedy: String,
}

impl Marks {
    fn claim(&self) -> String {
        format!("Figures with {DOUBT} {MAY_BE_OFF}, because {}", self.cause)
    }

    /// The whole sentence, where nothing is compared.
    pub fn sentence(&self) -> String {
        format!("{}; {}.", self.claim(), self.remedy)
    }
}

/// Why two sides' p99 tells no difference for certain. What a reader must mend first comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Open {
    TooShort,
    Refusals,
    Incomplete,
    /// The runs took turns, and the send lag is as long as the difference.
    SendLag,
    Disturbed,
    FewRuns,
    /// Faults or violations would spoil any further run too.
    Failed,
}

impl Open {
    fn between<S: Side>(a: &S, b: &S) -> Option<Self> {
        let metric = &Metric::P99;
        let p99s_us = [a, b].map(|side| median(&side.reading(metric).values));
        let is_refused = p99s_us.contains(&Some(f64::INFINITY)) || a.has_failed() || b.has_failed();
        let is_empty =
            [a, b].iter().any(|side| side.pooled(&Metric::GRANTED).is_some_and(|sent| sent.of == 0));
        let gravest = [a, b].into_iter().filter_map(|side| Some(failure(metric, side)?.kind)).min();
        // A lower rate does not help against a fault.
        let refusals = if a.has_faults() || b.has_faults() { Self::Failed } else { Self::Refusals };
        let is_few = [a, b].iter().any(|side| side.reading(metric).values.len() < RUNS_MIN);
        match (certainty(metric, a, b), gravest) {
            _ if is_empty => Some(Self::TooShort),
            _ if is_refused => Some(refusals),
            (Certainty::Undecided, Some(Kind::Incomplete)) => Some(Self::Incomplete),
            _ if p99s_us.contains(&None) => Some(Self::TooShort),
            (Certainty::Undecided, Some(Kind::Unserved)) => Some(refusals),
            (Certainty::Undecided, Some(Kind::Unsafe)) => Some(Self::Failed),
            (Certainty::Undecided, None) if a.turns_with(b, metric).is_some() => Some(Self::SendLag),
            (Certainty::Undecided, None) => Some(Self::Disturbed),
            (Certainty::Untested, _) => Some(Self::FewRuns),
            (Certainty::Noise, _) if is_few => Some(Self::FewRuns),
            (Certainty::Noise | Certainty::Likely | Certainty::Shown, _) => None,
        }
    }

    /// What follows the word "the". It avoids "undecided", which stands for status 4: a rule may pass all the same.
    const fn claim(self) -> &'static str {
        match self {
            Self::TooShort => "runs are too short for a p99",
            Self::FewRuns => "difference in p99 may be noise",
            Self::SendLag | Self::Disturbed => "runs cannot tell whether p99 differs",
            Self::Refusals | Self::Incomplete | Self::Failed => "difference in p99 rests on a failed run",
        }
    }

    fn next_step(self, side: &impl Side) -> String {
        match (self, side.rate_option()) {
            (Self::TooShort, "--speed") => "replay 1,000 rows or more".to_owned(),
            (Self::TooShort, "rate") => "record 1,000 or more".to_owned(),
            (Self::TooShort, _) => "give a longer --duration".to_owned(),
            (Self::Refusals, rate) => format!("repeat all runs with a lower {rate}"),
            (Self::Incomplete, _) => "repeat the runs that did not finish".to_owned(),
            (Self::SendLag, _) => "add five more runs a side, by turns".to_owned(),
            (Self::Disturbed, _) if !side.can_take_turns() => RECORD_AGAIN.to_owned(),
            (Self::Disturbed, _) if side.reading(&Metric::P99).values.len() >= RUNS_MIN => {
                "repeat the runs by turns, or on a quiet machine".to_owned()
            }
            (Self::Disturbed | Self::FewRuns, _) => "make five runs a side, by turns".to_owned(),
            (Self::Failed, _) => "compare the counts instead".to_owned(),
        }
    }
}

/// The sentence. `is_marked` tells whether the reader sees a figure with a mark. `None` if nothing is open.
pub fn doubt<S: Side>(sides: &[S], is_marked: bool) -> Option<String> {
    let marks = S::marks(sides).filter(|_| is_marked);
    let open: Vec<(Option<Open>, &S)> =
        pairs(sides).into_iter().map(|(a, b)| (Open::between(a, b), b)).collect();
    let Some((first, side)) =
        open.iter().filter_map(|(open, side)| Some(((*open)?, *side))).min_by_key(|one| one.0)
    else {
        return marks.map(|marks| marks.sentence());
    };
    let alike = open.iter().filter(|(open, _)| open.is_some_and(|open| open.claim() == first.claim()));
    let names: Vec<String> = alike.map(|(_, side)| side.name().to_owned()).collect();
    let whose = if names.len() < open.len() { format!(" for {}", listed(&names)) } else { String::new() };
    let (claim, next_step) = (first.claim().to_owned() + &whose, first.next_step(side));
    Some(match marks {
        Some(marks) => format!("{}, and the {claim}; {next_step}.", marks.claim()),
        None => format!("The {claim}; {next_step}."),
    })
}
