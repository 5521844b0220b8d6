//! Tests results, verdicts and comparisons with artificial runs.

mod answers;
mod brief;
mod busy_machine;
mod charts;
mod compare;
mod doubts;
mod failed_sides;
mod folder;
mod formats;
mod gates;
mod meanings;
mod one_figure;
mod pages;
mod pauses;
mod percentile_chart;
mod screen;
mod sweep;
mod turns;
mod verdict;

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use loadgen_engine::checker::{Checker, Event, Machines};
use loadgen_record::text::Layout;
use loadgen_record::{
    Bounds, Contention, Environment, Failures, FaultParameters, GrantRecord, Interval, Latency, LatencyTable,
    Objection, Parameters, Phase, ReleaseOutcome, Renewals, Run, SCHEMA, Safety, Server, ServerInfo, Slack,
    Timeline, Usage, new_histogram,
};

use crate::Style;
use crate::comparison::Group;

/// 2026-11-22 12:21:53.25 UTC.
fn started() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(1_795_350_113_250)
}

/// Three seconds of acquisitions from 0.1 ms to 1 s, each with one hold.
fn timeline() -> Timeline {
    let mut timeline = Timeline::default();
    for second in 0..3 {
        let (mut acquire, mut hold) = (new_histogram(), new_histogram());
        for sample in second * 10_000..(second + 1) * 10_000 {
            acquire.saturating_record(100_000 + sample * sample);
            hold.saturating_record(2_000_000);
        }
        for (phase, histogram) in [(Phase::Acquire, acquire), (Phase::Hold, hold)] {
            let second = u32::try_from(second).unwrap();
            timeline.add(Interval::new(second, phase, &histogram).unwrap()).unwrap();
        }
    }
    timeline
}

/// A stale holder writes after another client got the lease. Without tokens, the resource accepts the write.
fn safety(token: Option<u64>) -> Safety {
    let mut checker = Checker::new(Machines::ONE);
    checker.take(Event::FaultBegan { fault: 1, nodes: Some(vec![1]), at_ns: 5 }).unwrap();
    let stale = GrantRecord {
        grant_id: 1,
        node: 1,
        key: 0,
        token,
        call_ns: 0,
        granted_ns: 0,
        valid_until_ns: Some(10),
        told_lost_ns: None,
        release_call_ns: None,
        release_done_ns: None,
        last_act_ns: 30,
        release: ReleaseOutcome::NotCalled,
    };
    let later = GrantRecord {
        grant_id: 2,
        node: 2,
        token: token.map(|token| token + 1),
        call_ns: 20,
        granted_ns: 20,
        valid_until_ns: Some(100),
        last_act_ns: 25,
        ..stale
    };
    checker.take(Event::Grant { record: stale, writes_ns: vec![1, 30] }).unwrap();
    checker.take(Event::Grant { record: later, writes_ns: vec![21] }).unwrap();
    checker.finish().safety
}

fn pause(target: &str, at_ms: u64, length_ms: u64) -> FaultParameters {
    let (fault, target, detail) = ("pause-node".to_owned(), target.to_owned(), String::new());
    FaultParameters { fault, target, detail, at_ms, length_ms }
}

/// A valid run of leasehold.
fn run() -> Run {
    let timeline = timeline();
    Run {
        schema: SCHEMA,
        command: "loadgen run --seed 7".to_owned(),
        started: loadgen_record::rfc3339(started()),
        scenario: "gc-pause".to_owned(),
        lock: "quorum".to_owned(),
        program: None,
        nodes: 40,
        seed: 7,
        parameters: Parameters {
            rate_per_s: 2_000.0,
            duration_ms: 30_000,
            warm_up_ms: 2_000,
            cool_down_ms: 1_000,
            keys: 200,
            skew: "zipf:1.0".to_owned(),
            arrivals: "poisson".to_owned(),
            kept: 0,
            hold_us: 2_000,
            hold_law: String::new(),
            trace: String::new(),
            replay: None,
            load_cut_off: None,
            wait_ms: 2_000,
            ttl_ms: 5_000,
            profile: "constant".to_owned(),
            think_us: 0,
            latency_us: 0,
            pairs: Some(0.0),
            pairs_left_out: false,
            poll_us: None,
            faults: vec![pause("node 3", 4_000, 6_500), pause("node 9", 12_000, 7_000)],
            aim: None,
            faults_left_out: Vec::new(),
            faults_cut_off: Vec::new(),
            targets_left_out: Vec::new(),
            faults_simulated: false,
        },
        environment: Environment {
            commit: Some("0123456789abcdef0123456789abcdef01234567".to_owned()),
            dirty: Some(false),
            compiler: "rustc 1.95.0".to_owned(),
            profile: "release".to_owned(),
            cpu: None,
            cores: 2,
            kernel: "Linux 6.18.0".to_owned(),
            real_time: Some(true),
            server: Some(ServerInfo {
                image: None,
                version: "redis 7.0.15".to_owned(),
                settings: BTreeMap::from([("appendonly".to_owned(), "no".to_owned())]),
            }),
        },
        harness: None,
        servers: Some(vec![Server::default(); 3]),
        namespace: None,
        auto_create: false,
        prefix: String::new(),
        valid: true,
        invalid_because: Vec::new(),
        invalid_codes: Some(Vec::new()),
        valid_percentiles: Vec::new(),
        safe: None,
        verdict: String::new(),
        complete: true,
        intervals_by_due_time: true,
        offered_per_s: 2_000.0,
        achieved_per_s: 1_998.7,
        granted_in_time: Some(59_961),
        attempted: 60_000,
        granted: 59_961,
        grantable: None,
        cut_off: None,
        faults_off_plan: None,
        grant_pauses: None,
        failed: BTreeMap::from([("held".to_owned(), 30), ("no_quorum".to_owned(), 9)]),
        failures: Failures::default(),
        bounds: Bounds { min_granted: 0.99, max_p99_us: None, must_show_safety: false },
        latency_us: LatencyTable {
            acquire: timeline.latency(Phase::Acquire),
            hold: timeline.latency(Phase::Hold),
            ..LatencyTable::default()
        },
        stages: Vec::new(),
        trace_names: BTreeMap::new(),
        round_trip_us: None,
        contention: Contention {
            retries_per_grant: Some(0.42),
            jain_fairness: Some(0.997),
            ..Contention::default()
        },
        renewals: Renewals {
            attempted: 8,
            succeeded: 6,
            slack_us: Slack { min: Some(2_400_000.0), count: 6, ..Slack::default() },
            grace: 0,
            rate: None,
            peak_per_100ms: None,
        },
        kept: 0,
        kept_lost: 0,
        leases_lost: None,
        unconfirmed_releases: 0,
        safety: safety(Some(100)),
        usage: Usage {
            docker_cpu_s: None,
            client_cpu_s: 21.5,
            server_cpu_s: Some(9.25),
            busiest_server_cpu_s: None,
            primary_calls: None,
            other_cpu_s: Some(0.5),
            others_share: Some(0.01),
            steal_share: None,
            machine_share: None,
            client_rss_mib: 180.0,
            request_bytes: None,
        },
        shard: None,
        merged: None,
    }
}

/// Runs with these p99s, in microseconds.
fn runs(p99s_us: &[f64]) -> Vec<Run> {
    let like = run();
    let with = |&p99_us: &f64| {
        let mut run = like.clone();
        run.latency_us.acquire.p99 = Some(p99_us);
        run
    };
    p99s_us.iter().map(with).collect()
}

/// A run that is invalid for a send lag of 3 ms. Its p50 is 1 ms, and its p99 is 1,115 ms.
fn sent_late() -> Run {
    let mut run = run();
    run.invalid_because = vec!["acquisitions were sent late: p99 is 3.000 ms".to_owned()];
    run.invalid_codes = Some(vec![Objection::SentLate]);
    run.latency_us.send_lag = Some(Latency { p99: Some(3e3), p999: Some(200e3), ..Latency::default() });
    run.latency_us.acquire = Latency {
        p50: Some(1e3),
        p90: Some(29e3),
        p99: Some(1_115e3),
        p999: Some(1_500e3),
        ..Latency::default()
    };
    run.judged()
}

/// The comparison as it is written to a file.
fn compare(groups: &[Group<'_>]) -> String {
    super::comparison::compare(groups, Layout::File)
}

/// The summary with all figures.
fn summary(run: &Run) -> String {
    Style { verbose: true, coloured: false }.summary(run)
}
