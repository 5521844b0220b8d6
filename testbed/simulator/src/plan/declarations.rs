//! Draws plans in which an operator runs `members new` beside clients.

use super::draw::draw_server;
use super::{Data, Direction, FaultKind, Plan, SetCommand, first_endpoints};
use crate::random::{Dice, Stream};
use crate::time::At;

const S: u64 = 1_000_000;

impl Plan {
    pub(super) fn draw_declarations(&mut self) {
        let dice = &mut Dice::new(self.seed, Stream::Declarations, 0);
        self.length = At::from_ms(70_000);
        self.declared_new = false;
        self.failovers = dice.percent(40);
        self.set_ttl(10_000, 10_000);
        self.terms.request_timeout_ms = 500;
        self.set_delay(dice.between(100, 2_000), dice.between(100, 1_000));
        self.set_work(dice.between(S / 100, S / 5), dice.between(5 * S, 20 * S));
        self.work.wait_ms = 15_000;
        match dice.below(3) {
            0 => self.draw_new_servers(dice),
            1 => self.draw_declared_spare(dice),
            _ => self.draw_promoted_replica(dice),
        }
    }

    /// Adds a command, which dies at any step in half of the plans.
    pub(super) fn make_set(&mut self, dice: &mut Dice, command: SetCommand, members: u32, at_us: u64) {
        let steps = if dice.percent(50) { u32::MAX } else { u32::try_from(dice.below(16)).unwrap_or(0) };
        self.add_fault(FaultKind::MakeSet { command, members, steps }, at_us, 1_000);
    }

    /// The servers are new, and clients start at about the same time as the command. Later the operator repeats the command by
    /// mistake, perhaps after a member has lost its data.
    fn draw_new_servers(&mut self, dice: &mut Dice) {
        let members = first_endpoints(3);
        for host in 0..self.hosts.len() {
            self.add_fault(FaultKind::CrashHost { host }, 0, dice.spread(1_000, S));
        }
        for _ in 0..dice.between(1, 3) {
            let at_us = dice.spread(1_000, S);
            self.make_set(dice, SetCommand::New, members, at_us);
        }
        let (endpoint, at_us) = (dice.index(3), dice.between(45 * S, 55 * S));
        if dice.percent(50) {
            self.add_fault(FaultKind::CrashServer { endpoint, data: Data::Lost }, at_us, S / 10);
        }
        let at_us = at_us + dice.spread(S / 10, 5 * S);
        self.make_set(dice, SetCommand::New, members, at_us);
    }

    /// Keeps one server. The first host has the first lease there, and is cut off at this moment.
    ///
    /// The others may begin only afterwards. A client that has known the set would keep a server from being declared new.
    fn keep_one_server(&mut self, dice: &mut Dice, cut_us: u64) {
        let others_us = dice.pick(&[3 * S, cut_us + 2 * S]);
        self.endpoints = 1;
        self.servers.truncate(1);
        for host in 0..self.hosts.len() {
            self.hosts[host].endpoints = 1;
            self.add_fault(FaultKind::CrashHost { host }, 0, if host == 0 { S } else { others_us });
        }
        self.cut(1, u32::MAX, Direction::Both, cut_us, 15 * S);
    }

    /// The operator declares a spare new, which later takes the only server's address.
    fn draw_declared_spare(&mut self, dice: &mut Dice) {
        let at_us = dice.between(4 * S, 6 * S);
        self.keep_one_server(dice, at_us);
        self.servers.push(draw_server(dice));
        self.sets = vec![1];
        self.make_set(dice, SetCommand::New, 0b10, S / 10);
        self.add_fault(FaultKind::TakeOver { endpoint: 0, spare: 1 }, at_us, 1_000);
    }

    /// A replica that has never heard of the set is promoted. It looks new, so the operator declares it.
    fn draw_promoted_replica(&mut self, dice: &mut Dice) {
        let at_us = dice.between(4 * S, 6 * S);
        self.failovers = true;
        self.keep_one_server(dice, at_us);
        self.add_fault(FaultKind::ReplicaCutOff { endpoint: 0 }, 0, at_us);
        self.add_fault(
            FaultKind::MakeSet { command: SetCommand::New, members: 1, steps: u32::MAX },
            S / 10,
            1_000,
        );
        let after_us = dice.pick(&[0, 0, 3 * S]) + dice.spread(1, S);
        self.make_set(dice, SetCommand::New, 1, at_us + after_us);
    }
}
