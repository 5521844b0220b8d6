//! Tests that servers end with the process that started them.

use std::{env, io::Read, path::PathBuf, thread};
#[cfg(target_os = "linux")]
use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
};

use leasehold_test_servers::{RedisServers, Server, ServerOptions};
use rustix::process::{Pid, getpgid, test_kill_process};
#[cfg(target_os = "linux")]
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    process::{PidfdFlags, pidfd_open},
};

fn pid(server: &Server) -> Pid {
    Pid::from_raw(server.pid().cast_signed()).expect("a process id")
}

#[test]
fn drop_leaves_no_process_and_no_directory() {
    let mut servers = RedisServers::start().unwrap();
    servers.servers()[1].pause().unwrap();
    servers.server(2).kill().unwrap();
    let pids = servers.servers().each_ref().map(pid);
    let dirs: [PathBuf; 3] = servers.servers().each_ref().map(|server| server.dir().to_owned());
    test_kill_process(pids[0]).unwrap();
    assert!(dirs.iter().all(|dir| dir.is_dir()));

    drop(servers);
    for pid in pids {
        assert_eq!(test_kill_process(pid), Err(rustix::io::Errno::SRCH));
    }
    assert!(dirs.iter().all(|dir| !dir.exists()));
}

#[test]
#[ignore = "needs PostgreSQL: make trials"]
#[cfg(target_os = "linux")]
fn postgresql_leaves_no_shared_memory_even_if_it_was_paused() {
    use leasehold_test_servers::{PostgresServer, Tool};
    let Some(_) = Tool::Postgres.or_skip() else { return };
    let server = PostgresServer::start().unwrap();
    let segments = || std::fs::read_to_string("/proc/sysvipc/shm").unwrap();
    let creator = server.pid().unwrap().to_string();
    let is_its = |segment: &&str| segment.split_whitespace().nth(4) == Some(&creator);
    let own = || segments().lines().filter(is_its).count();
    let running = own();
    server.pause().unwrap();
    drop(server);
    assert_eq!(own(), running - 1);
}

#[test]
fn each_server_leads_a_process_group_of_its_own() {
    let server = Server::start(ServerOptions::default()).unwrap();
    assert_eq!(getpgid(Some(pid(&server))).unwrap(), pid(&server));
}

#[test]
fn a_server_outlives_the_thread_that_started_it() {
    // `join` waits until the thread has ended. The kernel would then kill its children.
    let mut server = thread::spawn(|| Server::start(ServerOptions::default()).unwrap()).join().unwrap();
    assert_eq!(server.command(&["PING"]).unwrap().text(), Some("PONG"));
    assert!(server.is_running().unwrap());
}

#[cfg(target_os = "linux")]
const HELPER: &str = "end::helper::hold_servers_until_killed";
const HELPER_MARK: &str = "LEASEHOLD_TEST_HOLDS_SERVERS";

#[cfg(target_os = "linux")]
#[test]
fn servers_die_with_a_killed_parent() {
    let mut parent = Command::new(env::current_exe().unwrap())
        .args(["--exact", HELPER, "--ignored", "--nocapture"])
        .env(HELPER_MARK, "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut line = String::new();
    BufReader::new(parent.stderr.take().unwrap()).read_line(&mut line).unwrap();
    let words: Vec<&str> = line.split_whitespace().collect();
    assert_eq!(words.len(), 6, "{line:?}");
    let servers: Vec<_> = words[..3]
        .iter()
        .map(|pid| pidfd_open(Pid::from_raw(pid.parse().unwrap()).unwrap(), PidfdFlags::empty()).unwrap())
        .collect();

    parent.kill().unwrap();
    parent.wait().unwrap();

    let bound = Timespec { tv_sec: 5, tv_nsec: 0 };
    for (server, pid) in servers.iter().zip(&words) {
        let mut ended = [PollFd::new(server, PollFlags::IN)];
        assert_eq!(poll(&mut ended, Some(&bound)).unwrap(), 1, "server {pid} outlived its killed parent");
    }
    for dir in &words[3..] {
        std::fs::remove_dir_all(dir).unwrap();
    }
}

mod helper {
    use super::*;

    /// Not a test, but the parent process for the test below, which kills it.
    #[test]
    #[ignore = "helper: other tests start it"]
    fn hold_servers_until_killed() {
        if env::var_os(HELPER_MARK).is_none() {
            return;
        }
        let servers = RedisServers::start().unwrap();
        servers.servers()[2].pause().unwrap(); // a stopped process must go, too
        let pids = servers.servers().each_ref().map(|server| server.pid().to_string());
        eprintln!(
            "{} {}",
            pids.join(" "),
            servers.servers().each_ref().map(|s| s.dir().display().to_string()).join(" ")
        );
        // Ends when the test that started this process ends, for any reason.
        std::io::stdin().read_to_end(&mut Vec::new()).unwrap();
    }
}
