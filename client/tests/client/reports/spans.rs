//! Tests that work under a lease stays in its caller's span.

use leasehold::memory::MemoryEndpoints;
use leasehold::{Client, LeaseHandle};
use tracing::{Instrument as _, Span};
use tracing_subscriber::Registry;
use tracing_subscriber::registry::LookupSpan as _;

/// The current span and its parents.
fn spans() -> Vec<&'static str> {
    let names = Span::current().with_subscriber(|(id, dispatch)| {
        let span = dispatch.downcast_ref::<Registry>().unwrap().span(id).unwrap();
        span.scope().map(|span| span.name()).collect()
    });
    names.unwrap_or_default()
}

#[tokio::test]
async fn work_runs_in_the_span_of_its_lease_within_that_of_its_caller() {
    // With a single subscriber, another test's thread could decide for all threads that a span is unwanted.
    let _second = tracing::Dispatch::new(Registry::default());
    let _subscriber = tracing::subscriber::set_default(Registry::default());
    let endpoints = MemoryEndpoints::new(3).unwrap();
    let client = Client::builder().memory(&endpoints).connect().await.unwrap();
    let work = async |_: LeaseHandle| spans();
    let handler = async {
        assert_eq!(client.lease("a").run(work).await.unwrap().into_result().unwrap(), ["lease", "request"]);
        assert_eq!(
            client.lease("a").run_in_task(work).await.unwrap().into_result().unwrap(),
            ["lease", "request"]
        );
    };
    handler.instrument(tracing::info_span!("request")).await;
}
