//! Compares two small samples, and assumes nothing about the distribution of the runs.
//!
//! A claim rests on the Hodges-Lehmann estimate of their difference, and its exact Mann-Whitney interval. A rule of
//! `--fail-if` asks only whether one figure rose, which takes less evidence.
//!
//! Between equal setups, 19 of 20 comparisons show no difference. Only a few figures are tested, because each test
//! weakens the others.

use loadgen_record::Count;

use super::ends;
use super::metric::CLAIMED;

/// The probability that an interval misses the true difference, on both sides together. All claims of a comparison
/// share 5 %, so that equal runs differ in one comparison of twenty at most. With five runs of each side, the least
/// possible probability is 0.8 %.
const ALPHA: f64 = ALPHA_OF_ONE / CLAIMED.len() as f64;
/// The same for a question about one figure alone.
const ALPHA_OF_ONE: f64 = 0.05;
/// The probability that a figure seems to rise between equal sides. A pipeline then passes 19 of 20 times, with a
/// margin.
const RISE_ALPHA: f64 = 0.04;
/// How many standard deviations of a normal distribution leave out that much on one side.
const RISE_DEVIATIONS: f64 = 1.751;
/// The most runs of both sides whose orders are all counted. For more, the normal distribution is close enough.
const EXACT_RUNS_MAX: usize = 16;

/// A difference, with an interval if there are enough runs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Shift {
    /// The median of all differences between a value of one sample and a value of the other.
    pub(crate) estimate: f64,
    /// Contains the true difference, unless the probability is below [`ALPHA`].
    pub(crate) interval: Option<(f64, f64)>,
}

/// The shift from `a` to `b`. `None` if either is empty.
pub(crate) fn shift(a: &[f64], b: &[f64]) -> Option<Shift> {
    let mut differences: Vec<f64> = b.iter().flat_map(|b| a.iter().map(move |a| b - a)).collect();
    differences.sort_by(f64::total_cmp);
    let interval = margin(a.len(), b.len(), ALPHA).and_then(|margin| {
        let low = differences.get(margin)?;
        let high = differences.get(differences.len().checked_sub(margin + 1)?)?;
        Some((*low, *high))
    });
    Some(Shift { estimate: median_of_sorted(&differences)?, interval })
}

/// Whether two samples differ by more than noise, if no other figure is tested. A tie counts against that.
pub(crate) fn differ(a: &[f64], b: &[f64]) -> bool {
    let pairs_in_order =
        |a: &[f64], b: &[f64]| a.iter().flat_map(|a| b.iter().filter(move |b| a <= *b)).count();
    let exceptions = pairs_in_order(a, b).min(pairs_in_order(b, a));
    margin(a.len(), b.len(), ALPHA_OF_ONE).is_some_and(|margin| exceptions <= margin)
}

/// Whether the values of one sample are larger than those of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rise {
    Clear,
    Noise,
    /// One side has a single run, which tells nothing about noise.
    Untested,
}

/// Whether `after` is larger than `before`. Both are logarithms.
///
/// With two or three runs on a side, no order of the runs is rare enough, so the distance between the sides decides.
pub(crate) fn rise(before: &[f64], after: &[f64]) -> Rise {
    if before.len() < 2 || after.len() < 2 {
        return Rise::Untested;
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
    if is_apart || is_far || is_lower_by_rank(&before, after) { Rise::Clear } else { Rise::Noise }
}

/// The one-sided rank test with Savage's scores, which weigh the low ranks most.
///
/// A disturbance makes a run slower, never faster. So one run of five at the top costs little here, while it would
/// keep Mann and Whitney's test above 5 %.
fn is_lower_by_rank(before: &[f64], after: &[f64]) -> bool {
    let mut all = [before, after].concat();
    all.sort_by(f64::total_cmp);
    let of_rank = |rank: usize| (rank + 1..=all.len()).map(|later| 1.0 / later as f64).sum::<f64>();
    let by_rank: Vec<f64> = (0..all.len()).map(of_rank).collect();
    // Equal values share their scores.
    let score = |value: &f64| {
        let equal =
            &by_rank[all.partition_point(|other| other < value)..all.partition_point(|other| other <= value)];
        equal.iter().sum::<f64>() / equal.len() as f64
    };
    let scores: Vec<f64> = all.iter().map(score).collect();
    let observed: f64 = before.iter().map(score).sum();
    if all.len() <= EXACT_RUNS_MAX {
        let choices = |least: f64| choices_reaching(&scores, before.len(), least);
        return choices(observed - 1e-9) <= RISE_ALPHA * choices(f64::NEG_INFINITY);
    }
    // The scores have a mean of one.
    let (count, chosen) = (all.len() as f64, before.len() as f64);
    let squares: f64 = scores.iter().map(|score| (score - 1.0).powi(2)).sum();
    let variance = chosen * (count - chosen) / (count * (count - 1.0)) * squares;
    observed - chosen > RISE_DEVIATIONS * variance.sqrt() + 1e-9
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
    b.count as f64 / of_b - a.count as f64 / of_a > RISE_DEVIATIONS * deviation
}

/// The median. `None` if there are no values.
pub fn median(values: &[f64]) -> Option<f64> {
    let mut sorted = values.to_owned();
    sorted.sort_by(f64::total_cmp);
    median_of_sorted(&sorted)
}

fn median_of_sorted(sorted: &[f64]) -> Option<f64> {
    let middle = sorted.len() / 2;
    let upper = *sorted.get(middle)?;
    if sorted.len() % 2 == 1 { Some(upper) } else { Some(f64::midpoint(*sorted.get(middle - 1)?, upper)) }
}

/// How many of the smallest and of the largest differences the interval excludes. `None` if even the full
/// interval is wrong too often.
fn margin(a: usize, b: usize, alpha: f64) -> Option<usize> {
    let ways = ways(a, b);
    let all: f64 = ways.iter().sum();
    let mut tail = 0.0;
    let fit = ways.iter().take_while(|ways| {
        tail += **ways / all;
        tail <= alpha / 2.0
    });
    fit.count().checked_sub(1)
}

/// For each number of negative differences, how many orders of `a` and `b` values have it. These are the
/// coefficients of the Gaussian binomial, the product of `(1 - x^(b+i)) / (1 - x^i)` for `i` from 1 to `a`.
fn ways(a: usize, b: usize) -> Vec<f64> {
    let mut ways = vec![0.0; a * b + 1];
    ways[0] = 1.0;
    for i in 1..=a {
        for at in (b + i..ways.len()).rev() {
            ways[at] -= ways[at - b - i];
        }
        for at in i..ways.len() {
            ways[at] += ways[at - i];
        }
    }
    ways
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_orders_are_counted_right() {
        assert_eq!(ways(2, 2), [1.0, 1.0, 2.0, 1.0, 1.0]);
        assert_eq!(ways(5, 5).iter().sum::<f64>(), 252.0, "10 choose 5");
    }

    #[test]
    fn intervals_are_those_of_the_tables() {
        // From tables of the Mann-Whitney U test: the critical value for 5 and 5 is 2, for 10 and 10 it is
        // 23.
        assert_eq!(margin(5, 5, 0.05), Some(2));
        assert_eq!(margin(10, 10, 0.05), Some(23));
        assert_eq!(margin(4, 4, 0.05), Some(0));
        assert_eq!(margin(3, 3, 0.05), None, "three runs against three prove nothing at 95 %");
        assert_eq!(margin(5, 5, ALPHA), Some(0), "five of each side are enough for a claim");
    }

    #[test]
    fn a_shift_is_found_within_its_interval() {
        let a = [1.0, 2.0, 3.0, 4.0, 5.0];
        let b = a.map(|value| value + 10.0);
        let shift = shift(&a, &b).unwrap();
        assert_eq!(shift.estimate, 10.0);
        let (low, high) = shift.interval.unwrap();
        assert!(low < 10.0 && 10.0 < high && low >= 6.0 && high <= 14.0, "{low} to {high}");
    }

    #[test]
    fn the_same_sample_twice_is_noise() {
        let a = [1.0, 2.0, 3.0, 4.0, 5.0];
        let shift = shift(&a, &a).unwrap();
        let (low, high) = shift.interval.unwrap();
        assert!(low < 0.0 && high > 0.0);
    }

    #[test]
    fn of_all_orders_of_five_and_five_runs_ten_are_a_rise() {
        let orders = (0..1_u32 << 10).filter(|order| order.count_ones() == 5);
        let rises = orders.filter(|order| {
            let side =
                |bit| (0..10).filter(|rank| order >> rank & 1 == bit).map(f64::from).collect::<Vec<_>>();
            rise(&side(0), &side(1)) == Rise::Clear
        });
        assert_eq!(rises.count(), 10, "of 252");
    }

    #[test]
    fn equal_values_are_no_rise() {
        for runs in [2, 3, 5, 30] {
            assert_eq!(rise(&vec![1.0; runs], &vec![1.0; runs]), Rise::Noise);
        }
    }

    #[test]
    fn the_middle_of_an_even_number_lies_between() {
        assert_eq!(median(&[4.0, 1.0, 3.0, 2.0]), Some(2.5));
        assert_eq!(median(&[]), None);
    }
}
