//! What a late or disturbed run still decides.

use loadgen_record::{
    Exit, FailureCause, Latency, NameCounts, Objection, Outage, OutageKind, Run, Server, conclusion, verdicts,
};

use super::summary;
use super::{run, safety};
use crate::comparison::{Group, Missed, Threshold, doubt};

/// A run with this p99, this send lag, and these objections, whose sentences tell nothing.
pub(super) fn disturbed(p99_ms: f64, lag_ms: f64, objections: &[Objection]) -> Run {
    let mut run = run();
    run.latency_us.acquire.p99 = Some(p99_ms * 1e3);
    run.latency_us.send_lag = Some(Latency { p99: Some(lag_ms * 1e3), ..Latency::default() });
    run.invalid_because = vec!["a sentence".to_owned(); objections.len()];
    run.invalid_codes = Some(objections.to_vec());
    run.judged()
}

fn late(p99_ms: f64, lag_ms: f64) -> Run {
    disturbed(p99_ms, lag_ms, &[Objection::SentLate])
}

fn busy(p99_ms: f64) -> Run {
    disturbed(p99_ms, 0.1, &[Objection::BusyMachine])
}

/// With the user's servers, other programs are no objection.
fn crowded(p99_ms: f64) -> Run {
    let mut run = disturbed(p99_ms, 0.1, &[]);
    run.usage.others_share = Some(0.6);
    run
}

fn within_12_ms(mut run: Run) -> Run {
    run.bounds.max_p99_us = Some(12e3);
    run
}

#[test]
fn a_run_and_a_rule_judge_a_bound_alike() {
    for (run, exit) in [
        (late(2.4, 0.6), Exit::Fine),
        (late(11.0, 9.0), Exit::Fine),
        (busy(11.0), Exit::Fine),
        (crowded(11.0), Exit::Fine),
        (late(20.0, 7.0), Exit::Missed),
        (late(20.0, 8.0), Exit::Undecided),
        (disturbed(12.2, 0.3, &[]), Exit::Undecided),
        (busy(500.0), Exit::Undecided),
        (crowded(500.0), Exit::Undecided),
        (disturbed(1.0, 0.1, &[Objection::NotSent]), Exit::Undecided),
        (disturbed(1.0, 0.1, &[Objection::BusyMachine, Objection::Trouble]), Exit::Undecided),
        (Run { complete: false, ..late(2.4, 0.6) }, Exit::Undecided),
    ] {
        let group = &Group::by_lock([&run])[0];
        let of_rule = match "p99 > 12ms".parse::<Threshold>().unwrap().check(group, group) {
            Ok(_) => Exit::Fine,
            Err(Missed::Failed(_)) => Exit::Missed,
            Err(Missed::Unknown(_)) => Exit::Undecided,
        };
        assert_eq!([Exit::of(&within_12_ms(run.clone())), of_rule], [exit; 2], "{}", summary(&run));
    }
}

#[test]
fn too_few_samples_for_a_bound_are_undecided_on_any_machine() {
    for mut run in [busy(1.0), crowded(1.0), run()] {
        (run.latency_us.acquire.p99, run.latency_us.acquire_of_sent) = (None, None);
        run.parameters.rate_per_s = 100.0;
        let run = within_12_ms(run);
        assert_eq!(Exit::of(&run), Exit::Undecided);
        assert!(
            conclusion(&run).starts_with("The run is too short")
                && conclusion(&run).ends_with("--duration 12s.")
        );
    }
}

#[test]
fn a_busy_machine_is_not_blamed_for_a_load_that_no_queue_serves() {
    let run = Run { granted: 30_000, grantable: Some(0.6), ..busy(1.0) };
    assert_eq!(Exit::of(&run), Exit::Missed);
    assert!(summary(&run).contains("a perfect queue would grant only 60.00 %"));
}

#[test]
fn a_busy_machine_is_not_blamed_for_servers_that_were_down_together() {
    let down_from = |starts_ms: [u64; 2]| {
        let mut run = Run { granted: 50_000, ..busy(1.0) };
        for (server, start_ms) in run.servers.iter_mut().flatten().zip(starts_ms) {
            server.no_answer_ms = 8_000;
            server.outages.push(Outage {
                kind: OutageKind::NoAnswer,
                start_ms,
                end_ms: start_ms + 8_000,
                cause: String::new(),
            });
        }
        (Exit::of(&run), conclusion(&run))
    };
    let [together, apart] = [[0, 1_000], [0, 7_000]].map(down_from);
    assert!(together.0 == Exit::Missed && together.1.contains("servers did not answer"), "{together:?}");
    assert!(apart.0 == Exit::Undecided && apart.1.contains("a server did not answer"), "{apart:?}");
}

#[test]
fn a_late_answer_on_a_busy_machine_is_no_server_that_was_down() {
    let mut run = Run { granted: 50_000, ..busy(1.0) };
    let server = &mut run.servers.as_mut().unwrap()[0];
    let cause = "no reply within 500 ms".to_owned();
    server.no_answer_ms = 700;
    server.outages.push(Outage { kind: OutageKind::NoAnswer, start_ms: 0, end_ms: 700, cause });
    assert!(conclusion(&run).ends_with("but the machine may be the cause."), "{}", conclusion(&run));
    assert!(!summary(&run).contains("down"), "{}", summary(&run));
}

#[test]
fn a_server_that_stays_down_is_the_cause_however_long_acquisitions_wait() {
    for (cause, exit) in [(Outage::BROKEN, Exit::Missed), ("no reply within 500 ms", Exit::Undecided)] {
        let mut run = Run { granted: 58_000, ..busy(1.0) };
        let outage =
            Outage { kind: OutageKind::NoAnswer, start_ms: 29_100, end_ms: 30_000, cause: cause.to_owned() };
        run.servers = Some(vec![Server { no_answer_ms: 900, outages: vec![outage], ..Server::default() }]);
        run.parameters.faults.clear();
        run.parameters.skew = "uniform".to_owned();
        let groups = Group::sides([&run], [&run], None).unwrap();
        let advises_rate = doubt(&groups, false).unwrap().contains("lower --rate");
        assert_eq!((Exit::of(&run), advises_rate), (exit, exit == Exit::Undecided), "{cause}");
    }
}

#[test]
fn whatever_the_run_shows_about_missing_grants_is_the_cause() {
    type Change = fn(&mut Run);
    let causes: [(Change, &str); 3] = [
        (|run| run.cut_off = Some(0.1), "faults kept nodes from its servers"),
        (
            |run| {
                let (reason, cause) = ("refused".to_owned(), "OOM".to_owned());
                run.failures.causes.push(FailureCause { reason, endpoint: 0, cause, count: 9_000 });
            },
            "it failed with errors",
        ),
        (
            |run| {
                let name = NameCounts { acquisitions: 9_000, not_granted: 9_000, ..NameCounts::default() };
                (run.contention.names, run.failed) = (vec![name], [("held".to_owned(), 9_000)].into());
            },
            "another program holds its names",
        ),
    ];
    for (show, cause) in causes {
        let mut run = Run { granted: 50_000, ..busy(1.0) };
        assert_eq!(Exit::of(&run), Exit::Undecided);
        show(&mut run);
        assert_eq!(conclusion(&run), format!("leasehold granted too little, because {cause}."));
        let group = &Group::by_lock([&run])[0];
        let of_rule = "p99 > 12ms".parse::<Threshold>().unwrap().check(group, group);
        assert!(Exit::of(&run) == Exit::Missed && matches!(of_rule, Err(Missed::Failed(_))), "{of_rule:?}");
    }
}

#[test]
fn a_busy_machine_excuses_the_refusals_of_an_unsafe_lock_as_those_of_a_safe_one() {
    let (safe, not_safe) =
        (Run { granted: 10_200, ..busy(1.0) }, Run { granted: 40_800, safety: safety(None), ..busy(1.0) });
    assert_eq!([&safe, &not_safe].map(|run| verdicts(run)[0].passed), [None, None]);
    assert_eq!(Exit::of(&not_safe), Exit::Unsafe);
}

#[test]
fn an_undecided_run_is_undecided_everywhere() {
    let run = Run { granted: 30_000, ..crowded(1.0) }.judged();
    assert_eq!((run.valid, run.verdict.as_str()), (true, "undecided"));
    assert!(summary(&run).contains("served -    undecided: 30,000 of"));
    let group = &Group::by_lock([&run])[0];
    let check = |rule: &str| rule.parse::<Threshold>().unwrap().check(group, group);
    assert!(matches!(check("p99 > +10%"), Err(Missed::Unknown(_))));
    assert!(matches!(check("granted < 99%"), Err(Missed::Failed(_))), "counts hold");
}

#[test]
fn without_a_bound_counts_decide_on_any_machine_and_times_keep_their_marks() {
    for run in [late(2.4, 1.0), late(10.0, 9.0), busy(1.0), crowded(1.0)] {
        assert!(Exit::of(&run) == Exit::Fine && run.may_be_off_at(0.99), "{}", summary(&run));
        assert!(!summary(&run).contains("valid"), "{}", summary(&run));
    }
}

#[test]
fn a_disturbance_lets_no_unsafe_lock_pass() {
    for run in [late(2.4, 0.6), busy(1.0)] {
        let run = within_12_ms(Run { safety: safety(None), ..run });
        let group = &Group::by_lock([&run])[0];
        assert_eq!(Exit::of(&run), Exit::Unsafe);
        assert!("p99 > 12ms".parse::<Threshold>().unwrap().check(group, group).is_err());
    }
}

#[test]
fn an_older_run_is_judged_by_its_sentences_and_keeps_its_verdicts() {
    let mut run = within_12_ms(late(12.5, 1.0));
    assert_eq!(verdicts(&run)[1].passed, None);
    run.invalid_codes = None;
    run.invalid_because = vec!["acquisitions were sent late: p99 is 1.000 ms".to_owned()];
    assert_eq!((verdicts(&run)[1].passed, run.is_valid_at(0.99)), (Some(false), true));
    assert_eq!(serde_json::from_str::<Objection>(r#""of_a_later_version""#).unwrap(), Objection::Trouble);
}

#[test]
fn a_run_that_ended_in_its_warm_up_does_not_say_that_nothing_was_granted() {
    let text = summary(&Run { complete: false, attempted: 0, granted: 0, ..run() });
    assert!(text.contains("served -    the run ended in its warm-up"), "{text}");
    assert!(!text.contains("no acquisition was granted") && !text.contains("0 of 0 acq"), "{text}");
}

#[test]
fn only_a_run_with_a_bound_on_p99_speaks_of_missing_one() {
    let said = conclusion(&Run { granted: 30_000, ..busy(1.0) });
    assert!(said.contains("undecided") && !said.contains("bound"), "{said}");
    assert!(conclusion(&within_12_ms(busy(500.0))).contains("missed the bound on p99, but the machine"));
}
