//! Connects to a member's primary, which the nodes of its `cluster` or its `sentinels` name. `poll` asks several of
//! them, each over a `node` connection. `slot_map`: the answer of a node. `logins`: whether Sentinels can log in to their primary. `survey` asks all
//! nodes of a cluster.
//!
//! Rosters decide which process of a set votes, so an outdated answer costs a set of three only time. They cannot help
//! if the answer leads to another set, or if the set has a single member. So no server decides alone while others answer.
//!
//! The admission record names the Sentinel service or the hash slot, never a node. When the primary changes, the
//! client closes its connection and opens another. The client follows no `MOVED` or `ASK`, because a new server's
//! votes would then count as the old one's.

mod cluster;
mod logins;
mod node;
mod poll;
mod sentinels;
mod slot_map;
mod survey;

use std::sync::Arc;

use fred::prelude::Value;
use leasehold_proto::trouble::Trouble;

pub(super) use self::cluster::Cluster;
use self::cluster::SlotFinder;
use self::sentinels::Sentinels;
pub(super) use self::slot_map::{hash_tag, slot_of};
use super::connection::CommandConnection;
use super::dial::Dialer;
use crate::config::{Location, Target};

/// The advice for a server that is not of the kind that its URL says.
const PLAIN: &str = "name a single server with redis://";

/// Finds the server of one member, again for each connection.
pub(super) enum Finder {
    /// The server is at the URL's address.
    Fixed,
    Slot(SlotFinder),
    Service(Sentinels),
}

impl Finder {
    /// `cluster` is what the client's members share. The first one creates it.
    pub(super) fn new(dialer: &Dialer, cluster: &mut Option<Arc<Cluster>>) -> Self {
        let Some(lookup) = &dialer.address.lookup else { return Self::Fixed };
        let mut dialer = dialer.clone();
        match &lookup.target {
            Target::Slot { slot, all } => {
                let cluster = cluster.get_or_insert_with(|| Arc::new(Cluster::new(lookup.nodes.clone())));
                Self::Slot(SlotFinder::new(Arc::clone(cluster), dialer, *slot, *all))
            }
            Target::Service { name, login } => {
                dialer.address.login.clone_from(login);
                dialer.login = None;
                Self::Service(Sentinels::new(dialer, name, &lookup.nodes))
            }
        }
    }

    /// Another finder that knows what this one does, for a dial beside this one's. It shares no connection, because those
    /// may be silent too.
    pub(super) fn fork(&self) -> Self {
        match self {
            Self::Fixed => Self::Fixed,
            Self::Slot(finder) => Self::Slot(finder.fork()),
            Self::Service(sentinels) => Self::Service(sentinels.fork()),
        }
    }

    /// Opens a connection to the member's server. Nothing has been written there yet.
    pub(super) async fn connect(&mut self, dialer: &Dialer) -> Result<CommandConnection, Trouble> {
        match self {
            Self::Fixed => Ok(CommandConnection::open(dialer.clone(), &[]).await?.0),
            Self::Slot(finder) => finder.connect(dialer).await,
            Self::Service(sentinels) => sentinels.connect(dialer).await,
        }
    }

    /// Problems with the member's Sentinels, if it has any. `primary` leads to the primary in use.
    pub(super) async fn check_sentinels(dialer: &Dialer, primary: &CommandConnection) -> Vec<Trouble> {
        match Self::new(dialer, &mut None) {
            Self::Service(mut sentinels) => sentinels.check(primary).await,
            Self::Fixed | Self::Slot(_) => Vec::new(),
        }
    }

    /// Returns when the member's primary is elsewhere.
    pub(super) async fn until_moved(&mut self, connection: &CommandConnection) {
        match self {
            Self::Fixed => std::future::pending().await,
            Self::Slot(finder) => finder.until_moved(connection).await,
            Self::Service(sentinels) => sentinels.until_moved(connection).await,
        }
    }
}

/// Adds the server to a problem, because the endpoint's label names none.
fn at(role: &str, server: &Location, trouble: Trouble) -> Trouble {
    Trouble { problem: format!("{role} {}: {}", server.label(), trouble.problem).into(), ..trouble }
}

/// What a node announces if its cluster prefers host names, and it has none.
const NO_HOST: &str = "?";

/// Parses `[host, port, …]`. A node without a host is on that of the node that was asked.
fn location(node: &Value, asked: &Location) -> Option<Location> {
    let (Value::Array(fields), Location::Tcp { host: asked, tls, .. }) = (node, asked) else { return None };
    let [host, port, ..] = &fields[..] else { return None };
    let host = host.as_string().map(|host| if host == NO_HOST { ip(fields).unwrap_or(host) } else { host });
    let host = host.filter(|host| !host.is_empty()).unwrap_or_else(|| asked.clone());
    Some(Location::Tcp {
        host: host.to_ascii_lowercase(),
        port: u16::try_from(port.as_i64()?).ok()?,
        tls: *tls,
    })
}

/// The address in `[host, port, id, [name, value, …]]`.
fn ip(node: &[Value]) -> Option<String> {
    let Value::Array(facts) = node.get(3)? else { return None };
    facts.chunks_exact(2).find(|fact| fact[0].as_str().is_some_and(|name| name == "ip"))?[1].as_string()
}
