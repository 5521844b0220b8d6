//! A Redis Cluster on loopback.

use std::time::Duration;

use crate::replicas::{until_accepted, wait_until};
use crate::{Reply, ReservedPort, Server, ServerError, ServerOptions, StartError};

const SLOTS_LEN: usize = 16_384;
/// A migrating slot takes no new keys, so this many batches move any slot of a test or a run.
const BATCHES_MAX: u32 = 100_000;

/// The nodes of a new cluster.
#[derive(Clone, Copy, Debug)]
pub struct ClusterShape {
    /// How many primaries share the slots, as `redis-cli --cluster create` divides them.
    pub primaries: usize,
    /// Whether each primary has a replica, the spares too.
    pub has_replicas: bool,
    /// How many further primaries have no slots.
    pub spares: usize,
    /// How long a node may be silent until the others replace it.
    pub node_timeout: Duration,
}

/// A cluster that does not require full coverage. Its primaries come first, then the spares, then their replicas in
/// the same order.
#[derive(Debug)]
pub struct RedisCluster {
    nodes: Vec<Server>,
    buses: Vec<ReservedPort>,
}

impl RedisCluster {
    /// Starts the nodes on free ports, and returns when all agree on slots and roles.
    pub fn start(shape: ClusterShape, options: &ServerOptions) -> Result<Self, StartError> {
        let primaries = shape.primaries + shape.spares;
        let replicas = if shape.has_replicas { primaries } else { 0 };
        let (mut nodes, mut ids, mut buses) = (Vec::<Server>::new(), Vec::new(), Vec::<ReservedPort>::new());
        for index in 0..primaries + replicas {
            let bus = ReservedPort::reserve(None)?;
            let options = ServerOptions { port: None, ..options.clone() }
                .setting("cluster-enabled", "yes")
                .setting("cluster-port", bus.number().to_string())
                .setting("cluster-node-timeout", shape.node_timeout.as_millis().to_string())
                .setting("cluster-require-full-coverage", "no")
                .setting("cluster-allow-replica-migration", "no")
                .setting("repl-diskless-sync-delay", "0");
            let node = Server::start(options)?;
            node.ask(&format!("CLUSTER SET-CONFIG-EPOCH {}", index + 1))?;
            if index < shape.primaries {
                let start = |index: usize| (2 * index * SLOTS_LEN + shape.primaries) / (2 * shape.primaries);
                node.ask(&format!("CLUSTER ADDSLOTSRANGE {} {}", start(index), start(index + 1) - 1))?;
            }
            for (other, bus) in nodes.iter().zip(&buses) {
                node.ask(&format!("CLUSTER MEET 127.0.0.1 {} {}", other.port(), bus.number()))?;
            }
            ids.push(node.ask("CLUSTER MYID")?);
            nodes.push(node);
            buses.push(bus);
        }
        let knows = |node: &Server, roles: usize| {
            node.ask("CLUSTER NODES").is_ok_and(|known| {
                ids.iter().all(|id| known.contains(id))
                    && !known.contains("handshake")
                    && known.matches("slave").count() == roles
            })
        };
        wait_until("all nodes know each other", || nodes.iter().all(|node| knows(node, 0)))?;
        let followers = &nodes[primaries..];
        for (replica, id) in followers.iter().zip(&ids) {
            replica.ask(&format!("CLUSTER REPLICATE {id}"))?;
        }
        for (replica, primary) in followers.iter().zip(&nodes) {
            replica.await_following(primary)?;
        }
        let knows_all = |node: &Server| knows(node, replicas) && node.says("CLUSTER INFO", "slots_ok:16384");
        // With a long timeout, a node pings only one other each second, so a large cluster would take minutes to learn
        // all slots and roles. A second meeting tells them at once.
        for (node, bus) in nodes.iter().zip(&buses).filter(|(node, _)| !knows_all(node)) {
            for other in nodes.iter().filter(|other| other.port() != node.port()) {
                other.ask(&format!("CLUSTER MEET 127.0.0.1 {} {}", node.port(), bus.number()))?;
            }
        }
        let is_formed = |node: &Server| knows_all(node) && node.says("CLUSTER INFO", "state:ok");
        wait_until("the cluster is formed", || nodes.iter().all(is_formed))?;
        Ok(Self { nodes, buses })
    }

    /// `redis-cluster://127.0.0.1:PORT` of the first node.
    #[must_use]
    pub fn url(&self) -> String {
        self.nodes[0].url().replacen("redis:", "redis-cluster:", 1)
    }

    /// All nodes.
    #[must_use]
    pub fn nodes(&self) -> &[Server] {
        &self.nodes
    }

    /// All nodes, to kill or restart them.
    pub fn nodes_mut(&mut self) -> &mut [Server] {
        &mut self.nodes
    }

    /// All nodes, and the ports on which they talk to each other. Keep those while the nodes run.
    #[must_use]
    pub fn into_parts(self) -> (Vec<Server>, Vec<ReservedPort>) {
        (self.nodes, self.buses)
    }
}

impl Server {
    /// Moves a slot from this primary to another, as `redis-cli` does. It pauses after each `batch_len` keys, so that
    /// clients meet the slot half moved.
    pub fn move_slot(
        &self,
        slot: u16,
        target: &Self,
        batch_len: u32,
        pause: Duration,
    ) -> Result<(), ServerError> {
        let (source_id, target_id) = (self.ask("CLUSTER MYID")?, target.ask("CLUSTER MYID")?);
        // After a failover, each must first learn that the other is a primary.
        for (node, state) in
            [(target, format!("IMPORTING {source_id}")), (self, format!("MIGRATING {target_id}"))]
        {
            until_accepted("the slot may move", || node.ask(&format!("CLUSTER SETSLOT {slot} {state}")))?;
        }
        let (number, count, port) = (slot.to_string(), batch_len.to_string(), target.port().to_string());
        for _ in 0..BATCHES_MAX {
            let keys = match self.command(&["CLUSTER", "GETKEYSINSLOT", &number, &count])? {
                Reply::Array(keys) if !keys.is_empty() => keys,
                _ => break,
            };
            let migrate = ["MIGRATE", "127.0.0.1", &port, "", "0", "5000", "KEYS"]
                .into_iter()
                .chain(keys.iter().filter_map(Reply::text));
            // This fails with BUSYKEY if a client has written to the target.
            self.command(&migrate.collect::<Vec<_>>())?;
            std::thread::sleep(pause);
        }
        [target, self]
            .iter()
            .try_for_each(|node| node.ask(&format!("CLUSTER SETSLOT {slot} NODE {target_id}")).map(drop))
    }
}
