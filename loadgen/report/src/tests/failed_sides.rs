//! What a rule says about sides with runs that were unserved, incomplete or unsafe.

use loadgen_engine::scenario::generator;
use loadgen_record::{Count, Latency, Objection, Run};
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::{run, runs};
use crate::comparison::{Certainty, Group, Metric, Missed, Threshold, certainty};

/// Ways in which a run goes wrong. A refusal of 2 % leaves its p50 as it is.
const FAILURES: [fn(&mut Run); 5] = [
    |run| run.granted = run.attempted * 35 / 100,
    |run| run.granted = run.attempted * 98 / 100,
    |run| run.safety.exclusion_violations = Count::new(1, 2),
    |run| run.complete = false,
    |run| object(run, Objection::NotSent),
];

fn object(run: &mut Run, objection: Objection) {
    run.valid = false;
    run.invalid_because.push("a sentence".to_owned());
    run.invalid_codes.get_or_insert_default().push(objection);
}

fn status(rule: &str, [before, after]: &[Vec<Run>; 2]) -> u8 {
    let groups = Group::sides(before, after, None).unwrap();
    match rule.parse::<Threshold>().unwrap().check(&groups[0], &groups[1]) {
        Ok(_) => 0,
        Err(Missed::Failed(_)) => 2,
        Err(Missed::Unknown(_)) => 4,
    }
}

/// Two served sides of up to five runs that took turns, on a quiet machine or a busy one.
fn served_sides(like: &Run, random: &mut impl RngExt) -> [Vec<Run>; 2] {
    let (count, is_busy) = (*[1, 2, 3, 4, 5, 5, 5].choose(random).unwrap(), random.random_bool(0.5));
    let factors = [1.0, *[0.3, 1.0, 1.0, 1.3, 2.1].choose(random).unwrap()];
    [0, 1].map(|side| {
        let one = |turn: usize| {
            let mut run = like.clone();
            let us = 1e5 * factors[side] * random.random_range(1.0..3.0);
            (run.latency_us.acquire.p50, run.latency_us.acquire.p99) = (Some(us / 4.0), Some(us));
            run.latency_us.send_lag = Some(Latency { p99: Some(10.0), ..Latency::default() });
            run.started = format!("2026-11-22T12:{:02}:00Z", 2 * turn + side);
            if is_busy {
                run.usage.others_share = Some(0.8);
                object(&mut run, Objection::BusyMachine);
            }
            run
        };
        (0..count).map(one).collect()
    })
}

#[test]
fn no_change_of_time_passes_as_noise_beside_a_failed_run() {
    let (like, mut passed_when_served) = (run(), 0);
    for seed in 0..300 {
        let mut random = generator(seed, 0);
        let mut sides = served_sides(&like, &mut random);
        passed_when_served += u32::from(status("p99 > +10%", &sides) == 0);
        let (side, turn) = (random.random_range(0..2), random.random_range(0..sides[0].len()));
        FAILURES.choose(&mut random).unwrap()(&mut sides[side][turn]);
        let groups = Group::sides(&sides[0], &sides[1], None).unwrap();
        for metric in [Metric::P50, Metric::P99] {
            let (rule, word) =
                (format!("{} > +10%", metric.name), certainty(&metric, &groups[0], &groups[1]));
            assert_ne!(word, Certainty::Noise, "seed {seed}");
            // A sound side may still beat a baseline that failed.
            let may_pass = side == 0 && word != Certainty::Undecided;
            assert!(may_pass || status(&rule, &sides) != 0, "seed {seed}: {rule}");
        }
    }
    assert!(passed_when_served > 150, "only {passed_when_served} cases had a pass to lose");
}

#[test]
fn rules_about_counts_ask_only_for_their_count() {
    let like = run();
    for seed in 0..100 {
        let mut random = generator(seed, 1);
        let mut sides = served_sides(&like, &mut random);
        FAILURES.choose(&mut random).unwrap()(&mut sides[1][0]);
        let share = |side: &[Run]| side.iter().map(|run| run.granted_count().rate.unwrap()).sum::<f64>();
        let has_violation = sides[1][0].safety.exclusion_violations.count > 0;
        for (rule, is_true) in [
            ("granted < 99%", share(&sides[1]) < 0.99 * sides[1].len() as f64),
            ("granted < -5%", share(&sides[1]) < 0.95 * share(&sides[0])),
            ("exclusion_violations > 0", has_violation),
            ("stale_writes > +10%", false),
        ] {
            assert_eq!(status(rule, &sides), if is_true { 2 } else { 0 }, "seed {seed}: {rule}");
        }
    }
}

#[test]
fn equal_served_sides_pass_with_any_number_of_runs_and_far_slower_ones_fail() {
    let mut random = generator(1, 2);
    for count in 1..=12 {
        let times_us: Vec<f64> = (0..count).map(|_| random.random_range(1e3..3e3)).collect();
        let slower_us: Vec<f64> = times_us.iter().map(|us| us * 4.0).collect();
        let statuses =
            [&times_us, &slower_us].map(|after| status("p99 > +10%", &[runs(&times_us), runs(after)]));
        assert_eq!(statuses, [0, 2], "{count} runs");
    }
}

#[test]
fn five_whole_runs_replace_an_interrupted_one_but_no_unserved_one() {
    let with_sixth = |fail: fn(&mut Run)| {
        let mut after = runs(&[1e3; 6]);
        object(&mut after[5], Objection::SentLate);
        fail(&mut after[5]);
        status("p99 > +10%", &[runs(&[1e3; 5]), after])
    };
    assert_eq!(FAILURES.map(with_sixth), [4, 4, 4, 0, 0]);
}

#[test]
fn an_undecided_rule_names_the_failed_runs() {
    let (before, mut after) =
        (runs(&[213e3, 286e3, 129e3, 113e3, 76e3]), runs(&[274e3, 689e3, 1.0, 150e3, 120e3]));
    FAILURES[0](&mut after[2]);
    let groups = Group::sides(&before, &after, None).unwrap();
    let rule: Threshold = "p99 > +10%".parse().unwrap();
    let missed = rule.check(&groups[0], &groups[1]).unwrap_err().to_string();
    assert_eq!(missed, "undecided: p99 > +10%: B (leasehold) was not served in 1 of 5 runs");
}
