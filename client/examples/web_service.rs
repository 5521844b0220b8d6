//! An axum service with a lease for each request, a leader, a readiness probe, metrics and a graceful stop.
//!
//! ```text
//! LEASEHOLD_ENDPOINTS=redis://127.0.0.1:7001,redis://127.0.0.1:7002,redis://127.0.0.1:7003 \
//!     cargo run -p leasehold --example web_service
//! curl -X POST 127.0.0.1:3000/accounts/7/close
//! ```

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use leasehold::{
    AcquireError, Client, ClientBuilder, EndpointState, EndpointStatus, LeaseHandle, RunOutcome,
};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// The longest step of the leader. It fits into the drain, and into a quarter of the TTL.
const STEP_MAX: Duration = Duration::from_secs(2);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    tracing_subscriber::fmt::init();
    // The service starts while the servers are down, and is not ready until they vote.
    let locks = ClientBuilder::from_env()?.wait(Duration::from_secs(2)).connect_lazy()?;
    let (mut term, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let stop = async move {
        tokio::select! { _ = term.recv() => {}, _ = interrupt.recv() => {} }
    };
    serve(TcpListener::bind("127.0.0.1:3000").await?, locks, stop).await
}

async fn serve(
    listener: TcpListener,
    locks: Client,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let routes = Router::new()
        .route("/accounts/{id}/close", post(close))
        .route("/ready", get(ready))
        .route("/metrics", get(async |State(locks): State<Client>| locks.metrics().to_string()));
    let relay = Arc::new(Relay::default());
    let of_relay = Router::new().route("/leader", get(leader)).with_state(Arc::clone(&relay));
    let routes = routes.with_state(locks.clone()).merge(of_relay);

    let leading = tokio::spawn(lead(locks.clone(), relay)); // in a task, so that it runs during the shutdown
    let served = axum::serve(listener, routes).with_graceful_shutdown(stop).await; // requests still get leases
    locks.shutdown(Duration::from_secs(5)).await; // the leader ends its step, and the next one begins
    leading.await?;
    Ok(served?)
}

/// What the leader keeps from one term to the next, and shares with the health check.
#[derive(Default)]
struct Relay {
    term: watch::Sender<Option<LeaseHandle>>,
    steps: AtomicU64,
}

/// GET /leader
async fn leader(State(relay): State<Arc<Relay>>) -> (StatusCode, String) {
    let is_leading = relay.term.borrow().as_ref().is_some_and(LeaseHandle::is_valid);
    let status = if is_leading { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, format!("{} steps", relay.steps.load(Ordering::Relaxed)))
}

/// Leads whenever this instance is elected, until the client shuts down.
async fn lead(locks: Client, relay: Arc<Relay>) {
    loop {
        let shared = Arc::clone(&relay);
        // In a task, so that a panic ends only this term.
        let end = tokio::spawn(locks.elect("relay").run(move |term| work(Arc::clone(&shared), term))).await;
        relay.term.send_replace(None);
        match end {
            Ok(Ok(Ok(())) | Err(AcquireError::Shutdown)) => return,
            failure => tracing::error!(?failure, "the relay has failed"),
        }
        sleep(Duration::from_secs(1)).await;
    }
}

async fn work(relay: Arc<Relay>, term: LeaseHandle) -> io::Result<()> {
    relay.term.send_replace(Some(term.clone()));
    while !term.is_shutting_down() {
        // While renewals fail, begin no step that could outlast the lease.
        if term.remaining() > STEP_MAX {
            timeout(STEP_MAX, step(&term)).await??;
            relay.steps.fetch_add(1, Ordering::Relaxed);
        }
        let _ = timeout(Duration::from_secs(1), term.shutting_down()).await; // a pause that a shutdown ends
    }
    Ok(())
}

async fn step(term: &LeaseHandle) -> io::Result<()> {
    // Your work.
    sleep(Duration::from_millis(100)).await;
    tracing::debug!(token = term.fencing_token().get(), "relayed");
    Ok(())
}

async fn close(State(locks): State<Client>, Path(id): Path<u64>) -> (StatusCode, String) {
    // In a task of its own, because axum drops this handler when the caller hangs up.
    match locks.lease(format!("account:{id}")).run_in_task(close_account).await.map(RunOutcome::into_result) {
        Ok(Ok(text)) => (StatusCode::OK, text),
        // The work may or may not have taken effect.
        Ok(Err(lost)) => (StatusCode::INTERNAL_SERVER_ERROR, lost.to_string()),
        Err(AcquireError::Held { .. }) => (StatusCode::CONFLICT, "the account is busy".into()),
        Err(error) => {
            // It names your servers, so it is for the log.
            tracing::warn!("{error}");
            let is_down = error.is_retryable() || matches!(error, AcquireError::Shutdown);
            let status =
                if is_down { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::INTERNAL_SERVER_ERROR };
            (status, "nothing was done".into())
        }
    }
}

async fn close_account(lease: LeaseHandle) -> String {
    // Your work. Show the token to your database: see "A worked example" in docs/guide.md.
    sleep(Duration::from_millis(100)).await;
    format!("closed with token {}", lease.fencing_token())
}

/// It asks no server. Make it no liveness probe: a restart would not bring them back.
async fn ready(State(locks): State<Client>) -> StatusCode {
    if locks.is_ready() || some_set_grants(&locks) { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// Only for names that are spread over several sets. If one set is down, no instance `is_ready`, although the other sets
/// grant their names. The directory's three endpoints come first, and then three of each set.
fn some_set_grants(locks: &Client) -> bool {
    let votes =
        |set: &[EndpointStatus]| set.iter().filter(|one| one.state == EndpointState::Ready).count() >= 2;
    let endpoints = locks.endpoints();
    let mut sets = endpoints.chunks(3);
    locks.metrics().sets() > 1 && sets.next().is_some_and(votes) && sets.any(votes)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use leasehold::memory::MemoryEndpoints;
    use leasehold_test_servers::{ClusterShape, RedisCluster, RedisServers, ServerOptions};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_health_check_follows_the_terms_and_the_state_outlasts_them() {
        let memory = MemoryEndpoints::with_seed(3, 1).unwrap();
        let locks = Client::builder().memory(&memory).connect().await.unwrap();
        let relay = Arc::new(Relay::default());
        let leading = tokio::spawn(lead(locks.clone(), Arc::clone(&relay)));
        let after = async |seconds| {
            sleep(Duration::from_secs(seconds)).await;
            (leader(State(Arc::clone(&relay))).await.0, relay.steps.load(Ordering::Relaxed))
        };

        assert_eq!(after(60).await.0, StatusCode::OK);
        memory.servers().iter().for_each(|server| server.hang());
        let (status, steps) = after(60).await;
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
        memory.servers().iter().for_each(|server| server.resume());
        let (status, more_steps) = after(45).await;
        assert!(status == StatusCode::OK && more_steps > steps, "{status}: {steps}, then {more_steps}");
        locks.shutdown(Duration::from_secs(5)).await;
        leading.await.unwrap();
        assert_eq!(after(0).await.0, StatusCode::SERVICE_UNAVAILABLE);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_statuses_tell_held_from_down_and_a_stop_lets_the_work_end() {
        let mut servers = RedisServers::start().unwrap();
        let builder = Client::builder().endpoints(servers.urls()).connect_timeout(Duration::from_secs(10));
        let builder = builder.request_timeout(Duration::from_secs(4)).wait(Duration::from_secs(2));
        leasehold::admin::declare_new(builder.clone()).await.unwrap();
        let rival = builder.clone().connect().await.unwrap();
        let start = async || {
            let (listener, (stop, stopped)) =
                (TcpListener::bind("127.0.0.1:0").await.unwrap(), oneshot::channel());
            let (address, locks) = (listener.local_addr().unwrap(), builder.clone().connect_lazy().unwrap());
            (address, stop, tokio::spawn(serve(listener, locks, async { stopped.await.unwrap() })))
        };
        let send = async |address, request: &str| {
            let mut stream = TcpStream::connect(address).await.unwrap();
            stream.write_all(format!("{request} HTTP/1.0\r\n\r\n").as_bytes()).await.unwrap();
            stream
        };
        let ask = async |address, request: &str| {
            let mut answer = String::new();
            send(address, request).await.read_to_string(&mut answer).await.unwrap();
            answer.split_off("HTTP/1.0 ".len())
        };

        let (address, stop, served) = start().await;
        assert!(ask(address, "POST /accounts/7/close").await.contains("closed with token"));
        assert!(ask(address, "GET /ready").await.starts_with("200"));
        let _held = rival.lease("account:7").acquire().await.unwrap();
        assert!(ask(address, "POST /accounts/7/close").await.starts_with("409"));
        let hangs_up = send(address, "POST /accounts/8/close").await;
        // The third one is the leader's.
        let granted = "leasehold_acquisitions_total{outcome=\"granted\"} 3";
        let is_granted = async { while !ask(address, "GET /metrics").await.contains(granted) {} };
        timeout(Duration::from_secs(60), is_granted).await.unwrap();
        let leads = async { while !ask(address, "GET /leader").await.starts_with("200") {} };
        timeout(Duration::from_secs(60), leads).await.unwrap();
        drop(hangs_up);
        stop.send(()).unwrap();
        served.await.unwrap().unwrap();
        drop(rival.lease("account:8").acquire().await.expect("it was released, and not left to expire"));
        drop(rival.lease("relay").acquire().await.expect("so was the leader's"));

        (0..2).for_each(|index| servers.server(index).kill().unwrap());
        let (address, _stop, _) = start().await;
        assert!(ask(address, "POST /accounts/9/close").await.starts_with("503"));
        assert!(ask(address, "GET /ready").await.starts_with("503"));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn one_set_that_is_down_leaves_the_service_in_its_load_balancer() {
        let long = Duration::from_secs(60);
        let shape = ClusterShape { primaries: 6, has_replicas: false, spares: 0, node_timeout: long };
        let cluster = RedisCluster::start(shape, &ServerOptions::default()).unwrap();
        let builder = Client::builder().endpoints([cluster.url()]).connect_timeout(Duration::from_secs(10));
        leasehold::admin::declare_new(builder.clone().sets(2)).await.unwrap();
        // The first set is on the even nodes. The others have the second set, and the directory.
        for (down, expected) in [([2, 4], StatusCode::OK), ([3, 5], StatusCode::SERVICE_UNAVAILABLE)] {
            down.into_iter().for_each(|node| cluster.nodes()[node].pause().unwrap());
            let locks = builder.clone().connect_lazy().unwrap();
            let is_expected = async {
                while ready(State(locks.clone())).await != expected {
                    sleep(Duration::from_millis(10)).await;
                }
            };
            drop(locks.connected(Duration::from_secs(2)).await);
            timeout(long, is_expected).await.unwrap();
            assert!(!locks.is_ready());
        }
    }
}
