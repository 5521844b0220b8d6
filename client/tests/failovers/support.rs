//! Shared by these tests: servers with replicas, and clients that compete for a lease.

use std::time::Duration;

use leasehold::{Client, ClientBuilder, EndpointState, Lease};
use leasehold_test_servers::{ClusterShape, RedisCluster, Server, ServerOptions, isolated};
use tokio::task::JoinHandle;

/// The set's longest TTL, which every lease uses. One new primary waits 5 s. Two at once, or the only one, wait 31 s.
pub(crate) const TTL: Duration = Duration::from_millis(3_900);
/// Longer than a failover and a few quarantines on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// The access control list that we ship.
pub(crate) const LIST: &str = include_str!("../../../deploy/leasehold.acl");

pub(crate) fn options() -> ServerOptions {
    // By default, a server waits five seconds for more replicas.
    ServerOptions::default().setting("repl-diskless-sync-delay", "0")
}

pub(crate) fn builder<I: IntoIterator<Item: Into<String>>>(urls: I) -> ClientBuilder {
    Client::builder().endpoints(urls).max_ttl(TTL).ttl(TTL).connect_timeout(Duration::from_secs(5))
}

pub(crate) fn command(server: &Server, command: &str) -> String {
    server.command(&command.split(' ').collect::<Vec<_>>()).unwrap().to_string()
}

/// Creates the users of a list, with the password `word`. The default user remains for the test itself.
pub(crate) fn create_users(server: &Server, list: &str) {
    for line in list.lines().filter(|line| !line.starts_with("user default")) {
        command(server, &format!("{} >word", line.replacen("user", "ACL SETUSER", 1)));
    }
}

pub(crate) fn start_cluster(primaries: usize, has_replicas: bool, spares: usize) -> RedisCluster {
    // Without replicas, nothing is gained by noticing failures early.
    let node_timeout = Duration::from_secs(if has_replicas { 3 } else { 15 });
    // A node keeps its place when it loses its data.
    RedisCluster::start(
        ClusterShape { primaries, has_replicas, spares, node_timeout },
        &ServerOptions::default().setting("cluster-config-file", "../nodes.conf"),
    )
    .unwrap()
}

/// Whether no client has loaded a library into a server, or written a key there.
pub(crate) fn is_untouched(server: &Server) -> bool {
    command(server, "DBSIZE") == "0" && !command(server, "FUNCTION LIST").contains("leasehold")
}

/// Runs `deploy/ready.sh`. `Err` is what it says.
pub(crate) fn probe(server: &Server) -> Result<(), String> {
    let mut probe = isolated(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/ready.sh"));
    let output = probe.args(["-p", &server.port().to_string()]).output().unwrap();
    output.status.success().then_some(()).ok_or_else(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Starts a replica that has the primary's data.
pub(crate) fn replica_of(primary: &Server) -> Server {
    let replica = Server::start(options()).unwrap();
    replica.follow(primary).unwrap();
    replica
}

/// Waits until an endpoint has a state. An idle client looks at its endpoints seldom or never, so this renews a lease.
pub(crate) async fn await_state(client: &Client, index: usize, is_wanted: impl Fn(&EndpointState) -> bool) {
    let begun = std::time::Instant::now();
    while !is_wanted(&client.endpoints()[index].state) {
        assert!(begun.elapsed() < PATIENCE, "endpoint {index} of {:?}", client.endpoints());
        if let Ok(lease) = client.lease(format!("probe:{}", begun.elapsed().as_millis())).try_acquire().await
        {
            drop(lease.renew().await);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Waits until the client counts the votes of an endpoint's new process, which is on `successor`.
pub(crate) async fn await_successor(client: &Client, index: usize, successor: &Server) {
    let begun = std::time::Instant::now();
    // The first lock there may be a copy, which another client has carried.
    let mut locks_seen = 0;
    while locks_seen < 2 {
        assert!(begun.elapsed() < PATIENCE, "endpoint {index} of {:?}", client.endpoints());
        let name = format!("probe:{}", begun.elapsed().as_millis());
        if let Ok(lease) = client.lease(&name).try_acquire().await {
            drop(lease.renew().await);
            tokio::time::sleep(Duration::from_millis(50)).await;
            let is_ready = client.endpoints()[index].state == EndpointState::Ready;
            let is_probe = |lock: &String| lock.ends_with(&name);
            let has_lock = || successor.is_primary() && crate::common::locks(successor).iter().any(is_probe);
            locks_seen += u32::from(is_ready && has_lock());
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// One client holds a lease, and another waits for it.
pub(crate) struct Contest {
    held: Lease,
    /// The rival's lease, and whether the first one was still valid at that moment.
    rival: JoinHandle<(Lease, bool)>,
}

impl Contest {
    pub(crate) async fn begin(holder: &Client, rival: &Client) -> Self {
        let held = holder.lease("job").wait(PATIENCE).acquire().await.unwrap();
        let (first, waiting) = (held.handle(), rival.lease("job").wait(10 * PATIENCE).acquire());
        Self { held, rival: tokio::spawn(async move { (waiting.await.unwrap(), first.is_valid()) }) }
    }

    /// Checks that the lease has continued.
    pub(crate) fn assert_held(&self) {
        assert!(self.held.is_valid() && !self.rival.is_finished(), "{:?}", self.held);
    }

    /// How many members have the lease's lock.
    pub(crate) fn votes(&self) -> u32 {
        self.held.votes()
    }

    /// Renews the lease in a single round.
    pub(crate) async fn renew(&self) {
        self.held.renew().await.unwrap();
    }

    /// Checks that the lease has continued, and that the rival gets it after its release.
    pub(crate) async fn hand_over(self) {
        self.assert_held();
        let token = self.held.fencing_token();
        self.held.release().await.unwrap();
        let (next, _) = tokio::time::timeout(PATIENCE, self.rival).await.unwrap().unwrap();
        assert!(next.fencing_token() > token);
        next.release().await.unwrap();
    }

    /// Checks that the rival gets the lease, but only after the holder has lost it.
    pub(crate) async fn take_over(self) {
        let (next, overlaps) = tokio::time::timeout(PATIENCE, self.rival).await.unwrap().unwrap();
        assert!(!overlaps, "two hold it: {:?} {next:?}", self.held);
        assert!(next.fencing_token() > self.held.fencing_token());
        next.release().await.unwrap();
    }
}
