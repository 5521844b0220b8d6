//! Plans of ordinary operation: leaders hold leases of 10 s for a long time, followers wait, and one thing
//! fails at a time. No lease may be lost in them.

use super::draw::{draw_data, mask};
use super::{Direction, Fault, FaultKind, Plan, Terms};
use crate::random::{Dice, Stream};
use crate::time::At;

/// How many of a hundred seeds have such a plan.
const PERCENT: u32 = 10;
const TTL_MS: u32 = 10_000;
/// How long a client may take to notice that a fault has ended: the timeout of a call, and a new connection.
const NOTICE_MS: u64 = 3_000;

impl Plan {
    /// Turns the plans of some seeds into elections.
    pub(super) fn draw_elections(&mut self) {
        let mut dice = Dice::new(self.seed, Stream::Elections, 0);
        if !dice.percent(PERCENT) {
            return;
        }
        self.be_plain();
        self.keeps_leases = true;
        self.hosts.resize(dice.pick(&[2, 3, 5, 7]), self.hosts[0]);
        self.names = dice.pick(&[1, 1, 2]);
        self.terms = Terms {
            ttl_ms_low: TTL_MS,
            ttl_ms_high: TTL_MS,
            ttl_ms_max: dice.pick(&[TTL_MS, 30_000]),
            request_timeout_ms: dice.pick(&[200, 500, 1_000, 2_000]),
        };
        self.network.delay_us_min = dice.spread(30, 10_000);
        self.network.delay_us_tail = dice.spread(10, self.network.delay_us_min / 2);
        self.work.think_us = 100_000;
        self.work.hold_us = dice.pick(&[20, 100, 1_000]) * 1_000_000;
        self.work.wait_ms = 30_000;
        self.work.single_percent = 0;

        let mut from_ms = 0;
        for _ in 0..dice.between(2, 4) {
            from_ms += dice.between(2_000, 8_000);
            let (kind, lasts_ms, recovers_ms) = self.draw_single_fault(&mut dice);
            let until_ms = from_ms + lasts_ms;
            self.faults.push(Fault { kind, from: At::from_ms(from_ms), until: At::from_ms(until_ms) });
            from_ms = until_ms + recovers_ms + NOTICE_MS + self.terms.two_renewals_ms();
        }
        self.length = At::from_ms(from_ms + u64::from(TTL_MS));
    }

    /// A fault of one endpoint, or of connections that can be replaced. Also returns how long it lasts, and how long
    /// after that the endpoint votes again, in milliseconds.
    fn draw_single_fault(&self, dice: &mut Dice) -> (FaultKind, u64, u64) {
        let endpoint = dice.index(self.endpoints);
        let hosts = if dice.percent(50) { u64::MAX } else { mask(dice, self.hosts.len()).into() };
        let lasts_ms = dice.between(100, 2 * u64::from(TTL_MS));
        // The longest quarantine, on a slow clock.
        let quarantine_ms = 32_000;
        match dice.below(6) {
            0 | 1 => (FaultKind::HangServer { endpoint }, lasts_ms, 0),
            2 => (FaultKind::CrashServer { endpoint, data: draw_data(dice) }, lasts_ms, quarantine_ms),
            3 => (FaultKind::Flush { endpoint }, 0, quarantine_ms),
            4 => {
                let direction = dice.pick(&[Direction::Both, Direction::Requests, Direction::Replies]);
                let lose = dice.percent(50);
                (FaultKind::Partition { hosts, endpoints: 1 << endpoint, direction, lose }, lasts_ms, 0)
            }
            _ => {
                let endpoints = if dice.percent(50) { u32::MAX } else { mask(dice, self.endpoints) };
                let replaced_ms = u64::from(TTL_MS + self.terms.request_timeout_ms);
                (FaultKind::Silence { hosts, endpoints }, 0, replaced_ms)
            }
        }
    }
}
