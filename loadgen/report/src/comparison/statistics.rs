//! Compares two small samples, and assumes nothing about the distribution of the runs.
//!
//! One test decides for the first line, the table and the rules. Between equal setups, 19 of 20 comparisons show no
//! difference. Only a few figures are tested, because each test weakens the others.

use loadgen_record::Count;

use super::ends;
use super::metric::CLAIMED;

/// The probability that a figure seems to rise between equal sides, and how many standard deviations of a normal
/// distribution leave out that much on one side.
type Level = (f64, f64);
/// All figures and both directions share 5 %. With five runs a side, the least possible probability is just below this.
const SHOWN: Level = (0.025 / CLAIMED.len() as f64, 2.638);
/// For one figure in one direction. A pipeline then passes 19 of 20 times, with a margin.
const LIKELY: Level = (0.04, 1.751);
/// The most runs of both sides whose orders are all counted. For more, the normal distribution is close enough.
const EXACT_RUNS_MAX: usize = 16;
/// The most runs of one side that are each compared with those of the other.
const PAIRED_RUNS_MAX: usize = 101;

/// The decision about a difference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Certainty {
    /// More than noise, even for a reader who looks at all figures.
    Shown,
    /// More than noise, for a question about this figure alone.
    Likely,
    /// The runs of one side vary as much.
    Noise,
    /// One side has a single run, which tells nothing about noise.
    Untested,
    /// The runs were too disturbed to tell.
    Undecided,
}

impl Certainty {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Shown => "shown",
            Self::Likely => "likely",
            Self::Noise => "noise",
            Self::Untested => "untested",
            Self::Undecided => "undecided",
        }
    }
}

/// The median of all differences between a value of `b` and one of `a`, after Hodges and Lehmann.
pub(crate) fn shift(a: &[f64], b: &[f64]) -> Option<f64> {
    // Evenly spread ranks stand for a larger side, because all its pairs would grow with the square of the runs.
    let [a, b] = [a, b].map(|side| {
        let (mut side, len) = (side.to_owned(), side.len().min(PAIRED_RUNS_MAX));
        side.sort_by(f64::total_cmp);
        Vec::from_iter((0..len).map(|part| side[(2 * part + 1) * side.len() / (2 * len)]))
    });
    median(&b.iter().flat_map(|b| a.iter().map(move |a| b - a)).collect::<Vec<_>>())
}

/// Whether `after` is larger than `before`. Both are logarithms.
///
/// With two or three runs on a side, no order of the runs is rare enough, so the distance between the sides decides.
pub(crate) fn rise(before: &[f64], after: &[f64]) -> Certainty {
    if before.len() < 2 || after.len() < 2 {
        return Certainty::Untested;
    }
    let mut before = before.to_owned();
    before.sort_by(f64::total_cmp);
    let (least, most) = ends(after);
    let is_apart = before.iter().all(|value| *value < least);
    // One disturbed run must not hide a gap that is twice as wide as either side.
    let is_far = match before[..] {
        [first, .., last_but_one, _] => least - last_but_one > 2.0 * (last_but_one - first).max(most - least),
        _ => false,
    };
    if is_lower_by_rank(&before, after, SHOWN) {
        Certainty::Shown
    } else if is_apart || is_far || is_lower_by_rank(&before, after, LIKELY) {
        Certainty::Likely
    } else {
        Certainty::Noise
    }
}

/// The one-sided rank test with Savage's scores, which weigh the low ranks most.
///
/// A disturbance makes a run slower, never faster. So one run of five at the top costs little here, while it would
/// keep Mann and Whitney's test above 5 %.
fn is_lower_by_rank(before: &[f64], after: &[f64], (alpha, deviations): Level) -> bool {
    let mut all = [before, after].concat();
    all.sort_by(f64::total_cmp);
    // The score of a rank is the sum of 1 / n over all later ranks n. `sums` adds up the scores below each rank.
    let (mut sums, mut of_rank) = (vec![0.0], (1..=all.len()).map(|later| 1.0 / later as f64).sum::<f64>());
    for rank in 0..all.len() {
        sums.push(sums[rank] + of_rank);
        of_rank -= 1.0 / (rank + 1) as f64;
    }
    // Equal values share their scores.
    let score = |value: &f64| {
        let (first, end) =
            (all.partition_point(|other| other < value), all.partition_point(|other| other <= value));
        (sums[end] - sums[first]) / (end - first) as f64
    };
    let scores: Vec<f64> = all.iter().map(score).collect();
    let observed: f64 = before.iter().map(score).sum();
    if all.len() <= EXACT_RUNS_MAX {
        let choices = |least: f64| choices_reaching(&scores, before.len(), least);
        return choices(observed - 1e-9) <= alpha * choices(f64::NEG_INFINITY);
    }
    // The scores have a mean of one.
    let (count, chosen) = (all.len() as f64, before.len() as f64);
    let squares: f64 = scores.iter().map(|score| (score - 1.0).powi(2)).sum();
    let variance = chosen * (count - chosen) / (count * (count - 1.0)) * squares;
    observed - chosen > deviations * variance.sqrt() + 1e-9
}

/// In how many ways `count` of these scores add up to `least` or more.
fn choices_reaching(scores: &[f64], count: usize, least: f64) -> f64 {
    match scores {
        _ if count == 0 => f64::from(least <= 0.0),
        [first, rest @ ..] if scores.len() >= count => {
            choices_reaching(rest, count - 1, least - first) + choices_reaching(rest, count, least)
        }
        _ => 0.0,
    }
}

/// Whether the second share is larger than the first by more than chance.
pub(crate) fn share_rose(a: &Count, b: &Count) -> bool {
    let (of_a, of_b) = (a.of as f64, b.of as f64);
    let share = (a.count as f64 + b.count as f64) / (of_a + of_b);
    let deviation = (share * (1.0 - share) * (1.0 / of_a + 1.0 / of_b)).sqrt();
    b.count as f64 / of_b - a.count as f64 / of_a > LIKELY.1 * deviation
}

/// The median. `None` if there are no values.
pub fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_owned();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    let upper = *sorted.get(middle)?;
    if sorted.len() % 2 == 1 { Some(upper) } else { Some(f64::midpoint(*sorted.get(middle - 1)?, upper)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_all_orders_of_five_and_five_runs_ten_are_a_rise() {
        let orders = (0..1_u32 << 10).filter(|order| order.count_ones() == 5);
        let rises = orders.map(|order| {
            let side =
                |bit| (0..10).filter(|rank| order >> rank & 1 == bit).map(f64::from).collect::<Vec<_>>();
            rise(&side(0), &side(1))
        });
        let count = |certainty| rises.clone().filter(|found| *found == certainty).count();
        assert_eq!([Certainty::Shown, Certainty::Likely].map(count), [1, 9], "of 252");
    }

    #[test]
    fn the_shift_of_thousands_of_runs_is_that_of_their_distributions() {
        let side = |offset: f64| Vec::from_iter((0..5_000).map(|run| f64::from(run * 7 % 5_000) + offset));
        assert_eq!(shift(&side(0.0), &side(30.0)), Some(30.0));
    }

    #[test]
    fn equal_values_are_no_rise() {
        for runs in [2, 3, 5, 30] {
            assert_eq!(rise(&vec![1.0; runs], &vec![1.0; runs]), Certainty::Noise);
        }
    }

    #[test]
    fn the_middle_of_an_even_number_lies_between() {
        assert_eq!(median(&[4.0, 1.0, 3.0, 2.0]), Some(2.5));
        assert_eq!(median(&[]), None);
    }
}
