//! The commands point out servers that would skip their wait in another one's place, and make none.

use leasehold_test_servers::{Proxy, Server, ServerOptions};

use crate::lists::run;

fn start() -> Server {
    Server::start(ServerOptions::default().setting("repl-diskless-sync-delay", "0")).unwrap()
}

#[test]
fn servers_that_cannot_form_a_set_are_not_declared() {
    let [primary, replica, other] = [(); 3].map(|()| start());
    replica.follow(&primary).unwrap();
    let alias = Proxy::start(other.port()).unwrap();
    let third = start();
    for (list, cause) in [
        (primary.url(), "it has a replica"),
        ([other.url(), alias.url(), third.url()].join(","), "same server"),
    ] {
        for words in ["members new", "members create"] {
            let (has_succeeded, told) = run(words, &list);
            assert!(!has_succeeded && told.contains(cause) && told.contains("has changed nothing"), "{told}");
        }
    }
    for server in [primary, other, third] {
        assert!(server.says("FCALL lh_join 0 lh@0 look", "no record of earlier votes"));
    }
}

#[test]
fn a_declaration_without_a_set_is_shown() {
    let server = start();
    let is_shown =
        || ["members show", "doctor"].map(|words| run(words, &server.url()).1.contains("it is declared new"));
    assert_eq!(is_shown(), [false; 2]);
    server.ask("FCALL lh_new 0").unwrap();
    assert_eq!(is_shown(), [true; 2]);
    assert!(run("run job --auto-create on --nonblock -- true", &server.url()).0);
    assert_eq!(is_shown(), [false; 2]);
}

#[test]
fn a_promoted_replica_gets_a_set_but_keeps_its_wait() {
    let [primary, promoted, its_replica] = [(); 3].map(|()| start());
    promoted.follow(&primary).unwrap();
    promoted.ask("REPLICAOF NO ONE").unwrap();
    its_replica.follow(&promoted).unwrap();
    let expect = |words: &str, succeeds: bool, text: &str| {
        let (has_succeeded, told) = run(words, &promoted.url());
        assert!(has_succeeded == succeeds && told.contains(text), "{words}: {told}");
        assert!(!told.contains("members new") && !told.contains("at once"), "{words}: {told}");
    };
    expect("doctor", false, "members create --failovers");
    expect("run job --nonblock -- true", false, "members create --failovers");
    expect("members new", false, "it has a replica");
    expect("members new --failovers", true, "cannot be declared new: it was promoted");
    expect("members show", false, "in quarantine");
    expect("members new", false, "was promoted");
}

#[test]
fn doctor_says_what_a_copy_must_do_wherever_a_member_has_another_address() {
    let server = start();
    assert!(run("members new", &server.url()).0);
    let alias = Proxy::start(server.port()).unwrap();
    for (url, is_noted) in
        [(server.url(), false), (server.url().replace("127.0.0.1", "localhost"), false), (alias.url(), true)]
    {
        let (is_well, told) = run("doctor", &url);
        assert_eq!((is_well, told.contains("restart the copy")), (true, is_noted), "{told}");
    }
}
