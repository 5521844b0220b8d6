//! Draws changes of the voting set: clients with different lists, operators that move the set, data that
//! returns, and processes that start with the same state.

use super::draw::draw_server;
use super::{Fault, FaultKind, Names, Plan};
use crate::random::{Dice, Stream};
use crate::time::At;

impl Plan {
    /// In two of five runs, something changes the voting set.
    pub(super) fn draw_members(&mut self) {
        let mut dice = Dice::new(self.seed, Stream::Members, 0);
        if dice.percent(60) {
            return;
        }
        for _ in 0..dice.between(1, 2) {
            self.servers.push(draw_server(&mut dice));
        }
        if dice.percent(40) {
            self.draw_lists(&mut dice);
        }
        if dice.percent(50) {
            for _ in 0..dice.between(1, 3) {
                self.draw_move(&mut dice);
            }
        }
        if dice.percent(40) {
            for _ in 0..dice.spread(1, 8) {
                let endpoint = dice.index(self.servers.len());
                let lasts_ms = dice.spread(1, self.length_ms() / 3);
                self.draw_member_fault(&mut dice, FaultKind::SwapData { endpoint }, lasts_ms);
            }
        }
        if dice.percent(30) && self.hosts.len() > 1 {
            self.make_twins();
        }
    }

    /// In a fifth of the runs, some clients use different names for the same servers.
    pub(super) fn draw_names(&mut self) {
        let mut dice = Dice::new(self.seed, Stream::Names, 0);
        if dice.percent(20) {
            for host in &mut self.hosts {
                host.names = if dice.percent(50) { Names::Other } else { Names::Usual };
            }
        }
    }

    /// Lets the last host's process start with the same state as the first one's.
    pub(super) fn make_twins(&mut self) {
        if let [first, .., last] = &mut self.hosts[..] {
            last.is_twin = true;
            last.endpoints = first.endpoints;
            last.rate_ppm = first.rate_ppm;
        }
    }

    /// Replaces an endpoint in the lists of some clients.
    pub(super) fn draw_lists(&mut self, dice: &mut Dice) {
        let usual = self.endpoints;
        let servers = self.servers.len();
        for host in &mut self.hosts {
            if dice.percent(40) {
                host.endpoints &= !(1 << dice.index(usual));
                host.endpoints |= 1 << (usual + dice.index(servers - usual));
            }
        }
    }

    /// Lets an operator move the set to one that shares some endpoints with it.
    pub(super) fn draw_move(&mut self, dice: &mut Dice) {
        let wanted = dice.pick(&[3, 3, 3, 5, 1]);
        let servers = self.servers.len();
        let mut members = 0_u32;
        while (members.count_ones() as usize) < wanted.min(servers - usize::from(wanted == 5 && servers == 4))
        {
            members |= 1 << dice.index(servers);
        }
        let steps = if dice.percent(40) { u32::MAX } else { u32::try_from(dice.between(1, 7)).unwrap_or(1) };
        let lasts_ms = dice.spread(100, self.length_ms() / 4);
        self.draw_member_fault(dice, FaultKind::MoveSet { members, steps }, lasts_ms);
    }

    fn draw_member_fault(&mut self, dice: &mut Dice, kind: FaultKind, lasts_ms: u64) {
        let from = At::from_ms(dice.between(0, self.length_ms() * 9 / 10));
        self.faults.push(Fault { kind, from, until: from.plus_ms(lasts_ms).min(self.length) });
    }

    const fn length_ms(&self) -> u64 {
        self.length.0 / 1_000_000
    }
}
