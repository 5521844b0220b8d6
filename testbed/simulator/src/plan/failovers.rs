//! Draws plans for sets that are made for failovers.

use super::{Direction, Fault, FaultKind, Names, Plan};
use crate::random::Dice;
use crate::time::At;

impl Plan {
    /// Adds splits to a plan, one after the other: exclusion is not promised while two members have two primaries each.
    pub(super) fn draw_failovers(&mut self, dice: &mut Dice) {
        // A single member is a majority, and clients make no set for failovers of it.
        self.failovers = self.endpoints > 1;
        self.keeps_leases = false;
        for host in &mut self.hosts {
            host.names = Names::Usual;
        }
        // A copy is a second primary too.
        self.faults.retain(|fault| !matches!(fault.kind, FaultKind::CopyData { .. }));
        // Nor is it promised while the only member of a set has two. Its old primary stops at once, and for good.
        let is_single = |fault: &Fault| matches!(fault.kind, FaultKind::MoveSet { members, .. } if members.count_ones() == 1);
        let may_stay = !self.faults.iter().any(is_single);
        let length_us = self.length.0 / 1_000;
        let mut at_us = dice.between(0, length_us / 2);
        while at_us < length_us {
            let lasts_us = dice.spread(1_000, length_us / 2).min(length_us - at_us);
            let (endpoint, hosts) = (dice.index(self.endpoints), dice.bits());
            let kind = FaultKind::Split {
                endpoint,
                lag_ms: dice.spread(1, 20_000),
                hosts: if may_stay { hosts } else { 0 },
                returns: dice.percent(30) && may_stay,
            };
            if self.failovers {
                self.add_fault(kind, at_us, lasts_us);
            }
            at_us += lasts_us + dice.spread(1_000, length_us / 2);
        }
    }

    /// Splits the network twice, between two hosts. The members that each side cannot reach come
    /// back at any time, before or after the old primary stops.
    pub(super) fn draw_network_splits(&mut self, dice: &mut Dice) {
        // Longer than the shortest quarantine, which would hide a missing wait.
        let ttl_ms = dice.between(6_000, 10_000);
        let ttl_us = ttl_ms * 1_000;
        self.failovers = true;
        self.set_ttl(ttl_ms, ttl_ms);
        self.terms.ttl_ms_max = self.terms.ttl_ms_high;
        self.terms.request_timeout_ms = dice.pick(&[200, 500, 2_000]);
        self.set_delay(dice.between(100, 5_000), dice.between(100, 2_000));
        self.set_work(dice.spread(ttl_us / 20, ttl_us), dice.pick(&[ttl_us / 4, 2 * ttl_us, 20 * ttl_us]));
        self.work.wait_ms = dice.pick(&[100, 4 * ttl_ms]);
        self.hosts.truncate(2);
        self.length = At::from_ms(20 * ttl_ms);
        for turn in 0..2 {
            let at_us = turn * 10 * ttl_us + dice.between(ttl_us / 2, 2 * ttl_us);
            let endpoint = dice.index(3);
            let kind = FaultKind::Split {
                endpoint,
                lag_ms: dice.spread(1, 20_000),
                hosts: 1,
                returns: dice.percent(30),
            };
            self.add_fault(kind, at_us, dice.between(3 * ttl_us, 7 * ttl_us));
            let (second, third) = (1 << ((endpoint + 1) % 3), 1 << ((endpoint + 2) % 3));
            let before_us = dice.between(0, ttl_us / 2);
            self.cut(0b01, third, Direction::Both, at_us - before_us, dice.between(3 * ttl_us, 7 * ttl_us));
            self.cut(0b10, second, Direction::Both, at_us, dice.between(1, 3 * ttl_us));
            if dice.percent(30) {
                let kind = FaultKind::Failover {
                    endpoint: dice.index(3),
                    lag_ms: dice.spread(1, 20_000),
                    within: false,
                };
                self.add_fault(kind, at_us + dice.between(0, 5 * ttl_us), 1);
            }
        }
    }
}
