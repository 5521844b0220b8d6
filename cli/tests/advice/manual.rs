//! The manual's recipes for restarts, spares and moves. The last four cases each break a condition, and must do harm.

use leasehold_test_servers::{Data, Proxy, RedisServers, Server, ServerOptions};

use crate::printed::{Only, lasting, options, start, three};
use crate::scene::{NEW, Scene, Verdict};

const PAGE: &str = "docs/maintain.md";
const RESTART: &str = "## Restart one server after the other";
const STANDBY: &str = "## A standby for your only server";

fn restart_in_turn(options: ServerOptions, data: Data, servers_len: usize) -> Verdict {
    let (mut servers, scene) = three(options);
    scene.keeping_jobs(|scene| {
        for index in 0..servers_len {
            servers.server(index).restart(data).unwrap();
            scene.follow(PAGE, RESTART, &[], &[]);
        }
        servers.urls().join(",")
    })
}

pub(crate) fn servers_restart_one_after_the_other() -> Verdict {
    restart_in_turn(lasting(), Data::Keep, 3)
}

pub(crate) fn servers_without_persistence_restart_one_after_the_other() -> Verdict {
    restart_in_turn(options(), Data::Discard, 3)
}

pub(crate) fn an_empty_server_replaces_a_member() -> Verdict {
    restart_in_turn(lasting(), Data::Discard, 1)
}

pub(crate) fn a_server_at_another_address_replaces_a_member() -> Verdict {
    let (mut servers, scene) = three(lasting());
    servers.server(2).kill().unwrap();
    let ([first, second, dead], spare) = (servers.servers(), start(lasting()));
    let ports = [first, second, dead, &spare].map(Server::port);
    scene.keeping_jobs(|scene| {
        scene.follow(PAGE, "## Give a member another address", &ports, &[]);
        assert!(scene.is_held(), "the recipe has ended the lease");
        [first, second, &spare].map(Server::url).join(",")
    })
}

pub(crate) fn a_set_moves() -> Verdict {
    let (servers, scene) = three(lasting());
    let ([first, second, third], fourth) = (servers.servers(), start(lasting()));
    let ports = [first, second, third, &fourth].map(Server::port);
    scene.keeping_jobs(|scene| {
        scene.follow(PAGE, "## Replace, add or remove endpoints", &ports, &[]);
        [first, second, &fourth].map(Server::url).join(",")
    })
}

pub(crate) fn a_set_moves_without_a_member() -> Verdict {
    let (mut servers, scene) = three(lasting());
    servers.server(2).kill().unwrap();
    let ([first, second, gone], spare) = (servers.servers(), start(lasting()));
    let ports = [first, second, &spare, gone].map(Server::port);
    scene.keeping_jobs(|scene| {
        scene.follow(PAGE, "## If an old server never answers again", &ports, &[]);
        [first, second, &spare].map(Server::url).join(",")
    })
}

pub(crate) fn an_empty_standby_takes_over() -> Verdict {
    let (mut only, mut scene) = Only::begin(start(options()), NEW);
    let standby = start(ServerOptions { own_clock: true, ..options() });
    scene.read(PAGE, STANDBY);
    // It was first checked a minute ago.
    standby.step_clock(-60_000).unwrap();
    scene.ask("doctor", &standby.url());
    standby.step_clock(60_000).unwrap();
    only.give_way(standby.port(), || {});
    scene.end(&only.url())
}

/// The only server, and a standby from its backup whose quarantine is over. A second name of the server leads to the standby,
/// which would not vote at an address that its set does not know.
fn with_standby() -> (Only, Server, Proxy, Scene) {
    let (only, mut scene) = Only::begin(start(options()), NEW);
    let name = Proxy::start(only.server.port()).unwrap();
    scene.ask("doctor", &name.url());
    only.server.ask("SAVE").unwrap();
    let standby = only.server.copy().unwrap();
    name.set_target(standby.port());
    let told = scene.shell(&format!("leasehold doctor --wait --endpoints {}", name.url()), &[]);
    assert!(told.contains("stop the original, and only then restart the copy"), "{told}");
    (only, standby, name, scene)
}

fn restart_with_data(server: &mut Server) {
    server.ask("SAVE").unwrap();
    server.restart(Data::Keep).unwrap();
}

pub(crate) fn a_standby_from_a_backup_takes_over() -> Verdict {
    let (mut only, mut standby, _, scene) = with_standby();
    only.give_way(standby.port(), || restart_with_data(&mut standby));
    scene.end(&only.url())
}

/// The worst case: nothing tells the holder of the switch, so it counts on its lease until the deadline.
pub(crate) fn the_holder_cannot_reach_that_standby() -> Verdict {
    let (mut only, mut standby, name, scene) = with_standby();
    only.server.kill().unwrap();
    restart_with_data(&mut standby);
    scene.end(&name.url())
}

/// The holder is cut off here too. Otherwise a renewal on the standby could warn it in time, and hide the early vote.
pub(crate) fn that_standby_is_not_restarted() -> Verdict {
    let (mut only, _standby, name, mut scene) = with_standby();
    scene.ask_after(&name.url(), || only.server.kill().unwrap());
    scene.end(&name.url())
}

pub(crate) fn a_client_lists_only_new_servers_before_the_move() -> Verdict {
    let ((_old, scene), new) = (three(options()), RedisServers::start().unwrap());
    scene.end(&new.urls().join(","))
}

pub(crate) fn a_set_moves_to_a_late_clock_despite_the_warning() -> Verdict {
    let (mut old, new) = (start(options()), start(ServerOptions { own_clock: true, ..options() }));
    let mut scene = Scene::begin(&old.url(), NEW);
    new.step_clock(-600_000).unwrap();
    let words = format!("members move --to {}", new.url());
    assert!(scene.ask(&words, &old.url()).contains("fencing tokens would fall"));
    old.kill().unwrap();
    let told = scene.ask(&format!("{words} --gone 127.0.0.1:{}", old.port()), &old.url());
    assert!(told.contains("no old member tells its clock"), "{told}");
    scene.end(&new.url())
}

pub(crate) fn servers_restart_empty_at_once() -> Verdict {
    let (mut servers, mut scene) = three(lasting());
    (0..3).for_each(|index| servers.server(index).kill().unwrap());
    (0..3).for_each(|index| servers.server(index).restart(Data::Discard).unwrap());
    scene.follow(PAGE, RESTART, &[], &[]);
    scene.end(&servers.urls().join(","))
}
