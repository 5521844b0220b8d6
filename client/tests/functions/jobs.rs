//! Tests the records of scheduled jobs, which are in memory and in keys.

use leasehold_proto::{Action, FencingToken, Operation, Reply};
use leasehold_test_servers::{Data, Fsync, Persistence, ServerOptions};

use crate::library::{self, SPACE};
use crate::member::{VotingServer, operation};

pub(crate) const START_MS: u32 = 900_000;
pub(crate) const STARTED: Reply = Reply::Held { left_ms: 900_000 };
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

fn mark(subject: &VotingServer, ttl_ms: &str) {
    library::call(&subject.server, "lh_write", &[SPACE, "lh:started:job", "marked", ttl_ms]).unwrap();
}

#[test]
fn a_start_outlasts_the_loss_of_its_key_and_an_older_key_until_it_is_written_again() {
    let subject = VotingServer::with_still_clock(ServerOptions::default());
    start(&subject, "job");
    mark(&subject, "900000");
    for command in
        ["DEL lh:started:job", "FLUSHALL", "SET lh:started:job older PX 5", "SET lh:started:job other"]
    {
        subject.server.ask(command).unwrap();
        assert_eq!(subject.ask(last_start("job")), STARTED, "{command}");
        assert_eq!(subject.command(&["GET", "lh:started:job"]), "marked", "clients read the key");
    }
    mark(&subject, "1");
    subject.server.step_clock(2).unwrap();
    assert_eq!(subject.ask(last_start("job")), ABSENT);
}

#[test]
fn a_key_that_lasts_longer_is_a_later_start() {
    let subject = VotingServer::with_still_clock(ServerOptions::default());
    mark(&subject, "5000");
    for command in ["SET lh:started:job later PX 900000", "FLUSHALL"] {
        subject.server.ask(command).unwrap();
        assert_eq!(subject.ask(last_start("job")), STARTED, "{command}");
    }
}

#[test]
fn after_a_restart_a_start_is_known_by_its_key_or_else_unknown() {
    let persistence = Persistence::AppendOnly(Fsync::Always);
    let mut subject =
        VotingServer::with_still_clock(ServerOptions { persistence, ..ServerOptions::default() });
    start(&subject, "job");
    start(&subject, "unread");
    subject.server.restart(Data::Keep).unwrap();
    assert!(subject.quarantine().is_some());
    assert_eq!(subject.ask(last_start("job")), STARTED);
    subject.command(&["FLUSHALL"]);
    assert_eq!([subject.ask(last_start("job")), subject.ask(last_start("unread"))], [STARTED, UNKNOWN]);
}
