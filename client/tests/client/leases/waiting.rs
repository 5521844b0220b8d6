//! Tests waiting for a held lease.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold::{AcquireError, AttemptOutcome, Client, Lease};
use leasehold_proto::ClientId;
use leasehold_test_servers::{LinkDirection, LinkFault, Proxy, RedisServers, Server};
use tokio::task::JoinSet;

use crate::common::{self, Recorder};
use crate::library;

/// A client that has already waited for a lock, so that it receives notifications. The recorder has its reports
/// from then on.
pub(super) async fn listener(servers: &RedisServers) -> (Client, Arc<Recorder>) {
    let recorder = Recorder::new();
    let client = common::connect(common::builder(servers).observer(Arc::clone(&recorder) as _)).await;
    let holder = common::client(servers).await;
    let lease = holder.lease("first-contact").acquire().await.unwrap();
    let channels = || {
        let count = |server: &Server| {
            let reply = server.command(&["PUBSUB", "CHANNELS", "lh:wake:*"]).unwrap();
            reply.to_string().matches("lh:wake:").count()
        };
        servers.servers().iter().map(count).min().unwrap()
    };
    let before = channels();
    let waiting = tokio::spawn(client.lease("first-contact").wait(Duration::from_secs(60)).acquire());
    common::eventually("every endpoint is listened to", || channels() > before).await;
    lease.release().await.unwrap();
    common::soon("the hand-over", waiting).await.unwrap().unwrap().release().await.unwrap();
    let is_reported = || {
        let attempts = recorder.attempts.lock().unwrap();
        attempts.last().is_some_and(|attempt| attempt.outcome == AttemptOutcome::Won)
    };
    common::eventually("the grant is reported", is_reported).await;
    recorder.attempts.lock().unwrap().clear();
    (client, recorder)
}

/// A lease of 30 s, once all three endpoints hold its lock. A waiter would win a free one, and not stay in the queues.
pub(super) async fn everywhere(holder: &Client, name: &str) -> Lease {
    common::held(holder, name, Duration::from_secs(30)).await
}

pub(super) fn queues_are(servers: &RedisServers, name: &str, len: u32) -> bool {
    servers.servers().iter().all(|server| library::waiters(server, name) == len)
}

/// Subscribes for a client that gets its notifications but does nothing, like a paused process.
pub(super) fn listen_idly(server: &Server, client: ClientId) -> TcpStream {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, server.port())).unwrap();
    stream.write_all(format!("SUBSCRIBE lh:wake:{client}\r\n").as_bytes()).unwrap();
    assert_ne!(stream.read(&mut [0; 64]).unwrap(), 0);
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_is_given_the_lock_by_the_release_and_does_not_ask_again() {
    let (servers, holder) = common::connected().await;
    let (waiter, recorder) = listener(&servers).await;

    let lease = everywhere(&holder, "job").await;
    let fence = lease.fencing_token();
    let waiting = tokio::spawn(waiter.lease("job").wait(Duration::from_secs(60)).acquire());
    common::eventually("the waiter is queued everywhere", || queues_are(&servers, "job", 1)).await;
    assert!(!waiting.is_finished());
    recorder.attempts.lock().unwrap().clear();
    lease.release().await.unwrap();

    let lease = common::soon("the hand-over", waiting).await.unwrap().unwrap();
    assert!(lease.fencing_token() > fence);
    let outcomes =
        || recorder.attempts.lock().unwrap().iter().map(|attempt| attempt.outcome).collect::<Vec<_>>();
    common::eventually("the grant is reported", || outcomes().last() == Some(&AttemptOutcome::Won)).await;
    let outcomes = outcomes();
    let (_, earlier) = outcomes.split_last().unwrap();
    assert!(earlier.iter().all(|outcome| *outcome == AttemptOutcome::Held), "{outcomes:?}");
    // The request that queued the waiter may be reported late. On a busy machine, another one may follow before
    // the waiter hears of the release.
    assert!(outcomes.len() <= 3, "{outcomes:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_of_many_clients_are_served_in_the_order_in_which_they_came() {
    let (servers, holder) = common::connected().await;
    let lease = everywhere(&holder, "job").await;
    let served = Arc::new(Mutex::new(Vec::new()));
    let (mut waiters, mut clients) = (Vec::new(), Vec::new());
    for number in 0..8 {
        let ((client, recorder), served) = (listener(&servers).await, Arc::clone(&served));
        clients.push(client.clone());
        waiters.push(tokio::spawn(async move {
            let lease = client.lease("job").wait(Duration::from_secs(60)).acquire().await.unwrap();
            served.lock().unwrap().push(number);
            lease.release().await.unwrap();
        }));
        // The lengths of the queues would not tell: each client may prefer another majority.
        let is_queued =
            || recorder.attempts.lock().unwrap().iter().any(|it| it.outcome == AttemptOutcome::Held);
        common::eventually("a majority has queued it", is_queued).await;
    }
    lease.release().await.unwrap();
    for waiter in waiters {
        common::soon("everybody's turn", waiter).await.unwrap();
    }
    assert_eq!(*served.lock().unwrap(), (0..8).collect::<Vec<_>>());
    common::eventually("nobody is queued", || queues_are(&servers, "job", 0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_of_one_client_are_served_in_order_and_stand_on_the_endpoints_as_one() {
    let (servers, holder) = common::connected().await;
    let (client, _) = listener(&servers).await;
    let lease = everywhere(&holder, "job").await;
    let served = Arc::new(Mutex::new(Vec::new()));
    let mut waiters = Vec::new();
    for number in 0..20 {
        let (request, served) = (client.lease("job").wait(Duration::from_secs(60)), Arc::clone(&served));
        let mut waiter = Box::pin(async move {
            let lease = request.acquire().await.unwrap();
            served.lock().unwrap().push(number);
            lease.release().await.unwrap();
        });
        // Poll it once, so that it is in the local queue before the next one.
        assert!(futures::poll!(waiter.as_mut()).is_pending());
        waiters.push(tokio::spawn(waiter));
    }
    common::eventually("they are queued everywhere", || queues_are(&servers, "job", 1)).await;
    lease.release().await.unwrap();
    for waiter in waiters {
        common::soon("everybody's turn", waiter).await.unwrap();
    }
    assert_eq!(*served.lock().unwrap(), (0..20).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_that_gives_up_leaves_nothing_behind_and_the_next_one_is_given_the_lock() {
    let (servers, holder) = common::connected().await;
    let ((first, _), (second, _)) = (listener(&servers).await, listener(&servers).await);
    let lease = everywhere(&holder, "job").await;
    let gives_up = tokio::spawn(first.lease("job").wait(Duration::from_secs(60)).acquire());
    common::eventually("the first is queued", || queues_are(&servers, "job", 1)).await;
    let stays = tokio::spawn(second.lease("job").wait(Duration::from_secs(60)).acquire());
    common::eventually("so is the second", || queues_are(&servers, "job", 2)).await;
    gives_up.abort();
    common::eventually("the first has left", || queues_are(&servers, "job", 1)).await;
    lease.release().await.unwrap();
    let lease = common::soon("the hand-over", stays).await.unwrap().unwrap();
    lease.release().await.unwrap();
    common::eventually("nothing is left", || common::no_locks(servers.servers())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_that_died_are_passed_over_at_once() {
    let (servers, holder) = common::connected().await;
    let (waiter, _) = listener(&servers).await;
    let lease = everywhere(&holder, "job").await;
    for server in servers.servers() {
        // Ten clients whose processes have ended, so nobody listens on their channels.
        (0..10).for_each(|client| library::wait_once(server, "job", ClientId::new(client), 30_000));
    }
    let waiting = tokio::spawn(waiter.lease("job").wait(Duration::from_secs(60)).acquire());
    let is_behind = |server: &&Server| library::waiters(server, "job") == 11;
    common::eventually("it is behind them", || servers.servers().iter().filter(is_behind).count() >= 2).await;
    lease.release().await.unwrap();
    let _lease = common::soon("the hand-over", waiting).await.unwrap().unwrap();
    // A majority grants the lease. The third endpoint may follow later.
    common::eventually("all are passed over", || queues_are(&servers, "job", 0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_that_died_leave_the_queue_while_the_lock_stays_held() {
    let (servers, holder) = common::connected().await;
    let (waiter, _) = listener(&servers).await;
    let _lease = everywhere(&holder, "job").await;
    let _waiting = tokio::spawn(waiter.lease("job").wait(Duration::from_secs(60)).acquire());
    common::eventually("it waits", || queues_are(&servers, "job", 1)).await;
    for server in servers.servers() {
        (0..6).for_each(|client| library::wait_once(server, "job", ClientId::new(client), 1_000));
    }
    common::eventually("only the waiter is left", || queues_are(&servers, "job", 1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_that_is_given_the_lock_and_does_not_know_it_costs_its_ttl() {
    let (servers, holder) = common::connected().await;
    let (waiter, _) = listener(&servers).await;
    let lease = everywhere(&holder, "job").await;
    let waiting = tokio::spawn(waiter.lease("job").wait(Duration::from_secs(60)).acquire());
    common::eventually("it waits", || queues_are(&servers, "job", 1)).await;
    let paused = ClientId::new(9);
    let stopped: Vec<TcpStream> =
        servers.servers().iter().map(|server| listen_idly(server, paused)).collect();
    servers.servers().iter().for_each(|server| library::wait_once(server, "job", paused, 8_000));
    let begun = Instant::now();
    lease.release().await.unwrap();
    let _lease = common::soon("the hand-over", waiting).await.unwrap().unwrap();
    assert!(begun.elapsed() >= Duration::from_millis(3_990), "{:?}", begun.elapsed());
    drop(stopped);
}

#[tokio::test(flavor = "multi_thread")]
async fn word_that_is_lost_on_one_endpoint_while_another_is_down_is_made_up_for_by_asking() {
    let (mut servers, holder) = common::connected().await;
    let (waiter, _) = listener(&servers).await;
    let lease = everywhere(&holder, "job").await;
    let waiting = tokio::spawn(
        waiter.lease("job").ttl(Duration::from_secs(10)).wait(Duration::from_secs(60)).acquire(),
    );
    common::queued(servers.servers(), "job", 1).await;
    servers.server(2).kill().unwrap();
    // Does the same as the first server's hand-over, but without the notification. Only the waiter's requests show its owner.
    // The lock outlasts the test, so only asking can end the wait.
    let first = &servers.servers()[0];
    first.command(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]).unwrap();
    let mut owner = None;
    common::eventually("it asks again", || {
        let log = first.command(&["SLOWLOG", "GET"]).unwrap().to_string();
        owner = log.split_once("lh_acquire").and_then(|(_, rest)| {
            Some(
                rest.split_once("lh:lock:job")?.1.trim_start_matches(|c: char| !c.is_ascii_hexdigit())[..32]
                    .to_owned(),
            )
        });
        owner.is_some()
    })
    .await;
    common::give_lock(first, "job", &owner.unwrap(), 4_102_444_800_000_000, Duration::from_secs(30));
    drop(lease.release().await);
    let lease = common::soon("the hand-over", waiting).await.unwrap().unwrap();
    // A waiter that asks before the release has one vote only. It gives that back, and draws the next token.
    let token = lease.fencing_token().get();
    assert!(token >= 4_102_444_800_000_000, "the larger token counts, not {token}");
    let raised = common::lock_value(&servers.servers()[1], "job").unwrap();
    assert!(raised.ends_with(&format!(":{token}")), "it is raised where it was smaller: {raised}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_endpoint_that_is_down_holds_no_waiter_up() {
    let (mut servers, holder) = common::connected().await;
    let (waiter, recorder) = listener(&servers).await;
    servers.server(2).kill().unwrap();
    let lease = holder.lease("job").ttl(Duration::from_secs(30)).acquire().await.unwrap();
    let waiting = tokio::spawn(waiter.lease("job").wait(Duration::from_secs(60)).acquire());
    let queued = || servers.servers()[..2].iter().all(|server| library::waiters(server, "job") == 1);
    common::eventually("it is queued at the two others", queued).await;
    lease.release().await.unwrap();
    let _lease = common::soon("the hand-over", waiting).await.unwrap().unwrap();
    assert!(recorder.attempts() <= 4, "{} attempts", recorder.attempts());
}

/// The others pass the lock on over two servers, of which this waiter may reach only one. It is never free there.
#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_that_is_cut_off_from_one_server_gets_its_turn_with_a_busy_name() {
    let servers = common::servers().await;
    let mut rivals = JoinSet::new();
    for _ in 0..4 {
        let (rival, _) = listener(&servers).await;
        rivals.spawn(async move {
            while let Ok(lease) = rival.lease("job").wait(Duration::from_secs(60)).acquire().await {
                // The work under the lease.
                tokio::time::sleep(Duration::from_millis(5)).await;
                lease.release().await.unwrap();
            }
        });
    }
    for cut in 0..3 {
        let way = Proxy::start(servers.servers()[cut].port()).unwrap();
        let mut urls = servers.urls();
        urls[cut] = way.url();
        let waiter = common::connect(common::builder(&servers).endpoints(urls)).await;
        way.begin(LinkDirection::Both, LinkFault::Reset);
        for _ in 0..5 {
            let lease = waiter.lease("job").wait(Duration::from_secs(20)).acquire().await.unwrap();
            lease.release().await.unwrap();
        }
    }
    assert!(rivals.try_join_next().is_none(), "the others were served too");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listener_whose_connections_break_listens_again() {
    let (servers, holder) = common::connected().await;
    let (waiter, _) = listener(&servers).await;
    let lease = everywhere(&holder, "job").await;
    let waiting = tokio::spawn(waiter.lease("job").wait(Duration::from_secs(60)).acquire());
    common::eventually("it is queued everywhere", || queues_are(&servers, "job", 1)).await;
    let listeners =
        |server: &Server| server.command(&["CLIENT", "KILL", "TYPE", "pubsub"]).unwrap().integer();
    for server in servers.servers() {
        assert!(listeners(server) >= Some(1));
    }
    let subscribed = |server: &Server| {
        let reply = server.command(&["PUBSUB", "CHANNELS", "lh:wake:*"]).unwrap();
        reply.to_string().contains("lh:wake:")
    };
    common::eventually("it listens again", || servers.servers().iter().all(subscribed)).await;
    lease.release().await.unwrap();
    let _lease = common::soon("the hand-over", waiting).await.unwrap().unwrap();
}

/// A firewall has forgotten the connections, or a server has lost power: both ends are dead, but the client
/// is not told. Two clients compete, and each must get the lease again and again.
#[tokio::test(flavor = "multi_thread")]
async fn waiters_are_served_after_all_connections_have_died_silently() {
    let servers = common::servers().await;
    let ways = servers.servers().each_ref().map(|server| Proxy::start(server.port()).unwrap());
    let urls = ways.each_ref().map(Proxy::url);
    let builder = common::builder(&servers).endpoints(urls).connect_timeout(Duration::from_secs(2));
    let (one, other) = (common::connect(builder.clone()).await, common::connect(builder).await);
    let listeners = || {
        let channels = |server: &Server| server.command(&["PUBSUB", "CHANNELS", "lh:wake:*"]).unwrap();
        let count = |server| channels(server).to_string().matches("lh:wake:").count();
        servers.servers().iter().map(count).min().unwrap()
    };
    for (holder, waiter) in [(&one, &other), (&other, &one)] {
        let lease = everywhere(holder, "first-contact").await;
        let waiting = tokio::spawn(waiter.lease("first-contact").wait(Duration::from_secs(60)).acquire());
        common::eventually("it is queued everywhere", || queues_are(&servers, "first-contact", 1)).await;
        lease.release().await.unwrap();
        common::soon("the hand-over", waiting).await.unwrap().unwrap().release().await.unwrap();
    }
    common::eventually("both listen", || listeners() == 2).await;

    for way in &ways {
        way.begin(LinkDirection::Both, LinkFault::HalfOpen);
    }
    for server in servers.servers() {
        assert_eq!(server.command(&["CLIENT", "KILL", "TYPE", "pubsub"]).unwrap().integer(), Some(2));
        server.command(&["CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes"]).unwrap();
    }
    let compete = |client: Client| {
        tokio::spawn(async move {
            for _ in 0..20 {
                let lease = client.lease("job").wait(Duration::from_secs(30)).acquire().await.unwrap();
                tokio::time::sleep(Duration::from_millis(20)).await;
                lease.release().await.unwrap();
            }
        })
    };
    let (first, second) = (compete(one.clone()), compete(other.clone()));
    first.await.unwrap();
    second.await.unwrap();
    common::eventually("both listen again", || listeners() == 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_gets_the_lease_of_a_crashed_holder_when_its_ttl_is_over_and_not_before() {
    let (servers, client) = common::connected().await;
    let begun = Instant::now();
    for server in servers.servers() {
        common::leave_lock(server, "job", Duration::from_millis(500));
    }
    let lease = client.lease("job").acquire().await.unwrap();
    assert!(begun.elapsed() >= Duration::from_millis(499), "{:?}", begun.elapsed());
    assert!(lease.is_valid());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_try_asks_once() {
    let servers = common::servers().await;
    let recorder = Recorder::new();
    let client = common::connect(common::builder(&servers).observer(Arc::clone(&recorder) as _)).await;
    let _lease = client.lease("job").acquire().await.unwrap();
    let refused = client.lease("job").try_acquire().await.unwrap_err();
    assert!(matches!(refused, AcquireError::Held { .. }), "{refused}");
    let refused = client.lease("job").wait(Duration::ZERO).acquire().await.unwrap_err();
    assert!(matches!(refused, AcquireError::Held { .. }), "{refused}");
    common::eventually("all are reported", || recorder.attempts() >= 3).await;
    assert_eq!(recorder.attempts(), 3, "the one that won, and one each");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_that_is_over_ends_with_the_last_refusal() {
    let servers = common::servers().await;
    let recorder = Recorder::new();
    let client = common::connect(common::builder(&servers).observer(Arc::clone(&recorder) as _)).await;
    let _lease = client.lease("job").acquire().await.unwrap();
    let begun = Instant::now();
    let request = client.lease("job").wait(Duration::from_secs(2));
    let refused = common::soon("the end of the wait", request.acquire()).await.unwrap_err();
    assert!(matches!(refused, AcquireError::Held { .. }), "{refused}");
    assert!(begun.elapsed() >= Duration::from_millis(1_800), "given up after {:?}", begun.elapsed());
    common::eventually("both attempts are reported", || recorder.attempts() >= 2).await;
    common::eventually("no line is left", || queues_are(&servers, "job", 0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_for_ever_is_a_wait() {
    let (_servers, client) = common::connected().await;
    let lease = client.lease("job").wait(Duration::MAX).acquire().await.unwrap();
    let waiting = tokio::spawn(client.lease("job").wait(Duration::MAX).acquire());
    lease.release().await.unwrap();
    let _lease = common::soon("the hand-over", waiting).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_ends_when_the_client_is_shut_down() {
    let servers = common::servers().await;
    let (client, other) = (common::client(&servers).await, common::client(&servers).await);
    let _lease = other.lease("job").acquire().await.unwrap();
    let waiting = tokio::spawn(client.lease("job").wait(Duration::MAX).acquire());
    assert_eq!(client.shutdown(Duration::ZERO).await, Vec::<String>::new());
    let refused = common::soon("the end of the wait", waiting).await.unwrap().unwrap_err();
    assert!(matches!(refused, AcquireError::Shutdown), "{refused}");
}
