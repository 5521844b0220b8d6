//! Advice in messages about plain servers.

use std::process::Stdio;

use leasehold_test_servers::{
    Data, Fsync, Persistence, Process, Proxy, RedisServers, Server, ServerOptions, wait_until,
};

use crate::scene::{NEW, Scene, Verdict, command};
use crate::support::{Shell, Told as _};

pub(crate) fn options() -> ServerOptions {
    ServerOptions::default().setting("repl-diskless-sync-delay", "0")
}

pub(crate) fn lasting() -> ServerOptions {
    ServerOptions { persistence: Persistence::AppendOnly(Fsync::Never), ..options() }
}

pub(crate) fn start(options: ServerOptions) -> Server {
    Server::start(options).unwrap()
}

/// Gives a server the keys of an application.
pub(crate) fn share(server: &Server) {
    server.command(&["EVAL", "for n = 1, 100 do redis.call('SET', 'order:' .. n, 'paid') end", "0"]).unwrap();
}

#[track_caller]
pub(crate) fn assert_spared(server: &Server) {
    assert_eq!(server.ask("KEYS order:*").unwrap().matches("order:").count(), 100, "the application's keys");
}

/// Follows the manual's recipe. The server must keep an application's keys, and have no set, also after a restart.
pub(crate) fn retire(server: &mut Server, scene: &mut Scene) {
    scene.follow("docs/maintain.md", "## Retire a server", &[0, 0, 0, server.port()], &[]);
    server.restart(Data::Keep).unwrap();
    Shell::new(server.url()).fails("members show").has("belongs to no set");
    assert_spared(server);
}

/// Three servers whose set is in use.
pub(crate) fn three(options: ServerOptions) -> (RedisServers, Scene) {
    let servers = RedisServers::start_with(options).unwrap();
    let scene = Scene::begin(&servers.urls().join(","), NEW);
    (servers, scene)
}

/// One server in use, behind an address that another can take.
pub(crate) struct Only {
    pub(crate) server: Server,
    pub(crate) address: Proxy,
}

impl Only {
    pub(crate) fn begin(server: Server, declaration: &str) -> (Self, Scene) {
        let address = Proxy::start(server.port()).unwrap();
        let scene = Scene::begin(&address.url(), declaration);
        (Self { server, address }, scene)
    }

    /// Kills the server while its lease is valid, does something, and gives the address to another server.
    pub(crate) fn give_way(&mut self, to: u16, meanwhile: impl FnOnce()) {
        self.server.kill().unwrap();
        meanwhile();
        self.address.set_target(to);
    }

    pub(crate) fn url(&self) -> String {
        self.address.url()
    }
}

pub(crate) fn new_namespaces_beside_a_used_one() -> Verdict {
    let (_servers, mut scene) = three(options());
    let urls = scene.urls.clone();
    let told = scene.ask("doctor --namespace blank", &urls);
    assert!(told.contains("have a set in namespace lh") && !told.contains("members create"), "{told}");
    let told = scene.ask("run job --namespace early --wait 1s -- true", &urls);
    assert!(told.contains("have a set in namespace lh") && !told.contains("members create"), "{told}");
    let told = scene.ask("members create --namespace early", &urls);
    assert!(told.contains("the set is made"), "{told}");
    scene.end(&urls)
}

pub(crate) fn a_spare_whose_declaration_failed_takes_over() -> Verdict {
    let (mut only, mut scene) = Only::begin(start(options()), NEW);
    let (spare, replica) = (start(options()), start(options()));
    replica.follow(&spare).unwrap();
    assert!(scene.ask("members new", &spare.url()).contains("has changed nothing"));
    drop(replica);
    only.give_way(spare.port(), || {});
    scene.read("docs/maintain.md", "## A standby for your only server");
    scene.end(&only.url())
}

pub(crate) fn a_new_namespace_on_a_server_with_a_replica() -> Verdict {
    let (server, replica) = (start(options()), start(options()));
    replica.follow(&server).unwrap();
    let mut scene = Scene::begin(&server.url(), &format!("{NEW} --failovers"));
    let told = scene.ask("doctor --namespace blank", &server.url());
    assert!(told.contains("have a set in namespace lh"), "{told}");
    let told = scene.ask("members create --namespace blank", &server.url());
    assert!(scene.paste(&told, "members create --failovers").contains("the set is made"));
    scene.end(&server.url())
}

pub(crate) fn a_declared_spare_forgets_that_and_takes_over() -> Verdict {
    let (mut only, mut scene) = Only::begin(start(options()), NEW);
    let spare = start(options());
    share(&spare);
    scene.ask("doctor", &spare.url());
    spare.ask("FCALL lh_new 0").unwrap();
    let told = scene.ask("doctor", &spare.url()).has("it is declared new").lacks("restart it");
    scene.paste(&told, "members forget");
    scene.ask("doctor", &spare.url()).lacks("it is declared new");
    assert_spared(&spare);
    only.give_way(spare.port(), || {});
    scene.read("docs/maintain.md", "## A standby for your only server");
    scene.end(&only.url())
}

pub(crate) fn a_promoted_cache_without_a_record_is_declared_new() -> Verdict {
    let (mut only, mut scene) = Only::begin(start(options().cache()), &format!("{NEW} --failovers"));
    let replica = start(options().cache());
    replica.follow(&only.server).unwrap();
    // Its idle clients may write the record again, so evict on the promoted server.
    only.server.kill().unwrap();
    replica.ask("REPLICAOF NO ONE").unwrap();
    replica.evict_all().unwrap();
    let told = scene.ask("doctor", &replica.url());
    assert!(!told.contains("members new"), "{told}");
    let told = scene.shell(&format!("leasehold members new --failovers --endpoints {}", replica.url()), &[]);
    assert!(told.contains("was promoted") && !told.contains("at once"), "{told}");
    only.give_way(replica.port(), || {});
    scene.read("docs/maintain.md", "## A standby for your only server");
    scene.end(&only.url())
}

pub(crate) fn a_server_gets_a_replica() -> Verdict {
    let (servers, mut scene) = three(options());
    let (urls, replica) = (scene.urls.clone(), start(options()));
    replica.follow(&servers.servers()[0]).unwrap();
    let told = scene.ask("doctor", &urls);
    scene.paste(&told, "members failovers on");
    scene.end(&urls)
}

pub(crate) fn a_replica_is_detached() -> Verdict {
    let (servers, mut scene) = three(options());
    let (urls, mut replica) = (scene.urls.clone(), start(options().setting("save", "3600 1")));
    share(&servers.servers()[0]);
    replica.follow(&servers.servers()[0]).unwrap();
    scene.ask("doctor", &urls).has("REPLICAOF NO ONE on the replica").has("Retire a server");
    replica.ask("REPLICAOF NO ONE").unwrap();
    retire(&mut replica, &mut scene);
    scene.shell(&format!("leasehold doctor --wait --endpoints {urls}"), &[]);
    scene.end(&urls)
}

pub(crate) fn a_member_that_follows_another_is_promoted() -> Verdict {
    let (servers, mut scene) = three(options());
    let (urls, stranger) = (scene.urls.clone(), start(options()));
    servers.servers()[0].follow(&stranger).unwrap();
    assert!(scene.ask("doctor", &urls).contains("REPLICAOF NO ONE makes it a server of its own"));
    servers.servers()[0].ask("REPLICAOF NO ONE").unwrap();
    scene.shell(&format!("leasehold doctor --wait --endpoints {urls}"), &[]);
    scene.end(&urls)
}

pub(crate) fn an_ordinary_set_is_declared_new_for_failovers() -> Verdict {
    let (_servers, mut scene) = three(options());
    let urls = scene.urls.clone();
    let told = scene.ask("members new --failovers", &urls);
    assert!(scene.paste(&told, "members failovers on").contains("failovers are on;"));
    scene.end(&urls)
}

pub(crate) fn one_server_is_listed_with_two_more() -> Verdict {
    let servers = RedisServers::start().unwrap();
    let (mut scene, urls) = (Scene::begin(&servers.urls()[0], NEW), servers.urls().join(","));
    let told = scene.ask("members show", &urls);
    assert!(scene.paste(&told, "members move").contains("until they have the new list"));
    scene.end(&urls)
}

pub(crate) fn a_caller_wants_a_longer_ttl() -> Verdict {
    let (_servers, scene) = three(options());
    raise_ttl(scene)
}

pub(crate) fn raise_ttl(mut scene: Scene) -> Verdict {
    let (urls, long) = (scene.urls.clone(), "run long --ttl 15s --wait 60s -- echo granted");
    let told = scene.ask(long, &urls);
    scene.paste(&told, "members move");
    let told = scene.ask(long, &urls);
    assert!(told.lines().any(|line| line == "granted"), "{told}");
    scene.end(&urls)
}

pub(crate) fn a_move_finds_a_silent_member() -> Verdict {
    let (mut servers, mut scene) = three(options());
    let (spare, [first, second, _]) = (start(options()), servers.urls());
    let (old, new) = (scene.urls.clone(), [first, second, spare.url()].join(","));
    // The advice is only for a member that is off for good.
    servers.server(2).kill().unwrap();
    let told = scene.ask(&format!("members move --to {new}"), &old);
    let gone = told.split("add ").nth(1).and_then(|rest| rest.split(',').next()).unwrap();
    scene.shell(&format!("leasehold members move --endpoints {old} --to {new} {gone}"), &[]);
    scene.end(&new)
}

pub(crate) fn a_member_is_dead() -> Verdict {
    let (mut servers, mut scene) = three(lasting());
    let (spare, [first, second, third]) = (start(lasting()), servers.urls());
    [&spare, &servers.servers()[0]].into_iter().for_each(share);
    servers.server(2).kill().unwrap();
    let told = scene.ask("doctor", &format!("{first},{second},{third}")).replace("NEW_URL", &spare.url());
    scene.paste(&told, "members replace").has("is a member, and votes");
    assert!(scene.is_held(), "the advice has ended the lease");
    [&spare, &servers.servers()[0]].into_iter().for_each(assert_spared);
    scene.end_without_repeat(&[first, second, spare.url()].join(","))
}

pub(crate) fn a_spare_is_listed_in_place_of_a_dead_member() -> Verdict {
    let (mut servers, mut scene) = three(lasting());
    let (spare, [first, second, _]) = (start(lasting()), servers.urls());
    let new = [first, second, spare.url()].join(",");
    [&spare, &servers.servers()[0]].into_iter().for_each(share);
    servers.server(2).kill().unwrap();
    let told = scene.ask("doctor", &new).lacks("members move");
    scene.paste(&told, "members replace").has("is a member, and votes");
    assert!(scene.is_held(), "the advice has ended the lease");
    [&spare, &servers.servers()[0]].into_iter().for_each(assert_spared);
    // The holder and its rival keep the old list, which leads to the old data again.
    servers.server(2).restart(Data::Keep).unwrap();
    scene.end_without_repeat(&new)
}

pub(crate) fn a_move_is_killed_halfway() -> Verdict {
    let (servers, mut scene) = three(lasting());
    let (spare, [first, second, _]) = (start(lasting()), servers.urls());
    let (old, new) = (scene.urls.clone(), [first, second, spare.url()].join(","));
    // Its one key takes a while to write.
    spare.ask("CONFIG SET rdb-key-save-delay 3000000").unwrap();
    let mut moving = command(&format!("members move --max-ttl 10 --to {new}"), &old);
    moving.stdout(Stdio::null()).stderr(Stdio::null());
    let mut moving = Process::start(moving).unwrap();
    let has_accepted = |server: &Server| server.says("GET lh:member", "started=0 ttl=10000");
    wait_until("the old set is over", || servers.servers().iter().chain([&spare]).all(has_accepted)).unwrap();
    moving.kill().unwrap();
    spare.ask("CONFIG SET rdb-key-save-delay 0").unwrap();

    let told = scene.ask("doctor", &old);
    scene.paste(&told, "members move");
    scene.end(&new)
}

pub(crate) fn a_copy_is_listed_beside_its_original() -> Verdict {
    let (servers, mut scene) = three(lasting());
    let (copy, [first, _, third]) = (servers.servers()[0].copy().unwrap(), servers.urls());
    let told = scene.ask("doctor", &[first, copy.url(), third].join(","));
    scene.paste(&told, "members forget");
    let urls = scene.urls.clone();
    scene.end(&urls)
}

pub(crate) fn a_copy_of_the_only_server_is_listed_beside_it() -> Verdict {
    let server = start(lasting());
    share(&server);
    let (mut scene, mut copy) = (Scene::begin(&server.url(), NEW), server.copy().unwrap());
    let told = scene.ask("doctor", &[server.url(), copy.url()].join(","));
    told.has("switch the other off")
        .has("Retire a server")
        .lacks("members forget")
        .lacks("that one's replica");
    retire(&mut copy, &mut scene);
    assert!(scene.is_held());
    scene.end(&server.url())
}
