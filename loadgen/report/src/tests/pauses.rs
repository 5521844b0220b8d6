//! Pauses of grants have their cause, and refusals that a fault explains are not the machine's.

use loadgen_record::text::Layout;
use loadgen_record::{Count, Exit, GrantPause, Outage, OutageKind, Run, conclusion, verdicts};

use super::{compare, pause, run, summary};
use crate::comparison::{Group, brief, opening};

#[test]
fn summaries_name_the_quarantine_that_stopped_the_grants() {
    let mut run = run();
    run.grant_pauses = Some(vec![
        GrantPause { start_ms: 4_100, end_ms: 5_100, is_over: true },
        GrantPause { start_ms: 20_000, end_ms: 31_000, is_over: false },
    ]);
    for server in &mut run.servers.as_mut().unwrap()[..2] {
        let outage =
            |kind, start_ms, end_ms, cause: &str| Outage { kind, start_ms, end_ms, cause: cause.to_owned() };
        server.outages = vec![
            outage(OutageKind::NoAnswer, 20_000, 21_000, Outage::BROKEN),
            outage(OutageKind::NoVote, 21_000, 21_600, "it catches up"),
            outage(OutageKind::NoVote, 21_600, 30_000, "in quarantine: restarted"),
        ];
    }
    let groups = Group::by_lock([&run]);
    for text in [summary(&run), compare(&groups), brief(&groups, &[], Layout::File)] {
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        let last = "paused from second 20.0 to the end of the run, because 2 of 3 servers did not answer (the connection \
            broke), and 2 of 3 servers did not vote (in quarantine: restarted).";
        let first = "paused for 1 s at second 4.1, during the fault pause-node of node 3.";
        assert!(text.contains(last) && text.contains(first), "{text}");
    }
    run.servers.as_mut().unwrap()[1].outages.clear();
    assert!(run.pauses_in_words()[0].contains("while 1 of 3 servers"), "one server is no cause");
}

#[test]
fn refusals_behind_a_fault_are_a_miss_on_a_busy_machine_too() {
    // Acquisitions wait for 2 s, and the TTL is 5 s.
    let exit = |kind: &str, length_ms, second: usize, lost_releases| {
        let mut run = Run { granted: 58_000, ..run() };
        run.usage.others_share = Some(0.9);
        run.parameters.faults = vec![pause("node 3", 4_000, length_ms)];
        kind.clone_into(&mut run.parameters.faults[0].fault);
        run.safety.unknown_outcomes = Count::new(lost_releases, 9);
        let mut refused = vec![0; 30];
        refused[second] = 2_000;
        (run.failures.column_s, run.failures.over_time) = (1, [("held".to_owned(), refused)].into());
        Exit::of(&run)
    };
    assert_eq!(exit("pause-node", 6_000, 5, 0), Exit::Missed);
    assert_eq!(exit("pause-node", 6_000, 20, 0), Exit::Undecided, "the pause was over");
    assert_eq!(exit("pause-node", 1_000, 4, 0), Exit::Undecided, "the wait outlasts the pause");
    assert_eq!(exit("stop-endpoint", 1_000, 7, 3), Exit::Missed);
    assert_eq!(exit("stop-endpoint", 1_000, 7, 0), Exit::Undecided, "no lock was left behind");
}

#[test]
fn a_run_without_faults_is_not_called_safe_and_keeps_its_fields() {
    let mut run = run();
    run.parameters.faults.clear();
    run.safety.stale_writes = Count::new(0, 3);
    let groups = Group::by_lock([&run]);
    for text in [conclusion(&run), opening(&groups).join(" "), compare(&groups)] {
        assert!(text.contains("had no double acquisition, and no faults"), "{text}");
    }
    for text in [summary(&run), compare(&groups)] {
        assert!(text.split(|c: char| !c.is_alphabetic()).all(|word| word != "safe"), "{text}");
    }
    assert_eq!(verdicts(&run)[2].answer(), "-");
    assert_eq!((Exit::of(&run), run.judged().safe), (Exit::Fine, Some(true)));
}
