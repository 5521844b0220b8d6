//! The engines of one client: that of its URL's set, and one for each set that a directory has listed.

use std::collections::BTreeMap;
use std::ops::{Index, IndexMut};

use leasehold_proto::engine::{DirectoryEvent, Engine, LeaseId, Permit};
use leasehold_proto::membership::directory::{SetList, set_of};
use leasehold_proto::{EndpointId, LeaseName, Moment, Sets};

/// One of a client's engines, in the order in which they started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EngineId(usize);

/// The engine of the URL's set.
pub(super) const ROOT: EngineId = EngineId(0);

pub(super) struct Engines {
    /// Each with its servers, by their index in the plan. Retired ones stay, because they may have locks to release.
    all: Vec<(Engine, Vec<usize>)>,
    sets: Sets<EngineId>,
    /// The leases that were requested from listed sets.
    routes: BTreeMap<LeaseId, EngineId>,
}

impl Engines {
    pub(super) fn new(root: Engine, servers: Vec<usize>) -> Self {
        Self { all: vec![(root, servers)], sets: Sets::default(), routes: BTreeMap::new() }
    }

    pub(super) fn ids(&self) -> impl DoubleEndedIterator<Item = EngineId> + use<> {
        (0..self.all.len()).map(EngineId)
    }

    /// The engines of the present list.
    pub(super) fn listed(&self) -> &[EngineId] {
        self.sets.listed()
    }

    pub(super) fn servers(&self, engine: EngineId) -> &[usize] {
        &self.all[engine.0].1
    }

    pub(super) fn all_servers(&self) -> Vec<usize> {
        self.all.iter().flat_map(|(_, servers)| servers).copied().collect()
    }

    /// The engine that has the connection to a server, and its id for that server. A later list takes the connection over.
    pub(super) fn connected_to(&self, server: usize) -> Option<(EngineId, EndpointId)> {
        self.ids().rev().find_map(|engine| {
            let index = self.servers(engine).iter().position(|own| *own == server)?;
            Some((engine, EndpointId::from_index(index)?))
        })
    }

    /// The server behind an engine's endpoint, while the engine has that connection.
    pub(super) fn server(&self, engine: EngineId, endpoint: EndpointId) -> Option<usize> {
        Some(self.servers(engine)[endpoint.index()])
            .filter(|&server| self.connected_to(server) == Some((engine, endpoint)))
    }

    /// Chooses the engine for a new acquisition.
    pub(super) fn route(&mut self, lease: LeaseId, name: &LeaseName) {
        self.routes.extend(set_of(name, self.sets.listed()).map(|&engine| (lease, engine)));
    }

    pub(super) fn of_lease(&self, lease: LeaseId) -> EngineId {
        self.routes.get(&lease).copied().unwrap_or(ROOT)
    }

    pub(super) fn poll_timeout(&self) -> Option<Moment> {
        self.all.iter().filter_map(|(engine, _)| engine.poll_timeout()).min()
    }

    /// See [`Sets::handle`]. A member's hash tag is the index of its server.
    pub(super) fn handle(
        &mut self,
        event: &DirectoryEvent,
        mut new_engine: impl FnMut(&SetList, &[usize]) -> Engine,
    ) -> Vec<(EngineId, Permit)> {
        self.sets.handle(event, |list| {
            let Some(list) = list else { return Vec::new() };
            let start = |tags: &[u32; 3]| {
                let servers = tags.map(|tag| tag as usize);
                self.all.push((new_engine(list, &servers), servers.into()));
                EngineId(self.all.len() - 1)
            };
            list.sets().iter().map(start).collect()
        })
    }
}

impl Index<EngineId> for Engines {
    type Output = Engine;

    fn index(&self, engine: EngineId) -> &Engine {
        &self.all[engine.0].0
    }
}

impl IndexMut<EngineId> for Engines {
    fn index_mut(&mut self, engine: EngineId) -> &mut Engine {
        &mut self.all[engine.0].0
    }
}
