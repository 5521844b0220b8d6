//! Draws plans in which an operator spreads the names over several sets.
//!
//! The first three servers are the URL's set. Each further three are a set that it may list. Those vote from the start, whereas
//! real ones begin in quarantine. So here, the directory alone must keep two lists apart.

use leasehold_proto::membership::directory::LISTED_TTL_MS_MAX;

use super::draw::{draw_data, draw_server, mask};
use super::{Data, Direction, FaultKind, Plan};
use crate::random::Dice;
use crate::time::At;

const S: u64 = 1_000_000;
/// The servers of the URL's set, and those of two lists with two sets each, as bits.
const DIRECTORY: u32 = 0b111;
const LISTS: [u32; 2] = [0b111_111 << 3, 0b111_111 << 9];
/// The time between two changes of the list. It leaves some for grants after each quarantine.
const TURN_US: u64 = 60 * S;
const TURNS: u64 = 3;

impl Plan {
    /// The first turn spreads the names. Each later one replaces the list, while the first host may miss that.
    pub(super) fn draw_spreads(&mut self, dice: &mut Dice) {
        self.add_listed_sets(dice);
        for turn in 0..TURNS {
            let at_us = turn * TURN_US + dice.between(3 * S, 8 * S);
            let (steps, lasts_us) = if dice.percent(30) {
                (dice.pick(&[1, 2, 3, 4, 5, 6, 7]), dice.spread(S / 10, 15 * S))
            } else {
                (u32::MAX, 0)
            };
            let sets = LISTS[usize::from(turn % 2 == 1)];
            match dice.below(4) {
                0 if turn > 0 => self.empty_directory(dice, at_us),
                1 if turn > 0 => self.add_fault(FaultKind::Spread { sets: 0, steps }, at_us, lasts_us),
                _ => self.add_fault(FaultKind::Spread { sets, steps }, at_us, lasts_us),
            }
            if turn > 0 {
                self.keep_first_host_away(dice, at_us);
            }
        }
        for _ in 0..dice.below(6) {
            self.add_any_fault(dice);
        }
    }

    fn add_listed_sets(&mut self, dice: &mut Dice) {
        self.failovers = true;
        self.listed_servers = (LISTS[0] | LISTS[1]).count_ones() as usize;
        self.servers.extend((0..self.listed_servers).map(|_| draw_server(dice)));
        self.names = dice.pick(&[1, 2, 4]);
        self.length = At(TURNS * TURN_US * 1_000);
        if dice.percent(50) {
            // A permit and a lease then fill the directory's quarantine, so a few more seconds give two holders.
            self.set_ttl(LISTED_TTL_MS_MAX.into(), LISTED_TTL_MS_MAX.into());
            self.set_work(S / 5, 100 * S);
            self.set_tasks(self.names);
        } else {
            let ttl_ms = dice.between(2_000, LISTED_TTL_MS_MAX.into());
            self.set_ttl(ttl_ms, ttl_ms);
            self.terms.request_timeout_ms = dice.pick(&[500, self.terms.request_timeout_ms]);
            self.set_work(dice.spread(S / 5, 2 * S), dice.pick(&[S / 2, 5 * S]));
        }
        self.terms.ttl_ms_max = LISTED_TTL_MS_MAX;
        self.set_delay(dice.between(100, 5_000), dice.between(100, 2_000));
        self.work.wait_ms = dice.pick(&[400, 40_000]);
        self.work.cancel_percent = dice.pick(&[0, 10]);
        self.work.validate_percent = dice.pick(&[0, 30]);
    }

    /// Any client makes an ordinary set of an empty directory. If one member keeps its data, the list may return.
    fn empty_directory(&mut self, dice: &mut Dice, at_us: u64) {
        for endpoint in usize::from(dice.percent(25))..self.endpoints {
            let kind = dice.pick(&[
                FaultKind::Flush { endpoint },
                FaultKind::CrashServer { endpoint, data: Data::Lost },
            ]);
            self.add_fault(kind, at_us, dice.spread(1_000, S));
        }
    }

    /// The host is paused, or reaches only the listed sets. The replies that give its last permit may be late.
    fn keep_first_host_away(&mut self, dice: &mut Dice, at_us: u64) {
        if dice.percent(60) {
            let timeout_us = u64::from(self.terms.request_timeout_ms) * 1_000;
            self.hold_back(
                1,
                DIRECTORY,
                Direction::Replies,
                at_us - 2 * S,
                dice.between(timeout_us / 2, timeout_us),
            );
            self.cut(1, DIRECTORY, Direction::Requests, at_us, dice.between(20 * S, 50 * S));
        }
        if dice.percent(40) {
            self.add_fault(
                FaultKind::PauseHost { host: 0 },
                at_us - dice.below(2 * S),
                dice.between(S, 45 * S),
            );
        }
    }

    fn add_any_fault(&mut self, dice: &mut Dice) {
        let (host, endpoint) = (dice.index(self.hosts.len()), dice.index(self.servers.len()));
        let endpoints = mask(dice, self.servers.len());
        let kinds = [
            FaultKind::PauseHost { host },
            FaultKind::CrashHost { host },
            FaultKind::HangServer { endpoint },
            // Only each set's first member, because no simulated operator repairs a listed set.
            FaultKind::CrashServer { endpoint: endpoint - endpoint % 3, data: draw_data(dice) },
            FaultKind::Partition {
                hosts: 1 << host,
                endpoints,
                direction: Direction::Both,
                lose: dice.percent(60),
            },
        ];
        self.add_fault(dice.pick(&kinds), dice.below(TURNS * TURN_US), dice.spread(S / 10, 30 * S));
    }
}
