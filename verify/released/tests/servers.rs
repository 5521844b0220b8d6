//! Servers whose data a released version wrote: its tokens, starts and set are there, and its leases get no second holder.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use leasehold::internal::admin::{self, LeaseReport, LeaseStanding};
use leasehold::{AcquireError, Client, ClientBuilder};
use leasehold_proto::server::library::LIBRARY;
use leasehold_released::{CLUSTER, SENTINEL, key, start_set};
use leasehold_test_servers::{Discovery, ReplicatedSet, Server, ServerOptions, wait_until};

/// The longest TTL of the released sets.
const TTL: Duration = Duration::from_secs(3);
/// Expiries lie so long after the start of a test that keys outlast the quarantine of servers that restarted.
const LEFT_MS: u64 = 8_000;
/// The same in a set for failovers, whose members wait 31 s if all are new at once.
const FAILOVERS_LEFT_MS: u64 = 35_000;

/// The last token of the name `free`: of the year 2100, as from a server whose clock was wrong. Only the record makes the next one larger.
const TOKEN_OF_FREE: u64 = 4_102_444_800_000_000;

/// The users of the first release that knew clusters.
const RULES: &str = include_str!("../b795f8ed/data/leasehold.acl");

/// The commands of an append-only file.
fn commands(text: &str) -> Vec<Vec<String>> {
    let mut rest = text;
    let number = |kind: char, text: &mut &str| -> usize {
        let (line, after) = text.strip_prefix(kind).unwrap().split_once("\r\n").unwrap();
        *text = after;
        line.parse().unwrap()
    };
    let mut commands = Vec::new();
    while !rest.is_empty() {
        let count = number('*', &mut rest);
        let argument = |_| {
            let len = number('$', &mut rest);
            let (argument, after) = rest.split_at(len);
            rest = after.strip_prefix("\r\n").unwrap();
            argument.to_owned()
        };
        commands.push((0..count).map(argument).collect());
    }
    commands
}

/// Does what the file says, as a server does that starts with it. Expiries come later: else hardly anything would be left.
/// Those of jobs' starts come `ahead_ms` less late, because a start that lies ahead counts as one from before a step of the clock.
fn replay(server: &Server, text: &str, later_ms: u64, ahead_ms: u64) {
    for mut command in commands(text) {
        let expiry = match command[0].to_uppercase().as_str() {
            "MULTI" | "EXEC" => continue,
            "PEXPIREAT" => Some(2),
            _ => command.iter().position(|argument| argument == "PXAT").map(|at| at + 1),
        };
        if let Some(expiry) = expiry {
            let later_ms = later_ms - if command[1].contains(":started:") { ahead_ms } else { 0 };
            command[expiry] = (command[expiry].parse::<u64>().unwrap() + later_ms).to_string();
        }
        server.command(&command.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    }
}

/// The lines `name value` of a text.
fn value<'a>(text: &'a str, name: &str) -> &'a str {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')).unwrap()
}

/// By how much to move the expiries of the data with this `servers.txt`, so that its time is this far ahead.
fn later_ms(written: &str, ahead_ms: u64) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    u64::try_from(now.as_millis()).unwrap() - value(written, "at").parse::<u64>().unwrap() + ahead_ms
}

async fn lease(builder: &ClientBuilder, name: &str) -> LeaseReport {
    admin::status(builder, Some(name), 1).await.unwrap().leases.remove(0)
}

fn start(kind: Discovery) -> ReplicatedSet {
    start_set(kind, &ServerOptions::default()).unwrap()
}

/// The first client replaces the library that has come with the data.
fn keep_library(_: &Server) {}

/// An operator loads it after a restart, as in docs/deploy.md. Nothing but the data is left then.
fn load_library(server: &Server) {
    server.command(&["FUNCTION", "LOAD", "REPLACE", LIBRARY]).unwrap();
}

#[tokio::test]
async fn released_servers_keep_leases_tokens_starts_and_their_set() {
    let kept = |release| assert_kept(start(Discovery::Addresses), release, "", keep_library);
    tokio::join!(kept("e3ac7e3"), kept("56c2a7f"), kept("5c1fb8ad"), kept("20041aed"));
}

#[tokio::test]
async fn todays_library_reads_released_records() {
    let kept = |release| assert_kept(start(Discovery::Addresses), release, "", load_library);
    tokio::join!(kept("e3ac7e3"), kept("56c2a7f"), kept("5c1fb8ad"), kept("20041aed"));
}

#[tokio::test]
async fn a_released_set_for_failovers_is_kept_behind_stable_addresses() {
    assert_failovers_kept(Discovery::Addresses, "addresses").await;
}

#[tokio::test]
async fn a_released_set_for_failovers_is_kept_under_a_sentinel() {
    assert_failovers_kept(SENTINEL, "sentinel").await;
}

#[tokio::test]
async fn a_released_set_for_failovers_is_kept_in_a_cluster() {
    assert_failovers_kept(CLUSTER, "cluster").await;
}

async fn assert_failovers_kept(kind: Discovery, folder: &str) {
    let kept = |prepare| assert_kept(start(kind), "b795f8ed", folder, prepare);
    tokio::join!(kept(keep_library), kept(load_library));
}

/// Gives servers the data of a release, prepares them, and checks what they know. Sets for failovers have a `folder`.
async fn assert_kept(set: ReplicatedSet, release: &str, folder: &str, prepare: fn(&Server)) {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join(release).join("data");
    let read = |file: &str| std::fs::read_to_string(data.join(folder).join(file)).unwrap();
    let written = read("servers.txt");
    let failovers = !folder.is_empty();
    let left_ms = if failovers { FAILOVERS_LEFT_MS } else { LEFT_MS };
    let patience = Duration::from_millis(2 * left_ms);
    let later_ms = later_ms(&written, left_ms);
    for (index, server) in set.nodes.iter().enumerate() {
        // In the data of e3ac7e3, each file has the library.
        if let Ok(library) = std::fs::read_to_string(data.join("library.lua")) {
            server.command(&["FUNCTION", "LOAD", &library]).unwrap();
        }
        replay(server, &read(&format!("server-{index}.aof")), later_ms, left_ms);
        prepare(server);
        for rules in RULES
            .lines()
            .filter_map(|line| line.strip_prefix("user "))
            .filter(|rules| rules.starts_with("leasehold"))
        {
            let command = ["ACL", "SETUSER"].into_iter().chain(rules.split(' ')).chain([">word"]);
            server.command(&command.collect::<Vec<_>>()).unwrap();
        }
    }

    // What an operator sees at once.
    let restarted = Instant::now();
    let logged_in = |user: &str| {
        let urls = set.urls.iter().map(|url| url.replacen("://", &format!("://{user}:word@"), 1));
        // The other releases' data is replayed on this thread meanwhile.
        Client::builder().endpoints(urls).max_ttl(TTL).connect_timeout(Duration::from_secs(30))
    };
    let builder = logged_in("leasehold-operator");
    for report in admin::members(&builder).await.unwrap() {
        assert_eq!((report.members.len(), report.failovers), (3, failovers), "{report}");
    }
    for name in ["held", "degraded", "revoked"].into_iter().chain(failovers.then(|| value(&written, "text")))
    {
        assert_ne!(lease(&builder, name).await.standing, LeaseStanding::Free, "{name}");
    }

    // A server that has restarted trusts no lock in its data. Its quarantine outlasts them.
    let locks = logged_in("leasehold").connect().await.unwrap();
    let take = async |name| {
        let lease = locks.lease(name).wait(patience).acquire().await.unwrap();
        assert!(restarted.elapsed() > TTL, "{name} was granted while a stored lease could be valid");
        lease.fencing_token().get()
    };
    let (free, held, _) = tokio::join!(take("free"), take("held"), take("revoked"));
    assert!(free > TOKEN_OF_FREE, "tokens grow, whatever the clocks say");
    assert!(held > value(&written, "held").parse().unwrap());
    let month = Duration::from_secs(31 * 24 * 3_600);
    let refused = locks.lease("nightly").min_interval(month).acquire().await;
    assert!(matches!(refused, Err(AcquireError::AlreadyStarted { .. })), "{refused:?}");
    if ["5c1fb8ad", "20041aed"].contains(&release) {
        let refused = locks.lease("monthly").min_interval(month / 2).acquire().await;
        assert!(matches!(refused, Err(AcquireError::AlreadyStarted { .. })), "{refused:?}");
    }
    if release == "20041aed" {
        // Only its marks have the token of their run.
        assert!(
            matches!(refused, Err(AcquireError::AlreadyStarted { fencing_token: Some(_), .. })),
            "{refused:?}"
        );
    }
    locks.wait_until_all_vote(Duration::from_secs(15)).await.unwrap();
}

/// The last release's library has run on its data, and hands over to today's. Its locks are keys.
#[tokio::test]
async fn released_leases_outlast_an_upgrade_without_a_restart() {
    let set = start(Discovery::Addresses);
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("20041aed/data");
    let read = |file: &str| std::fs::read_to_string(data.join(file)).unwrap();
    let written = read("servers.txt");
    let later_ms = later_ms(&written, 2 * LEFT_MS);
    for (index, server) in set.nodes.iter().enumerate() {
        server.command(&["FUNCTION", "LOAD", &read("library.lua")]).unwrap();
        replay(server, &read(&format!("server-{index}.aof")), later_ms, 2 * LEFT_MS);
        // The lock of a degraded lease may expire before renewals succeed again. Then only the grace lock is left.
        assert_eq!(server.ask(&format!("DEL {}", key(server, "lock:degraded").unwrap())).unwrap(), "1");
        server.ask("FCALL lh_join 0 lh@0 look").unwrap();
    }
    wait_until("all vote", || set.nodes.iter().all(|server| server.ask("FCALL lh_ready 0").is_ok())).unwrap();
    for server in &set.nodes {
        server.ask("FCALL lh_depart 0 lh@0 nonce").unwrap();
        load_library(server);
        assert_eq!(server.ask("FCALL lh_arrive 0 lh@0 nonce").unwrap(), "1");
    }

    let builder = Client::builder().endpoints(&set.urls).max_ttl(TTL);
    let held = lease(&builder, "held").await;
    // The first server has a waiter's lock instead.
    assert_eq!(
        (held.standing, held.votes, &*held.holder.unwrap().application),
        (LeaseStanding::Held, 2, "shop")
    );
    assert_eq!(held.fencing_token.unwrap().to_string(), value(&written, "held"));
    assert_eq!(lease(&builder, "degraded").await.standing, LeaseStanding::Degraded);
    assert_eq!(lease(&builder, "revoked").await.revocation.as_deref(), Some("maintenance"));

    let locks = builder.connect().await.unwrap();
    // That library has not granted the grace lock, and real ones do not outlast its quarantine. So it does not block.
    for name in ["held", "revoked"] {
        let refused = locks.lease(name).try_acquire().await;
        assert!(matches!(refused, Err(AcquireError::Held { .. })), "{name}: {refused:?}");
    }
    let free = locks.lease("free").try_acquire().await.unwrap();
    assert!(free.fencing_token().get() > TOKEN_OF_FREE, "tokens grow, whatever the clocks say");
    // They end when their TTL is over.
    drop(locks.lease("held").wait(Duration::from_millis(4 * LEFT_MS)).acquire().await.unwrap());
}

/// The first release's library has run on its data, and so has memory to hand over.
#[tokio::test]
async fn the_first_releases_library_is_refused_until_it_is_replaced_and_its_keys_stay() {
    let set = start(Discovery::Addresses);
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("e3ac7e3/data");
    let read = |file: &str| std::fs::read_to_string(data.join(file)).unwrap();
    for (index, server) in set.nodes.iter().enumerate() {
        replay(server, &read(&format!("server-{index}.aof")), later_ms(&read("servers.txt"), 600_000), 0);
        server.ask("FCALL lh_join 0 lh@0 look").unwrap();
        server.ask("ACL SETUSER service on >word ~* &* +@all -function").unwrap();
    }
    let urls = set.urls.iter().map(|url| url.replacen("://", "://service:word@", 1));
    let locks = Client::builder().endpoints(urls).max_ttl(TTL).connect_lazy().unwrap();
    let refused = locks.lease("free").try_acquire().await.unwrap_err().to_string();
    assert!(refused.contains("has version 4") && refused.contains("`leasehold doctor"), "{refused}");

    let replaced = Instant::now();
    let findings = admin::diagnose(&Client::builder().endpoints(&set.urls)).await.unwrap();
    assert_eq!(
        findings.iter().filter(|found| found.finding.contains("it restarted")).count(),
        3,
        "{findings:?}"
    );
    let free = locks.lease("free").wait(Duration::from_secs(30)).acquire().await.unwrap();
    assert!(free.fencing_token().get() > TOKEN_OF_FREE, "tokens grow, whatever the clocks say");
    assert!(replaced.elapsed() > TTL, "the quarantine outlasts the leases of that library");
    let refused = locks.lease("nightly").min_interval(Duration::from_secs(31 * 24 * 3_600)).acquire().await;
    assert!(matches!(refused, Err(AcquireError::AlreadyStarted { .. })), "{refused:?}");
}

/// Each line of the file has the index of a primary, one of its keys, and that key's value.
#[tokio::test]
async fn a_released_directory_leads_to_its_sets_and_their_tokens() {
    let cluster = start(Discovery::Cluster { sets: 2, spares: 0 });
    for line in include_str!("../833402f3/data/sets.txt").lines() {
        let [node, key, value] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let value = if key.contains(":fence:") { &TOKEN_OF_FREE.to_string() } else { value };
        cluster.nodes[node.parse::<usize>().unwrap()].command(&["SET", key, value]).unwrap();
    }
    let locks = Client::builder().endpoints(&cluster.urls).connect().await.unwrap();
    let free =
        locks.lease("free").wait(Duration::from_millis(2 * FAILOVERS_LEFT_MS)).acquire().await.unwrap();
    assert_eq!(locks.metrics().sets(), 2);
    assert!(free.fencing_token().get() > TOKEN_OF_FREE, "{free:?}");
}

/// Each line of the file has a key of a daily job that has just started, its TTL, and its value.
#[tokio::test]
async fn the_released_marks_of_a_job_tell_when_it_may_start_again() {
    let set = start(Discovery::Addresses);
    let builder = Client::builder().endpoints(&set.urls);
    admin::declare_new(builder.clone()).await.unwrap();
    for line in include_str!("../a5cff275/data/job.txt").lines() {
        let [key, ttl_ms, value] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        set.nodes.iter().for_each(|node| _ = node.command(&["SET", key, value, "PX", ttl_ms]).unwrap());
    }
    let hours = |time: Duration| time.as_secs().div_ceil(3_600);
    assert_eq!(lease(&builder, "nightly").await.next_start.map(hours), Some(22));

    let locks = builder.connect().await.unwrap();
    let refused = locks.lease("nightly").min_interval(Duration::from_secs(24 * 3_600)).acquire().await;
    assert!(matches!(refused, Err(AcquireError::AlreadyStarted { left, .. }) if hours(left) == 22));
}

/// Expiries move only to the present here, because a record that outlasts its mark's lifetime tells nothing by that mark.
#[tokio::test]
async fn the_released_record_of_a_job_names_its_run() {
    let set = start(Discovery::Addresses);
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("20041aed/data");
    let read = |file: &str| std::fs::read_to_string(data.join(file)).unwrap();
    for (index, server) in set.nodes.iter().enumerate() {
        replay(server, &read(&format!("server-{index}.aof")), later_ms(&read("servers.txt"), 0), 0);
    }
    let builder = Client::builder().endpoints(&set.urls).max_ttl(TTL);
    let locks = builder.clone().connect().await.unwrap();
    locks.wait_until_all_vote(Duration::from_secs(60)).await.unwrap();
    let refused = locks.lease("nightly").min_interval(Duration::from_secs(3_600)).acquire().await;
    let Err(AcquireError::AlreadyStarted { fencing_token: Some(token), .. }) = refused else {
        panic!("{refused:?}")
    };
    let runner = lease(&builder, "nightly").await.last_run.unwrap().runner;
    assert_eq!((token.get(), &*runner.application), (1_799_414_880_640_235, "shop"));
}
