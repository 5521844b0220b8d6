//! Runs that took turns on a busy machine. Their times may be off, but what disturbed one side disturbed the other.

use loadgen_record::Run;

use super::failure::Kind;
use super::{Group, Metric, RUNS_MIN};

/// A suite changes the order in each turn, so a side may run twice in a row.
const IN_A_ROW_MAX: usize = 2;

/// A figure in each run of one side.
#[derive(Clone, Debug)]
pub struct Turns {
    pub(super) values: Vec<f64>,
    /// The same less the send lag, if the figure includes that.
    pub(super) without_lag: Vec<f64>,
}

/// `None` unless the sides took turns, and each has enough runs that served their whole load, and no run that failed.
pub(super) fn turns(sides: [&Group<'_>; 2], metric: &Metric) -> Option<[Turns; 2]> {
    let [a, b] = sides.map(|side| {
        // Other runs can replace an incomplete one.
        let runs = side.runs.iter().copied().filter(|run| Kind::of(run) != Some(Kind::Incomplete));
        let is_sound = runs.clone().count() >= RUNS_MIN && runs.clone().all(|run| Kind::of(run).is_none());
        let without_lag = |run: &Run| {
            metric.quantile().map_or_else(|| metric.measured_in(run), |at| run.without_lag_us(at))
        };
        let values = runs.clone().map(|run| metric.measured_in(run)).collect::<Option<_>>()?;
        is_sound.then_some(Turns { values, without_lag: runs.map(without_lag).collect::<Option<_>>()? })
    });
    took_turns(sides).then_some([a?, b?])
}

fn took_turns(sides: [&Group<'_>; 2]) -> bool {
    let starts = |side: usize| sides[side].runs.iter().map(move |run| (run.started.as_str(), side));
    let mut all: Vec<_> = starts(0).chain(starts(1)).collect();
    all.sort_unstable();
    all.is_sorted_by(|a, b| a.0 < b.0) && all.chunk_by(|a, b| a.1 == b.1).all(|row| row.len() <= IN_A_ROW_MAX)
}
