//! Advice about a cluster of seven primaries without replicas.

use std::time::Duration;

use leasehold_test_servers::{ClusterShape, RedisCluster, Server, ServerOptions, wait_until};

use crate::printed::raise_ttl;
use crate::scene::{CREATE, NEW, Scene, Verdict};

/// The primaries of the URL's members, and those that get their slots.
const MEMBERS: [usize; 3] = [2, 4, 6];
const HEIRS: [usize; 3] = [0, 1, 3];

fn begin(sets: usize, slots: &str) -> (RedisCluster, Scene) {
    begin_by(NEW, sets, slots)
}

fn begin_by(creation: &str, sets: usize, slots: &str) -> (RedisCluster, Scene) {
    let shape =
        ClusterShape { primaries: 7, has_replicas: false, spares: 0, node_timeout: Duration::from_secs(15) };
    let cluster = RedisCluster::start(shape, &ServerOptions::default()).unwrap();
    let scene = Scene::begin(&(cluster.url() + slots), &format!("{creation} --sets {sets}"));
    (cluster, scene)
}

fn kill(cluster: &mut RedisCluster, nodes: &[usize]) {
    nodes.iter().for_each(|&node| cluster.nodes_mut()[node].kill().unwrap());
}

/// Gives the slots of the members' primaries to others, as the manual says.
fn repair(cluster: &RedisCluster, scene: &mut Scene) {
    let address = |node: usize| format!("127.0.0.1:{}", cluster.nodes()[node].port());
    let running: Vec<usize> = (0..7).filter(|node| !MEMBERS.contains(node)).collect();
    let all = Vec::from_iter(running.iter().copied().map(address)).join(" ");
    for (lost, heir) in MEMBERS.into_iter().zip(HEIRS) {
        let variables = [("lost", &*address(lost)), ("receiver", &address(heir)), ("running", &all)];
        scene.follow("docs/cluster.md", "## Lost primaries", &[], &variables);
    }
    let is_whole = |&node: &usize| cluster.nodes()[node].says("CLUSTER INFO", "slots_ok:16384");
    wait_until("all slots are served", || running.iter().all(is_whole)).unwrap();
}

pub(crate) fn a_caller_wants_a_longer_ttl() -> Verdict {
    let (_cluster, scene) = begin(2, "");
    raise_ttl(scene)
}

pub(crate) fn a_listed_set_is_lost() -> Verdict {
    let (mut cluster, mut scene) = begin(2, "");
    kill(&mut cluster, &[1, 3]);
    let told = scene.ask("doctor", &cluster.url());
    scene.paste(&told, "members spread");
    scene.end(&cluster.url())
}

pub(crate) fn the_directory_is_lost() -> Verdict {
    let (mut cluster, mut scene) = begin(2, "");
    kill(&mut cluster, &MEMBERS);
    let told = scene.ask("members spread --sets 2 --max-ttl 10", &cluster.url());
    assert!(told.contains("\"Lost primaries\"") && !told.contains("members move"), "{told}");
    repair(&cluster, &mut scene);
    scene.paste(&told, "members spread");
    scene.end(&cluster.url())
}

pub(crate) fn the_only_set_is_lost() -> Verdict {
    let (mut cluster, mut scene) = begin(1, "");
    kill(&mut cluster, &MEMBERS);
    let told = scene.ask("doctor", &cluster.url());
    assert!(told.contains("\"Lost primaries\"") && !told.contains("members move"), "{told}");
    repair(&cluster, &mut scene);
    scene.end(&cluster.url())
}

/// The rival keeps the old URL, so the cluster must not be repaired.
pub(crate) fn the_directory_moves_to_other_slots() -> Verdict {
    let (mut cluster, mut scene) = begin(2, "");
    kill(&mut cluster, &MEMBERS);
    let new = cluster.url() + "?slot=2340&slot=4680&slot=9361";
    let told =
        scene.ask(&format!("members move --gone slot/5460,slot/10922,slot/16383 --to {new}"), &cluster.url());
    assert!(
        told.contains("every client needs the new URL before") && told.contains("leaves one set"),
        "{told}"
    );
    scene.end(&new)
}

pub(crate) fn the_directory_forgets_its_list() -> Verdict {
    // Clients that may create a set could do so before the operator.
    let (cluster, mut scene) = begin_by(CREATE, 2, "");
    let told = scene.ask("members forget", &cluster.url());
    let refusal = scene.ask("members new --sets 2 --max-ttl 10", &cluster.url());
    // The reason depends on whether the holder has been there first.
    assert!(refusal.contains("members spread --sets 2") || refusal.contains("has known a set"), "{refusal}");
    assert!(scene.paste(&told, "members create").contains("the set is made"));
    scene.paste(&told, "members spread");
    scene.end(&cluster.url())
}

pub(crate) fn two_members_share_a_node() -> Verdict {
    let (cluster, mut scene) = begin(2, "");
    let nodes = cluster.nodes();
    // The highest slot of the second primary is a member of the second set, like that of the fourth.
    nodes[1].move_slot(4680, &nodes[3], 100, Duration::ZERO).unwrap();
    let told = scene.ask("doctor --wait", &cluster.url());
    assert!(!told.contains("members spread"), "{told}");
    let after = |words: &str| told.split(words).nth(1).unwrap_or_else(|| panic!("{told}"));
    let number = |text: &str| text.split([' ', ';']).next().unwrap().parse::<u16>().unwrap();
    let (slot, port) = (number(after("move slot ")), number(after("such as 127.0.0.1:")));
    let target = nodes.iter().find(|node: &&Server| node.port() == port).unwrap();
    nodes[3].move_slot(slot, target, 100, Duration::ZERO).unwrap();
    let told = scene.ask("doctor --wait", &cluster.url());
    assert!(!told.contains("shares") && told.contains("all endpoints vote"), "{told}");
    scene.end(&cluster.url())
}
