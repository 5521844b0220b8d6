//! Tests a single server: it gives the same guarantees, but no lease while it is down.

use std::time::{Duration, Instant};

use leasehold::{AcquireError, Client, ClientBuilder, EndpointState, admin};
use leasehold_test_servers::{Data, Fsync, Persistence, Server, ServerOptions};

use crate::common;

const TTL_MAX: Duration = Duration::from_secs(5);

fn builder(server: &Server) -> ClientBuilder {
    let builder = Client::builder().endpoints([server.url()]).auto_create(true);
    builder.max_ttl(TTL_MAX).connect_timeout(Duration::from_secs(10))
}

#[tokio::test(flavor = "multi_thread")]
async fn it_grants_one_lease_at_a_time_also_after_a_restart() {
    let persistence = Persistence::AppendOnly(Fsync::Never);
    let mut server = Server::start(ServerOptions { persistence, ..ServerOptions::default() }).unwrap();
    admin::declare_new(builder(&server)).await.unwrap();
    let (one, other) = (builder(&server).connect().await.unwrap(), builder(&server).connect().await.unwrap());
    let lease = one.lease("job").acquire().await.unwrap();
    let refused = other.lease("job").try_acquire().await.unwrap_err();
    assert!(matches!(refused, AcquireError::Held { .. }), "{refused}");

    let restarted = Instant::now();
    server.restart(Data::Discard).unwrap();
    let waits = || matches!(other.endpoints()[0].state, EndpointState::Quarantined { .. });
    common::eventually("it is in quarantine", waits).await;
    let next = other.lease("job").wait(Duration::from_secs(60)).acquire().await.unwrap();
    assert!(!lease.is_valid(), "two hold it");
    assert!(restarted.elapsed() > TTL_MAX, "{:?}", restarted.elapsed());
    assert!(next.fencing_token() > lease.fencing_token());
}
