//! Runs many seeds, shrinks failures, and checks that the checker finds mutations.

use std::collections::BTreeSet;
use std::time::Duration;

use comfy_table::Table;
use leasehold_sim::checker::Counts;
use leasehold_sim::detection::detect;
use leasehold_sim::mutation::SimMutation;
use leasehold_sim::plan::{Assumptions, KINDS, Plan};
use leasehold_sim::shrink::shrink;
use leasehold_sim::swarm::{Failure, Report, Swarm};
use leasehold_sim::world::{Options, simulate};
use loadgen_engine::plan::limits::check_simulated;
use loadgen_engine::scenario::find;
use loadgen_engine::system::output::print;
use loadgen_record::{Count, Error, Exit};

use super::SimulateArgs;
use super::scenario::SimulatedScenario;

/// The most failed seeds to shrink and print.
const SHOWN_MAX: usize = 3;

pub(crate) fn run(args: &SimulateArgs) -> Result<Exit, Error> {
    let threads = args.threads.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from));
    if let Some(names) = &args.mutations {
        return Ok(run_mutations(&chosen_mutations(names)?, args, threads));
    }
    let Some(name) = &args.scenario else {
        return Ok(run_seeds(&Plan::draw, args, threads));
    };
    let scenario = find(name)?;
    check_simulated(&scenario)?;
    let scenario = SimulatedScenario::new(scenario)?;
    Ok(run_seeds(&|seed| scenario.draw(seed), args, threads))
}

/// Runs many seeds, or a single one.
fn run_seeds(draw: &(dyn Fn(u64) -> Plan + Sync), args: &SimulateArgs, threads: usize) -> Exit {
    if let Some(seed) = args.only {
        return run_one(&draw(seed), Options { trace: args.trace, mutation: None });
    }
    let minutes = args.minutes.map(|minutes| Duration::from_secs(minutes * 60));
    let usual = if args.scenario.is_some() { 10 } else { 1_000 };
    let seeds = args.seeds.unwrap_or_else(|| if minutes.is_some() { u64::MAX } else { usual });
    let swarm =
        Swarm { first: args.seed, seeds, time: minutes, threads, draw, mutation: None, until_found: false };
    let report = swarm.play();
    print_report(&report, args.seed);
    if draw(args.seed).assumptions == Assumptions::Broken && args.scenario.is_some() {
        say!(
            "this scenario breaks what exclusion assumes about clocks, so only tokens and the fenced resource were checked"
        );
    }
    // List all of them: a seed without progress must not hide a later one with two holders.
    for Failure { seed, violations } in &report.failures {
        let rules: BTreeSet<String> = violations.iter().map(|found| format!("{:?}", found.rule)).collect();
        say!("  {seed}: {}", Vec::from_iter(rules).join(", "));
    }
    for failure in report.failures.iter().take(SHOWN_MAX) {
        show(failure, &draw(failure.seed));
    }
    if report.failed == 0 { Exit::Fine } else { Exit::Unsafe }
}

/// Runs a plan without shrinking it.
fn run_one(plan: &Plan, options: Options) -> Exit {
    let outcome = simulate(plan, options);
    print(format_args!("{plan}{}", outcome.trace));
    for violation in &outcome.violations {
        say!("violation: {violation}");
    }
    say!("{} grants, {} violations", outcome.counts.grants, outcome.violations.len());
    if outcome.violations.is_empty() { Exit::Fine } else { Exit::Unsafe }
}

/// The mutations with these names, or all if there are none.
fn chosen_mutations(names: &[String]) -> Result<Vec<SimMutation>, String> {
    let named = |name: &String| {
        let found = SimMutation::ALL.into_iter().find(|mutation| format!("{mutation:?}") == *name);
        found.ok_or_else(|| format!("there is no rule called {name:?}; there are {:?}", SimMutation::ALL))
    };
    if names.is_empty() { Ok(SimMutation::ALL.to_vec()) } else { names.iter().map(named).collect() }
}

/// Runs each mutation until the checker has found it.
fn run_mutations(chosen: &[SimMutation], args: &SimulateArgs, threads: usize) -> Exit {
    if let (Some(seed), [mutation]) = (args.only, chosen) {
        let plan = Plan::draw_from(mutation.bias(), seed);
        return run_one(&plan, Options { trace: args.trace, mutation: Some(*mutation) });
    }
    let mut table = Table::new();
    table.set_header([
        "rule broken on purpose",
        "drawn from",
        "found by",
        "seeds needed",
        "of at most",
        "seed",
    ]);
    let (mut missed, mut unsound) = (Vec::new(), Vec::new());
    for &mutation in chosen {
        let seeds_max = args.seeds.unwrap_or_else(|| mutation.seeds_max());
        let detection = detect(mutation, args.seed, seeds_max, threads);
        let (rule, seed) = match &detection.found {
            Some((seed, violation)) => (format!("{:?}", violation.rule), seed.to_string()),
            None => ("nothing".to_owned(), String::new()),
        };
        if detection.found.is_none() {
            missed.push(mutation);
        }
        unsound.extend(detection.unsound.iter().map(|&seed| (mutation, seed)));
        let (name, seeds) = (format!("{mutation:?}"), detection.seeds.to_string());
        let corner = mutation.bias().map_or_else(|| "everywhere".to_owned(), |bias| format!("{bias:?}"));
        log!("{name}: {rule}, {seeds} seeds, {:.1} s", detection.took.as_secs_f64());
        table.add_row([name, corner, rule, seeds, seeds_max.to_string(), seed]);
    }
    say!("{table}");
    if missed.is_empty() && unsound.is_empty() {
        say!("all {} mutations were found", chosen.len());
        return Exit::Fine;
    }
    if !missed.is_empty() {
        say!("NOT FOUND: {missed:?}; what the checker misses here, it would also miss in the client");
    }
    if !unsound.is_empty() {
        say!("VIOLATIONS WITHOUT A MUTATION, in seeds drawn for one: {unsound:?}");
    }
    Exit::Unsafe
}

fn print_report(report: &Report, first: u64) {
    let Report { seeds, counts, failed, took, .. } = report;
    let per_minute = |count: u64| count as f64 * 60.0 / took.as_secs_f64().max(0.001);
    say!(
        "{seeds} seeds from {first}, {:.0} s of virtual time, in {:.1} s: {:.0} seeds and {:.0} grants per minute",
        counts.virtual_ms as f64 / 1_000.0,
        took.as_secs_f64(),
        per_minute(*seeds),
        per_minute(counts.grants),
    );
    print_counts(counts);
    say!(
        "seeds that failed: {failed} (95 % upper bound of a seed's chance to fail: {})",
        bound(*failed, *seeds)
    );
}

fn print_counts(counts: &Counts) {
    say!(
        "{} seeds had a set for failovers, with {} grants; {} had a copy of an endpoint; {} had a client with many leases",
        counts.failover_runs,
        counts.failover_grants,
        counts.copy_runs,
        counts.crowd_runs
    );
    say!("{} grants came from sets that a directory lists", counts.listed_grants);
    say!(
        "{} attempts, {} grants, of which {} met a fault:",
        counts.attempts,
        counts.grants,
        counts.exposed_any
    );
    for (kind, count) in KINDS.iter().zip(counts.exposed) {
        say!("  {kind:<26}{count}");
    }
    say!(
        "{} renewals ({} by grace locks), {} leases lost, {} writes, {} of them after the end of the lease, {} stale and refused, {} stale-holder overlaps",
        counts.renewals,
        counts.grace_renewals,
        counts.lost,
        counts.writes,
        counts.acts_when_over,
        counts.stale_writes,
        counts.stale_holder_overlaps,
    );
    say!(
        "checked: {} free locks that had to be granted, {} callers on unequal links, {} losses, {} expiries for time to renew, {} leftover keys",
        counts.due_grants,
        counts.callers_judged,
        counts.losses_judged,
        counts.expiries_judged,
        counts.remains_judged
    );
    say!(
        "{} acquisitions waited, {} locks were handed over on an endpoint, {} of them without a notification; {} checks of a free lock with waiters, free for {} ms at most",
        counts.waited,
        counts.hand_overs,
        counts.hand_overs_lost,
        counts.queues_judged,
        counts.starved_us_max / 1_000,
    );
    say!(
        "{} listeners stayed at an old primary; {} connections were reset; {} calls ran after their connection was given up, and took {} locks for nobody",
        counts.stranded,
        counts.resets,
        counts.late_calls,
        counts.late_locks,
    );
    say!(
        "in {} seeds, a client whose servers were all empty founded a second set; later grants are not judged",
        counts.second_set_runs
    );
    for (violations, judged) in [
        ("exclusion violations", counts.judged_for_exclusion),
        ("token regressions and accepted stale writes", counts.judged_for_fencing),
    ] {
        let bound = bound(0, judged);
        say!("{violations}: {judged} grants judged, 95 % upper bound {bound} per grant unless listed below");
    }
}

/// The upper bound of the true rate, after `found` of `of`.
fn bound(found: u64, of: u64) -> String {
    Count::new(found, of).upper_95.map_or_else(|| "not given".to_owned(), |bound| format!("{bound:.1e}"))
}

/// Shrinks a failing seed, and prints its plan and trace.
fn show(failure: &Failure, plan: &Plan) {
    let Failure { seed, violations } = failure;
    say!("\nseed {seed} failed:");
    for violation in violations {
        say!("  {violation}");
    }
    let Some(first) = violations.first() else {
        return;
    };
    let least = shrink(plan, first.rule, Options::default());
    say!("the smallest plan that still fails in this way:\n{least}");
    let outcome = simulate(&least, Options { trace: true, mutation: None });
    let lines: Vec<&str> = outcome.trace.lines().collect();
    // Print only the events that led to the violation. `--only SEED --trace` prints all.
    let end = outcome.violations.first().map(|violation| violation.at.to_string());
    let until = lines
        .iter()
        .rposition(|line| end.as_ref().is_some_and(|end| line.trim_start().starts_with(end.as_str())));
    let until = until.map_or(lines.len(), |last| last + 1);
    for line in &lines[until.saturating_sub(80)..until] {
        say!("  {line}");
    }
    for violation in &outcome.violations {
        say!("  violation: {violation}");
    }
}
