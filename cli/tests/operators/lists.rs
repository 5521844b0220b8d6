//! Lists that do not fit the servers' sets. Every command names the way out, and it works as printed.

use std::path::Path;
use std::process::Command;

use leasehold_test_servers::{RedisServers, Server, ServerOptions};

use crate::{leasehold, text};

/// Runs `leasehold` with these words. Returns whether it succeeded, and its output.
fn run(words: &str, endpoints: &str) -> (bool, String) {
    let output = leasehold(&Vec::from_iter(words.split_whitespace()), endpoints);
    (output.status.success(), text(&output))
}

/// The move that a message advises.
fn advised(told: &str) -> &str {
    told.split('`')
        .find(|part| part.starts_with("leasehold members move "))
        .unwrap_or_else(|| panic!("{told}"))
}

/// Runs a command in a shell that has only these settings.
fn paste(command: &str, settings: &[(&str, &str)]) {
    let folder = Path::new(env!("CARGO_BIN_EXE_leasehold")).parent().unwrap();
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", command]).env_clear().env("PATH", folder).envs(settings.iter().copied());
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
    for words in
        ["members show", "members new", "members new --force", "status", "doctor", "elect job -- true"]
    {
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
    for (words, succeeds) in [
        ("members show", true),
        ("status", true),
        ("members new", false),
        ("members new --force", false),
        ("doctor", false),
    ] {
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
    paste(advised(&told), &[("LEASEHOLD_PASSWORD", "hunter2")]);
    assert!(run("members show", &urls[1..]).1.contains("of 3 members vote"));
}
