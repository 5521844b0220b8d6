//! The commands `rates` and `contention`.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::loadgen_in;
use crate::{count, only_folder};

const QUICK: &str = "-q --memory --nodes 4 --warm-up 0s --cool-down 0s --repeats 1 --attempts 1";

/// The `run.json` of each run of the only command that wrote results here.
fn runs(here: &Path) -> Vec<Value> {
    let folders = fs::read_dir(only_folder(&here.join("results"))).unwrap().map(Result::unwrap);
    let texts = folders.filter_map(|folder| fs::read_to_string(folder.path().join("run.json")).ok());
    texts.map(|text| serde_json::from_str(&text).unwrap()).collect()
}

#[test]
#[ignore = "trial: make trials"]
fn every_lock_has_a_point_at_every_rate_even_on_a_busy_machine() {
    let here = tempfile::tempdir().unwrap();
    let args = format!("rates {QUICK} --locks quorum,setnx --rates 600,1200 --duration 1s --wait 30s");
    let (status, printed) = loadgen_in(here.path(), &args);
    let runs = runs(here.path());
    assert_eq!(status, if printed.contains(" is undecided: ") { 4 } else { 0 }, "{printed}");
    assert!(
        status == 0 || runs.iter().any(|run| run["valid"] == false || run["granted"] != run["attempted"])
    );
    for parameters in runs.iter().map(|run| &run["parameters"]) {
        let duration_ms = if parameters["rate_per_s"] == 600.0 { 2_000 } else { 1_000 };
        assert_eq!((count(&parameters["duration_ms"]), count(&parameters["keys"])), (duration_ms, 5_000));
    }
    let read = |file| fs::read_to_string(only_folder(&here.path().join("results")).join(file)).unwrap();
    assert!(printed.starts_with(read("rates.txt").trim()), "{printed}");
    let chart = read("rates.svg");
    assert!(chart.contains("leasehold") && chart.contains("SET NX + bare DEL"), "{chart}");
    assert_eq!(chart.matches("<circle").count(), 4, "{printed}");
}

#[test]
fn a_scenario_wins_over_the_defaults_of_rates() {
    let here = tempfile::tempdir().unwrap();
    fs::write(here.path().join("mine.toml"), r#"load = { keys = 5, duration = "1s" }"#).unwrap();
    let (status, printed) =
        loadgen_in(here.path(), &format!("rates {QUICK} --scenario mine.toml --locks setnx --rates 100"));
    let parameters = &runs(here.path())[0]["parameters"];
    assert_eq!((count(&parameters["keys"]), count(&parameters["duration_ms"])), (5, 1_000));
    assert!(status == 4 && printed.contains("has too few acquisitions for a p99"), "{printed}");
}

#[test]
fn contention_measures_each_polling_interval_at_each_level() {
    let here = tempfile::tempdir().unwrap();
    // A length in a scenario is not lengthened.
    fs::write(here.path().join("mine.toml"), r#"load = { rate = 100, hold = "3ms", duration = "1s" }"#)
        .unwrap();
    let load = "--scenario mine.toml --wait 30s";
    let args = format!("contention {QUICK} --locks leasehold,setnx {load}");
    let (status, printed) = loadgen_in(here.path(), &format!("{args} --busy 50%"));
    assert!(status == 1 && printed.contains("busy 30 % of the time at most"), "{printed}");
    let (_, printed) = loadgen_in(here.path(), &format!("{args} --busy 3%,6%"));
    let settings = |run: &Value| {
        format!("{} {} {}", run["lock"], run["parameters"]["skew"], run["parameters"]["poll_us"])
    };
    let mut ran: Vec<String> = runs(here.path()).iter().map(|run| settings(run).replace('"', "")).collect();
    ran.sort();
    let expected = "quorum hot:0.1 null, quorum hot:0.2 null, setnx hot:0.1 1000, setnx hot:0.1 10000, \
        setnx hot:0.2 1000, setnx hot:0.2 10000";
    assert_eq!(ran.join(", "), expected, "{printed}");
    for part in ["| 6 % busy", "SET NX + bare DEL, polls every 1 ms", "retries per grant"] {
        assert!(printed.contains(part), "{part} is missing: {printed}");
    }
    let chart = fs::read_to_string(only_folder(&here.path().join("results")).join("contention.svg")).unwrap();
    assert!(chart.matches("<circle").count() >= 6, "the retries of three locks at two levels: {chart}");
}
