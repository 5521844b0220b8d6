//! Only `members create` makes a set, and nothing offers to skip its quarantine.

use leasehold_test_servers::{
    ClusterShape, Data, Fsync, Persistence, RedisCluster, RedisServers, Server, ServerOptions, isolated,
};

use crate::lists::{fail, paste, run, succeed};
use crate::text;

fn is_blank(server: &Server) -> bool {
    server.says("GET lh:member", " set=- ")
}

fn start() -> Server {
    Server::start(ServerOptions::default().setting("repl-diskless-sync-delay", "0")).unwrap()
}

#[test]
fn a_job_waits_for_the_operator_and_nothing_skips_the_quarantine() {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    let (has_run, told) = run("run job --wait 1s -- true", &urls);
    assert!(!has_run && told.contains("check the URLs first") && told.contains("members create"), "{told}");
    let told = fail("doctor", &urls);
    assert!(servers.servers().iter().all(is_blank) && told.contains("1 problem"), "{told}");

    paste(told.split('`').find(|part| part.starts_with("leasehold members create")).unwrap(), &[]);
    for words in ["doctor", "members show", "members new", "status", "run job --wait 1s"] {
        let job = if words.starts_with("run") { "-- true" } else { "" };
        let (_, told) = run(&format!("{words} {job}"), &urls);
        assert!(
            told.contains("earlier votes") && !told.contains("members new") && !told.contains("declare"),
            "{told}"
        );
    }
}

#[test]
fn a_stray_database_number_is_named_by_each_command() {
    let servers = RedisServers::start().unwrap();
    let told = succeed("members create", &servers.urls().join(","));
    assert!(!told.contains("other sets"), "{told}");
    let stray = servers.urls().join("/1,") + "/1";
    for words in ["status", "status job", "revoke job --reason stuck --wait"] {
        let told = fail(words, &stray);
        assert!(told.contains("it belongs to no set") && told.contains("leasehold doctor"), "{told}");
        assert!(!told.contains("nobody") && !told.contains("--holders"), "{told}");
    }
    let told = fail("members create", &stray);
    assert!(told.contains("its namespace has a set in database 0"), "{told}");
    let told = succeed("members create --namespace shop", &stray);
    assert!(told.contains("other sets: namespace lh in database 0"), "{told}");
}

#[test]
fn empty_servers_with_a_replica_are_only_offered_that_command() {
    let (server, replica) = (start(), start());
    replica.follow(&server).unwrap();
    for words in ["doctor", "members show", "members create"] {
        let told = fail(words, &server.url());
        assert!(told.contains("members create --failovers") && !told.contains("failovers on"), "{told}");
    }
    let probe = server.ask("FCALL lh_ready 0").unwrap_err().to_string();
    assert!(probe.contains("it has a replica") && !probe.contains("members"), "{probe}");
    succeed("members create --failovers", &server.url());
    assert!(fail("members show", &server.url()).contains("made for failovers"));
}

#[test]
fn the_setting_is_read_from_a_file_and_must_be_on_or_off() {
    let server = start();
    let file = server.dir().join("settings");
    for (value, status, words) in
        [("off", 125, "belongs to no set"), ("never", 125, "LEASEHOLD_AUTO_CREATE must be on or off")]
    {
        std::fs::write(
            &file,
            format!("LEASEHOLD_ENDPOINTS={}\nLEASEHOLD_AUTO_CREATE={value}\n", server.url()),
        )
        .unwrap();
        let mut job = isolated(env!("CARGO_BIN_EXE_leasehold"));
        let output = job
            .args(["run", "job", "--wait", "1s", "--", "true"])
            .env("LEASEHOLD_CONFIG", &file)
            .output()
            .unwrap();
        assert!(output.status.code() == Some(status) && text(&output).contains(words), "{output:?}");
    }
    assert!(is_blank(&server));
}

#[test]
fn declared_servers_get_the_full_quarantine_and_are_saved() {
    let mut servers = RedisServers::start_with(ServerOptions::default().setting("save", "3600 1")).unwrap();
    let urls = servers.urls().join(",");
    run("doctor", &urls);
    servers.servers().iter().for_each(|server| drop(server.ask("FCALL lh_new 0").unwrap()));
    let told = succeed("members create --max-ttl 2", &urls);
    assert!(["in 30 s", "in 31 s", "in 32 s"].iter().any(|wait| told.contains(wait)), "{told}");
    assert_eq!(fail("members show", &urls).matches("in quarantine").count(), 3);

    servers.server(0).restart(Data::Keep).unwrap();
    assert!(servers.servers()[0].says("GET lh:member", "started=1 ttl=2000"));
}

#[test]
fn a_library_that_is_too_old_and_cannot_be_replaced_is_refused() {
    let server = start();
    let library = include_str!("../../../verify/released/b795f8ed/data/library.lua");
    server.command(&["FUNCTION", "LOAD", library]).unwrap();
    server.ask("ACL SETUSER default -function|load").unwrap();
    let told = fail("members create", &server.url());
    assert!(
        told.contains("has version 8") && told.contains("`leasehold doctor") && is_blank(&server),
        "{told}"
    );
}

#[test]
fn it_succeeds_only_for_the_set_that_it_would_make() {
    let (servers, other) = (RedisServers::start().unwrap(), start());
    let (urls, [first, second, _]) = (servers.urls().join(","), servers.urls());
    succeed("members new --max-ttl 5", &urls);
    assert!(succeed("members create --max-ttl 5", &urls).contains("already"));
    for words in ["members create", "members create --max-ttl 5 --failovers"] {
        assert!(fail(words, &urls).contains("other options: --max-ttl 5."));
    }
    assert!(fail("members create --max-ttl 5", &first).contains("list exactly those members"));
    assert!(
        fail("members create --max-ttl 5", &[first, second, other.url()].join(","))
            .contains("does not belong")
    );
    assert!(is_blank(&other));
    succeed("run job --ttl 5 --nonblock -- true", &urls);
}

#[test]
fn it_and_doctor_say_when_servers_may_lose_their_set() {
    let lasting =
        || ServerOptions { persistence: Persistence::AppendOnly(Fsync::Never), ..ServerOptions::default() };
    let snapshots = || ServerOptions::default().setting("save", "3600 1");
    for (options, risk) in [
        (lasting(), None),
        (snapshots(), None),
        (ServerOptions::default(), Some("keeps no data")),
        (lasting().cache(), Some("may evict its record")),
        (snapshots().setting("rename-command", "CONFIG \"\""), Some("does not tell whether")),
    ] {
        let server = Server::start(options).unwrap();
        for told in [succeed("members create", &server.url()), run("doctor", &server.url()).1] {
            assert_eq!(told.contains("LEASEHOLD_AUTO_CREATE=on"), risk.is_some(), "{told}");
            assert!(told.contains(risk.unwrap_or_default()), "{told}");
        }
        assert!(
            !succeed("members create --namespace on --auto-create on", &server.url()).contains("may lose")
        );
    }
}

#[test]
fn separate_sets_are_refused() {
    let servers = RedisServers::start().unwrap();
    servers.urls().iter().for_each(|url| drop(succeed("members new", url)));
    assert!(fail("members create", &servers.urls().join(",")).contains("separate sets"));
}

#[test]
fn a_set_that_was_begun_is_finished() {
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    run("doctor", &urls);
    let id =
        |server: &Server| server.ask("GET lh:member").unwrap().split(" id=").nth(1).unwrap()[..16].to_owned();
    let members = servers
        .servers()
        .each_ref()
        .map(|server| format!("{}@127.0.0.1:{}", id(server), server.port()))
        .join(",");
    let first = &servers.servers()[0];
    first
        .ask(&format!("FCALL lh_join 0 lh@0 accept 00000000000000aa {} 30000 {members} -", id(first)))
        .unwrap();
    succeed("members create", &urls);
    assert!(
        servers.servers().iter().all(|server| server.says("GET lh:member", "set=00000000000000aa started=1"))
    );
}

#[test]
fn a_cluster_gets_several_sets() {
    let shape = ClusterShape {
        primaries: 6,
        has_replicas: false,
        spares: 0,
        node_timeout: std::time::Duration::from_secs(60),
    };
    let cluster = RedisCluster::start(shape, &ServerOptions::default()).unwrap();
    assert!(succeed("members create --sets 2", &cluster.url()).contains("spread over 2 sets"));
    assert_eq!(fail("members show", &cluster.url()).matches("members: ").count(), 9);
    assert!(succeed("members create --sets 2", &cluster.url()).contains("already"));
    assert!(fail("members create", &cluster.url()).contains("--max-ttl 20 --failovers --sets 2"));
}
