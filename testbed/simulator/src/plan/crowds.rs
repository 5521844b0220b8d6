//! Plans in which one client holds hundreds of leases, so that its renewals compete for the token bucket and the links.

use serde::{Deserialize, Serialize};

use super::{Direction, Extra, FaultKind, Plan};
use crate::random::Dice;
use crate::time::At;

/// How long the leases are requested before any fault, in round trips. A flood would delay their grants.
const QUIET_ROUND_TRIPS: u64 = 12;

/// Leases that the first host requests at one moment, as after a deployment, and keeps. Each has its own task and name.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Crowd {
    /// The number of leases.
    pub leases: usize,
    /// Their TTL.
    pub ttl_ms: u32,
    /// The time between two heartbeats, which all holders give at once. `None` if renewals need none.
    pub beat_ms: Option<u64>,
}

impl Plan {
    /// The crowd that a task belongs to.
    #[must_use]
    pub fn crowd_of(&self, host: usize, task: usize) -> Option<Crowd> {
        let mut end = 0;
        self.crowds.iter().copied().find(|crowd| {
            end += crowd.leases;
            host == 0 && task < end
        })
    }

    /// Each feature is drawn by itself: a second TTL, heartbeats, a slow link, and each kind of fault.
    pub(super) fn draw_crowds(&mut self, dice: &mut Dice) {
        let ttl_ms = dice.spread(500, 10_000);
        let long_ms = if dice.percent(40) { (ttl_ms * dice.between(3, 10)).min(30_000) } else { ttl_ms };
        self.set_ttl(ttl_ms, long_ms);
        self.terms.request_timeout_ms = dice.pick(&[200, 500, 500, 2_000]);
        let timeout_us = u64::from(self.terms.request_timeout_ms).min(ttl_ms * 2 / 5) * 1_000;
        let slow_us = dice.between(timeout_us / 20, timeout_us / 7);
        let is_slow = dice.percent(35);
        let delay_us = if is_slow { slow_us } else { dice.spread(30, 2_000) };
        self.set_delay(delay_us, dice.spread(2, delay_us / 12));

        let beat_ms = dice.percent(30).then(|| ttl_ms * dice.between(30, 85) / 100);
        let has_flood = dice.percent(25);
        let mut crowd = |least, most, ttl_ms: u64, beat_ms| Crowd {
            leases: usize::try_from(dice.between(least, most)).unwrap_or(1),
            ttl_ms: u32::try_from(ttl_ms).unwrap_or(u32::MAX),
            beat_ms,
        };
        self.crowds = match (long_ms > ttl_ms, has_flood) {
            (true, _) => vec![crowd(20, 80, ttl_ms, beat_ms), crowd(100, 300, long_ms, None)],
            (false, true) => vec![crowd(10, 100, ttl_ms, beat_ms)],
            (false, false) => vec![crowd(100, 500, ttl_ms, beat_ms)],
        };
        self.hosts.truncate(2);
        self.names = self.crowds.iter().map(|crowd| crowd.leases).sum();
        self.hosts[0].tasks = self.names;
        self.length = At::from_ms((long_ms * 5 / 4).max(ttl_ms * 3));
        // The other host waits for some of the leases.
        self.set_work(ttl_ms * 200, 1_000);
        self.work.wait_ms = ttl_ms;

        let (ttl_us, quiet_us) = (ttl_ms * 1_000, delay_us * 2 * QUIET_ROUND_TRIPS);
        let begin_us = |dice: &mut Dice| quiet_us + dice.between(0, ttl_us * 3 / 2);
        if dice.percent(40) {
            let lasts_us = dice.between(ttl_us / 10, ttl_us / 2);
            self.add_fault(FaultKind::PauseHost { host: 0 }, begin_us(dice), lasts_us);
        }
        if dice.percent(50) {
            let (from_us, lasts_us) = (begin_us(dice), dice.between(ttl_us / 10, ttl_us / 2));
            let spared = dice.index(3);
            for turn in 0..dice.between(1, 3) {
                for endpoint in (0..3).filter(|&endpoint| endpoint != spared) {
                    self.add_fault(
                        FaultKind::HangServer { endpoint },
                        from_us + turn * 2 * lasts_us,
                        lasts_us,
                    );
                }
            }
        }
        if has_flood {
            // A link that has just become slow has few calls in flight, so a small flood fills it for long.
            let from_us = begin_us(dice);
            for endpoint in (0..3).filter(|_| !is_slow) {
                let extra = Extra::Constant { us: slow_us };
                let slow = FaultKind::Slow { hosts: 1, endpoint, direction: Direction::Both, extra };
                self.add_fault(slow, from_us, ttl_us * 2);
            }
            self.add_fault(FaultKind::Flood { host: 0, count: dice.spread(500, 4_000) }, from_us, ttl_us * 2);
        }
    }
}
