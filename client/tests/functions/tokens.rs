//! Tests the mark of tokens, which is all that a lease writes to the data.

use leasehold_proto::{Action, FencingToken, JoinRequest, Reply};
use leasehold_test_servers::{Data, Fsync, Persistence, ServerOptions};

use crate::member::{VotingServer, acquire, extend, operation, release};

fn lasting() -> VotingServer {
    let persistence = Persistence::AppendOnly(Fsync::Always);
    VotingServer::with_still_clock(ServerOptions { persistence, ..ServerOptions::default() })
}

/// Acquires a lock with the server's time as the proposal. Returns by how much its token is larger.
fn take_now(subject: &VotingServer, name: &str) -> (FencingToken, u64) {
    let proposal = subject.join(&JoinRequest::Look).server_time_us;
    let reply = subject.ask(operation(name, Action::Acquire { ttl_ms: 5_000, proposal }));
    let Reply::Granted { fence } = reply else { panic!("{reply:?}") };
    (fence, fence.get() - proposal)
}

#[test]
fn leases_write_to_the_append_only_file_once_a_second() {
    let subject = lasting();
    let size = || {
        let info = subject.command(&["INFO", "persistence"]);
        info.lines()
            .find_map(|line| line.strip_prefix("aof_current_size:")?.trim().parse::<u64>().ok())
            .unwrap()
    };
    let before = size();
    for _ in 0..10 {
        subject.fill(1, |name| vec![acquire(name), extend(name, FencingToken::new(1))]);
        subject.pass(6_000);
    }
    assert!((500..2_000).contains(&(size() - before)), "{} bytes", size() - before);
}

#[test]
fn tokens_grow_after_a_restart_with_a_clock_that_was_set_back() {
    for is_flushed in [false, true] {
        let mut subject = lasting();
        take_now(&subject, "other");
        subject.pass(999);
        let (last, _) = take_now(&subject, "job");
        assert!(subject.command(&["GET", "lh:fence:max"]) < last.to_string(), "the mark lags");
        if is_flushed {
            subject.command(&["FLUSHALL"]);
            subject.ask(release("job"));
            assert_eq!(subject.quarantine(), None);
        }
        subject.server.step_clock(-3_600_000).unwrap();
        subject.server.restart(Data::Keep).unwrap();
        subject.join(&JoinRequest::Look);
        subject.pass(40_000);
        assert!(subject.take("job") > last);
    }
}

/// A token that differs from its proposal costs a second round trip.
#[test]
fn neither_a_flush_nor_restarts_make_tokens_run_ahead_of_the_clock() {
    let mut subject = lasting();
    take_now(&subject, "job");
    subject.command(&["DEL", "lh:member"]);
    assert_eq!(take_now(&subject, "other").1, 0);
    for _ in 0..2 {
        subject.server.restart(Data::Keep).unwrap();
        subject.join(&JoinRequest::Look);
    }
    subject.pass(32_000);
    assert_eq!(take_now(&subject, "job").1, 0);
}

#[test]
fn a_record_that_returns_with_a_slightly_later_expiry_shortens_no_lock() {
    let subject = lasting();
    let expiry: u64 = subject.command(&["PEXPIRETIME", "lh:member"]).parse().unwrap();
    subject.command(&["PEXPIREAT", "lh:member", &(expiry + 50).to_string()]);
    subject.join(&JoinRequest::Look);
    subject.server.step_clock(60).unwrap();
    subject.take("job");
    subject.pass(5_000);
    assert!(subject.holder("job").is_some());
}
