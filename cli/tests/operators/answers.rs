//! `status` and `revoke` say only what the servers prove, and ask no more than they need.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use leasehold_test_servers::{RedisServers, isolated, wait_until};

use crate::lists::succeed;
use crate::servers::{lock, operate};
use crate::support::{Shell, Told as _};
use crate::{leasehold, text};

const HOLDER: &str = "000000000000000a0000000000000001";
const WAITER: &str = "000000000000000b0000000000000001";

fn new_set() -> (RedisServers, String) {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    succeed("members new", &urls);
    (servers, urls)
}

/// The holder has its lock on the first server and on the lost one. A waiter has the second, with a later token.
fn tie() -> (RedisServers, String) {
    let (mut servers, urls) = new_set();
    servers.server(2).kill().unwrap();
    lock(&servers.servers()[0], "job", HOLDER, 7);
    lock(&servers.servers()[1], "job", WAITER, 8);
    (servers, urls)
}

#[test]
fn a_tie_names_no_holder() {
    let (_servers, urls) = tie();
    let json: serde_json::Value = serde_json::from_str(&succeed("status job --json", &urls)).unwrap();
    assert!(
        json["leases"][0]["state"] == "unsettled" && json["leases"][0]["fencing_token"].is_null(),
        "{json}"
    );
    assert!(succeed("status job", &urls).contains("one of: "));
}

#[test]
fn a_revoked_lease_has_ended_only_when_a_majority_lacks_each_possible_holders_lock() {
    let (servers, urls) = tie();
    let [first, second, _] = servers.servers();
    let mut revoke = isolated(env!("CARGO_BIN_EXE_leasehold"));
    revoke.args(["revoke", "job", "--reason", "test", "--wait"]).env("LEASEHOLD_ENDPOINTS", urls);
    let mut revoke = revoke.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(revoke.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().starts_with("revoked"));

    let replacement = format!("x job {WAITER} h job 000000000000000c0000000000000001 9 0 30000");
    assert_eq!(operate(second, &replacement), "2, 0, 1, 9");
    first.ask("CONFIG RESETSTAT").unwrap();
    let calls = || {
        first.ask("INFO commandstats").unwrap().split_once("fcall:calls=")?.1.split(',').next()?.parse().ok()
    };
    wait_until("it has looked several times", || {
        calls() > Some(6_u32) || revoke.try_wait().unwrap().is_some()
    })
    .unwrap();
    assert!(revoke.try_wait().unwrap().is_none(), "{:?}", lines.next());
    assert_eq!(operate(first, &format!("x job {HOLDER}")), "2, 0");
    assert_eq!(lines.next().unwrap(), "the lease has ended");
    assert!(revoke.wait().unwrap().success());
}

#[test]
fn any_slot_is_found_without_a_scan_and_over_one_connection() {
    let (servers, urls) = new_set();
    for server in servers.servers() {
        lock(server, "zip.1000", HOLDER, 7);
        lock(server, "zip.2", WAITER, 8);
        server.ask("CONFIG RESETSTAT").unwrap();
    }
    let status = leasehold(&["status", "zip", "--exit-code", "--json"], &urls);
    let json: serde_json::Value = serde_json::from_slice(&status.stdout).unwrap();
    let names = Vec::from_iter(
        json["leases"].as_array().unwrap().iter().map(|lease| lease["name"].as_str().unwrap()),
    );
    assert_eq!((status.status.code(), &names[..]), (Some(0), &["zip", "zip.2", "zip.1000"][..]));
    assert!(
        text(&leasehold(&["revoke", "zip", "--reason", "test"], &urls))
            .contains("zip.1000 has a name of its own")
    );
    // The third is that of this question.
    let info = servers.servers()[0].ask("INFO stats commandstats").unwrap();
    assert!(info.contains("total_connections_received:3\r") && !info.contains("cmdstat_scan"), "{info}");
    assert!(succeed("status zip", &urls).starts_with("zip: its holders have these slots"));
}

#[test]
fn a_name_is_not_free_while_its_slots_cannot_be_read() {
    let (servers, urls) = new_set();
    let status = || leasehold(&["status", "zip", "--exit-code"], &urls);
    assert_eq!(status().status.code(), Some(3));
    for server in &servers.servers()[..2] {
        server.ask("ACL SETUSER default resetkeys ~lh:member ~lh:*:zip").unwrap();
    }
    let status = status();
    assert!(
        status.status.code() == Some(1) && text(&status).contains("slots of `--holders` may be held"),
        "{status:?}"
    );
}

#[test]
fn a_server_that_hangs_is_named_and_the_majority_answers() {
    let (servers, urls) = new_set();
    servers.servers().iter().for_each(|server| lock(server, "job", HOLDER, 7));
    servers.servers()[0].pause().unwrap();
    let told = succeed("status job --exit-code", &urls);
    assert!(told.contains("job: held") && told.contains("does not vote: no answer in time"), "{told}");
    succeed("revoke job --reason test", &urls);
}

#[test]
fn an_error_repeats_only_the_start_of_a_long_argument() {
    let (shell, long) = (Shell::new("unix:///nowhere"), "x".repeat(50_000));
    for (status, words) in [
        (2, format!("doctor --wait {long}")),
        (2, format!("doctor --wait=1,000{long}")),
        (2, format!("doctor --{long}")),
        (2, long.clone()),
        (1, format!("doctor --namespace {long}")),
        (1, format!("doctor --tls-ca {long}")),
    ] {
        shell.exits(status, &words).has("xxx…").lacks(&long[..300]);
    }
    Shell::new(["a"; 30_000].join(",")).fails("doctor").has("30000 endpoints cannot vote");
}
