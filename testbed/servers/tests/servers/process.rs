//! Tests that a process is paused and ended together with what it has started.
#![cfg(target_os = "linux")]

use std::io::{BufRead as _, BufReader, ErrorKind};
use std::os::unix::process::ExitStatusExt as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use leasehold_test_servers::{NotReady, Process, Signal};

const SOON: Duration = Duration::from_secs(30);

/// Starts a script, and returns its first line too.
fn shell(script: &str) -> (Process, String) {
    let mut command = Command::new("sh");
    command.args(["-c", script]).stdin(Stdio::null()).stdout(Stdio::piped());
    let mut process = Process::start(command).unwrap();
    let mut line = String::new();
    BufReader::new(process.take_stdout().unwrap()).read_line(&mut line).unwrap();
    (process, line.trim_end().to_owned())
}

/// Waits until a process has one of the kernel's states. One that is gone has the state `X`.
#[track_caller]
fn await_state(pid: &str, states: &str) {
    let start = Instant::now();
    loop {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        let state = stat.rsplit_once(") ").map_or("X", |(_, rest)| &rest[..1]);
        if states.contains(state) {
            return;
        }
        assert!(start.elapsed() < SOON, "{pid} is in state {state}, not one of {states}");
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn children_are_paused_resumed_and_killed_too_even_in_a_session_of_their_own() {
    for launcher in ["", "setsid"] {
        let (process, child) = shell(&format!("{launcher} sh -c 'echo $$; exec sleep 600' & wait"));
        process.pause().unwrap();
        assert!(process.is_paused().unwrap());
        await_state(&child, "T");
        process.resume().unwrap();
        assert!(!process.is_paused().unwrap());
        await_state(&child, "S");
        drop(process);
        await_state(&child, "ZX");
    }
}

#[test]
fn a_process_that_ends_by_itself_keeps_its_status_and_leaves_nothing_behind() {
    let (mut process, orphan) = shell("sleep 600 & echo $!; exit 7");
    assert_eq!(process.wait_within(SOON).unwrap().unwrap().code(), Some(7));
    await_state(&orphan, "ZX");
    assert_eq!(process.kill().unwrap().code(), Some(7));
    assert_eq!(process.pause().unwrap_err().kind(), ErrorKind::NotFound);
}

#[test]
fn a_paused_process_may_clean_up_and_a_stubborn_one_is_killed() {
    let (mut polite, _) = shell("trap 'exit 3' TERM; echo; sleep 600 & wait");
    polite.pause().unwrap();
    assert_eq!(polite.stop(Signal::TERM, SOON).unwrap().code(), Some(3));
    let (mut stubborn, _) = shell("trap '' TERM; echo; exec sleep 600");
    assert_eq!(stubborn.stop(Signal::TERM, Duration::from_millis(50)).unwrap().signal(), Some(9));
}

#[test]
fn a_start_that_fails_shows_the_last_words() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new("sh");
    command.args(["-c", "echo no such option >&2; exit 2"]);
    let mut process = Process::start_logged(command, log.path()).unwrap();
    let error = process.await_ready(SOON, || Err("refused")).unwrap_err();
    assert!(matches!(error, NotReady::Ended(status) if status.code() == Some(2)), "{error}");
    assert_eq!(process.log_tail(), "  no such option");
}
