//! Runs that took turns on a busy machine. Their times may be off, but what disturbed one side disturbed the other.

use loadgen_record::Run;

use super::failure::Kind;
use super::statistics::rise;
use super::{Certainty, Group, RUNS_MIN, median};

/// A suite changes the order in each turn, so a side may run twice in a row.
const IN_A_ROW_MAX: usize = 2;
/// How far other programs' median share of the processor time may differ, if that is more than noise. A side that
/// needs more time itself leaves them less.
const SHARE_GAP_MAX: f64 = 0.1;

/// A percentile in each run of one side.
#[derive(Clone, Debug)]
pub struct Turns {
    pub(super) times_us: Vec<f64>,
    pub(super) without_lag_us: Vec<f64>,
}

/// `None` unless all runs served their whole load safely, by turns, and beside equal disturbances.
pub(super) fn turns(sides: [&Group<'_>; 2], quantile: f64) -> Option<[Turns; 2]> {
    let [a, b] = sides.map(|side| {
        let is_sound = side.runs.len() >= RUNS_MIN && side.runs.iter().all(|run| Kind::of(run).is_none());
        let each = |figure: fn(&Run, f64) -> Option<f64>| {
            side.runs.iter().map(|run| figure(run, quantile)).collect::<Option<_>>()
        };
        let turns = Turns { times_us: each(Run::acquire_us)?, without_lag_us: each(Run::without_lag_us)? };
        is_sound.then_some(turns)
    });
    (took_turns(sides) && were_equally_disturbed(sides)).then_some([a?, b?])
}

fn took_turns(sides: [&Group<'_>; 2]) -> bool {
    let starts = |side: usize| sides[side].runs.iter().map(move |run| (run.started.as_str(), side));
    let mut all: Vec<_> = starts(0).chain(starts(1)).collect();
    all.sort_unstable();
    all.is_sorted_by(|a, b| a.0 < b.0) && all.chunk_by(|a, b| a.1 == b.1).all(|row| row.len() <= IN_A_ROW_MAX)
}

fn were_equally_disturbed(sides: [&Group<'_>; 2]) -> bool {
    let shares =
        sides.map(|side| side.runs.iter().map(|run| run.usage.others_share).collect::<Option<Vec<f64>>>());
    let [Some(a), Some(b)] = shares else { return false };
    let is_close = median(&a).zip(median(&b)).is_some_and(|(a, b)| (a - b).abs() <= SHARE_GAP_MAX);
    is_close || [rise(&a, &b), rise(&b, &a)] == [Certainty::Noise; 2]
}
