//! Finds the primary of a hash slot, in the cluster that the URL names and in no other.
//!
//! An address proves nothing: after a node is removed, a node of another cluster may get it. So the URL's nodes decide
//! which cluster it is, and every other node proves by the node ids in its map that it belongs to that one.
//!
//! | when | the client |
//! |---|---|
//! | it starts | takes the cluster of a majority of the URL's nodes. If no majority answers within half of the connect timeout, it follows the nodes that did, provided they agree |
//! | it asks a node, or connects to a primary | accepts the node only if its reply lists at least half of the nodes that the client saw last. Each connection refreshes that list every 10 s |
//! | it reconnects, and finds a majority of the URL's nodes in another cluster and none in its own | switches all members to that cluster, and logs a warning |
//!
//! If a cluster prefers host names, a node without one announces `?`. Clients then connect to that node's IP
//! address.

use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::trouble::Trouble;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

use super::at;
use super::node::{NodeConnection, only};
use super::poll::{gather, majority, verdict};
use super::slot_map::SlotMap;
use crate::config::{Location, NODES_LEN_MAX};
use crate::redis::connection::CommandConnection;
use crate::redis::dial::{Dialer, first_success};

/// How often to read the map of a member's primary. Nodes come and go while a connection lasts.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

/// What a client's members know of their cluster.
pub(in crate::redis) struct Cluster {
    /// The nodes in the URL.
    seeds: Vec<Location>,
    /// The latest map of the cluster. Receivers are notified only when it becomes that of another cluster.
    map: watch::Sender<Option<Arc<SlotMap>>>,
    /// When the URL's nodes last answered, and what. Members that ask meanwhile share that answer.
    identified: Mutex<Option<(Instant, Identified)>>,
}

type Identified = Result<Arc<SlotMap>, Trouble>;

impl Cluster {
    pub(super) fn new(seeds: Vec<Location>) -> Self {
        Self { seeds, map: watch::Sender::new(None), identified: Mutex::new(None) }
    }

    pub(super) fn known(&self) -> Option<Arc<SlotMap>> {
        self.map.borrow().clone()
    }

    /// Takes a node's map as the latest one, if it is of this cluster.
    fn learn(&self, map: SlotMap) -> Result<Arc<SlotMap>, Trouble> {
        let map = Arc::new(map);
        let mut is_ours = false;
        self.map.send_if_modified(|known| {
            is_ours = known.as_ref().is_some_and(|known| known.is_same_cluster(&map));
            if is_ours {
                *known = Some(Arc::clone(&map));
            }
            false
        });
        if is_ours { Ok(map) } else { Err(foreign()) }
    }

    /// Asks the URL's nodes which cluster it is, and returns its map.
    async fn identify(&self, dialer: &Dialer) -> Identified {
        let wanted_at = Instant::now();
        let mut identified = self.identified.lock().await;
        match &*identified {
            Some((at, outcome)) if *at > wanted_at => outcome.clone(),
            _ => {
                let outcome = self.ask_seeds(dialer).await;
                *identified = Some((Instant::now(), outcome.clone()));
                outcome
            }
        }
    }

    /// A client leaves its cluster only if a majority of the URL's nodes is in another one, and none in its own. Some of
    /// their addresses may have been reused, or all nodes may have been replaced.
    async fn ask_seeds(&self, dialer: &Dialer) -> Identified {
        let known = self.known();
        let ask = async |seed: &Location| {
            // A name often has the addresses of many nodes.
            let dialer = dialer.to(seed.clone());
            let ask = async |address| {
                SlotMap::parse(NodeConnection::open_at(&dialer, address, SlotMap::QUESTION).await?.1, seed)
            };
            let asks = dialer.addresses().await?.into_iter().map(ask).collect();
            Ok(choose(asks, &dialer, known.as_deref()).await?.0)
        };
        let asks =
            self.seeds.iter().map(async |seed| ask(seed).await.map_err(|trouble| at("node", seed, trouble)));
        let (map, is_majority) = choose(asks.collect(), dialer, known.as_deref()).await?;
        match known {
            Some(known) if known.is_same_cluster(&map) => return self.learn(map),
            Some(_) if !is_majority => return Err(at("node", &map.source, foreign())),
            Some(_) => tracing::warn!(
                node = map.source.label(),
                "the nodes in the URL belong to another cluster than before; moving there"
            ),
            None => {}
        }
        let map = Arc::new(map);
        self.map.send_replace(Some(Arc::clone(&map)));
        Ok(map)
    }
}

/// Asks several nodes. Returns a map of the `known` cluster if any has one, and otherwise their [`verdict`], with whether
/// it is that of a majority.
async fn choose(
    asks: Vec<impl Future<Output = Result<SlotMap, Trouble>>>,
    dialer: &Dialer,
    known: Option<&SlotMap>,
) -> Result<(SlotMap, bool), Trouble> {
    let asked = asks.len();
    let is_known = |map: &&SlotMap| known.is_some_and(|known| known.is_same_cluster(map));
    let has_majority = |maps: &[SlotMap]| majority(maps, asked, SlotMap::is_same_cluster).is_some();
    let is_enough = |maps: &[SlotMap]| {
        if known.is_some() { maps.iter().any(|map| is_known(&map)) } else { has_majority(maps) }
    };
    let maps = gather(asks, dialer.timeout, is_enough).await?;
    let chosen = maps.iter().find(is_known).or_else(|| verdict(&maps, asked, SlotMap::is_same_cluster));
    let Some(map) = chosen else {
        let nodes: Vec<String> = maps.iter().map(|map| map.source.label()).collect();
        return Err(Trouble::new(
            format!("its URL leads to different clusters, and none has a majority: {}", nodes.join(", ")),
            "name only nodes of your cluster, by names that stay with it",
        ));
    };
    Ok((map.clone(), has_majority(&maps)))
}

fn foreign() -> Trouble {
    Trouble::new(
        "it belongs to another cluster",
        "wait if a node has just been replaced; otherwise name nodes of your cluster in the URL, and restart this client",
    )
}

/// Finds the primary of one member's slot.
#[derive(Clone)]
pub(in crate::redis) struct SlotFinder {
    cluster: Arc<Cluster>,
    /// Opens connections to the nodes that are asked.
    dialer: Dialer,
    slot: u16,
    /// The slots of all members.
    all: [u16; 3],
    /// Counts searches. Each begins with another node, because one that is cut off keeps naming an old primary.
    turn: usize,
    /// The slot's primary in the map of the server at the end of the connection, when that was opened.
    primary: Option<Location>,
    /// Changes when the client moves to another cluster.
    moved: watch::Receiver<Option<Arc<SlotMap>>>,
    /// The other members' slots that were on the same primary in the last answer.
    neighbours: Vec<u16>,
}

impl SlotFinder {
    pub(super) fn new(cluster: Arc<Cluster>, dialer: Dialer, slot: u16, all: [u16; 3]) -> Self {
        let moved = cluster.map.subscribe();
        Self { cluster, dialer, slot, all, turn: 0, primary: None, moved, neighbours: Vec::new() }
    }

    /// Its search begins with the next node.
    pub(super) fn fork(&self) -> Self {
        Self { turn: self.turn.saturating_add(1), ..self.clone() }
    }

    pub(super) async fn connect(&mut self, dialer: &Dialer) -> Result<CommandConnection, Trouble> {
        let slot = self.slot;
        let map = self.find().await?;
        let unserved = || {
            Trouble::new(format!("no node serves slot {slot}"), "see `redis-cli --cluster check HOST:PORT`")
        };
        let primary = map.primary_of(slot).ok_or_else(|| at("node", &map.source, unserved()))?;
        let checked = async {
            let (connection, replies) =
                CommandConnection::open(dialer.to(primary.clone()), &[SlotMap::QUESTION]).await?;
            // A cluster names the address of a dead primary until its failover.
            let own = SlotMap::parse(only(replies), primary)?;
            self.moved.mark_unchanged();
            self.primary = self.cluster.learn(own)?.primary_of(slot).cloned();
            Ok(connection)
        };
        let connected = checked.await.map_err(|trouble| at("primary", primary, trouble))?;
        self.note_neighbours(&map, primary);
        Ok(connected)
    }

    /// Returns when the server names another primary or leaves the cluster, or when the client moves to another cluster.
    pub(super) async fn until_moved(&mut self, connection: &CommandConnection) {
        let Self { cluster, dialer, slot, turn, primary, moved, .. } = self;
        let watch = async {
            if *turn > 1 {
                // Only now, so that votes do not wait for nodes in the URL that are gone.
                drop(cluster.identify(dialer).await);
            }
            loop {
                sleep(REFRESH_INTERVAL).await;
                // Calls and pings find out whether a server that does not answer is gone.
                let Ok(map) = SlotMap::parse(connection.call(SlotMap::QUESTION).await, connection.location())
                else {
                    continue;
                };
                if !cluster.learn(map).is_ok_and(|map| map.primary_of(*slot) == primary.as_ref()) {
                    return;
                }
            }
        };
        tokio::select! {
            () = watch => {}
            _ = moved.changed() => {}
        }
    }

    /// A recent map, from the first node that proves to belong to the cluster.
    async fn find(&mut self) -> Result<Arc<SlotMap>, Trouble> {
        let turn = self.turn;
        self.turn = turn.saturating_add(1);
        let Some(known) = self.cluster.known() else { return self.cluster.identify(&self.dialer).await };
        if turn == 0 {
            // Another member has just asked, or keeps the map fresh.
            return Ok(known);
        }
        let mut nodes: Vec<&Location> = self.cluster.seeds.iter().collect();
        for node in known.nodes() {
            if nodes.len() < 2 * NODES_LEN_MAX && !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        let first = turn % nodes.len();
        nodes.rotate_left(first);
        let ask = async |node: &Location| {
            let (_, reply) = NodeConnection::open(&self.dialer.to(node.clone()), SlotMap::QUESTION).await?;
            self.cluster.learn(SlotMap::parse(reply, node)?)
        };
        let asks =
            nodes.into_iter().map(async |node| ask(node).await.map_err(|trouble| at("node", node, trouble)));
        match first_success(asks.collect(), self.dialer.timeout).await {
            Ok(map) => Ok(map),
            Err(_) => self.cluster.identify(&self.dialer).await,
        }
    }

    fn note_neighbours(&mut self, map: &SlotMap, primary: &Location) {
        let is_here = |other: &u16| *other > self.slot && map.primary_of(*other) == Some(primary);
        let neighbours: Vec<u16> = self.all.into_iter().filter(is_here).collect();
        if !neighbours.is_empty() && neighbours != self.neighbours {
            tracing::warn!(
                endpoint = self.dialer.address.label(),
                server = primary.label(),
                slots = ?neighbours,
                "other members share its server, so one failover replaces a majority; see `leasehold doctor`"
            );
        }
        self.neighbours = neighbours;
    }
}
