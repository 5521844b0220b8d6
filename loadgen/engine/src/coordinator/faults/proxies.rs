//! The links between nodes and endpoints, each with a fault proxy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use leasehold_test_servers::{Delay, LinkDirection, LinkFault, Proxy};
use loadgen_record::Error;
use url::Url;

use crate::coordinator::faults::relay::{Detours, Relay, detoured};
use crate::plan::{Plan, Route};
use crate::scenario::{FaultKind, PlannedFault};
use crate::servers::{Cluster, Servers, host_and_port, redirected};

/// The proxies. Nodes that are affected by the same faults share a proxy per server.
///
/// Empty without latency and link faults, unless a program meets faults of servers: only a proxy can tell whether it
/// uses them.
#[derive(Debug, Default)]
pub(crate) struct Links {
    groups: Vec<Group>,
    /// What `--latency` adds to each round trip.
    latency: Duration,
    /// The servers, if they tell their clients their own ports. An endpoint is then not always the same server.
    announcing: Option<Arc<dyn Cluster>>,
}

#[derive(Debug, Default)]
struct Group {
    nodes: Vec<u32>,
    /// By the endpoint's number, or by the announced port.
    proxies: BTreeMap<u32, Proxy>,
    relays: Vec<Relay>,
}

impl Links {
    /// Starts proxies for the plan's endpoints, and routes its nodes through them. Must be called within a runtime.
    pub(crate) fn start(plan: &mut Plan, servers: &Servers) -> Result<Self, Error> {
        let announcing = servers.own().ok().filter(|cluster| !cluster.announced_ports().is_empty()).cloned();
        let mut links = Self { groups: Vec::new(), latency: plan.latency, announcing };
        let faults = plan.planned_faults();
        let mut groups = groups(plan.load.nodes, &faults);
        let breaks_servers = faults.iter().any(|fault| fault.kind != FaultKind::PauseNode);
        let needs_proxies = !plan.latency.is_zero() || (breaks_servers && plan.lock.program.is_some());
        if groups.is_empty() && needs_proxies {
            groups.push((0..plan.load.nodes).collect());
        }
        for nodes in groups {
            let mut group = Group { nodes: nodes.clone(), ..Group::default() };
            let endpoints = match &links.announcing {
                Some(cluster) => group.reach_announced(&plan.endpoints, cluster.announced_ports())?,
                None => group.reach(&plan.endpoints)?,
            };
            group.proxies.values().for_each(|proxy| delay(proxy, plan.latency));
            plan.routes.push(Route { nodes, endpoints });
            links.groups.push(group);
        }
        Ok(links)
    }

    /// The proxies between these nodes and these endpoints, including their replicas.
    pub(crate) fn between(&self, nodes: &[u32], endpoints: &[u32]) -> impl Iterator<Item = &Proxy> {
        let keys: Vec<u32> = match &self.announcing {
            Some(cluster) => {
                endpoints.iter().flat_map(|&endpoint| cluster.ports(endpoint)).map(u32::from).collect()
            }
            None => endpoints.to_vec(),
        };
        let groups = self.groups.iter().filter(|group| group.nodes.iter().any(|node| nodes.contains(node)));
        groups
            .flat_map(|group| &group.proxies)
            .filter(move |(key, _)| keys.contains(key))
            .map(|(_, proxy)| proxy)
    }

    /// Ends all faults. The latency stays, because acquisitions that finish after an interruption are measured.
    pub(crate) fn end_all(&self) {
        for proxy in self.groups.iter().flat_map(|group| group.proxies.values()) {
            proxy.end_all();
            delay(proxy, self.latency);
        }
    }

    /// How many bytes the nodes have sent to each of so many endpoints so far. `None` without proxies.
    pub(crate) fn request_bytes(&self, endpoints: usize) -> Option<Vec<u64>> {
        let nodes: Vec<u32> = self.groups.iter().flat_map(|group| group.nodes.clone()).collect();
        let sent_to = |endpoint| self.between(&nodes, &[endpoint]).map(Proxy::request_bytes).sum();
        (!nodes.is_empty()).then(|| (0..).take(endpoints).map(sent_to).collect())
    }
}

impl Group {
    /// Starts a proxy for each URL. Returns the URLs that lead through them.
    fn reach(&mut self, urls: &[String]) -> Result<Vec<String>, Error> {
        let through = (0..).zip(urls).map(|(endpoint, url)| {
            let proxy = Proxy::start_to(host_and_port(url)?)?;
            let url = redirected(url, proxy.port());
            self.proxies.insert(endpoint, proxy);
            url
        });
        through.collect()
    }

    /// Starts a proxy for each of these ports, and makes the servers and Sentinels name those instead.
    fn reach_announced(&mut self, urls: &[String], ports: Vec<u16>) -> Result<Vec<String>, Error> {
        let (shared, mut detours) = (Detours::default(), Vec::new());
        let mut relay = |port| {
            let relay = Relay::start(port, Arc::clone(&shared))?;
            let port = relay.port;
            self.relays.push(relay);
            Ok::<_, Error>(port)
        };
        for port in ports {
            let proxy = Proxy::start(relay(port)?)?;
            detours.push((port, proxy.port()));
            self.proxies.insert(port.into(), proxy);
        }
        // A Sentinel is no endpoint, so its link has no faults.
        let first = urls.first().and_then(|url| Url::parse(url).ok()?.port());
        if let Some(sentinel) = first.filter(|&port| !self.proxies.contains_key(&port.into())) {
            detours.push((sentinel, relay(sentinel)?));
        }
        let detours = shared.get_or_init(|| detours);
        Ok(urls.iter().map(|url| detoured(url, detours)).collect())
    }
}

/// Makes each round trip through a proxy longer by `latency`.
pub(super) fn delay(proxy: &Proxy, latency: Duration) {
    // Requests get all of it. Nodes cannot tell that from half in each direction, and one timer is late less than two.
    proxy.begin(LinkDirection::ToEndpoint, LinkFault::Latency(Delay::Constant(latency)));
}

fn groups(nodes: u32, faults: &[PlannedFault]) -> Vec<Vec<u32>> {
    let mut sets: Vec<&Vec<u32>> = Vec::new();
    for fault in faults.iter().filter(|fault| fault.kind.is_of_links()) {
        if !sets.contains(&&fault.nodes) {
            sets.push(&fault.nodes);
        }
    }
    if sets.is_empty() {
        return Vec::new();
    }
    let mut groups: Vec<(Vec<bool>, Vec<u32>)> = Vec::new();
    for node in 0..nodes {
        let touched: Vec<bool> = sets.iter().map(|set| set.contains(&node)).collect();
        match groups.iter_mut().find(|(pattern, _)| *pattern == touched) {
            Some((_, members)) => members.push(node),
            None => groups.push((touched, vec![node])),
        }
    }
    groups.into_iter().map(|(_, members)| members).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_faults_treat_alike_share_a_group() {
        let on = |kind, nodes: &[u32]| PlannedFault {
            kind,
            nodes: nodes.into(),
            endpoints: vec![0],
            start_ns: 0,
            end_ns: 1,
        };
        let stall = |nodes| on(FaultKind::Link(LinkDirection::Both, LinkFault::Stall), nodes);
        let faults = [stall(&[0, 1, 2]), stall(&[2, 3]), stall(&[0, 1, 2])];
        assert_eq!(groups(6, &faults), [vec![0, 1], vec![2], vec![3], vec![4, 5]]);
        assert!(groups(6, &[on(FaultKind::PauseNode, &[1])]).is_empty());
    }
}
