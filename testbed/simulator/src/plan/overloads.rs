//! Plans in which the servers are overloaded for a while. They must recover by themselves.

use serde::{Deserialize, Serialize};

use super::{FaultKind, Machine, Plan, Workload};
use crate::random::{Dice, Stream};
use crate::time::At;

/// The seconds in which the servers' need for processor time is measured. Long holds have built up by then.
pub(crate) const MEASURED_S: std::ops::Range<u64> = 6..10;
/// When the overload begins.
pub(crate) const OVERLOAD_FROM_S: u64 = 11;
/// How long after the overload the load must be carried again, and for how long that is judged.
pub(crate) const RECOVERY_S: u64 = 30;
pub(crate) const JUDGED_S: u64 = 4;

/// An overload of servers that have a quota of processor time.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Overload {
    /// How much of their quota the load takes until the overload begins.
    pub busy_percent: u64,
    /// How long the cause lasts.
    pub lasts_s: u64,
    /// The cause.
    pub cause: Cause,
}

/// Why servers are overloaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// The quota is cut to 40 % of what the load needs.
    QuotaCut,
    /// Ten times as many callers ask.
    Burst,
    /// Leases are held ten times as long.
    LongHolds,
    /// The servers hang, and then every connection breaks.
    Reconnects,
    /// All hosts are paused, so that their renewals are overdue and their callers ask at once.
    Pause,
}

impl Cause {
    /// All causes.
    pub const ALL: [Self; 5] = [Self::QuotaCut, Self::Burst, Self::LongHolds, Self::Reconnects, Self::Pause];
}

impl Overload {
    /// When the cause ends.
    #[must_use]
    pub const fn until_s(self) -> u64 {
        OVERLOAD_FROM_S + self.lasts_s
    }

    /// Whether this is the cause, and it lasts at this moment.
    pub(crate) fn is_caused_by(self, cause: Cause, now: At) -> bool {
        self.cause == cause && (OVERLOAD_FROM_S..self.until_s()).contains(&now.whole_s())
    }

    /// The plan in which callers request `rate` leases a second, with the names, holds and waits of `workload`.
    #[must_use]
    pub fn plan(self, seed: u64, workload: Workload, rate: u64) -> Plan {
        let end_s = self.until_s() + RECOVERY_S + JUDGED_S;
        let length = At::from_ms(end_s * 1_000 + workload.wait_ms);
        let mut plan = Workload { length, ..workload }.draw(seed, Vec::new());
        plan.work.single_percent = 0;
        let factor = |s| if self.is_caused_by(Cause::Burst, At::from_ms(s * 1_000)) { 10 } else { 1 };
        let rates = (1..end_s).map(|s| rate * factor(s)).collect();
        // Each process has a core, so that only the quota limits the servers.
        let cores = plan.hosts.len() + plan.servers.len();
        plan.machine = Some(Machine { cores, neighbours: 0, rates, overload: Some(self) });

        let (from_us, lasts_us) = (OVERLOAD_FROM_S * 1_000_000, self.lasts_s * 1_000_000);
        for host in 0..plan.hosts.len() {
            if self.cause == Cause::Pause {
                plan.add_fault(FaultKind::PauseHost { host }, from_us, lasts_us);
            }
            for endpoint in (0..plan.servers.len()).filter(|_| self.cause == Cause::Reconnects) {
                plan.add_fault(FaultKind::Break { host, endpoint, silent: false }, from_us + lasts_us, 0);
            }
        }
        for endpoint in (0..plan.servers.len()).filter(|_| self.cause == Cause::Reconnects) {
            plan.add_fault(FaultKind::HangServer { endpoint }, from_us, lasts_us);
        }
        plan
    }
}

impl Plan {
    /// The overload of this plan's servers.
    #[must_use]
    pub fn overload(&self) -> Option<Overload> {
        self.machine.as_ref()?.overload
    }

    /// Callers either compete for few names, or hold names of their own for several TTLs.
    pub(super) fn draw_overload(seed: u64) -> Self {
        let mut dice = Dice::new(seed, Stream::Overloads, 0);
        let overload = Overload {
            busy_percent: dice.between(40, 60),
            lasts_s: dice.between(2, 8),
            cause: dice.pick(&Cause::ALL),
        };
        let (rate, names, ttl_ms) = (dice.between(100, 150), dice.spread(1, 40), dice.spread(1_000, 10_000));
        let (names, ttl_ms, hold_us) = if overload.cause != Cause::LongHolds && dice.percent(25) {
            (200_000, 1_000, 1_500_000)
        } else {
            // Names are busy for up to half of the time.
            (names, ttl_ms, names * dice.between(100_000, 500_000) / rate)
        };
        let workload = Workload {
            hosts: usize::try_from(dice.between(10, 60)).unwrap_or(1),
            tasks: 1,
            endpoints: 3,
            names: usize::try_from(names).unwrap_or(1),
            ttl_ms: u32::try_from(ttl_ms).unwrap_or(u32::MAX),
            request_timeout_ms: 500,
            think_us: 0,
            hold_us,
            // The work of a backlog grows with its wait, in TTLs. With ten, it can outgrow the spare time of servers so small.
            wait_ms: dice.between(1_000, (3 * ttl_ms).min(10_000)),
            hot_percent: 0,
            length: At(0),
        };
        overload.plan(seed, workload, rate)
    }
}
