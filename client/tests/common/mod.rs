//! Helpers for tests on real servers.
#![allow(dead_code, unreachable_pub, clippy::unwrap_used, reason = "every test file uses its own part")]

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use leasehold::memory::MemoryEndpoints;
use leasehold::{
    AttemptReport, Client, ClientBuilder, ConnectError, EndpointState, Lease, LeaseName, LossReport,
    Observer, RenewalReport, admin,
};
use leasehold_test_servers::{Fsync, Persistence, RedisServers, Reply, Server, ServerOptions};

/// The space of a client with the default namespace, outside a cluster.
const SPACE: &str = "lh@0";
/// An owner that is no client's, and the value of its locks.
pub const SOMEBODY: &str = "000000000000005e0000000000000001";
pub const SOMEBODYS_LOCK: &str = "000000000000005e0000000000000001:1";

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

/// Three new servers, and two clients that all of them have admitted.
pub async fn rivals() -> (RedisServers, Client, Client) {
    let (servers, one) = connected().await;
    let other = client(&servers).await;
    (servers, one, other)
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

/// A lease, once all three endpoints have its lock. A test of what happens right after a grant must not wait for that.
pub async fn held(client: &Client, name: &str, ttl: Duration) -> Lease {
    let lease = client.lease(name).ttl(ttl).acquire().await.unwrap();
    eventually("all three hold it", || lease.votes() == 3).await;
    lease
}

/// Waits until these servers have no locks.
pub async fn freed(servers: &[Server]) {
    eventually("every lock is released", || no_locks(servers)).await;
}

/// Waits until each of these servers has queued so many waiters for a lock.
pub async fn queued(servers: &[Server], name: &str, waiters: i64) {
    let has_them = |server| call(server, &["lh_show", SPACE, name])[5].integer() == Some(waiters);
    eventually(&format!("{waiters} wait for {name}"), || servers.iter().all(has_them)).await;
}

/// Calls a function of the library that replies with a list.
fn call(server: &Server, words: &[&str]) -> Vec<Reply> {
    match server.command(&[&["FCALL", words[0], "0"], &words[1..]].concat()).unwrap() {
        Reply::Array(fields) => fields,
        other => panic!("{words:?}: {other}"),
    }
}

/// The value of a lock on one server: its owner, a colon, and its token.
pub fn lock_value(server: &Server, name: &str) -> Option<String> {
    call(server, &["lh_show", SPACE, name])[1].text().filter(|value| !value.is_empty()).map(str::to_owned)
}

/// The owner of a lock on one server.
pub fn lock_owner(server: &Server, name: &str) -> Option<String> {
    lock_value(server, name).map(|value| value[..SOMEBODY.len()].to_owned())
}

/// How many milliseconds a lock lasts on one server. Negative if there is none.
pub fn lock_left_ms(server: &Server, name: &str) -> i64 {
    call(server, &["lh_show", SPACE, name])[2].integer().unwrap()
}

/// Whether every server has this lock. A lease gets it there after a while.
pub fn is_locked_everywhere(servers: &RedisServers, name: &str) -> bool {
    servers.servers().iter().all(|server| lock_value(server, name).is_some())
}

/// The spaces in which a server is a member. A server without the library has none.
pub fn spaces(server: &Server) -> Vec<String> {
    if server.ask("FUNCTION LIST").unwrap() == "[]" {
        return Vec::new();
    }
    call(server, &["lh_spaces", ""]).iter().map(Reply::to_string).collect()
}

/// All locks and grace locks on a server, as `NAMESPACE:lock:NAME` and `NAMESPACE:grace:NAME`.
pub fn locks(server: &Server) -> Vec<String> {
    let mut found = Vec::new();
    for space in spaces(server) {
        for kind in ["lock", "grace"] {
            let prefix = format!("{}:{kind}:", space.rsplit_once('@').unwrap().0);
            let mut cursor = "0".to_owned();
            loop {
                let page = call(server, &["lh_copies", &space, &cursor, &prefix]);
                let [next, Reply::Array(keys)] = &page[..] else { panic!("{page:?}") };
                found.extend(keys.iter().map(Reply::to_string));
                cursor = next.to_string();
                if cursor == "0" {
                    break;
                }
            }
        }
    }
    found
}

/// Whether there are no locks and no grace locks on these servers.
pub fn no_locks(servers: &[Server]) -> bool {
    servers.iter().all(|server| locks(server).is_empty())
}

/// The names that have a lock or a grace lock on any of these endpoints.
pub async fn locked_names(endpoints: &MemoryEndpoints) -> Vec<String> {
    let builder = Client::builder().memory(endpoints);
    let status = leasehold::internal::admin::status(&builder, None, 1_000).await.unwrap();
    assert!(status.endpoints.iter().all(|report| report.answers), "{status:?}");
    status.leases.into_iter().map(|lease| lease.name).collect()
}

/// Runs operations in the words of `batch.lua` on one member, in one step. Returns the code of each.
pub fn run_in(server: &Server, space: &str, operations: &str) -> Vec<i64> {
    let voter = format!("{}+", call(server, &["lh_join", space, "look"])[2]);
    let reply =
        call(server, &Vec::from_iter(["lh_run", space, &voter].into_iter().chain(operations.split(' '))));
    assert!(reply[0].integer() > Some(0), "{operations}: {reply:?}");
    reply[1..].iter().step_by(2).map(|code| code.integer().unwrap()).collect()
}

/// Keeps a new process from catching up for the set's longest TTL, as a batch from a client of 0.2.0 does. It serves its quarantine.
pub fn stop_pages(servers: &[Server]) {
    for server in servers {
        for space in spaces(server) {
            let voter = call(server, &["lh_join", &space, "look"])[2].to_string();
            assert!(call(server, &["lh_run", &space, &voter])[0].integer() > Some(0));
        }
    }
}

/// The codes with which [`run_in`] says yes.
pub const GRANTED: i64 = 1;
const RELEASED: i64 = 2;

/// Gives a lock on one server to an owner in one step, whether it is free or held. No waiter gets it, and nobody is notified.
pub fn give_lock(server: &Server, name: &str, owner: &str, token: u64, ttl: Duration) {
    let stripe = LeaseName::new(name).unwrap().stripe();
    // If the lock is held, this leaves a claim, which the holder's release serves before any waiter.
    let restore = format!("h {name} {owner} {token} {stripe} {}", ttl.as_millis());
    for _ in 0..2 {
        let holder = lock_owner(server, name).filter(|holder| holder != owner);
        let release = holder.map_or_else(String::new, |holder| format!(" x {name} {holder}"));
        let codes = run_in(server, SPACE, &format!("{restore}{release} v {name} {owner}"));
        // Otherwise a lease has just reached this server.
        if codes.last() == Some(&GRANTED) {
            return;
        }
    }
    panic!("{name} has stayed with {:?}", lock_value(server, name));
}

/// Sets a free lock on one server, as a holder that then dies.
pub fn leave_lock(server: &Server, name: &str, ttl: Duration) {
    assert_eq!(lock_value(server, name), None, "{name} is not free");
    give_lock(server, name, SOMEBODY, 1, ttl);
}

/// Gives a held lock on one server to somebody else, in one step, so that its holder cannot set it again
/// meanwhile.
pub fn take_over(server: &Server, name: &str, ttl: Duration) {
    assert!(lock_value(server, name).is_some(), "{name} is not held");
    give_lock(server, name, SOMEBODY, 1, ttl);
}

/// Releases a lock on one server, without its holder's knowledge.
pub fn remove_lock(server: &Server, name: &str) {
    let owner = lock_owner(server, name).unwrap();
    assert_eq!(run_in(server, SPACE, &format!("x {name} {owner}")), [RELEASED]);
}

/// Makes a server's later tokens for this name larger than `token`.
pub fn draw_until(server: &Server, name: &str, token: u64) {
    let stripe = LeaseName::new(name).unwrap().stripe();
    let operations = format!("h drawn {SOMEBODY} {token} {stripe} 1000 x drawn {SOMEBODY}");
    assert_eq!(run_in(server, SPACE, &operations), [GRANTED, RELEASED]);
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
