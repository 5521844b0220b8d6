//! Machines that are busy with requests, or with other programs. With twice as many requests as a machine can
//! serve, it still serves almost its full capacity, and recovers soon afterwards. So do servers with a quota of processor time.
#![allow(missing_docs, reason = "a test")]

use leasehold_sim::checker::Rule;
use leasehold_sim::mutation::SimMutation;
use leasehold_sim::plan::{Bias, Cause, Machine, Overload, Plan, Workload};
use leasehold_sim::time::At;
use leasehold_sim::world::{Options, Second, simulate};

/// The capacity of two cores that run clients, servers and callers.
const CAPACITY: u64 = 3_000;
const CORES: usize = 2;
const CLIENTS: usize = 40;
const WAIT_MS: u64 = 2_000;

/// Requests leases at these rates, and returns the outcome for each second. No lease may be lost.
fn play(seed: u64, clients: usize, neighbours: usize, rates: Vec<u64>) -> Vec<Second> {
    play_on(200, seed, clients, neighbours, rates)
}

/// The same for this many names.
fn play_on(names: usize, seed: u64, clients: usize, neighbours: usize, rates: Vec<u64>) -> Vec<Second> {
    // After a second for connecting and one for each rate, the last callers wait.
    let length = At::from_ms((1 + rates.len() as u64) * 1_000 + WAIT_MS);
    let workload = Workload {
        hosts: clients,
        tasks: 1,
        endpoints: 3,
        names,
        ttl_ms: 5_000,
        request_timeout_ms: 500,
        think_us: 0,
        hold_us: 2_000,
        wait_ms: WAIT_MS,
        hot_percent: 0,
        length,
    };
    let mut plan = workload.draw(seed, Vec::new());
    plan.work.single_percent = 0;
    // Clients and servers have the clock of their machine.
    plan.hosts.iter_mut().for_each(|host| host.wall_offset_us = 0);
    plan.servers.iter_mut().for_each(|server| server.offset_us = 0);
    plan.machine = Some(Machine { cores: CORES, neighbours, rates, overload: None });
    let outcome = simulate(&plan, Options::default());
    assert_eq!(outcome.violations, []);
    assert_eq!(outcome.counts.lost, 0, "{:#?}", outcome.seconds);
    outcome.seconds
}

fn asked(seconds: &[Second]) -> u64 {
    seconds.iter().map(|second| second.asked).sum()
}

fn granted(seconds: &[Second]) -> u64 {
    seconds.iter().map(|second| second.granted).sum()
}

#[test]
fn as_many_requests_as_the_machine_can_serve_are_all_granted() {
    let seconds = play(1, CLIENTS, 0, vec![CAPACITY; 6]);
    assert!(granted(&seconds) >= asked(&seconds) * 98 / 100, "{seconds:#?}");
}

#[test]
fn of_twice_as_many_almost_as_many_are_granted_and_all_a_second_after_the_overload() {
    let length = 6;
    let rates = [vec![2 * CAPACITY; length], vec![CAPACITY / 3; 3]].concat();
    for seed in 1..=4 {
        let seconds = play(seed, CLIENTS, 0, rates.clone());
        let (overload, after) = seconds.split_at(length);
        assert!(granted(overload) >= CAPACITY * length as u64 * 9 / 10, "{seconds:#?}");
        for second in &after[1..] {
            assert_eq!(second.granted, second.asked, "{seconds:#?}");
        }
        // Requests made during the overload are served first.
        assert!(after[1].wait_ms_max < 1_000, "{seconds:#?}");
        assert!(after[2].wait_ms_max < 50, "{seconds:#?}");
    }
}

/// Nobody joins a queue here, so only timeouts show the overload.
#[test]
fn of_four_times_as_many_for_free_names_almost_as_many_are_granted() {
    let length = 6;
    let seconds = play_on(200_000, 2, CLIENTS, 0, vec![4 * CAPACITY; length]);
    assert!(granted(&seconds) >= CAPACITY * length as u64 * 9 / 10, "{seconds:#?}");
}

/// Replies are slow here however few requests there are, so refusing requests would not help.
#[test]
fn beside_busy_programs_all_requests_are_granted() {
    for (neighbours, clients, rate) in [(16, 1, 100), (32, 40, 200), (60, 6, 60)] {
        let seconds = play(1, clients, neighbours, vec![rate; 8]);
        assert_eq!(granted(&seconds), asked(&seconds), "{seconds:#?}");
    }
}

/// The quota is cut for 7 s, under 150 leases a second on 20 names, which are held for 50 ms.
fn after_a_cut(hosts: usize, ttl_ms: u32, wait_ms: u64) -> Plan {
    let workload = Workload {
        hosts,
        tasks: 1,
        endpoints: 3,
        names: 20,
        ttl_ms,
        request_timeout_ms: 500,
        think_us: 0,
        hold_us: 50_000,
        wait_ms,
        hot_percent: 0,
        length: At(0),
    };
    Overload { busy_percent: 60, lasts_s: 7, cause: Cause::QuotaCut }.plan(1, workload, 150)
}

#[test]
fn a_backlog_drains_only_because_far_waiters_ask_seldom() {
    let broken = |plan: &Plan, mutation| {
        let violations = simulate(plan, Options { trace: false, mutation }).violations;
        violations.into_iter().map(|violation| violation.rule).collect::<Vec<_>>()
    };
    let long_waits = after_a_cut(64, 3_000, 20_000);
    assert_eq!(broken(&long_waits, Some(SimMutation::NobodyFar)), [Rule::NoRecovery]);
    for plan in [long_waits, after_a_cut(40, 10_000, 10_000), after_a_cut(40, 1_000, 3_000)] {
        assert_eq!(broken(&plan, None), [], "{plan}");
    }
}

#[test]
fn servers_recover_from_every_cause_of_an_overload() {
    for cause in Cause::ALL {
        let plans = (0..).map(|seed| Plan::draw_from(Some(Bias::Overloaded), seed));
        for plan in
            plans.filter(|plan| plan.overload().is_some_and(|overload| overload.cause == cause)).take(4)
        {
            assert_eq!(simulate(&plan, Options::default()).violations, [], "{plan}");
        }
    }
}

/// Few hosts hardly ever make a waiter far. Here many do, while hosts crash and pause, and servers restart.
#[test]
fn far_waiters_are_served_through_faults() {
    let mut reminders = 0;
    for seed in 0..30 {
        let outcome = simulate(&Plan::draw_from(Some(Bias::LongQueues), seed), Options::default());
        assert_eq!(outcome.violations, [], "seed {seed}");
        reminders += outcome.counts.reminders;
    }
    assert!(reminders > 1_000, "{reminders}");
}
