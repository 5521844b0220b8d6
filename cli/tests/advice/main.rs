//! Plays the commands that `leasehold` advises, and the manual's recipes, while a lease is held.
//!
//! * `scene`: the holder, its rival and a daily job, and the verdict on them.
//! * `printed`, `cluster`: advice in messages. `manual`: recipes, and the cases that break their conditions.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod manual;
mod printed;
mod scene;

use std::thread;

use scene::Verdict;

/// A case's name, the case, and the harm that it must show. That is empty unless the case breaks a stated condition.
type Case = (&'static str, fn() -> Verdict, &'static str);

macro_rules! cases {
    ($($case:path $(=> $harm:literal)?,)*) => { [$((stringify!($case), $case, concat!($($harm)?)),)*] };
}

const CASES: &[Case] = &cases![
    printed::new_namespaces_beside_a_used_one,
    printed::a_spare_whose_declaration_failed_takes_over,
    printed::a_promoted_cache_without_a_record_is_declared_new,
    printed::a_server_gets_a_replica,
    printed::an_ordinary_set_is_declared_new_for_failovers,
    printed::one_server_is_listed_with_two_more,
    printed::a_caller_wants_a_longer_ttl,
    printed::a_move_finds_a_silent_member,
    printed::a_move_is_killed_halfway,
    printed::a_copy_is_listed_beside_its_original,
    printed::a_copy_of_the_only_server_is_listed_beside_it,
    cluster::a_caller_wants_a_longer_ttl,
    cluster::a_listed_set_is_lost,
    cluster::the_directory_is_lost,
    cluster::the_only_set_is_lost,
    cluster::the_directory_moves_to_other_slots,
    cluster::the_directory_forgets_its_list,
    cluster::two_members_share_a_node,
    manual::servers_restart_one_after_the_other,
    manual::an_empty_server_replaces_a_member,
    manual::a_set_moves,
    manual::a_set_moves_without_a_member,
    manual::an_empty_standby_takes_over,
    manual::a_standby_from_a_backup_takes_over,
    manual::the_holder_cannot_reach_that_standby,
    manual::that_standby_is_not_restarted => "two holders",
    manual::a_client_lists_only_new_servers_before_the_move => "two holders",
    manual::a_set_moves_to_a_late_clock_despite_the_warning => "tokens out of order",
    manual::servers_restart_empty_at_once => "the job ran twice",
];

/// Each case waits for quarantines, so all run side by side. `LEASEHOLD_TEST_CASE` selects those whose names contain it.
#[test]
#[ignore = "slow: make trials"]
fn whoever_follows_our_advice_gets_one_holder() {
    let wanted = std::env::var("LEASEHOLD_TEST_CASE").unwrap_or_default();
    let start = |&(name, case, harm): &Case| {
        (name, harm, thread::Builder::new().name(name.to_owned()).spawn(case).unwrap())
    };
    let running: Vec<_> = CASES.iter().filter(|(name, ..)| name.contains(&wanted)).map(start).collect();
    assert!(!running.is_empty(), "no case has {wanted:?} in its name");
    let judge = |(name, harm, case): (&str, &str, thread::JoinHandle<Verdict>)| match case.join() {
        Ok(Ok(())) if harm.is_empty() => None,
        Ok(Ok(())) => Some(format!("{name}: the check has missed {harm:?}")),
        Ok(Err(found)) if !harm.is_empty() && found.starts_with(harm) => None,
        Ok(Err(found)) => Some(format!("{name}: {found}")),
        Err(_) => Some(format!("{name} could not be played; see its panic")),
    };
    let failures: Vec<String> = running.into_iter().filter_map(judge).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
