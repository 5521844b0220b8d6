//! The servers' quota of processor time. As in a container, a server that has used it up stops until the next period.

use crate::plan::{Cause, MEASURED_S, Overload};
use crate::time::{At, NS_PER_MS};

const PERIOD_NS: u64 = 50 * NS_PER_MS;
/// Such a server is idle between most calls, so its caches go cold. With these values, a call takes 70 us right after
/// another, and 140 us otherwise, as on real servers. These servers also recover from a cut in the same time as real ones.
const SLOWER_FACTOR: u64 = 2;
const COLD_NS: u64 = 40_000;
const COLD_AFTER_NS: u64 = 500_000;
/// What is left of the quota while it is cut, in per cent of what the load needs.
const CUT_PERCENT: u64 = 40;

/// One server's use of its quota.
#[derive(Clone, Copy)]
pub(super) struct Quota {
    overload: Overload,
    /// What the server used while its need was measured.
    measured_ns: u64,
    ran_at: At,
    period: u64,
    used_ns: u64,
}

impl Quota {
    pub(super) const fn new(overload: Overload) -> Self {
        Self { overload, measured_ns: 0, ran_at: At(0), period: 0, used_ns: 0 }
    }

    /// What the server used while its need was measured.
    pub(super) const fn measured_ns(&self) -> u64 {
        self.measured_ns
    }

    /// Charges processor time. `busiest_ns` is the largest need that was measured. Returns when the server may go on.
    pub(super) fn charge(&mut self, now: At, ns: u64, busiest_ns: u64) -> At {
        let is_cold = now.ns_since(std::mem::replace(&mut self.ran_at, now)) >= COLD_AFTER_NS;
        let ns = ns * SLOWER_FACTOR + if is_cold { COLD_NS } else { 0 };
        if now.whole_s() < MEASURED_S.end {
            self.measured_ns += if MEASURED_S.contains(&now.whole_s()) { ns } else { 0 };
            return now;
        }
        let need_ns = busiest_ns / ((MEASURED_S.end - MEASURED_S.start) * 1_000 * NS_PER_MS / PERIOD_NS);
        let is_cut = self.overload.is_caused_by(Cause::QuotaCut, now);
        let quota_ns =
            if is_cut { need_ns * CUT_PERCENT / 100 } else { need_ns * 100 / self.overload.busy_percent };
        // What exceeds a period's quota is taken from the next ones.
        let period = now.0 / PERIOD_NS;
        self.used_ns = self.used_ns.saturating_sub((period - self.period).saturating_mul(quota_ns)) + ns;
        self.period = period;
        now.max(At((period + self.used_ns / quota_ns.max(1)) * PERIOD_NS))
    }
}
