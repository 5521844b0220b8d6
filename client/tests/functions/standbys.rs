//! Tests that a standby waits from when it gets a set, however long it has been running. It may have just taken the
//! address of a server whose leases are valid.

use std::net::TcpListener;

use leasehold_proto::server::library::LIBRARY;
use leasehold_proto::{JoinReply, JoinRequest, MemberId, SetRecord};
use leasehold_test_servers::{Server, ServerOptions};

use crate::library;
use crate::member::{QUARANTINE_MS, SET, set_of, start_set};
use crate::upgrade::upgrade;

/// What happens to a standby before it is needed.
#[derive(Clone, Copy, Debug)]
enum Step {
    Checked,
    Declared,
    /// Its declaration is withdrawn after it has accepted a first set, or without one.
    Withdrawn {
        has_accepted: bool,
    },
    /// It gets a set, and is made to forget it.
    Forgot,
    Evicted,
    Flushed,
}

use Step::{Checked, Declared, Evicted, Flushed, Forgot, Withdrawn};

/// A server whose clock moves only when it is stepped.
fn standby(text: &str, history: &[Step]) -> Server {
    let options = ServerOptions { own_clock: true, ..ServerOptions::default() };
    let server = Server::start(options.setting("enable-debug-command", "yes")).unwrap();
    server.set_clock_rate(-1_000_000).unwrap();
    let command = |words: &[&str]| drop(server.command(words).unwrap());
    command(&["FUNCTION", "LOAD", text]);
    for step in history {
        match step {
            Checked => drop(library::call(&server, "lh_ready", &[]).unwrap_err()),
            Declared => drop(join(&server, &JoinRequest::DeclareNew)),
            Withdrawn { has_accepted } => {
                let id = join(&server, &JoinRequest::Look).id;
                if *has_accepted {
                    join(&server, &JoinRequest::Accept { id, record: set_of(id) });
                }
                let reply = join(&server, &JoinRequest::Withdraw);
                assert_eq!((reply.is_declared, reply.record, wait_ms(&server)), (false, None, QUARANTINE_MS));
            }
            Forgot => {
                start_set(&server);
                join(&server, &JoinRequest::Forget);
            }
            Evicted => {
                command(&["SET", "cached", &"x".repeat(8 << 20), "EX", "3600"]);
                command(&["CONFIG", "SET", "maxmemory-policy", "volatile-ttl", "maxmemory", "6mb"]);
                assert_eq!(server.command(&["EXISTS", "cached"]).unwrap().integer(), Some(0));
            }
            Flushed => command(&["FLUSHALL"]),
        }
        join(&server, &JoinRequest::Look);
        server.step_clock(40_000).unwrap();
        assert_eq!(wait_ms(&server), 0, "each step's own quarantine is over");
    }
    server
}

fn join(server: &Server, request: &JoinRequest) -> JoinReply {
    library::join(server, request).unwrap()
}

fn wait_ms(server: &Server) -> u64 {
    join(server, &JoinRequest::Look).quarantine.map_or(0, |quarantine| quarantine.left_ms)
}

const UNDECLARED: [&[Step]; 4] = [&[Checked], &[Checked, Evicted], &[Declared, Forgot], &[Declared, Flushed]];

#[test]
fn a_first_set_waits_from_its_acceptance_until_somebody_declares_it_new() {
    let withdrawn = [false, true].map(|has_accepted| [Declared, Withdrawn { has_accepted }]);
    for history in UNDECLARED.into_iter().chain(withdrawn.iter().map(|history| &history[..])) {
        let server = standby(LIBRARY, history);
        start_set(&server);
        assert_eq!(wait_ms(&server), QUARANTINE_MS, "{history:?}");
        assert_eq!(join(&server, &JoinRequest::DeclareNew).quarantine, None, "{history:?}");
    }
}

#[test]
fn a_declaration_spares_the_wait_whatever_quarantines_have_passed() {
    for history in
        [&[Checked, Declared][..], &[Declared, Evicted], &[Checked, Evicted, Declared], &[Forgot, Declared]]
    {
        let server = standby(LIBRARY, history);
        start_set(&server);
        assert_eq!(wait_ms(&server), 0, "{history:?}");
    }
}

#[test]
fn a_withdrawal_leaves_a_started_set_alone() {
    let server = standby(LIBRARY, &[Declared]);
    start_set(&server);
    assert_eq!(join(&server, &JoinRequest::Look), join(&server, &JoinRequest::Withdraw));
}

#[test]
fn a_promoted_server_is_offered_no_declaration_and_accepts_none() {
    for text in [LIBRARY, library::released(16).text] {
        let server = standby(text, &[]);
        // It need not have reached its primary to take that one's address.
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        server.ask(&format!("REPLICAOF 127.0.0.1 {}", silent.local_addr().unwrap().port())).unwrap();
        server.ask("REPLICAOF NO ONE").unwrap();
        join(&server, &JoinRequest::DeclareNew);
        if text != LIBRARY {
            upgrade(&server, LIBRARY);
        }
        // Neither time nor the loss of the promotion's trace in INFO makes it new.
        for step_ms in [0, 40_000] {
            server.step_clock(step_ms).unwrap();
            for function in ["lh_ready", "lh_new"] {
                let refusal = library::call(&server, function, &[]).unwrap_err();
                assert!(!refusal.contains("lh_new"), "{refusal}");
            }
            let reply = join(&server, &JoinRequest::Look);
            assert!(reply.is_promoted && reply.has_voted && !reply.is_declared, "{reply:?}");
            server.ask("DEBUG CHANGE-REPL-ID").unwrap();
        }
        start_set(&server);
        let quarantine = join(&server, &JoinRequest::DeclareNew).quarantine.unwrap();
        assert_eq!((quarantine.left_ms, quarantine.is_precaution), (QUARANTINE_MS, false));
        assert!(quarantine.reason.starts_with("it was promoted"), "{quarantine:?}");
    }
}

#[test]
fn an_upgrade_neither_loses_a_declaration_nor_invents_one() {
    let histories = UNDECLARED.map(|history| (history, QUARANTINE_MS));
    for (history, expected_ms) in histories.into_iter().chain([(&[Checked, Declared][..], 0)]) {
        for (old, new) in [(library::released(16).text, LIBRARY), (LIBRARY, library::next_version().text)] {
            let server = standby(old, history);
            upgrade(&server, new);
            start_set(&server);
            assert_eq!(wait_ms(&server), expected_ms, "{history:?}");
        }
    }
}

#[test]
fn a_first_set_does_not_let_a_declaration_end_the_wait_for_known_votes() {
    let server = standby(LIBRARY, &[Declared]);
    start_set(&server);
    let id = join(&server, &JoinRequest::Forget).id;
    for request in [
        JoinRequest::Accept { id, record: set_of(id) },
        JoinRequest::Start { set: SET, quarantine_ms: 31_300 },
    ] {
        server.step_clock(1_000).unwrap();
        join(&server, &request);
        let quarantine = join(&server, &JoinRequest::DeclareNew).quarantine.unwrap();
        assert_eq!(
            (&*quarantine.reason, quarantine.is_precaution),
            ("an operator made it forget its set", false)
        );
    }
}

/// A minority may have missed a set with a longer TTL than its own.
#[test]
fn in_a_members_place_it_waits_for_the_sets_ttl_only_by_the_word_of_a_majority() {
    for history in UNDECLARED {
        for (of_majority_ms, expected_ms) in [(Some(0), 11_100), (None, QUARANTINE_MS)] {
            let server = standby(LIBRARY, history);
            let (now, id) = (join(&server, &JoinRequest::Look).id, MemberId::new(7));
            let record = SetRecord { ttl_ms: 10_000, ..set_of(id) };
            join(&server, &JoinRequest::Return { now, id, record, wait_ms: of_majority_ms });
            assert_eq!(wait_ms(&server), expected_ms, "{history:?}");
        }
    }
}
