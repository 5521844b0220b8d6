//! Plays the commands that `leasehold` advises, and the manual's recipes, while a lease is held.
//!
//! * `scene`: the holder, its rival and a daily job, and the verdict on them.
//! * `printed`, `cluster`, `upkeep`: advice in messages. `manual`, `production`: recipes, and the cases that break their conditions.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cluster;
mod manual;
mod printed;
mod production;
mod scene;
#[path = "../support/mod.rs"]
mod support;
mod upkeep;

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use leasehold::Client;
use leasehold::internal::advice::Action;
use leasehold_test_servers::ReservedPort;
use scene::{ROOT, Verdict};
use support::Told as _;

/// The time between the starts of two cases, so that their servers and commands do not all start at once.
const STAGGER: Duration = Duration::from_secs(1);

/// A case's name, the case, and the harm that it must show. That is empty unless the case breaks a stated condition.
type Case = (&'static str, fn() -> Verdict, &'static str);

/// Lists the cases, each with the actions that it plays. An action that no case plays does not compile.
macro_rules! cases {
    ($($case:path $([$actions:pat])? $(=> $harm:literal)?,)*) => {
        const CASES: &[Case] = &[$((stringify!($case), $case, concat!($($harm)?)),)*];
        const _: fn(Action) = |action| match action { $($($actions => {})?)* };
    };
}

cases! {
    printed::new_namespaces_beside_a_used_one,
    printed::a_new_namespace_on_a_server_with_a_replica,
    printed::a_spare_whose_declaration_failed_takes_over,
    printed::a_declared_spare_forgets_that_and_takes_over,
    printed::a_promoted_cache_without_a_record_is_declared_new,
    printed::a_server_gets_a_replica [Action::AllowFailovers],
    printed::a_replica_is_detached [Action::DetachReplica],
    printed::a_member_that_follows_another_is_promoted [Action::PromoteReplica],
    printed::an_ordinary_set_is_declared_new_for_failovers,
    printed::one_server_is_listed_with_two_more [Action::Move { .. }],
    printed::a_caller_wants_a_longer_ttl [Action::ChangeMaxTtl(_)],
    printed::a_move_finds_a_silent_member [Action::MoveWithout(_)],
    printed::a_spare_is_listed_in_place_of_a_dead_member [Action::Replace { .. }],
    printed::a_member_is_dead,
    printed::a_move_is_killed_halfway,
    printed::a_copy_is_listed_beside_its_original [Action::Forget(_)],
    printed::a_copy_of_the_only_server_is_listed_beside_it [Action::DropCopy],
    upkeep::an_old_library_is_upgraded [Action::UpgradeLibrary],
    upkeep::a_missing_library_is_loaded [Action::LoadLibrary(_)],
    upkeep::caches_stop_evicting [Action::StopEvicting],
    upkeep::a_server_with_snapshots_starts_appending [Action::StartAppending(_)],
    upkeep::a_full_server_gets_more_memory [Action::Configure(..)],
    upkeep::a_server_that_could_not_write_rewrites_its_file [Action::RewriteFile(_)],
    cluster::a_caller_wants_a_longer_ttl,
    cluster::a_listed_set_is_lost [Action::Spread { .. }],
    cluster::the_directory_is_lost,
    cluster::the_only_set_is_lost [Action::ReassignLostSlots],
    cluster::the_directory_moves_to_other_slots,
    cluster::the_directory_forgets_its_list,
    cluster::two_members_share_a_node [Action::MoveSlot { .. }],
    production::doctor_offers_to_create_a_lost_set [Action::CreateSet { .. }],
    production::the_runbook_creates_a_lost_set,
    production::the_set_is_created_once_more,
    production::one_server_grows_to_three,
    production::two_names_lead_to_empty_servers,
    production::two_names_lead_to_empty_servers_in_a_set_for_failovers,
    production::copies_at_new_addresses_take_over [Action::Readdress { .. }],
    production::a_copy_of_the_only_server_takes_over_in_a_set_for_failovers,
    production::the_recipe_replaces_two_servers,
    production::those_servers_are_called_gone_while_they_run => "two holders",
    production::a_forgotten_client_with_the_setting_founds_no_rival,
    production::a_forgotten_client_without_the_setting_founds_no_rival,
    production::the_original_takes_over_from_its_standby [Action::Retire],
    production::a_gone_member_is_retired_and_used_again,
    manual::servers_restart_one_after_the_other,
    manual::servers_without_persistence_restart_one_after_the_other,
    manual::an_empty_server_replaces_a_member,
    manual::a_server_at_another_address_replaces_a_member,
    manual::a_set_moves,
    manual::a_set_moves_without_a_member,
    manual::an_empty_standby_takes_over,
    manual::a_standby_from_a_backup_takes_over [Action::SwitchToCopy],
    manual::the_holder_cannot_reach_that_standby,
    manual::that_standby_is_not_restarted => "two holders",
    manual::a_client_lists_only_new_servers_before_the_move => "two holders",
    manual::a_set_moves_to_a_late_clock_despite_the_warning => "tokens out of order",
    manual::servers_restart_empty_at_once => "the job ran twice",
}

/// Plain words would escape the list above.
#[test]
fn only_an_action_names_a_command_that_changes_a_set() {
    let mut paths: Vec<PathBuf> = ["client/src", "client/proto/src", "cli/src", "python/native/src"]
        .map(|folder| Path::new(ROOT).join(folder))
        .into();
    let mut found = Vec::new();
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let is_advice =
                |line: &str| !line.trim_start().starts_with("//") && line.contains("leasehold members");
            if std::fs::read_to_string(&path).unwrap().lines().any(is_advice) {
                found.push(path.strip_prefix(ROOT).unwrap().to_owned());
            }
        }
    }
    // That is the function library's own text, which no reader gets.
    assert_eq!(found, [Path::new("client/proto/src/server/inspection.rs")]);
}

/// Any server may hold an application's keys.
#[test]
fn no_page_advises_to_delete_a_servers_data() {
    for page in Path::new(ROOT).join("docs").read_dir().unwrap() {
        let text = std::fs::read_to_string(page.unwrap().path()).unwrap().to_lowercase();
        for wipe in
            ["delete its data", "delete their data", "'s data first", "flush it", "flushall\n", "flushdb\n"]
        {
            text.as_str().lacks(wipe);
        }
    }
}

/// One thread serves the clients of all cases. Beside some 150 servers on two cores, it would get a fortieth of one, and
/// requests would wait for longer than a TTL. So this starts it, and lowers the priority of all that the caller starts later.
fn favour_clients() {
    let port = ReservedPort::free().unwrap();
    drop(
        Client::builder().endpoints([format!("redis://127.0.0.1:{}", port.number())]).connect_lazy().unwrap(),
    );
    rustix::process::nice(10).unwrap();
}

/// Each case waits for quarantines, so all run side by side. `LEASEHOLD_TEST_CASE` selects those whose names contain it.
#[test]
#[ignore = "slow: make trials"]
fn whoever_follows_our_advice_gets_one_holder() {
    favour_clients();
    let wanted = std::env::var("LEASEHOLD_TEST_CASE").unwrap_or_default();
    let start = |&(name, case, harm): &Case| {
        thread::sleep(STAGGER);
        (name, harm, thread::Builder::new().name(name.to_owned()).spawn(case).unwrap())
    };
    let running: Vec<_> = CASES.iter().filter(|(name, ..)| name.contains(&wanted)).map(start).collect();
    assert!(!running.is_empty(), "no case has {wanted:?} in its name");
    let judge = |(name, harm, case): (&str, &str, thread::JoinHandle<Verdict>)| match case.join() {
        Ok(Ok(_)) if harm.is_empty() => None,
        Ok(Ok(history)) => Some(format!("{name}: the check has missed {harm:?} in:\n{history}")),
        Ok(Err(found)) if !harm.is_empty() && found.starts_with(harm) => None,
        Ok(Err(found)) => Some(format!("{name}: {found}")),
        Err(_) => Some(format!("{name} could not be played; see its panic")),
    };
    let failures: Vec<String> = running.into_iter().filter_map(judge).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
