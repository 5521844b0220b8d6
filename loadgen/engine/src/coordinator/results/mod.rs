//! Turns the records of a run into its results.

mod cut_off;
mod off_plan;
mod perfect_queue;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use loadgen_record::{
    Bounds, Conditions, Count, Delays, Environment, ExtraFiles, FaultParameters, LatencyTable, NameCounts,
    Objection, Parameters, Phase, Record, RenewalRate, Renewals, Run, SCHEMA, Stage, Timeline, Usage,
    Violations, rfc3339,
};

use crate::arrivals::Schedule;
use crate::checker::Findings;
use crate::coordinator::arguments::{shareable_command, shown_arguments};
use crate::coordinator::recorder::RunRecorder;
use crate::plan::Plan;
use crate::scenario::{FaultKind, Hold, Load, PlannedFault, cut_off, targets_left_out};
use crate::servers::ENDPOINTS;
use crate::system::clock::{duration_ns, now_ns};
use off_plan::off_plan;
pub(super) use perfect_queue::grantable;
use perfect_queue::perfect_queue;

/// Further facts about a run, in addition to its records.
pub(crate) struct Circumstances {
    pub(crate) environment: Environment,
    /// What the program of an `exec:` lock says about itself.
    pub(crate) program: Option<String>,
    pub(crate) usage: Usage,
    /// The median round trip, if the links were delayed.
    pub(crate) round_trip: Option<Duration>,
    /// Whether the servers are the user's.
    pub(crate) given_servers: bool,
    pub(crate) max_p99: Option<Duration>,
    /// Whether the nodes are threads of this process.
    pub(crate) in_memory: bool,
}

pub(crate) fn sum_up(mut recorder: RunRecorder, circumstances: Circumstances, extra: ExtraFiles) -> Record {
    let Circumstances { environment, program, usage, round_trip, given_servers, max_p99, in_memory } =
        circumstances;
    let servers = recorder.take_servers();
    let plan = &*recorder.plan;
    let measured_start_ns = recorder.measured_ns.start;
    let length = Duration::from_nanos(recorder.measured_ns.end - measured_start_ns);
    let started = SystemTime::now() - Duration::from_nanos(now_ns().saturating_sub(measured_start_ns));
    let timeline = &recorder.timeline;
    let counts = recorder.counts();
    let due = arrivals_due(&recorder);
    let failed = recorder.failed().map(|(reason, count)| (reason.to_owned(), count)).collect();
    let failures = recorder.failures();
    // The queue is a fair limit only if the lock served the same arrivals.
    let all_served = !recorder.interrupted && recorder.granted == due;
    let arrivals = Schedule::new(plan).ok().filter(|_| all_served);
    let hand_over = round_trip.unwrap_or_default();
    let perfect_queue =
        arrivals.and_then(|arrivals| perfect_queue(plan, hand_over, arrivals)).unwrap_or_default();
    let faults = recorder.fault_lines(in_memory);
    let delays = Delays {
        count: recorder.sum(|worker| worker.delays.count),
        total_us: recorder.sum(|worker| worker.delays.total_us),
    };
    let findings = recorder.checker.finish();
    let attempts = timeline.latency(Phase::Attempt).count;
    let conditions = Conditions {
        due,
        sent: counts.sent,
        send_lag: &timeline.total(Phase::SendLag),
        acquire: &timeline.total(Phase::Acquire),
        others_share: usage.others_share,
        given_servers,
    };
    let troubles = recorder.troubles.iter().map(|trouble| (Objection::Trouble, trouble.clone()));
    let (invalid_codes, invalid_because) = conditions.objections().into_iter().chain(troubles).unzip();
    let run = Run {
        schema: SCHEMA,
        command: shareable_command(shown_arguments()),
        started: rfc3339(started),
        scenario: plan.scenario.clone(),
        lock: plan.lock.to_string(),
        program,
        nodes: plan.load.nodes,
        seed: plan.seed,
        parameters: parameters(plan, in_memory),
        environment,
        harness: (!in_memory).then(|| super::processes::harness(plan)),
        servers: Some(servers),
        namespace: plan.namespace.clone(),
        auto_create: plan.lock.is_leasehold() && plan.prefix.is_empty() && !in_memory,
        prefix: plan.prefix.clone(),
        valid: false,
        invalid_because,
        invalid_codes: Some(invalid_codes),
        valid_percentiles: Vec::new(),
        safe: None,
        verdict: String::new(),
        complete: !recorder.interrupted,
        intervals_by_due_time: true,
        offered_per_s: per_second(due, length),
        achieved_per_s: per_second(recorder.granted_in_time, length),
        granted_in_time: Some(recorder.granted_in_time),
        attempted: counts.sent,
        granted: recorder.granted,
        grantable: if all_served || recorder.interrupted { None } else { grantable(plan, usize::MAX) },
        cut_off: if all_served || recorder.interrupted { None } else { cut_off::share(plan) },
        faults_off_plan: off_plan(plan, &faults, recorder.held_across_restart)
            .filter(|_| !recorder.interrupted),
        grant_pauses: Some(findings.grant_pauses(measured_start_ns, duration_ns(length) / 1_000_000)),
        failed,
        failures,
        bounds: Bounds {
            min_granted: plan.load.min_granted,
            max_p99_us: max_p99.map(|max| max.as_secs_f64() * 1e6),
            must_show_safety: plan.must_show_safety,
        },
        latency_us: LatencyTable::of(timeline, counts.sent, &perfect_queue),
        stages: stages(&plan.load, length, timeline),
        trace_names: trace_names(plan, &findings),
        round_trip_us: round_trip.map(|time| duration_ns(time) as f64 / 1e3),
        contention: findings.contention.with_retries(attempts, counts.sent, recorder.granted),
        renewals: Renewals {
            attempted: counts.renewals,
            succeeded: counts.renewed,
            slack_us: timeline.slack(),
            grace: counts.renewed_by_grace,
            rate: RenewalRate::of(timeline, counts.kept, plan.load.ttl, length, delays),
            peak_per_100ms: recorder.renewals.peak(),
        },
        kept: counts.kept,
        kept_lost: counts.kept_lost,
        leases_lost: Some(Count::new(counts.lost, counts.ended)),
        unconfirmed_releases: counts.unconfirmed_releases,
        safety: findings.safety,
        usage,
        shard: (!plan.shard.is_whole()).then_some(plan.shard),
        merged: None,
    };
    let violations = Violations { started_ns: Some(measured_start_ns), ..findings.violations };
    Record {
        run: run.judged(),
        started,
        timeline: recorder.timeline,
        perfect_queue,
        faults,
        violations,
        extra,
    }
}

/// The stages that a run of this `length` has played, with their ends rounded up to whole seconds.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a run lasts a day at most")]
fn stages(load: &Load, length: Duration, timeline: &Timeline) -> Vec<Stage> {
    let (mut ends_s, mut at_s) = (vec![0], 0.0);
    for stretch in load.measured_stretches() {
        at_s += stretch.length_s;
        ends_s.push((f64::min(at_s, length.as_secs_f64()) - 1e-6).ceil() as u32);
    }
    ends_s.dedup();
    ends_s.windows(2).filter(|_| ends_s.len() > 2).map(|ends| Stage::of(timeline, ends[0]..ends[1])).collect()
}

/// The trace's names for the keys that reports mention.
fn trace_names(plan: &Plan, findings: &Findings) -> BTreeMap<u32, String> {
    let violated = findings.violations.violations.iter().map(|violation| violation.key);
    let keys: BTreeSet<u32> =
        findings.contention.names.iter().filter_map(NameCounts::key).chain(violated).collect();
    let names = plan.trace.iter().flat_map(|trace| trace.names()).filter(|(key, _)| keys.contains(key));
    names.map(|(key, name)| (key, name.to_owned())).collect()
}

/// The number of arrivals that were due in the measured part, up to an interruption.
fn arrivals_due(recorder: &RunRecorder) -> u64 {
    let plan = &*recorder.plan;
    let (from_ns, to_ns) =
        (recorder.measured_ns.start - recorder.start_ns, recorder.measured_ns.end - recorder.start_ns);
    Schedule::new(plan).map_or(0, |schedule| {
        let own = schedule.filter(|arrival| plan.shard.owns(arrival.node));
        let due = own.skip_while(|arrival| arrival.due_ns < from_ns);
        due.take_while(|arrival| arrival.due_ns < to_ns).fold(0, |count, _| count + 1)
    })
}

fn parameters(plan: &Plan, in_memory: bool) -> Parameters {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let fault = |fault: PlannedFault| FaultParameters {
        fault: fault.kind.name().to_owned(),
        target: fault.target(),
        detail: fault.kind.detail(),
        at_ms: fault.start_ns.saturating_sub(plan.load.measured_ns().0) / 1_000_000,
        length_ms: (fault.end_ns - fault.start_ns) / 1_000_000,
    };
    let endpoints = u32::try_from(plan.endpoints.len()).ok().filter(|count| *count > 0).unwrap_or(ENDPOINTS);
    // A fault that the lock cannot have is reported as that.
    let of_this_lock = |found: Vec<(FaultKind, String)>| {
        found.into_iter().filter(|(kind, _)| plan.lock.can_have(*kind)).map(|(_, text)| text).collect()
    };
    Parameters {
        rate_per_s: plan.load.rate_per_s,
        duration_ms: ms(plan.load.duration),
        warm_up_ms: ms(plan.load.warm_up),
        cool_down_ms: ms(plan.load.cool_down),
        keys: plan.load.keys,
        skew: plan.load.skew.to_string(),
        arrivals: if plan.trace.is_some() { "replayed".to_owned() } else { plan.load.arrivals.to_string() },
        kept: plan.load.kept,
        hold_us: duration_ns(plan.load.hold.mean()) / 1_000,
        hold_law: if matches!(plan.load.hold, Hold::Constant(_)) {
            String::new()
        } else {
            plan.load.hold.to_string()
        },
        trace: plan.trace.iter().map(|trace| format!("{}, speed {}", trace.about, plan.load.speed)).collect(),
        replay: plan.trace.as_ref().map(|trace| trace.replay.clone()),
        load_cut_off: plan.load_cut_off(),
        wait_ms: ms(plan.load.wait),
        ttl_ms: ms(plan.load.ttl),
        profile: if plan.trace.is_some() { "trace".to_owned() } else { plan.load.profile.to_string() },
        think_us: duration_ns(plan.load.think) / 1_000,
        latency_us: duration_ns(plan.latency) / 1_000,
        pairs: Some(if plan.lock.takes_pairs { plan.load.pairs } else { 0.0 }),
        pairs_left_out: !plan.lock.takes_pairs && plan.load.pairs > 0.0,
        poll_us: plan.lock.polls.then(|| duration_ns(plan.poll) / 1_000),
        faults: plan.planned_for_all().into_iter().map(fault).collect(),
        aim: plan.aim,
        faults_left_out: plan.faults_left_out(),
        faults_cut_off: of_this_lock(cut_off(&plan.load, endpoints, &plan.faults, plan.seed)),
        targets_left_out: of_this_lock(targets_left_out(plan.load.nodes, endpoints, &plan.faults)),
        faults_simulated: in_memory && !plan.faults.is_empty(),
    }
}

fn per_second(count: u64, length: Duration) -> f64 {
    if length.is_zero() { 0.0 } else { count as f64 / length.as_secs_f64() }
}
