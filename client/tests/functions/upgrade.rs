//! Tests that another version of the library takes over without a quarantine, if the old one passes its
//! memory on.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use leasehold_proto::server::library::{LIBRARY, LIBRARY_VERSION};
use leasehold_proto::{JoinRequest, Reply};
use leasehold_test_servers::Server;

use crate::library::{self, SPACE};
use crate::member::{VotingServer, extend, validate};

/// Sends commands over one connection, and reads a line of reply to each.
fn transaction(server: &Server, commands: &[&[&str]]) -> Vec<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", server.port())).unwrap();
    for command in commands {
        write!(stream, "*{}\r\n", command.len()).unwrap();
        for argument in *command {
            write!(stream, "${}\r\n{argument}\r\n", argument.len()).unwrap();
        }
    }
    BufReader::new(stream).lines().take(commands.len()).map(Result::unwrap).collect()
}

pub(crate) fn upgrade(server: &Server, text: &str) -> Vec<String> {
    transaction(
        server,
        &[
            &["MULTI"],
            &["FCALL", "lh_depart", "0", SPACE, "a nonce"],
            &["FUNCTION", "LOAD", "REPLACE", text],
            &["FCALL", "lh_arrive", "0", SPACE, "a nonce"],
            &["EXEC"],
        ],
    )
}

#[test]
fn an_upgrade_in_one_transaction_keeps_votes_and_quarantines() {
    let subject = VotingServer::start();
    let fence = subject.take("job");
    assert_eq!(
        upgrade(&subject.server, library::next_version().text),
        ["+OK", "+QUEUED", "+QUEUED", "+QUEUED", "*3"]
    );
    assert_eq!(subject.join(&JoinRequest::Look).library_version, LIBRARY_VERSION + 1);
    assert_eq!(subject.quarantine(), None);
    assert_eq!(subject.ask(extend("job", fence)), Reply::Granted { fence });
    assert_eq!(subject.command(&["EXISTS", "lh:handover"]), "0");

    subject.command(&["SET", "lh:member", "another"]);
    assert!(subject.quarantine().is_some());
    upgrade(&subject.server, LIBRARY);
    assert_eq!(subject.quarantine().as_deref(), Some("older data returned"), "a quarantine goes on");
}

/// It would take the record, and drop every lock.
#[test]
fn library_16_takes_nothing_over_and_goes_into_quarantine() {
    let subject = VotingServer::start();
    subject.take("job");
    upgrade(&subject.server, library::released(16).text);
    assert_eq!(subject.join(&JoinRequest::Look).library_version, 16);
    assert!(subject.quarantine().is_some());
}

/// Several applications may share servers, each with a user for its own keys.
#[test]
fn an_upgrade_by_a_user_who_may_not_read_the_record_keeps_it_all_the_same() {
    let subject = VotingServer::start();
    let fence = subject.take("job");
    subject.command(&["ACL", "SETUSER", "pay", "on", ">word", "~pay:*", "&pay:*", "+@all"]);
    let space = "pay@0";
    let answers = transaction(
        &subject.server,
        &[
            &["AUTH", "pay", "word"],
            &["MULTI"],
            &["FCALL", "lh_depart", "0", space, "a nonce"],
            &["FUNCTION", "LOAD", "REPLACE", LIBRARY],
            &["FCALL", "lh_arrive", "0", space, "a nonce"],
            &["EXEC"],
        ],
    );
    assert_eq!(answers.last().unwrap(), "*3");
    assert_eq!(subject.quarantine(), None);
    assert_eq!(subject.ask(extend("job", fence)), Reply::Granted { fence });
}

#[test]
fn a_library_reads_the_record_of_the_next_version() {
    let subject = VotingServer::start();
    upgrade(&subject.server, library::next_version().text);
    // The next version adds a field to the record.
    subject.command(&["FLUSHALL"]);
    subject.quarantine();
    assert!(subject.command(&["GET", "lh:member"]).contains("color=red"));
    library::load(&subject.server);
    let restarted = "it restarted, or its data was replaced";
    assert_eq!(subject.quarantine().as_deref(), Some(restarted), "it is the same member, without a memory");
}

#[test]
fn a_text_that_cannot_be_loaded_changes_nothing() {
    let subject = VotingServer::start();
    let fence = subject.take("job");
    upgrade(&subject.server, "#!lua name=leasehold\nnonsense");
    assert_eq!(subject.quarantine(), None);
    assert_eq!(subject.ask(validate("job")), Reply::Granted { fence });
}

#[test]
fn whatever_happens_between_departure_and_arrival_costs_a_quarantine() {
    let subject = VotingServer::start();
    assert_eq!(library::call(&subject.server, "lh_depart", &[SPACE, "a nonce"]).unwrap().integer(), Some(1));
    assert!(subject.quarantine().is_some(), "without its memory the library does not vote");
    assert_eq!(library::call(&subject.server, "lh_arrive", &[SPACE, "a nonce"]).unwrap().integer(), Some(0));
    assert!(subject.quarantine().is_some());
}

#[test]
fn an_arrival_that_nobody_prepared_takes_nothing_over() {
    let subject = VotingServer::start();
    library::load(&subject.server);
    assert_eq!(library::call(&subject.server, "lh_arrive", &[SPACE, "a nonce"]).unwrap().integer(), Some(0));
    assert!(subject.quarantine().is_some());
}
