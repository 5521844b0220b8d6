//! What `doctor --wait` waits for.

use std::time::{Duration, Instant};

use leasehold_test_servers::{
    LinkDirection, LinkFault, Proxy, RedisServers, ReservedPort, Sentinel, Server, ServerOptions, wait_until,
};

use crate::lists::{fail, run, succeed};
use crate::servers::nearly_fill;
use crate::support::{Shell, Told as _};

#[test]
fn a_problem_that_keeps_nobody_from_voting_is_reported_at_once() {
    let servers = RedisServers::start().unwrap();
    let shell = Shell::new(servers.urls().join(","));
    shell.ok("members new");
    nearly_fill(&servers.servers()[0]);
    let begun = Instant::now();
    shell.fails("doctor --wait 600").has("% full").lacks("waiting for");
    assert!(begun.elapsed() < Duration::from_secs(300));
}

#[test]
fn declared_servers_without_a_set_are_said_to_be_expected() {
    let server = Server::start(ServerOptions::default()).unwrap();
    assert!(!fail("doctor --auto-create on", &server.url()).contains("expected"));
    server.ask("FCALL lh_new 0").unwrap();
    let told = fail("doctor --auto-create on", &server.url());
    assert!(
        told.contains("expected until the first client connects") && told.contains("if it is a spare"),
        "{told}"
    );
}

#[test]
#[ignore = "slow: make trials"]
fn it_does_not_approve_a_primary_that_a_sentinel_is_replacing() {
    let options = ServerOptions::default().setting("repl-diskless-sync-delay", "0");
    let [primary, replica] = [(); 2].map(|()| Server::start(options.clone()).unwrap());
    replica.follow(&primary).unwrap();
    let sentinel = Sentinel::start(&[("a", &primary)], Duration::from_secs(60)).unwrap();
    let url = sentinel.url("a");
    succeed("members new --failovers", &url);
    succeed("doctor --wait", &url);

    // The replica does not obey, so the failover lasts.
    replica.ask("ACL SETUSER default -slaveof -replicaof").unwrap();
    wait_until("the failover begins", || sentinel.command(&["SENTINEL", "FAILOVER", "a"]).is_ok()).unwrap();
    let (is_well, told) = run("doctor --wait 2", &url);
    assert!(!is_well && told.matches("a failover is in progress").count() == 2, "{told}");
}

#[test]
fn a_hung_sentinel_may_lead_a_failover_and_a_stopped_one_does_not() {
    let primary = Server::start(ServerOptions::default()).unwrap();
    let [first, second, third] =
        [(); 3].map(|()| Sentinel::start(&[("a", &primary)], Duration::from_secs(60)).unwrap());
    let link = Proxy::start(third.port()).unwrap();
    let url = format!("{}&node=127.0.0.1:{}&node=127.0.0.1:{}", first.url("a"), second.port(), link.port());
    succeed("members new --failovers", &url);

    link.begin(LinkDirection::Both, LinkFault::Stall);
    let told = fail("doctor", &url);
    assert!(
        told.contains("not known whether a failover is in progress") && !told.contains("allow"),
        "{told}"
    );
    let url = url.replace(&format!(":{}", link.port()), &format!(":{}", third.port()));
    let closed = ReservedPort::free().unwrap();
    succeed("doctor", &format!("{url}&node=127.0.0.1:{}", closed.number()));
}
