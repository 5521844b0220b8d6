//! Every lock, while its holders are paused.

use crate::{PAUSES, Run, command, count};

/// Pauses are twice as long as the TTL. About thirty of them affect a held lock, and half of these locks are
/// requested by others during the pause.
const LOAD: &str = "--nodes 12 --rate 30 --keys 12 --hold 200ms --ttl 500ms --wait 1s \
                    --warm-up 200ms --duration 8s --cool-down 300ms";

#[test]
fn set_nx_has_two_holders_when_one_is_paused_past_its_ttl() {
    let run = Run::of(&format!("--lock setnx {PAUSES} {LOAD}"));
    run.assert_complete();
    assert!(run.seen("exposure") > 0, "no hold met a pause");
    assert!(run.seen("stale_holder_overlaps") > 0);
    assert!(run.seen("stale_writes_accepted") > 0);
    assert_eq!(run.json["safety"]["token_regressions"], serde_json::Value::Null, "it has no tokens");
    assert_eq!(run.code, 3, "not safe");
    assert!(run.json["latency_us"]["attempt"]["count"].as_u64() > run.json["attempted"].as_u64());
}

#[test]
fn the_plain_lock_deletes_only_its_own_key_but_its_paused_holders_write_late() {
    for servers in ["", "--memory"] {
        let run = Run::of(&format!("--lock redis-plain {servers} {PAUSES} {LOAD}"));
        run.assert_complete();
        assert_eq!(
            ["exclusion_violations", "foreign_releases"].map(|field| run.seen(field)),
            [0, 0],
            "{servers}"
        );
        assert!(run.seen("stale_writes_accepted") > 0, "it has no tokens: {servers}");
        assert_eq!(run.code, 3, "not safe: {servers}");
    }
}

#[test]
fn the_plain_lock_releases_on_a_server_that_has_forgotten_its_script() {
    let scenario = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    let fault = r#"fault = [{ kind = "kill-endpoint", endpoints = [0], data = "discard", length = "50ms" }]"#;
    std::fs::write(&scenario, fault).unwrap();
    let load = "--nodes 2 --rate 20 --keys 1 --ttl 30s --wait 5s --warm-up 0s --duration 3s --cool-down 0s";
    let run = Run::with(command(&format!("run --lock redis-plain {load} --scenario")).arg(scenario.path()));
    assert_eq!(run.json["granted"], run.json["attempted"], "a lock that stayed would refuse all others");
}

#[test]
fn leasehold_is_safe_while_holders_are_paused() {
    let run = Run::of(&format!("--lock quorum {PAUSES} {LOAD}"));
    run.assert_complete();
    assert!(run.seen("exposure") > 0, "no hold met a pause");
    assert!(run.seen("stale_writes") > 0, "no stale holder wrote");
    run.assert_safe();
    assert!(
        count(&run.json["latency_us"]["loss_notice"]["count"]) > 0,
        "holders learn of the loss when they run again"
    );
    assert!(count(&run.json["safety"]["late_act_us"]["count"]) > 0, "and have written by then");
}

#[test]
fn the_peer_crate_is_driven_as_well() {
    let run = Run::of(&format!("--lock redlock {PAUSES} {LOAD}"));
    run.assert_complete();
    assert_eq!(run.seen("exclusion_violations"), 0);
    assert!(run.seen("stale_holder_overlaps") > 0);
}

#[test]
fn without_a_lock_the_checker_finds_overlaps_by_every_measure() {
    let run = Run::of("--lock none --nodes 8 --rate 200 --keys 4 --hold 20ms --warm-up 0s --duration 3s");
    run.assert_complete();
    let grants = count(&run.json["granted"]);
    assert!(run.seen("exclusion_violations") > grants / 4);
    assert!(run.seen("stale_holder_overlaps") > grants / 4);
    assert!(run.seen("stale_writes") > 0);
}

#[test]
#[ignore = "trial: make trials"]
fn in_memory_the_same_is_seen_with_simulated_pauses() {
    let quorum = Run::of(&format!("--lock quorum --memory {PAUSES} {LOAD}"));
    quorum.assert_complete();
    assert_eq!(quorum.json["parameters"]["faults_simulated"], true);
    assert_eq!(quorum.seen("exclusion_violations"), 0);
    assert_eq!(quorum.seen("stale_writes_accepted"), 0);
    assert!(quorum.seen("stale_writes") > 0);
    let naive = Run::of(&format!("--lock setnx --memory {PAUSES} {LOAD}"));
    naive.assert_complete();
    assert!(naive.seen("stale_holder_overlaps") > 0);
}
