//! Tests a paused server: it accepts connections, but never replies.

use std::time::Duration;

use leasehold_test_servers::{CommandError, Server, ServerOptions};
use rustix::process::{Pid, Signal, kill_process};

/// `pause` must return only when the process has stopped. A later command then gets no reply, however fast
/// the server is.
#[test]
fn nothing_is_answered_once_pause_has_returned() {
    let server = Server::start(ServerOptions::default()).unwrap();
    for round in 0..20 {
        server.pause().unwrap();
        server.pause().unwrap();
        let answer = server.command_within(Duration::from_millis(5), &["INCR", "n"]);
        assert!(matches!(answer, Err(CommandError::Timeout { .. })), "round {round}: {answer:?}");
        server.resume().unwrap();
        assert_eq!(server.command(&["PING"]).unwrap().text(), Some("PONG"));
    }
}

#[test]
fn a_killed_server_cannot_be_paused() {
    let mut server = Server::start(ServerOptions::default()).unwrap();
    let pid = Pid::from_raw(server.pid().cast_signed()).unwrap();
    kill_process(pid, Signal::KILL).unwrap();
    let refused = format!("the server on port {} is not running: restart it first", server.port());
    assert_eq!(server.pause().unwrap_err().to_string(), refused);
    server.kill().unwrap();
    assert_eq!(server.resume().unwrap_err().to_string(), refused);
}
