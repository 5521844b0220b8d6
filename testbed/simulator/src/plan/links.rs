//! Plans of a healthy network whose links are unequal, jitter and change, with a steady stream of callers. None of that
//! is a fault, so it excuses nothing.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{Data, Direction, FaultKind, HostPlan, Plan, first_endpoints};
use crate::random::Dice;
use crate::time::At;

/// The longest delay of a link, one way.
const DELAY_US_MAX: u64 = 150_000;
const LENGTH_MS: u64 = 14_000;

/// The delay between a host and an endpoint, from one moment until the link's next change. It applies in each direction,
/// on top of the network's.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Link {
    /// The host's index in the plan.
    pub host: usize,
    /// The endpoint's index in the plan.
    pub endpoint: usize,
    /// When the link gets this delay.
    pub from: At,
    /// The shortest delay.
    pub delay_us: u64,
    /// Each message takes up to this much longer.
    pub jitter_us: u64,
}

impl Plan {
    fn changes_of(&self, host: usize, endpoint: usize) -> impl DoubleEndedIterator<Item = &Link> {
        self.links.iter().filter(move |link| (link.host, link.endpoint) == (host, endpoint))
    }

    /// A link at this moment. `None` if it has no delay of its own.
    #[must_use]
    pub fn link(&self, host: usize, endpoint: usize, at: At) -> Option<&Link> {
        self.changes_of(host, endpoint).rfind(|link| link.from <= at)
    }

    /// A link's longest round trip in this time, in nanoseconds, without faults.
    #[must_use]
    pub fn round_trip_ns(&self, host: usize, endpoint: usize, time: &Range<At>) -> u64 {
        let later = self.changes_of(host, endpoint).filter(|link| time.contains(&link.from));
        let links = later.chain(self.link(host, endpoint, time.start));
        let link_us = links.map(|link| link.delay_us + link.jitter_us).max().unwrap_or(0);
        (self.network.delay_us_max() - self.network.link_us_max + link_us) * 2_000
    }

    /// Each feature is drawn by itself: distances, changes, wrong clocks, waiters, and the fault of one server.
    pub(super) fn draw_links(&mut self, dice: &mut Dice) {
        self.set_ttl(10_000, 10_000);
        self.terms.request_timeout_ms = 500;
        self.set_delay(dice.spread(20, 300), dice.spread(5, 50));
        self.length = At::from_ms(LENGTH_MS);
        if dice.percent(20) {
            self.endpoints = 5;
            self.servers.extend([self.servers[0], self.servers[1]]);
        }
        let hosts = dice.pick(&[1, 1, 2, 4, 8]);
        let endpoints = first_endpoints(self.endpoints);
        self.hosts = self
            .hosts
            .iter()
            .cycle()
            .take(hosts)
            .map(|&host| HostPlan { endpoints, has_raw_clock: false, ..host })
            .collect();
        if dice.percent(60) {
            self.hosts.iter_mut().for_each(|host| (host.wall_offset_us, host.wall_grain_us) = (0, 1));
            self.servers.iter_mut().for_each(|server| server.offset_us = 0);
        }
        self.callers_per_s = dice.spread(10, 400);
        // The hosts' tasks take turns on one name.
        self.set_work(dice.spread(10_000, 500_000), dice.spread(2_000, 100_000));
        self.work.wait_ms = 10_000;

        for turn in 0..dice.pick(&[1, 2, 4]) {
            let from_ms = if turn == 0 { 0 } else { dice.between(1_000, LENGTH_MS - 2_000) };
            self.draw_change(dice, At::from_ms(from_ms));
        }
        self.links.sort_by_key(|link| link.from);
        self.network.link_us_max =
            self.links.iter().map(|link| link.delay_us + link.jitter_us).max().unwrap_or(0);
        self.draw_server_out(dice);
    }

    /// New delays for all links. Hosts are in one place or in several, and so are servers.
    fn draw_change(&mut self, dice: &mut Dice, from: At) {
        let (are_hosts_apart, are_servers_apart) = (dice.percent(30), dice.percent(60));
        let mut delays = Vec::new();
        for host in 0..self.hosts.len() {
            if host == 0 || are_hosts_apart {
                delays = vec![draw_delay(dice); self.endpoints];
                delays.iter_mut().filter(|_| are_servers_apart).for_each(|delay| *delay = draw_delay(dice));
            }
            for (endpoint, &(delay_us, jitter_us)) in delays.iter().enumerate() {
                self.links.push(Link { host, endpoint, from, delay_us, jitter_us });
            }
        }
    }

    fn draw_server_out(&mut self, dice: &mut Dice) {
        let endpoint = dice.index(self.endpoints);
        let kind = match dice.below(5) {
            0 => return,
            1 => FaultKind::CrashServer { endpoint, data: Data::Kept },
            2 => FaultKind::HangServer { endpoint },
            3 => FaultKind::FullDisk { endpoint },
            _ => {
                let endpoints = 1 << endpoint;
                FaultKind::Partition { hosts: u64::MAX, endpoints, direction: Direction::Both, lose: true }
            }
        };
        self.add_fault(kind, dice.between(2_000_000, 6_000_000), dice.spread(500_000, 12_000_000));
    }
}

/// A link's shortest delay, and its jitter.
fn draw_delay(dice: &mut Dice) -> (u64, u64) {
    let longest_us = match dice.below(3) {
        0 => 0,
        1 => dice.spread(200, DELAY_US_MAX),
        _ => dice.between(20_000, DELAY_US_MAX),
    };
    let jitter_us = longest_us * dice.pick(&[0, 0, 20, 100]) / 100;
    (longest_us - jitter_us, jitter_us)
}
