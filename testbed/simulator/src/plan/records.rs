//! Draws plans in which sets follow each other with different longest TTLs, so that a server's record may be out of date.

use super::draw::draw_server;
use super::{Data, Direction, FaultKind, Plan, first_endpoints};
use crate::random::Dice;
use crate::time::At;

const S: u64 = 1_000_000;
/// The host with long leases, and the one that creates sets with a shorter longest TTL.
const LONG: usize = 0;
const SHORT: usize = 1;

impl Plan {
    /// Two hosts that disagree about the longest TTL. The set is created by `founder`, and the other starts later.
    fn draw_two_ttls(&mut self, dice: &mut Dice, founder: usize) {
        let short_ms = dice.between(2_000, 10_000);
        self.set_ttl(short_ms, 30_000);
        self.terms.request_timeout_ms = 500;
        self.set_delay(dice.between(100, 2_000), dice.between(100, 1_000));
        self.hosts.truncate(2);
        self.hosts[SHORT].ttl_ms_max = Some(self.terms.ttl_ms_low);
        self.names = 4;
        self.set_tasks(4);
        self.set_work(dice.between(S / 10, S), dice.between(2 * S, 10 * S));
        self.work.long_percent = 30;
        self.work.wait_ms = dice.pick(&[100, 15_000]);
        self.add_fault(FaultKind::CrashHost { host: 1 - founder }, 0, S);
    }

    /// Lets these servers restart empty within a second, at most.
    fn lose_data(&mut self, dice: &mut Dice, endpoints: u32, at_us: u64) {
        for endpoint in (0..self.endpoints).filter(|endpoint| endpoints & (1 << endpoint) != 0) {
            let kind = FaultKind::CrashServer { endpoint, data: Data::Lost };
            self.add_fault(kind, at_us + dice.between(0, S / 10), dice.between(S / 5, S * 9 / 10));
        }
    }

    /// All servers lose their data while the holder of long leases is cut off. Some do so again, together or in turn.
    pub(super) fn draw_empty_again(&mut self, dice: &mut Dice) {
        self.length = At::from_ms(80_000);
        self.failovers = dice.percent(50);
        self.draw_two_ttls(dice, LONG);
        let mut at_us = dice.between(5 * S, 15 * S);
        self.cut(1 << LONG, u32::MAX, Direction::Both, at_us, dice.between(20 * S, 40 * S));
        self.lose_data(dice, 0b111, at_us);
        for _ in 0..dice.between(1, 3) {
            at_us += dice.between(3 * S / 2, 5 * S);
            let endpoints = dice.pick(&[0b001, 0b010, 0b100, 0b011, 0b101, 0b110, 0b111]);
            self.lose_data(dice, endpoints, at_us);
        }
    }

    /// Replicas miss the rise of the longest TTL, by a move or by a new set. They are promoted while the holder of long
    /// leases is cut off. Another member may restart at that time, or lose its data.
    pub(super) fn draw_replicas_behind(&mut self, dice: &mut Dice) {
        self.length = At::from_ms(130_000);
        self.failovers = true;
        self.draw_two_ttls(dice, SHORT);
        if dice.percent(20) {
            self.endpoints = 1;
            self.servers.truncate(1);
            self.hosts.iter_mut().for_each(|host| host.endpoints = 1);
        }
        let members = first_endpoints(self.endpoints);
        let (cut_us, changes_us) = (2 * S, dice.between(3 * S, 8 * S));
        if dice.percent(50) {
            self.add_fault(FaultKind::MoveSet { members, steps: u32::MAX }, changes_us, S / 10);
        } else {
            self.cut(1 << SHORT, u32::MAX, Direction::Both, changes_us, 10 * S);
            self.lose_data(dice, members, changes_us);
        }
        // Mostly after the new set has begun to grant.
        let least_us = if dice.percent(80) { 45 * S } else { 2 * S };
        let promoted_us = changes_us + dice.between(least_us, 60 * S);
        self.cut(1 << LONG, u32::MAX, Direction::Both, promoted_us, dice.between(20 * S, 40 * S));
        let behind = dice.pick(&[0b001, 0b001, 0b011, 0b111, 0b111]);
        for endpoint in 0..self.endpoints {
            let apart_us = if dice.percent(70) { 1_000 } else { 3 * S };
            let at_us = promoted_us + dice.between(0, apart_us);
            if behind & (1 << endpoint) != 0 {
                self.add_fault(FaultKind::ReplicaCutOff { endpoint }, cut_us, at_us - cut_us);
            } else if dice.percent(40) {
                let data = dice.pick(&[Data::Kept, Data::Kept, Data::Lost]);
                self.add_fault(FaultKind::CrashServer { endpoint, data }, at_us, dice.spread(1_000, S));
            }
        }
    }

    /// The second host lists one member of the first one's set, and two servers that nobody else uses.
    pub(super) fn draw_lists_apart(&mut self, dice: &mut Dice) {
        self.length = At::from_ms(40_000);
        self.set_ttl(2_000, 2_000);
        self.set_delay(dice.between(100, 2_000), dice.between(100, 1_000));
        self.set_work(dice.between(S / 100, S / 5), S / 10);
        self.servers.extend([draw_server(dice), draw_server(dice)]);
        self.hosts.truncate(2);
        self.hosts[1].endpoints = 0b11100;
        self.add_fault(FaultKind::CrashHost { host: 1 }, 0, dice.between(S, 5 * S));
    }

    /// The second host then finds all of its servers empty. It restarts meanwhile, and so has forgotten the set.
    pub(super) fn draw_shared_server_emptied(&mut self, dice: &mut Dice) {
        self.draw_lists_apart(dice);
        self.length = At::from_ms(60_000);
        let at_us = dice.between(6 * S, 10 * S);
        self.cut(0b01, 0b100, Direction::Both, at_us, dice.between(2 * S, 10 * S));
        self.lose_data(dice, 0b100, at_us);
        self.add_fault(FaultKind::CrashHost { host: 1 }, at_us, S);
    }
}
