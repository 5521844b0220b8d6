//! Draws plans whose servers were set up apart, and are then listed together.
//!
//! All hosts have one list, and reach the same sets. Otherwise there are two holders, as `docs/guarantees.md` says.

use super::draw::{draw_server, mask};
use super::{Direction, FaultKind, Link, Plan, first_endpoints};
use crate::random::Dice;
use crate::time::At;

const S: u64 = 1_000_000;

impl Plan {
    /// Each host is near other servers. Hosts restart, connections break, and an operator may unite the sets.
    pub(super) fn draw_set_up_apart(&mut self, dice: &mut Dice) {
        self.length = At::from_ms(40_000);
        self.set_ttl(4_000, 4_000);
        self.terms.request_timeout_ms = 500;
        self.set_delay(dice.between(100, 2_000), dice.between(100, 1_000));
        self.set_work(dice.between(S / 100, S / 5), dice.spread(S / 10, 2 * S));
        self.endpoints = dice.pick(&[3, 3, 4, 5, 5, 7]);
        self.servers.resize_with(self.endpoints, || draw_server(dice));
        self.sets = draw_partition(dice, self.endpoints);
        let list =
            if dice.percent(60) { first_endpoints(self.endpoints) } else { mask(dice, self.endpoints) };
        self.network.link_us_max = 80_000;
        for host in 0..self.hosts.len() {
            self.hosts[host].endpoints = list;
            for endpoint in 0..self.endpoints {
                let delay_us = dice.pick(&[0, self.network.link_us_max]);
                self.links.push(Link { host, endpoint, from: At(0), delay_us, jitter_us: 0 });
                if list & (1 << endpoint) != 0 && dice.percent(30) {
                    self.add_fault(
                        FaultKind::Break { host, endpoint, silent: false },
                        dice.between(0, 35 * S),
                        1_000,
                    );
                }
            }
            self.add_fault(FaultKind::CrashHost { host }, dice.between(S, 35 * S), dice.spread(1_000, S));
        }
        // Nobody reaches some servers at first. A large set among them would grant at once beside the one in use.
        let large = self.sets.iter().find(|&set| (set & list).count_ones() > list.count_ones() / 2);
        let hidden = mask(dice, self.endpoints) & !large.unwrap_or(&0);
        if dice.percent(40) {
            self.cut(u64::MAX, hidden, Direction::Both, 0, dice.between(5 * S, 15 * S));
        }
        if dice.percent(50) {
            self.add_fault(
                FaultKind::MoveSet { members: list, steps: u32::MAX },
                dice.between(S, 25 * S),
                S / 10,
            );
        }
    }
}

/// Any sets with odd numbers of members, as bits. Some servers may be in none.
fn draw_partition(dice: &mut Dice, servers: usize) -> Vec<u32> {
    let (mut left, mut sets) = (Vec::from_iter(0..servers), Vec::new());
    while !left.is_empty() {
        let len = Some(dice.pick(&[1, 1, 1, 3, 3, 5, 7])).filter(|&len| len <= left.len()).unwrap_or(1);
        let group = (0..len).fold(0, |group, _| group | 1 << left.swap_remove(dice.index(left.len())));
        if dice.percent(65) {
            sets.push(group);
        }
    }
    sets
}
