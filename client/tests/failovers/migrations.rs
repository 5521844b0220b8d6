//! Tests a slot whose migration is called off after some of its keys have moved, or that returns without them.

use std::time::{Duration, Instant};

use leasehold::Client;
use leasehold::internal::admin;
use leasehold_proto::LeaseName;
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
const OTHER_VOTER: i64 = -1;

/// Moves one key from the first node to the last, and then calls the migration off.
fn lose(cluster: &RedisCluster, slot: u16, key: &str) {
    let [source, .., target] = cluster.nodes() else { unreachable!() };
    command(target, &format!("CLUSTER SETSLOT {slot} IMPORTING {}", command(source, "CLUSTER MYID")));
    command(source, &format!("CLUSTER SETSLOT {slot} MIGRATING {}", command(target, "CLUSTER MYID")));
    assert_eq!(command(source, &format!("MIGRATE 127.0.0.1 {} {key} 0 5000 REPLACE", target.port())), "OK");
    for node in [source, target] {
        command(node, &format!("CLUSTER SETSLOT {slot} STABLE"));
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
        let builder = Client::builder().endpoints([cluster.url()]).connect_timeout(PATIENCE);
        admin::declare_new(builder.namespace(namespace)).await.unwrap();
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

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_member_that_has_lost_any_key_of_a_vote_goes_into_quarantine() {
    let cluster = start_cluster(1, false, 1);
    let acquire = format!("A job {OWNER}");
    // What the owner does, the key that moves, and the request that must not get a yes.
    let cases = [
        (vec![acquire.clone()], "lock:job", format!("A job {RIVAL}")),
        (vec![format!("a job {OWNER} 1 7 30000")], "lock:job", format!("w job {RIVAL} 1 7 30000")),
        (vec![format!("h job {OWNER} 1 7 30000")], "lock:job", format!("h job {RIVAL} 2 7 30000")),
        (vec![acquire.clone()], "lock:job", format!("s job {RIVAL} 30000")),
        (vec![format!("s job {OWNER} 30000")], "grace:job", format!("A job {RIVAL}")),
        (vec![acquire, format!("t job {OWNER} 60000")], "started:job", format!("l job {RIVAL} 1")),
    ];
    for (number, (before, key, after)) in cases.iter().enumerate() {
        let member = Member::new(&cluster, &format!("case{number}")).await;
        assert!(before.iter().all(|operation| member.run(operation) == GRANTED), "{before:?}");
        lose(&cluster, SLOT, &format!("{}:{key}", member.prefix));
        assert_eq!(member.run(after), QUARANTINED, "{after} without {key}");
        assert!(!member.is_ready());
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_health_check_sees_the_loss_of_a_lock_that_has_been_renewed_past_its_first_end() {
    let cluster = start_cluster(1, false, 1);
    let member = Member::new(&cluster, "lh").await;
    let has = |name: &str| command(member.node, &format!("EXISTS {}:lock:{name}", member.prefix)) == "1";
    let take_and_renew = format!("a job {OWNER} 1 7 50 e job {OWNER} 1 7 30000 a brief {OWNER} 1 7 50");
    assert_eq!(member.run(&take_and_renew), GRANTED);
    common::eventually("the other lock has expired", || !has("brief")).await;
    assert!(member.is_ready());
    lose(&cluster, SLOT, &format!("{}:lock:job", member.prefix));
    assert!(!member.is_ready());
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
async fn tokens_grow_after_a_member_has_lost_a_counter() {
    let cluster = start_cluster(1, false, 1);
    let member = Member::new(&cluster, "lh").await;
    assert_eq!(member.run(&format!("h job {OWNER} 4102444800000000 7 30000")), GRANTED);
    lose(&cluster, SLOT, &format!("{}:fence:7", member.prefix));
    assert_eq!(member.run(&format!("A other {RIVAL}")), GRANTED);
    assert_eq!(
        command(member.node, &format!("GET {}:lock:other", member.prefix)),
        format!("{RIVAL}:4102444800000001")
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_member_still_expects_the_keys_that_it_wrote_before_an_upgrade() {
    let cluster = start_cluster(1, false, 1);
    let builder = Client::builder().endpoints([cluster.url()]).connect_timeout(PATIENCE);
    let old = builder.clone().function_library(library::released(15));
    admin::declare_new(old.clone()).await.unwrap();
    let lease = common::connect(old).await.lease("job").ttl(Duration::from_secs(30)).acquire().await.unwrap();
    let key = format!("lh:{TAG}:lock:job");
    common::eventually("the member has the lock", || {
        command(&cluster.nodes()[0], &format!("EXISTS {key}")) == "1"
    })
    .await;
    for builder in [builder.clone(), builder.clone().function_library(library::next_version())] {
        assert!(admin::members(&builder).await.unwrap().iter().all(|report| report.votes));
    }
    lose(&cluster, SLOT, &key);
    assert!(!admin::members(&builder).await.unwrap()[0].votes);
    drop(lease);
}

/// Its record may have been another node's, if the slot has left and returned.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_member_that_may_evict_puts_back_a_lock_but_never_its_record() {
    let cluster = start_cluster(1, false, 1);
    cluster.nodes()[0].evict_all().unwrap();
    let member = Member::new(&cluster, "lh").await;
    assert_eq!(member.run(&format!("A job {OWNER}")), GRANTED);
    lose(&cluster, SLOT, &format!("{}:lock:job", member.prefix));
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
