//! Tests the starts and marks of scheduled jobs on a server that evicts keys, also beside clients that write marks by `SET`.

use leasehold_proto::name::marked;
use leasehold_proto::{Action, FencingToken, Operation, Reply};
use leasehold_test_servers::ServerOptions;

use crate::library::{self, SPACE};
use crate::member::{VotingServer, operation};

const START_MS: u32 = 900_000;
pub(crate) const ABSENT: Reply = Reply::Granted { fence: FencingToken::new(0) };
pub(crate) const UNKNOWN: Reply = Reply::Quarantined { left_ms: 0 };

pub(crate) fn last_start(name: &str) -> Operation {
    operation(name, Action::LastStart { period_ms: START_MS })
}

pub(crate) fn start(subject: &VotingServer, name: &str) {
    subject.take(name);
    assert!(matches!(
        subject.ask(operation(name, Action::RecordStart { period_ms: START_MS })),
        Reply::Granted { .. }
    ));
}

fn mark(mark: &str) -> Operation {
    let of_job = last_start("job");
    Operation { name: marked(&of_job.name, mark), ..of_job }
}

fn write(subject: &VotingServer, mark: &str, ttl_ms: &str) {
    library::call(&subject.server, "lh_write", &[SPACE, &format!("lh:started:job@{mark}"), "1", ttl_ms])
        .unwrap();
}

/// A cache on which a new client has started the job, and which has evicted its records since.
fn started() -> VotingServer {
    let subject = VotingServer::cache();
    start(&subject, "job");
    write(&subject, "tick", "1500000");
    write(&subject, "open", "1900000");
    subject.server.evict_all().unwrap();
    subject
}

#[test]
fn a_start_and_its_marks_outlast_evictions_until_they_are_written_again() {
    let subject = started();
    for _ in 0..2 {
        let replies = [last_start("job"), mark("tick"), mark("open")].map(|read| subject.ask(read));
        assert_eq!(replies, [900_000, 1_500_000, 1_900_000].map(|left_ms| Reply::Held { left_ms }));
        subject.server.evict_all().unwrap();
    }
    write(&subject, "open", "1");
    subject.server.step_clock(2).unwrap();
    assert_eq!([subject.ask(mark("open")), subject.ask(last_start("other"))], [ABSENT, ABSENT]);
}

#[test]
fn a_copy_does_not_bring_back_a_mark_that_an_old_client_has_deleted() {
    let subject = started();
    // Such a client reads with `l`, which today's never sends.
    let read = format!("FCALL lh_run 0 {SPACE} {} l job@open {:032x} {START_MS}", subject.voter, 7);
    assert!(subject.server.ask(&read).unwrap().ends_with(", 1900000]"));
    subject.command(&["SET", "lh:started:job@open", "1", "PX", "1"]);
    subject.server.step_clock(2).unwrap();
    assert_eq!(subject.ask(mark("open")), ABSENT);
}

#[test]
fn the_marks_of_an_old_clients_start_win_and_its_evicted_tick_is_unknown() {
    let subject = started();
    start(&subject, "job");
    for name in ["tick", "open"] {
        subject.command(&["SET", &format!("lh:started:job@{name}"), "1", "PX", "700"]);
        assert_eq!(subject.ask(mark(name)), Reply::Held { left_ms: 700 });
    }
    subject.server.evict_all().unwrap();
    assert_eq!([subject.ask(mark("tick")), subject.ask(mark("open"))], [UNKNOWN, ABSENT]);
}

#[test]
fn a_start_that_predates_the_copies_is_unknown_after_a_loss() {
    let subject = VotingServer::with_still_clock(ServerOptions::default());
    start(&subject, "job");
    subject.server.ask("CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru").unwrap();
    for _ in 0..2 {
        subject.server.step_clock(40_000).unwrap();
        assert_eq!(subject.ask(last_start("other")), ABSENT);
    }
    subject.server.evict_all().unwrap();
    assert_eq!(subject.ask(last_start("job")), UNKNOWN);
    subject.server.step_clock(START_MS.into()).unwrap();
    subject.server.evict_all().unwrap();
    assert_eq!(subject.ask(last_start("job")), ABSENT);
}
