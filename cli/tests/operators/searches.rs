//! A search that gives up says so, and other programs' keys do not disturb it.

use std::time::Duration;

use leasehold_test_servers::{
    Data, Delay, Fsync, LinkDirection, LinkFault, Persistence, Proxy, RedisServers, Server, ServerOptions,
};

use crate::lists::succeed;
use crate::support::{Shell, Told as _};

const IF_UNUSED: &str = "once you know that no other set uses them, switch off";
const INCOMPLETE: &str = "other namespaces and databases is incomplete";

fn start() -> Server {
    let persistence = Persistence::AppendOnly(Fsync::Never);
    Server::start(ServerOptions { persistence, ..ServerOptions::default() }).unwrap()
}

fn script(server: &Server, lua: &str) {
    server.command(&["EVAL", lua, "0"]).unwrap();
}

/// What `doctor` and a move say of a server that this has prepared. Both must succeed.
fn told_after(prepare: impl FnOnce(&mut Server)) -> [String; 2] {
    let (mut old, new) = (start(), start());
    prepare(&mut old);
    succeed("members new", &old.url());
    ["doctor".to_owned(), format!("members move --to {}", new.url())].map(|words| succeed(&words, &old.url()))
}

#[test]
fn an_incomplete_search_for_other_sets_is_told_and_advises_no_deletion() {
    let cases: [(fn(&mut Server), _); 3] = [
        (
            |old| script(old, "for n = 1, 600 do redis.call('SET', 'group:' .. n .. ':member', 'x') end"),
            "end in :member",
        ),
        (|old| drop(old.ask("ACL SETUSER default -scan").unwrap()), "scan"),
        (
            |old| {
                old.ask("SET group:1:member x").unwrap();
                old.ask("ACL SETUSER default resetkeys ~lh:*").unwrap();
            },
            "key group:1:member was not read",
        ),
    ];
    for (prepare, cause) in cases {
        let [doctor, moved] = told_after(prepare);
        for told in [&doctor, &moved] {
            let line = told.lines().find(|line| line.contains(INCOMPLETE));
            assert!(
                line.is_some_and(|line| line.contains(cause)) && !told.contains("namespace group"),
                "{told}"
            );
        }
        moved.has(IF_UNUSED).has("may run without its data");
    }
}

#[test]
fn a_silent_server_leaves_that_search_incomplete() {
    let (mut old, spare) = (RedisServers::start().unwrap(), start());
    let (urls, [first, second, _]) = (old.urls().join(","), old.urls());
    succeed("members new", &urls);
    old.server(2).kill().unwrap();
    let gone = old.servers()[2].port();
    let told = succeed(
        &format!("members move --gone 127.0.0.1:{gone} --to {first},{second},{}", spare.url()),
        &urls,
    );
    told.has(&format!("{INCOMPLETE}: 127.0.0.1:{gone}")).has(IF_UNUSED).has("Retire a server");
}

#[test]
fn a_gone_member_that_is_not_listed_leaves_that_search_incomplete() {
    let mut old = RedisServers::start().unwrap();
    let [first, second, _] = old.urls();
    succeed("members new", &old.urls().join(","));
    old.server(2).kill().unwrap();
    let words = format!("members move --gone 127.0.0.1:{} --to {first}", old.servers()[2].port());
    Shell::new(format!("{first},{second}"))
        .ok(&words)
        .has(INCOMPLETE)
        .has(IF_UNUSED)
        .has("may run without its data");
}

#[test]
fn an_applications_keys_are_no_sets_and_hide_none() {
    const KEYS: &str = r"for n = 1, 250 do redis.call('SET', 'group:' .. n .. ':member', '\255') end
        redis.call('SET', '\255\254:member', 'x')";
    let [_, moved] = told_after(|old| {
        script(old, KEYS);
        old.ask("CONFIG SET maxmemory-policy allkeys-lru maxmemory 100mb").unwrap();
    });
    moved.has("unless an application uses them").lacks(IF_UNUSED).lacks("namespace").lacks("delete");

    for told in told_after(|old| {
        succeed("members new --namespace shop", &old.url());
        script(old, KEYS);
        old.restart(Data::Keep).unwrap();
    }) {
        assert!(
            told.contains("namespace shop in") && !told.contains("group") && !told.contains(INCOMPLETE),
            "{told}"
        );
    }
}

#[test]
fn a_key_that_is_not_utf_8_stops_no_scan() {
    let (old, new) = (start(), start());
    succeed("members new", &old.url());
    succeed("run report --min-interval 1d -- true", &old.url());
    script(
        &old,
        r"for _, key in ipairs({'session', 'lock', 'started'}) do redis.call('SET', 'lh:' .. key .. ':\255', 'x') end",
    );
    assert!(!succeed("doctor", &old.url()).contains("not all"));
    succeed("status", &old.url());
    succeed(&format!("members move --to {}", new.url()), &old.url());
    assert!(new.says("GET lh:started:report", "period="));
}

#[test]
fn a_move_says_when_its_link_is_too_slow_for_a_job_and_copies_the_others() {
    let (old, new) = (start(), start());
    let link = Proxy::start(new.port()).unwrap();
    succeed("members new", &old.url());
    succeed("run often --min-interval 1m -- true", &old.url());
    succeed("run seldom --min-interval 1d -- true", &old.url());
    link.begin(LinkDirection::Both, LinkFault::Latency(Delay::Constant(Duration::from_millis(150))));
    let told = succeed(&format!("members move --to {}", link.url()), &old.url());
    assert!(told.contains("may be skipped") && told.contains("too long for the interval"), "{told}");
    assert!(new.says("GET lh:started:seldom", "period=") && !new.says("GET lh:started:often", "period="));
}

#[test]
fn a_list_of_leases_from_a_minority_is_incomplete() {
    let servers = RedisServers::start().unwrap();
    let shell = Shell::new(servers.urls().join(","));
    shell.ok("members new");
    servers.servers()[0].ask("ACL SETUSER default -fcall").unwrap();
    shell.ok("status --json").has("\"is_cut\": false");
    servers.servers()[1].ask("ACL SETUSER default -fcall").unwrap();
    shell.fails("status --json").has("\"is_cut\": true");
}

#[test]
fn a_start_that_has_kept_the_lifetime_of_a_longer_period_is_no_stepped_clock() {
    const PROLONGED: &str = "its clock was ahead at the last start of job \"report\", so";
    let server = start();
    let shell = Shell::new(server.url());
    shell.ok("members new");
    let write = |job: &str, lifetime_ms: u32, left_ms: &str| {
        let (key, mark) =
            (format!("lh:started:{job}"), format!("period=60000 lifetime={lifetime_ms} first=0"));
        server.command(&["FCALL", "lh_write", "0", "lh@0", &key, &mark, left_ms]).unwrap();
    };
    write("report@tick", 90_000, "89900");
    write("report", 88_100, "88000");
    shell.ok("doctor").lacks("its clock was ahead");
    write("report", 88_100, "3688000");
    shell.ok("doctor").has(PROLONGED);
}

#[test]
fn doctor_reads_a_servers_keys_once_and_status_never() {
    let server = start();
    let shell = Shell::new(server.url());
    shell.ok("members new");
    server.ask("HSET cart:7:member field value").unwrap();
    server.ask("CONFIG RESETSTAT").unwrap();
    shell.ok("status").lacks(INCOMPLETE);
    server.ask("INFO commandstats").unwrap().lacks("cmdstat_scan");
    shell.ok("doctor").lacks(INCOMPLETE);
    server.ask("INFO commandstats").unwrap().has("cmdstat_scan:calls=1,");
}
