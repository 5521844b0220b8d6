//! Advice about a server's function library, memory and keys. None of it may end a lease.

use leasehold_test_servers::{RedisServers, Server};

use crate::printed::{options, three};
use crate::scene::{NEW, ROOT, Scene, Verdict, command};

fn end_with_lease(mut scene: Scene) -> Verdict {
    let urls = scene.urls.clone();
    scene.shell(&format!("leasehold doctor --wait --endpoints {urls}"), &[]);
    assert!(scene.is_held(), "the advice has ended the lease");
    scene.end(&urls)
}

/// Adds the user `admin`, and takes the right to load functions from all others.
fn keep_library(server: &Server) {
    server.ask("ACL SETUSER admin on >secret ~* &* +@all").unwrap();
    server.ask("ACL SETUSER default -function|load").unwrap();
}

pub(crate) fn an_old_library_is_upgraded() -> Verdict {
    let servers = RedisServers::start_with(options()).unwrap();
    let library =
        std::fs::read_to_string(format!("{ROOT}/verify/released/5b1510a7/data/library.lua")).unwrap();
    for server in servers.servers() {
        server.command(&["FUNCTION", "LOAD", &library]).unwrap();
        keep_library(server);
    }
    let urls = servers.urls().join(",");
    let mut scene = Scene::begin(&urls, NEW);
    let told = scene.ask("doctor", &urls);
    assert!(told.contains("as the Redis user admin") && !told.contains("leasehold.lua"), "{told}");
    let mut doctor = command("doctor", &urls);
    let told = doctor.envs([("LEASEHOLD_USER", "admin"), ("LEASEHOLD_PASSWORD", "secret")]).output().unwrap();
    assert!(told.status.success() && !scene.ask("doctor", &urls).contains("function library"), "{told:?}");
    end_with_lease(scene)
}

pub(crate) fn a_missing_library_is_loaded() -> Verdict {
    let (servers, mut scene) = three(options());
    let server = &servers.servers()[0];
    keep_library(server);
    server.ask("FUNCTION FLUSH").unwrap();
    let told = scene.ask("doctor", &scene.urls.clone());
    scene.paste(&told.replace("`redis-cli", "`redis-cli --user admin --pass secret"), "redis-cli");
    end_with_lease(scene)
}

pub(crate) fn caches_stop_evicting() -> Verdict {
    let (servers, mut scene) = three(options().cache());
    assert!(scene.ask("doctor", &scene.urls.clone()).contains("set its maxmemory-policy to noeviction"));
    for server in servers.servers() {
        server.ask("CONFIG SET maxmemory-policy noeviction").unwrap();
    }
    end_with_lease(scene)
}

pub(crate) fn a_full_server_gets_more_memory() -> Verdict {
    let (servers, mut scene) = three(options());
    servers.servers()[0].ask("SETRANGE filler 8000000 x").unwrap();
    servers.servers()[0].ask("CONFIG SET maxmemory 8mb").unwrap();
    let told = scene.ask("doctor", &scene.urls.clone());
    scene.paste(&told, "redis-cli");
    end_with_lease(scene)
}

pub(crate) fn a_foreign_key_is_moved_away() -> Verdict {
    let (servers, mut scene) = three(options());
    servers.servers()[0].ask("HSET lh:lock:probe field value").unwrap();
    let told = scene.ask("doctor", &scene.urls.clone());
    scene.paste(&told, "redis-cli");
    end_with_lease(scene)
}
