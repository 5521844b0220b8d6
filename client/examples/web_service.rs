//! An axum service with a lease for each request, a leader, a readiness probe, metrics and a graceful stop.
//!
//! ```text
//! LEASEHOLD_ENDPOINTS=redis://127.0.0.1:7001,redis://127.0.0.1:7002,redis://127.0.0.1:7003 \
//!     cargo run -p leasehold --example web_service
//! curl -X POST 127.0.0.1:3000/accounts/7/close
//! ```

use std::error::Error;
use std::io;
use std::time::Duration;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use leasehold::{
    AcquireError, Client, ClientBuilder, EndpointState, EndpointStatus, Leader, LeaseHandle, RunOutcome,
};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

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
    let routes = routes.with_state(locks.clone());

    let (pause, step_timeout) = (Duration::from_secs(1), Duration::from_secs(20));
    let leader = locks.elect("relay").lead(relay, pause, Some(step_timeout))?;
    let routes = routes.route("/leader", get(leads).with_state(leader.clone()));
    let served = axum::serve(listener, routes).with_graceful_shutdown(stop).await; // requests still get leases
    leader.stop().await; // so does the last step; then the next leader begins
    locks.shutdown(Duration::from_secs(5)).await;
    Ok(served?) // only now, because an earlier return would skip the two calls
}

/// One step of the leader.
async fn relay(lease: LeaseHandle) -> io::Result<()> {
    sleep(Duration::from_millis(100)).await; // your work; show the token to your database
    tracing::debug!(token = lease.fencing_token().get(), "relayed");
    Ok(())
}

/// GET /leader
async fn leads(State(leader): State<Leader>) -> StatusCode {
    if leader.is_leading() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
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
    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_health_check_follows_the_terms() {
        let memory = MemoryEndpoints::with_seed(3, 1).unwrap();
        let locks = Client::builder().memory(&memory).connect().await.unwrap();
        let leader = locks.elect("relay").lead(relay, Duration::from_secs(1), None).unwrap();
        let after = async |seconds| {
            sleep(Duration::from_secs(seconds)).await;
            leads(State(leader.clone())).await
        };

        assert_eq!(after(60).await, StatusCode::OK);
        memory.servers().iter().for_each(|server| server.hang());
        assert_eq!(after(60).await, StatusCode::SERVICE_UNAVAILABLE);
        memory.servers().iter().for_each(|server| server.resume());
        assert_eq!(after(45).await, StatusCode::OK);
        leader.stop().await;
        assert_eq!(after(0).await, StatusCode::SERVICE_UNAVAILABLE);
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
