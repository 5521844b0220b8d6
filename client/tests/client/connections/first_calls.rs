//! Tests that healthy servers grant a caller that does not wait, on a new connection and on one that closes.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use leasehold::{AcquireError, Client, admin};
use leasehold_test_servers::{Delay, LinkDirection, LinkFault, Proxy, Server};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::common;

const PATIENCE: Duration = Duration::from_secs(10);
const DAY: Duration = Duration::from_secs(86_400);

#[tokio::test(flavor = "multi_thread")]
async fn a_new_client_on_a_slow_link_gets_its_first_lease() {
    let server = common::lone_server();
    let proxy = Proxy::start(server.port()).unwrap();
    let builder = Client::builder().endpoints([proxy.url()]).connect_timeout(PATIENCE);
    // A caller that does not wait gives replies a fifth of this, and connecting takes twice as long.
    let builder = builder.request_timeout(Duration::from_secs(2));
    admin::declare_new(builder.clone()).await.unwrap();
    proxy.begin(LinkDirection::Both, LinkFault::Latency(Delay::Constant(Duration::from_millis(150))));
    let job = |name| builder.clone().connect_lazy().unwrap().lease(name);
    let requests = [job("a"), job("b").min_interval(DAY), job("c").and("d"), job("e").holders(2)];
    futures::future::try_join_all(requests.map(|request| request.try_acquire())).await.unwrap();
}

/// A way to a server that closes a connection in place of one reply, so after the server has run the request.
struct Relay {
    url: String,
    /// How many replies pass before that one. Negative afterwards.
    replies_left: Arc<AtomicI64>,
}

impl Relay {
    async fn to(server: &Server) -> Self {
        let (listener, port) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), server.port());
        let url = format!("redis://{}", listener.local_addr().unwrap());
        let replies_left = Arc::new(AtomicI64::new(-1));
        let left = Arc::clone(&replies_left);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
                tokio::spawn(Self::forward(client, server, Arc::clone(&left)));
            }
        });
        Self { url, replies_left }
    }

    async fn forward(mut client: TcpStream, mut server: TcpStream, replies_left: Arc<AtomicI64>) {
        let ((mut requests, mut to_client), (mut replies, mut to_server)) = (client.split(), server.split());
        let answer = async {
            let mut reply = vec![0; 65_536];
            while let Ok(len @ 1..) = replies.read(&mut reply).await
                && replies_left.fetch_sub(1, Ordering::Relaxed) != 0
                && to_client.write_all(&reply[..len]).await.is_ok()
            {}
        };
        tokio::select! {
            _ = tokio::io::copy(&mut requests, &mut to_server) => {}
            () = answer => {}
        }
    }
}

/// Runs a call again and again, with a new name. The connections close at its first reply, then at its second, and so on.
async fn close_at_each_reply(call: impl AsyncFn(&Client, &str)) {
    for count in [1, 3] {
        let servers: Vec<_> = (0..count).map(|_| common::lone_server()).collect();
        let relays = futures::future::join_all(servers.iter().map(Relay::to)).await;
        let builder = Client::builder().endpoints(relays.iter().map(|relay| &relay.url));
        let builder = builder.connect_timeout(PATIENCE).request_timeout(common::REQUEST_TIMEOUT);
        admin::declare_new(builder.clone()).await.unwrap();
        for passing in 0..20 {
            let client = common::connect(builder.clone()).await;
            // After this, the client has no question of its own under way.
            client.lease("first").acquire().await.unwrap().release().await.unwrap();
            relays.iter().for_each(|relay| relay.replies_left.store(passing, Ordering::Relaxed));
            call(&client, &format!("job:{passing}")).await;
            let closed =
                relays.iter().filter(|relay| relay.replies_left.swap(-1, Ordering::Relaxed) < 0).count();
            client.shutdown(Duration::ZERO).await;
            if closed == 0 {
                assert!(passing > 0);
                break;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_lock_that_a_closed_connection_left_does_not_refuse_its_own_caller() {
    close_at_each_reply(async |client, name| {
        client.lease(name).try_acquire().await.unwrap().validate().await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_job_starts_once_wherever_its_connection_closes() {
    close_at_each_reply(async |client, name| {
        let job = client.lease(name).min_interval(DAY);
        drop(job.clone().try_acquire().await.unwrap());
        let again = job.try_acquire().await;
        assert!(matches!(again, Err(AcquireError::AlreadyStarted { .. })), "{again:?}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_question_for_a_holder_outlasts_its_connection() {
    close_at_each_reply(async |client, name| assert!(client.holder(name).await.unwrap().is_none())).await;
}
