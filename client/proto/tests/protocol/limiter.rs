//! Tests the rate limit for renewals: a token bucket that deadlines override.

use std::collections::VecDeque;

use leasehold_proto::Moment;
use leasehold_proto::limiter::{Delays, Demand, Limiter, Turn};
use proptest::prelude::*;

const MS: u64 = 1_000_000;
/// The least that the bucket holds.
const BURST: usize = 32;

fn at(ms: u64) -> Moment {
    Moment::from_nanos(ms * MS)
}

/// A renewal that may wait until this moment, and whose lease ends a second later.
fn turn(latest_ms: u64) -> Turn {
    Turn { latest: at(latest_ms), deadline: at(latest_ms + 1_000) }
}

fn ready(limiter: &mut Limiter<usize>, now: Moment) -> Vec<usize> {
    std::iter::from_fn(|| limiter.poll_ready(now, |_| true)).collect()
}

/// Leases that renew at this interval, and have no deadline for an hour.
fn patient(period_ms: u64) -> Option<Demand> {
    Some(Demand { period_ns: period_ms * MS, latest: at(3_600_000) })
}

fn with_leases(leases: usize, period_ms: u64) -> Limiter<usize> {
    let mut limiter = Limiter::new(at(0));
    (0..leases).for_each(|_| limiter.handle_demand(at(0), None, patient(period_ms)));
    limiter
}

/// A limiter with this many leases, and an empty bucket.
fn drained(leases: usize, period_ms: u64) -> Limiter<usize> {
    let mut limiter = with_leases(leases, period_ms);
    (0..BURST).for_each(|lease| limiter.handle_due(lease, turn(0)));
    assert_eq!(ready(&mut limiter, at(0)).len(), BURST);
    limiter
}

/// Plays leases that renew at this interval. Each is due, and may wait until the second of its two moments. Returns
/// when each renewal starts.
fn play(period_ms: u64, leases: &[(Moment, Moment)]) -> Vec<Moment> {
    let mut limiter = Limiter::new(at(0));
    let demand = |lease: usize| Some(Demand { period_ns: period_ms * MS, latest: leases[lease].1 });
    (0..leases.len()).for_each(|lease| limiter.handle_demand(at(0), None, demand(lease)));
    let mut arrivals: VecDeque<usize> = (0..leases.len()).collect();
    arrivals.make_contiguous().sort_by_key(|&lease| leases[lease].0);
    let mut starts = vec![None; leases.len()];
    while let Some(now) =
        [arrivals.front().map(|&next| leases[next].0), limiter.poll_timeout()].into_iter().flatten().min()
    {
        for lease in arrivals.drain(..arrivals.partition_point(|&next| leases[next].0 <= now)) {
            limiter.handle_due(
                lease,
                Turn { latest: leases[lease].1, deadline: leases[lease].1.plus_ms(1_000) },
            );
        }
        while let Some(lease) = limiter.poll_ready(now, |_| true) {
            limiter.handle_demand(now, demand(lease), patient(period_ms));
            starts[lease] = Some(now);
        }
        assert!(limiter.poll_timeout().is_none_or(|next| next > now), "it would spin");
    }
    starts.into_iter().map(Option::unwrap).collect()
}

/// The most of these moments within 100 ms.
fn peak(moments: impl IntoIterator<Item = Moment>) -> usize {
    let mut moments: Vec<Moment> = moments.into_iter().collect();
    moments.sort_unstable();
    let within =
        |(first, from): (usize, &Moment)| moments.partition_point(|at| *at < from.plus_ms(100)) - first;
    moments.iter().enumerate().map(within).max().unwrap_or(0)
}

/// Leases that become due one after the other within this time.
fn wave(count: u64, from_ms: u64, length_ms: u64, latest_ms: u64) -> Vec<(Moment, Moment)> {
    (0..count).map(|lease| (at(from_ms).plus_ns(lease * length_ms * MS / count), at(latest_ms))).collect()
}

#[test]
fn a_client_with_few_leases_never_waits() {
    assert_eq!(play(15_000, &wave(20, 100, 0, 10_000)), [at(100); 20]);
}

#[test]
fn renewals_that_wait_go_in_the_order_of_their_latest_moments() {
    let starts = play(
        5_000,
        &[wave(BURST as u64, 0, 0, 100), [9_000, 7_000, 8_000].map(|ms| (at(0), at(ms))).into()].concat(),
    );
    let [first, second, third] = starts[BURST..] else { panic!() };
    assert!(at(0) < second && second < third && third < first, "{starts:?}");
}

/// A long lease is overdue long before its end.
#[test]
fn overdue_renewals_need_no_token_and_go_earliest_deadline_first() {
    let mut limiter = drained(10, 5_000);
    limiter.handle_due(1, Turn { latest: at(10), deadline: at(12_000) });
    limiter.handle_due(2, Turn { latest: at(20), deadline: at(400) });
    limiter.handle_due(3, Turn { latest: at(21), deadline: at(100) });
    assert_eq!(ready(&mut limiter, at(20)), [2, 1]);
    assert_eq!(limiter.poll_timeout(), Some(at(21)));
}

#[test]
fn overdue_renewals_leave_no_debt() {
    let mut limiter = with_leases(100, 1_500);
    (0..1_000).for_each(|lease| limiter.handle_due(lease, turn(0)));
    limiter.handle_due(1_000, turn(60_000));
    assert_eq!(ready(&mut limiter, at(0)).len(), 1_000);
    assert_eq!(limiter.poll_timeout().unwrap().round_down(MS), at(10), "a hundred a second");
}

#[test]
fn a_renewal_that_no_link_can_send_takes_no_token_and_sets_no_timer() {
    let mut limiter = with_leases(10, 5_000);
    limiter.handle_due(0, turn(0));
    (1..BURST).for_each(|lease| limiter.handle_due(lease, turn(9_000)));
    assert_eq!(limiter.poll_ready(at(0), |_| false), None);
    assert_eq!(limiter.poll_ready(at(0), |deadline| deadline == at(1_000)), Some(0));
    assert_eq!(limiter.poll_ready(at(0), |deadline| deadline == at(1_000)), None);
    assert_eq!(limiter.poll_timeout(), None);
    assert_eq!(ready(&mut limiter, at(1)).len(), BURST - 1);
    assert_eq!(limiter.delays(), Delays::default());
}

#[test]
fn an_outage_does_not_count_as_a_wait_for_the_bucket() {
    let mut limiter = drained(100, 1_500);
    limiter.handle_due(0, turn(60_000));
    assert_eq!(ready(&mut limiter, at(0)), []);
    assert_eq!(limiter.poll_ready(at(4), |_| false), None);
    assert_eq!(ready(&mut limiter, at(3_000)), [0]);
    assert_eq!(limiter.delays(), Delays { renewals: 1, total_ns: 4 * MS });
}

#[test]
fn a_renewal_that_is_not_wanted_any_more_costs_nothing() {
    let mut limiter = drained(10, 500);
    for (lease, latest_ms) in [(1, 0), (2, 800)] {
        limiter.handle_due(lease, turn(latest_ms));
        assert_eq!(limiter.poll_ready(at(1), |_| false), None);
        limiter.handle_cancel(lease, turn(latest_ms));
    }
    assert_eq!(
        (limiter.waiting(), ready(&mut limiter, at(10_000)), limiter.poll_timeout()),
        (0, vec![], None)
    );
}

#[test]
fn the_rate_follows_the_leases_as_they_come_and_go() {
    // Half of them have left. The others renew once a second. The bucket allows 1.5 times that rate.
    for leases in [200, 1_400] {
        let mut limiter = drained(leases, 1_000);
        (0..leases / 2).for_each(|_| limiter.handle_demand(at(0), patient(1_000), None));
        (0..10_000).for_each(|lease| limiter.handle_due(lease, turn(99_000)));
        let mut admitted = ready(&mut limiter, at(0)).len();
        while let Some(next) = limiter.poll_timeout().filter(|&next| next <= at(1_000)) {
            admitted += ready(&mut limiter, next).len();
        }
        let expected = leases / 2 * 3 / 2;
        assert!(admitted.abs_diff(expected) <= 1, "{leases}: {admitted}, not {expected}");
    }
}

#[test]
fn a_burst_leaves_at_the_usual_rate_if_there_is_time() {
    let starts = play(5_000, &wave(400, 1_000, 0, 6_000));
    assert!(peak(starts.clone()) <= BURST + 12, "{starts:?}");
    assert!((4_000..4_100).contains(&(starts.into_iter().max().unwrap().as_nanos() / MS)), "120 a second");
}

#[test]
fn a_burst_with_little_time_leaves_evenly_until_its_latest_moment() {
    let starts = play(5_000, &wave(400, 5_000, 0, 6_000));
    assert!(peak(starts.clone()) <= BURST + 40, "{starts:?}");
    assert!(peak(starts.into_iter().filter(|&start| start > at(5_100))) <= 40);
}

/// A bucket that planned only for the renewals that wait would send three times as many at the end.
#[test]
fn renewals_that_arrive_evenly_until_their_latest_moment_leave_as_evenly() {
    assert!(peak(play(5_000, &wave(400, 5_000, 1_000, 6_000))) <= 41);
}

#[test]
fn a_hundred_thousand_leases_that_are_due_together_leave_evenly() {
    let starts = play(15_000, &wave(100_000, 12_000, 0, 17_700));
    assert!(starts.iter().all(|&start| start <= at(17_700)));
    // A full bucket, and 100 ms of the 5.7 s.
    assert!(peak(starts) <= 1_000 + 100_000 / 57 + 10);
}

proptest! {
    #[test]
    fn no_renewal_waits_beyond_its_latest_moment(
        period_ms in 25u64..15_000,
        waves in prop::collection::vec((1u64..300, 0u64..3_000, 0u64..1_000, 0u64..4_000), 1..5),
    ) {
        let leases: Vec<_> = waves.into_iter().flat_map(|(count, from, length, latest)| wave(count, from, length, latest)).collect();
        for (start, (due, latest)) in play(period_ms, &leases).into_iter().zip(leases) {
            prop_assert!(due <= start && start <= latest.max(due));
        }
    }

    /// Leases that began together have one latest moment, however their renewals become due before it.
    #[test]
    fn the_peak_is_no_higher_than_without_a_bucket(
        period_ms in 1_500u64..15_000,
        waves in prop::collection::vec((1u64..300, 0u64..2_000, 0u64..1_000), 1..5),
    ) {
        let leases: Vec<_> = waves.into_iter().flat_map(|(count, from, length)| wave(count, from, length, 3_000)).collect();
        let (with, without) = (peak(play(period_ms, &leases)), peak(leases.iter().map(|lease| lease.0)));
        prop_assert!(with <= without + 1, "{with} against {without}");
    }

    /// While no deadline is near, no more renewals begin in any period than the bucket holds plus what flows in.
    #[test]
    fn no_burst_exceeds_the_bucket(
        leases in 1usize..2_000,
        period_ms in 25u64..15_000,
        steps in prop::collection::vec((0u64..5_000, 0usize..200), 1..60),
    ) {
        let mut limiter = with_leases(leases, period_ms);
        let rate = leases as f64 * 1_000.0 / period_ms as f64 * 1.5;
        let bucket = (rate / 10.0).max(BURST as f64);
        let (mut now_us, mut admitted) = (0, 0);
        for (step, (step_us, due)) in steps.into_iter().enumerate() {
            now_us += step_us;
            (0..due).for_each(|lease| limiter.handle_due(step * 200 + lease, turn(3_600_000)));
            admitted += ready(&mut limiter, Moment::from_nanos(now_us * 1_000)).len();
            let allowed = bucket + rate * now_us as f64 / 1e6;
            prop_assert!(admitted as f64 <= allowed + 1.0, "{admitted} of {allowed}");
        }
    }

    /// A renewal that asks again at the announced time must be admitted then.
    #[test]
    fn the_promised_time_is_kept(leases in 1usize..500, period_ms in 1_000u64..15_000, latest_ms in 1u64..2_000) {
        let mut limiter = drained(leases, period_ms);
        limiter.handle_due(7, turn(latest_ms));
        prop_assert_eq!(ready(&mut limiter, at(0)), []);
        let promised = limiter.poll_timeout().unwrap();
        prop_assert_eq!(ready(&mut limiter, promised), [7]);
    }
}

#[test]
fn a_renewal_waits_for_no_company() {
    let mut limiter = with_leases(30_000, 15_000);
    assert_eq!(limiter.interval_ns() / 1_000, 500);
    limiter.handle_due(1, turn(15_000));
    assert_eq!(ready(&mut limiter, at(1_000)), [1]);
}
