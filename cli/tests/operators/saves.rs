//! A move saves the data of servers that could restart with the old set, and of no others.

use leasehold_test_servers::{Data, RedisServers, Server, ServerOptions, wait_until};

use crate::lists::run;
use crate::support::{Shell, Told as _};

const MOVE: &str = "members move --max-ttl 2";

fn has_snapshot(server: &Server) -> bool {
    server.dir().join("data/dump.rdb").exists()
}

#[test]
fn only_a_server_that_may_have_a_snapshot_writes_one() {
    let mut servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    assert!(run("members new --max-ttl 1", &urls).0);
    let saved = &servers.servers()[1];
    // Redis dates a save by a coarse clock, which can still show the first second when the uptime is 1.
    let has_uptime = |seconds| saved.says("INFO server", &format!("uptime_in_seconds:{seconds}\r"));
    wait_until("its first second is over", || !has_uptime(0) && !has_uptime(1)).unwrap();
    saved.ask("SAVE").unwrap();
    servers.servers().iter().for_each(|server| drop(server.ask("CONFIG RESETSTAT").unwrap()));

    let (has_moved, told) = run(MOVE, &urls);
    let note = format!("127.0.0.1:{} has saved a snapshot", saved.port());
    assert!(has_moved && told.contains(&note) && told.matches("has saved").count() == 1, "{told}");
    assert_eq!(servers.servers().each_ref().map(has_snapshot), [false, true, false]);

    // A snapshot that it has loaded counts too.
    servers.server(1).restart(Data::Keep).unwrap();
    let restarted = &servers.servers()[1];
    assert!(restarted.says("GET lh:member", "started=1 ttl=2000"));
    restarted.ask("CONFIG RESETSTAT").unwrap();
    assert!(run(MOVE, &urls).1.contains(&note));
}

#[test]
fn slow_saves_run_side_by_side_and_are_named() {
    let servers = RedisServers::start_with(ServerOptions::default().setting("save", "3600 1")).unwrap();
    let urls = servers.urls().join(",");
    assert!(run("members new --max-ttl 1", &urls).0);
    let set_delay = |us: u32| {
        servers
            .servers()
            .iter()
            .for_each(|server| drop(server.ask(&format!("CONFIG SET rdb-key-save-delay {us}")).unwrap()));
    };
    set_delay(5_000_000);
    std::thread::scope(|scope| {
        let moving = scope.spawn(|| run(MOVE, &urls));
        let is_saving = |server: &Server| server.says("INFO persistence", "rdb_bgsave_in_progress:1");
        wait_until("all save at once", || servers.servers().iter().all(is_saving)).unwrap();
        set_delay(0);
        let (has_moved, told) = moving.join().unwrap();
        assert!(
            has_moved && told.matches("waiting until the disk").count() >= 3 && !told.contains("has saved"),
            "{told}"
        );
    });
}

#[test]
fn members_that_share_a_node_save_in_turn() {
    let options = ServerOptions::default().setting("cluster-enabled", "yes").setting("save", "3600 1");
    let node = Server::start(options.setting("rdb-key-save-delay", "20000")).unwrap();
    node.ask("CLUSTER ADDSLOTSRANGE 0 16383").unwrap();
    wait_until("the cluster is up", || node.says("CLUSTER INFO", "cluster_state:ok")).unwrap();
    let url = node.url().replace("redis:", "redis-cluster:");
    assert!(run("members new", &url).0);
    let (has_moved, told) = run(MOVE, &url);
    assert!(has_moved && !told.contains("not saved"), "{told}");
}

#[test]
fn the_sync_of_a_replica_is_no_sign_of_a_file() {
    for rights in ["+@all", "-config -bgsave -bgrewriteaof"] {
        let options = ServerOptions::default().setting("repl-diskless-sync-delay", "0");
        let [server, replica] = [(); 2].map(|()| Server::start(options.clone()).unwrap());
        assert!(run("members new --max-ttl 1", &server.url()).0);
        replica.follow(&server).unwrap();
        server.ask(&format!("ACL SETUSER default {rights}")).unwrap();
        let (has_moved, told) = run("members failovers on", &server.url());
        assert!(has_moved && !has_snapshot(&server), "{told}");
        let note = format!("127.0.0.1:{} saved nothing", server.port());
        assert!(
            told.matches(&note).count() == 1 && told.contains("append-only file was switched off"),
            "{told}"
        );
    }
}

#[test]
fn only_a_move_that_may_not_save_is_told_to_do_without_the_server() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let shell = Shell::new(server.url());
    server.ask("SAVE").unwrap();
    server.ask("ACL SETUSER default -config -bgsave").unwrap();
    shell.ok("members create").has("BGSAVE did not run").has("as an administrator").lacks("off for good");
    shell.fails("members forget").has("CONFIG SET appendonly yes").lacks("off for good");
    let gone = format!("--gone 127.0.0.1:{}", server.port());
    shell
        .fails(MOVE)
        .has("CONFIG SET appendonly yes")
        .has("detach it")
        .has("only if nothing else uses")
        .has(&gone);
}

#[test]
fn a_move_whose_save_makes_the_server_refuse_writes_says_so_and_its_advice_ends_that() {
    let server = Server::start(ServerOptions::default().setting("save", "3600 1")).unwrap();
    assert!(run("members new --max-ttl 1", &server.url()).0);
    // A folder in the snapshot's place stands for a full disk, which needs root.
    let snapshot = server.dir().join("data/dump.rdb");
    drop(std::fs::remove_file(&snapshot));
    std::fs::create_dir(&snapshot).unwrap();
    let (has_moved, told) = run(MOVE, &server.url());
    assert!(
        !has_moved && told.contains("refuses every write") && !told.contains("changed nothing"),
        "{told}"
    );
    assert!(
        server.ask("SET order:1 paid").is_err() && told.contains(&format!("-p {} BGSAVE`", server.port())),
        "{told}"
    );

    std::fs::remove_dir(snapshot).unwrap();
    server.ask("BGSAVE").unwrap();
    wait_until("it accepts writes", || server.ask("SET order:1 paid").is_ok()).unwrap();
    assert!(run(MOVE, &server.url()).0);
}
