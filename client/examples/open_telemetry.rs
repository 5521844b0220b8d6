//! Feeds OpenTelemetry: the latency of acquisitions, failed renewals and held leases as metrics, and the fencing token
//! as baggage on an outgoing request.
//!
//! `cargo run -p leasehold --example open_telemetry`

use std::collections::{BTreeMap, HashMap};
use std::error::Error;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use leasehold::memory::MemoryEndpoints;
use leasehold::{AcquisitionReport, Client, ClientBuilder, LeaseHandle, Observer, RenewalReport};
use opentelemetry::baggage::BaggageExt as _;
use opentelemetry::metrics::{Counter, Histogram, Meter, MeterProvider as _};
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::metrics::data::{AggregatedMetrics, MetricData, ResourceMetrics};
use opentelemetry_sdk::metrics::exporter::PushMetricExporter;
use opentelemetry_sdk::metrics::{SdkMeterProvider, Temporality};
use opentelemetry_sdk::propagation::BaggagePropagator;

struct Instruments {
    acquisitions: Histogram<f64>,
    renewal_failures: Counter<u64>,
}

// A lease's name is no attribute: each name would be a time series of its own.
impl Observer for Instruments {
    fn on_acquisition(&self, report: &AcquisitionReport) {
        let outcome = KeyValue::new("outcome", report.outcome.as_str());
        self.acquisitions.record(report.latency.as_secs_f64(), &[outcome]);
    }

    fn on_renewal(&self, report: &RenewalReport) {
        self.renewal_failures.add((!report.succeeded).into(), &[]);
    }
}

async fn connect(builder: ClientBuilder, meter: &Meter) -> Result<Client, Box<dyn Error>> {
    // The SDK's default buckets are meant for milliseconds.
    let seconds = vec![0.001, 0.005, 0.025, 0.1, 0.5, 2.5, 10.0];
    let acquisitions = meter.f64_histogram("leasehold.acquisition.duration").with_unit("s");
    let instruments = Instruments {
        acquisitions: acquisitions.with_boundaries(seconds).build(),
        renewal_failures: meter.u64_counter("leasehold.renewal.failures").build(),
    };
    let locks = builder.observer(Arc::new(instruments)).connect().await?;
    let metrics = locks.metrics();
    let held = meter.u64_observable_gauge("leasehold.leases.held");
    held.with_callback(move |gauge| gauge.observe(metrics.leases_held(), &[])).build();
    Ok(locks)
}

/// The headers of a request to one of your own services.
fn headers(context: &Context, lease: &LeaseHandle) -> HashMap<String, String> {
    let mut headers = HashMap::new();
    BaggagePropagator::new().inject_context(context, &mut headers);
    // These values are encoded already, so they go past the propagator.
    let ours = lease.baggage().map(|(key, value)| format!("{key}={value}"));
    let members: Vec<String> = headers.remove("baggage").into_iter().chain(ours).collect();
    headers.insert("baggage".to_owned(), members.join(","));
    headers
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt::init();
    // In production: the exporter of `opentelemetry-otlp`, and `.endpoints(...)`.
    let exported = Exported::default();
    let provider = SdkMeterProvider::builder().with_periodic_exporter(exported.clone()).build();
    let endpoints = MemoryEndpoints::with_seed(3, 1)?;
    let locks = connect(Client::builder().memory(&endpoints), &provider.meter("shop")).await?;
    let collect = async || {
        // The observer gets its reports a moment later.
        tokio::time::sleep(Duration::from_millis(100)).await;
        provider.force_flush().map(|()| exported.0.lock().unwrap_or_else(PoisonError::into_inner).clone())
    };

    // Another instance holds the lease for five seconds, and this one waits.
    let name = "coupon:50%25 off, für=alle";
    let other = Client::builder().memory(&endpoints).connect().await?.lease(name).acquire().await?;
    tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(5)).await;
        drop(other);
    });
    let lease = locks.lease(name).acquire().await?;
    let values = collect().await?;
    println!("after a wait: {values:#?}");
    assert!((5.0..5.5).contains(&values["leasehold.acquisition.duration outcome=granted"]));
    assert_eq!(values["leasehold.leases.held"], 1.0);

    // The service that gets the request reads the name and the token, beside the baggage that was there.
    let headers = headers(&Context::new().with_baggage([KeyValue::new("tenant", "7")]), &lease);
    println!("baggage: {}", headers["baggage"]);
    let received = BaggagePropagator::new().extract(&headers);
    let member = |key| received.baggage().get(key).map(|value| value.as_str()).unwrap_or_default();
    assert_eq!((member("tenant"), member("lease.name")), ("7", name));
    assert_eq!(member("lease.token").parse(), Ok(lease.fencing_token()));

    endpoints.servers().iter().for_each(|server| server.hang());
    lease.lost().await;
    let values = collect().await?;
    println!("after an outage: {values:#?}");
    assert!(values["leasehold.renewal.failures"] >= 1.0);
    assert_eq!(values["leasehold.leases.held"], 0.0);
    Ok(provider.shutdown()?)
}

/// An exporter that keeps the latest value of each series. For a histogram, that is its sum.
#[derive(Clone, Default)]
struct Exported(Arc<Mutex<BTreeMap<String, f64>>>);

impl PushMetricExporter for Exported {
    async fn export(&self, metrics: &ResourceMetrics) -> OTelSdkResult {
        let mut values = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for metric in metrics.scope_metrics().flat_map(|scope| scope.metrics()) {
            let mut keep = |attributes: &mut dyn Iterator<Item = &KeyValue>, value: f64| {
                let add =
                    |series, attribute: &KeyValue| format!("{series} {}={}", attribute.key, attribute.value);
                values.insert(attributes.fold(metric.name().to_owned(), add), value);
            };
            match metric.data() {
                AggregatedMetrics::F64(MetricData::Histogram(data)) => {
                    data.data_points().for_each(|point| keep(&mut point.attributes(), point.sum()));
                }
                AggregatedMetrics::U64(MetricData::Sum(data)) => {
                    data.data_points().for_each(|point| keep(&mut point.attributes(), point.value() as f64));
                }
                AggregatedMetrics::U64(MetricData::Gauge(data)) => {
                    data.data_points().for_each(|point| keep(&mut point.attributes(), point.value() as f64));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn force_flush(&self) -> OTelSdkResult {
        Ok(())
    }

    fn shutdown_with_timeout(&self, _: Duration) -> OTelSdkResult {
        Ok(())
    }

    fn temporality(&self) -> Temporality {
        Temporality::Cumulative
    }
}
