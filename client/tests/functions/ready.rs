//! Tests `lh_ready` with redis-cli and `deploy/ready.sh`, as health checks and operators use it.

use std::io::{Seek as _, Write as _};
use std::process::Output;

use leasehold::{Client, admin};
use leasehold_test_servers::{Server, ServerOptions, isolated};

use crate::member::VotingServer;

fn ready(server: &Server) -> Output {
    let port = server.port().to_string();
    isolated("redis-cli").args(["-e", "-p", &port, "FCALL", "lh_ready", "0"]).output().unwrap()
}

#[test]
fn it_succeeds_when_the_server_votes_and_says_why_not_and_for_how_long() {
    let subject = VotingServer::start();
    let output = ready(&subject.server);
    assert!(output.status.success());
    assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), "ready");

    crate::library::load(&subject.server);
    let output = ready(&subject.server);
    assert!(!output.status.success());
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("NOTREADY it restarted, or its data was replaced; it votes in 32 s"), "{said}");
}

#[test]
fn it_names_what_somebody_must_change() {
    let subject = VotingServer::start();
    let replica = Server::start(ServerOptions::default()).unwrap();
    replica.follow(&subject.server).unwrap();
    let output = ready(&subject.server);
    assert!(!output.status.success());
    let said = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("it has a replica") && said.contains("members failovers on"), "{said}");
}

const PASSWORD: &str = "s3cret";

/// Runs `deploy/ready.sh` with these options and this input. Returns whether it passes, and all that it prints.
fn probe(options: &str, variable: Option<&str>, input: &str) -> (bool, String) {
    let mut input_file = tempfile::tempfile().unwrap();
    input_file.write_all(input.as_bytes()).unwrap();
    input_file.rewind().unwrap();
    let output = isolated(concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/ready.sh"))
        .args(options.split(' '))
        .envs(variable.map(|password| ("REDISCLI_AUTH", password)))
        .stdin(input_file)
        .output()
        .unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Probes a server once for each way in which redis-cli takes a password.
fn probe_in_every_way(server: &Server, password: &str) -> [(bool, String); 5] {
    let port = server.port();
    let user = format!("-p {port} --user probe");
    [
        probe(&format!("{user} -a {password}"), None, ""),
        probe(&format!("{user} --pass {password}"), None, ""),
        probe(&format!("-u redis://probe:{password}@127.0.0.1:{port}"), None, ""),
        probe(&format!("{user} --askpass"), None, &format!("{password}\n")),
        probe(&user, Some(password), ""),
    ]
}

#[tokio::test(flavor = "multi_thread")]
async fn the_probe_takes_a_password_in_every_way_of_redis_cli_and_never_prints_it() {
    let options = ServerOptions::default()
        .setting("repl-diskless-sync-delay", "0")
        .setting("user", format!("probe on >{PASSWORD} ~* +@all"));
    let [primary, replica] = [(); 2].map(|()| Server::start(options.clone()).unwrap());
    replica.follow(&primary).unwrap();
    admin::declare_new(Client::builder().endpoints([primary.url()]).failovers(true)).await.unwrap();
    for server in [&primary, &replica] {
        server.ask("ACL SETUSER default -fcall").unwrap();
    }

    for server in [&primary, &replica] {
        for outcome in probe_in_every_way(server, PASSWORD) {
            assert_eq!(outcome, (true, String::new()));
        }
        for (passes, said) in probe_in_every_way(server, &format!("{PASSWORD}2")) {
            assert!(!passes && said.contains("WRONGPASS") && !said.contains(PASSWORD), "{said}");
        }
    }
    crate::library::load(&primary);
    for (passes, said) in probe_in_every_way(&primary, PASSWORD) {
        assert!(!passes && said.starts_with("NOTREADY") && !said.contains(PASSWORD), "{said}");
    }
}

#[test]
fn the_probe_does_not_repeat_a_password_in_a_mistyped_option() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let port = server.port();
    let url = format!("redis://probe:{PASSWORD}@127.0.0.1:{port}");
    for mistake in [format!("--pass={PASSWORD}"), format!("-a unquoted {PASSWORD}"), url] {
        let (passes, said) = probe(&format!("-p {port} {mistake}"), None, "");
        assert!(!passes && said.contains("check its options") && !said.contains(PASSWORD), "{said}");
    }
}
