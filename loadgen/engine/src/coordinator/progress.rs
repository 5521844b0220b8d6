//! Shows the progress of a run: several lines that are redrawn on a terminal, or a plain line every five
//! seconds in a pipe.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::{self, Arguments};
use std::io::{self, IsTerminal, stderr};
use std::net::{SocketAddr, TcpListener};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressState, ProgressStyle};
use loadgen_record::text::{Layout, ms, per_second, whole};
use loadgen_record::{Error, OutageKind, Phase, Refusal};
use tokio::time::sleep;

use crate::coordinator::metrics::{Metrics, page};
use crate::coordinator::recorder::RunRecorder;
use crate::plan::Plan;
use crate::system::clock::{duration_ns, now_ns};
use crate::system::locked;

const PERIOD: Duration = Duration::from_millis(500);
const PLAIN_EVERY_NS: u64 = 5_000_000_000;
/// The period over which the rate of grants is averaged.
const RATE_OVER_NS: u64 = 5_000_000_000;
/// From this delay on, the progress says that the checker is behind. Workers report once a second.
const BEHIND_TOLD_S: u64 = 2;

/// The command line's options for progress and metrics.
#[derive(Debug)]
pub struct Watch {
    quiet: bool,
    /// Kept for all runs of a command, so that a scrape between two runs waits for the next one.
    metrics: Option<TcpListener>,
}

impl Watch {
    /// Listens for scrapes, if there is an address for them.
    pub fn listen(quiet: bool, metrics: Option<SocketAddr>) -> Result<Self, Error> {
        if metrics.is_some() && !cfg!(feature = "metrics") {
            return Err(crate::system::left_out("metrics"));
        }
        let listen = |address| {
            TcpListener::bind(address).map_err(|error| {
                format!("--metrics {address}: {error}; choose another port, or 0 for a free one")
            })
        };
        let watch = Self { quiet, metrics: metrics.map(listen).transpose()? };
        if let Some(address) = watch.metrics.as_ref().and_then(|listener| listener.local_addr().ok()) {
            watch.tell(format_args!("metrics: http://{address}/metrics"));
        }
        Ok(watch)
    }

    /// Serves the metrics of one run. Must be called within a runtime.
    pub fn metrics(&self) -> io::Result<Option<Metrics>> {
        self.metrics.as_ref().map(Metrics::start).transpose()
    }

    /// Prints a line, unless `--quiet` is given. Not for warnings.
    pub fn tell(&self, text: Arguments<'_>) {
        if !self.quiet {
            log!("{}", Layout::of(&stderr()).line(&text.to_string()));
        }
    }
}

/// Shows a run on standard error and to Prometheus, until it is dropped.
pub(crate) struct ProgressDisplay<'p> {
    plan: &'p Plan,
    start_ns: u64,
    quiet: bool,
    /// The progress bar, and the lines below it.
    bar: Option<(ProgressBar, Arc<Mutex<String>>)>,
    metrics: Option<&'p Metrics>,
}

impl<'p> ProgressDisplay<'p> {
    pub(crate) fn new(plan: &'p Plan, start_ns: u64, watch: &Watch, metrics: Option<&'p Metrics>) -> Self {
        let quiet = watch.quiet;
        let bar = (!quiet && stderr().is_terminal()).then(|| bar(plan));
        Self { plan, start_ns, quiet, bar, metrics }
    }

    pub(crate) async fn show(&self, recorder: &RefCell<RunRecorder>) {
        if self.quiet && self.metrics.is_none() {
            return;
        }
        let mut next_line_ns = PLAIN_EVERY_NS;
        let mut grants = VecDeque::from([(self.start_ns, 0)]);
        loop {
            sleep(PERIOD).await;
            let since_ns = now_ns().saturating_sub(self.start_ns);
            let left_ns = self.plan.load.length_ns().saturating_sub(since_ns);
            let recorder = recorder.borrow();
            let (to_ns, so_far) = (recorder.reported_ns(), recorder.counts().grants);
            if grants.back().is_some_and(|(at_ns, _)| *at_ns < to_ns) {
                grants.push_back((to_ns, so_far));
            }
            while grants.len() > 2 && grants[0].0 + RATE_OVER_NS < to_ns {
                grants.pop_front();
            }
            let (from_ns, before) = grants[0];
            let per_s = (to_ns > from_ns).then(|| (so_far - before) as f64 * 1e9 / (to_ns - from_ns) as f64);
            if let Some((bar, text)) = &self.bar {
                bar.set_position(since_ns / 1_000_000);
                *locked(text) = Layout::Terminal.line(&self.lines(&recorder, since_ns, per_s).join("\n"));
            } else if !self.quiet && since_ns >= next_line_ns {
                next_line_ns += PLAIN_EVERY_NS;
                let left_s = left_ns.div_ceil(1_000_000_000);
                let line =
                    format!("{left_s:>4} s left | {}", self.lines(&recorder, since_ns, per_s).join(" | "));
                // A full pipe must not delay the run.
                drop(tokio::task::spawn_blocking(move || log!("{line}")));
            }
            if let Some(metrics) = self.metrics {
                metrics.show(page(self.plan, &recorder, self.plan.offered_per_s(since_ns), left_ns));
            }
        }
    }

    /// One line each for load, latency, every cause of refusals, faults and safety.
    fn lines(&self, recorder: &RunRecorder, since_ns: u64, granted_per_s: Option<f64>) -> Vec<String> {
        let offered = per_second(self.plan.offered_per_s(since_ns));
        let load = match granted_per_s {
            _ if since_ns < self.plan.load.measured_ns().0 => format!("{offered} offered, warming up"),
            _ if since_ns > self.plan.load.length_ns() => format!("{offered} offered, the load has ended"),
            Some(granted_per_s) => format!("{offered} offered, {} granted", per_second(granted_per_s)),
            None => format!("{offered} offered"),
        };
        let refusals = self.refusals(recorder);
        // The summary's p99 counts refusals as the slowest.
        let of = if refusals.is_empty() { "" } else { " of grants" };
        let p99 =
            recorder.timeline.latency(Phase::Acquire).p99.map(|us| format!("p99{of} {} ms, ", ms(Some(us))));
        let latency =
            format!("{}{} waiting", p99.unwrap_or_default(), whole(recorder.sum(|worker| worker.waiting)));
        [vec![load, latency], refusals, vec![faults(recorder), safety(recorder)]].concat()
    }

    fn refusals(&self, recorder: &RunRecorder) -> Vec<String> {
        let [wait_ms, ttl_ms] =
            [self.plan.load.wait, self.plan.load.ttl].map(|time| duration_ns(time) / 1_000_000);
        let (causes, is_program) = (recorder.failures().causes, self.plan.lock.program.is_some());
        let line = |(code, count)| {
            let error = causes.iter().find(|cause| cause.reason == code).map(|cause| cause.cause.as_str());
            format!(
                "{} not granted: {}",
                whole(count),
                Refusal { code, wait_ms, ttl_ms, error, is_program }.cause()
            )
        };
        recorder.failed().map(line).collect()
    }
}

/// The active faults, and the servers that are out, planned or not.
fn faults(recorder: &RunRecorder) -> String {
    let planned =
        recorder.faults_active().into_iter().map(|(name, targets)| format!("{name}: {}", targets.join(", ")));
    let outages = recorder.outages_now().map(|(endpoint, kind)| match kind {
        OutageKind::NoAnswer => format!("endpoint {endpoint} does not answer"),
        OutageKind::NoVote => format!("endpoint {endpoint} does not vote"),
    });
    planned
        .chain(outages)
        .reduce(|all, next| format!("{all}; {next}"))
        .unwrap_or_else(|| "no fault active".to_owned())
}

/// What the checker has found. While it is far behind, a zero would say more than it knows.
fn safety(recorder: &RunRecorder) -> String {
    let (found, behind_s) = (recorder.safety(), recorder.unchecked_ns() / 1_000_000_000);
    let is_behind = behind_s >= BEHIND_TOLD_S;
    let unchecked = if is_behind { recorder.checker.unchecked_doubles() } else { 0 };
    let counts = [
        (found.exclusion_violations.count + unchecked, "double acquisitions"),
        (found.stale_holder_overlaps.count, "stale-holder overlaps"),
        (found.stale_writes.count, "stale writes"),
    ];
    let counts = counts.into_iter().filter(|(count, _)| *count > 0 || !is_behind);
    let counts =
        counts.map(|(count, what)| format!("{} {what}", whole(count))).collect::<Vec<_>>().join(", ");
    match (is_behind, counts.is_empty()) {
        (false, _) => counts,
        (true, true) => format!("the last {behind_s} s are not checked yet; no violation before"),
        (true, false) => format!("at least {counts}; the last {behind_s} s are not checked yet"),
    }
}

impl Drop for ProgressDisplay<'_> {
    fn drop(&mut self) {
        if let Some((bar, _)) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

/// Draws a progress bar on a separate thread, so that a blocked terminal does not delay the run.
fn bar(plan: &Plan) -> (ProgressBar, Arc<Mutex<String>>) {
    let text = Arc::<Mutex<String>>::default();
    let shown = Arc::clone(&text);
    let lines = move |_: &ProgressState, out: &mut dyn fmt::Write| {
        out.write_str(&locked(&shown)).unwrap_or_default();
    };
    let title = format!("{}, scenario {}, seed {}", plan.lock.title, plan.scenario, plan.seed);
    let style = ProgressStyle::with_template("{prefix} [{bar:20}] {eta} left\n{lines}");
    let style = style.unwrap_or_else(|_| ProgressStyle::default_bar()).with_key("lines", lines);
    let bar = ProgressBar::new(plan.load.length_ns() / 1_000_000)
        .with_style(style.progress_chars("=> "))
        .with_prefix(title);
    bar.enable_steady_tick(PERIOD);
    (bar, text)
}
