//! Carries out a plan's chores: faults, restarts, and `doctor --wait`.

use leasehold_proto::job::carry::{Inventory, Item, Sources, keys_of};

use super::JobMutation;
use super::plan::{Chore, Files};
use super::world::{Event, SERVERS, Server, World};
use crate::time::{At, NS_PER_MS};

const LOOK_MS: u64 = 1_000;
const PATIENCE_MS: u64 = 60_000;

impl World<'_> {
    pub(super) fn begin_chore(&mut self) {
        let Some(&chore) = self.plan.chores.get(self.chores) else { return };
        self.chores += 1;
        match chore {
            Chore::Until { ms } => return self.queue.plan(At::from_ms(ms), Event::Chore),
            Chore::WarmUp | Chore::Doctor { .. } => {
                let (process, until) = (self.start_process(None), self.now.plus_ms(PATIENCE_MS));
                return self.queue.plan(self.now.plus_ms(LOOK_MS), Event::Look { process, until });
            }
            Chore::Connect => drop(self.start_process(None)),
            Chore::Stop(server) => self.reconnect(server, false),
            Chore::Resume(server) => self.reconnect(server, true),
            Chore::Restart(server, files) => self.restart(server, files),
            Chore::Save(server) => self.servers[server].snapshot = Some(self.servers[server].store.clone()),
            Chore::Evict => self.evict(),
        }
        self.queue.plan(self.now, Event::Chore);
    }

    fn restart(&mut self, server: usize, files: Files) {
        let incarnation = self.next_serial();
        let Server { store, snapshot, .. } = &mut self.servers[server];
        match (files, &*snapshot) {
            (Files::Snapshot, Some(snapshot)) => store.restart_from(snapshot, incarnation),
            (Files::Snapshot | Files::Current, _) => store.restart(incarnation),
            (Files::Empty, _) => {
                *snapshot = None;
                store.restart_empty(incarnation);
            }
        }
        self.reconnect(server, true);
    }

    fn evict(&mut self) {
        for server in self.servers.iter_mut().filter(|_| self.plan.has_caches) {
            let time_us = server.time_us(self.now);
            keys_of(&self.space, &self.job).iter().for_each(|key| drop(server.store.evict(key, time_us)));
        }
    }

    /// The running servers that are members.
    fn members(&self) -> Vec<usize> {
        let is_member = |server: &Server| {
            server.up_since.is_some()
                && server.store.membership(&self.space).is_some_and(|(_, voter)| voter.is_some())
        };
        (0..SERVERS).filter(|&server| is_member(&self.servers[server])).collect()
    }

    pub(super) fn look(&mut self, process: u64, until: At) {
        let members = self.members();
        let is_waiting = |(index, server): (usize, &Server)| {
            let votes = members.contains(&index)
                && server.store.quarantined_until_us(&self.space) <= server.time_us(self.now);
            server.up_since.is_some() && !votes
        };
        if self.now < until && self.servers.iter().enumerate().any(is_waiting) {
            return self.queue.plan(self.now.plus_ms(LOOK_MS), Event::Look { process, until });
        }
        self.processes.remove(&process);
        let mut done_at = self.now;
        if let Chore::Doctor { pause_ms } = self.plan.chores[self.chores - 1]
            && !self.is_mutated(JobMutation::NotCarried)
        {
            done_at = self.now.plus_ms(pause_ms);
            self.read_for_copies(&members, done_at);
        }
        self.queue.plan(done_at, Event::Chore);
    }

    fn carry(&mut self, server: usize, items: &[Item]) -> Inventory {
        let time_us = self.servers[server].time_us(self.now);
        self.servers[server].store.carry(&self.space, items, time_us).unwrap_or_default()
    }

    fn read_for_copies(&mut self, members: &[usize], write_at: At) {
        let keys = keys_of(&self.space, &self.job);
        let inventories =
            Vec::from_iter(members.iter().map(|&server| self.carry(server, &keys.clone().map(Item::read))));
        let sources = Sources { keys: &keys, inventories: &inventories, members: SERVERS, gap_ms: 0 };
        let longest = |key: &String| {
            let at = keys.iter().position(|own| own == key)?;
            inventories
                .iter()
                .filter_map(|inventory| inventory.entries[at].as_ref())
                .max_by_key(|entry| entry.left_ms)
        };
        for (&server, inventory) in members.iter().zip(&inventories) {
            let mut items = sources.items_for(inventory);
            if self.is_mutated(JobMutation::CarriedUnconfirmed) && inventory.entries[0].is_none() {
                items.extend(longest(&keys[0]).map(|start| Item {
                    key: keys[0].clone(),
                    text: start.text.clone(),
                    until_ms: inventory.now_us / 1_000 + start.left_ms,
                }));
            }
            if items.iter().any(|item| item.key == keys[0]) {
                self.checker.spreads(self.now);
            }
            let with_end = |item: Item| {
                let end = self.now.plus_ms(longest(&item.key).map_or(0, |entry| entry.left_ms));
                (item, end)
            };
            let items = items.into_iter().map(with_end).collect();
            self.queue.plan(write_at, Event::Carry { server, items, read_at: self.now });
        }
    }

    pub(super) fn write_copies(&mut self, server: usize, items: Vec<(Item, At)>, read_at: At) {
        for (mut item, original_end) in items {
            if self.is_mutated(JobMutation::CarriedTooLong) {
                item.until_ms += self.now.ns_since(read_at) / NS_PER_MS;
            }
            let was_missing = self.carry(server, &[Item::read(item.key.clone())]).entries[0].is_none();
            if let Some(copy) = self.carry(server, &[item]).entries.pop().flatten().filter(|_| was_missing) {
                self.checker.copied(self.now, self.now.plus_ms(copy.left_ms), original_end);
            }
        }
    }
}
