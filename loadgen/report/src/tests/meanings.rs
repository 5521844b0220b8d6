//! Each figure of a run has one meaning, and refusals name their cause.

use loadgen_record::{FailureCause, Latency, Run};

use super::{pause, run, runs, sent_late};
use crate::comparison::{Group, answers, figures};
use crate::page::key_figures;
use crate::summary::{failures, latencies};
use crate::{Style, workload};

#[test]
fn the_terminal_has_the_percentiles_of_all_that_were_sent() {
    let mut run = Run { granted: 40_000, ..run() };
    run.latency_us.acquire.p50 = Some(528e3);
    run.latency_us.acquire_of_sent = Some(Latency { p50: Some(1_760e3), ..Latency::default() });
    let rows = latencies(&run).rows;
    assert_eq!(rows[0], ["acquire", "1760.0", "refused", "refused", "refused", "refused", "60,000"]);
    assert_eq!(rows[1][..2], ["only those granted", "528.0"]);
    let text = Style::default().summary(&run);
    assert!(text.contains("1760.0") && !text.contains("528.0"), "{text}");
}

#[test]
fn an_interrupted_run_is_described_by_what_it_played() {
    let mut run = Run { complete: false, granted_in_time: Some(10_400), achieved_per_s: 2_000.0, ..run() };
    run.parameters.faults = vec![pause("node 3", 4_000, 6_500), pause("node 9", 12_000, 7_000)];
    let text = workload(&run);
    assert!(text.contains("for 5.2 s of the planned 30 s") && text.contains(" 1 x pause-node "), "{text}");
    (run.granted_in_time, run.achieved_per_s, run.attempted) = (Some(0), 0.0, 3_000);
    assert_eq!(run.measured_ms(), 1_500, "without any grant");
    (run.attempted, run.offered_per_s) = (0, 0.0);
    assert_eq!(run.measured_ms(), 0, "in the warm-up");
}

#[test]
fn a_refusal_names_its_cause_and_the_option_that_ran_out() {
    let mut run = run();
    run.parameters.wait_ms = 150;
    for (code, cause) in [
        ("held", "the name was still held when --wait 150ms ran out"),
        ("held_or_unreachable", "the name was held, or servers did not answer, until --wait 150ms ran out"),
        ("no_quorum", "too few servers voted within --wait 150ms"),
        ("validity_exhausted", "the grant came too late for --ttl 5s"),
        ("refused", "overload delayed the request until --wait 150ms ran out"),
    ] {
        run.failed = [(code.to_owned(), 31)].into();
        assert_eq!(failures(&run).rows, [[cause, "31"]]);
    }
    run.program = Some("mine".to_owned());
    assert_eq!(run.refusal_cause("refused"), "the program refused, and gave no error");
    let (reason, cause) = ("refused".to_owned(), "OOM\u{1b}".to_owned());
    run.failures.causes.push(FailureCause { reason, endpoint: 2, cause, count: 31 });
    assert_eq!(run.refusal_cause("refused"), r#"the lock failed with "OOM\u{1b}""#);
}

#[test]
fn a_range_has_only_times_and_a_zero_no_bound() {
    let mut all = runs(&[6_971.0, 9_000.0, 1.0]);
    all[2].granted /= 3;
    let rows = figures(&Group::by_lock(&all), true).rows;
    let cell = |name: &str| rows.iter().find(|row| row[0] == name).unwrap()[1].clone();
    assert_eq!(cell("acquire p99"), "9.000 ms (from 6.971; 1 run refused too many)");
    assert_eq!(cell("double acquisitions"), "0 of 6");
}

#[test]
fn a_low_rate_keeps_its_digits() {
    let mut run = run();
    for (per_s, shown) in [
        (0.25, "0.25"),
        (0.125, "0.125"),
        (1.0 / 30.0, "0.0333"),
        (1.25, "1.25"),
        (3.0, "3.0"),
        (0.0, "0.0"),
        (59.94, "59.9"),
    ] {
        (run.parameters.rate_per_s, run.achieved_per_s) = (per_s, per_s);
        assert!(workload(&run).contains(&format!(" {shown}/s ")), "{}", workload(&run));
        let groups = Group::by_lock([&run]);
        assert!(
            key_figures(&groups[0], &groups).into_string().contains(&format!("<b>{shown}/s<")),
            "{per_s}"
        );
    }
}

#[test]
fn an_interrupted_run_has_the_same_marks_in_its_summary_and_in_a_comparison() {
    for run in [run(), sent_late()].map(|run| Run { complete: false, ..run }) {
        let text = Style::default().summary(&run);
        let fast = text.lines().find(|line| line.starts_with("fast")).unwrap();
        assert!(fast.contains(" ms*") && text.contains("Figures with * may be off"), "{text}");
        assert!(answers(&Group::by_lock([&run]))[0].contains('*'));
    }
}
