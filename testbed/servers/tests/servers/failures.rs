//! Tests that a failed start explains the reason and the remedy.

use std::{
    net::{Ipv4Addr, TcpListener},
    path::PathBuf,
    time::{Duration, Instant},
};

use crate::{VERSION, impostor};
use leasehold_test_servers::{Server, ServerOptions, ServerProgram, StartError};

#[test]
fn a_taken_port_is_named() {
    let theirs = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let port = theirs.local_addr().unwrap().port();
    let error = Server::start(ServerOptions { port: Some(port), ..Default::default() }).unwrap_err();
    assert!(matches!(error, StartError::PortInUse(taken) if taken == port), "{error}");
    assert!(error.to_string().starts_with(&format!("port {port} on 127.0.0.1 is in use")), "{error}");
}

#[test]
fn when_somebody_else_is_quicker_other_ports_are_tried_a_bounded_number_of_times() {
    let (dir, path) =
        impostor(VERSION, "echo tried >>\"${0%/*}/tries\"; echo 'bind: Address already in use'; exit 1");
    let tries = dir.path().join("tries");
    let program = Some(ServerProgram::at(path).unwrap());
    let error = Server::start(ServerOptions { program, ..Default::default() }).unwrap_err();
    assert!(matches!(error, StartError::PortInUse(_)), "{error}");
    assert_eq!(std::fs::read_to_string(tries).unwrap().lines().count(), 5);
}

#[test]
fn a_setting_the_server_does_not_know_shows_its_own_words() {
    let error = Server::start(ServerOptions::default().setting("no-such-setting", "1")).unwrap_err();
    assert!(error.to_string().contains("ended at once (exit status: 1)"), "{error}");
    // The wording depends on the version, but every version quotes the line.
    assert!(error.to_string().contains("'no-such-setting 1'"), "{error}");
}

#[test]
fn the_log_of_a_failed_start_shows_no_password() {
    let (_dir, path) = impostor(VERSION, "grep requirepass \"$1\"; exit 1");
    let program = Some(ServerProgram::at(path).unwrap());
    let options = ServerOptions { program, ..Default::default() }.setting("requirepass", "s3cret");
    let error = Server::start(options).unwrap_err().to_string();
    assert!(error.contains("requirepass ***") && !error.contains("s3cret"), "{error}");
}

#[test]
fn a_program_that_never_answers_is_given_up_and_ended() {
    let (_dir, path) = impostor(VERSION, "echo still thinking; exec sleep 600");
    let timeout = Duration::from_secs(2);
    let options = ServerOptions {
        program: Some(ServerProgram::at(path).unwrap()),
        start_timeout: timeout,
        ..Default::default()
    };
    let started = Instant::now();
    let error = Server::start(options).unwrap_err();
    assert!(started.elapsed() >= timeout);
    let text = error.to_string();
    assert!(text.contains("did not answer within 2s") && text.contains("still thinking"), "{text}");
}

#[test]
fn old_and_foreign_programs_are_refused() {
    let refusal = |path: PathBuf| ServerProgram::at(path).unwrap_err().to_string();
    let (_dir, old) = impostor("Redis server v=6.2.14 sha=00000000:0", "exit 1");
    assert!(refusal(old).contains("is version 6.2.14, but 7.0 is the oldest"));
    let (_dir, foreign) = impostor("sleep (GNU coreutils) 9.1", "exit 1");
    assert!(refusal(foreign).contains("answers --version with \"sleep (GNU coreutils) 9.1\""));
    let (_dir, unknown) = impostor("Redis server v=unstable sha=00000000:0", "exit 1");
    assert!(refusal(unknown).contains("is version unstable"));
    assert!(refusal("/nonexistent/redis-server".into()).contains("does not run"));
}

#[test]
fn a_refused_command_is_named() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let error = server.command(&["INCR"]).unwrap_err();
    assert!(error.to_string().contains("refused INCR: ERR wrong number of arguments"), "{error}");
}

#[cfg(target_os = "linux")]
#[test]
fn a_server_without_a_clock_of_its_own_says_so() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let error = server.step_clock(1).unwrap_err();
    assert!(error.to_string().contains("own_clock"), "{error}");
}
