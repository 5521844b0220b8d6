//! Tests how errors of servers become problems with remedies.

use leasehold_proto::advice::{Action, RedisCli};
use leasehold_proto::trouble::{Kind, Trouble};
use leasehold_proto::wire::call::CallError;
use leasehold_proto::wire::library_texts;

#[test]
fn text_of_the_function_library_is_taken_apart_at_its_last_colon() {
    let advice = library_texts::trouble("it is odd: port 7: detach it");
    assert_eq!(advice, Trouble::new("it is odd: port 7", "detach it"));
    let command = library_texts::trouble("it may evict locks: CONFIG SET maxmemory-policy noeviction");
    let expected = Action::Configure(RedisCli::default(), "maxmemory-policy noeviction".into()).into();
    assert_eq!((&*command.problem, command.remedy), ("it may evict locks", Some(expected)));
    for alone in ["", "a problem", "a problem: ", ": a remedy"] {
        assert_eq!(library_texts::trouble(alone), alone.into());
    }
}

#[test]
fn no_command_of_a_later_library_is_passed_on() {
    for words in ["run `leasehold members new --quick`", "say FCALL lh_new 0 lh@0"] {
        let told = library_texts::trouble(&format!("it is odd: {words}")).to_string();
        assert_eq!(told, "it is odd; with the newest version of the command, run `leasehold doctor`");
    }
}

#[test]
fn an_error_proves_that_nothing_ran_or_nothing_at_all() {
    let kind = |text| match CallError::of_server(text) {
        None => "unknown",
        Some(CallError::NoLibrary) => "no library",
        Some(CallError::Forbidden(_)) => "forbidden",
        Some(CallError::Unfit(_)) => "unfit",
        Some(CallError::OutOfMemory(_)) => "out of memory",
        Some(CallError::Refused(_)) => "refused",
        Some(CallError::Unknown(_)) => panic!("{text}"),
    };
    for (text, expected) in [
        ("ERR Function not found", "no library"),
        ("NOPERM User service has no permissions to run the 'fcall' command", "forbidden"),
        ("ERR ACL failure in script: User service has no permissions to run the 'get' command", "forbidden"),
        ("READONLY You can't write against a read only replica.", "unfit"),
        ("ERR unknown command 'FCALL', with args beginning with: 'lh_run' ", "unfit"),
        ("NOTREADY cluster mode is on: set cluster-enabled no", "unfit"),
        ("OOM command not allowed when used memory > 'maxmemory'.", "out of memory"),
        ("LOADING Redis is loading the dataset in memory", "refused"),
        ("ERR max number of clients reached", "refused"),
        ("ERR value is not an integer or out of range", "unknown"),
        ("WRONGTYPE Operation against a key holding the wrong kind of value", "unknown"),
        ("", "unknown"),
    ] {
        assert_eq!(kind(text), expected, "{text}");
    }
}

#[test]
fn every_refusal_has_a_remedy() {
    for code in
        ["READONLY", "NOPERM", "OOM", "WRONGPASS", "NOAUTH", "LOADING", "MISCONF", "BUSY", "NOREPLICAS"]
    {
        let error = CallError::of_server(&format!("{code} in the server's words")).unwrap();
        assert!(error.trouble().remedy.is_some(), "{error}");
    }
}

#[test]
fn a_servers_text_gets_its_kind_where_it_is_read() {
    for (text, kind) in [
        ("WRONGPASS invalid username-password pair or user is disabled.", Kind::Login),
        ("NOAUTH Authentication required.", Kind::Login),
        ("NOPERM User service has no permissions to run the 'fcall' command", Kind::Permission),
        ("ERR ACL failure in script: No permissions to access a key", Kind::Permission),
        ("MASTERDOWN Link with MASTER is down", Kind::Replica),
        ("NOTREADY cluster mode is on: name the whole cluster with the single URL", Kind::ClusterNode),
        ("ERR Library 'leasehold' already exists", Kind::LibraryExists),
        ("LOADING a certificate, NOAUTH", Kind::Other),
    ] {
        assert_eq!(CallError::of_server(text).unwrap().trouble().with_advice("any").kind, kind, "{text}");
    }
}
