//! Helpers for tests on real servers.
#![allow(dead_code, unreachable_pub, clippy::unwrap_used, reason = "every test file uses its own part")]

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold::{
    AttemptReport, Client, ClientBuilder, ConnectError, EndpointState, LossReport, Observer, RenewalReport,
    admin,
};
use leasehold_test_servers::{Fsync, Persistence, RedisServers, Server, ServerOptions};

/// Three new servers, declared new.
pub async fn servers() -> RedisServers {
    let servers = RedisServers::start().unwrap();
    admin::declare_new(builder(&servers)).await.unwrap();
    servers
}

/// Three new servers, and a client that all of them have admitted.
pub async fn connected() -> (RedisServers, Client) {
    let servers = servers().await;
    let client = client(&servers).await;
    (servers, client)
}

/// Three new servers that keep their data after a restart, declared new.
pub async fn lasting_servers() -> RedisServers {
    lasting_servers_with_ttl(Duration::from_secs(30)).await
}

/// Like [`lasting_servers`], with this longest TTL. A quarantine lasts a second longer.
pub async fn lasting_servers_with_ttl(ttl_max: Duration) -> RedisServers {
    let persistence = Persistence::AppendOnly(Fsync::Never);
    let servers =
        RedisServers::start_with(ServerOptions { persistence, ..ServerOptions::default() }).unwrap();
    admin::declare_new(builder(&servers).max_ttl(ttl_max)).await.unwrap();
    servers
}

/// Settings for a client of these servers. The timeouts are long, because a busy machine is not a failed
/// endpoint.
pub fn builder(servers: &RedisServers) -> ClientBuilder {
    Client::builder()
        .endpoints(servers.urls())
        .connect_timeout(Duration::from_secs(10))
        .request_timeout(REQUEST_TIMEOUT)
}

/// How long a client from [`builder`] waits for a reply.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// A client of these servers, after all of them have admitted it.
pub async fn client(servers: &RedisServers) -> Client {
    connect(builder(servers)).await
}

/// A client of these servers, after `voters` of them vote.
pub async fn client_of(servers: &RedisServers, voters: usize) -> Client {
    let client = builder(servers).connect().await.unwrap();
    ready(&client, voters).await;
    client
}

/// Connects, and waits until all endpoints vote.
pub async fn connect(builder: ClientBuilder) -> Client {
    let client = builder.connect().await.unwrap();
    client.wait_until_all_vote(Duration::from_secs(10)).await.unwrap();
    client
}

/// The error of a client that no endpoint lets in, once each has given its reason.
pub async fn refused(builder: ClientBuilder) -> ConnectError {
    let client = builder.connect_lazy().unwrap();
    let all_answered = || client.endpoints().iter().all(|status| status.state != EndpointState::Connecting);
    eventually("each endpoint has given its reason", all_answered).await;
    client.connected(Duration::ZERO).await.unwrap_err()
}

/// Waits until `count` endpoints vote.
pub async fn ready(client: &Client, count: usize) {
    let vote = || client.endpoints().iter().filter(|status| status.state == EndpointState::Ready).count();
    eventually(&format!("{count} endpoints are ready: {client:?}"), || vote() >= count).await;
}

/// Whether the client knows that an endpoint is in quarantine.
pub fn quarantined(client: &Client, index: usize) -> bool {
    matches!(client.endpoints()[index].state, EndpointState::Quarantined { .. })
}

/// Whether an endpoint is refused for a reason with these words.
pub fn refused_for(client: &Client, index: usize, words: &str) -> bool {
    matches!(&client.endpoints()[index].state, EndpointState::Refused { reason } if reason.contains(words))
}

/// The value of a lock on one server.
pub fn lock_value(server: &Server, name: &str) -> Option<String> {
    server.command(&["GET", &format!("lh:lock:{name}")]).unwrap().text().map(str::to_owned)
}

/// Whether every server has this lock. A lease gets it there after a while.
pub fn is_locked_everywhere(servers: &RedisServers, name: &str) -> bool {
    servers.servers().iter().all(|server| lock_value(server, name).is_some())
}

/// Whether there are no locks on these servers.
pub fn no_locks(servers: &[Server]) -> bool {
    servers.iter().all(|server| server.command(&["KEYS", "lh:lock:*"]).unwrap().to_string() == "[]")
}

/// Sets a lock on one server, like a program that does not use leases.
pub fn set_nx_px(server: &Server, name: &str, ttl: Duration) {
    let (key, ttl_ms) = (format!("lh:lock:{name}"), ttl.as_millis().to_string());
    let reply = server.command(&["SET", &key, "somebody", "NX", "PX", &ttl_ms]).unwrap();
    assert_eq!(reply.text(), Some("OK"), "{name} is not free");
}

/// Gives a held lock on one server to somebody else, in one step, so that its holder cannot set it again
/// meanwhile.
pub fn take_over(server: &Server, name: &str, ttl: Duration) {
    let (key, ttl_ms) = (format!("lh:lock:{name}"), ttl.as_millis().to_string());
    let reply = server.command(&["SET", &key, "somebody", "XX", "PX", &ttl_ms]).unwrap();
    assert_eq!(reply.text(), Some("OK"), "{name} is not held");
}

/// Waits until a condition holds. Fails after twenty seconds.
pub async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    for _ in 0..2_000 {
        if holds() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("not within twenty seconds: {what}");
}

/// Waits for an event that must occur within twenty seconds.
pub async fn soon<T>(what: &str, event: impl Future<Output = T>) -> T {
    match tokio::time::timeout(Duration::from_secs(20), event).await {
        Ok(outcome) => outcome,
        Err(_) => panic!("not within twenty seconds: {what}"),
    }
}

/// A server without persistence, on any free port.
pub fn lone_server() -> Server {
    Server::start(ServerOptions::default()).unwrap()
}

/// An observer that keeps all reports.
#[derive(Default)]
pub struct Recorder {
    pub attempts: Mutex<Vec<AttemptReport>>,
    pub renewals: Mutex<Vec<RenewalReport>>,
    pub losses: Mutex<Vec<LossReport>>,
}

impl Recorder {
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    pub fn attempts(&self) -> usize {
        self.attempts.lock().unwrap().len()
    }

    /// Renewal rounds that succeeded.
    pub fn renewed(&self) -> usize {
        self.renewals.lock().unwrap().iter().filter(|report| report.succeeded).count()
    }
}

impl Observer for Recorder {
    fn on_attempt(&self, report: &AttemptReport) {
        self.attempts.lock().unwrap().push(report.clone());
    }

    fn on_renewal(&self, report: &RenewalReport) {
        self.renewals.lock().unwrap().push(report.clone());
    }

    fn on_loss(&self, report: &LossReport) {
        self.losses.lock().unwrap().push(report.clone());
    }
}

/// Measures how long this process is stopped. On a machine that stops, late timers prove nothing.
pub struct Stalls {
    longest: Arc<Mutex<Duration>>,
    watch: tokio::task::JoinHandle<()>,
}

impl Stalls {
    pub fn watch() -> Self {
        let longest = Arc::new(Mutex::new(Duration::ZERO));
        let kept = Arc::clone(&longest);
        let watch = tokio::spawn(async move {
            loop {
                let begun = Instant::now();
                tokio::time::sleep(Duration::from_millis(1)).await;
                let mut longest = kept.lock().unwrap();
                *longest = (*longest).max(begun.elapsed());
            }
        });
        Self { longest, watch }
    }

    /// The longest duration of a one-millisecond timer.
    pub fn longest(&self) -> Duration {
        *self.longest.lock().unwrap()
    }
}

impl Drop for Stalls {
    fn drop(&mut self) {
        self.watch.abort();
    }
}

/// Random numbers from a seed, for tests that print the seed.
pub struct Dice(u64);

impl Dice {
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// A number from 0 to `max`.
    pub fn up_to(&mut self, max: u64) -> u64 {
        // SplitMix64.
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (bits ^ (bits >> 31)) % (max + 1)
    }

    /// Returns true with this probability.
    pub fn percent(&mut self, percent: u64) -> bool {
        self.up_to(99) < percent
    }
}
