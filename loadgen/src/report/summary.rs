//! The tables and sentences about a run, for the terminal and the page.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::run::{Environment, FaultParameters, Parameters, Run, ServerInfo};
use super::table::{NOTHING, Table, counted, decimal, length, lock_name, ms, per_second, percent, whole};
use super::verdict::{overload, verdicts};
use crate::checker::Count;
use crate::measure::Latency;

/// The most causes of failures to display. `run.json` contains all.
const CAUSES_SHOWN: usize = 10;

/// The summary of a run on a terminal.
pub(crate) fn summary(run: &Run) -> String {
    let mut text = warnings(run).into_iter().map(|warning| warning + "\n").collect::<String>();
    for verdict in verdicts(run) {
        // Writing to a string cannot fail.
        writeln!(text, "{:<7}{:<5}{}", verdict.question, verdict.answer(), verdict.reason)
            .unwrap_or_default();
    }
    for remark in remarks(run) {
        writeln!(text, "\n{remark}").unwrap_or_default();
    }
    writeln!(text, "\n{}\n", workload(run)).unwrap_or_default();
    for table in [failures(run), names(run), latencies(run), safety(run)] {
        if !table.rows.is_empty() {
            writeln!(text, "{table}").unwrap_or_default();
        }
    }
    for (name, value) in facts(run) {
        writeln!(text, "{name}: {value}").unwrap_or_default();
    }
    text
}

/// Why the figures may not be used. These come before the verdicts.
pub(crate) fn warnings(run: &Run) -> Vec<String> {
    let invalid = run.invalid_because.iter().map(|reason| format!("INVALID: {reason}"));
    let interrupted = "INCOMPLETE: the run was interrupted. The figures cover what was done.".to_owned();
    invalid.chain((!run.complete).then_some(interrupted)).collect()
}

/// Remarks that a reader must know before looking at the results.
pub(crate) fn remarks(run: &Run) -> Vec<String> {
    let mut remarks: Vec<String> = overload(run).into_iter().chain(debug_build(run)).collect();
    let all_held = run.failed.iter().all(|(reason, count)| reason == "held" || *count == 0);
    for name in run.contention.names.iter().filter(|name| all_held && name.is_forgotten()) {
        remarks.push(format!(
            "Nobody got {}: another program holds its lock, or has left it behind.",
            name.name
        ));
    }
    let pauses = run.parameters.faults.iter().filter(|fault| fault.fault == "pause-node");
    let longest_ms = pauses.map(|fault| fault.length_ms).max();
    if let Some(longest_ms) = longest_ms.filter(|longest_ms| *longest_ms <= run.parameters.ttl_ms) {
        remarks.push(format!(
            "No pause is longer than the TTL: the longest takes {}, and the TTL is {}. This run cannot show a stale holder.",
            length(longest_ms),
            length(run.parameters.ttl_ms)
        ));
    }
    remarks.extend(left_out(run));
    remarks.extend(sharing(run));
    remarks
}

/// Says if the program was built without optimisation.
pub(crate) fn debug_build(run: &Run) -> Option<String> {
    let slow = run.environment.profile == "debug";
    slow.then(|| "This is a debug build, so times are too long. Build loadgen with --release.".to_owned())
}

/// Names the faults that the lock was spared.
pub(crate) fn left_out(run: &Run) -> Option<String> {
    let faults = &run.parameters.faults_left_out;
    (!faults.is_empty()).then(|| {
        format!(
            "The lock {} ran without faults that it cannot have: {}.",
            lock_name(&run.lock),
            faults.join(", ")
        )
    })
}

/// Describes the load and the faults in one line.
pub(crate) fn workload(run: &Run) -> String {
    let Parameters {
        rate_per_s, duration_ms, keys, skew, arrivals, hold_us, ttl_ms, faults, profile, ..
    } = &run.parameters;
    let profile = if profile == "constant" { String::new() } else { format!(" ({profile})") };
    format!(
        "{} lock, scenario {}: {} nodes, {} ({skew}), {} {arrivals}{profile} for {}, held for {} ms, TTL {}, {}, seed {}",
        lock_name(&run.lock),
        run.scenario,
        run.nodes,
        counted(u64::from(*keys), "name"),
        per_second(*rate_per_s),
        length(*duration_ms),
        ms(Some(*hold_us as f64)),
        length(*ttl_ms),
        fault_kinds(faults),
        run.seed,
    )
}

/// The number and length of faults of each kind.
fn fault_kinds(faults: &[FaultParameters]) -> String {
    let mut kinds: BTreeMap<&str, Vec<u64>> = BTreeMap::new();
    for fault in faults {
        kinds.entry(&fault.fault).or_default().push(fault.length_ms);
    }
    let described = kinds.into_iter().map(|(kind, lengths_ms)| {
        let (shortest, longest) =
            (lengths_ms.iter().min().unwrap_or(&0), lengths_ms.iter().max().unwrap_or(&0));
        let count = lengths_ms.len();
        match (*shortest, *longest) {
            (_, 0) => format!("{count} x {kind}"),
            (shortest, longest) if shortest == longest => format!("{count} x {kind} of {}", length(longest)),
            (shortest, longest) => format!("{count} x {kind} of {} to {}", length(shortest), length(longest)),
        }
    });
    let described = described.collect::<Vec<_>>().join(", ");
    if described.is_empty() { "no faults".to_owned() } else { described }
}

/// Describes what remains undecided because several machines' clocks differ.
fn sharing(run: &Run) -> Vec<String> {
    let ms = |us: f64| decimal(us / 1e3);
    let mut sentences = Vec::new();
    if let Some(shard) = run.shard {
        sentences.push(format!(
            "This is shard {shard}: the figures are those of its nodes. `loadgen merge` combines the shards and checks \
             between them."
        ));
    }
    if let Some(merged) = &run.merged {
        sentences.push(format!(
            "{} machines shared the run. They began within {} ms, and their clocks may disagree by {} ms.",
            merged.machines.len(),
            ms(merged.starts_apart_us),
            ms(merged.clocks_disagree_by_us)
        ));
    }
    if let Some(undecided) = &run.safety.undecided {
        sentences.push(format!(
            "Undecided: {} of {} grants came within {} ms of another machine's lease. Their overlaps are not counted.",
            whole(undecided.exclusion_violations.count),
            whole(undecided.exclusion_violations.of),
            ms(undecided.margin_us)
        ));
    }
    sentences
}

/// Acquisitions that were not granted, by reason and endpoint.
pub(crate) fn failures(run: &Run) -> Table {
    let mut table = Table::new(["not granted", "endpoint", "cause", "count"]);
    for (reason, count) in run.failed.iter().filter(|(_, count)| **count > 0) {
        table.row([reason.replace('_', " "), String::new(), String::new(), whole(*count)]);
        let causes = run.failures.causes.iter().filter(|cause| cause.reason == *reason);
        for cause in causes.take(CAUSES_SHOWN) {
            table.row([String::new(), cause.endpoint.to_string(), cause.cause.clone(), whole(cause.count)]);
        }
    }
    table
}

/// The names with the most refusals and the most contention.
pub(crate) fn names(run: &Run) -> Table {
    let mut table = Table::new(["name", "acquisitions, warm-up included", "not granted", "met a holder"]);
    for name in &run.contention.names {
        let counts = [name.acquisitions, name.not_granted, name.met_a_holder].map(whole);
        table.row([name.name.clone()].into_iter().chain(counts));
    }
    table
}

pub(crate) fn latencies(run: &Run) -> Table {
    let phases = &run.latency_us;
    let rows = [
        ("acquire, granted ones only", &phases.acquire),
        ("one attempt", &phases.attempt),
        ("hold", &phases.hold),
        ("renew", &phases.renew),
        ("release", &phases.release),
        ("hand-over to a waiter", &run.contention.handoff_us),
        ("loss notice after the deadline", &phases.loss_notice),
        ("last write after the deadline", &run.safety.late_act_us),
        ("sent late", &phases.due_to_sent),
    ];
    let mut table = Table::new(["latency in ms", "p50", "p90", "p99", "p99.9", "max", "count"]);
    for (name, Latency { p50, p90, p99, p999, max, count }) in rows {
        if *count > 0 {
            table.row([name.to_owned(), ms(*p50), ms(*p90), ms(*p99), ms(*p999), ms(*max), whole(*count)]);
        }
    }
    table
}

pub(crate) fn safety(run: &Run) -> Table {
    let safety = &run.safety;
    let others = [
        ("stale-holder overlaps", Some(&safety.stale_holder_overlaps)),
        ("stale writes", Some(&safety.stale_writes)),
        ("unknown outcomes", Some(&safety.unknown_outcomes)),
    ];
    let done_twice = safety.done_twice.as_ref().map(|count| ("work done twice", Some(count)));
    let mut table = Table::new(["safety, warm-up included", "count", "of", "rate", "95 % bound"]);
    for (name, count) in safety.must_be_zero().into_iter().chain(done_twice).chain(others) {
        let cells = match count {
            Some(Count { count, of, rate, upper_95 }) => {
                [whole(*count), whole(*of), percent(*rate), percent(*upper_95)]
            }
            None => ["no tokens", NOTHING, NOTHING, NOTHING].map(str::to_owned),
        };
        table.row([name.to_owned()].into_iter().chain(cells));
    }
    table
}

/// Contention, renewals, used resources, and the conditions of the run.
pub(crate) fn facts(run: &Run) -> Vec<(&'static str, String)> {
    let number = |number: Option<f64>| number.map_or_else(|| NOTHING.to_owned(), decimal);
    let (contention, renewals, usage) = (&run.contention, &run.renewals, &run.usage);
    let met = contention
        .met_a_holder
        .as_ref()
        .map_or_else(String::new, |met| format!("{} of the acquisitions met a holder, ", percent(met.rate)));
    let (retries, fairness) = (number(contention.retries_per_grant), number(contention.jain_fairness));
    let mut facts = vec![
        (
            "rate",
            format!("{} offered, {} granted", per_second(run.offered_per_s), per_second(run.achieved_per_s)),
        ),
        ("contention", format!("{met}{retries} retries per grant, fairness {fairness} (1 is fair)")),
    ];
    if renewals.attempted > 0 {
        facts.push((
            "renewals",
            format!(
                "{} of {} succeeded, {} by grace locks, at least {} ms before the deadline",
                whole(renewals.succeeded),
                whole(renewals.attempted),
                whole(renewals.grace),
                ms(renewals.slack_us.min)
            ),
        ));
    }
    if run.unconfirmed_releases > 0 {
        facts.push((
            "releases",
            format!(
                "no majority confirmed {} in time; those locks ended with their TTL",
                counted(run.unconfirmed_releases, "release")
            ),
        ));
    }
    facts.push((
        "processor time",
        format!(
            "{} s by the nodes, {} s by the servers, {} s by other processes; {} MiB of memory",
            decimal(usage.client_cpu_s),
            number(usage.server_cpu_s),
            number(usage.other_cpu_s),
            decimal(usage.client_rss_mib)
        ),
    ));
    let Environment { commit, dirty, compiler, profile, cpu, cores, kernel, server, .. } = &run.environment;
    let commit = commit.as_deref().map_or("unknown commit", |commit| commit.get(..12).unwrap_or(commit));
    let changes = if *dirty == Some(true) { " with changes" } else { "" };
    facts.push(("build", format!("{profile}, {commit}{changes}, {compiler}")));
    facts.push((
        "machine",
        format!(
            "{}, {}, {kernel}",
            cpu.as_deref().unwrap_or("unknown processor"),
            counted((*cores).into(), "core")
        ),
    ));
    if let Some(ServerInfo { version, settings }) = server {
        let settings = settings.iter().map(|(name, value)| format!(", {name}={value:?}"));
        facts.push(("servers", version.clone() + &settings.collect::<String>()));
    }
    facts
}
