//! Draws plans that follow the recipe for production: no client creates a set, and an operator runs `members create`.

use super::draw::draw_server;
use super::{Data, Direction, FaultKind, Plan, SetCommand, first_endpoints};
use crate::random::{Dice, Stream};
use crate::time::At;

const S: u64 = 1_000_000;
const SERVERS: usize = 6;

impl Plan {
    /// In half of the plans that begin with one list of new servers, no client creates a set, as by default.
    pub(super) fn draw_auto_create(&mut self) {
        let all = first_endpoints(self.endpoints);
        let is_plain = self.declared_new && self.sets.is_empty() && self.hosts[0].endpoints == all;
        if is_plain && Dice::new(self.seed, Stream::Creations, 2).percent(50) {
            (self.declared_new, self.needs_operator, self.sets) = (false, true, vec![all]);
        }
    }

    /// The first host has the first list, and the second host that of the move. The others have either, or a wrong one.
    pub(super) fn draw_creations(&mut self) {
        let dice = &mut Dice::new(self.seed, Stream::Creations, 0);
        self.length = At::from_ms(150_000);
        (self.declared_new, self.needs_operator) = (dice.percent(30), true);
        self.failovers = dice.percent(30);
        self.set_ttl(10_000, 10_000);
        self.terms.request_timeout_ms = 500;
        self.set_delay(dice.between(100, 2_000), dice.between(100, 1_000));
        self.set_work(dice.between(S / 100, S / 5), dice.between(2 * S, 20 * S));
        self.work.wait_ms = 15_000;
        self.servers.resize_with(SERVERS, || draw_server(dice));
        let old = first_endpoints(dice.pick(&[1, 3, 3]));
        let new = dice.pick(&[0b11_1000, 0b01_1001, 0b00_1011, 0b00_0111, 0b01_1111]);
        self.hosts.resize(4, self.hosts[0]);
        for (place, host) in self.hosts.iter_mut().enumerate() {
            let any = [old, new, 1 << dice.index(SERVERS), 0b11_1000, 0b01_1100];
            host.endpoints = if place < 2 { any[place] } else { dice.pick(&any) };
        }

        for at_us in [dice.spread(1_000, S), dice.between(0, 150 * S), dice.between(0, 150 * S)] {
            self.make_set(dice, SetCommand::Create, old, at_us);
        }
        if dice.percent(70) {
            let steps = if dice.percent(70) { u32::MAX } else { u32::try_from(dice.below(10)).unwrap_or(0) };
            let at_us = dice.between(35 * S, 50 * S);
            self.add_fault(FaultKind::MoveSet { members: new, steps }, at_us, dice.spread(S / 10, 10 * S));
        }
        // Servers come back empty, while a holder may be cut off. The operator is in a hurry.
        for _ in 0..dice.between(1, 3) {
            let at_us = dice.between(35 * S, 130 * S);
            let any = 1 << dice.index(SERVERS);
            let emptied = dice.pick(&[old, new, old & !new, any]);
            for endpoint in (0..SERVERS).filter(|endpoint| emptied & (1 << endpoint) != 0) {
                self.add_fault(
                    FaultKind::CrashServer { endpoint, data: Data::Lost },
                    at_us,
                    dice.spread(1_000, S),
                );
            }
            let host = dice.index(2);
            self.cut(1 << host, u32::MAX, Direction::Both, at_us, dice.between(0, 15 * S));
            let created_us = at_us + dice.spread(S / 10, 5 * S);
            self.make_set(dice, SetCommand::Create, old, created_us);
        }
    }

    /// The first host stays connected throughout. The others restart at any time, and then reach the new servers.
    pub(super) fn draw_repointing(&mut self) {
        let dice = &mut Dice::new(self.seed, Stream::Creations, 1);
        self.length = At::from_ms(150_000);
        self.endpoints = dice.pick(&[3, 3, 5]);
        let all = first_endpoints(self.endpoints);
        (self.declared_new, self.needs_operator, self.sets) = (false, true, vec![all]);
        self.set_ttl(10_000, 10_000);
        self.terms.request_timeout_ms = 500;
        self.set_delay(dice.between(100, 2_000), dice.between(100, 1_000));
        self.set_work(dice.between(S / 100, S / 5), dice.between(2 * S, 20 * S));
        self.work.wait_ms = 15_000;
        self.servers.resize_with(self.endpoints, || draw_server(dice));
        self.hosts.iter_mut().for_each(|host| host.endpoints = all);
        self.failovers = dice.percent(40);

        let survivors = (0..self.endpoints / 2).fold(0, |bits, _| bits | 1 << dice.index(self.endpoints));
        let at_us = dice.between(S, 20 * S);
        self.add_fault(FaultKind::Repoint { endpoints: all & !survivors }, at_us, dice.between(S, 90 * S));
        for host in 1..self.hosts.len() {
            self.add_fault(
                FaultKind::CrashHost { host },
                dice.between(0, at_us + 20 * S),
                dice.spread(1_000, 20 * S),
            );
        }
    }
}
