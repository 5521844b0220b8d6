//! Delivers events to real receivers: an HTTP server and a Redis stream.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use leasehold_once::admin::Admin;
use leasehold_once::{HttpRelay, Leases, Outbox, RedisStreamRelay, Relay, Tx};
use leasehold_test_servers::{Proxy, Reply, Server, ServerOptions};
use serde_json::Value;
use sqlx::{Pool, Sqlite};
use tokio::time::sleep;

use crate::broker::{settings, write};
use crate::databases::{sqlite, until_count};
use crate::log::Log;

async fn write_events(pool: &Pool<Sqlite>) {
    let mut tx = pool.begin().await.unwrap();
    let mut view = Tx::<Sqlite>::new(&mut tx);
    view.event("orders", "ü/7", &serde_json::json!({ "cents": 100 })).await.unwrap();
    view.event("orders", "ü/7", "paid").await.unwrap();
    tx.commit().await.unwrap();
}

async fn deliver_all(pool: &Pool<Sqlite>, relay: impl Relay) {
    let relay = Outbox::new("test", pool.clone(), Leases::database(), relay).settings(settings()).run();
    tokio::select! {
        () = relay => {}
        () = crate::outbox::until_recorded::<Sqlite>(pool, 0) => {}
    }
}

/// A request that the receiver got.
struct Received {
    peer: SocketAddr,
    at: Instant,
    headers: HeaderMap,
    body: String,
}

/// An HTTP server that receives events. It gives these answers first, and 202 after that.
#[derive(Clone)]
struct Receiver {
    answers: Arc<Mutex<VecDeque<Response>>>,
    received: Arc<Mutex<Vec<Received>>>,
    port: u16,
}

impl Receiver {
    async fn start(answers: impl IntoIterator<Item = Response>) -> Self {
        async fn receive(
            State(receiver): State<Receiver>,
            ConnectInfo(peer): ConnectInfo<SocketAddr>,
            headers: HeaderMap,
            body: String,
        ) -> Response {
            receiver.received.lock().unwrap().push(Received { peer, at: Instant::now(), headers, body });
            let answer = receiver.answers.lock().unwrap().pop_front();
            answer.unwrap_or_else(|| StatusCode::ACCEPTED.into_response())
        }
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let answers = Arc::new(Mutex::new(answers.into_iter().collect()));
        let receiver = Self { answers, received: Arc::default(), port };
        let app = Router::new().route("/events", post(receive)).with_state(receiver.clone());
        let app = app.into_make_service_with_connect_info::<SocketAddr>();
        tokio::spawn(async move { axum::serve(listener, app).await });
        receiver
    }

    fn relay(&self) -> HttpRelay {
        HttpRelay::new(format!("http://127.0.0.1:{}/events?token=hidden", self.port).parse().unwrap(), "shop")
    }
}

#[tokio::test]
async fn http_receivers_get_cloud_events_until_they_confirm() {
    // The first delivery arrives, but is not confirmed. Its long answer costs no new connection.
    let answer = (StatusCode::SERVICE_UNAVAILABLE, "x".repeat(300_000)).into_response();
    let receiver = Receiver::start([answer]).await;
    let (_kept, pool) = sqlite().await;
    write_events(&pool).await;
    deliver_all(&pool, receiver.relay()).await;
    let received = std::mem::take(&mut *receiver.received.lock().unwrap());
    let events: Vec<Value> = received.iter().map(|one| serde_json::from_str(&one.body).unwrap()).collect();
    let keys: Vec<&str> =
        received.iter().map(|one| one.headers["idempotency-key"].to_str().unwrap()).collect();
    assert_eq!(keys.len(), 3);
    assert!(keys[0] == keys[1] && keys[1] != keys[2], "{keys:?}");
    assert_eq!(keys[0], format!("\"{}\"", events[0]["id"].as_str().unwrap()));
    assert_eq!(received[0].peer, received[1].peer);
    let event = &events[0];
    assert_eq!(
        (&event["type"], &event["subject"], &event["source"], &event["outboxid"]),
        (&"orders".into(), &"ü/7".into(), &"shop".into(), &"1".into())
    );
    assert_eq!(event["data"]["cents"], 100);
    let time = event["time"].as_str().unwrap().parse::<jiff::Timestamp>().unwrap();
    let written_at = "SELECT created_at_ms FROM leasehold_outbox";
    let written_at: i64 = sqlx::query_scalar(written_at).fetch_one(&pool).await.unwrap();
    assert_eq!(time.as_millisecond(), written_at);
}

#[tokio::test]
async fn a_payload_arrives_as_it_was_written() {
    let receiver = Receiver::start([]).await;
    let (_kept, pool) = sqlite().await;
    let mut tx = pool.begin().await.unwrap();
    let paid = HashMap::from([("wei", 20_000_000_000_000_000_001_u128)]);
    Tx::<Sqlite>::new(&mut tx).event("orders", "", &paid).await.unwrap();
    tx.commit().await.unwrap();
    deliver_all(&pool, receiver.relay()).await;
    let body = &receiver.received.lock().unwrap()[0].body;
    assert!(body.contains(r#""data":{"wei":20000000000000000001}"#), "{body}");
    assert!(!body.contains("subject"), "the specification forbids an empty one: {body}");
}

#[tokio::test]
async fn a_token_reaches_the_receiver_and_no_log_or_table() {
    let (log, _capturing) = Log::capture();
    let receiver = Receiver::start([StatusCode::UNAUTHORIZED.into_response()]).await;
    let (_kept, pool) = sqlite().await;
    write_events(&pool).await;
    let relay = receiver.relay().header(header::AUTHORIZATION, HeaderValue::from_static("Bearer secret"));
    assert!(!format!("{relay:?}").contains("secret"));
    deliver_all(&pool, relay).await;
    assert_eq!(receiver.received.lock().unwrap()[0].headers["authorization"], "Bearer secret");
    let problem = "SELECT problem FROM leasehold_outbox WHERE problem IS NOT NULL";
    let problem: String = sqlx::query_scalar(problem).fetch_one(&pool).await.unwrap();
    assert_eq!(problem, format!("127.0.0.1:{} answered 401 Unauthorized", receiver.port));
    let lines = log.lines().join("\n");
    assert!(lines.contains("401") && !lines.contains("secret") && !lines.contains("hidden"), "{lines}");
}

/// A receiver that asks for no pause gets one too.
#[tokio::test]
async fn retry_after_is_honoured() {
    for (seconds, times, pause_ms) in [("1", 1, 900), ("0", 3, 600)] {
        let busy = |_| (StatusCode::TOO_MANY_REQUESTS, [(header::RETRY_AFTER, seconds)]).into_response();
        let receiver = Receiver::start((0..times).map(busy)).await;
        let (_kept, pool) = sqlite().await;
        write_events(&pool).await;
        deliver_all(&pool, receiver.relay()).await;
        let received = receiver.received.lock().unwrap();
        assert_eq!(received.len(), times + 2);
        let pause = received[times].at - received[0].at;
        assert!(pause >= Duration::from_millis(pause_ms), "{pause:?}");
    }
}

/// The receiver is not done with the first event, and asks for an hour.
#[tokio::test]
async fn a_conflict_delays_only_its_key() {
    let pending = (StatusCode::CONFLICT, [(header::RETRY_AFTER, "3600")]).into_response();
    let receiver = Receiver::start([pending]).await;
    let (_kept, pool) = sqlite().await;
    write_events(&pool).await;
    let outbox = Outbox::new("test", pool.clone(), Leases::database(), receiver.relay()).settings(settings());
    let relay = tokio::spawn(outbox.run());
    until_count!(pool, "SELECT SUM(failures) FROM leasehold_outbox", 1);
    write(&pool, "orders", "8", "same topic").await;
    write(&pool, "mails", "ü/7", "other topic").await;
    crate::outbox::until_recorded::<Sqlite>(&pool, 2).await;
    relay.abort();
    let waiting = "SELECT id, strikes, retry_at_ms / 1000 - unixepoch() > 3000 FROM leasehold_outbox WHERE sent_at_ms IS NULL ORDER BY id";
    let waiting: Vec<(i64, i64, bool)> = sqlx::query_as(waiting).fetch_all(&pool).await.unwrap();
    assert_eq!(waiting, [(1, 0, true), (2, 0, false)]);
    assert_eq!(receiver.received.lock().unwrap().len(), 3);
}

#[tokio::test]
async fn after_a_redirect_or_a_conflict_without_a_pause_the_event_is_sent_again() {
    let moved = (StatusCode::FOUND, [(header::LOCATION, "/events")]).into_response();
    let receiver = Receiver::start([moved, StatusCode::CONFLICT.into_response()]).await;
    let (_kept, pool) = sqlite().await;
    write(&pool, "orders", "7", "paid").await;
    deliver_all(&pool, receiver.relay()).await;
    let failed = "SELECT failures, problem FROM leasehold_outbox";
    let failed: (i64, String) = sqlx::query_as(failed).fetch_one(&pool).await.unwrap();
    assert_eq!(failed, (2, format!("127.0.0.1:{} answered 409 Conflict", receiver.port)));
}

/// The receiver confirms an event of another key between any two attempts, so a failure would count against the event.
#[tokio::test]
async fn an_event_that_gets_conflicts_is_never_overtaken_until_it_is_discarded() {
    let (_kept, pool) = sqlite().await;
    let (sender, mut arrived) = tokio::sync::mpsc::unbounded_channel();
    let receive = move |body: String| async move {
        let payload = serde_json::from_str::<Value>(&body).unwrap()["data"].as_str().unwrap().to_owned();
        let status = if payload == "paid" { StatusCode::CONFLICT } else { StatusCode::OK };
        drop(sender.send(payload));
        status
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let relay =
        HttpRelay::new(format!("http://{}/", listener.local_addr().unwrap()).parse().unwrap(), "shop");
    tokio::spawn(axum::serve(listener, Router::new().fallback(receive)).into_future());
    let paid = write(&pool, "orders", "7", "paid").await;
    let refunded = write(&pool, "orders", "7", "refunded").await;
    let mut impatient = settings();
    impatient.failures_max = 1;
    let relay =
        tokio::spawn(Outbox::new("test", pool.clone(), Leases::database(), relay).settings(impatient).run());
    let mut wait_for = async |expected: &str| loop {
        let payload = tokio::time::timeout(Duration::from_secs(60), arrived.recv()).await.unwrap().unwrap();
        if payload == expected {
            break;
        }
        assert_ne!(payload, "refunded", "it has overtaken the first event");
    };
    for number in 0..5 {
        wait_for("paid").await;
        write(&pool, "orders", &format!("key {number}"), "other").await;
        wait_for("other").await;
    }
    wait_for("paid").await;
    let admin = Admin::new(pool.clone());
    assert!(admin.discard(paid).await.unwrap());
    wait_for("refunded").await;
    crate::outbox::until_recorded::<Sqlite>(&pool, 0).await;
    assert!(!admin.discard(refunded).await.unwrap(), "it was delivered");
    relay.abort();
}

/// A server whose stream `orders` has this many events that nobody has read.
async fn with_unread(events: u32) -> Server {
    let start = move || {
        let server = Server::start(ServerOptions::default()).unwrap();
        let fill = "for _ = 1, ARGV[1] do redis.call('XADD', KEYS[1], '*', 'n', 1) end";
        for _ in 0..events / 1_000 {
            server.command(&["EVAL", fill, "1", "orders", "1000"]).unwrap();
        }
        server
    };
    tokio::task::spawn_blocking(start).await.unwrap()
}

#[tokio::test]
async fn a_stream_is_trimmed_only_if_its_length_is_limited() {
    let server = with_unread(1_001_000).await;
    let (_kept, pool) = sqlite().await;
    let relay = RedisStreamRelay::connect(&server.url()).await.unwrap();
    write_events(&pool).await;
    deliver_all(&pool, relay.clone()).await;
    assert_eq!(server.command(&["XLEN", "orders"]).unwrap(), Reply::Integer(1_001_002));
    write_events(&pool).await;
    deliver_all(&pool, relay.stream_len_max(1_000_000)).await;
    let len = server.command(&["XLEN", "orders"]).unwrap();
    assert!(matches!(len, Reply::Integer(1_000_000..1_001_000)), "{len:?}");
}

#[tokio::test]
async fn events_wait_while_a_stream_fills_its_server_until_a_consumer_trims_it() {
    let server = with_unread(400_000).await;
    let (_kept, pool) = sqlite().await;
    let relay = RedisStreamRelay::connect(&server.url()).await.unwrap();
    server.command(&["CONFIG", "SET", "maxmemory", "4mb"]).unwrap();
    write_events(&pool).await;
    let trimmed = async {
        until_count!(
            pool,
            "SELECT COUNT(*) FROM leasehold_outbox WHERE problem LIKE '%OOM%' AND failures > 2",
            1
        );
        let read_until = jiff::Timestamp::now().as_millisecond().to_string();
        server.command(&["XTRIM", "orders", "MINID", &read_until]).unwrap();
    };
    tokio::join!(deliver_all(&pool, relay), trimmed);
    assert_eq!(server.command(&["XLEN", "orders"]).unwrap(), Reply::Integer(2));
}

#[tokio::test]
async fn redis_streams_get_each_event() {
    let server =
        tokio::task::spawn_blocking(|| Server::start(ServerOptions::default())).await.unwrap().unwrap();
    let (_kept, pool) = sqlite().await;
    write_events(&pool).await;
    deliver_all(&pool, RedisStreamRelay::connect(&server.url()).await.unwrap()).await;
    assert_eq!(server.command(&["XLEN", "orders"]).unwrap(), Reply::Integer(2));
    let entries = format!("{:?}", server.command(&["XRANGE", "orders", "-", "+"]).unwrap());
    assert!(entries.contains(r#"{\"cents\":100}"#) && entries.contains("created_at_ms"), "{entries}");
}

/// A replica refuses writes, but keeps its connections open forever.
#[tokio::test]
async fn redis_streams_get_events_again_after_a_failover() {
    let (primary, replica) = tokio::task::spawn_blocking(|| {
        let primary = Server::start(ServerOptions::default()).unwrap();
        let replica = Server::start(ServerOptions::default()).unwrap();
        replica.command(&["REPLICAOF", "127.0.0.1", &primary.port().to_string()]).unwrap();
        (primary, replica)
    })
    .await
    .unwrap();
    let address = Proxy::start(replica.port()).unwrap();
    let relay = RedisStreamRelay::connect(&format!("redis://127.0.0.1:{}", address.port())).await.unwrap();
    let (_kept, pool) = sqlite().await;
    write_events(&pool).await;
    let failures = "SELECT MAX(failures) FROM leasehold_outbox";
    let failed_over = async {
        while sqlx::query_scalar::<_, i64>(failures).fetch_one(&pool).await.unwrap() == 0 {
            sleep(Duration::from_millis(10)).await;
        }
        address.set_target(primary.port());
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = deliver_all(&pool, relay) => {}
        () = failed_over => {}
    }
    assert_eq!(primary.command(&["XLEN", "orders"]).unwrap(), Reply::Integer(2));
}
