//! Plans whose calls follow no even schedule. They have a random stream of their own.

use super::plan::{Chore, Files, JobPlan, PlannedCall, TICKS};
use crate::random::{Dice, Stream};

/// A job with a period starts once for each firing, if every call is less than this late, in hundredths of the period.
pub const LATE_HUNDREDTHS_MAX: u64 = 40;
/// The set exists by then.
const FIRST_CALL_MS: u64 = 10_000;

impl JobPlan {
    /// The plan of a seed. Of eight plans, six have a minimum interval, one changes to it, and one shifts the tick of a period.
    #[must_use]
    pub fn draw_uneven(seed: u64) -> Self {
        let dice = &mut Dice::new(seed, Stream::UnevenJobs, 0);
        let mut plan = Self::without_calls(seed, dice);
        match seed % 8 {
            0 | 1 => plan.draw_intervals(dice, true),
            2 | 3 => {
                plan.draw_intervals(dice, true);
                plan.draw_upkeep(dice);
            }
            4 => {
                plan.draw_intervals(dice, false);
                plan.draw_restores(dice);
            }
            5 => {
                plan.draw_intervals(dice, false);
                plan.draw_accidents(dice);
            }
            6 => plan.draw_change(dice),
            _ => return Self::draw_shifted(seed, LATE_HUNDREDTHS_MAX),
        }
        plan
    }

    /// A job with a period starts once off schedule. Then machines are up to so many hundredths of the period late.
    #[must_use]
    pub fn draw_shifted(seed: u64, late_hundredths: u64) -> Self {
        let dice = &mut Dice::new(seed, Stream::UnevenJobs, 1);
        let mut plan = Self::without_calls(seed, dice);
        let off_ms = dice.between(plan.hundredths(40), plan.hundredths(99));
        plan.calls.push(PlannedCall::new(0, off_ms));
        // A start takes a moment, and clocks drift.
        let latest_ms = plan.hundredths(late_hundredths) - 1_000;
        for tick in dice.between(1, 2)..=TICKS {
            let lates_ms = [dice.below(2_000), dice.below(latest_ms), latest_ms];
            plan.calls.extend(lates_ms.map(|late_ms| PlannedCall::new(tick, late_ms)));
        }
        plan
    }

    fn without_calls(seed: u64, dice: &mut Dice) -> Self {
        Self {
            seed,
            period_ms: dice.pick(&[300_000, 600_000]),
            skips_unknown: dice.percent(50),
            has_caches: dice.percent(25),
            is_maintenance: false,
            has_ticks: true,
            calls: Vec::new(),
            chores: Vec::new(),
        }
    }

    /// Firings at uneven gaps, each on several machines, and single calls by hand. Now and then the interval changes.
    fn draw_intervals(&mut self, dice: &mut Dice, is_maintenance: bool) {
        (self.has_ticks, self.is_maintenance) = (false, is_maintenance);
        let intervals_ms = [10_000, 30_000, 120_000];
        let (mut interval_ms, mut firing_ms) = (dice.pick(&intervals_ms), FIRST_CALL_MS);
        while firing_ms < self.hundredths(100 * TICKS) {
            if dice.percent(15) {
                interval_ms = dice.pick(&intervals_ms);
            }
            let span_ms = u64::from(interval_ms);
            for _ in 0..dice.between(1, 3) {
                self.calls.push(PlannedCall {
                    interval_ms: Some(interval_ms),
                    link_ms: dice.pick(&[20, 20, 300]),
                    connects_ms: if dice.percent(10) { dice.below(2 * span_ms) } else { 0 },
                    runs_ms: if dice.percent(10) { dice.below(40_000) } else { 0 },
                    dies: !is_maintenance && dice.percent(10),
                    ..PlannedCall::new(0, firing_ms + dice.spread(1, span_ms))
                });
            }
            let gaps_ms =
                [span_ms * 19 / 20, span_ms * 21 / 20, dice.below(3 * span_ms), self.hundredths(40)];
            firing_ms += dice.pick(&gaps_ms);
        }
    }

    /// Soon after some calls, all servers go back to a snapshot from before the first.
    fn draw_restores(&mut self, dice: &mut Dice) {
        self.chores.push(Chore::Until { ms: FIRST_CALL_MS - 1_000 });
        self.chores.extend((0..3).map(Chore::Save));
        for call in &self.calls {
            if dice.percent(20) {
                self.chores.push(Chore::Until { ms: call.late_ms + dice.below(3_000) });
                self.chores.extend((0..3).map(|server| Chore::Restart(server, Files::Snapshot)));
                self.chores.push(Chore::WarmUp);
            }
        }
    }

    /// The first start has a period, and may be late. Then each machine has either rule, and is less than the interval late.
    fn draw_change(&mut self, dice: &mut Dice) {
        let (interval_ms, is_released) = (self.period_ms / 10, dice.percent(50));
        let with_period = |tick, late_ms| PlannedCall {
            is_released,
            reads_marks: !is_released,
            ..PlannedCall::new(tick, late_ms)
        };
        let late_tick = dice.between(1, 2);
        self.calls.extend((1..late_tick).map(|tick| with_period(tick, 0)));
        self.calls.push(with_period(late_tick, dice.spread(1, self.hundredths(45))));
        for tick in late_tick + 1..=TICKS {
            for _ in 0..3 {
                let late_ms = dice.spread(1, u64::from(interval_ms) - 2_000);
                let with_interval =
                    PlannedCall { interval_ms: Some(interval_ms), ..PlannedCall::new(tick, late_ms) };
                self.calls.push(dice.pick(&[with_period(tick, late_ms), with_interval]));
            }
        }
    }
}
