use hdrhistogram::Histogram;
use loadgen_record::{
    Bounds, Conditions, Exit, FailureCause, Latency, Outage, OutageKind, Run, new_histogram, verdicts,
};

use super::summary;
use super::{run, safety, sent_late};
use crate::summary::{latencies, remarks};

/// A thousand samples with the same value.
fn all(ns: u64) -> Histogram<u64> {
    let mut histogram = new_histogram();
    histogram.saturating_record_n(ns, 1_000);
    histogram
}

/// A run on a quiet machine that sent its one request.
const fn quiet<'a>(send_lag: &'a Histogram<u64>, acquire: &'a Histogram<u64>) -> Conditions<'a> {
    Conditions { due: 1, sent: 1, send_lag, acquire, others_share: None, given_servers: false }
}

/// How many acquisitions were due and sent, how late each was sent, and how long each took.
#[derive(Clone, Copy)]
struct Load {
    due: u64,
    sent: u64,
    lag_ns: u64,
    acquire_ns: u64,
}

const PUNCTUAL: Load = Load { due: 1_000, sent: 1_000, lag_ns: 0, acquire_ns: 1_000_000 };

fn objections(Load { due, sent, lag_ns, acquire_ns }: Load) -> Vec<String> {
    sentences(Conditions { due, sent, ..quiet(&all(lag_ns), &all(acquire_ns)) })
}

fn sentences(conditions: Conditions<'_>) -> Vec<String> {
    conditions.objections().into_iter().map(|(_, sentence)| sentence).collect()
}

/// The summary, with each line break as a space.
fn unwrapped(run: &Run) -> String {
    summary(run).split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_punctual_sender_is_not_objected_to() {
    assert!(objections(Load { lag_ns: 50_000, acquire_ns: 800_000, ..PUNCTUAL }).is_empty());
    assert!(objections(Load { due: 0, sent: 0, lag_ns: 0, acquire_ns: 0 }).is_empty());
}

#[test]
fn lateness_counts_over_half_a_millisecond_and_a_tenth_of_the_latency() {
    assert!(
        objections(Load { lag_ns: 400_000, acquire_ns: 800_000, ..PUNCTUAL }).is_empty(),
        "half the latency, and still the machine's noise"
    );
    assert!(
        objections(Load { lag_ns: 900_000, acquire_ns: 20_000_000, ..PUNCTUAL }).is_empty(),
        "over half a millisecond, and yet small"
    );
    let late = objections(Load { lag_ns: 900_000, acquire_ns: 5_000_000, ..PUNCTUAL });
    assert_eq!(late.len(), 1);
    assert!(late[0].starts_with("acquisitions were sent late: p99 is 0.90"), "{late:?}");
}

#[test]
fn lateness_is_judged_at_the_99th_percentile() {
    let mut lag = all(10_000);
    lag.saturating_record_n(50_000_000, 9);
    let acquire = all(1_000_000);
    let judged = |lag: &Histogram<u64>| quiet(lag, &acquire).objections();
    assert!(judged(&lag).is_empty(), "9 of 1,009");
    lag.saturating_record_n(50_000_000, 9);
    assert_eq!(judged(&lag).len(), 1, "18 of 1,018");
}

#[test]
fn a_hundredth_of_the_load_may_be_missing_and_no_more() {
    assert!(objections(Load { sent: 990, ..PUNCTUAL }).is_empty());
    let short = objections(Load { sent: 989, ..PUNCTUAL });
    assert_eq!(
        short,
        [
            "only 989 of 1000 due acquisitions were sent, less than 99 %; lower the rate, or use more processors"
        ]
    );
    assert_eq!(
        objections(Load { sent: 0, lag_ns: 900_000, acquire_ns: 0, ..PUNCTUAL }).len(),
        2,
        "each objection is made"
    );
}

#[test]
fn other_processes_may_use_a_quarter_of_the_processors() {
    let (lag, acquire) = (all(0), all(1_000_000));
    let judged = |others_share| sentences(Conditions { others_share, ..quiet(&lag, &acquire) });
    assert!(judged(None).is_empty() && judged(Some(0.25)).is_empty());
    assert_eq!(
        judged(Some(0.4)),
        ["other processes used 40.00 % of the processor time; repeat the run on a quiet machine"]
    );
    let late = all(2_000_000);
    let own = Conditions { due: 9, others_share: Some(0.4), ..quiet(&late, &acquire) };
    for (conditions, count) in [(own, 3), (Conditions { given_servers: true, ..own }, 2)] {
        assert_eq!(conditions.objections().len(), count);
        assert!(sentences(conditions).iter().all(|why| why.ends_with("; repeat the run on a quiet machine")));
    }
}

#[test]
fn the_exit_status_is_the_documented_number() {
    let codes = [Exit::Fine, Exit::Usage, Exit::Missed, Exit::NotShown, Exit::Unsafe, Exit::Undecided]
        .map(Exit::code);
    assert_eq!(codes, [0, 1, 2, 2, 3, 4]);
}

#[test]
fn each_verdict_sets_the_exit_status() {
    let exit = |change: fn(&mut Run)| {
        let mut run = run();
        change(&mut run);
        Exit::of(&run)
    };
    assert_eq!(exit(|_| {}), Exit::Fine, "a refused stale write is safe");
    assert_eq!(exit(|run| run.granted = 1_800), Exit::Missed, "3 % granted");
    assert_eq!(exit(|run| run.bounds.max_p99_us = Some(1.0)), Exit::Missed);
    assert_eq!(exit(|run| run.valid = false), Exit::Undecided);
    assert_eq!(exit(|run| run.complete = false), Exit::Undecided);
    assert_eq!(exit(|run| run.safety = safety(None)), Exit::Unsafe, "an accepted stale write is not");
    assert_eq!(exit(|run| (run.safety, run.valid) = (safety(None), false)), Exit::Unsafe, "whatever else");
}

#[test]
fn acquisitions_that_are_not_granted_are_too_slow() {
    let mut run = run();
    run.bounds = Bounds { min_granted: 0.5, max_p99_us: Some(1e9), ..run.bounds };
    assert_eq!(Exit::of(&run), Exit::Fine);
    run.granted = 40_000;
    let [served, fast, safe] = verdicts(&run);
    assert_eq!([served.passed, fast.passed, safe.passed], [Some(true), Some(false), Some(true)]);
    assert_eq!(fast.reason, "33.33 % of the acquisitions were not granted, so there is no p99");
}

#[test]
fn slow_and_failed_acquisitions_share_one_hundredth() {
    let mut run = run();
    run.bounds.max_p99_us = Some(12e3);
    run.latency_us.acquire.p99 = Some(11e3);
    assert_eq!(Exit::of(&run), Exit::Fine);
    run.latency_us.acquire_of_sent = Some(Latency { p99: Some(2e6), ..Latency::default() });
    assert_eq!(verdicts(&run)[1].passed, Some(false));
    // Histograms end at a minute.
    run.latency_us.acquire_of_sent = Some(Latency { p99: Some(60e6), ..Latency::default() });
    run.bounds.max_p99_us = Some(90e6);
    assert_eq!(verdicts(&run)[1].passed, Some(false));
    assert_eq!(verdicts(&run)[1].reason, "p99 at least 60000 ms (at most 90000.0 ms)");
}

#[test]
fn what_makes_a_run_unusable_comes_before_the_verdicts() {
    let mut run = run();
    run.valid = false;
    run.invalid_because = vec!["the machine was busy".to_owned()];
    let legend = "Figures with * may be off, because the machine was busy; repeat that run.";
    let status = "The run is undecided: it was incomplete. That is status 4.";
    assert!(
        summary(&run).contains(&format!("\nWarning: the machine was busy\n{legend}\n{status}\n\nserved yes"))
    );
    run.complete = false;
    assert!(summary(&run).contains("\nThe run ended early."));
}

#[test]
fn a_summary_ends_with_the_verdicts() {
    let text = summary(&run());
    let lines: Vec<&str> = text.rsplit("\n\n").next().unwrap().lines().collect();
    assert!(lines[0].starts_with("served yes  59,961 of 60,000 acquisitions granted (99.94 %"), "{text}");
    assert!(lines[1].starts_with("fast   -    p99 "), "{text}");
    assert_eq!(
        lines[2..],
        [
            "safe   yes  no double acquisition in 2 grants, warm-up included, 1 of them",
            "            during a fault; the resource checks tokens, and refused 1 stale",
            "            write"
        ]
    );
}

#[test]
fn a_summary_fits_into_80_columns_and_breaks_no_number() {
    let mut run = sent_late();
    let (reason, cause) = ("held".to_owned(), format!("{} {}", "x".repeat(200), "and more ".repeat(30)));
    run.failures.causes.push(FailureCause { reason, endpoint: 2, cause, count: 12_345_678 });
    run.program = Some("y".repeat(300));
    run.latency_us.hold =
        Latency { p99: Some(60e6), max: Some(60e6), count: 987_654_321, ..run.latency_us.acquire };
    run.latency_us.loss_notice = run.latency_us.hold.clone();
    let text = summary(&run);
    assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    assert!(
        [" 12,345,678 ", " 987,654,321 ", " 60000 "].iter().all(|number| text.contains(number)),
        "{text}"
    );
}

/// A run without faults, in which `held` acquisitions found the lease held.
fn crowded(held: u64) -> Run {
    let mut run = run();
    run.parameters.faults = Vec::new();
    run.granted = run.attempted - held;
    run.failed = [("held".to_owned(), held)].into();
    run
}

#[test]
fn leases_that_are_held_for_longer_than_others_wait_are_no_overload() {
    let mut long_holds = crowded(30_000);
    long_holds.offered_per_s = 20.0;
    long_holds.parameters.hold_us = 5_000_000;
    long_holds.parameters.skew = "uniform".to_owned();
    assert_eq!(
        remarks(&long_holds)[0],
        "30,000 acquisitions gave up while somebody held the lease: leases are held for 5000.0 ms, and acquisitions wait \
         for 2000.0 ms. Raise --wait. Shorten --hold, or use more --keys."
    );
    let mut one_name = crowded(30_000);
    one_name.parameters.skew = "hot:0.9".to_owned();
    assert_eq!(
        remarks(&one_name)[0],
        "No lock can serve this load: the most popular name is requested 1800.0/s, and a hold time of 2.000 ms allows at \
         most 500.0/s. Shorten --hold, or use more --keys."
    );
    one_name.granted = one_name.attempted;
    assert!(remarks(&one_name)[0].starts_with("Waits grow for as long as this load lasts: the most popular"));
    let mut slow = crowded(30_000);
    slow.parameters.skew = "uniform".to_owned();
    assert!(remarks(&slow)[0].starts_with("The run offered more than this lock sustains here"));
    slow.failed = [("no_quorum".to_owned(), 30_000)].into();
    assert!(remarks(&slow)[0].starts_with("Servers did not vote in time"));
}

#[test]
fn remarks_tell_overload_and_pauses_that_show_nothing() {
    let mut overloaded = run();
    overloaded.parameters.faults = Vec::new();
    overloaded.granted = 1_800;
    overloaded.achieved_per_s = 60.0;
    assert!(remarks(&overloaded)[0].starts_with("The run offered more than this lock sustains here"));
    assert!(remarks(&run()).is_empty(), "its pauses outlast the TTL");
    let mut short = run();
    short.parameters.ttl_ms = 7_000;
    assert!(
        remarks(&short)[0]
            .starts_with("No pause is longer than the TTL: the longest takes 7 s, and the TTL is 7 s.")
    );
}

#[test]
fn a_busy_machine_is_named_instead_of_the_lock_also_in_a_valid_run() {
    let mut run = Run { granted: 1_800, achieved_per_s: 60.0, ..crowded(0) };
    run.parameters.skew = "uniform".to_owned();
    assert!(unwrapped(&run).contains("more than this lock sustains"));
    run.usage.others_share = Some(0.6);
    let text = unwrapped(&run);
    assert!(!text.contains("sustains") && text.contains("this machine was busy"), "{text}");
    assert_eq!((run.clone().judged().valid, Exit::of(&run)), (true, Exit::Undecided));
}

#[test]
fn a_busy_host_marks_the_times_and_keeps_the_status() {
    let mut run = run();
    run.usage.steal_share = Some(0.1);
    assert!(!run.may_be_off_at(0.99) && !unwrapped(&run).contains("steal time"));
    run.usage.steal_share = Some(0.23);
    let text = unwrapped(&run);
    assert!(text.contains("Warning: the host of this virtual machine took 23.00 %"), "{text}");
    assert!(run.may_be_off_at(0.99));
    assert_eq!(Exit::of(&run.judged()), Exit::Fine);
}

#[test]
fn each_percentile_is_judged_against_the_delay() {
    let mut late = sent_late();
    assert_eq!(late.valid_percentiles, ["p99"], "p99.9 has its own delay of 200 ms");
    late.latency_us.acquire.count = 1;
    let cells = &latencies(&late).rows[0];
    assert_eq!(cells[1..5], ["1.000*", "29.00*", "1115.0", "1500.0*"]);
    assert!(latencies(&run()).rows.concat().iter().all(|cell| !cell.ends_with('*')));
    let mut disturbed = sent_late();
    disturbed.invalid_because.push("other processes used 40.00 % of the processor time".to_owned());
    assert!(disturbed.judged().valid_percentiles.is_empty());
    assert!(!Run { complete: false, ..sent_late() }.is_valid_at(0.99));
    assert_eq!(run().judged().valid_percentiles, ["p50", "p90", "p99", "p999"]);
}

#[test]
fn a_lock_that_granted_nothing_is_not_shown_to_be_safe() {
    let mut run = Run { granted: 0, ..run() };
    run.bounds.min_granted = 0.0;
    assert_eq!(verdicts(&run).map(|verdict| verdict.passed), [Some(false), None, None]);
    assert_eq!(Exit::of(&run), Exit::Missed);
}

#[test]
fn a_run_with_a_dead_server_does_not_say_no_faults() {
    let mut run = crowded(0);
    assert!(unwrapped(&run).contains("3 servers") && unwrapped(&run).contains("no faults"));
    let server = &mut run.servers.as_mut().unwrap()[2];
    server.url = "redis://host:7462".to_owned();
    server.no_answer_ms = 3_000;
    let cause = "the connection broke".to_owned();
    server.outages.push(Outage { kind: OutageKind::NoAnswer, start_ms: 2_000, end_ms: 5_000, cause });
    let text = unwrapped(&run);
    assert!(
        text.contains("Endpoint 2, redis://host:7462, did not answer for 3 s (the connection broke)."),
        "{text}"
    );
    assert!(!text.contains("no faults"), "{text}");
}

#[test]
fn a_run_with_stages_is_not_sent_to_a_command_that_refuses_them() {
    for (profile, is_advised) in [("constant", true), ("stages:30s@2000", false)] {
        let mut run = run();
        (run.granted, run.parameters.profile) = (30_000, profile.to_owned());
        run.parameters.faults.clear();
        assert_eq!(loadgen_record::overload(&run).unwrap().contains("loadgen capacity"), is_advised);
    }
}
