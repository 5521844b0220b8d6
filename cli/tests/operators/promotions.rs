//! One Redis is migrated by promoting its replica, while the old one keeps running.

use leasehold_test_servers::{Data, Server, ServerOptions};

use crate::lists::{fail, run, succeed};

fn start() -> Server {
    Server::start(ServerOptions::default().setting("repl-diskless-sync-delay", "0").setting("save", "3600 1"))
        .unwrap()
}

/// A server with a set, and its promoted replica.
fn migrated(options: &str) -> (Server, Server) {
    let (old, new) = (start(), start());
    succeed(&format!("members new {options}"), &old.url());
    new.follow(&old).unwrap();
    new.ask("REPLICAOF NO ONE").unwrap();
    (old, new)
}

fn has_set(server: &Server) -> bool {
    server.says("GET lh:member", "started=1")
}

#[test]
fn a_promoted_replica_gives_up_its_record_once() {
    let (old, new) = migrated("");
    new.ask("FCALL lh_ready 0").unwrap_err();
    let (has_run, told) = run("run job --wait 1s -- true", &new.url());
    assert!(!has_run && told.contains("belongs to no set") && !has_set(&new) && has_set(&old), "{told}");
    assert!(succeed("members create", &new.url()).contains("the set is made"));
    // The library loses its memory, while the server still looks promoted.
    new.ask("FUNCTION FLUSH").unwrap();
    assert!(!fail("doctor", &new.url()).contains("no set") && has_set(&new));
}

#[test]
fn members_create_gives_it_a_set_of_its_own() {
    let (_old, new) = migrated("");
    assert!(succeed("members create", &new.url()).contains("the set is made"));
}

#[test]
fn it_keeps_the_record_of_a_set_for_failovers_and_for_clients_that_create_sets() {
    for (made, setting) in [("--failovers", ""), ("", "--auto-create on")] {
        let (_old, new) = migrated(made);
        fail(&format!("doctor {setting}"), &new.url());
        assert!(has_set(&new), "{made}{setting}");
    }
}

#[test]
fn a_restart_from_a_snapshot_with_a_replica_is_no_promotion() {
    let (mut old, _new) = migrated("");
    old.ask("SAVE").unwrap();
    old.restart(Data::Keep).unwrap();
    assert!(!old.says("INFO replication", "master_replid2:0000000000"), "it looks promoted");
    fail("doctor", &old.url());
    assert!(has_set(&old));
}
