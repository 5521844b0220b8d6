//! Tests which data a restarted server has.

use std::time::{Duration, Instant};

use leasehold_test_servers::{Data, Fault, Persistence, Proxy, Server, ServerOptions};

#[test]
fn without_persistence_nothing_is_kept() {
    let persistence = Persistence::None;
    let mut server = Server::start(ServerOptions { persistence, ..ServerOptions::default() }).unwrap();
    server.command(&["SET", "key", "value"]).unwrap();
    server.restart(Data::Keep).unwrap();
    assert!(server.command(&["GET", "key"]).unwrap().is_nil());
}

#[test]
fn old_data_is_the_first_part_of_what_there_was() {
    let mut server = Server::start(Fault::options()).unwrap();
    let proxy = Proxy::start(server.port()).unwrap();
    for number in 0..10 {
        server.command(&["SET", &format!("key:{number}"), "v"]).unwrap();
    }
    Fault::RestartedFromOldData.inject(&mut server, &proxy).unwrap();
    assert_eq!(server.command(&["GET", "key:0"]).unwrap().text(), Some("v"));
    assert!(server.command(&["GET", "key:9"]).unwrap().is_nil());
}

#[test]
fn a_server_that_ends_by_itself_is_seen() {
    let mut server = Server::start(ServerOptions::default()).unwrap();
    // The server ends without a reply, so the command fails.
    server.command(&["SHUTDOWN", "NOSAVE"]).unwrap_err();
    let deadline = Instant::now() + Duration::from_secs(5);
    while server.is_running().unwrap() {
        assert!(Instant::now() < deadline, "still running");
        std::thread::yield_now();
    }
    server.restart(Data::Keep).unwrap();
    assert_eq!(server.command(&["PING"]).unwrap().text(), Some("PONG"));
}
