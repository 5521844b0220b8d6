//! Several sets in a cluster: the commands say what those cost, and refuse what cannot work.

use std::time::{Duration, Instant};

use leasehold::LeaseName;
use leasehold_test_servers::{ClusterShape, RedisCluster, Server, ServerOptions};

use crate::lists::run;

fn six_primaries() -> RedisCluster {
    let shape =
        ClusterShape { primaries: 6, has_replicas: false, spares: 0, node_timeout: Duration::from_secs(60) };
    RedisCluster::start(shape, &ServerOptions::default()).unwrap()
}

#[test]
fn a_set_that_is_down_delays_only_its_own_names() {
    let cluster = six_primaries();
    assert!(run("members new --sets 2", &cluster.url()).0);
    // The first set is on the even nodes. The others have the second set, and the directory.
    [2, 4].into_iter().for_each(|node| cluster.nodes()[node].pause().unwrap());
    let name_in = |set| {
        let is_in = |name: &String| LeaseName::new(name).unwrap().stripe() % 2 == set;
        (0..99).map(|number| format!("job{number}")).find(is_in).unwrap()
    };
    let begun = Instant::now();
    let told = run(&format!("run {} --wait 2m -- true", name_in(1)), &cluster.url());
    assert_eq!(told, (true, String::new()));
    // The connect timeout, which a wait for the other set would take.
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
    let (has_run, told) = run(&format!("run {} --wait 3s -- true", name_in(0)), &cluster.url());
    assert!(!has_run && told.contains("/set1: ") && !told.contains("/set2"), "{told}");
}

#[test]
fn spreading_says_its_price_and_names_the_way_out_of_each_refusal() {
    let cluster = six_primaries();
    let expect = |words: &str, succeeds: bool, text: &str| {
        let (has_succeeded, told) = run(words, &cluster.url());
        assert!(has_succeeded == succeeds && told.contains(text), "{words}: {told}");
    };
    let set_policy = |policy| {
        cluster.nodes()[2].ask(&format!("CONFIG SET maxmemory 1gb maxmemory-policy {policy}")).unwrap()
    };
    set_policy("volatile-lru");
    expect("members new --sets 2", false, "noeviction");
    set_policy("noeviction");
    expect("members new --sets 0", false, "1 to 32");
    expect("members new --sets 3", false, "use --sets 2");
    expect("members new --sets 2", true, "TTLs longer than 20 s fail");
    expect("members new --sets 2", false, "members spread --sets 2");
    expect("members move --max-ttl 25", false, "go back to one set: run `leasehold members spread --sets 1");
    expect("members show", true, "set 2: 3 of 3 members vote");
    expect("run job --nonblock -- echo ran", true, "ran");
    expect("members spread --sets 2", true, "nothing had to change");
    set_policy("volatile-lru");
    expect("doctor", true, "with several sets");
    expect("members spread --sets 2 --max-ttl 5", false, "noeviction");
    expect("members move --max-ttl 5", true, "leaves 1 of 2 sets");
    set_policy("noeviction");
    expect("members spread --sets 2", true, "may be skipped");
    expect("members move --max-ttl 6", true, "may be skipped");
    expect("members spread --sets 1", true, "may be skipped");
}

#[test]
fn only_a_cluster_is_spread() {
    let server = Server::start(ServerOptions::default()).unwrap();
    for words in ["members new --sets 2", "members spread --sets 2"] {
        let (has_succeeded, told) = run(words, &server.url());
        assert!(!has_succeeded && told.contains("redis-cluster://"), "{told}");
    }
}
