//! Tests when the members in a Redis Cluster vote: after an upgrade, without their records, and while the cluster is down.

use std::time::Duration;

use leasehold::internal::admin;
use leasehold::{Client, ClientBuilder, Credentials};
use leasehold_test_servers::{RedisCluster, Reply, Server};

use crate::support::{
    Contest, LIST, PATIENCE, await_successor, builder, command, create_users, start_cluster,
};
use crate::{common, library, upgrade};

const LONG: Duration = Duration::from_secs(30);

fn patient(cluster: &RedisCluster) -> ClientBuilder {
    Client::builder()
        .endpoints([cluster.url()])
        .connect_timeout(PATIENCE)
        .request_timeout(common::REQUEST_TIMEOUT)
}

async fn rivals(builder: &ClientBuilder) -> (Client, Client) {
    admin::declare_new(builder.clone()).await.unwrap();
    (common::connect(builder.clone()).await, common::connect(builder.clone()).await)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn an_upgrade_from_lock_keys_keeps_every_vote() {
    let cluster = start_cluster(3, false, 0);
    upgrade::assert_votes_outlast(patient(&cluster), cluster.nodes()).await;
}

/// Such a node may be cut off, and its replica may vote in its place.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_cluster_that_is_down_casts_no_vote_though_it_allows_reads() {
    let cluster = start_cluster(1, false, 0);
    let node = &cluster.nodes()[0];
    command(node, "CONFIG SET cluster-allow-reads-when-down yes cluster-require-full-coverage yes");
    let (holder, rival) = rivals(&patient(&cluster)).await;
    let lease = common::held(&holder, "job", LONG).await;
    let (space, owner) = (common::spaces(node).remove(0), common::SOMEBODY);
    let prefix = space.trim_end_matches("@0");
    let Ok(Reply::Array(look)) = library::call(node, "lh_join", &[&space, "look"]) else { unreachable!() };
    let (voter, caller) = (look[2].to_string(), format!("{space} {}", look[2]));
    // The mark of tokens is far ahead, so no vote needs to write it.
    let restore = format!("h own {owner} 4102444800000000 7 30000");
    assert_eq!(common::run_in(node, &space, &restore), [common::GRANTED]);

    command(node, "CLUSTER DELSLOTS 0");
    common::eventually("the cluster is down", || node.says("CLUSTER INFO", "cluster_state:fail")).await;
    assert!(node.says(&format!("GET {prefix}:member"), "started=1"), "it allows reads");
    let (lock, fence, holder) =
        (format!("{prefix}:lock:free"), format!("{prefix}:fence:7"), format!("{owner}:1"));
    let calls: [(_, &[&str]); 5] = [
        ("lh_acquire", &[&caller, &lock, &holder, &fence, "30000", "0"]),
        ("lh_run", &[&space, &voter, "a", "free", owner, "1", "7", "30000"]),
        ("lh_run", &[&space, &voter, "e", "own", owner, "4102444800000000", "7", "30000"]),
        ("lh_run", &[&space, &voter, "s", "own", owner, "30000"]),
        ("lh_ready", &[&space]),
    ];
    for (function, arguments) in calls {
        let reply = library::call(node, function, arguments);
        assert!(reply.as_ref().is_err_and(|error| error.contains("down")), "{arguments:?}: {reply:?}");
    }
    lease.renew().await.unwrap_err();
    let error = rival.lease("free").try_acquire().await.unwrap_err();
    assert!(error.is_unavailable(), "{error}");

    command(node, "CLUSTER ADDSLOTS 0");
    drop(rival.lease("free").wait(PATIENCE).acquire().await.unwrap());
    assert!(rival.lease("job").wait(Duration::from_secs(1)).acquire().await.unwrap_err().is_held());
}

/// Its slot may have been on another node meanwhile, which has voted in its place.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_member_without_its_record_is_a_new_process() {
    let cluster = start_cluster(3, false, 0);
    let (holder, rival) = rivals(&builder([cluster.url()])).await;
    let contest = Contest::begin(&holder, &rival).await;
    common::eventually("all three hold it", || contest.votes() == 3).await;
    command(&cluster.nodes()[0], "DEL lh:{41402}:member");
    await_successor(&holder, 0, &cluster.nodes()[0]).await;
    contest.hand_over().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn members_whose_records_are_flushed_or_differ_cast_no_vote() {
    let cluster = start_cluster(1, false, 0);
    let node = &cluster.nodes()[0];
    let changes: [(_, fn(&Server)); 2] = [
        ("differ", |node| {
            for space in common::spaces(node) {
                let key = space.replace("@0", ":member");
                let record = command(node, &format!("GET {key}")).replace("witness=", "witness=0");
                node.command(&["SET", &key, &record]).unwrap();
            }
        }),
        ("flushed", |node| drop(command(node, "FLUSHALL"))),
    ];
    for (namespace, change) in changes {
        let builder = patient(&cluster).namespace(namespace);
        let (holder, rival) = rivals(&builder).await;
        let _lease = common::held(&holder, "job", LONG).await;
        change(node);
        for name in ["job", "free"] {
            rival.lease(name).wait(Duration::from_secs(1)).acquire().await.unwrap_err();
        }
        let reports = admin::members(&builder).await.unwrap();
        assert!(reports.iter().all(|report| !report.votes), "{namespace}: {reports:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: make test-failovers"]
async fn a_user_without_the_right_to_run_exists_is_told_so_and_stops_nobody_else() {
    let cluster = start_cluster(3, false, 0);
    let rules = LIST.lines().find_map(|line| line.strip_prefix("user leasehold ")).unwrap();
    for node in cluster.nodes() {
        create_users(node, &format!("user whole {rules}\nuser lacking {rules} -exists"));
    }
    let as_user = |user: &'static str| {
        let login =
            move |_: &str| std::future::ready(Ok::<_, std::io::Error>(Credentials::new(user, "word")));
        patient(&cluster).credentials(login)
    };
    admin::declare_new(patient(&cluster)).await.unwrap();
    let whole = common::connect(as_user("whole")).await;
    let lease = common::held(&whole, "job", LONG).await;

    let lacking = as_user("lacking").connect_lazy().unwrap();
    let error = lacking.lease("other").wait(Duration::from_secs(2)).acquire().await.unwrap_err();
    assert!(error.to_string().contains("+exists"), "{error}");
    lease.renew().await.unwrap();
    drop(whole.lease("other").try_acquire().await.unwrap());
    let reports = admin::members(&patient(&cluster)).await.unwrap();
    assert!(reports.iter().all(|report| report.votes), "{reports:?}");
}
