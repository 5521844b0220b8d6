//! Tests the functions for a single operation. They do the same as a batch with one operation, but reply with
//! just a number if everything went as requested.

use leasehold_proto::wire::{Arguments, BatchReply, Function};
use leasehold_proto::{Action, FencingToken, LeaseName, Operation, OwnerId, Reply};

use crate::library;
use crate::member::{ME, VotingServer, acquire, release};

fn now_us(subject: &VotingServer) -> u64 {
    subject.join(&leasehold_proto::JoinRequest::Look).server_time_us
}

fn proposing(name: &str, proposal: u64) -> Operation {
    let action = Action::Acquire { ttl_ms: 5_000, proposal };
    Operation { name: LeaseName::new(name).unwrap(), owner: OwnerId::new(0xa11ce), action }
}

/// The server's reply, without decoding.
fn word(subject: &VotingServer, operation: &Operation) -> String {
    let (function, arguments) =
        Arguments::encode_shortest(&library::space(), &subject.voter, std::slice::from_ref(operation));
    assert_ne!(function, Function::Run);
    let rest = arguments.iter().map(|argument| std::str::from_utf8(argument).unwrap());
    let rest: Vec<&str> = rest.collect();
    library::call(&subject.server, function.name(), &rest).unwrap().to_string()
}

#[test]
fn a_lock_that_is_taken_and_released_as_asked_costs_a_number_each() {
    let subject = VotingServer::start();
    let before_us = now_us(&subject);
    let proposal = before_us + 7;
    let clock_us: u64 = word(&subject, &proposing("job", proposal)).parse().unwrap();
    // With a single lock, the reply's clock has a resolution of a millisecond.
    let from_us = before_us / 1_000 * 1_000;
    assert!((from_us..from_us + 10_000_000).contains(&clock_us), "{clock_us} after {before_us}");
    assert_eq!(subject.holder("job"), Some((ME, FencingToken::new(proposal))));
    assert_eq!(word(&subject, &release("job")), "0");
    assert_eq!(subject.holder("job"), None);
}

#[test]
fn another_token_than_the_proposal_is_told() {
    let subject = VotingServer::start();
    let proposal = now_us(&subject);
    let fence = FencingToken::new(proposal);
    assert_eq!(subject.ask(proposing("job", proposal)), Reply::Granted { fence });
    subject.ask(release("job"));
    // Repeat the same proposal, and then use one that is far from the server's clock.
    let next = FencingToken::new(proposal + 1);
    assert_eq!(subject.ask(proposing("job", proposal)), Reply::Granted { fence: next });
    subject.ask(release("job"));
    let Reply::Granted { fence: last } = subject.ask(proposing("job", 0)) else { panic!("not granted") };
    assert!(last > next);
    assert_eq!(subject.holder("job"), Some((ME, last)));
}

#[test]
fn a_server_that_lost_its_memory_gives_no_vote_by_them() {
    let subject = VotingServer::start();
    subject.take("job");
    library::load(&subject.server);
    let lost = BatchReply::NotAdmitted("it restarted, or its data was replaced".into());
    assert_eq!(subject.run(&[acquire("job")]).unwrap(), lost);
    assert!(matches!(subject.ask(acquire("job")), Reply::Quarantined { .. }));
    assert_eq!(subject.ask(release("job")), Reply::Missing);
}

#[test]
fn a_release_with_a_queue_costs_a_number_too() {
    let subject = VotingServer::start();
    subject.take("job");
    let proposal = now_us(&subject);
    let action = Action::AcquireOrWait { ttl_ms: 5_000, proposal, ticket: proposal };
    let waiter = Operation { owner: OwnerId::new(0xb0b << 64), action, ..proposing("job", proposal) };
    assert!(matches!(subject.ask(waiter), Reply::Waiting { ahead: 0, .. }));
    assert_eq!(word(&subject, &release("job")), "0");
    assert_eq!(subject.holder("job"), None, "nobody listens");
    assert_eq!(library::waiters(&subject.server, "job"), 0);
}
