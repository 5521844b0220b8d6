//! A change has one figure: in the table, in the line of a rule, and in JSON.

use loadgen_record::text::Layout;
use loadgen_record::{Count, Objection, Run};
use proptest::prelude::*;

use super::answers::sides;
use super::busy_machine::disturbed;
use super::{run, runs};
use crate::comparison::{Group, Metric, Missed, Threshold, brief, figures, json};

/// The status and the line of a rule.
fn ruling(rule: &str, groups: &[Group<'_>]) -> (u8, String) {
    match rule.parse::<Threshold>().unwrap().check(&groups[0], &groups[1]) {
        Ok(passed) => (0, passed.to_string()),
        Err(missed @ Missed::Failed(_)) => (2, missed.to_string()),
        Err(missed @ Missed::Unknown(_)) => (4, missed.to_string()),
    }
}

/// The cells of the second side and of the difference.
fn cells(groups: &[Group<'_>], label: &str) -> [String; 2] {
    let row = figures(groups, true).rows.into_iter().find(|row| row[0] == label).unwrap();
    [row[2].clone(), row[3].clone()]
}

/// The change with which a text begins, in percent. `None` for a factor.
fn percent_at(text: &str) -> Option<f64> {
    text.split_once(" %")?.0.parse().ok()
}

#[test]
fn the_table_has_the_estimate_of_the_rule_and_says_what_it_is() {
    // The pairs have the ratios 1.1, 1.3, 4, 0.55, 0.65, 2, 0.37, 0.43 and 1.33. The medians have 0.65.
    let (before, after) = (runs(&[1e3, 2e3, 3e3]), runs(&[1.1e3, 1.3e3, 4e3]));
    let groups = sides(&before, &after);
    let text = brief(&groups, &[], Layout::File);
    assert!(text.contains(" +10.0 %, noise |") && text.contains("median over pairs of runs"), "{text}");
    let line = "passed: p99 > +20%: after changed by +10.0 % in the median over pairs of runs";
    assert_eq!(ruling("p99 > +20%", &groups), (0, line.to_owned()));
    assert!(!brief(&sides(&before, &before), &[], Layout::File).contains("pairs of"));
}

#[test]
fn each_kind_of_rule_that_passes_tells_its_figure() {
    let (before, mut after) = (runs(&[1e3]), runs(&[1.05e3]));
    after[0].granted = 59_661;
    for (rule, line) in [
        ("p99 > +10%", "p99 > +10%: after changed by +5.0 %, from 1.000 ms to 1.050 ms"),
        ("p99 > 2ms", "p99 > 2.000 ms: after has 1.050 ms"),
        ("granted < 99%", "granted < 99.00 %: after has 99.44 %"),
        ("granted < -1%", "granted < -1%: after changed by -0.5 %, from 99.94 % to 99.44 % (-0.50 points)"),
        ("exclusion_violations > 0", "exclusion_violations > 0: after has 0"),
    ] {
        assert_eq!(ruling(rule, &sides(&before, &after)), (0, format!("passed: {line}")));
    }
}

#[test]
fn a_fall_to_nothing_in_one_run_is_no_noise_for_the_table_either() {
    let with = |retries: [f64; 5]| {
        retries.map(|retries| {
            let mut run = run();
            run.contention.retries_per_grant = Some(retries);
            run
        })
    };
    let (before, after) = (with([1.0, 1.1, 1.2, 1.3, 1.4]), with([0.0, 0.2, 0.3, 0.4, 0.5]));
    let groups = sides(&before, &after);
    assert_eq!(cells(&groups, "retries per grant")[1], "-75.0 %, shown");
    assert_eq!(ruling("retries < -10%", &groups).0, 2);
}

/// Up to seven runs in every other minute, of which some are disturbed or have failed.
fn side(first_minute: usize) -> impl Strategy<Value = Vec<Run>> {
    let troubles = prop_oneof![Just(0_u8..1), Just(1..2), Just(0..3), Just(0..12)];
    let runs = (1.0..2.0, troubles)
        .prop_flat_map(|(level, troubles)| prop::collection::vec((level..level * 1.5, troubles), 1..8));
    runs.prop_map(move |runs| {
        let like = disturbed(0.0, 0.1, &[]);
        let one = |(turn, (p99, trouble)): (usize, (f64, u8))| {
            let mut run = like.clone();
            run.latency_us.acquire.p99 = Some(p99 * 1e4);
            run.started = format!("2026-11-22T12:{:02}:00Z", first_minute + 2 * turn);
            let mut object = |objection| {
                (run.invalid_because, run.invalid_codes) = (vec![String::new()], Some(vec![objection]));
            };
            match trouble {
                1 => object(Objection::BusyMachine),
                2 => object(Objection::SentLate),
                3 => run.granted /= 2,
                4 => run.complete = false,
                5 => run.safety.exclusion_violations = Count::new(1, 2),
                _ => {}
            }
            run.judged()
        };
        runs.into_iter().enumerate().map(one).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn the_status_of_a_rule_about_a_change_agrees_with_its_line_the_table_and_json(
        before in side(0),
        after in side(1),
        size in 1_u8..40,
    ) {
        let groups = sides(&before, &after);
        let [_, cell] = cells(&groups, "acquire p99");
        let exported = json(&groups, &[Metric::P99], &[], &[])["figures"][1]["change"].as_f64();
        if let Some((in_table, exported)) = percent_at(&cell).zip(exported) {
            prop_assert!((in_table - (exported * 100.0).max(-99.9)).abs() < 0.051, "{cell} against {exported}");
        }
        for (rule, sign) in [(format!("p99 > +{size}%"), 1.0), (format!("p99 < -{size}%"), -1.0)] {
            let (status, line) = ruling(&rule, &groups);
            let opening = ["passed", "", "MISSED", "", "undecided"][usize::from(status)];
            prop_assert!(line.starts_with(opening) && line.contains(&rule), "{status}: {line}");
            let in_line = line.split_once("changed by ").map(|(_, rest)| rest);
            prop_assert!(in_line.is_some() || status != 0, "{line}");
            let Some((change, word)) = cell.split_once(", ") else { continue };
            prop_assert!(in_line.is_none_or(|rest| rest.starts_with(change)), "{cell} against {line}");
            let excess = percent_at(change).unwrap_or(f64::INFINITY) * sign - f64::from(size);
            // A figure that is rounded to the bound may lie on either side of it.
            let expected: &[u8] = match word {
                _ if excess == 0.0 => &[0, 2, 4],
                "noise" => &[0],
                "undecided" if excess > 0.0 => &[4],
                _ if excess > 0.0 => &[2],
                _ if in_line.is_some() => &[0],
                _ => &[4],
            };
            prop_assert!(expected.contains(&status), "{cell} against {line}");
            prop_assert!(!line.starts_with("passed as noise") || word == "noise", "{cell} against {line}");
        }
    }

    #[test]
    fn the_status_of_a_fixed_bound_agrees_with_its_line_and_the_table(after in side(1), bound_ms in 10_u8..30) {
        let groups = sides(&after, &after);
        let (status, line) = ruling(&format!("p99 > {bound_ms}ms"), &groups);
        let figure = line.split_once(" has ").and_then(|(_, rest)| rest.split_once(" ms"));
        let Some((ms, rest)) = figure.filter(|(ms, _)| ms.parse::<f64>().is_ok()) else {
            prop_assert_ne!(status, 0, "{}", line);
            return Ok(());
        };
        let excess = ms.parse::<f64>().unwrap() - f64::from(bound_ms);
        prop_assert!(excess == 0.0 || (excess < 0.0) == (status == 0), "{status}: {line}");
        let [cell, _] = cells(&groups, "acquire p99");
        prop_assert!(cell.starts_with(ms) || rest.starts_with(" in the runs that can decide"), "{cell}: {line}");
    }
}
