//! The process that makes a run: it starts the workers, injects the faults, and writes the record.
//!
//! - `control`: begins and ends the run. `processes`: starts and pauses the workers. `faults`: injects the faults.
//! - `recorder`: collects the workers' reports. `progress`, `metrics`: display them. `results`: makes the record.
//! - `usage`, `environment`, `arguments`: the resources used, the machine, and the command line.

mod arguments;
mod control;
mod environment;
mod faults;
mod metrics;
mod processes;
mod progress;
mod recorder;
mod results;
mod usage;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use loadgen_record::text::{Layout, percent};
use loadgen_record::{Environment, Error, ExtraFiles, Record, ServerInfo};

use crate::checker::HistoryWriter;
use crate::locks::{Needs, namespace};
use crate::plan::Plan;
use crate::probe::Probe;
use crate::servers::{Servers, without_password};
use crate::shards::{ClockLog, ClockWatch, HISTORY_FILE, SHARD_FILE, ShardFile, StartAt};
use crate::system::Interrupted;
use crate::system::clock::{now_ns, time_until};
use crate::system::process::Interrupts;
use control::{Connected, Share};
use faults::proxies::Links;
use faults::round_trip::RoundTripMeter;
pub use progress::Watch;
use results::{Circumstances, grantable, sum_up};
use usage::UsageMeter;

/// How many arrivals decide about a warning before the run. More would delay its start.
const FORESEEN_MAX: usize = 2_000_000;

/// Runs a plan on these servers.
pub async fn execute(
    plan: &Plan,
    servers: &Servers,
    max_p99: Option<Duration>,
    watch: &Watch,
    interrupts: &mut Interrupts,
) -> Result<Record, Error> {
    execute_shared(plan, servers, max_p99, watch, interrupts, None).await
}

/// Like [`execute`]. If several machines share the run, all begin at the same time, and each keeps its
/// history.
#[inline(never)]
pub fn execute_shared<'a>(
    plan: &'a Plan,
    servers: &'a Servers,
    max_p99: Option<Duration>,
    watch: &'a Watch,
    interrupts: &'a mut Interrupts,
    shared: Option<(StartAt, &'a Path)>,
) -> LocalBoxFuture<'a, Result<Record, Error>> {
    // Without the box, each crate that awaits this would compile the coordinator and the Redis driver again.
    Box::pin(async move {
        let setup = plan.setup(0, &servers.urls(), Probe::new(false));
        let may_lack_set = servers.are_given() && plan.lock.is_leasehold();
        let own = if may_lack_set { namespace::make_own(&setup, shared.is_some()).await? } else { None };
        let Some(own) = own else {
            return coordinate(plan, servers, max_p99, watch, interrupts, shared).await;
        };
        watch.tell(format_args!(
            "these servers have no set, so the run makes one of its own, and removes it afterwards"
        ));
        let plan = Plan { namespace: Some(own.clone()), ..plan.clone() };
        let record = coordinate(&plan, servers, max_p99, watch, interrupts, shared).await;
        namespace::remove(&setup, &own).await;
        record
    })
}

async fn coordinate(
    plan: &Plan,
    servers: &Servers,
    max_p99: Option<Duration>,
    watch: &Watch,
    interrupts: &mut Interrupts,
    shared: Option<(StartAt, &Path)>,
) -> Result<Record, Error> {
    let mut plan = plan.on(servers.urls());
    let links = Links::start(&mut plan, servers)?;
    let plan = Arc::new(plan);
    let is_one_of_own =
        plan.lock.needs == Needs::First && !servers.are_given() && plan.topology.cluster_sets().is_none();
    let which = if is_one_of_own && plan.endpoints.len() > 1 { "the first of " } else { "" };
    watch.tell(format_args!("{} lock on {which}{servers}", plan.lock.title));
    if let Some(namespace) = &plan.namespace {
        watch.tell(format_args!("leasehold's namespace is {namespace}"));
    }
    if let share @ Some(_) = grantable(&plan, FORESEEN_MAX) {
        let warning =
            format!("warning: even a perfect queue would grant only {} of this load", percent(share));
        log!("{}", Layout::of(&std::io::stderr()).line(&warning));
    }
    faults::cache::prepare(&plan, servers).await?;
    let setup = plan.setup(0, &plan.endpoints, Probe::new(false));
    if !plan.endpoints.is_empty() {
        tokio::select! {
            prepared = (plan.lock.prepare)(&setup) => prepared?,
            () = interrupts.next() => return Err(Interrupted.into()),
        }
    }
    let server = servers.inspect().await.map(|(version, settings)| ServerInfo {
        version,
        image: servers.image(),
        settings,
    });
    let clocks = shared.map(|_| ClockWatch::start(&plan.endpoints)).transpose()?;
    let share = match (&clocks, shared) {
        (Some(clocks), Some((start_at, results))) => {
            let (start_ns, by) = clocks.when(start_at).await?;
            let left_s = time_until(start_ns).as_secs_f64();
            watch.tell(format_args!("shard {} begins in {left_s:.1} s by the clock of {by}", plan.shard));
            Some(Share { start_ns, history: HistoryWriter::create(results)? })
        }
        _ => None,
    };
    let environment = environment::this_machine(server);
    UsageMeter::look(servers, &links, environment.cores).await;
    let metrics = watch.metrics()?;
    let connected = Connected::start(&plan, servers, interrupts).await?;
    let environment = Environment { real_time: Some(connected.real_time), ..environment };
    let program = connected.program.clone();
    if let Some(program) = &program {
        watch.tell(format_args!("{}: {program}", plan.lock.title));
    }
    let meter = UsageMeter::start(servers, &links).await;
    let round_trips = RoundTripMeter::start(plan.latency).await?;
    let shown = (watch, metrics.as_ref());
    let mut recorder = connected.coordinate(servers, &links, shown, interrupts, share).await?;
    let usage = meter.stop(servers, &links, &recorder, environment.cores).await;
    let round_trip = round_trips.map(RoundTripMeter::stop).transpose().unwrap_or_else(|error| {
        recorder.trouble(format!("the round trip could not be measured: {error}"));
        None
    });
    if let Some(metrics) = metrics.filter(|_| !recorder.interrupted) {
        let page = metrics::page(&plan, &recorder, 0.0, 0);
        tokio::select! {
            () = metrics.finish(page) => {}
            () = interrupts.next() => {}
        }
    }
    let mut extra = ExtraFiles::default();
    if let (Some(clocks), Some((start_at, _))) = (clocks, shared) {
        let file = shard_file(&plan, start_at, (recorder.start_ns, now_ns()), clocks.finish()?);
        extra.files.push((SHARD_FILE.to_owned(), serde_json::to_vec(&file)?));
        extra.moved.extend(recorder.finish_history().map(|history| (HISTORY_FILE.to_owned(), history)));
    }
    let in_memory = servers.memory().is_some();
    let given_servers = servers.are_given();
    let circumstances =
        Circumstances { environment, program, usage, round_trip, given_servers, max_p99, in_memory };
    Ok(sum_up(recorder, circumstances, extra))
}

fn shard_file(
    plan: &Plan,
    start_at: StartAt,
    (start_ns, end_ns): (u64, u64),
    clocks: Vec<ClockLog>,
) -> ShardFile {
    let (schema, version) = ShardFile::version();
    let endpoints = plan.endpoints.iter().map(|url| without_password(url)).collect();
    let start_at = start_at.to_string();
    ShardFile { schema, version, shard: plan.shard, start_at, endpoints, start_ns, end_ns, clocks }
}
