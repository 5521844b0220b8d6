//! Puts a server into a state, as clients and applications would.

use leasehold_test_servers::{Server, wait_until};

/// Runs operations of `lh_run` on this server alone. Returns their codes and values.
pub(crate) fn operate(server: &Server, operations: &str) -> String {
    let look = server.ask("FCALL lh_join 0 lh@0 look").unwrap();
    let voter = look.split(", ").nth(2).unwrap();
    let reply = server.ask(&format!("FCALL lh_run 0 lh@0 {voter} {operations}")).unwrap();
    reply.split_once(", ").unwrap().1.trim_end_matches(']').to_owned()
}

/// Gives an owner a lock for 30 s.
#[track_caller]
pub(crate) fn lock(server: &Server, name: &str, owner: &str, token: u64) {
    assert_eq!(operate(server, &format!("h {name} {owner} {token} 0 30000")), format!("1, {token}"));
}

/// Ends the record of a job's start, in the library's memory and in its key.
pub(crate) fn forget_start(server: &Server, job: &str) {
    server.ask(&format!("FCALL lh_write 0 lh@0 lh:started:{job} over 1")).unwrap();
    wait_until("the record has ended", || server.says(&format!("EXISTS lh:started:{job}"), "0")).unwrap();
}

/// Fills the memory so far that `doctor` objects, and the server still votes.
pub(crate) fn nearly_fill(server: &Server) {
    server.ask("SETRANGE filler 40000000 x").unwrap();
    let info = server.ask("INFO memory").unwrap();
    let used: u64 = info.lines().find_map(|line| line.strip_prefix("used_memory:")).unwrap().parse().unwrap();
    server.ask(&format!("CONFIG SET maxmemory {}", used * 100 / 94)).unwrap();
}
