//! `status` lists leases from the library's memory, and a full memory is told.

use leasehold_test_servers::{RedisServers, Server, ServerOptions};
use serde_json::Value;

use crate::servers::{lock, operate};
use crate::support::{Shell, Told as _};

const HOLDER: &str = "000000000000000a0000000000000001";

fn holding(names: &[&str]) -> (RedisServers, Shell) {
    let servers = RedisServers::start().unwrap();
    let shell = Shell::new(servers.urls().join(","));
    shell.ok("members new");
    for server in servers.servers() {
        names.iter().for_each(|name| lock(server, name, HOLDER, 7));
    }
    (servers, shell)
}

/// The names that `status --json` lists, and whether it says that there may be more.
#[track_caller]
fn listed(shell: &Shell, words: &str) -> (String, bool) {
    let status: Value = serde_json::from_str(&shell.ok(&format!("status --json {words}"))).unwrap();
    let names = status["leases"].as_array().unwrap().iter().map(|lease| lease["name"].as_str().unwrap());
    (Vec::from_iter(names).join(" "), status["is_cut"].as_bool().unwrap())
}

#[test]
fn a_pattern_selects_held_leases() {
    let (_servers, shell) = holding(&["account:1", "account:2", "report:1"]);
    shell
        .ok("status account:*")
        .has("account:1")
        .has("account:2")
        .has("3 of 3")
        .lacks("report")
        .lacks("more");
    shell.fails("revoke account:* --reason test").has("no pattern");
    shell.ok("status order:*").has("no such lease is held").lacks("wildcard");
    for pattern in ["account:?", "account:[12]*"] {
        shell.ok(&format!("status {pattern}")).has("only * is a wildcard");
    }
    assert_eq!(listed(&shell, "*:1"), ("account:1 report:1".to_owned(), false));
    assert_eq!(listed(&shell, "order:*"), (String::new(), false));
}

#[test]
fn an_escaped_star_is_a_part_of_a_name() {
    // Servers get names in percent-encoding.
    let (_servers, shell) = holding(&["a%2A", "a%2Ab", "ab"]);
    shell.ok(r"status a\*").has("a*: held").lacks("a*b");
    shell.exits(3, r"status b\* --exit-code").has("b*: nobody holds it");
    assert_eq!(listed(&shell, r"a\**").0, "a* a*b");
    assert_eq!(listed(&shell, "a*").0, "a* a*b ab");
}

#[test]
fn the_exit_code_says_whether_any_lease_matches() {
    let (mut servers, shell) = holding(&["account:1"]);
    shell.ok("status account:* --exit-code");
    shell.exits(3, "status order:* --exit-code");
    (0..2).for_each(|at| servers.server(at).kill().unwrap());
    shell.fails("status order:* --exit-code").has("there may be some: too few endpoints vote");
}

#[test]
fn servers_that_have_lost_their_memory_call_no_lease_free() {
    for declaration in ["members new", "members new --failovers"] {
        let servers = RedisServers::start().unwrap();
        let shell = Shell::new(servers.urls().join(","));
        shell.ok(declaration);
        shell.exits(3, "status job --exit-code");
        for server in servers.servers() {
            lock(server, "job", HOLDER, 7);
            server.ask("FUNCTION FLUSH").unwrap();
        }
        shell.fails("status job --exit-code").has("job: unknown");
        shell.fails("status j* --exit-code --json").has("\"is_cut\": true");
    }
}

#[test]
fn the_limit_counts_only_leases_that_match() {
    let (_servers, shell) = holding(&["a1", "a2", "a3", "b1", "b2"]);
    shell.ok("status a* --limit 2").has("there may be more: raise --limit");
    let (names, is_cut) = listed(&shell, "a* --limit 2");
    assert!(is_cut && names.split(' ').count() == 2 && !names.contains('b'), "{names}");
    assert_eq!(listed(&shell, "b* --limit 2"), ("b1 b2".to_owned(), false));
}

#[test]
fn a_services_user_lists_leases() {
    let (servers, _) = holding(&["account:1", "report"]);
    let users = include_str!("../../../deploy/leasehold.acl");
    let rules = users.lines().find_map(|line| line.strip_prefix("user leasehold ")).unwrap();
    for server in servers.servers() {
        server.ask(&format!("ACL SETUSER leasehold {rules} >word")).unwrap();
    }
    let shell = Shell::new(servers.urls().join(",").replace("://", "://leasehold:word@"));
    assert_eq!(listed(&shell, ""), ("account:1 report".to_owned(), false));
    shell.ok("status account:* --exit-code").has("account:1").lacks("report");
    for server in servers.servers() {
        assert_eq!(server.ask("ACL LOG").unwrap(), "[]");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn the_list_may_be_incomplete_until_the_lock_keys_of_library_16_have_expired() {
    let server = Server::start(ServerOptions { own_clock: true, ..ServerOptions::default() }).unwrap();
    let (shell, library) =
        (Shell::new(server.url()), include_str!("../../../verify/released/20041aed/data/library.lua"));
    server.command(&["FUNCTION", "LOAD", library]).unwrap();
    // This version makes no set with that library.
    server.ask("FCALL lh_new 0").unwrap();
    let record = server.ask("GET lh:member").unwrap();
    let id = record.split(' ').find_map(|field| field.strip_prefix("id=")).unwrap();
    for request in
        [format!("accept {id} {id} 30000 {id}@127.0.0.1:{} -", server.port()), format!("start {id} 0")]
    {
        server.ask(&format!("FCALL lh_join 0 lh@0 {request}")).unwrap();
    }
    lock(&server, "job", HOLDER, 7);
    shell.ok("doctor").lacks("function library");

    shell.ok("status").has("no lease was found, but there may be some").has("try again 32 s later");
    shell.fails("status j* --exit-code");
    shell.ok("status job --exit-code").has("job: held");
    // A renewal moves the lock into memory.
    lock(&server, "job", HOLDER, 7);
    assert_eq!(listed(&shell, ""), ("job".to_owned(), true));

    server.step_clock(32_000).unwrap();
    shell.ok("status").has("no lease is held");
    shell.exits(3, "status j* --exit-code");
}

#[test]
fn a_refusal_at_the_memory_limit_names_its_cause_and_its_remedy() {
    let server = Server::start(ServerOptions::default().setting("maxmemory", "8mb")).unwrap();
    let shell = Shell::new(server.url());
    shell.ok("members new");
    let restores = Vec::from_iter((0..4_000).map(|number| format!("h {number:0200} {HOLDER} 7 0 30000")));
    operate(&server, &restores.join(" ")).lacks("9, ");
    for patience in ["--nonblock", "--wait 1s"] {
        shell
            .exits(125, &format!("run job {patience} -- true"))
            .has("its locks would take over a quarter of its maxmemory")
            .has("hold fewer locks, give them shorter names, or raise maxmemory");
    }
    server.ask("CONFIG SET maxmemory 16mb").unwrap();
    shell.ok("run job --wait 10s -- echo granted").has("granted");
}
