//! Tests holders that fail: they are paused past their deadline, killed, or lose their runtime. The next
//! client gets the lease in time, and a holder that returns learns of its loss.
#![cfg(target_os = "linux")]

use std::env;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStderr, Command, Stdio};
use std::time::{Duration, Instant};

use leasehold::{Client, ReleaseError};
use leasehold_test_servers::{Delay, LinkDirection, LinkFault, Proxy, RedisServers, Server};
use rustix::process::{Pid, Signal, kill_process};

use crate::common;

const TTL: Duration = Duration::from_secs(2);
/// The longest pause between two attempts by a waiter, plus a margin for a busy machine.
const RETRY: Duration = Duration::from_secs(5);
/// The delay of a slow link in each direction.
const LINK_DELAY: Duration = Duration::from_millis(200);
/// The timeout of the process below, for such links.
const PATIENCE: Duration = Duration::from_secs(1);

const HELPER_URLS: &str = "LEASEHOLD_TEST_HOLDER_URLS";

struct Holder {
    process: Child,
    words: BufReader<ChildStderr>,
}

impl Holder {
    /// Starts the first process above, and waits until it holds the lease. Returns the lease's token.
    fn start(servers: &RedisServers) -> (Self, u64) {
        let mut holder =
            Self::start_as("failures::holder::helper::holds_a_lease_until_told", &servers.urls());
        let line = holder.line();
        let fence = line.strip_prefix("held ").unwrap_or_else(|| panic!("{line:?}")).parse().unwrap();
        (holder, fence)
    }

    fn start_as(helper: &str, urls: &[String]) -> Self {
        let mut process = Command::new(env::current_exe().unwrap())
            .args(["--exact", helper, "--ignored", "--nocapture"])
            .env(HELPER_URLS, urls.join(","))
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let words = BufReader::new(process.stderr.take().unwrap());
        Self { process, words }
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.words.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).unwrap();
    }
}

impl Drop for Holder {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_past_its_deadline() {
    let (servers, client) = common::connected().await;
    let (mut holder, old_fence) = Holder::start(&servers);
    holder.signal(Signal::STOP);
    let next = client.lease("job").wait(TTL + RETRY).acquire().await.unwrap();
    assert!(
        next.fencing_token().get() > old_fence,
        "what the stale holder writes can be told from what is written now"
    );

    // After resuming, the process first checks its lease.
    holder.process.stdin.as_mut().unwrap().write_all(b"look\n").unwrap();
    holder.signal(Signal::CONT);
    assert_eq!(holder.line(), "valid=false release=lost");
    next.validate().await.unwrap();
    next.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_and_resumed_before_its_deadline() {
    let (servers, client) = common::connected().await;
    let (mut holder, _) = Holder::start(&servers);
    holder.signal(Signal::STOP);
    holder.process.stdin.as_mut().unwrap().write_all(b"look\n").unwrap();
    holder.signal(Signal::CONT);
    let line = holder.line();
    // If the machine itself was stopped, the lease is over, and both values must say so.
    assert!(["valid=true release=released", "valid=false release=lost"].contains(&line.as_str()), "{line}");
    client.lease("job").wait(TTL + RETRY).acquire().await.unwrap().release().await.unwrap();
}

/// Replies that arrived in time count, even if they were read late.
#[tokio::test(flavor = "multi_thread")]
async fn stopped_while_answers_are_on_their_way() {
    let servers = common::servers().await;
    let slow: Vec<Proxy> =
        servers.servers().iter().map(|server| Proxy::start(server.port()).unwrap()).collect();
    for way in &slow {
        way.begin(LinkDirection::Both, LinkFault::Latency(Delay::Constant(LINK_DELAY)));
    }
    let mut holder = Holder::start_as(
        "failures::holder::helper::asks_once",
        &slow.iter().map(Proxy::url).collect::<Vec<_>>(),
    );
    assert_eq!(holder.line(), "asks");
    let has_voted = |server: &Server| common::lock_value(server, "job").is_some();
    let votes = || servers.servers().iter().filter(|server| has_voted(server)).count();
    common::eventually("a majority has voted", || votes() >= 2).await;
    holder.signal(Signal::STOP);
    tokio::time::sleep(PATIENCE * 2).await;
    holder.signal(Signal::CONT);
    let line = holder.line();
    assert!(line.parse::<u64>().is_ok(), "{line}");
}

#[tokio::test(flavor = "multi_thread")]
async fn killed() {
    let (servers, client) = common::connected().await;
    let (holder, old_fence) = Holder::start(&servers);
    let waiting = tokio::spawn(client.lease("job").wait(Duration::from_secs(60)).acquire());
    drop(holder);
    let killed = Instant::now();
    let next = waiting.await.unwrap().unwrap();
    assert!(killed.elapsed() < TTL + RETRY, "free only after {:?}", killed.elapsed());
    assert!(next.fencing_token().get() > old_fence);
}

/// Paused endpoints run the holder's last renewal when they resume, and nobody is left to release the lease.
#[tokio::test(flavor = "multi_thread")]
async fn killed_while_endpoints_hang() {
    let (servers, client) = common::connected().await;
    let (holder, _) = Holder::start(&servers);
    let [first, second, third] = servers.servers();
    second.pause().unwrap();
    third.pause().unwrap();
    let mut left_ms = i64::MAX;
    let is_renewed = || {
        let now_ms = common::lock_left_ms(first, "job");
        now_ms > std::mem::replace(&mut left_ms, now_ms)
    };
    common::eventually("the one that answers has renewed", is_renewed).await;
    drop(holder);
    second.resume().unwrap();
    third.resume().unwrap();
    let resumed = Instant::now();
    drop(client.lease("job").wait(Duration::from_secs(60)).acquire().await.unwrap());
    let pause = resumed.elapsed();
    assert!(pause < TTL + RETRY, "{pause:?}");
}

#[test]
fn its_runtime_shut_down() {
    let runtime = || tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let (own, others) = (runtime(), runtime());
    let (servers, lease) = own.block_on(async {
        let servers = common::servers().await;
        let lease = common::client(&servers).await.lease("job").ttl(TTL).acquire().await.unwrap();
        (servers, lease)
    });
    own.shutdown_background();
    // The client has its own thread, so the lease remains until its holder releases it.
    let client = others.block_on(common::client(&servers));
    let refused = others.block_on(client.lease("job").wait(TTL * 2).acquire());
    assert!(matches!(refused, Err(leasehold::AcquireError::Held { .. })), "{refused:?}");
    assert!(lease.is_valid(), "nobody holds it");
    others.block_on(lease.release()).unwrap();
    drop(others.block_on(client.lease("job").acquire()).unwrap());
}

mod helper {
    use super::*;

    /// Not a test, but the process that the tests below pause and kill. It acquires a lease and reports it, waits
    /// for a line of input, and then reports the state of the lease.
    #[tokio::test]
    #[ignore = "helper: other tests start it"]
    async fn holds_a_lease_until_told() {
        let Ok(urls) = env::var(HELPER_URLS) else { return };
        let connect = Client::builder().endpoints(urls.split(',')).connect_timeout(Duration::from_secs(10));
        let client = connect.connect().await.unwrap();
        let lease = client.lease("job").ttl(TTL).acquire().await.unwrap();
        eprintln!("held {}", lease.fencing_token());
        // Block this thread, so that nothing else runs in the process before the check below.
        std::io::stdin().read_line(&mut String::new()).unwrap();
        let valid = lease.is_valid();
        let release = match lease.release().await {
            Ok(()) => "released",
            Err(ReleaseError::Lost { .. }) => "lost",
            Err(_) => "unconfirmed",
        };
        eprintln!("valid={valid} release={release}");
    }

    /// Not a test. The process reports when it requests a lease, and the result of the first attempt.
    #[tokio::test]
    #[ignore = "helper: other tests start it"]
    async fn asks_once() {
        let Ok(urls) = env::var(HELPER_URLS) else { return };
        let connect = Client::builder()
            .endpoints(urls.split(','))
            .connect_timeout(Duration::from_secs(10))
            .request_timeout(PATIENCE);
        let client = common::connect(connect).await;
        eprintln!("asks");
        let lease = client.lease("job").ttl(Duration::from_secs(30)).try_acquire().await;
        eprintln!(
            "{}",
            lease.map_or_else(|error| error.to_string(), |lease| lease.fencing_token().to_string())
        );
    }
}
