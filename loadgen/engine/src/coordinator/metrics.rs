//! Serves the metrics of a run in progress to Prometheus.

use std::fmt::Display;
use std::future::ready;
use std::io;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
#[cfg(feature = "metrics")]
use http_body_util::Full;
#[cfg(feature = "metrics")]
use hyper::body::{Bytes, Incoming};
#[cfg(feature = "metrics")]
use hyper::{Request, Response, StatusCode};
use leasehold::internal::prometheus::{self, Kind, Label};
use loadgen_record::Phase;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use crate::coordinator::recorder::RunRecorder;
use crate::plan::Plan;
use crate::system::locked;

/// The timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The time between two scrapes, if there was only one. This is what most servers are set to.
const SCRAPE_EVERY: Duration = Duration::from_secs(15);
/// The longest wait for the last scrape.
const LAST_SCRAPE_MAX: Duration = Duration::from_secs(60);
/// Upper bounds of the buckets, in microseconds.
const BOUNDS_US: [u64; 17] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000, 30_000_000,
];

/// Serves `/metrics` until it is dropped.
pub struct Metrics {
    shown: Arc<Mutex<Shown>>,
    /// Notified after the last page was sent.
    done: Arc<Notify>,
    server: AbortHandle,
}

/// What the next scrape gets, and when the last ones came.
#[derive(Default)]
struct Shown {
    page: String,
    is_last: bool,
    was_last_read: bool,
    scraped: Option<Instant>,
    every: Option<Duration>,
}

impl Metrics {
    /// Must be called within a runtime.
    pub(crate) fn start(listener: &TcpListener) -> io::Result<Self> {
        let listener = listener.try_clone()?;
        listener.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let (shown, done) = <(Arc<Mutex<Shown>>, Arc<Notify>)>::default();
        let server = tokio::spawn(serve(listener, Arc::clone(&shown), Arc::clone(&done)));
        Ok(Self { shown, done, server: server.abort_handle() })
    }

    /// Sets the content for the next scrape.
    pub(crate) fn show(&self, page: String) {
        locked(&self.shown).page = page;
    }

    /// Sets the final content. If somebody has scraped before, this waits for the next scrape.
    pub(crate) async fn finish(&self, page: String) {
        let patience = {
            let mut shown = locked(&self.shown);
            (shown.page, shown.is_last) = (page, true);
            shown.scraped.map(|_| shown.every.unwrap_or(SCRAPE_EVERY) * 3 / 2 + REQUEST_TIMEOUT / 5)
        };
        if let Some(patience) = patience {
            drop(timeout(patience.min(LAST_SCRAPE_MAX), self.done.notified()).await);
        }
    }
}

impl Drop for Metrics {
    fn drop(&mut self) {
        self.server.abort();
    }
}

#[cfg(feature = "metrics")]
async fn serve(listener: tokio::net::TcpListener, shown: Arc<Mutex<Shown>>, done: Arc<Notify>) {
    use hyper::server::conn::http1;
    use hyper::service::service_fn;
    use hyper_util::rt::TokioIo;

    loop {
        // Ignore a client that disconnected before it was accepted.
        let Ok((stream, _)) = listener.accept().await else { continue };
        let service = service_fn(|request: Request<Incoming>| ready(answer(&request, &shown)));
        let mut http = http1::Builder::new();
        let serving = http.keep_alive(false).serve_connection(TokioIo::new(stream), service);
        // Serve one scrape at a time. An error affects only its own client.
        drop(timeout(REQUEST_TIMEOUT, serving).await);
        if locked(&shown).was_last_read {
            done.notify_one();
        }
    }
}

/// Never called, because `--metrics` is rejected earlier.
#[cfg(not(feature = "metrics"))]
async fn serve(_: tokio::net::TcpListener, _: Arc<Mutex<Shown>>, _: Arc<Notify>) {}

#[cfg(feature = "metrics")]
fn answer(request: &Request<Incoming>, shown: &Mutex<Shown>) -> hyper::http::Result<Response<Full<Bytes>>> {
    let (status, body) = if request.uri().path() == "/metrics" {
        let mut shown = locked(shown);
        shown.every = shown.scraped.map(|before| before.elapsed());
        shown.scraped = Some(Instant::now());
        shown.was_last_read = shown.is_last;
        (StatusCode::OK, shown.page.clone())
    } else {
        (StatusCode::NOT_FOUND, "the metrics are at GET /metrics\n".to_owned())
    };
    let response = Response::builder().status(status).header("Content-Type", "text/plain; version=0.0.4");
    response.body(Full::from(body))
}

/// Writes the Prometheus text format. Every sample contains the lock's name, to distinguish the runs of a
/// suite.
struct Page {
    lock: String,
    text: String,
}

impl Page {
    fn family<'l>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (&'l str, &'l str, f64)>,
    ) {
        self.head(if name.ends_with("_total") { Kind::Counter } else { Kind::Gauge }, name, help);
        for (label, value, number) in samples {
            self.sample(name, (!label.is_empty()).then_some((label, value)), number);
        }
    }

    // Writing to a string cannot fail.
    fn head(&mut self, kind: Kind, name: &str, help: &str) {
        prometheus::head(&mut self.text, kind, format_args!("loadgen_{name}"), help).unwrap_or_default();
    }

    fn sample(&mut self, name: &str, label: Option<Label<'_>>, value: impl Display) {
        let labels = [&[("lock", &*self.lock)], label.as_slice()].concat();
        prometheus::sample(&mut self.text, format_args!("loadgen_{name}"), &labels, value)
            .unwrap_or_default();
    }

    fn histogram(&mut self, phase: Phase, lengths: Option<&Histogram<u64>>) {
        let name = format!("{}_seconds", phase.name());
        self.head(Kind::Histogram, &name, phase.help());
        let (mut count, mut sum_s) = (0, 0.0);
        let mut values = lengths.into_iter().flat_map(Histogram::iter_recorded).peekable();
        for bound_us in BOUNDS_US.into_iter().chain([u64::MAX / 1_000]) {
            while let Some(value) = values.next_if(|value| value.value_iterated_to() <= bound_us * 1_000) {
                count += value.count_at_value();
                sum_s += value.value_iterated_to() as f64 / 1e9 * value.count_at_value() as f64;
            }
            let last = bound_us > BOUNDS_US[BOUNDS_US.len() - 1];
            let bound = if last { "+Inf".to_owned() } else { (bound_us as f64 / 1e6).to_string() };
            self.sample(&format!("{name}_bucket"), Some(("le", &bound)), count);
        }
        self.sample(&format!("{name}_sum"), None, sum_s);
        self.sample(&format!("{name}_count"), None, count);
    }
}

/// The metrics of a run that will end in `left_ns`.
pub(crate) fn page(plan: &Plan, recorder: &RunRecorder, offered_per_s: f64, left_ns: u64) -> String {
    let mut page = Page { lock: plan.lock.to_string(), text: String::new() };
    page.family("run_info", "The run's scenario.", [("scenario", plan.scenario.as_str(), 1.0)]);
    let failed = recorder.failed().map(|(reason, count)| ("reason", reason, count as f64));
    page.family("failures_total", "Acquisitions that were not granted, by reason.", failed);
    let faults = recorder.faults_active();
    let faults = faults.iter().map(|(kind, targets)| ("kind", *kind, targets.len() as f64));
    page.family("faults_active", "Active faults, by kind.", faults);
    let found = recorder.safety();
    let tokens = |count: Option<loadgen_record::Count>| count.map_or(0, |count| count.count) as f64;
    let attempts = recorder.timeline.totals().get(&Phase::Attempt).map_or(0, Histogram::len);
    for (name, help, number) in [
        ("left_seconds", "Time until the last arrival.", left_ns as f64 / 1e9),
        ("offered_per_second", "Acquisitions due per second.", offered_per_s),
        ("sent_total", "Acquisitions sent.", recorder.sum(|worker| worker.counts.sent) as f64),
        (
            "not_sent_total",
            "Acquisitions not sent because the node's queue was full.",
            recorder.sum(|worker| worker.counts.not_sent) as f64,
        ),
        ("grants_total", "Leases granted and ended.", recorder.granted as f64),
        ("attempts_total", "Attempts. An acquisition may take several.", attempts as f64),
        (
            "waiting",
            "Acquisitions that the lock has not answered.",
            recorder.sum(|worker| worker.waiting) as f64,
        ),
        ("held", "Leases held now.", recorder.sum(|worker| worker.held) as f64),
        (
            "exclusion_violations_total",
            "Grants while another lease on the name was valid.",
            found.exclusion_violations.count as f64,
        ),
        (
            "stale_holder_overlaps_total",
            "Grants while a stale holder was still acting.",
            found.stale_holder_overlaps.count as f64,
        ),
        ("stale_writes_total", "Writes by stale holders.", found.stale_writes.count as f64),
        (
            "stale_writes_accepted_total",
            "Stale writes that the resource accepted.",
            found.stale_writes_accepted.count as f64,
        ),
        (
            "token_regressions_total",
            "Grants with a smaller token than an earlier grant.",
            tokens(found.token_regressions),
        ),
        ("token_duplicates_total", "Grants with the token of another grant.", tokens(found.token_duplicates)),
        (
            "foreign_releases_total",
            "Releases that removed another holder's lock.",
            found.foreign_releases.count as f64,
        ),
    ] {
        page.family(name, help, [("", "", number)]);
    }
    for phase in Phase::ALL {
        page.histogram(phase, recorder.timeline.totals().get(&phase));
    }
    page.text
}
