//! What a seed determines: the job's calls, and what happens to the servers.

use crate::random::{Dice, Stream};

/// The set exists by then.
const FIRST_CALL_MS: u64 = 10_000;
/// The longest interval of a call.
pub(super) const INTERVAL_MS_MAX: u32 = 120_000;

/// One run.
#[derive(Clone, Debug)]
pub struct JobPlan {
    /// Its seed.
    pub seed: u64,
    /// How long it lasts.
    pub length_ms: u64,
    /// Whether callers skip the job while its last start is unknown.
    pub skips_unknown: bool,
    /// Whether the servers may evict keys.
    pub has_caches: bool,
    /// Whether the chores are the manual's maintenance. A due job must then start.
    pub is_maintenance: bool,
    /// Whether the servers only restart in turn while a client is connected. No call may then meet doubt, or fail.
    pub is_patch_night: bool,
    /// Whether members serve pages. They do not while a client of 0.2.0 uses them.
    pub has_pages: bool,
    /// The calls.
    pub calls: Vec<PlannedCall>,
    /// What happens to the servers, one after the other.
    pub chores: Vec<Chore>,
}

/// One machine's call.
#[derive(Clone, Copy, Debug)]
pub struct PlannedCall {
    /// When the machine calls.
    pub at_ms: u64,
    /// Whether it dies when it has sent its start to one server.
    pub dies: bool,
    /// Its minimum interval.
    pub interval_ms: u32,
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
    /// A client connects, and stays idle for good.
    Connect,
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
            length_ms: dice.pick(&[1_500_000, 3_000_000]),
            skips_unknown: dice.percent(50),
            has_caches: dice.percent(25),
            is_maintenance: seed % 5 < 2,
            is_patch_night: false,
            has_pages: true,
            calls: Vec::new(),
            chores: Vec::new(),
        };
        plan.draw_calls(dice);
        match seed % 5 {
            0 => {}
            1 => plan.draw_upkeep(dice),
            2 => plan.draw_restores(dice),
            _ => plan.draw_accidents(dice),
        }
        plan
    }

    /// The same plan, in which no process catches up. Only `doctor` then carries records over.
    #[must_use]
    pub fn draw_without_pages(seed: u64) -> Self {
        Self { has_pages: false, ..Self::draw(seed) }
    }

    /// The same calls, and around some of them the servers restart in turn, 3 s apart. In a quarter of the plans, each night
    /// begins with a restore of all servers, whose doubt must outlast it.
    #[must_use]
    pub fn draw_patch_nights(seed: u64) -> Self {
        let (dice, has_restores) = (&mut Dice::new(seed, Stream::Jobs, 2), seed % 4 == 3);
        let mut plan =
            Self { is_maintenance: !has_restores, is_patch_night: !has_restores, ..Self::draw(seed) };
        plan.calls.iter_mut().for_each(|call| call.dies = false);
        plan.chores = vec![Chore::Until { ms: FIRST_CALL_MS - 1_000 }, Chore::Connect];
        plan.chores.extend((0..3).map(Chore::Save));
        let mut free_ms = FIRST_CALL_MS;
        for call in &plan.calls {
            // Half of the first restarts fall among the call's own requests.
            let within_ms = dice.pick(&[3 * call.link_ms, 3_000]);
            let mut at_ms = call.at_ms + call.connects_ms + dice.below(within_ms);
            if at_ms < free_ms || dice.percent(60) {
                continue;
            }
            if has_restores {
                plan.chores.push(Chore::Until { ms: at_ms });
                plan.chores.extend((0..3).map(|server| Chore::Restart(server, Files::Snapshot)));
                at_ms += 7_000;
            }
            let first = dice.index(3);
            for server in (first..first + 3).map(|server| server % 3) {
                let files =
                    dice.pick(&[Files::Current, if has_restores { Files::Snapshot } else { Files::Empty }]);
                let back = Chore::Until { ms: at_ms + dice.spread(1, 1_000) };
                plan.chores.extend([
                    Chore::Until { ms: at_ms },
                    Chore::Stop(server),
                    back,
                    Chore::Restart(server, files),
                ]);
                at_ms += 3_000;
            }
            free_ms = at_ms;
        }
        plan
    }

    /// Firings at uneven gaps, each on several machines, and single calls by hand. Now and then the interval changes.
    fn draw_calls(&mut self, dice: &mut Dice) {
        let intervals_ms = [10_000, 30_000, INTERVAL_MS_MAX];
        let (mut interval_ms, mut firing_ms) = (dice.pick(&intervals_ms), FIRST_CALL_MS);
        while firing_ms < self.parts(400) {
            if dice.percent(15) {
                interval_ms = dice.pick(&intervals_ms);
            }
            let span_ms = u64::from(interval_ms);
            for _ in 0..dice.between(1, 3) {
                self.calls.push(PlannedCall {
                    interval_ms,
                    link_ms: dice.pick(&[20, 20, 300]),
                    connects_ms: if dice.percent(10) { dice.below(2 * span_ms) } else { 0 },
                    runs_ms: if dice.percent(10) { dice.below(40_000) } else { 0 },
                    dies: !self.is_maintenance && dice.percent(10),
                    at_ms: firing_ms + dice.spread(1, span_ms),
                });
            }
            let gaps_ms = [span_ms * 19 / 20, span_ms * 21 / 20, dice.below(3 * span_ms), self.parts(40)];
            firing_ms += dice.pick(&gaps_ms);
        }
    }

    /// Soon after some calls, all servers go back to a snapshot. That may have the record of an earlier start.
    fn draw_restores(&mut self, dice: &mut Dice) {
        self.chores.push(Chore::Until { ms: FIRST_CALL_MS - 1_000 });
        self.chores.extend((0..3).map(Chore::Save));
        for call in &self.calls {
            if dice.percent(20) {
                if dice.percent(50) {
                    self.chores.push(Chore::Until { ms: call.at_ms - 500 });
                    self.chores.extend((0..3).map(Chore::Save));
                }
                self.chores.push(Chore::Until { ms: call.at_ms + dice.below(3_000) });
                self.chores.extend((0..3).map(|server| Chore::Restart(server, Files::Snapshot)));
                self.chores.push(Chore::WarmUp);
            }
        }
    }

    /// A time of the run, which has 500 such parts.
    const fn parts(&self, parts: u64) -> u64 {
        self.length_ms * parts / 500
    }

    fn until(&mut self, parts: u64) {
        self.chores.push(Chore::Until { ms: self.parts(parts) });
    }

    /// The manual's maintenance.
    fn draw_upkeep(&mut self, dice: &mut Dice) {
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

    /// One server never loses all its data, because an old snapshot could then bring back a set that clients have replaced.
    fn draw_accidents(&mut self, dice: &mut Dice) {
        let (keeper, mut parts) = (dice.index(3), 90);
        while parts < 500 {
            parts += dice.spread(1, 40);
            self.until(parts);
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
                Chore::Doctor { pause_ms: dice.spread(5_000, self.parts(50)) },
            ];
            self.chores.push(dice.pick(&chores));
        }
    }
}
