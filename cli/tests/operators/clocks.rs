//! Moves and spreads refuse clocks under which tokens would fall, and no others. `doctor` finds what a stepped clock leaves behind.

use std::time::Duration;

use leasehold_test_servers::{ClusterShape, RedisCluster, RedisServers, Server, ServerOptions};

use crate::lists::run;
use crate::support::{Shell, Told as _};

fn options() -> ServerOptions {
    ServerOptions { own_clock: true, ..ServerOptions::default() }
}

fn step<'a>(servers: impl IntoIterator<Item = &'a Server>, by_ms: i64) {
    servers.into_iter().for_each(|server| server.step_clock(by_ms).unwrap());
}

#[test]
fn a_move_is_refused_until_its_quarantine_covers_the_lag() {
    let (old, new) = (RedisServers::start().unwrap(), RedisServers::start_with(options()).unwrap());
    let (urls, words) = (old.urls().join(","), format!("members move --to {}", new.urls().join(",")));
    assert!(run("members new", &urls).0);
    step(new.servers(), -60_000);
    let (has_moved, told) = run(&words, &urls);
    assert!(
        !has_moved && told.contains("tokens would fall") && told.contains("has changed nothing"),
        "{told}"
    );
    assert!(run("run job --nonblock -- true", &urls).0);

    step(new.servers(), 40_000);
    let (has_moved, told) = run(&words, &urls);
    assert!(has_moved && !told.contains("clock"), "{told}");
}

#[test]
fn a_member_whose_clock_is_ahead_can_be_replaced() {
    let (servers, spare) = (RedisServers::start_with(options()).unwrap(), Server::start(options()).unwrap());
    let (urls, [first, second, _]) = (servers.urls().join(","), servers.urls());
    assert!(run("members new", &urls).0);
    step(&servers.servers()[2..], 3_600_000);
    let (has_moved, told) = run(&format!("members move --to {first},{second},{}", spare.url()), &urls);
    assert!(has_moved && told.contains("s ahead"), "{told}");
}

#[test]
fn the_only_server_can_be_left_once_its_clock_is_corrected() {
    let [old, new] = [(); 2].map(|()| Server::start(options()).unwrap());
    step([&old], 3_600_000);
    assert!(run("members new", &old.url()).0);
    let words = format!("members move --to {}", new.url());
    let (has_moved, told) = run(&words, &old.url());
    assert!(!has_moved && told.contains("If the old ones are ahead, correct those"), "{told}");
    step([&old], -3_600_000);
    assert!(run(&words, &old.url()).0);
}

#[test]
fn a_spread_compares_each_new_set_with_each_old_one() {
    let shape =
        ClusterShape { primaries: 6, has_replicas: false, spares: 0, node_timeout: Duration::from_secs(600) };
    let cluster = RedisCluster::start(shape, &options()).unwrap();
    let is_refused = |words: &str| {
        let (has_succeeded, told) = run(words, &cluster.url());
        assert_eq!(has_succeeded, !told.contains("tokens would fall"), "{told}");
        !has_succeeded
    };
    // These get the first of two sets. The others have the URL's members.
    let step_first = |by_ms| step(cluster.nodes().iter().step_by(2), by_ms);
    assert!(!is_refused("members new"));
    step_first(-60_000);
    assert!(is_refused("members spread --sets 2"));
    step_first(60_000);
    assert!(!is_refused("members spread --sets 2"));
    // Listed sets grant for 10 s into the quarantine.
    step_first(25_000);
    assert!(is_refused("members spread --sets 1"));
}

#[test]
fn a_move_is_refused_if_no_majority_would_vote_and_warns_of_a_minority() {
    let servers = RedisServers::start_with(options()).unwrap();
    let (first, urls) = (servers.urls()[0].clone(), servers.urls().join(","));
    let words = format!("members move --max-ttl 1 --to {urls}");
    assert!(run("members new", &first).0);
    step(&servers.servers()[1..2], -3_000);
    step(&servers.servers()[2..], 3_000);
    let (has_moved, told) = run(&words, &first);
    assert!(
        !has_moved && told.contains("no majority of the new set") && told.contains("has changed nothing"),
        "{told}"
    );
    assert!(run("run job --nonblock -- true", &first).0);

    step(&servers.servers()[1..2], 3_000);
    let (has_moved, told) = run(&words, &first);
    assert!(has_moved && told.contains(&format!("{} will not vote", servers.servers()[2].port())), "{told}");
}

#[test]
fn members_whose_clocks_keep_them_from_voting_are_shown_so() {
    let servers = RedisServers::start_with(options()).unwrap();
    let urls = servers.urls().join(",");
    assert!(run("members new", &urls).0);
    step(&servers.servers()[1..2], -3_000);
    step(&servers.servers()[2..], 3_000);
    let (has_majority, told) = run("members show", &urls);
    assert!(
        !has_majority && told.contains("1 of 3 members vote") && told.matches("its clock is").count() == 2,
        "{told}"
    );
}

#[test]
fn doctor_shortens_a_start_that_a_step_back_has_prolonged() {
    const JOB: &str = "run report --min-interval 10m -- echo ran";
    let server = Server::start(options()).unwrap();
    let shell = Shell::new(server.url());
    step([&server], 3_600_000);
    shell.ok("members new");
    shell.ok(JOB).has("ran");
    step([&server], -3_600_000);
    shell.ok("doctor").has("its clock was ahead at the last start of job \"report\"");
    shell.ok("doctor").lacks("its clock was ahead");

    shell.exits(121, JOB).lacks("ran");
    step([&server], 660_000);
    shell.ok(JOB).has("ran");
}

#[test]
fn doctor_reports_tokens_that_are_ahead_of_the_clock() {
    const AHEAD: &str = "s ahead of its clock, which was stepped";
    let server = Server::start(options()).unwrap();
    let shell = Shell::new(server.url());
    step([&server], 3_600_000);
    shell.ok("members new");
    shell.ok("run job -- true");
    shell.fails("doctor").has("ahead of this machine's").lacks(AHEAD);
    step([&server], -3_600_000);
    shell.ok("doctor").has("its tokens are 35").has(AHEAD).has("keep their data");
}
