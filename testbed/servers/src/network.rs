//! A network on loopback in which the link between any two processes can be cut. It needs no privileges.
//!
//! Clusters and Sentinels tell everybody the same addresses, so one proxy in front of a server cannot tell who
//! connects. Each host therefore has its own proxy for each port of the others, on its own loopback address. A
//! preloaded library sends the host's connections there.

use std::{
    collections::BTreeMap,
    io,
    net::{Ipv4Addr, SocketAddrV4},
    path::PathBuf,
    process::Command,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tempfile::TempDir;

use crate::{LinkDirection, LinkFault, Proxy, StartError, preload};

/// The place of a process in a [`Network`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Host(Ipv4Addr);

/// Hosts that reach each other at `127.0.0.1` until they are cut apart. Linux only, and needs a C compiler (`cc`).
///
/// Servers and their Sentinels join through [`ServerOptions::network`](crate::ServerOptions::network), and clients
/// through [`join`](Self::join). This process is no host, so it always reaches every server.
#[derive(Clone, Debug)]
pub struct Network(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    /// The second and third byte of the hosts' addresses. They are random, because networks run side by side.
    subnet: [u8; 2],
    /// The ports on which each host listens.
    ports: BTreeMap<Host, Vec<u16>>,
    /// The proxy through which a host reaches a port.
    links: BTreeMap<(Host, u16), Proxy>,
    library: PathBuf,
    _dir: TempDir,
}

impl Network {
    /// Makes a network without hosts. Raises this process's limit of open files, because each link takes several.
    pub fn new() -> Result<Self, StartError> {
        if !cfg!(target_os = "linux") {
            return Err(StartError::new("a network that can be split needs Linux".to_owned()));
        }
        let dir = tempfile::tempdir().map_err(|error| StartError::files(&std::env::temp_dir(), &error))?;
        let library = preload::build(dir.path(), "network", include_str!("network.c"))
            .map_err(|error| StartError::new(format!("cannot build a network with `cc`: {error}")))?;
        let maximum = getrlimit(Resource::Nofile).maximum;
        // A small network may do without it.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
        let subnet = [rand::random_range(1..255), rand::random()];
        let state = State { subnet, ports: BTreeMap::new(), links: BTreeMap::new(), library, _dir: dir };
        Ok(Self(Arc::new(Mutex::new(state))))
    }

    /// Makes a new host of a client that has not started yet. Its program must link the C library dynamically.
    pub fn join(&self, client: &mut Command) -> Result<Host, StartError> {
        let host = self.add(Vec::new())?;
        self.place(client, host);
        Ok(host)
    }

    /// Holds back all data between these hosts and those, until [`heal`](Self::heal). See [`LinkFault::Partition`].
    pub fn cut(&self, these: &[Host], those: &[Host]) {
        let state = self.state();
        for ((from, port), proxy) in &state.links {
            let leads_to = |hosts: &[Host]| hosts.iter().any(|to| state.ports[to].contains(port));
            if these.contains(from) && leads_to(those) || those.contains(from) && leads_to(these) {
                proxy.begin(LinkDirection::Both, LinkFault::Partition);
            }
        }
    }

    /// Ends all cuts.
    pub fn heal(&self) {
        self.state().links.values().for_each(Proxy::end_all);
    }

    /// Leads a host's new connections for the port `alias` to a server's port, as a name in DNS does. Cuts between the
    /// host and that server apply to them. The caller [reserves](crate::ReservedPort) the alias.
    pub fn route(&self, host: Host, alias: u16, port: u16) -> io::Result<()> {
        let (mut state, link) = (self.state(), SocketAddrV4::new(host.0, port).to_string());
        match state.links.get(&(host, alias)) {
            Some(proxy) => proxy.forward_to(link),
            None => {
                state.links.insert((host, alias), Proxy::start_at(SocketAddrV4::new(host.0, alias), link)?);
            }
        }
        Ok(())
    }

    /// Adds a host that listens on these ports, with links to and from all others.
    pub(crate) fn add(&self, ports: Vec<u16>) -> Result<Host, StartError> {
        let state = &mut *self.state();
        let number = u8::try_from(state.ports.len() + 1)
            .map_err(|_| StartError::new("a network has at most 255 hosts".to_owned()))?;
        let host = Host(Ipv4Addr::new(127, state.subnet[0], state.subnet[1], number));
        for (&other, theirs) in &state.ports {
            let outgoing = theirs.iter().map(|&port| (host, port));
            for (from, port) in outgoing.chain(ports.iter().map(|&port| (other, port))) {
                let address = SocketAddrV4::new(from.0, port);
                let proxy = Proxy::start_at(address, format!("127.0.0.1:{port}")).map_err(|error| {
                    StartError::new(format!("cannot start a proxy on {address}: {error}"))
                })?;
                state.links.insert((from, port), proxy);
            }
        }
        state.ports.insert(host, ports);
        Ok(host)
    }

    /// Lets a command run on a host.
    pub(crate) fn place(&self, command: &mut Command, host: Host) {
        command.env("LD_PRELOAD", &self.state().library).env("LEASEHOLD_HOST", host.0.to_string());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
