//! The first line of a comparison, and its one sentence of doubt.

use loadgen_record::{Count, Objection, Run, Usage};

use super::busy_machine::disturbed;
use super::{runs, safety};
use crate::comparison::{Group, Threshold, answers, doubt, figures, opening};

pub(super) const BEFORE_US: [f64; 5] = [900.0, 950.0, 1_000.0, 1_100.0, 1_200.0];

pub(super) fn sides<'a>(before: &'a [Run], after: &'a [Run]) -> Vec<Group<'a>> {
    Group::sides(before, after, Some(&["before", "after"].map(str::to_owned))).unwrap()
}

fn answer(before: &[Run], after: &[Run]) -> String {
    answers(&sides(before, after)).concat()
}

fn open(before: &[Run], after: &[Run]) -> String {
    let groups = sides(before, after);
    doubt(&groups, figures(&groups, false).has_mark()).unwrap_or_default()
}

fn busy(run: Run) -> Run {
    Run { usage: Usage { others_share: Some(0.6), ..run.usage.clone() }, ..run }
}

#[test]
fn a_comparison_opens_with_the_load_and_then_has_safety_grants_and_times() {
    let (mut before, after) = (runs(&[1e3]), runs(&[2e3]));
    (before[0].granted, before[0].safety.exclusion_violations) = (42_000, Count::new(25, 42_000));
    assert_eq!(
        opening(&sides(&before, &after)),
        [
            "load: 2000.0/s for 30 s on 200 names (zipf:1.0), held for 2 ms; gc-pause",
            "safety: before was NOT safe (25 double acquisitions); after was safe",
            "granted: 99.94 % with after, 70.00 % with before; before was not served",
            "p99: 2 ms with after, none with before (70.00 % granted)"
        ]
    );
    before[0].grantable = Some(0.75);
    assert!(opening(&sides(&before, &after))[3].starts_with("No lock can serve this load"));
}

#[test]
fn the_line_of_times_has_each_p99_and_the_lowest_first() {
    let (fast, mut slow) = (runs(&[100e3]), runs(&[1_570e3]));
    assert_eq!(answer(&fast, &slow), "p99: 100 ms with before, 1.57 s with after");
    assert_eq!(answer(&slow, &[busy(fast[0].clone())]), "p99: 100 ms* with after, 1.57 s with before");
    slow[0].granted = 21_000;
    assert_eq!(answer(&slow, &fast), "p99: 100 ms with after, none with before (35.00 % granted)");
}

#[test]
fn the_sentence_the_table_and_the_rule_make_one_decision() {
    let from = |least_us| runs(&[least_us, 2_000.0, 2_100.0, 2_200.0, 2_300.0]);
    for (after, word, ruling, told) in [
        (from(1_300.0), "shown", "MISSED", ""),
        (
            from(1_300.0).into_iter().map(busy).collect(),
            "undecided",
            "undecided",
            "repeat the runs by turns, or on a quiet machine.",
        ),
        (from(1_050.0), "likely", "MISSED", ""),
        (from(800.0), "noise", "passed", ""),
        (runs(&[2_000.0]), "untested", "MISSED", "may be noise; make five runs a side, by turns."),
        (
            vec![disturbed(8.0, 3.0, &[Objection::SentLate]); 5],
            "undecided",
            "undecided",
            "cannot tell whether p99 differs; repeat the runs by turns, or on a quiet machine.",
        ),
    ] {
        let before = runs(&BEFORE_US);
        let groups = sides(&before, &after);
        let row = figures(&groups, true).rows.into_iter().find(|row| row[0] == "acquire p99").unwrap();
        let rule = "p99 > +10%".parse::<Threshold>().unwrap().check(&groups[0], &groups[1]);
        let rule = rule.map_or_else(|missed| missed.to_string(), |passed| passed.to_string());
        let open = open(&before, &after);
        assert!(open.ends_with(told) && open.is_empty() == told.is_empty(), "{word}: {open}");
        assert!(row[3].ends_with(word) && rule.starts_with(ruling), "{word}: {row:?}, {rule}");
    }
}

#[test]
fn a_side_that_was_not_served_gets_no_ratio_and_a_lower_rate_unless_faults_explain_it() {
    let (mut before, mut after) = (runs(&[1_000.0]), runs(&[2_000.0]));
    before[0].granted = 45_000;
    assert_eq!(
        open(&before, &after),
        "The difference in p99 rests on a failed run; compare the counts instead."
    );
    before.iter_mut().chain(&mut after).for_each(|run| run.parameters.faults.clear());
    assert_eq!(
        open(&before, &after),
        "The difference in p99 rests on a failed run; repeat all runs with a lower --rate."
    );
    let rows = figures(&sides(&before, &after), true).rows;
    assert!(rows.iter().all(|row| row[3].is_empty() || row[3].ends_with("points")), "{rows:?}");
}

#[test]
fn each_kind_of_failed_run_has_its_own_next_step() {
    let step = |fail: fn(&mut Run)| {
        let mut after = runs(&BEFORE_US);
        fail(&mut after[2]);
        open(&runs(&BEFORE_US), &after)
    };
    assert!(step(|run| run.safety = safety(None)).ends_with("; compare the counts instead."));
    assert!(step(|run| run.complete = false).ends_with("; repeat the runs that did not finish."));
}

#[test]
fn marks_and_an_open_difference_share_one_sentence() {
    assert_eq!(
        open(&runs(&[1_000.0]), &[busy(runs(&[2_000.0]).remove(0))]),
        "Figures with * may be off, because other processes used up to 60.00 % of the processor time, and the \
         runs cannot tell whether p99 differs; make five runs a side, by turns."
    );
}

#[test]
fn among_several_sides_the_sentence_names_those_in_doubt() {
    let of = |lock: &str, p99s_us: &[f64]| -> Vec<Run> {
        runs(p99s_us).into_iter().map(|run| Run { lock: lock.to_owned(), ..run }).collect()
    };
    let all = [of("quorum", &BEFORE_US), of("setnx", &[9e3; 5]), of("redlock", &[9e3])].concat();
    let open = doubt(&Group::by_lock(&all), false).unwrap();
    assert!(open.starts_with("The difference in p99 may be noise for rslock;"), "{open}");
}

#[test]
fn without_a_p99_the_line_has_the_highest_percentile_and_the_sentence_a_remedy() {
    let (mut before, mut after) = (runs(&BEFORE_US), runs(&BEFORE_US));
    after.iter_mut().for_each(|run| run.latency_us.acquire.p99 = None);
    after.iter_mut().for_each(|run| run.latency_us.acquire.p90 = None);
    before.iter_mut().chain(&mut after).for_each(|run| run.latency_us.acquire.p50 = Some(500.0));
    assert_eq!(answer(&before, &after), "p50: 500 us with before, 500 us with after");
    before.iter_mut().chain(&mut after).for_each(|run| run.latency_us.acquire.p90 = Some(900.0));
    assert_eq!(answer(&before, &after), "p90: 900 us with before, 900 us with after");
    assert_eq!(open(&before, &after), "The runs are too short for a p99; give a longer --duration.");
}

#[test]
fn a_run_without_any_acquisition_is_too_short_and_needs_no_lower_rate() {
    let mut empty = runs(&[1_000.0]);
    (empty[0].attempted, empty[0].granted) = (0, 0);
    empty[0].parameters.faults.clear();
    assert_eq!(open(&empty, &empty), "The runs are too short for a p99; give a longer --duration.");
}
