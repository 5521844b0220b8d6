//! The first line of a comparison, and its form in a terminal.

use loadgen_record::text::Layout;
use loadgen_record::{Count, Run, Usage};

use super::{runs, safety, sent_late};
use crate::comparison::{Group, Threshold, answers, compare, figures};

const BEFORE_US: [f64; 5] = [900.0, 950.0, 1_000.0, 1_100.0, 1_200.0];

fn sides<'a>(before: &'a [Run], after: &'a [Run]) -> Vec<Group<'a>> {
    Group::sides(before, after, Some(&["before", "after"].map(str::to_owned))).unwrap()
}

fn answer(before: &[Run], after: &[Run]) -> String {
    answers(&sides(before, after)).concat()
}

#[test]
fn the_first_line_has_the_factor_the_ranges_and_what_differs() {
    let (mut before, mut after) = (runs(&BEFORE_US), runs(&BEFORE_US.map(|us| us * 5.1)));
    for (runs, value) in [(&mut before, "everysec"), (&mut after, "always")] {
        for server in runs.iter_mut().filter_map(|run| run.environment.server.as_mut()) {
            server.settings.insert("appendfsync".to_owned(), value.to_owned());
        }
    }
    let expected =
        "after: p99 is 5.1 times that of before (shown); the ranges do not overlap; appendfsync differs";
    assert_eq!(answer(&before, &after), expected);
    assert_eq!(
        answer(&before, &before),
        "after: p99 is 1.00 times that of before (noise); the ranges overlap"
    );
    assert!(!answer(&before, &after[1..]).contains("ranges"));
    after[0].usage.others_share = Some(0.6);
    let doubt = "a busy machine may be the cause, so add runs of both sides by turns";
    assert_eq!(answer(&before, &after), format!("{expected}; {doubt}").replace("shown", "likely"));
    after[1].safety = safety(None);
    assert!(answer(&before, &after).starts_with("after: NOT safe; p99 is"));
    assert!(answer(&after, &before).starts_with("after: no violation, where before was NOT safe; p99 is"));
}

#[test]
fn the_line_the_table_and_the_rule_make_one_decision() {
    let busy = |run: Run| Run { usage: Usage { others_share: Some(0.6), ..run.usage.clone() }, ..run };
    let from = |least_us| runs(&[least_us, 2_000.0, 2_100.0, 2_200.0, 2_300.0]);
    for (after, word, ruling) in [
        (from(1_300.0), "shown", "MISSED"),
        (from(1_300.0).into_iter().map(busy).collect(), "likely", "MISSED"),
        (from(1_050.0), "likely", "MISSED"),
        (from(800.0), "noise", "passed"),
        (runs(&[2_000.0]), "untested", "MISSED"),
        (vec![sent_late(); 5], "undecided", "undecided"),
    ] {
        let before = runs(&BEFORE_US);
        let groups = sides(&before, &after);
        let row = figures(&groups).rows.into_iter().find(|row| row[0] == "acquire p99").unwrap();
        let rule = "p99 > +10%".parse::<Threshold>().unwrap().check(&groups[0], &groups[1]);
        let rule = rule.map_or_else(|missed| missed.to_string(), |()| "passed".to_owned());
        assert!(answer(&before, &after).contains(&format!("({word})")), "{word}");
        assert!(row[3].ends_with(word) && rule.starts_with(ruling), "{word}: {row:?}, {rule}");
    }
}

#[test]
fn a_side_that_was_not_served_gets_its_share_and_no_ratio() {
    let (mut before, mut after) = (runs(&[1_000.0]), runs(&[2_000.0]));
    before[0].granted = 45_000;
    before.iter_mut().chain(&mut after).for_each(|run| run.parameters.faults.clear());
    let end = "failed, against 25.00 % for before; to compare p99, repeat both with a lower --rate";
    assert!(answer(&before, &after).ends_with(end));
    let rows = figures(&sides(&before, &after)).rows;
    assert!(rows.iter().all(|row| row[3].is_empty() || row[3].ends_with("points")), "{rows:?}");
}

#[test]
fn a_send_lag_explains_only_a_difference_of_its_own_size() {
    let after = |p99_us| {
        let mut run = sent_late();
        run.latency_us.acquire.p99 = Some(p99_us);
        answer(&runs(&[1_000.0]), &[run])
    };
    assert!(after(3_900.0).contains("busy machine") && !after(4_100.0).contains("busy machine"));
}

#[test]
fn any_number_of_groups_fits_a_terminal_with_one_warning_each_and_three_doubts() {
    let mut one = sent_late();
    one.usage.others_share = Some(0.6);
    one.safety.exclusion_violations = Count::new(0, 7_200_000);
    let locks = ["quorum", "leasehold-no-smoothing", "setnx", "redlock", &"x".repeat(90)];
    let all: Vec<Run> =
        locks.iter().flat_map(|lock| vec![Run { lock: (*lock).to_owned(), ..one.clone() }; 5]).collect();
    for groups in [sides(&all[..5], &all[..5]), Group::by_lock(&all)] {
        let text = compare(&groups, Layout::Terminal);
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert_eq!(text.matches("Some times of").count(), groups.len(), "{text}");
        assert!(
            ["invalid", "unaffected", "claim"].iter().all(|word| !text.to_lowercase().contains(word)),
            "{text}"
        );
    }
}

#[test]
fn without_a_p99_the_line_has_a_remedy_and_does_not_judge_the_machine() {
    let (mut before, mut after) = (runs(&BEFORE_US), runs(&BEFORE_US));
    for run in &mut after {
        (run.latency_us.acquire.p99, run.latency_us.acquire_of_sent) = (None, None);
    }
    for run in before.iter_mut().chain(&mut after) {
        run.usage.others_share = Some(0.6);
    }
    let expected =
        "after: too few acquisitions to compare p99 with that of before, so give a longer --duration";
    assert_eq!(answer(&before, &after), expected);
}
