//! What runs decide that took turns on a busy machine.

use loadgen_record::{Objection, Run};

use super::busy_machine::disturbed;
use super::safety;
use crate::comparison::{Group, Metric, Missed, Threshold, certainty, doubt};

const FAST_MS: [f64; 5] = [55.0, 71.0, 60.0, 58.0, 66.0];
const SLOW_MS: [f64; 5] = [88.0, 137.0, 95.0, 110.0, 101.0];

/// Runs in every other minute from the first, beside programs with this share of the processors.
fn side(p99s_ms: [f64; 5], lag_ms: f64, first_minute: usize, others_share: f64) -> Vec<Run> {
    let run = |(turn, p99_ms)| {
        let mut run = disturbed(p99_ms, lag_ms, &[Objection::BusyMachine, Objection::SentLate]);
        run.started = format!("2026-11-22T12:{:02}:00Z", first_minute + 2 * turn);
        run.usage.others_share = Some(others_share);
        run
    };
    p99s_ms.into_iter().enumerate().map(run).collect()
}

/// The status of a rule about these runs, after checking that the comparison has this word.
#[track_caller]
fn status(after: &[Run], word: &str) -> u8 {
    let before = side(FAST_MS, 5.0, 0, 0.5);
    let groups = Group::sides(&before, after, None).unwrap();
    assert_eq!(certainty(&Metric::P99, &groups[0], &groups[1]).name(), word);
    match "p99 > +10%".parse::<Threshold>().unwrap().check(&groups[0], &groups[1]) {
        Ok(_) => 0,
        Err(Missed::Failed(_)) => 2,
        Err(Missed::Unknown(_)) => 4,
    }
}

#[test]
fn a_slower_side_fails_and_an_equal_or_faster_one_passes() {
    assert_eq!(status(&side(SLOW_MS, 5.0, 1, 0.52), "likely"), 2);
    assert_eq!(status(&side(FAST_MS, 5.0, 1, 0.52), "noise"), 0);
    assert_eq!(status(&side(FAST_MS.map(|ms| ms / 2.0), 5.0, 1, 0.52), "likely"), 0);
}

#[test]
fn a_side_that_leaves_other_programs_less_time_is_compared_all_the_same() {
    assert_eq!(status(&side(SLOW_MS, 5.0, 1, 0.3), "likely"), 2);
    assert_eq!(status(&side(FAST_MS, 5.0, 1, 0.8), "noise"), 0);
}

#[test]
fn turns_decide_other_measured_figures_too() {
    let (before, mut after) = (side(FAST_MS, 5.0, 0, 0.5), side(FAST_MS, 5.0, 1, 0.5));
    after.iter_mut().for_each(|run| run.usage.client_cpu_s *= 2.0);
    let groups = Group::sides(&before, &after, None).unwrap();
    let found = "client_cpu > +10%".parse::<Threshold>().unwrap().check(&groups[0], &groups[1]);
    assert!(matches!(found, Err(Missed::Failed(_))), "{found:?}");
}

#[test]
fn nothing_is_decided_if_anything_else_may_be_the_cause() {
    assert_eq!(status(&side(SLOW_MS, 5.0, 10, 0.5), "undecided"), 4, "one side after the other");
    assert_eq!(status(&side(SLOW_MS, 50.0, 1, 0.5), "undecided"), 4, "the send lag");
    assert_eq!(status(&side(SLOW_MS, 5.0, 1, 0.5)[..4], "undecided"), 4, "too few runs");
}

#[test]
fn turns_decide_nothing_if_one_run_was_not_served() {
    let mut after = side(SLOW_MS, 5.0, 1, 0.5);
    after[2].granted /= 3;
    assert_eq!(status(&after, "undecided"), 4);
}

#[test]
fn turns_open_no_gate_to_a_lock_that_is_not_safe() {
    let mut after = side(FAST_MS, 5.0, 1, 0.5);
    after[2].safety = safety(None);
    assert_eq!(status(&after, "undecided"), 4);
}

#[test]
fn a_difference_in_doubt_passes_only_a_rule_that_does_not_need_it() {
    let judged = |before_ms: [f64; 5], after_ms: [f64; 5], rule: &str| {
        let (before, after) = (side(before_ms, 50.0, 0, 0.5), side(after_ms, 50.0, 1, 0.5));
        let groups = Group::sides(&before, &after, None).unwrap();
        let open = doubt(&groups, true).unwrap();
        assert!(open.contains("cannot tell whether p99 differs") && !open.contains("undecided"), "{open}");
        rule.parse::<Threshold>().unwrap().check(&groups[0], &groups[1])
    };
    let passed = judged(FAST_MS, SLOW_MS, "p99 > +100%").unwrap().to_string();
    assert!(passed.ends_with("the rule holds whether or not that change is real"), "{passed}");
    assert!(matches!(judged(SLOW_MS, FAST_MS, "p99 > -20%"), Err(Missed::Unknown(_))), "it may be no faster");
}
