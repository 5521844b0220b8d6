//! A move from the wrong list, or from the shell's history, does no harm.

use leasehold_test_servers::{RedisServers, Server, ServerOptions};

use crate::lists::{fail, run, succeed};
use crate::servers::forget_start;

const KEPT: &str = "have this set already";

/// The id of a server's set.
fn set_of(server: &Server) -> String {
    server
        .ask("GET lh:member")
        .unwrap()
        .split(' ')
        .find(|field| field.starts_with("set="))
        .unwrap()
        .to_owned()
}

#[test]
fn a_move_from_a_list_without_a_set_is_refused_unless_clients_create_sets() {
    let new = RedisServers::start().unwrap();
    let urls = new.urls().join(",");
    let words = format!("members move --to {urls}");
    let told = fail(&words, &urls);
    assert!(told.contains("have no set") && told.contains("has changed nothing"), "{told}");
    assert!(new.servers().iter().all(|server| set_of(server) == "set=-"));
    assert!(succeed(&format!("{words} --auto-create on"), &urls).contains("warning: the old endpoints"));
}

#[test]
fn a_finished_move_keeps_its_set_and_still_saves_and_copies() {
    let options = ServerOptions::default().setting("save", "3600 1");
    let (old, new) = (RedisServers::start().unwrap(), RedisServers::start_with(options).unwrap());
    let (urls, words) =
        (old.urls().join(","), format!("members move --max-ttl 10 --to {}", new.urls().join(",")));
    succeed("members new", &urls);
    succeed("run report --min-interval 1d -- true", &urls);
    assert!(!succeed(&words, &urls).contains(KEPT));
    let (first, set) = (&new.servers()[0], set_of(&new.servers()[0]));
    // As if the command had died just after the start.
    new.servers().iter().for_each(|server| forget_start(server, "report"));
    first.ask("CONFIG RESETSTAT").unwrap();

    let told = succeed(&words, &urls);
    assert!(told.contains(KEPT) && !told.contains("all leases end") && set_of(first) == set, "{told}");
    assert!(!first.says("INFO persistence", "rdb_saves:0") && first.says("GET lh:started:report", "period="));
}

#[test]
fn a_repeated_move_copies_jobs_to_a_set_that_grants_already() {
    let [old, new] = [(); 2].map(|()| Server::start(ServerOptions::default()).unwrap());
    succeed("members new", &old.url());
    succeed("run report --min-interval 1d -- true", &old.url());
    succeed("members new", &new.url());
    let words = format!("members move --to {}", new.url());
    succeed(&words, &old.url());
    // Stands for the end of the quarantine.
    new.ask("FLUSHALL").unwrap();
    new.ask("FUNCTION FLUSH").unwrap();
    succeed("members new", &new.url());
    assert!(succeed(&words, &old.url()).contains("the new endpoints grant leases"));
    assert!(new.says("GET lh:started:report", "period="));
}

#[test]
fn other_options_another_old_set_or_the_same_list_make_a_new_set() {
    let (servers, stranger) =
        (RedisServers::start().unwrap(), Server::start(ServerOptions::default()).unwrap());
    let (first, urls) = (servers.urls()[0].clone(), servers.urls().join(","));
    succeed("members new", &first);
    succeed("members new", &stranger.url());
    for (from, ttl_s, is_kept) in [
        (&first, 30, false),
        (&first, 30, true),
        (&first, 5, false),
        (&urls, 5, false),
        (&stranger.url(), 5, false),
    ] {
        let before = set_of(&servers.servers()[0]);
        let told = succeed(&format!("members move --max-ttl {ttl_s} --to {urls}"), from);
        assert_eq!(
            [told.contains(KEPT), set_of(&servers.servers()[0]) == before],
            [is_kept; 2],
            "{from}: {told}"
        );
    }
}

#[test]
fn a_silent_old_server_may_vote_in_another_set_until_it_is_named_as_gone() {
    let [mut old, new] = [(); 2].map(|()| Server::start(ServerOptions::default()).unwrap());
    let words = format!("members move --to {}", new.url());
    succeed("members new", &old.url());
    succeed(&words, &old.url());
    old.kill().unwrap();
    assert!(fail(&words, &old.url()).contains("has changed nothing"));
    assert!(succeed(&format!("{words} --gone 127.0.0.1:{}", old.port()), &old.url()).contains(KEPT));
}

#[test]
fn a_job_that_creates_a_set_says_so() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let told = [(); 2].map(|()| run("run job --auto-create on --wait 2s -- true", &server.url()).1);
    assert_eq!(told.each_ref().map(|told| told.contains("has created a set")), [true, false], "{told:?}");
}
