//! `loadgen merge`: combines the shards of a run. Counts are added, histograms merged exactly, and one
//! checker processes all histories.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use clap::Args;
use loadgen_engine::checker::{Checker, Event, Findings, HistoryReader, Machines};
use loadgen_engine::shards::{Clock, HISTORY_FILE, SHARD_FILE, ShardFile};
use loadgen_record::text_file::{RUN_FILE_MIB_MAX, read_text};
use loadgen_record::{
    Count, Delays, Error, Exit, ExtraFiles, FailureCause, FaultLine, LatencyTable, Machine, Merged,
    Objection, Phase, Record, RenewalRate, Renewals, Run, Server, Stage, Timeline, Usage, Violations,
};
use loadgen_report::comparison::workload_differences;
use loadgen_report::save_run;

use super::options::{SummaryArgs, exit_status};

/// Further late events say nothing new.
const TROUBLES_MAX: usize = 20;
/// That of leasehold, unless `LEASEHOLD_NAMESPACE` names another.
const DEFAULT_NAMESPACE: &str = "lh";
const NO_CLOCK: &str = "no endpoint's clock was read by all shards, so their times cannot be compared";

#[derive(Debug, Args)]
#[command(after_help = concat!("\
Example, on two machines and then on either:
  loadgen run --shard 1/2 --start-at 2026-11-25T12:00:00Z --endpoints URL,URL,URL --out a
  loadgen run --shard 2/2 --start-at 2026-11-25T12:00:00Z --endpoints URL,URL,URL --out b
  loadgen merge a b

The summary says how far the machines' clocks may disagree. loadgen cannot see an overlap of two leases that \
is shorter than that error, so set --hold to several times the error. If leases are held for less than the \
error, the status is 2.

", exit_status!()))]
pub(crate) struct MergeArgs {
    /// All shards, or folders to search for them
    #[arg(required = true, value_name = "SHARD")]
    shards: Vec<PathBuf>,
    /// Folder for results
    #[arg(long, value_name = "DIR", default_value = "results")]
    out: PathBuf,
    #[command(flatten)]
    summary: SummaryArgs,
}

#[derive(Debug)]
struct Part {
    folder: PathBuf,
    file: ShardFile,
    record: Record,
}

impl Part {
    fn read(folder: &Path) -> Result<Self, Error> {
        let folder = folder.parent().filter(|_| folder.is_file()).unwrap_or(folder);
        let path = folder.join(SHARD_FILE);
        let text = read_text(&path, RUN_FILE_MIB_MAX).map_err(|reason| {
            format!(
                "{} is not a shard of a run: {reason}; `loadgen run --shard` writes {SHARD_FILE}",
                folder.display()
            )
        })?;
        let file =
            serde_json::from_str(&text).map_err(|error| format!("{} is damaged: {error}", path.display()))?;
        Ok(Self { folder: folder.to_owned(), file, record: Record::read(folder)? })
    }
}

/// Combines shards, saves the whole run, and prints its summary.
pub(super) fn run(args: &MergeArgs) -> Result<Exit, Error> {
    let mut parts = loadgen_record::search_shards(&args.shards)?
        .iter()
        .map(|folder| Part::read(folder))
        .collect::<Result<Vec<_>, _>>()?;
    check(&mut parts)?;
    loadgen_record::check_writable(&args.out)?;
    let common = CommonClock::of(&parts).ok_or(NO_CLOCK)?;
    let (findings, troubles) = check_histories(&parts, &common)?;
    let (mut timeline, mut perfect_queue) = (Timeline::default(), Timeline::default());
    let all_have_a_queue = parts.iter().all(|part| part.record.run.latency_us.perfect_queue.is_some());
    for part in &parts {
        timeline.add_all(&part.record.timeline)?;
        if all_have_a_queue {
            perfect_queue.add_all(&part.record.perfect_queue)?;
        }
    }
    let mut run =
        sum(&parts, &timeline, &perfect_queue, &findings, troubles, &common).ok_or(NO_CLOCK)?.judged();
    let warm_up_ns = run.parameters.warm_up_ms.saturating_mul(1_000_000);
    let starts = parts.iter().zip(&common.clocks).map(|(part, clock)| common.ns(clock, part.file.start_ns));
    let started_ns = starts.min().map(|start_ns| start_ns.saturating_add(warm_up_ns));
    run.grant_pauses = started_ns.map(|started_ns| findings.grant_pauses(started_ns, run.measured_ms()));
    let mut faults: Vec<FaultLine> =
        parts.iter().flat_map(|part| part.record.faults.iter().cloned()).collect();
    faults.sort_by(|a, b| a.actual_start_ms.total_cmp(&b.actual_start_ms));
    let started = loadgen_record::from_rfc3339(&run.started).unwrap_or_else(SystemTime::now);
    let violations = Violations { started_ns, ..findings.violations };
    let extra = ExtraFiles::default();
    let mut record = Record { run, started, timeline, perfect_queue, faults, violations, extra };
    args.summary.print(&record.run);
    let folder = save_run(&mut record, &args.out)?;
    log!("results: {}", folder.display());
    Ok(Exit::of(&record.run))
}

/// Sorts the shards, and checks that they belong to the same run.
fn check(parts: &mut [Part]) -> Result<(), Error> {
    parts.sort_by_key(|part| part.file.shard.number);
    let Some((first, others)) = parts.split_first() else { return Ok(()) };
    for other in others {
        let (a, b) = (first.folder.display(), other.folder.display());
        let [of_a, of_b] = [first, other].map(names_on_servers);
        if of_a != of_b {
            return Err(format!(
                "{a} and {b} did not share their names on the servers, so their leases never met: {of_a} against \
                 {of_b}; run all shards with the same version and LEASEHOLD_NAMESPACE"
            )
            .into());
        }
        let differences = differences(first, other);
        if !differences.is_empty() {
            return Err(format!("{a} and {b} are not shards of one run: {}", differences.join(", ")).into());
        }
    }
    let numbers: Vec<u32> = parts.iter().map(|part| part.file.shard.number).collect();
    if let Some(twice) = numbers.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(format!("shard {} is given twice", twice[0]).into());
    }
    let of = first.file.shard.of;
    let missing = (1..=of).filter(|number| !numbers.contains(number)).map(|number| number.to_string());
    let missing = missing.collect::<Vec<_>>().join(", ");
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!("shards {missing} of {of} are missing; give the folders of all").into())
}

/// Describes where a shard's leases were on the servers.
fn names_on_servers(part: &Part) -> String {
    let Run { prefix, namespace, .. } = &part.record.run;
    format!("prefix {prefix:?} in the namespace {:?}", namespace.as_deref().unwrap_or(DEFAULT_NAMESPACE))
}

fn differences(a: &Part, b: &Part) -> Vec<String> {
    let mut differences = workload_differences(&a.record.run, &b.record.run);
    let facts = |part: &Part| {
        let (file, run) = (&part.file, &part.record.run);
        let environment = &run.environment;
        [
            ("lock", run.lock.clone()),
            ("program", format!("{:?}", run.program)),
            ("pairs", format!("{:?}", run.parameters.pairs)),
            ("poll_us", format!("{:?}", run.parameters.poll_us)),
            ("seed", run.seed.to_string()),
            ("number of shards", file.shard.of.to_string()),
            ("start", file.start_at.clone()),
            ("endpoints", file.endpoints.join(" ")),
            ("version", format!("{} {}", file.version, file.schema)),
            ("build", format!("{:?} {:?} {}", environment.commit, environment.dirty, environment.profile)),
        ]
    };
    let pairs = facts(a).into_iter().zip(facts(b)).filter(|(a, b)| a != b);
    differences.extend(pairs.map(|((name, a), (_, b))| format!("{name} ({a} against {b})")));
    differences
}

/// The clock of one endpoint, to which all times are converted.
#[derive(Debug)]
struct CommonClock {
    endpoint: String,
    /// The conversion from each shard's clock.
    clocks: Vec<Clock>,
    errors_ns: Vec<u64>,
    /// Subtracted from all times, to keep them readable.
    base_ns: u64,
}

impl CommonClock {
    /// A steady clock that all shards have read, with the smallest error.
    fn of(parts: &[Part]) -> Option<Self> {
        let endpoints = parts.first()?.file.clocks.iter().map(|log| log.endpoint.clone());
        endpoints
            .filter_map(|endpoint| Self::by(parts, endpoint))
            .min_by_key(|common| (common.clocks.iter().any(|clock| !clock.is_steady()), common.margin_ns()))
    }

    fn by(parts: &[Part], endpoint: String) -> Option<Self> {
        let clock = |part: &Part| {
            let log = part.file.clocks.iter().find(|log| log.endpoint == endpoint)?;
            Clock::through(&log.samples)
        };
        let clocks: Vec<Clock> = parts.iter().map(clock).collect::<Option<_>>()?;
        let pairs = || parts.iter().zip(&clocks);
        let error_ns =
            |(part, clock): (&Part, &Clock)| clock.error_within_ns(part.file.start_ns, part.file.end_ns);
        let errors_ns = pairs().map(error_ns).collect();
        let starts = pairs().map(|(part, clock)| clock.endpoint_ns(part.file.start_ns));
        let base_ns = starts.min()?.saturating_sub(1_000_000_000);
        Some(Self { endpoint, clocks, errors_ns, base_ns })
    }

    /// How much the times of two shards may differ: the sum of the two largest errors.
    fn margin_ns(&self) -> u64 {
        let mut errors_ns = self.errors_ns.clone();
        errors_ns.sort_unstable_by(|a, b| b.cmp(a));
        if errors_ns.len() < 2 { 0 } else { errors_ns[0].saturating_add(errors_ns[1]) }
    }

    fn ns(&self, clock: &Clock, local_ns: u64) -> u64 {
        clock.endpoint_ns(local_ns).saturating_sub(self.base_ns)
    }
}

/// Checks all histories with one checker. Also returns reasons why the findings are incomplete.
fn check_histories(parts: &[Part], common: &CommonClock) -> io::Result<(Findings, Vec<String>)> {
    struct Reading<'a> {
        machine: u32,
        clock: &'a Clock,
        reader: HistoryReader,
        /// `None` at the end of the history.
        horizon_ns: Option<u64>,
    }
    let count = u32::try_from(parts.len()).unwrap_or(u32::MAX);
    let mut checker = Checker::new(Machines::sharing(count, common.margin_ns()));
    let mut troubles = Vec::new();
    let mut readings = Vec::new();
    for (machine, (part, clock)) in (0..).zip(parts.iter().zip(&common.clocks)) {
        let reader = HistoryReader::open(&part.folder.join(HISTORY_FILE))?;
        readings.push(Reading { machine, clock, reader, horizon_ns: Some(0) });
    }
    // Read the history that is furthest behind, so that the checker keeps as little as possible.
    while let Some(reading) = readings
        .iter_mut()
        .filter(|reading| reading.horizon_ns.is_some())
        .min_by_key(|reading| reading.horizon_ns)
    {
        match reading
            .reader
            .next_event()?
            .on_clock(reading.machine, |local_ns| common.ns(reading.clock, local_ns))
        {
            Event::End => reading.horizon_ns = None,
            Event::Horizon(horizon_ns) => reading.horizon_ns = reading.horizon_ns.max(Some(horizon_ns)),
            event => {
                if let Err(late) = checker.take(event)
                    && troubles.len() < TROUBLES_MAX
                {
                    troubles.push(late.to_string());
                }
                continue;
            }
        }
        if let Some(horizon_ns) = readings.iter().filter_map(|reading| reading.horizon_ns).min() {
            checker.take(Event::Horizon(horizon_ns)).map_err(io::Error::other)?;
        }
    }
    Ok((checker.finish(), troubles))
}

/// The results of the whole run. `None` if there are no shards.
fn sum(
    parts: &[Part],
    timeline: &Timeline,
    perfect_queue: &Timeline,
    findings: &Findings,
    troubles: Vec<String>,
    common: &CommonClock,
) -> Option<Run> {
    let runs = || parts.iter().map(|part| &part.record.run);
    let first = runs().next()?;
    let total = |count: fn(&Run) -> u64| runs().map(count).sum::<u64>();
    let summed = |number: fn(&Run) -> f64| runs().map(number).sum::<f64>();
    let (attempted, granted) = (total(|run| run.attempted), total(|run| run.granted));
    let (renewals, renewed) = (total(|run| run.renewals.attempted), total(|run| run.renewals.succeeded));
    let attempts = timeline.latency(Phase::Attempt).count;
    let objections = runs().flat_map(Run::objections).map(|(code, sentence)| (code, sentence.to_owned()));
    let troubles = troubles.into_iter().map(|trouble| (Objection::Trouble, trouble));
    let (invalid_codes, invalid_because) = objections.chain(troubles).unzip();
    let mut failed: BTreeMap<String, u64> = BTreeMap::new();
    let mut failures = first.failures.clone();
    for run in runs() {
        for (reason, count) in &run.failed {
            *failed.entry(reason.clone()).or_default() += count;
        }
    }
    for run in runs().skip(1) {
        for (reason, counts) in &run.failures.over_time {
            let sums = failures.over_time.entry(reason.clone()).or_insert_with(|| vec![0; counts.len()]);
            sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
        }
        for cause in &run.failures.causes {
            let same = |known: &&mut FailureCause| {
                (&known.reason, known.endpoint, &known.cause) == (&cause.reason, cause.endpoint, &cause.cause)
            };
            match failures.causes.iter_mut().find(same) {
                Some(known) => known.count += cause.count,
                None => failures.causes.push(cause.clone()),
            }
        }
    }
    let delays = Delays {
        count: total(|run| run.renewals.rate.map_or(0, |rate| rate.delayed.count)),
        total_us: total(|run| run.renewals.rate.map_or(0, |rate| rate.delayed.total_us)),
    };
    let [ttl, length] = [first.parameters.ttl_ms, first.parameters.duration_ms].map(Duration::from_millis);
    Some(Run {
        started: runs().map(|run| run.started.clone()).min()?,
        servers: servers(parts),
        invalid_because,
        invalid_codes: Some(invalid_codes),
        intervals_by_due_time: runs().all(|run| run.intervals_by_due_time),
        complete: runs().all(|run| run.complete),
        offered_per_s: summed(|run| run.offered_per_s),
        achieved_per_s: summed(|run| run.achieved_per_s),
        granted_in_time: runs().map(|run| run.granted_in_time).sum(),
        attempted,
        granted,
        grantable: runs().find_map(|run| run.grantable),
        failed,
        failures,
        latency_us: LatencyTable::of(timeline, attempted, perfect_queue),
        stages: first.stages.iter().map(|stage| Stage::of(timeline, stage.start_s..stage.end_s)).collect(),
        trace_names: runs().flat_map(|run| run.trace_names.clone()).collect(),
        round_trip_us: runs().filter_map(|run| run.round_trip_us).reduce(f64::max),
        contention: findings.contention.clone().with_retries(attempts, attempted, granted),
        renewals: Renewals {
            attempted: renewals,
            succeeded: renewed,
            slack_us: timeline.slack(),
            grace: total(|run| run.renewals.grace),
            rate: RenewalRate::of(timeline, total(|run| run.kept), ttl, length, delays),
            peak_per_100ms: None,
        },
        kept: total(|run| run.kept),
        kept_lost: total(|run| run.kept_lost),
        leases_lost: runs()
            .map(|run| run.leases_lost.clone())
            .collect::<Option<Vec<_>>>()
            .map(|lost| Count::sum(&lost)),
        unconfirmed_releases: total(|run| run.unconfirmed_releases),
        safety: findings.safety.clone(),
        usage: Usage {
            client_cpu_s: summed(|run| run.usage.client_cpu_s),
            server_cpu_s: None,
            busiest_server_cpu_s: None,
            primary_calls: None,
            docker_cpu_s: None,
            other_cpu_s: None,
            others_share: runs().filter_map(|run| run.usage.others_share).reduce(f64::max),
            steal_share: runs().filter_map(|run| run.usage.steal_share).reduce(f64::max),
            machine_share: runs().filter_map(|run| run.usage.machine_share).reduce(f64::max),
            client_rss_mib: summed(|run| run.usage.client_rss_mib),
            request_bytes: runs()
                .map(|run| run.usage.request_bytes.clone())
                .reduce(|sums, bytes| {
                    Some(sums?.iter().zip(bytes?).map(|(sum, bytes)| sum + bytes).collect())
                })
                .flatten(),
        },
        shard: None,
        merged: Some(merged(parts, common)),
        ..first.clone()
    })
}

/// Each server as the shard saw it that had the longest outages of it. `None` for older shards.
fn servers(parts: &[Part]) -> Option<Vec<Server>> {
    let views: Vec<&Vec<Server>> =
        parts.iter().map(|part| part.record.run.servers.as_ref()).collect::<Option<_>>()?;
    let worst = |endpoint: usize| {
        let seen = views.iter().filter_map(|servers| servers.get(endpoint));
        seen.max_by_key(|server| server.no_answer_ms.saturating_add(server.no_vote_ms)).cloned()
    };
    (0..views.first()?.len()).map(worst).collect()
}

fn merged(parts: &[Part], common: &CommonClock) -> Merged {
    let us = |ns: u64| ns as f64 / 1e3;
    let pairs = || parts.iter().zip(&common.clocks);
    let starts = || pairs().map(|(part, clock)| common.ns(clock, part.file.start_ns));
    let apart_ns = starts().max().unwrap_or(0).saturating_sub(starts().min().unwrap_or(0));
    let machine = |(part, error_ns): (&Part, &u64)| Machine {
        shard: part.file.shard,
        attempted: part.record.run.attempted,
        granted: part.record.run.granted,
        clock_known_to_us: us(*error_ns),
        environment: part.record.run.environment.clone(),
    };
    Merged {
        clock: common.endpoint.clone(),
        clocks_disagree_by_us: us(common.margin_ns()),
        starts_apart_us: us(apart_ns),
        machines: parts.iter().zip(&common.errors_ns).map(machine).collect(),
    }
}
