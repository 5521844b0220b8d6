//! Advice about a server's function library, memory and disk. None of it may end a lease.

use std::fs::File;
use std::io::Write as _;

use leasehold_test_servers::{Data, Server, wait_until};

use crate::printed::{assert_spared, lasting, options, share, start, three};
use crate::scene::{NEW, Scene, Verdict, command};
use crate::support::Told as _;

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
    let (servers, mut scene) = three(options());
    let (urls, server) = (scene.urls.clone(), &servers.servers()[0]);
    // No client of this version votes with that library, so the other two keep the lease.
    servers.servers().iter().for_each(keep_library);
    let (port, library) = (server.port(), "verify/released/20041aed/data/library.lua");
    scene.shell(
        &format!("redis-cli -p {port} --user admin --pass secret -x FUNCTION LOAD REPLACE <{library}"),
        &[],
    );
    let told = scene.ask("doctor", &urls);
    assert!(told.contains("as the Redis user admin") && !told.contains("leasehold.lua"), "{told}");
    let mut doctor = command("doctor --wait", &urls);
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
    let told = scene.ask("doctor", &scene.urls.clone());
    told.has("set its maxmemory-policy to noeviction (only if no application relies on eviction");
    for server in servers.servers() {
        server.ask("CONFIG SET maxmemory-policy noeviction").unwrap();
    }
    end_with_lease(scene)
}

pub(crate) fn a_server_with_snapshots_starts_appending() -> Verdict {
    let mut server = start(options().setting("save", "3600 1"));
    share(&server);
    server.ask("SAVE").unwrap();
    server.ask("ACL SETUSER admin on >secret ~* &* +@all").unwrap();
    let mut scene = Scene::begin(&server.url(), NEW);
    server.ask("ACL SETUSER default -config").unwrap();
    let created = scene.ask("members create --namespace other", &server.url());
    let told = scene.ask("doctor", &server.url());
    let command =
        format!("first run `redis-cli -h 127.0.0.1 -p {} CONFIG SET appendonly yes`", server.port());
    for told in [&created, &told] {
        told.has(&command).has("Only then change its configuration file");
    }
    scene.paste(&told.replace("`redis-cli", "`redis-cli --user admin --pass secret"), "redis-cli");
    for field in ["aof_rewrite_scheduled:0", "aof_rewrite_in_progress:0", "aof_last_bgrewrite_status:ok"] {
        wait_until(field, || server.says("INFO persistence", field)).unwrap();
    }
    assert!(scene.is_held(), "the advice has ended the lease");

    let mut configuration = File::options().append(true).open(server.dir().join("server.conf")).unwrap();
    configuration.write_all(b"appendonly yes\n").unwrap();
    server.restart(Data::Keep).unwrap();
    assert_spared(&server);
    scene.end(&server.url())
}

pub(crate) fn a_full_server_gets_more_memory() -> Verdict {
    let (servers, mut scene) = three(options());
    servers.servers()[0].ask("SETRANGE filler 8000000 x").unwrap();
    servers.servers()[0].ask("CONFIG SET maxmemory 8mb").unwrap();
    let told = scene.ask("doctor", &scene.urls.clone());
    scene.paste(&told, "redis-cli");
    end_with_lease(scene)
}

pub(crate) fn a_server_that_could_not_write_rewrites_its_file() -> Verdict {
    let (mut servers, mut scene) = three(lasting().setting("save", "3600 1"));
    let server = &servers.servers()[0];
    // A folder in the snapshot's place stands for a full disk, which needs root. So does the damage that it leaves.
    let (snapshot, file) = (
        server.dir().join("data/dump.rdb"),
        server.dir().join("data/appendonlydir/appendonly.aof.1.incr.aof"),
    );
    std::fs::create_dir(&snapshot).unwrap();
    File::options().append(true).open(file).unwrap().write_all(b"half a command").unwrap();
    server.ask("BGSAVE").unwrap();
    wait_until("the save has failed", || server.says("INFO persistence", "rdb_last_bgsave_status:err"))
        .unwrap();
    let told = scene.ask("doctor", &scene.urls.clone());
    let remedy = told.lines().find(|line| line.contains("BGREWRITEAOF"));
    assert!(remedy.is_some_and(|remedy| !remedy.contains("restart")), "{told}");

    std::fs::remove_dir(snapshot).unwrap();
    let advised = told.split('`').skip(1).step_by(2).filter(|part| part.starts_with("redis-cli"));
    scene.shell(&Vec::from_iter(advised).join("\n"), &[]);
    wait_until("the save has succeeded", || server.says("INFO persistence", "rdb_last_bgsave_status:ok"))
        .unwrap();
    wait_until("the rewrite has begun", || server.says("INFO persistence", "aof_rewrite_scheduled:0"))
        .unwrap();
    wait_until("the file is rewritten", || server.says("INFO persistence", "aof_rewrite_in_progress:0"))
        .unwrap();
    servers.server(0).restart(Data::Keep).unwrap();
    end_with_lease(scene)
}
