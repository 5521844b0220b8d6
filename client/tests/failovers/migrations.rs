//! Tests a slot whose migration is called off after some of its keys have moved, or that returns without them.

use std::time::{Duration, Instant};

use std::io::Write as _;
use std::net::TcpStream;

use leasehold::internal::admin;
use leasehold::{Client, ClientBuilder};
use leasehold_proto::LeaseName;
use leasehold_proto::server::library::Library;
use leasehold_test_servers::{RedisCluster, Reply, Server};

use crate::support::{PATIENCE, builder, command, start_cluster};
use crate::{common, library};

/// The slot of the first member, and its hash tag.
const SLOT: u16 = 5_460;
const TAG: &str = "{41402}";
const OWNER: &str = "0000000000000001000000000000000a";
const RIVAL: &str = "0000000000000002000000000000000b";
const GRANTED: i64 = 1;
const HELD: i64 = 3;
const QUARANTINED: i64 = 7;
const WAITING: i64 = 10;
const OTHER_VOTER: i64 = -1;

fn patient(cluster: &RedisCluster) -> ClientBuilder {
    Client::builder().endpoints([cluster.url()]).connect_timeout(PATIENCE)
}

/// Moves one key from the first node to the last, and then calls the migration off.
fn lose(cluster: &RedisCluster, slot: u16, key: &str) {
    let [source, .., target] = cluster.nodes() else { unreachable!() };
    command(target, &format!("CLUSTER SETSLOT {slot} IMPORTING {}", command(source, "CLUSTER MYID")));
    // The node runs these without a call in between. A client's idle check would see the migration, and begin a quarantine.
    let (id, port) = (command(target, "CLUSTER MYID"), target.port());
    let steps = format!(
        "CLUSTER SETSLOT {slot} MIGRATING {id}\r\nMIGRATE 127.0.0.1 {port} {key} 0 5000 REPLACE\r\n\
         CLUSTER SETSLOT {slot} STABLE\r\nQUIT\r\n"
    );
    let mut connection = TcpStream::connect(("127.0.0.1", source.port())).unwrap();
    connection.write_all(steps.as_bytes()).unwrap();
    assert_eq!(std::io::read_to_string(connection).unwrap(), "+OK\r\n".repeat(4), "{key}");
    command(target, &format!("CLUSTER SETSLOT {slot} STABLE"));
}

/// Does the same with every key of the first member, except its record.
fn lose_all_but_the_record(cluster: &RedisCluster, member: &Member<'_>) {
    let Ok(Reply::Array(keys)) = member.node.command(&["KEYS", &format!("{}:*", member.prefix)]) else {
        unreachable!()
    };
    for key in keys.iter().map(Reply::to_string).filter(|key| !key.ends_with(":member")) {
        lose(cluster, SLOT, &key);
    }
}

/// The first member of a new set, which tests call without a client.
struct Member<'a> {
    node: &'a Server,
    prefix: String,
    voter: String,
}

impl<'a> Member<'a> {
    async fn new(cluster: &'a RedisCluster, namespace: &str) -> Self {
        Self::with(cluster, namespace, Library::CURRENT).await
    }

    async fn with(cluster: &'a RedisCluster, namespace: &str, library: Library) -> Self {
        admin::declare_new(patient(cluster).namespace(namespace).function_library(library)).await.unwrap();
        let (node, prefix) = (&cluster.nodes()[0], format!("{namespace}:{TAG}"));
        let Ok(Reply::Array(fields)) = library::call(node, "lh_join", &[&format!("{prefix}@0"), "look"])
        else {
            unreachable!()
        };
        Self { node, prefix, voter: fields[2].to_string() }
    }

    /// Runs an operation in the words of `batch.lua`, and returns its code. `A` stands for `lh_acquire`.
    fn run(&self, operation: &str) -> i64 {
        let Self { node, prefix, voter } = self;
        let (space, words) = (format!("{prefix}@0"), operation.split(' ').collect::<Vec<_>>());
        let reply = if let ["A", name, owner] = words[..] {
            let now_us =
                command(node, "TIME").chars().filter(char::is_ascii_digit).take(10).collect::<String>()
                    + "500000";
            let (lock, fence) = (format!("{prefix}:lock:{name}"), format!("{prefix}:fence:7"));
            let holder = format!("{owner}:{now_us}");
            library::call(
                node,
                "lh_acquire",
                &[&format!("{space} {voter}"), &lock, &holder, &fence, "30000", "0"],
            )
        } else {
            library::call(node, "lh_run", &[&[&*space, voter], &words[..]].concat())
        };
        match reply.unwrap() {
            Reply::Array(fields) if fields[0].integer() == Some(OTHER_VOTER) => OTHER_VOTER,
            Reply::Array(fields) => fields[1].integer().unwrap(),
            _ => GRANTED,
        }
    }

    fn is_ready(&self) -> bool {
        library::call(self.node, "lh_ready", &[&format!("{}@0", self.prefix)]).is_ok()
    }
}

/// For each kind of vote, a member of a set of its own that has cast it, the key in which library 16 keeps it, and a rival's
/// request that must not get a yes.
async fn votes(cluster: &RedisCluster, library: Library) -> Vec<(Member<'_>, String, String)> {
    let acquire = format!("A job {OWNER}");
    let cases = [
        (vec![acquire.clone()], "lock:job", format!("A job {RIVAL}")),
        (vec![format!("a job {OWNER} 1 7 30000")], "lock:job", format!("w job {RIVAL} 1 7 30000")),
        (vec![format!("h job {OWNER} 1 7 30000")], "lock:job", format!("h job {RIVAL} 2 7 30000")),
        (vec![acquire.clone()], "lock:job", format!("s job {RIVAL} 30000")),
        (vec![format!("s job {OWNER} 30000")], "grace:job", format!("A job {RIVAL}")),
        (vec![acquire, format!("t job {OWNER} 60000")], "started:job", format!("m job {RIVAL} 1")),
    ];
    let mut votes = Vec::new();
    for (number, (before, key, after)) in cases.into_iter().enumerate() {
        let member = Member::with(cluster, &format!("case{number}"), library).await;
        assert!(before.iter().all(|operation| member.run(operation) == GRANTED), "{before:?}");
        let key = format!("{}:{key}", member.prefix);
        votes.push((member, key, after));
    }
    votes
}

/// Replaces library 16, and lets the member read its data.
async fn upgrade(cluster: &RedisCluster, member: &Member<'_>) {
    let (namespace, _) = member.prefix.split_once(':').unwrap();
    admin::members(&patient(cluster).namespace(namespace)).await.unwrap();
}

/// Checks that a request is refused for the vote, and not for a quarantine.
fn assert_refuses(member: &Member<'_>, request: &str) {
    assert_eq!(member.run(request), if request.starts_with('w') { WAITING } else { HELD }, "{request}");
    assert!(member.is_ready(), "{request}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_migration_that_is_called_off_loses_no_vote() {
    let cluster = start_cluster(1, false, 1);
    for (member, _, request) in votes(&cluster, Library::CURRENT).await {
        lose_all_but_the_record(&cluster, &member);
        assert_refuses(&member, &request);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_migration_that_is_called_off_soon_after_an_upgrade_loses_no_vote() {
    let cluster = start_cluster(1, false, 1);
    for (member, _, request) in votes(&cluster, library::last_release()).await {
        upgrade(&cluster, &member).await;
        lose_all_but_the_record(&cluster, &member);
        assert_refuses(&member, &request);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_member_that_has_lost_the_key_of_a_vote_around_an_upgrade_goes_into_quarantine() {
    let cluster = start_cluster(1, false, 1);
    // The first member loses its key before the library is replaced. The others lose theirs before their next call.
    for (member, key, request) in votes(&cluster, library::last_release()).await {
        lose(&cluster, SLOT, &key);
        upgrade(&cluster, &member).await;
        assert_eq!(member.run(&request), QUARANTINED, "{request} without {key}");
        assert!(!member.is_ready());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_member_keeps_voting_while_locks_end_and_other_slots_migrate() {
    let cluster = start_cluster(1, false, 1);
    let builder = builder([cluster.url()]);
    admin::declare_new(builder.clone()).await.unwrap();
    let (holder, waiter) = (common::connect(builder.clone()).await, common::connect(builder.clone()).await);
    let node = &cluster.nodes()[0];
    let kept = holder.lease("kept").acquire().await.unwrap();
    command(node, "SET cart 1");
    lose(&cluster, command(node, "CLUSTER KEYSLOT cart").parse().unwrap(), "cart");

    // A waiter asks at the moment at which a lock expires.
    let stripe = LeaseName::new("job").unwrap().stripe();
    for _ in 0..20 {
        for tag in [41_402, 5_405, 39_296] {
            let space = format!("lh:{{{tag}}}@0");
            let Ok(Reply::Array(fields)) = library::call(node, "lh_join", &[&space, "look"]) else {
                unreachable!()
            };
            command(node, &format!("FCALL lh_run 0 {space} {} a job {OWNER} 1 {stripe} 30", fields[2]));
        }
        waiter.lease("job").wait(Duration::from_secs(10)).acquire().await.unwrap().release().await.unwrap();
    }
    kept.renew().await.unwrap();
    let reports = admin::members(&builder).await.unwrap();
    assert!(reports.iter().all(|report| report.votes), "{reports:?}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn tokens_grow_after_a_member_has_lost_its_mark() {
    let cluster = start_cluster(1, false, 1);
    let member = Member::new(&cluster, "lh").await;
    assert_eq!(member.run(&format!("h job {OWNER} 4102444800000000 7 30000")), GRANTED);
    lose(&cluster, SLOT, &format!("{}:fence:max", member.prefix));
    assert_eq!(member.run(&format!("A other {RIVAL}")), GRANTED);
    let shown = command(member.node, &format!("FCALL lh_show 0 {}@0 other", member.prefix));
    assert!(shown.contains(&format!("{RIVAL}:4102444800000001")), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_lease_outlasts_two_upgrades_and_migrations_that_are_called_off() {
    let cluster = start_cluster(1, false, 1);
    let (builder, node) = (patient(&cluster), &cluster.nodes()[0]);
    let old = builder.clone().function_library(library::last_release());
    admin::declare_new(old.clone()).await.unwrap();
    let lease = common::held(&common::connect(old).await, "job", Duration::from_secs(30)).await;
    assert_eq!(command(node, &format!("EXISTS lh:{TAG}:lock:job")), "1");
    for builder in [builder.clone(), builder.function_library(library::next_version())] {
        let rival = common::connect(builder.clone()).await;
        let Ok(Reply::Array(keys)) = node.command(&["KEYS", "lh:*"]) else { unreachable!() };
        for key in keys.iter().map(Reply::to_string).filter(|key| !key.ends_with(":member")) {
            lose(&cluster, command(node, &format!("CLUSTER KEYSLOT {key}")).parse().unwrap(), &key);
        }
        let refused = rival.lease("job").try_acquire().await.unwrap_err();
        assert!(refused.is_held(), "{refused}");
        let reports = admin::members(&builder).await.unwrap();
        assert!(reports.iter().all(|report| report.votes), "{reports:?}");
    }
    lease.renew().await.unwrap();
}

/// Its record may have been another node's, if the slot has left and returned.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_member_that_may_evict_keeps_its_locks_but_never_puts_back_its_record() {
    let cluster = start_cluster(1, false, 1);
    cluster.nodes()[0].evict_all().unwrap();
    let member = Member::new(&cluster, "lh").await;
    assert_eq!(member.run(&format!("A job {OWNER}")), GRANTED);
    lose_all_but_the_record(&cluster, &member);
    assert_eq!(member.run(&format!("A job {RIVAL}")), HELD);
    assert!(member.is_ready());
    member.node.evict_all().unwrap();
    assert!(!member.is_ready());
    assert_eq!(member.run(&format!("A other {RIVAL}")), OTHER_VOTER);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn slots_that_return_without_their_records_wait_for_the_leases_of_a_later_set() {
    let cluster = start_cluster(1, false, 1);
    let [home, away] = cluster.nodes() else { unreachable!() };
    let move_slots = |from: &Server, to: &Server| {
        for slot in [SLOT, 10_922, 16_383] {
            from.move_slot(slot, to, 100, Duration::ZERO).unwrap();
        }
    };
    // Without any slot, a node would become a replica.
    command(away, "CONFIG SET cluster-allow-replica-migration no");
    let (short, long) = (builder([cluster.url()]), Duration::from_secs(30));
    admin::declare_new(short.clone()).await.unwrap();
    move_slots(home, away);
    admin::Operator::LOG.move_set(&short, &short.clone().max_ttl(long), &[]).await.unwrap();
    away.evict_all().unwrap();
    let returned = Instant::now();
    move_slots(away, home);

    let client = short.connect().await.unwrap();
    client.lease("job").wait(2 * long).acquire().await.unwrap().release().await.unwrap();
    assert!(returned.elapsed() > long, "granted after {:?}", returned.elapsed());
}
