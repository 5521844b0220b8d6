//! Tests the operator's command that moves a set to other endpoints, including interruptions.

use std::sync::Arc;

use leasehold_proto::membership::join::{
    JoinReply, JoinRequest, Member, MemberId, Quarantine, SetId, SetRecord,
};
use leasehold_proto::membership::set_move::{MoveError, SetMove, Step};

use crate::replies::Servers;

fn record(set: u64, members: &[(&str, u64)], from: &[u64]) -> SetRecord {
    let member = |&(address, id): &(&str, u64)| Member { id: MemberId::new(id), address: address.into() };
    let first = SetRecord::first(SetId::new(set), 20_000, members.iter().map(member).collect());
    SetRecord { from: from.iter().copied().map(SetId::new).collect(), ..first }
}

/// a, b and c belong to set 1. d and e are new.
fn servers() -> Servers {
    let mut servers = Servers::start(&["a", "b", "c", "d", "e"]);
    for server in servers.servers.values_mut().take(3) {
        server.record = Some(record(1, &[("a", 1), ("b", 2), ("c", 3)], &[]));
        server.voter = Some("voter".into());
    }
    servers
}

fn command(set: u64, endpoints: &[(&str, bool)]) -> SetMove {
    command_without(set, endpoints, &[])
}

fn command_without(set: u64, endpoints: &[(&str, bool)], gone: &[&str]) -> SetMove {
    let endpoints = endpoints.iter().map(|&(address, is_member)| (Arc::from(address), is_member)).collect();
    let gone = gone.iter().map(|&address| Arc::from(address)).collect();
    SetMove::new(SetId::new(set), 10_000, endpoints, gone).unwrap()
}

/// Runs up to this many steps of the command. Servers in `down` do not answer.
fn play(
    command: &mut SetMove,
    endpoints: &[(&str, bool)],
    servers: &mut Servers,
    down: &[&str],
    steps: usize,
) -> Result<Option<SetRecord>, MoveError> {
    for _ in 0..steps {
        match command.poll_step() {
            Step::Ask(calls) => {
                let mut replies = vec![None; endpoints.len()];
                for (place, request) in calls {
                    let address = endpoints[place].0;
                    replies[place] = (!down.contains(&address)).then(|| servers.join(address, &request));
                }
                command.handle_replies(replies)?;
            }
            Step::Save(_) => command.handle_saved(),
            Step::Done(record) => return Ok(Some(record)),
        }
    }
    Ok(None)
}

const REPLACE_C: [(&str, bool); 4] = [("a", true), ("b", true), ("c", false), ("d", true)];

#[test]
fn an_endpoint_is_replaced() {
    for down in [&[][..], &["c"]] {
        let mut servers = servers();
        let mut command = command_without(9, &REPLACE_C, down);
        let record = play(&mut command, &REPLACE_C, &mut servers, down, 10).unwrap().unwrap();
        assert_eq!(record.members.iter().map(|member| &*member.address).collect::<Vec<_>>(), ["a", "b", "d"]);
        assert_eq!(command.quarantine_ms(), 20_000, "the old set's leases may last so long");
        assert!(
            ["a", "b", "d"].iter().all(|address| servers.servers[address].record == Some(record.clone()))
        );
        assert_eq!(
            servers.servers["c"].voter.is_some(),
            !down.is_empty(),
            "who answers does not vote any more"
        );
    }
}

#[test]
fn a_command_that_died_is_run_again_whatever_its_new_target() {
    let others = [("a", true), ("b", false), ("c", false), ("d", true), ("e", true)];
    for steps in 1..10 {
        for next in [&REPLACE_C[..], &others] {
            let mut servers = servers();
            play(&mut command(9, &REPLACE_C), &REPLACE_C, &mut servers, &[], steps).unwrap();
            let mut command = command(10, next);
            let record = play(&mut command, next, &mut servers, &[], 10).unwrap().unwrap();
            assert_eq!(record.set, SetId::new(10));
            // Once the set in between has started, its members report how long they do not vote.
            let may_be_held = steps < 9;
            assert!(!may_be_held || command.quarantine_ms() >= 20_000, "the first set's leases last so long");
            let voting = |address: &&str| servers.servers[*address].voter.is_some();
            let members = next.iter().filter(|(_, is_member)| *is_member).map(|(address, _)| *address);
            assert!(members.clone().all(|address| voting(&address)), "after {steps} steps");
        }
    }
}

#[test]
fn nothing_moves_while_the_others_may_still_grant() {
    let mut before = servers();
    let outcome = play(&mut command(9, &REPLACE_C), &REPLACE_C, &mut before, &["b", "c"], 10);
    assert_eq!(outcome, Err(MoveError::Missing { endpoint: "b".into(), reason: None }));
    let to_new = [("a", true), ("b", false), ("c", false), ("d", true), ("e", true)];
    let outcome = play(&mut command(9, &to_new), &to_new, &mut before, &["b", "c"], 10);
    assert_eq!(outcome, Err(MoveError::Silent { endpoint: "b".into() }));
    assert_eq!(before, servers(), "nothing was written");
}

#[test]
fn a_member_that_falls_silent_before_it_has_left_the_old_set_stops_the_command() {
    let mut servers = servers();
    let mut command = command(9, &REPLACE_C);
    // The command has looked twice.
    play(&mut command, &REPLACE_C, &mut servers, &[], 3).unwrap();
    let outcome = play(&mut command, &REPLACE_C, &mut servers, &["c"], 10);
    assert_eq!(outcome, Err(MoveError::Silent { endpoint: "c".into() }));
}

#[test]
fn a_member_that_returned_to_the_old_set_meanwhile_stops_the_command() {
    let mut servers = servers();
    let mut command = command(9, &REPLACE_C);
    // After seven steps (look, try to save, look again, leave, save, accept, save), a loses its data, and a client
    // restores its place in the old set.
    play(&mut command, &REPLACE_C, &mut servers, &[], 7).unwrap();
    servers.servers.get_mut("a").unwrap().record = Some(record(1, &[("a", 1), ("b", 2), ("c", 3)], &[]));
    let outcome = play(&mut command, &REPLACE_C, &mut servers, &[], 10);
    assert_eq!(outcome, Err(MoveError::Changed { endpoint: "a".into() }));
}

#[test]
fn one_server_under_two_addresses_and_even_sets_are_refused() {
    let endpoints = [("a", true), ("b", true), ("a2", true)];
    let mut servers = servers();
    let twin = servers.servers["a"].clone();
    servers.servers.insert("a2", twin);
    let outcome = play(&mut command(9, &endpoints), &endpoints, &mut servers, &[], 10);
    assert_eq!(outcome, Err(MoveError::Duplicate { endpoint: "a2".into(), other: "a".into() }));
    let even = SetMove::new(SetId::new(9), 10_000, vec![("a".into(), true), ("b".into(), true)], Vec::new());
    assert_eq!(even.unwrap_err(), MoveError::Even { endpoints: 2 });
}

#[test]
fn a_dead_endpoint_can_be_replaced_again_and_again() {
    let mut servers = servers();
    play(&mut command_without(9, &REPLACE_C, &["c"]), &REPLACE_C, &mut servers, &["c"], 10).unwrap().unwrap();
    let replace_d = [("a", true), ("b", true), ("d", false), ("e", true)];
    let mut command = command_without(10, &replace_d, &["d"]);
    let record = play(&mut command, &replace_d, &mut servers, &["d"], 10).unwrap().unwrap();
    assert_eq!(record.from, [SetId::new(9)], "what the second set took the place of is over");
}

#[test]
fn a_quarantine_that_a_member_reports_counts() {
    let mut servers = servers();
    let reason = Arc::from("an operator made it forget its set");
    servers.servers.get_mut("d").unwrap().quarantine =
        Some(Quarantine { left_ms: 29_000, reason, is_precaution: false });
    let mut command = command(9, &REPLACE_C);
    play(&mut command, &REPLACE_C, &mut servers, &[], 6).unwrap();
    assert_eq!(command.quarantine_ms(), 29_000);
}

#[test]
fn an_old_member_that_lost_its_data_has_left() {
    let mut servers = servers();
    servers.lose_data("c");
    play(&mut command(9, &REPLACE_C), &REPLACE_C, &mut servers, &[], 10).unwrap().unwrap();
}

const TO_D: [(&str, bool); 4] = [("a", false), ("b", false), ("c", false), ("d", true)];

#[test]
fn the_set_of_the_new_servers_says_nothing_of_old_ones_that_are_silent() {
    let old = ["a", "b", "c"];
    for has_own_set in [false, true] {
        let mut servers = servers();
        let new = servers.servers.get_mut("d").unwrap();
        new.record = has_own_set.then(|| record(2, &[("d", 4)], &[]));
        new.voter = has_own_set.then(|| "voter".into());
        let refused = play(&mut command(9, &TO_D), &TO_D, &mut servers, &old, 10);
        assert_eq!(refused, Err(MoveError::Silent { endpoint: "a".into() }));
        let mut command = command_without(9, &TO_D, &old);
        assert!(play(&mut command, &TO_D, &mut servers, &old, 10).unwrap().is_some());
        assert_eq!(command.quarantine_ms(), 30_000);
    }
}

#[test]
fn no_new_member_accepts_before_the_endpoints_that_leave() {
    let mut servers = servers();
    let mut command = command(9, &TO_D);
    play(&mut command, &TO_D, &mut servers, &[], 3).unwrap();
    let cut_off = play(&mut command, &TO_D, &mut servers, &["a", "b"], 10);
    assert_eq!(cut_off, Err(MoveError::Silent { endpoint: "a".into() }));
    assert_eq!(servers.servers["d"].record, None);
}

#[test]
fn a_command_that_another_has_overtaken_before_its_start_fails() {
    let (mut servers, mut first) = (servers(), command(8, &REPLACE_C));
    let is_start = |step| matches!(step, Step::Ask(calls) if matches!(calls[0].1, JoinRequest::Start { .. }));
    while !is_start(first.poll_step()) {
        play(&mut first, &REPLACE_C, &mut servers, &[], 1).unwrap();
    }
    play(&mut command(9, &REPLACE_C), &REPLACE_C, &mut servers, &[], 10).unwrap().unwrap();
    let outcome = play(&mut first, &REPLACE_C, &mut servers, &[], 10);
    assert_eq!(outcome, Err(MoveError::Changed { endpoint: "a".into() }));
}

#[test]
fn only_the_same_members_without_a_list_keep_the_starts_of_jobs() {
    let same = [("a", true), ("b", true), ("c", true)];
    let fewer = [("a", true), ("b", false), ("c", false)];
    for (endpoints, sets, keeps) in
        [(&same[..], 0, true), (&same, 2, false), (&fewer, 0, false), (&REPLACE_C, 0, false)]
    {
        let mut command = command(9, endpoints).with_sets(vec![[1, 2, 3]; sets]);
        play(&mut command, endpoints, &mut servers(), &[], 10).unwrap().unwrap();
        assert_eq!(command.keeps_starts(), keeps, "{endpoints:?}, {sets} sets");
    }
}

#[test]
fn if_clients_create_no_set_an_empty_majority_must_be_named_as_gone() {
    let same = [("a", true), ("b", true), ("c", true)];
    let outcome = |empty: &[&'static str], gone: &[&str], doubts, failovers| {
        let mut servers = servers();
        for (address, server) in &mut servers.servers {
            if empty.contains(address) {
                *server = JoinReply::blank(MemberId::new(address.as_bytes()[0].into()));
            }
            server.record.iter_mut().for_each(|record| record.failovers = failovers);
        }
        let before = servers.clone();
        let outcome =
            play(&mut command_without(9, &same, gone).doubting_empty(doubts), &same, &mut servers, &[], 10);
        assert_eq!(outcome.is_err(), servers == before);
        outcome.map(drop)
    };
    let refusal = Err(MoveError::Replaced { endpoints: vec!["b".into(), "c".into()] });
    assert_eq!(outcome(&["b", "c"], &[], true, false), refusal);
    assert_eq!(outcome(&["b", "c"], &["c"], true, false), refusal);
    assert_eq!(outcome(&["b", "c"], &["b", "c"], true, false), Ok(()));
    assert_eq!(outcome(&["c"], &[], true, false), Ok(()));
    assert_eq!(outcome(&["b", "c"], &[], false, false), Ok(()));
    assert_eq!(outcome(&["b", "c"], &[], true, true), refusal);
}

#[test]
fn one_refusal_names_the_empty_majorities_of_all_old_sets() {
    // `a` came back with an earlier set. `c` has the latest one, and `b` is empty.
    let same = [("a", true), ("b", true), ("c", true)];
    let mut servers = servers();
    servers.servers.insert("b", JoinReply::blank(MemberId::new(12)));
    let latest = Some(record(2, &[("a", 6), ("b", 7), ("c", 8)], &[]));
    servers.servers.insert("c", JoinReply { record: latest, ..JoinReply::blank(MemberId::new(8)) });
    let mut outcome = |gone: &[&str]| {
        play(&mut command_without(9, &same, gone).doubting_empty(true), &same, &mut servers, &[], 10)
            .map(drop)
    };
    let refusal = Err(MoveError::Replaced { endpoints: vec!["a".into(), "b".into(), "c".into()] });
    assert_eq!(outcome(&[]), refusal);
    assert_eq!(outcome(&["b", "c"]), refusal);
    assert_eq!(outcome(&["a", "b", "c"]), Ok(()));
}
