//! Three servers, one of which fails while leases are held, acquired and released.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold::{AcquireError, Client, EndpointState, Lease, LeaseState, admin};
use leasehold_test_servers::{Fault, Proxy, RedisServers, Server};

use crate::common::{self, Recorder};

/// Short, so that held leases are renewed often, but long enough for a busy machine.
pub(crate) const TTL: Duration = Duration::from_secs(3);
/// The set's longest TTL. A quarantine lasts a second longer. Single attempts use it, because a request may take
/// 40 % of the TTL.
const TTL_MAX: Duration = Duration::from_secs(10);
/// The index of the server that fails.
pub(crate) const STRUCK: usize = 1;
const HELD: usize = 8;
/// The pause between cycles, to avoid loading the machine.
const PAUSE: Duration = Duration::from_millis(10);
/// Shorter than an attempt that waits for the failed endpoint.
const AT_ONCE: Duration = Duration::from_millis(250);

pub(crate) struct Fixture {
    pub(crate) servers: RedisServers,
    pub(crate) way: Proxy,
    pub(crate) client: Client,
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) held: Vec<Lease>,
    cycles: usize,
}

impl Fixture {
    /// Three healthy servers, and a client that holds some leases on all of them.
    pub(crate) async fn new() -> Self {
        Self::with(|builder| builder).await
    }

    /// Like [`new`](Self::new), with further settings for the client.
    pub(crate) async fn with(
        settings: impl FnOnce(leasehold::ClientBuilder) -> leasehold::ClientBuilder,
    ) -> Self {
        let servers = RedisServers::start_with(Fault::options()).unwrap();
        let way = Proxy::start(servers.servers()[STRUCK].port()).unwrap();
        let [first, _, third] = servers.urls();
        // Use the client's addresses, because a member that lost its data is recognised by its address.
        let urls = [first, way.url(), third];
        admin::declare_new(common::builder(&servers).endpoints(urls.clone()).max_ttl(TTL_MAX)).await.unwrap();
        let recorder = Recorder::new();
        let builder = common::builder(&servers).endpoints(urls).ttl(TTL).max_ttl(TTL_MAX);
        let client = common::connect(settings(builder).observer(Arc::clone(&recorder) as _)).await;
        let mut held = Vec::new();
        for number in 0..HELD {
            held.push(client.lease(format!("held:{number}")).acquire().await.unwrap());
        }
        let everywhere = || {
            (0..HELD).all(|number| {
                let name = format!("held:{number}");
                servers.servers().iter().all(|server| common::lock_value(server, &name).is_some())
            })
        };
        common::eventually("all three hold the leases", everywhere).await;
        Self { servers, way, client, recorder, held, cycles: 0 }
    }

    /// Like [`new`](Self::new), and then causes the fault.
    pub(crate) async fn struck_by(fault: &Fault) -> Self {
        let mut fixture = Self::new().await;
        fixture.strike(fault);
        fixture
    }

    pub(crate) fn strike(&mut self, fault: &Fault) {
        fault.inject(self.servers.server(STRUCK), &self.way).unwrap();
    }

    /// The server with the fault.
    pub(crate) fn server(&self) -> &Server {
        &self.servers.servers()[STRUCK]
    }

    /// The failed endpoint's state, according to the client.
    pub(crate) fn state(&self) -> EndpointState {
        self.client.endpoints()[STRUCK].state.clone()
    }

    /// Checks that new leases are granted at once, and that each held lease is renewed twice.
    pub(crate) async fn goes_on(&mut self) {
        let (renewals, attempts) = (self.recorder.renewals.lock().unwrap().len(), self.recorder.attempts());
        let end = Instant::now() + Duration::from_secs(60);
        while !self.renewed_twice_since(renewals) {
            assert!(Instant::now() < end, "not renewed: {:?}", self.held);
            self.cycle().await;
            tokio::time::sleep(PAUSE).await;
        }
        self.nothing_is_lost();
        let mut took: Vec<Duration> = self.recorder.attempts.lock().unwrap()[attempts..]
            .iter()
            .map(|attempt| attempt.latency)
            .collect();
        took.sort();
        assert!(took[took.len() / 2] < AT_ONCE, "attempts wait for the endpoint that fails: {took:?}");
    }

    /// Acquires a free lease with a single attempt, and releases it.
    pub(crate) async fn cycle(&mut self) {
        self.cycles += 1;
        let lease = self.client.lease(format!("cycle:{}", self.cycles)).ttl(TTL_MAX).try_acquire().await;
        lease.unwrap_or_else(|error| panic!("{error}")).release().await.unwrap();
    }

    fn renewed_twice_since(&self, begin: usize) -> bool {
        let mut counts = HashMap::new();
        for report in &self.recorder.renewals.lock().unwrap()[begin..] {
            if report.succeeded && !report.grace {
                *counts.entry(report.name.clone()).or_insert(0) += 1;
            }
        }
        self.held.iter().all(|lease| counts.get(lease.name()).is_some_and(|&count| count >= 2))
    }

    /// Checks that no held lease was lost or degraded.
    pub(crate) fn nothing_is_lost(&self) {
        assert!(self.recorder.losses.lock().unwrap().is_empty(), "{:?}", self.recorder.losses);
        assert!(self.held.iter().all(|lease| lease.state() == LeaseState::Held), "{:?}", self.held);
    }

    /// Stops a second endpoint, and checks that the error explains the first one's problem.
    pub(crate) async fn says(&mut self, words: &[&str]) {
        self.servers.server(2).kill().unwrap();
        let error = self.client.lease("one:too:many").ttl(TTL_MAX).try_acquire().await.unwrap_err();
        let AcquireError::NoQuorum { endpoints, .. } = &error else { panic!("{error}") };
        let told = &endpoints.0[STRUCK];
        assert_eq!(told.endpoint, format!("127.0.0.1:{}", self.way.port()));
        assert!(words.iter().any(|word| told.reason.contains(word)), "{words:?} in: {error}");
        assert!(is_healthy(&endpoints.0[0].reason), "{error}");
    }
}

/// Possible errors of an endpoint that is down, depending on the request that noticed first.
pub(crate) const GONE: [&str; 4] = ["refused", "closed", "reset", "Broken pipe"];

/// Whether this is the reason given for a healthy endpoint, when others cause an error.
pub(crate) fn is_healthy(reason: &str) -> bool {
    ["granted", "not waited for: the others had decided"].contains(&reason)
}
