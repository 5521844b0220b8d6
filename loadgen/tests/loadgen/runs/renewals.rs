//! Leases that nodes keep, their renewals, and those that are lost.

use std::fs;

use serde_json::Value;

use super::{copy_run, loadgen_in, set_valid};
use crate::{Run, count, only_folder};

const KEPT: &str =
    "--memory --nodes 4 --kept 100 --rate 20 --keys 2 --hold 20ms --warm-up 500ms --cool-down 0s";

#[test]
#[ignore = "trial: make trials"]
fn leases_that_end_before_their_release_are_named_and_can_fail_a_pipeline() {
    let load = format!("{KEPT} --duration 2s --min-granted 1%");
    let [short, long] = ["1s", "30s"].map(|ttl| Run::of(&format!("--lock setnx {load} --ttl {ttl}")));
    assert_eq!([&short, &long].map(|run| count(&run.json["kept"])), [400, 400]);
    assert_eq!(short.json["kept_lost"], 400, "it renews nothing");
    assert!(count(&short.json["leases_lost"]["count"]) >= 400);
    assert_eq!(long.json["leases_lost"]["count"], 0);
    assert!(count(&long.json["attempted"]) < 100, "kept leases are no part of the rate");
    assert_eq!(long.json["granted"], long.json["attempted"]);

    let here = tempfile::tempdir().unwrap();
    copy_run(&long, &here.path().join("a"), |_| {});
    copy_run(&short, &here.path().join("b"), |json| json["leases_lost"]["count"] = 400.into());
    let (status, printed) = loadgen_in(here.path(), "compare a b --vary ttl --fail-if lost>399");
    assert!(
        status == 2
            && printed.lines().any(|line| line.starts_with("| leases lost") && line.contains(" 400 |")),
        "{printed}"
    );
    assert_eq!(loadgen_in(here.path(), "compare a b --vary ttl --fail-if lost>400").0, 0);
    let page = fs::read_to_string(short.folder().join("report.html")).unwrap();
    assert!(page.contains("served: yes") && page.contains("400 of the 400 kept ones"));
}

#[test]
#[ignore = "trial: make trials"]
fn a_suite_shows_what_the_smoothing_of_renewals_buys() {
    let here = tempfile::tempdir().unwrap();
    let locks = "--locks leasehold-no-smoothing,leasehold-no-bucket,leasehold";
    let (_, printed) =
        loadgen_in(here.path(), &format!("suite {locks} {KEPT} --ttl 6s --duration 6s --out out"));
    for row in
        ["leases lost", "| renewals that succeeded", "| most renewals in 1 s", "| most renewals in 100 ms"]
    {
        assert!(printed.contains(row), "{row}: {printed}");
    }
    let suite = only_folder(&here.path().join("out"));
    let run_of = |lock: &str| -> Value {
        let folders = fs::read_dir(&suite).unwrap().map(|entry| entry.unwrap().path());
        let folder = folders.into_iter().find(|path| path.to_string_lossy().ends_with(&format!("-{lock}-1")));
        serde_json::from_slice(&fs::read(folder.unwrap().join("run.json")).unwrap()).unwrap()
    };
    let [none, no_bucket, full] = ["leasehold-no-smoothing", "leasehold-no-bucket", "quorum"].map(run_of);
    for run in [&none, &no_bucket, &full] {
        assert!(run["leases_lost"]["count"] == 0 && count(&run["renewals"]["succeeded"]) >= 400, "{run:#}");
    }
    let burst = |run: &Value| count(&run["renewals"]["peak_per_100ms"]);
    assert!(burst(&full) < burst(&none) && burst(&no_bucket) < burst(&none), "{printed}");
    let chart = fs::read_to_string(suite.join("renewals.svg")).unwrap();
    assert!(chart.contains(">leasehold-no-bucket<") && chart.matches("<path").count() == 3 * 6, "{chart}");
    let chart = fs::read_to_string(suite.join("percentiles.svg")).unwrap();
    assert_eq!(chart.matches("<polyline").count(), 3, "{chart}");
    assert!(fs::read_to_string(suite.join("suite.html")).unwrap().contains("renewals, leasehold-no-bucket"));
}

#[test]
#[ignore = "trial: make trials"]
fn rules_judge_the_share_and_the_peak_of_renewals_of_one_run_on_a_busy_machine() {
    let run = Run::of(&format!("{KEPT} --ttl 4s --duration 2s"));
    let here = tempfile::tempdir().unwrap();
    copy_run(&run, &here.path().join("a"), |json| {
        set_valid(json, false);
        json["renewals"]["attempted"] = 1_000.into();
        json["renewals"]["succeeded"] = 990.into();
        json["renewals"]["rate"]["peak_per_s"] = 300.into();
        json["renewals"]["peak_per_100ms"] = 50.into();
    });
    for (passes, fails) in [
        ("renewed<99%", "renewed<99.1%"),
        ("renewal_peak>300", "renewal_peak>299/s"),
        ("renewal_burst>50", "renewal_burst>49"),
    ] {
        let status = |rule: &str| loadgen_in(here.path(), &format!("compare a --fail-if {rule}")).0;
        assert_eq!([passes, fails].map(status), [0, 2], "{fails}");
    }
    assert_eq!(loadgen_in(here.path(), "compare a --fail-if renewal_peak>+10%").0, 1, "there is no baseline");
}

#[test]
#[ignore = "trial: make trials"]
fn more_kept_leases_than_a_run_can_check_are_refused() {
    let here = tempfile::tempdir().unwrap();
    for (load, remedy) in [("--kept 25001", "lower --kept"), ("--kept 1 --duration 1h", "shorten --duration")]
    {
        let (status, printed) = loadgen_in(here.path(), &format!("run --memory {load}"));
        assert!(status == 1 && printed.contains(remedy), "{printed}");
    }
}
