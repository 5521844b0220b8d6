//! The biases in which callers wait in the endpoints' queues. [`super::Bias`] describes each.

use super::draw::draw_server;
use super::{Data, Direction, FaultKind, HostPlan, Plan, ServerPlan, first_endpoints};
use crate::random::Dice;
use crate::time::{At, NS_PER_MS};

pub(super) fn holders_die(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(500, 2_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.terms.request_timeout_ms = 100;
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    plan.set_work(dice.between(4_000_000, 10_000_000), dice.between(1_000_000, 5_000_000));
    plan.work.wait_ms = 15_000;
    plan.length = At::from_ms(90_000);
    for host in 0..3 {
        for _ in 0..4 {
            let at_us = dice.between(5_000_000, plan.length.0 / NS_PER_MS * 1_000 - 20_000_000);
            plan.add_fault(FaultKind::CrashHost { host }, at_us, dice.between(1_000, 100_000));
        }
    }
}

pub(super) fn handed_over_unheard(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(1_000, 4_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    plan.set_work(dice.between(1_000, 20_000), ttl_ms * dice.between(50, 300));
    plan.work.long_percent = 30;
    plan.work.manual_percent = 100;
    plan.work.wait_ms = ttl_ms * 8;
    plan.length = At::from_ms(ttl_ms * 40);
    let ttl_us = ttl_ms * 1_000;
    for turn in 0..8 {
        let hosts = 1 << dice.index(3);
        let begin_us = ttl_us * (2 + turn * 4) + dice.between(0, ttl_us);
        let held_us = dice.between(ttl_us / 4, ttl_us * 3 / 5);
        plan.hold_back(hosts, 0b111, Direction::Replies, begin_us, held_us);
        // Either just before the host asks again, or only when it receives messages again.
        let cut_us = if dice.percent(50) { dice.between(0, ttl_us / 8) } else { held_us };
        plan.cut(hosts, 0b111, Direction::Requests, begin_us + cut_us, ttl_us * 2);
    }
}

pub(super) fn distrusted_while_waiting(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(10_000, 30_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.terms.request_timeout_ms = 500;
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    plan.set_work(dice.between(1_000, 100_000), dice.between(50_000, 1_000_000));
    plan.work.wait_ms = ttl_ms * 2;
    plan.length = At::from_ms(40_000);
    for endpoint in 0..3 {
        let at_us = dice.between(5_000_000, 35_000_000);
        plan.add_fault(FaultKind::StepBack { endpoint, ms: dice.between(300, 600) }, at_us, 0);
    }
}

pub(super) fn network_away(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = dice.between(4_000, 10_000);
    plan.set_ttl(ttl_ms, ttl_ms);
    plan.terms.request_timeout_ms = 500;
    plan.set_delay(dice.between(100, 1_000), dice.between(100, 500));
    plan.network.has_proxy = dice.percent(30);
    plan.set_work(dice.between(500_000, 5_000_000), dice.between(500_000, 2_000_000));
    plan.work.wait_ms = 30_000;
    plan.length = At::from_ms(90_000);
    for turn in 0..3 {
        let at_us = turn * 30_000_000 + dice.between(2_000_000, 6_000_000);
        plan.cut(dice.between(1, 0b111), 0b111, Direction::Both, at_us, dice.between(5_000_000, 14_000_000));
    }
}

pub(super) fn queues_differ(plan: &mut Plan, dice: &mut Dice) {
    plan.set_ttl(30_000, 30_000);
    plan.terms.request_timeout_ms = 500;
    // On a slow link, two waiters act before either can see what the other has done.
    plan.set_delay(dice.pick(&[100, 1_000, 60_000]), dice.between(100, 500));
    if dice.percent(50) {
        plan.endpoints = 5;
        plan.servers.extend([draw_server(dice), draw_server(dice)]);
    }
    for (server, offset_us) in plan.servers.iter_mut().zip([-300_000, 300_000].into_iter().cycle()) {
        *server = ServerPlan { rate_ppm: 0, offset_us };
    }
    let host = HostPlan { wall_grain_us: 1, endpoints: first_endpoints(plan.endpoints), ..plan.hosts[0] };
    let offsets_us = [0, -2_000_000, 0, 2_000_000].into_iter().cycle().take(dice.pick(&[3, 8]));
    plan.hosts = offsets_us.map(|wall_offset_us| HostPlan { wall_offset_us, ..host }).collect();
    plan.set_work(dice.between(10_000, 500_000), dice.between(100_000, 500_000));
    plan.work.wait_ms = 30_000;
    plan.length = At::from_ms(25_000);
    let at_us = dice.between(3_000_000, 6_000_000);
    if dice.percent(50) {
        plan.cut(0b100, 0b100, Direction::Both, at_us, 18_000_000);
    } else {
        plan.add_fault(FaultKind::CrashServer { endpoint: 2, data: Data::Kept }, at_us, 18_000_000);
    }
}

pub(super) fn long_queues(plan: &mut Plan, dice: &mut Dice) {
    let ttl_ms = u64::from(plan.terms.ttl_ms_high);
    let hosts: Vec<_> = plan.hosts.iter().cycle().take(6 + dice.index(7)).copied().collect();
    (plan.hosts, plan.work.hot_percent) = (hosts, 100);
    plan.work.hold_us = ttl_ms * dice.between(20, 200);
    plan.work.think_us = plan.work.hold_us;
    plan.work.wait_ms = ttl_ms * dice.between(2, 10);
}
