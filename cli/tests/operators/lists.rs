//! Lists that do not fit the servers' sets. Every command names the way out, and it works as printed.

use std::path::Path;
use std::process::Command;

use leasehold_test_servers::{RedisServers, Server, ServerOptions};

use crate::{leasehold, text};

/// Runs `leasehold` with these words. Returns whether it succeeded, and its output.
pub(crate) fn run(words: &str, endpoints: &str) -> (bool, String) {
    let output = leasehold(&Vec::from_iter(words.split_whitespace()), endpoints);
    (output.status.success(), text(&output))
}

/// The output of a command that must succeed.
#[track_caller]
pub(crate) fn succeed(words: &str, endpoints: &str) -> String {
    let (has_succeeded, told) = run(words, endpoints);
    assert!(has_succeeded, "{words}: {told}");
    told
}

/// The output of a command that must exit with 1.
#[track_caller]
pub(crate) fn fail(words: &str, endpoints: &str) -> String {
    let output = leasehold(&Vec::from_iter(words.split_whitespace()), endpoints);
    assert_eq!(output.status.code(), Some(1), "{words}: {}", text(&output));
    text(&output)
}

/// The move or the replacement that a message advises.
pub(crate) fn advised(told: &str) -> &str {
    told.split('`')
        .find(|part| {
            ["move", "replace"].iter().any(|verb| part.starts_with(&format!("leasehold members {verb} ")))
        })
        .unwrap_or_else(|| panic!("{told}"))
}

/// Runs a command in a shell that has only these settings.
pub(crate) fn paste(command: &str, settings: &[(&str, &str)]) {
    let folder = Path::new(env!("CARGO_BIN_EXE_leasehold")).parent().unwrap();
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).env_clear().env("LEASEHOLD_CONFIG", "/dev/null");
    shell.env("PATH", folder).envs(settings.iter().copied());
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{command}: {}", text(&output));
}

#[test]
fn sets_of_one_are_refused_until_the_advised_command_unites_them() {
    let servers = RedisServers::start().unwrap();
    let list = servers.urls().join(",");
    for url in servers.urls() {
        assert!(run("members new --max-ttl 3", &url).0);
    }
    let (has_run, error) = run("run job -- true", &list);
    assert!(!has_run && error.matches("separate sets").count() == 1, "{error}");
    for words in ["members show", "members new", "status", "doctor", "elect job -- true"] {
        let (has_succeeded, told) = run(words, &list);
        assert_eq!((has_succeeded, advised(&told)), (false, advised(&error)), "{words}: {told}");
    }
    paste(advised(&error), &[]);
    assert!(run("run job --wait 30s -- true", &list).0);
    let (_, shown) = run("members show", &list);
    assert!(
        shown.contains("the longest TTL is 3 s") && shown.contains("of 3 members vote: a majority"),
        "{shown}"
    );
}

#[test]
fn a_longer_list_keeps_working_and_every_command_says_how_to_grow_the_set() {
    let servers = RedisServers::start().unwrap();
    let list = servers.urls().join(",");
    assert!(run("members new", &servers.urls()[1]).0);
    let (has_run, warning) = run("run job --nonblock -- true", &list);
    assert!(has_run, "{warning}");
    for (words, succeeds) in
        [("members show", true), ("status", true), ("members new", false), ("doctor", false)]
    {
        let (has_succeeded, told) = run(words, &list);
        assert_eq!((has_succeeded, advised(&told)), (succeeds, advised(&warning)), "{words}: {told}");
        assert!(!told.contains("a majority") && !told.contains("--wait"), "{words}: {told}");
    }
    paste(advised(&warning), &[]);
    assert!(run("members show", &list).1.contains("of 3 members vote"));
}

#[test]
fn the_advised_command_has_unlisted_members_the_database_and_the_namespace_but_no_password() {
    let servers =
        [(); 4].map(|()| Server::start(ServerOptions::default().setting("databases", "4")).unwrap());
    let urls = servers.each_ref().map(|server| {
        server.command(&["CONFIG", "SET", "requirepass", "hunter2"]).unwrap();
        format!("redis://:hunter2@127.0.0.1:{}/3", server.port())
    });
    let run =
        |words: &str, urls: &[String]| run(&format!("{words} --namespace shop:{{eu}}"), &urls.join(","));
    assert!(run("members new", &urls[..3]).0 && run("members new", &urls[3..]).0);
    let (_, told) = run("members show", &urls[1..]);
    assert!(!told.contains("hunter2") && told.contains("LEASEHOLD_PASSWORD"), "{told}");
    let (_, denied) = self::run(&advised(&told)["leasehold".len()..].replace('\'', ""), "");
    assert!(denied.contains("NOAUTH") && !denied.contains("does not answer"), "{denied}");
    paste(advised(&told), &[("LEASEHOLD_PASSWORD", "hunter2")]);
    assert!(run("members show", &urls[1..]).1.contains("of 3 members vote"));
}

#[test]
fn a_member_that_was_replaced_only_in_the_list_is_named_in_the_advised_command() {
    let servers = [(); 4].map(|()| Server::start(ServerOptions::default()).unwrap());
    let urls = servers.each_ref().map(Server::url);
    let (old, new) = (urls[..3].join(","), urls[1..].join(","));
    assert!(run("members new", &old).0);
    let (has_moved, told) = run(&format!("members move --to {new}"), &new);
    assert!(!has_moved && told.contains("name it in --endpoints"), "{told}");
    let (has_majority, shown) = run("members show", &new);
    assert!(
        has_majority && shown.contains("2 of 3 members vote") && !shown.contains("quarantine"),
        "{shown}"
    );
    assert_eq!(advised(&run("doctor", &new).1), advised(&shown));
    assert!(
        advised(&shown).contains("members replace") && advised(&told) == advised(&shown),
        "{told}{shown}"
    );
    paste(advised(&shown), &[]);
    let shown = succeed("members show", &new);
    assert!(shown.contains("3 of 3 members vote") && !shown.contains('`'), "{shown}");
}

#[test]
fn the_minority_of_another_set_is_shown_without_a_vote() {
    let sets = [(); 2].map(|()| RedisServers::start().unwrap());
    let [own, other] = sets.each_ref().map(RedisServers::urls);
    assert!(run("members new", &own.join(",")).0 && run("members new", &other.join(",")).0);
    let (has_majority, shown) = run("members show", &[&*other[0], &own[0], &own[1]].join(","));
    assert!(has_majority && shown.contains("2 of 3 members vote"), "{shown}");
}

#[test]
fn an_even_list_is_not_declared_new_and_gets_no_move_that_changes_nothing() {
    let servers = RedisServers::start().unwrap();
    let (one, two) = (&servers.urls()[0], servers.urls()[..2].join(","));
    assert!(!run("members new", &two).0);
    assert!(run("run job --auto-create on --nonblock -- true", one).1.contains("in quarantine"));
    let (_, shown) = run("members show", &two);
    assert!(shown.contains("an odd number") && !shown.contains("--to"), "{shown}");
}

#[test]
fn commands_warn_if_they_leave_members_out() {
    let servers = RedisServers::start().unwrap();
    let list = servers.urls().join(",");
    let move_all = format!("members move --auto-create on --to {list}");
    assert!(succeed(&move_all, &list).contains("warning: the old endpoints have no set"));
    assert!(!succeed(&move_all, &list).contains("warning"));
    assert!(succeed("members forget", &servers.urls()[0]).contains("warning: their set has more members"));
    assert!(!succeed("members forget", &list).contains("warning"));
}

#[test]
fn of_two_declarations_at_once_the_longer_list_succeeds_only_with_its_whole_set() {
    let servers = RedisServers::start().unwrap();
    let (one, list) = (&servers.urls()[2], servers.urls().join(","));
    let (has_succeeded, told) = std::thread::scope(|scope| {
        scope.spawn(|| run("members new", one));
        run("members new", &list)
    });
    let (_, shown) = run("members show", &list);
    assert_eq!(has_succeeded, shown.contains("3 of 3 members vote"), "{told}{shown}");
}
