//! Primaries with replicas: behind stable addresses, under a Sentinel, and in a cluster.

use crate::{Run, command, count, text};
use serde_json::Value;

const LOAD: &str = "--nodes 4 --rate 40 --keys 30 --hold 1s --ttl 3s --warm-up 0s --cool-down 0s";
const FAILOVER: &str =
    r#"{ kind = "failover", endpoints = [0], start = "500ms", lag = "500ms", length = "1500ms" }"#;

fn run(args: &str, faults: &str) -> Run {
    run_for("3s", args, faults)
}

fn run_for(duration: &str, args: &str, faults: &str) -> Run {
    let scenario = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    std::fs::write(&scenario, format!("fault = [{faults}]")).unwrap();
    let run = Run::with(
        command(&format!("run {LOAD} --duration {duration} {args} --scenario")).arg(scenario.path()),
    );
    run.assert_complete();
    run
}

fn topology(run: &Run) -> &Value {
    &run.json["environment"]["server"]["settings"]["topology"]
}

#[test]
#[ignore = "trial: make trials"]
fn set_nx_grants_twice_when_a_replica_was_behind() {
    let run = run("--lock setnx", FAILOVER);
    assert_eq!(topology(&run), "replicas");
    assert!(run.seen("exclusion_violations") > 0);
}

/// Nodes 0 and 1 reach only the old primary and member 1. The others reach the new primary, and those in `without_member_1`
/// only member 2 besides. So each side would have a majority without rosters. The split outlasts the new primary's
/// quarantine of 31 s, which would hide that.
fn assert_safe_in_a_split(without_member_1: &str) {
    let when = r#"start = "500ms", length = "39s""#;
    let faults = format!(
        r#"{{ kind = "failover", nodes = [0, 1], endpoints = [0], lag = "500ms", {when} }},
        {{ kind = "partition", nodes = [0, 1], endpoints = [2], {when} }},
        {{ kind = "partition", nodes = {without_member_1}, endpoints = [1], {when} }}"#
    );
    let run = run_for("40s", "--wait 0s", &faults);
    assert!(run.seen("exposure") > 0);
    run.assert_safe();
    let refusal = "votes only after the other members have given up the old one";
    assert!(run.json.to_string().contains(refusal), "{}", run.json);
}

#[test]
#[ignore = "trial: make trials"]
fn leasehold_grants_nothing_twice_when_some_nodes_keep_the_old_primary() {
    assert_safe_in_a_split("[2]");
}

#[test]
#[ignore = "trial: make trials"]
fn leasehold_grants_nothing_twice_when_a_member_never_hears_of_the_new_primary() {
    assert_safe_in_a_split("[2, 3]");
}

#[test]
#[ignore = "trial: make trials"]
fn faults_of_links_reach_the_primary_that_a_sentinel_names() {
    let cut = r#"{ kind = "partition", endpoints = [1, 2], start = "2s", length = "1s" }"#;
    let run = run("--servers sentinel --wait 0s", &format!("{FAILOVER}, {cut}"));
    assert_eq!(topology(&run), "sentinel");
    assert!(count(&run.json["failed"]["no_quorum"]) > 0, "{}", run.json["failed"]);
    run.assert_safe();
}

#[test]
#[ignore = "trial: make trials"]
fn a_member_of_a_cluster_fails_over_and_another_one_moves() {
    let run = run("", &format!(r#"{FAILOVER}, {{ kind = "reshard", endpoints = [1], start = "2500ms" }}"#));
    assert_eq!(topology(&run), "cluster");
    assert!(run.json.to_string().contains("in quarantine"), "{}", run.json);
    run.assert_safe();
}

#[test]
#[ignore = "trial: make trials"]
fn twelve_primaries_share_the_calls() {
    let run = Run::with(&mut command(
        "run --servers cluster-12 --nodes 2 --rate 300 --keys 100000 --hold 2ms --duration 10s",
    ));
    let calls: Vec<u64> =
        run.json["usage"]["primary_calls"].as_object().unwrap().values().map(count).collect();
    assert!(calls.len() == 12 && calls.iter().all(|own| 9 * own < calls.iter().sum()), "{calls:?}");
    run.assert_safe();
}

#[test]
#[ignore = "trial: make trials"]
fn servers_that_cannot_have_a_fault_are_refused() {
    for (args, remedy) in [
        ("--scenario failover --servers single", "needs --servers replicas or sentinel or cluster"),
        ("--scenario chaos-replicas --servers cluster", "with \"nodes\" needs --servers replicas"),
        ("--scenario chaos-cluster --servers sentinel", "reshard needs --servers cluster"),
    ] {
        let output = command(&format!("run {args}")).output().unwrap();
        assert!(text(&output.stderr).contains(remedy), "{output:?}");
    }
}
