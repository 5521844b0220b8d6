//! Tests how a server starts.

use std::net::Ipv4Addr;

use leasehold_test_servers::{RedisServers, Server, ServerOptions};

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
    // Three free ports in a row, unless another program takes one of them first. Then try others.
    let outcomes = (0..20).map(|_| {
        let probe = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let first = probe.local_addr().unwrap().port();
        drop(probe);
        (first, RedisServers::start_with(ServerOptions { port: Some(first), ..Default::default() }))
    });
    let (first, servers) =
        outcomes.into_iter().find_map(|(first, servers)| Some((first, servers.ok()?))).unwrap();
    assert_eq!(servers.servers().each_ref().map(Server::port), [first, first + 1, first + 2]);
}
