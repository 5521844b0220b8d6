//! What a seed determines: the job's period, its calls, and what happens to the servers.

use crate::random::{Dice, Stream};

/// How many ticks a run has. The first is at one period.
pub(super) const TICKS: u64 = 4;

/// One run.
#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct JobPlan {
    /// Its seed.
    pub seed: u64,
    /// The job's period.
    pub period_ms: u32,
    /// Whether callers skip the job while its last start is unknown.
    pub skips_unknown: bool,
    /// Whether the servers may evict keys.
    pub has_caches: bool,
    /// Whether the chores are the manual's maintenance. A due job must then start.
    pub is_maintenance: bool,
    /// Whether each call belongs to a tick. If not, all have an interval, and count from the tick 0.
    pub has_ticks: bool,
    /// The calls.
    pub calls: Vec<PlannedCall>,
    /// What happens to the servers, one after the other.
    pub chores: Vec<Chore>,
}

/// One machine's call for one tick.
#[derive(Clone, Copy, Debug)]
pub struct PlannedCall {
    /// The tick, from 1. A call off schedule has 0.
    pub tick: u64,
    /// How long after the tick the machine calls.
    pub late_ms: u64,
    /// Whether it writes what a client of 0.1.8 would: no marks, and the start only under the lock.
    pub is_released: bool,
    /// Whether it dies when it has sent its start to one server.
    pub dies: bool,
    /// Whether it reads marks, which 0.1.8 does not.
    pub reads_marks: bool,
    /// Its minimum interval, if it has one in place of the period.
    pub interval_ms: Option<u32>,
    /// The longest delay of its messages.
    pub link_ms: u64,
    /// How long it takes to connect.
    pub connects_ms: u64,
    /// How long it keeps the lease if it starts the job.
    pub runs_ms: u64,
}

impl PlannedCall {
    /// The longest delay of a message on an ordinary link.
    pub(super) const LINK_MS: u64 = 20;

    /// A call of this version with the period, to which nothing happens.
    pub(super) const fn new(tick: u64, late_ms: u64) -> Self {
        Self {
            tick,
            late_ms,
            is_released: false,
            dies: false,
            reads_marks: true,
            interval_ms: None,
            link_ms: Self::LINK_MS,
            connects_ms: 0,
            runs_ms: 0,
        }
    }
}

/// A step of an operator, or a fault. Numbers are the indices of servers.
#[derive(Clone, Copy, Debug)]
pub enum Chore {
    /// Waits until this time of the run.
    Until {
        /// The time.
        ms: u64,
    },
    /// The server stops answering.
    Stop(usize),
    /// It answers again, and has lost nothing.
    Resume(usize),
    /// It starts as a new process with this data.
    Restart(usize, Files),
    /// It saves a snapshot.
    Save(usize),
    /// Every server evicts all records of the job.
    Evict,
    /// A client connects, and stays until every running server votes.
    WarmUp,
    /// The same, and then it carries the records over: `doctor --wait`.
    Doctor {
        /// How long it is paused before it writes.
        pause_ms: u64,
    },
}

/// What a restart finds on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Files {
    /// All data.
    Current,
    /// The last snapshot, or all data if there is none.
    Snapshot,
    /// Nothing.
    Empty,
}

impl JobPlan {
    /// The plan of a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let dice = &mut Dice::new(seed, Stream::Jobs, 0);
        let mut plan = Self {
            seed,
            period_ms: dice.pick(&[300_000, 600_000, 3_600_000]),
            skips_unknown: dice.percent(50),
            has_caches: dice.percent(25),
            is_maintenance: seed.is_multiple_of(2),
            has_ticks: true,
            calls: Vec::new(),
            chores: Vec::new(),
        };
        match seed % 4 {
            1 => plan.draw_faults(dice),
            3 => plan.draw_stale_record(dice),
            _ => plan.draw_maintenance(dice),
        }
        plan
    }

    /// A time of the run, in hundredths of the period.
    pub(super) fn hundredths(&self, hundredths: u64) -> u64 {
        u64::from(self.period_ms) * hundredths / 100
    }

    fn call(&mut self, tick: u64, late_ms: u64, is_released: bool) {
        self.calls.push(PlannedCall { is_released, ..PlannedCall::new(tick, late_ms) });
    }

    fn until(&mut self, hundredths: u64) {
        self.chores.push(Chore::Until { ms: self.hundredths(hundredths) });
    }

    fn draw_maintenance(&mut self, dice: &mut Dice) {
        let released_ticks = dice.pick(&[0, 0, 1, 2]);
        for tick in 1..=TICKS {
            for late_ms in [dice.below(20), dice.below(2_000), dice.below(self.hundredths(45))] {
                self.call(tick, late_ms, tick <= released_ticks);
            }
        }
        self.draw_upkeep(dice);
    }

    /// The manual's maintenance.
    pub(super) fn draw_upkeep(&mut self, dice: &mut Dice) {
        self.until(dice.between(101, 300));
        let doctor = Chore::Doctor { pause_ms: 0 };
        match dice.below(4) {
            0 if !self.has_caches => {
                self.chores.extend((0..3).map(|server| Chore::Restart(server, Files::Current)));
                self.chores.push(Chore::WarmUp);
            }
            1 => {
                let first = dice.index(3);
                let other = (first + 1 + dice.index(2)) % 3;
                self.chores.extend([Chore::Restart(first, Files::Empty), doctor, Chore::Stop(other)]);
            }
            _ => {
                let files = dice.pick(&[Files::Current, Files::Empty]);
                self.chores.extend((0..3).flat_map(|server| [Chore::Restart(server, files), doctor]));
            }
        }
        self.chores.push(Chore::Evict);
    }

    fn draw_faults(&mut self, dice: &mut Dice) {
        for tick in 1..=TICKS {
            for _ in 0..dice.between(2, 4) {
                let late_ms = dice.spread(1, self.hundredths(45));
                self.calls.push(PlannedCall {
                    is_released: dice.percent(15),
                    dies: dice.percent(15),
                    ..PlannedCall::new(tick, late_ms)
                });
            }
        }
        self.draw_accidents(dice);
    }

    /// One server never loses all its data, because an old snapshot could then bring back a set that clients have replaced.
    pub(super) fn draw_accidents(&mut self, dice: &mut Dice) {
        let (keeper, mut hundredths) = (dice.index(3), 90);
        while hundredths < 100 * (TICKS + 1) {
            hundredths += dice.spread(1, 40);
            self.until(hundredths);
            let server = dice.index(3);
            let files =
                if server == keeper { Files::Snapshot } else { dice.pick(&[Files::Snapshot, Files::Empty]) };
            let chores = [
                Chore::Stop(server),
                Chore::Resume(server),
                Chore::Resume(server),
                Chore::Restart(server, Files::Current),
                Chore::Restart(server, files),
                Chore::Save(server),
                Chore::Evict,
                Chore::WarmUp,
                Chore::Doctor { pause_ms: 0 },
                Chore::Doctor { pause_ms: dice.spread(5_000, self.hundredths(50)) },
            ];
            self.chores.push(dice.pick(&chores));
        }
    }

    /// One server misses the start that follows a late one. Another forgets it, and the third stops.
    fn draw_stale_record(&mut self, dice: &mut Dice) {
        let tick = dice.between(1, 2);
        if tick == 2 {
            self.call(1, 0, false);
        }
        self.call(tick, self.hundredths(dice.between(0, 45)), false);
        self.call(tick + 1, dice.below(2_000), false);
        self.call(tick + 1, self.hundredths(dice.between(20, 45)), false);
        let (stale, next) = (dice.index(3), 100 * (tick + 1));
        self.until(next - 2);
        self.chores.extend([Chore::Save(stale), Chore::Save((stale + 1) % 3), Chore::Stop(stale)]);
        self.until(next + 3);
        self.chores.extend([
            dice.pick(&[Chore::Resume(stale), Chore::Restart(stale, Files::Current)]),
            Chore::Restart((stale + 1) % 3, dice.pick(&[Files::Snapshot, Files::Empty])),
            Chore::WarmUp,
            Chore::Stop((stale + 2) % 3),
        ]);
    }
}
