//! Tests a server's own clock.

use leasehold_test_servers::{Server, ServerOptions};

#[test]
fn a_stopped_clock_stands_still_between_commands() {
    let server = Server::start(ServerOptions { own_clock: true, ..Default::default() }).unwrap();
    server.set_clock_rate(-1_000_000).unwrap();
    let first = server.ask("TIME").unwrap();
    for _ in 0..100 {
        assert_eq!(server.ask("TIME").unwrap(), first);
    }
}
