//! One endpoint: the functions of the library that deal with its set, and its faults.

use super::Membership;
use super::state::{MembershipEndpoint, Record};
use crate::rules::ModelMutation;

impl MembershipEndpoint {
    /// Whether the endpoint's votes count.
    #[must_use]
    pub fn votes(&self) -> bool {
        self.record.started && self.waits() == 0
    }

    /// Ticks until the endpoint's votes may count.
    #[must_use]
    pub fn waits(&self) -> u8 {
        if self.declared_new { 0 } else { self.quarantine }
    }

    /// Begins a quarantine. This never shortens an earlier one, and declaring the endpoint new does not end
    /// it.
    pub fn wait(&mut self, quarantine: u8) {
        self.quarantine = self.quarantine.max(quarantine);
        self.declared_new &= quarantine == 0;
    }

    /// Stores the record of a first set, if the endpoint has none. Returns whether it now belongs to the set.
    pub fn accept(&mut self, set: u8) -> bool {
        if self.record.set == 0 {
            self.record = Record { set, started: false };
        }
        self.record.set == set
    }

    /// Restores the record of a former member, as `return` in `join.lua` does. `time` replaces the quarantine of a blank
    /// endpoint. It waits for the set's TTL in any case, even if it was declared new.
    pub fn give_back(&mut self, model: &Membership, set: u8, time: Option<u8>) {
        if self.record.set != 0 {
            return;
        }
        self.record = Record { set, started: true };
        let is_new = self.declared_new && model.breaks(ModelMutation::ReturnedAsNew);
        if !is_new && !model.breaks(ModelMutation::NoQuarantine) {
            let time = if model.breaks(ModelMutation::ReturnShortens) { Some(0) } else { time };
            self.quarantine = time.unwrap_or_else(|| self.waits()).max(model.ttls[usize::from(set)]);
            self.declared_new = false;
        }
    }

    /// Moves the endpoint to a new set. It stops voting in the old one.
    pub fn move_to(&mut self, model: &Membership, set: u8) {
        self.record = Record { set, started: false };
        if model.breaks(ModelMutation::QuarantineFromMove) {
            self.quarantine = self.quarantine.max(model.longest_ttl());
        }
    }

    /// Lets the endpoint vote in its set, after a quarantine that never shortens an earlier one.
    pub fn start(&mut self, quarantine: u8) {
        self.record.started = true;
        self.wait(quarantine);
    }

    /// Restarts the process with the record on disk, and without the latest votes.
    pub fn restart(&mut self, model: &Membership) {
        let own = match self.disk.set {
            0 => model.longest_ttl(),
            set => model.ttls[usize::from(set)],
        };
        let quarantine = match model.mutation {
            Some(ModelMutation::NoQuarantine) => 0,
            Some(ModelMutation::RestartShortens) => own,
            // The record contains the end of the earlier quarantine.
            _ => own.max(self.quarantine),
        };
        *self = Self { record: self.disk, disk: self.disk, quarantine, declared_new: false, lock: None };
    }

    /// Advances time by a tick.
    pub fn tick(&mut self) {
        self.quarantine = self.quarantine.saturating_sub(1);
        self.lock = self.lock.map(|(owner, left)| (owner, left - 1)).filter(|&(_, left)| left > 0);
        // After its quarantine, an endpoint is like new.
        self.declared_new &= self.quarantine > 0;
    }
}
