//! A small plan for each rare [`Situation`], kept in `plans.jsonl`.
//!
//! A seed plays another history whenever the way to draw plans changes. A saved plan does not, and a test asserts that its
//! situation still occurs. If a change to the client ends that, `cargo run --profile sim -p leasehold-sim --example save_plan SITUATION`
//! finds and saves another.

use serde::{Deserialize, Serialize};

use crate::plan::{Bias, Plan};
use crate::shrink::shrink_while;
use crate::situation::Situation;
use crate::world::{Options, Outcome, simulate};

impl Situation {
    /// The bias under which to look for it, if ordinary seeds hardly ever meet it.
    const fn bias(self) -> Option<Bias> {
        match self {
            Self::SecondSet | Self::TwoSetsVote => Some(Bias::SharedServerEmptied),
            Self::WaitersTie => Some(Bias::QueuesDiffer),
            Self::RivalEndsLease | Self::UnionInterrupted => Some(Bias::SetUpApart),
            Self::WaiterOvertaken => Some(Bias::Recipes),
            _ => None,
        }
    }
}

/// A line of `plans.jsonl`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedPlan {
    /// What must occur.
    pub situation: Situation,
    /// A small plan in which it does.
    pub plan: Plan,
}

impl SavedPlan {
    /// Parses one plan from each line.
    ///
    /// # Errors
    /// If a line is no saved plan.
    pub fn parse_all(text: &str) -> serde_json::Result<Vec<Self>> {
        text.lines().map(serde_json::from_str).collect()
    }

    /// Shrinks the plan of the first of these seeds in which the situation occurs.
    pub fn find(situation: Situation, seeds: impl IntoIterator<Item = u64>) -> Option<Self> {
        let occurs = |outcome: &Outcome| outcome.situations.contains(&situation);
        let mut plans = seeds.into_iter().map(|seed| Plan::draw_from(situation.bias(), seed));
        let plan = plans.find(|plan| occurs(&simulate(plan, Options::default())))?;
        Some(Self { situation, plan: shrink_while(&plan, Options::default(), &occurs) })
    }
}
