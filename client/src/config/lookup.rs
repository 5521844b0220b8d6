//! URLs of a cluster or of Sentinels, whose servers are asked where a member's primary is.

use std::collections::HashSet;

use leasehold_proto::membership::address::{SERVICE, SET, SLOT};
use leasehold_proto::quorum::{ENDPOINTS_MAX, QuorumError};

use super::Credentials;
use super::address::{Address, DEFAULT_PORT, Location, decoded, login, named, tcp};
use super::redaction::redact;
use crate::error::ConfigError;

/// The last slot of each primary in a new cluster of three. Rebalancing moves the lowest slots first.
const DEFAULT_SLOTS: [u16; 3] = [5_460, 10_922, 16_383];
const SLOTS_LEN: u16 = 16_384;
const SENTINEL_PORT: u16 = 26_379;
/// The most servers that a URL names, and that a client remembers.
pub(crate) const NODES_LEN_MAX: usize = 16;
/// More than any host name with its port, and any path of a socket.
const LABEL_LEN_MAX: usize = 300;

/// How to find a member's primary.
#[derive(Clone)]
pub(crate) struct Lookup {
    /// The member's address in its set's record. It names no server that may be replaced.
    pub(crate) label: String,
    /// The servers to ask. There is at least one.
    pub(crate) nodes: Vec<Location>,
    pub(crate) target: Target,
}

/// Whose primary is wanted.
#[derive(Clone)]
pub(crate) enum Target {
    /// A hash slot of a cluster, and the slots of all members.
    Slot { slot: u16, all: [u16; 3] },
    /// A service that Sentinels monitor, and the login for them.
    Service { name: String, login: Option<Credentials> },
}

impl Address {
    /// The member's hash slot, if it is in a cluster.
    pub(crate) fn slot(&self) -> Option<u16> {
        match self.lookup.as_ref()?.target {
            Target::Slot { slot, .. } => Some(slot),
            Target::Service { .. } => None,
        }
    }

    /// The member in this slot of the listed set with this index, in the same cluster.
    pub(crate) fn listed(&self, index: usize, slot: u16, all: [u16; 3]) -> Self {
        let (label, target) = (format!("{SLOT}{slot}{SET}{}", index + 1), Target::Slot { slot, all });
        Self { lookup: self.lookup.clone().map(|lookup| Lookup { label, target, ..lookup }), ..self.clone() }
    }

    /// The endpoints of a list of URLs. A cluster's URL stands for three.
    pub(crate) fn parse_all(urls: &[String]) -> Result<Vec<Self>, ConfigError> {
        // First, because each endpoint is compared with all others.
        if urls.len() > ENDPOINTS_MAX {
            return Err(QuorumError { endpoints: urls.len() }.into());
        }
        let mut addresses = Vec::with_capacity(urls.len());
        for url in urls {
            let scheme =
                url.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase()).unwrap_or_default();
            let found = match scheme.split_once('-') {
                Some(("redis" | "rediss" | "valkey" | "valkeys", "cluster")) if urls.len() > 1 => {
                    Err("the URL of a cluster is a whole set, so it stands alone; name more of its nodes with ?node=HOST:PORT&node=…".to_owned())
                }
                Some((base @ ("redis" | "rediss" | "valkey" | "valkeys"), kind @ ("cluster" | "sentinel"))) => {
                    let tls = matches!(base, "rediss" | "valkeys");
                    if kind == "cluster" { cluster(url, tls) } else { sentinel(url, tls).map(|address| vec![address]) }
                }
                _ => Ok(vec![Self::parse(url)?]),
            };
            let found = found.and_then(|found| found.iter().try_for_each(Self::check_len).map(|()| found));
            addresses.extend(found.map_err(|reason| ConfigError::Url { endpoint: redact(url), reason })?);
        }
        // Separate Sentinels often use one name, such as `mymaster`.
        let labels: Vec<String> = addresses.iter().map(Self::label).collect();
        for lookup in addresses.iter_mut().filter_map(|address| address.lookup.as_mut()) {
            if labels.iter().filter(|label| **label == lookup.label).count() > 1 {
                let first = lookup.nodes.iter().map(Location::label).min().unwrap_or_default();
                lookup.label = format!("{}/{first}", lookup.label);
            }
        }
        Ok(addresses)
    }

    /// Every error about an endpoint repeats its names.
    fn check_len(&self) -> Result<(), String> {
        let nodes = self.lookup.iter().flat_map(|lookup| &lookup.nodes).map(Location::label);
        if nodes.chain([self.label()]).any(|label| label.len() > LABEL_LEN_MAX) {
            return Err(format!("a host, path or service in it has over {LABEL_LEN_MAX} bytes"));
        }
        Ok(())
    }
}

impl Lookup {
    /// A URL without passwords that names this member alone.
    pub(super) fn url(&self, scheme: &str, database: &str) -> String {
        let (kind, target) = match &self.target {
            Target::Slot { slot, .. } => ("cluster", format!("slot={slot}")),
            Target::Service { name, .. } => ("sentinel", format!("sentinelServiceName={name}")),
        };
        let mut nodes: Vec<String> = self.nodes.iter().map(Location::label).collect();
        nodes.sort_unstable();
        let others: String = nodes.iter().skip(1).map(|node| format!("&node={node}")).collect();
        format!("{scheme}-{kind}://{}{database}?{target}{others}", nodes[0])
    }

    /// Whether its Sentinels need a password.
    pub(super) const fn has_login(&self) -> bool {
        matches!(self.target, Target::Service { login: Some(_), .. })
    }
}

/// The parts that both kinds of URLs share.
struct Parts<'a> {
    address: Address,
    nodes: Vec<Location>,
    /// The options of its kind, with decoded values.
    options: Vec<(&'a str, String)>,
}

fn parts(url: &str, tls: bool, port: u16) -> Result<Parts<'_>, String> {
    let (server, query) = url.split_once('?').unwrap_or((url, ""));
    if query.ends_with("#insecure") {
        return Err(super::address::INSECURE.to_owned());
    }
    if query.contains(['@', '#']) {
        return Err("in passwords and options, ? is written %3F, @ is %40, and # is %23".to_owned());
    }
    let mut address = tcp(server, tls, port)?;
    let (mut nodes, mut options) = (vec![address.location.clone()], Vec::new());
    for option in query.split('&').filter(|option| !option.is_empty()) {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        match (name, decoded(value)?) {
            ("node", _) if nodes.len() == NODES_LEN_MAX => {
                return Err(format!("it names more than {NODES_LEN_MAX} nodes"));
            }
            ("node", node) if node.contains(['@', '/', '?']) => return Err("a node is HOST:PORT".to_owned()),
            ("node", node) => nodes.push(tcp(&node, tls, port)?.location),
            (name, value) => {
                if !address.options.take(name, &value, tls)? {
                    options.push((name, value));
                }
            }
        }
    }
    address.options = address.options.finish()?;
    address.database = address.options.database.unwrap_or(address.database);
    // A node that is listed twice must not count twice.
    let mut labels = HashSet::new();
    nodes.retain(|node| labels.insert(node.label()));
    Ok(Parts { address, nodes, options })
}

/// `redis[s]-cluster://[[user]:password@]host[:port][?node=host:port&…][&slot=N&slot=N&slot=N]`
fn cluster(url: &str, tls: bool) -> Result<Vec<Address>, String> {
    let Parts { address, nodes, options } = parts(url, tls, DEFAULT_PORT)?;
    if address.database != 0 {
        return Err("a cluster has only database 0".to_owned());
    }
    let mut slots = Vec::new();
    for (name, value) in options {
        if name != "slot" {
            return Err(format!("{} is not known; a cluster has node and slot", named(name, url)));
        }
        slots.push(
            value.parse().ok().filter(|slot| *slot < SLOTS_LEN).ok_or("a slot is a number, 0 to 16383")?,
        );
    }
    slots.sort_unstable();
    let all = match slots[..] {
        [] => DEFAULT_SLOTS,
        [first, second, third] if first < second && second < third => [first, second, third],
        _ => return Err("name three different slots, or none".to_owned()),
    };
    let member = |slot| {
        let lookup = Lookup {
            label: format!("{SLOT}{slot}"),
            nodes: nodes.clone(),
            target: Target::Slot { slot, all },
        };
        Address { lookup: Some(lookup), ..address.clone() }
    };
    Ok(all.map(member).to_vec())
}

/// `redis[s]-sentinel://[[user]:password@]host[:port][/database]?sentinelServiceName=NAME[&node=host:port&…]`
///
/// The user and password are the primary's. Sentinels have `sentinelUsername` and `sentinelPassword`.
fn sentinel(url: &str, tls: bool) -> Result<Address, String> {
    let Parts { mut address, nodes, options } = parts(url, tls, SENTINEL_PORT)?;
    let [mut name, mut username, mut password] = [const { String::new() }; 3];
    for (option, value) in options {
        *match option {
            "sentinelServiceName" => &mut name,
            "sentinelUsername" => &mut username,
            "sentinelPassword" => &mut password,
            // Its name could be the end of a password with an `&`.
            _ => return Err("an option is not known; Sentinels have sentinelServiceName, node, sentinelUsername and sentinelPassword".to_owned()),
        } = value;
        address.options.note(option);
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if name.is_empty() || name.len() > 100 || !name.bytes().all(is_allowed) {
        return Err("name the service with ?sentinelServiceName=NAME, in at most 100 letters, digits, dots, dashes and underscores".to_owned());
    }
    let label = format!("{SERVICE}{name}");
    let target = Target::Service { name, login: login(username, password)? };
    Ok(Address { lookup: Some(Lookup { label, nodes, target }), ..address })
}
