//! Draws plans whose servers evict keys.

use super::{FaultKind, Plan};
use crate::random::{Dice, Stream};
use crate::time::At;

const S: u64 = 1_000_000;

impl Plan {
    /// Adds evictions to a fifth of all plans. Where leases and callers are timed, they must cost nothing.
    pub(super) fn draw_caches(&mut self) {
        let mut dice = Dice::new(self.seed, Stream::Caches, 0);
        if dice.percent(20) {
            self.add_evictions(&mut dice);
        }
    }

    pub(super) fn draw_caches_fill(&mut self, dice: &mut Dice) {
        self.hold_for_seconds(dice);
        self.add_evictions(dice);
    }

    /// One host starts after the return, and so has never seen the successor.
    pub(super) fn draw_cache_fails_back(&mut self, dice: &mut Dice) {
        self.hold_for_seconds(dice);
        self.endpoints = 1;
        self.servers.truncate(1);
        self.hosts.iter_mut().for_each(|host| host.endpoints = 1);
        let (from_us, lasts_us) = (dice.between(S, 5 * S), dice.between(10 * S, 25 * S));
        self.add_fault(FaultKind::FailBack { endpoint: 0 }, from_us, lasts_us);
        self.add_fault(FaultKind::CrashHost { host: 0 }, from_us, lasts_us + 1_000);
    }

    fn hold_for_seconds(&mut self, dice: &mut Dice) {
        self.length = At::from_ms(50_000);
        self.set_ttl(8_000, 8_000);
        self.terms.ttl_ms_max = 8_000;
        self.terms.request_timeout_ms = 500;
        self.set_delay(dice.between(100, 2_000), dice.between(100, 1_000));
        self.set_work(S / 5, dice.between(S, 4 * S));
    }

    fn add_evictions(&mut self, dice: &mut Dice) {
        for _ in 0..dice.spread(1, 20) {
            let (from_us, lasts_us) = (dice.between(0, self.length.0 / 1_000 * 2 / 3), dice.between(0, S));
            for endpoint in 0..self.servers.len() {
                let keys = if dice.percent(50) { u64::MAX } else { dice.bits() };
                self.add_fault(FaultKind::Evict { endpoint, keys }, from_us, lasts_us);
            }
        }
    }
}
