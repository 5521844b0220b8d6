//! Spreads the rows of each second over that second. Otherwise, a log without fractions is one burst a second.

use rand::RngExt as _;

use super::spool::Row;
use crate::scenario::generator;

pub(super) const SECOND_NS: i64 = 1_000_000_000;
/// Faults count their streams upwards, and holds have the last.
const STREAM: u64 = u64::MAX - 1;

/// The rows in their order, at times as of independent arrivals. `ahead` has the same rows. It counts those of each
/// second, so that none stays in memory.
#[expect(clippy::cast_possible_truncation, reason = "it is within a second")]
pub(super) fn spread<R: Iterator<Item = Row>>(rows: R, ahead: R, seed: u64) -> impl Iterator<Item = Row> {
    let (mut ahead, mut random) = (ahead.peekable(), generator(seed, STREAM));
    let (mut rows_left, mut share_left) = (0, 1.0);
    rows.map(move |row| {
        if rows_left == 0 {
            rows_left =
                std::iter::from_fn(|| ahead.next_if(|next| next.time_ns == row.time_ns)).count().max(1);
            share_left = 1.0;
        }
        // The earliest of so many uniform draws in the rest of the second.
        share_left *= libm::pow(random.random(), 1.0 / rows_left as f64);
        rows_left -= 1;
        let within_ns = ((1.0 - share_left) * (SECOND_NS - 1) as f64) as i64;
        Row { time_ns: row.time_ns.saturating_add(within_ns), ..row }
    })
}
