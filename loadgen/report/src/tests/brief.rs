//! The comparison that fits one screen.

use loadgen_engine::checker::{Checker, Machines};
use loadgen_record::text::Layout;
use loadgen_record::{Count, Objection, Run};

use super::answers::{BEFORE_US, sides};
use super::busy_machine::disturbed;
use super::{run, runs, safety};
use crate::comparison::{Group, Metric, brief, compare};

/// A run of this lock on a busy machine, in which nothing went wrong.
fn calm(lock: &str) -> Run {
    let mut run = disturbed(8.0, 3.0, &[Objection::BusyMachine, Objection::SentLate]);
    (run.granted, run.usage.others_share, run.renewals.attempted) = (run.attempted, Some(0.6), 0);
    (run.lock, run.leases_lost) = (lock.to_owned(), Some(Count::new(0, 1_378)));
    run.safety = Checker::new(Machines::ONE).finish().safety;
    run.contention.met_a_holder = Some(Count::new(400, 1_378));
    run.parameters.faults.clear();
    run.failed.clear();
    run
}

/// The text for a terminal, after checking that it fits between the command and the next prompt.
#[track_caller]
fn on_screen(groups: &[Group<'_>]) -> String {
    let text = brief(groups, &[], Layout::Terminal);
    assert!(text.lines().count() <= 22 && text.lines().all(|line| line.chars().count() <= 80), "{text}");
    text
}

fn row_names(text: &str) -> Vec<&str> {
    text.lines()
        .filter_map(|line| Some(line.strip_prefix('|')?.split_once('|')?.0.trim()))
        .skip_while(|name| !name.starts_with('-'))
        .skip(1)
        .collect()
}

#[test]
fn the_figures_come_first_zeros_share_a_line_and_doubt_is_said_once() {
    let all = [calm("redlock"), calm("quorum")];
    let text = on_screen(&Group::by_lock(&all));
    assert!(text.contains("\np99: 8 ms* with rslock, 8 ms* with leasehold\n\n|"), "{text}");
    assert_eq!(
        row_names(&text),
        ["double acquisitions", "granted", "contention", "p50", "p90", "p99", "p99.9"]
    );
    assert!(
        text.contains("\nNo stale-holder overlaps, stale writes, work done twice or leases lost.\n"),
        "{text}"
    );
    assert_eq!(["may be off", "cannot tell"].map(|doubt| text.matches(doubt).count()), [1, 1], "{text}");
}

#[test]
fn all_that_went_wrong_is_shown_and_still_fits() {
    let (mut ours, mut other) = (run(), Run { lock: "setnx".to_owned(), safety: safety(None), ..run() });
    ours.servers.as_mut().unwrap()[1].no_vote_ms = 31_000;
    (ours.leases_lost, ours.usage.others_share) = (Some(Count::new(3, 60_000)), Some(0.6));
    other.safety.foreign_releases = Count::new(82, 400);
    let text = on_screen(&Group::by_lock([&other, &ours])).split_whitespace().collect::<Vec<_>>().join(" ");
    for told in [
        "SET NX + bare DEL was NOT safe; leasehold was safe",
        "| stale writes accepted | \u{2717} 1 | 0\u{2020} |",
        "\u{2020} Only because the resource checks the fencing tokens of leasehold.",
        "| leases lost | - | 3 |",
        "| renewals that succeeded | 75.00 % |",
        "Violations (82 with SET NX + bare DEL): releases of another holder's lock.",
        "(30 with SET NX + bare DEL, 30 with leasehold): the name was still held when --wait 2s ran out.",
        "Servers did not vote for up to 31 s with leasehold.",
    ] {
        assert!(text.contains(told), "{told} is missing: {text}");
    }
}

#[test]
fn the_six_locks_of_a_suite_share_one_table() {
    let all = ["quorum", "redis-plain", "setnx", "lease", "redlock", "none"].map(calm);
    let text = on_screen(&Group::by_lock(&all));
    assert!(text.matches("\n|--").count() == 1 && row_names(&text).contains(&"difference in p99"), "{text}");
}

#[test]
fn any_number_of_groups_with_any_names_keeps_its_figures_whole() {
    let locks = ["quorum", "leasehold-no-smoothing", "setnx", "redlock", "etcd", "postgres", &"x".repeat(90)];
    let all: Vec<Run> = locks.iter().flat_map(|lock| vec![calm(lock); 5]).collect();
    let groups = Group::by_lock(&all);
    let (short, long) = (brief(&groups, &[], Layout::Terminal), compare(&groups, Layout::Terminal));
    for text in [&short, &long] {
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert_eq!(text.matches("may be off").count(), 1, "{text}");
    }
    let tables = short.matches("\n|--").count();
    assert_eq!(
        short.replace(" |", "|").matches(" 8 ms*|").count(),
        locks.len() - 1 + tables,
        "each has the baseline: {short}"
    );
}

#[test]
fn a_difference_has_its_word_and_other_settings_are_named() {
    let (mut before, mut after) = (runs(&BEFORE_US), runs(&BEFORE_US.map(|us| us * 5.1)));
    for (runs, value) in [(&mut before, "everysec"), (&mut after, "always")] {
        for server in runs.iter_mut().filter_map(|run| run.environment.server.as_mut()) {
            server.settings.insert("appendfsync".to_owned(), value.to_owned());
        }
    }
    let text = on_screen(&sides(&before, &after)).replace("\n  ", " ");
    assert!(
        text.contains(" +410.0 %, shown |") && text.contains("The sides differ in appendfsync."),
        "{text}"
    );
}

#[test]
fn the_figure_of_a_rule_gets_a_row() {
    let all = [calm("redlock"), calm("quorum")];
    let text = brief(&Group::by_lock(&all), &[Metric::RETRIES, Metric::P99], Layout::File);
    assert_eq!(row_names(&text)[6..], ["p99.9", "retries per grant"]);
}
