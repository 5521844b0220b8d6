//! The recipes for production, in which only an operator creates a set.

use leasehold_test_servers::{Data, Proxy, RedisServers, Server};

use crate::printed::{Only, assert_spared, lasting, retire, share, start};
use crate::scene::{CREATE, NEW, Scene, Verdict};
use crate::support::Told as _;

const RUNBOOKS: &str = "docs/runbooks.md";
const NO_SET: &str = "## No set";
const MAINTAIN: &str = "docs/maintain.md";

/// Three servers whose set was in use, and that have all restarted empty.
fn emptied() -> (RedisServers, Scene) {
    let mut servers = RedisServers::start_with(lasting()).unwrap();
    let mut scene = Scene::begin(&servers.urls().join(","), CREATE);
    restart_empty(&mut servers);
    scene.read(RUNBOOKS, NO_SET);
    (servers, scene)
}

fn restart_empty(servers: &mut RedisServers) {
    (0..3).for_each(|index| servers.server(index).kill().unwrap());
    (0..3).for_each(|index| servers.server(index).restart(Data::Discard).unwrap());
}

pub(crate) fn doctor_offers_to_create_a_lost_set() -> Verdict {
    let (servers, mut scene) = emptied();
    let urls = servers.urls().join(",");
    let told = scene.ask("doctor", &urls);
    assert!(!told.contains("members new"), "{told}");
    let told = scene.paste(&told, "members create");
    assert!(told.contains("the set is made"), "{told}");
    scene.end(&urls)
}

pub(crate) fn the_runbook_creates_a_lost_set() -> Verdict {
    let (servers, mut scene) = emptied();
    let told = scene.follow(RUNBOOKS, NO_SET, &[], &[]);
    assert!(told.contains("the set is made"), "{told}");
    scene.end(&servers.urls().join(","))
}

pub(crate) fn the_set_is_created_once_more() -> Verdict {
    let servers = RedisServers::start_with(lasting()).unwrap();
    let urls = servers.urls().join(",");
    let mut scene = Scene::begin(&urls, CREATE);
    scene.shell(&format!("leasehold {CREATE} --endpoints {urls}"), &[]);
    assert!(scene.is_held());
    scene.end(&urls)
}

/// The scene's clients have the longer list already, and are never restarted.
pub(crate) fn one_server_grows_to_three() -> Verdict {
    let servers = RedisServers::start_with(lasting()).unwrap();
    let urls = servers.urls().join(",");
    let mut scene = Scene::begin(&urls, &format!("{CREATE} --endpoints {}", servers.urls()[0]));
    let ports = servers.servers().each_ref().map(Server::port);
    scene.follow(MAINTAIN, "## Grow from one server to three", &ports, &[]);
    scene.end_without_repeat(&urls)
}

/// A set behind three names, of which the last two have just been given to empty servers. The old servers come first.
fn repointed(creation: &str) -> ([RedisServers; 2], [Proxy; 3], Scene) {
    let [old, new] = [(); 2].map(|()| RedisServers::start_with(lasting()).unwrap());
    let names = old.servers().each_ref().map(|server| Proxy::start(server.port()).unwrap());
    let scene = Scene::begin_connected(&names.each_ref().map(Proxy::url).join(","), creation);
    (1..3).for_each(|index| names[index].set_target(new.servers()[index].port()));
    ([old, new], names, scene)
}

pub(crate) fn two_names_lead_to_empty_servers() -> Verdict {
    replace_two_names(CREATE)
}

pub(crate) fn two_names_lead_to_empty_servers_in_a_set_for_failovers() -> Verdict {
    replace_two_names(&format!("{CREATE} --failovers"))
}

fn replace_two_names(creation: &str) -> Verdict {
    let ([mut old, _new], _names, mut scene) = repointed(creation);
    let urls = scene.urls.clone();
    // Longer than a quarantine, after which restored servers would grant.
    let told = scene.ask("run account --wait 40s -- echo granted", &urls);
    assert!(!told.lines().any(|line| line == "granted") && scene.is_held(), "{told}");
    let told = scene.ask("doctor", &urls);
    (1..3).for_each(|index| old.server(index).kill().unwrap());
    scene.paste(&told, "members move");
    scene.end_without_repeat(&urls)
}

pub(crate) fn copies_at_new_addresses_take_over() -> Verdict {
    roll_out_copies(&mut [(); 3].map(|()| start(lasting())), CREATE)
}

pub(crate) fn a_copy_of_the_only_server_takes_over_in_a_set_for_failovers() -> Verdict {
    roll_out_copies(&mut [start(lasting())], &format!("{CREATE} --failovers"))
}

fn list(servers: &[Server]) -> String {
    Vec::from_iter(servers.iter().map(Server::url)).join(",")
}

/// Copies servers that an application shares, asks the copies for the held lease, and follows their error.
fn roll_out_copies(old: &mut [Server], creation: &str) -> Verdict {
    old.iter().for_each(share);
    let mut scene = Scene::begin(&list(old), creation);
    let copies = Vec::from_iter(old.iter().map(|server| server.copy().unwrap()));
    // Longer than the quarantine of a restart.
    let told = scene.ask("run account --ttl 10s --wait 15s -- echo granted", &list(&copies));
    assert!(!told.lines().any(|line| line == "granted") && scene.is_held(), "{told}");
    old.iter_mut().for_each(|server| server.kill().unwrap());
    scene.paste(&told, "members move");
    copies.iter().for_each(assert_spared);
    scene.end_without_repeat(&list(&copies))
}

pub(crate) fn the_recipe_replaces_two_servers() -> Verdict {
    let mut servers = RedisServers::start_with(lasting()).unwrap();
    let urls = servers.urls().join(",");
    let mut scene = Scene::begin(&urls, CREATE);
    (1..3).for_each(|index| servers.server(index).kill().unwrap());
    (1..3).for_each(|index| servers.server(index).restart(Data::Discard).unwrap());
    let ports = servers.servers().each_ref().map(Server::port);
    scene.follow(MAINTAIN, "## Replace two servers", &ports, &[]);
    scene.end_without_repeat(&urls)
}

/// The holder cannot reach the survivor, which would tell it of the move.
pub(crate) fn those_servers_are_called_gone_while_they_run() -> Verdict {
    let ([old, new], names, mut scene) = repointed(CREATE);
    names[0].set_target(new.servers()[0].port());
    new.servers()[0].pause().unwrap();
    names[0].close_connections();
    let urls = [old.servers()[0].url(), names[1].url(), names[2].url()].join(",");
    let gone =
        names[1..].iter().map(|name| format!("127.0.0.1:{}", name.port())).collect::<Vec<_>>().join(",");
    scene.shell(&format!("leasehold members move --endpoints {urls} --gone {gone} --to {urls}"), &[]);
    scene.end(&urls)
}

/// Another namespace moves first, and the scene's holder and rival never get the new list.
fn two_namespaces_move_beside_a_forgotten_client(declaration: &str) -> Verdict {
    const MOVE: &str = "## Replace, add or remove endpoints";
    let (mut old, new) =
        (RedisServers::start_with(lasting()).unwrap(), RedisServers::start_with(lasting()).unwrap());
    let (from, to) = (old.urls().join(","), new.urls().join(","));
    let mut scene = Scene::begin(&from, declaration);
    scene.ask("members create --namespace lh:shop", &from);
    scene.read(MAINTAIN, MOVE);

    // The recipe moves to the first, second and fourth of its servers.
    let [first, second, third] = new.servers().each_ref().map(Server::port);
    let ports = [first, second, 0, third];
    let told = scene.follow(MAINTAIN, MOVE, &ports, &[("LEASEHOLD_NAMESPACE", "lh:shop")]);
    assert!(told.contains("namespace lh in database 0") && !told.contains("switch off"), "{told}");
    let told = scene.follow(MAINTAIN, MOVE, &ports, &[]);
    assert!(told.contains("switch off"), "{told}");

    scene.shell(&format!("leasehold doctor --wait --endpoints {to}"), &[]);
    restart_empty(&mut old);
    // The rival asks all the while.
    scene.shell(&format!("leasehold members create --namespace later --endpoints {to}"), &[]);
    scene.shell(&format!("leasehold doctor --wait --namespace later --endpoints {to}"), &[]);
    let told = scene.ask("doctor", &from);
    assert!(told.contains("it belongs to no set"), "{told}");
    scene.end(&to)
}

pub(crate) fn a_forgotten_client_with_the_setting_founds_no_rival() -> Verdict {
    two_namespaces_move_beside_a_forgotten_client(CREATE)
}

pub(crate) fn a_forgotten_client_without_the_setting_founds_no_rival() -> Verdict {
    two_namespaces_move_beside_a_forgotten_client(NEW)
}

/// The scene begins on the standby. The original has a set of its own, with a shorter quarantine than the scene's leases last.
pub(crate) fn the_original_takes_over_from_its_standby() -> Verdict {
    let original = start(lasting());
    let (mut standby, mut scene) = Only::begin(start(lasting()), CREATE);
    scene.ask("members new --max-ttl 1", &original.url());
    scene.read(MAINTAIN, "## A standby for your only server");
    share(&original);
    // No restart follows, so only the recipe can begin the quarantine.
    scene.follow(MAINTAIN, "## Retire a server", &[0, 0, 0, original.port()], &[]);
    standby.give_way(original.port(), || {});
    scene.shell(&format!("leasehold {CREATE} --endpoints {}", standby.url()), &[]).has("the set is made");
    assert_spared(&original);
    scene.end(&standby.url())
}

/// The scene's clients keep the old list, which has only that server.
pub(crate) fn a_gone_member_is_retired_and_used_again() -> Verdict {
    let (mut old, mut scene) = Only::begin(start(lasting()), CREATE);
    let (new, nobody) = (start(lasting()), start(lasting()));
    share(&old.server);
    nobody.pause().unwrap();
    old.give_way(nobody.port(), || {});
    let (url, gone) = (old.url(), old.url().replace("redis://", ""));
    scene.ask(&format!("members move --gone {gone} --to {}", new.url()), &url).has("Retire a server");
    old.server.restart(Data::Keep).unwrap();
    retire(&mut old.server, &mut scene);
    old.address.set_target(old.server.port());
    drop(nobody);
    scene.end(&new.url())
}
