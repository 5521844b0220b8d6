//! Draws the histories in which a rule of catching up keeps two holders apart. The members are A, B and C, and A gets a new
//! process first.

use super::bias::shuffled;
use super::draw::draw_data;
use super::{Crowd, Data, Direction, FaultKind, Plan};
use crate::random::{Dice, Stream};
use crate::time::At;

const MS: u64 = 1_000;
const S: u64 = 1_000 * MS;
/// The hosts: the holder, and a contender. The third one reaches every member.
const HOLDER: usize = 0;
const CONTENDER: usize = 1;

impl Plan {
    /// In this share of the plans, one server serves no pages, so that new processes must wait.
    pub(super) fn draw_missing_pages(&mut self, percent: u32) {
        let mut dice = Dice::new(self.seed, Stream::Restarts, 0);
        if dice.percent(percent) {
            self.add_fault(
                FaultKind::NoPages { endpoint: dice.index(self.endpoints) },
                0,
                self.length.0 / 1_000,
            );
        }
    }

    /// The holder keeps these leases by A and B, and the others ask for them from the second second on. Returns A, B and C.
    fn hold_by_two(&mut self, dice: &mut Dice, leases: usize, ttl_ms: u32) -> [usize; 3] {
        let members @ [.., c] = shuffled(dice);
        self.length = At::from_ms(25_000);
        self.set_ttl(ttl_ms.into(), ttl_ms.into());
        self.terms.request_timeout_ms = 500;
        self.set_delay(dice.between(100, 2 * MS), dice.between(100, 500));
        (self.sets, self.names) = (vec![0b111], leases);
        self.crowds = vec![Crowd { leases, ttl_ms, beat_ms: None }];
        self.hosts[HOLDER].tasks = leases;
        self.set_work(300 * MS, 100 * MS);
        self.cut(1 << HOLDER, 1 << c, Direction::Both, 0, 60 * S);
        self.add_fault(FaultKind::CrashHost { host: 2 }, 0, S);
        members
    }

    fn restart(&mut self, dice: &mut Dice, endpoint: usize, at_us: u64) {
        let kind = FaultKind::CrashServer { endpoint, data: draw_data(dice) };
        self.add_fault(kind, at_us, dice.spread(MS, S / 2));
    }

    pub(super) fn draw_restarts_in_turn(&mut self, dice: &mut Dice) {
        let [a, b, _] = self.hold_by_two(dice, 4, 20_000);
        self.failovers = dice.percent(30);
        self.add_fault(FaultKind::CrashHost { host: CONTENDER }, 0, S);
        let at_us = dice.between(2 * S, 4 * S);
        if dice.percent(30) {
            self.add_fault(FaultKind::Revoke { name: 0, endpoints: u32::MAX }, at_us - S / 2, 0);
        } else {
            self.add_fault(FaultKind::PauseHost { host: HOLDER }, at_us - S / 2, dice.between(S, 15 * S));
        }
        if dice.percent(25) {
            self.add_fault(FaultKind::Flush { endpoint: b }, at_us - S / 4, 0);
        }
        self.restart(dice, a, at_us);
        if dice.percent(70) {
            let apart_us = dice.spread(50 * MS, 3 * S);
            self.restart(dice, b, at_us + apart_us);
        }
    }

    pub(super) fn draw_contender_dies(&mut self, dice: &mut Dice) {
        let [a, _, c] = self.hold_by_two(dice, 4, 20_000);
        self.set_ttl(2_000, 20_000);
        self.terms.request_timeout_ms = 500;
        self.hosts[CONTENDER].tasks = 4;
        let at_us = dice.between(2 * S, 4 * S);
        self.add_fault(FaultKind::CrashHost { host: CONTENDER }, 0, S);
        // It waits for the others' replies, and so keeps its votes.
        self.hold_back(1 << CONTENDER, 0b111 ^ 1 << c, Direction::Requests, at_us - 400 * MS, 400 * MS);
        self.add_fault(FaultKind::CrashHost { host: CONTENDER }, at_us - 10 * MS, 60 * S);
        self.add_fault(FaultKind::PauseHost { host: HOLDER }, at_us, 15 * S);
        self.restart(dice, a, at_us);
    }

    pub(super) fn draw_granted_before_roster(&mut self, dice: &mut Dice) {
        let [a, b, _] = self.hold_by_two(dice, 8, 20_000);
        let at_us = dice.between(2 * S, 4 * S);
        self.add_fault(FaultKind::CrashHost { host: HOLDER }, 0, at_us);
        self.add_fault(
            FaultKind::Split { endpoint: a, lag_ms: 1, hosts: 1 << HOLDER, returns: false },
            at_us,
            10 * S,
        );
        self.hold_back(!(1 << HOLDER), 1 << b, Direction::Requests, at_us, dice.between(100 * MS, 400 * MS));
    }

    /// The request is less than a second late, so the old process draws the same token as C.
    pub(super) fn draw_old_process_asked_late(&mut self, dice: &mut Dice) {
        let [a, b, c] = self.hold_by_two(dice, 1, 500);
        self.set_ttl(20_000, 20_000);
        self.work.wait_ms = 10_000;
        self.work.single_percent = 0;
        self.length = At::from_ms(7_000);
        let at_us = dice.between(3 * S, 5 * S);
        self.add_fault(FaultKind::CrashHost { host: CONTENDER }, 0, at_us - 50 * MS);
        self.hold_back(
            1 << CONTENDER,
            1 << a | 1 << b,
            Direction::Requests,
            at_us,
            dice.between(750 * MS, 900 * MS),
        );
        let split_us = at_us + dice.between(100 * MS, 200 * MS);
        self.cut(1 << CONTENDER, 1 << c, Direction::Both, split_us, 10 * S);
        // The third host would take C's vote first.
        self.add_fault(FaultKind::CrashHost { host: 2 }, 0, split_us);
        let kind = FaultKind::Split { endpoint: a, lag_ms: 1, hosts: 1 << CONTENDER, returns: false };
        self.add_fault(kind, split_us, 10 * S);
    }

    pub(super) fn draw_tokens_ahead(&mut self, dice: &mut Dice) {
        let [a, b, c] = shuffled(dice);
        self.length = At::from_ms(1_500);
        self.set_ttl(2_000, 2_000);
        self.set_delay(dice.between(500, MS), 100);
        (self.sets, self.names, self.work.wait_ms) = (vec![0b111], 8, 0);
        self.set_work(dice.between(5 * MS, 20 * MS), MS);
        for (place, host) in self.hosts.iter_mut().enumerate() {
            (host.has_raw_clock, host.wall_offset_us) =
                (place == HOLDER, if place == HOLDER { 3_000_000 } else { 0 });
        }
        (self.hosts[HOLDER].tasks, self.hosts[CONTENDER].tasks) = (8, 4);
        for (server, offset_us) in [(a, 300_000), (b, -300_000), (c, -300_000)] {
            self.servers[server].offset_us = offset_us;
        }
        let at_us = dice.between(S / 2, S);
        self.cut(1 << HOLDER, 1 << c, Direction::Both, 0, 3 * S);
        self.cut(1 << HOLDER, 1 << a, Direction::Both, at_us, 3 * S);
        self.hold_back(1 << HOLDER, 1 << b, Direction::Requests, at_us, dice.between(10 * MS, 40 * MS));
        self.add_fault(FaultKind::CrashServer { endpoint: a, data: Data::Lost }, at_us, MS);
        self.add_fault(FaultKind::PauseHost { host: HOLDER }, at_us + 80 * MS, 3 * S);
        // From then on, B tells its tokens to nobody.
        self.cut(u64::MAX, 1 << b, Direction::Both, at_us + 150 * MS, 3 * S);
        self.add_fault(FaultKind::CrashHost { host: CONTENDER }, 0, at_us + 150 * MS);
        self.add_fault(FaultKind::CrashHost { host: 2 }, 0, at_us);
    }

    pub(super) fn draw_old_processes_stay(&mut self, dice: &mut Dice) {
        self.length = At::from_ms(20_000);
        self.set_ttl(1_000, 1_000);
        self.terms.ttl_ms_max = 1_000;
        self.set_delay(dice.between(100, 2 * MS), dice.between(100, 500));
        self.set_work(100 * MS, 300 * MS);
        self.hosts.truncate(2);
        let (mut at_us, [a, b, c]) = (0, shuffled(dice));
        for endpoint in [a, b] {
            at_us += dice.between(2 * S, 4 * S);
            self.add_fault(
                FaultKind::Split { endpoint, lag_ms: 1, hosts: 1 << HOLDER, returns: false },
                at_us,
                20 * S,
            );
        }
        // The third member's word would keep the old processes out too.
        self.cut(1 << HOLDER, 1 << c, Direction::Both, at_us, 20 * S);
    }

    /// The old process stops before the new one's quarantine ends, because `docs/guarantees.md` promises nothing otherwise.
    pub(super) fn draw_member_answers_late(&mut self, dice: &mut Dice) {
        let [a, b, _] = self.hold_by_two(dice, 2, 8_000);
        self.terms.ttl_ms_max = 8_000;
        self.add_fault(FaultKind::CrashHost { host: CONTENDER }, 0, S);
        let (at_us, lasts_us) = (dice.between(2 * S, 4 * S), dice.between(5 * S, 8 * S));
        self.add_fault(
            FaultKind::Split { endpoint: a, lag_ms: 1, hosts: 1 << HOLDER, returns: false },
            at_us,
            lasts_us,
        );
        self.cut(!(1 << HOLDER), 1 << b, Direction::Both, at_us - S / 2, lasts_us + S / 2);
        self.add_fault(FaultKind::PauseHost { host: HOLDER }, at_us + lasts_us, 10 * S);
        self.add_fault(FaultKind::NoPages { endpoint: b }, 0, 25 * S);
    }
}
