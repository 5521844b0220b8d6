//! Draws patch nights: each member gets a new process in turn, and nothing else happens to the servers.

use super::draw::draw_server;
use super::{Crowd, Data, FaultKind, Plan, first_endpoints};
use crate::random::Dice;
use crate::time::At;

const MS: u64 = 1_000;
const APART_US: u64 = 3_000 * MS;
/// This host never fails, and reaches every new process. The first one has the held leases.
const STEADY: usize = 1;

impl Plan {
    pub(super) fn draw_patch_night(&mut self, dice: &mut Dice) {
        self.endpoints = dice.pick(&[3, 3, 5]);
        self.failovers = dice.percent(40);
        let ttl_ms = dice.between(6_000, 12_000);
        self.set_ttl(ttl_ms, ttl_ms);
        self.terms.request_timeout_ms = 500;
        let delay_us = dice.spread(100, 5 * MS);
        self.set_delay(delay_us, dice.spread(10, delay_us / 4));
        self.network.reconnect_ms = dice.spread(5, 100);
        let is_idle = dice.percent(15);
        // Idle clients would not hear of a replacement. The real command is a client itself.
        let replaced = (!is_idle && dice.percent(30)).then(|| dice.index(self.endpoints));
        let servers = self.endpoints + usize::from(replaced.is_some());
        self.servers.resize_with(servers, || draw_server(dice));
        (self.sets, self.declared_new) = (vec![first_endpoints(self.endpoints)], false);
        self.hosts.resize(dice.pick(&[2, 3, 4, 10]), self.hosts[STEADY]);
        self.hosts.iter_mut().for_each(|host| host.endpoints = first_endpoints(servers));
        self.draw_night_work(dice, is_idle);

        let (first, turns) = (dice.index(self.endpoints), self.endpoints * dice.pick(&[1, 1, 2]));
        self.length = At((turns as u64 + 2) * APART_US * 1_000);
        for turn in 0..turns {
            let (endpoint, at_us) = ((first + turn) % self.endpoints, (turn as u64 + 1) * APART_US);
            let answers_us = match replaced.filter(|&replaced| replaced == endpoint) {
                Some(_) if turn < self.endpoints => self.draw_replacement(dice, endpoint, at_us),
                Some(_) => self.draw_new_process(dice, self.endpoints, at_us),
                None => self.draw_new_process(dice, endpoint, at_us),
            };
            self.draw_carrier_fault(dice, answers_us);
        }
        for _ in 0..dice.pick(&[0, 0, 1, 4]) {
            let kind = FaultKind::Revoke { name: dice.index(self.names), endpoints: u32::MAX };
            self.add_fault(kind, dice.below(turns as u64 * APART_US), 0);
        }
    }

    pub(super) fn draw_slow_patch_night(&mut self, dice: &mut Dice) {
        self.draw_patch_night(dice);
        self.set_delay(dice.between(8 * MS, 12 * MS), 500);
        self.set_work(50 * MS, 250 * MS);
        self.hosts.truncate(3);
        self.faults
            .retain(|fault| !matches!(fault.kind, FaultKind::PauseHost { .. } | FaultKind::CrashHost { .. }));
    }

    /// Held leases, short ones on a busy name, and a stream of callers with names of their own.
    fn draw_night_work(&mut self, dice: &mut Dice, is_idle: bool) {
        let leases = dice.pick(&[1, 10, 60]);
        self.crowds = vec![Crowd { leases, ttl_ms: self.terms.ttl_ms_high, beat_ms: None }];
        self.hosts[0].tasks = leases;
        (self.busy_name, self.names) = (Some(leases), leases + 1);
        let hold_us = dice.pick(&[10 * MS, 30 * MS, 150 * MS]);
        self.set_work(if is_idle { 1_000_000 * MS } else { hold_us * dice.between(1, 4) }, hold_us);
        (self.work.hot_percent, self.work.wait_ms) = (97, dice.pick(&[500, 3_000]));
        self.callers_per_s = if is_idle { 0 } else { 20 };
    }

    /// Returns when the new process answers.
    fn draw_new_process(&mut self, dice: &mut Dice, endpoint: usize, at_us: u64) -> u64 {
        let (lag_ms, lasts_us) = (dice.spread(1, 2_000), dice.spread(10 * MS, 1_500 * MS));
        let kind = match dice.below(4) {
            0 if self.failovers => FaultKind::Failover { endpoint, lag_ms, within: false },
            1 => FaultKind::Split { endpoint, lag_ms, hosts: dice.bits() & !(1 << STEADY), returns: false },
            _ => FaultKind::CrashServer { endpoint, data: dice.pick(&[Data::Kept, Data::Lost]) },
        };
        self.add_fault(kind, at_us, lasts_us);
        if matches!(kind, FaultKind::CrashServer { .. }) { at_us + lasts_us } else { at_us }
    }

    /// Returns when the new server has the place. The old one may have died before.
    fn draw_replacement(&mut self, dice: &mut Dice, endpoint: usize, at_us: u64) -> u64 {
        if dice.percent(50) {
            self.add_fault(
                FaultKind::CrashServer { endpoint, data: Data::Kept },
                at_us,
                self.length.0 / 1_000,
            );
        }
        let replaced_us = at_us + dice.below(1_000 * MS);
        self.add_fault(FaultKind::Replace { endpoint, spare: self.endpoints }, replaced_us, 0);
        replaced_us
    }

    /// May stop a host at about the time of the first pages.
    fn draw_carrier_fault(&mut self, dice: &mut Dice, answers_us: u64) {
        let host = dice.index(self.hosts.len());
        if host != STEADY && dice.percent(35) {
            let kind =
                if dice.percent(70) { FaultKind::PauseHost { host } } else { FaultKind::CrashHost { host } };
            let at_us = answers_us + 100 * MS + dice.below(self.network.delay_us_min * 30);
            self.add_fault(kind, at_us, dice.spread(300 * MS, 4_000 * MS));
        }
    }
}
