//! Tests the access control list that we ship on replicas, Sentinels and a cluster.

use std::time::{Duration, Instant};

use leasehold::ClientBuilder;
use leasehold::internal::admin::{self, Finding};
use leasehold_proto::wire::decode_lock_records;
use leasehold_test_servers::{Reply, Sentinel, Server};

use crate::common;
use crate::support::{self, Contest, LIST, PATIENCE, builder, command, create_users, start_cluster};

const RELEASED_LIST: &str = include_str!("../../../verify/released/b795f8ed/data/leasehold.acl");

#[test]
#[ignore = "slow: make test-failovers"]
fn replicas_follow_and_a_sentinel_replaces_their_primary_as_their_own_users() {
    let options = support::options().setting("masteruser", "replica").setting("masterauth", "word");
    let [primary, replica] = [(); 2].map(|()| Server::start(options.clone()).unwrap());
    [&primary, &replica].into_iter().for_each(|server| create_users(server, LIST));
    replica.follow(&primary).unwrap();
    let sentinel = Sentinel::start(&[("a", &primary)], Duration::from_secs(10)).unwrap();
    sentinel.command(&["SENTINEL", "SET", "a", "auth-user", "sentinel", "auth-pass", "word"]).unwrap();
    for server in [&primary, &replica] {
        let is_logged_in = || {
            let clients = command(server, "CLIENT LIST");
            let mut own = clients.lines().filter(|client| client.contains("name=sentinel-")).peekable();
            own.peek().is_some() && own.all(|client| client.contains("user=sentinel"))
        };
        leasehold_test_servers::wait_until("the Sentinel has logged in", is_logged_in).unwrap();
    }

    sentinel.fail_over("a", replica.port()).unwrap();
    assert!(replica.is_primary());
    assert!(command(&primary, "ACL LOG") == "[]" && command(&replica, "ACL LOG") == "[]");
}

/// Only Valkey 9 has such failovers, but every server can tell whether it would allow their commands.
#[test]
#[ignore = "slow: make test-failovers"]
fn a_sentinel_may_pause_clients_for_a_coordinated_failover() {
    let server = common::lone_server();
    create_users(&server, LIST);
    for call in ["CLIENT PAUSE 1000 WRITE", "CLIENT UNPAUSE"] {
        assert_eq!(command(&server, &format!("ACL DRYRUN sentinel {call}")), "OK");
    }
}

const MAY_NOT_ASK: &str = "may not ask its Sentinels whether a failover";

/// Three Sentinels that know the password of their primary, which refuses everybody without one.
struct GuardedPrimary {
    primary: Server,
    sentinels: [Sentinel; 3],
}

impl GuardedPrimary {
    /// At the Sentinels, `doctor` has the rights that clients need, and these.
    async fn start(more_rights: &str) -> Self {
        let primary = Server::start(support::options()).unwrap();
        create_users(&primary, LIST);
        let sentinels =
            [(); 3].map(|()| Sentinel::start(&[("a", &primary)], Duration::from_secs(600)).unwrap());
        let user =
            format!("ACL SETUSER doctor on >word +ping +sentinel|get-master-addr-by-name {more_rights}");
        for sentinel in &sentinels {
            sentinel.command(&user.split_whitespace().collect::<Vec<_>>()).unwrap();
            log_in_with(sentinel, "sentinel", "word");
        }
        let have_logged_in = || {
            let clients = command(&primary, "CLIENT LIST");
            clients.lines().filter(|client| client.contains("user=sentinel")).count() == 6
        };
        common::eventually("the Sentinels have logged in", have_logged_in).await;
        command(&primary, "ACL SETUSER default off");
        let this = Self { primary, sentinels };
        admin::declare_new(this.builder().failovers(true)).await.unwrap();
        this
    }

    fn builder(&self) -> ClientBuilder {
        let [first, second, third] = self.sentinels.each_ref().map(Sentinel::port);
        builder([format!(
            "redis-sentinel://leasehold-operator:word@127.0.0.1:{first}?sentinelServiceName=a\
             &node=127.0.0.1:{second}&node=127.0.0.1:{third}&sentinelUsername=doctor&sentinelPassword=word"
        )])
    }

    /// What `doctor` says about Sentinels.
    async fn findings(&self) -> Vec<Finding> {
        let mut findings = admin::diagnose(&self.builder()).await.unwrap();
        assert!(findings.iter().all(|found| !found.is_fault), "{findings:?}");
        findings.retain(|found| found.finding.contains("Sentinel") && !found.finding.contains(MAY_NOT_ASK));
        findings
    }

    /// Repeats `doctor` until it has this many findings about Sentinels, which take a moment to reconnect.
    async fn await_findings(&self, count: usize) -> Vec<Finding> {
        let begun = Instant::now();
        loop {
            let findings = self.findings().await;
            if findings.len() == count {
                return findings;
            }
            assert!(begun.elapsed() < PATIENCE, "{findings:?}");
        }
    }
}

/// Makes a Sentinel reconnect to its primary with this login. Empty texts mean none.
fn log_in_with(sentinel: &Sentinel, user: &str, password: &str) {
    sentinel.command(&["SENTINEL", "SET", "a", "auth-user", user, "auth-pass", password]).unwrap();
}

fn is_named(sentinel: &Sentinel, found: &Finding) -> bool {
    found.finding.starts_with(&format!("Sentinel 127.0.0.1:{}: it cannot log in", sentinel.port()))
        && found.remedy.contains("sentinel auth-pass a ")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn doctor_names_a_sentinel_that_cannot_log_in_to_its_primary() {
    let set = GuardedPrimary::start("+sentinel|master").await;
    assert_eq!(set.findings().await, []);
    for (sentinel, (user, password)) in
        set.sentinels.iter().zip([("sentinel", "wrong"), ("", "word"), ("", "")])
    {
        log_in_with(sentinel, user, password);
        let findings = set.await_findings(1).await;
        assert!(is_named(sentinel, &findings[0]), "{findings:?}");
        log_in_with(sentinel, "sentinel", "word");
        set.await_findings(0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn with_the_rights_of_a_client_doctor_learns_from_the_primary_that_sentinels_cannot_log_in() {
    let set = GuardedPrimary::start("").await;
    assert_eq!(set.findings().await, []);

    log_in_with(&set.sentinels[1], "sentinel", "wrong");
    let findings = set.await_findings(1).await;
    let Finding { finding, remedy, .. } = &findings[0];
    assert!(
        finding.contains("probably") && finding.contains(&set.sentinels[1].port().to_string()),
        "{finding}"
    );
    assert!(remedy.contains("sentinel auth-pass a ") && remedy.contains("+sentinel|master"), "{remedy}");

    set.sentinels.iter().for_each(|sentinel| log_in_with(sentinel, "", ""));
    let findings = set.await_findings(3).await;
    assert!(set.sentinels.iter().zip(&findings).all(|(one, found)| is_named(one, found)), "{findings:?}");

    // Neither past refusals nor a health check without a password are an alarm.
    set.sentinels.iter().for_each(|sentinel| log_in_with(sentinel, "sentinel", "word"));
    set.await_findings(0).await;
    let health_check = async {
        let mut ticks = tokio::time::interval(Duration::from_millis(100));
        loop {
            ticks.tick().await;
            assert!(set.primary.ask("PING").is_err());
        }
    };
    tokio::select! {
        findings = set.findings() => assert_eq!(findings, []),
        () = health_check => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn doctor_says_if_it_may_not_ask_about_a_failover() {
    for rights in ["", "+sentinel|master"] {
        let set = GuardedPrimary::start(rights).await;
        let findings = admin::diagnose(&set.builder()).await.unwrap();
        assert_eq!(
            findings.iter().any(|found| found.finding.contains(MAY_NOT_ASK)),
            rights.is_empty(),
            "{findings:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_hand_over_stays_on_its_node_if_both_users_may_use_shard_channels() {
    for (holders, waiters, stays) in
        [(LIST, LIST, true), (LIST, RELEASED_LIST, false), (RELEASED_LIST, LIST, false)]
    {
        let cluster = start_cluster(1, false, 0);
        let node = &cluster.nodes()[0];
        create_users(node, &holders.replace("user leasehold ", "user holder "));
        create_users(node, &waiters.replace("user leasehold ", "user waiter "));
        admin::declare_new(builder([cluster.url()])).await.unwrap();
        let connect = |user: &str| {
            common::connect(builder([cluster.url().replace("://", &format!("://{user}:word@"))]))
        };
        let (holder, waiter) = (connect("holder").await, connect("waiter").await);
        let contest = Contest::begin(&holder, &waiter).await;
        let Reply::Array(spaces) = node.command(&["FCALL", "lh_spaces", "0", "lh"]).unwrap() else {
            panic!("no spaces")
        };
        let waits_in = |space: &&Reply| {
            let shown = node.command(&["FCALL", "lh_show", "0", space.text().unwrap(), "job"]).unwrap();
            decode_lock_records(crate::library::fields(&shown).into_iter(), 1).unwrap()[0].waiters == 1
        };
        let is_queued = || spaces.iter().filter(waits_in).count() == 3;
        let listens = || command(node, "PUBSUB CHANNELS").matches("wake").count() == 3;
        common::eventually("the waiter is queued, and listens", || is_queued() && listens()).await;
        // Until the holder has every member, the waiter may win the last one, and hand it over to itself.
        common::eventually("the holder has all locks", || contest.votes() == 3).await;
        command(node, "CONFIG RESETSTAT");

        contest.hand_over().await;
        // A probe, and then the vote, on two members at least.
        let calls = command(node, "INFO commandstats");
        let shard_calls =
            calls.split_once("cmdstat_spublish:calls=").and_then(|(_, rest)| rest.split(',').next());
        let shard_calls: u32 = shard_calls.map_or(0, |count| count.parse().unwrap());
        assert_eq!(shard_calls >= 4, stays, "{calls}");
    }
}
