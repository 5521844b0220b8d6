//! Tests how a server starts.

use leasehold_test_servers::{Data, RedisServers, Server, ServerOptions, ServerProgram, StartError};

use crate::{VERSION, impostor};

#[test]
fn writes_only_into_its_own_directory_and_keeps_no_snapshot() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let setting = |name| server.command(&["CONFIG", "GET", name]).unwrap().to_string();
    let data = server.dir().join("data").canonicalize().unwrap();
    assert_eq!(setting("dir"), format!("[dir, {}]", data.display()));
    assert_eq!(setting("save"), "[save, ]");
    assert_eq!(setting("bind"), "[bind, 127.0.0.1]");
    assert_eq!(setting("maxmemory-policy"), "[maxmemory-policy, noeviction]");
}

#[test]
fn servers_takes_three_ports_in_a_row_when_given_the_first() {
    // Below the ports of outgoing connections. Linux gives those every second port, and keeps it for a minute after
    // they close, so a busy machine has no three in a row there.
    let start =
        |first| match RedisServers::start_with(ServerOptions { port: Some(first), ..Default::default() }) {
            Err(StartError::PortInUse(_)) => None,
            started => Some((first, started.unwrap())),
        };
    let (first, servers) = (23_000..24_000).step_by(3).find_map(start).expect("three free ports in a row");
    assert_eq!(servers.servers().each_ref().map(Server::port), [first, first + 1, first + 2]);
}

#[test]
fn a_node_that_refuses_a_bus_without_tls_is_allowed_one() {
    const GUARD: &str = "cluster-bus-port-protected-mode";
    let real = ServerProgram::find().unwrap();
    // As Redis 8.12 does.
    let body = format!(
        "grep -qx '{GUARD} no' \"$1\" || {{ echo '{GUARD} is enabled but tls-cluster is disabled'; exit 1; }}
        grep -v {GUARD} \"$1\" >known.conf && exec '{}' known.conf",
        real.path().display()
    );
    let (_dir, path) = impostor(VERSION, &body);
    let options = ServerOptions { program: Some(ServerProgram::at(path).unwrap()), ..Default::default() };
    Server::start(options.clone()).unwrap().restart(Data::Keep).unwrap();
    assert!(Server::start(options.setting(GUARD, "yes")).is_err(), "the caller's choice stays");
}
