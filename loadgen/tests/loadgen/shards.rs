//! One run on several machines, which are processes here, and the merging of its parts.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::{Duration, SystemTime};

use crate::{command, count, loadgen, only_folder, text};
use leasehold_test_servers::{Delay, LinkDirection, LinkFault, Proxy, RedisServers, Server, ServerOptions};
use serde_json::Value;

const LOAD: &str = "--nodes 6 --rate 200 --keys 8 --warm-up 200ms --duration 3s --cool-down 200ms --seed 7 \
                    --scenario tests/loadgen/pauses.toml";

fn run_json(folder: &Path) -> Value {
    serde_json::from_str(&fs::read_to_string(folder.join("run.json")).unwrap()).unwrap()
}

/// The number of samples in a phase's distribution.
fn samples(folder: &Path, phase: &str) -> u64 {
    let text = fs::read_to_string(folder.join(format!("{phase}.hgrm"))).unwrap();
    let (_, count) = text.rsplit_once("Total count    = ").unwrap();
    count.split(']').next().unwrap().trim().parse().unwrap()
}

fn merge(shards: &[&Path], out: &Path) -> Output {
    command("merge").args(shards).arg("--out").arg(out).output().unwrap()
}

#[test]
fn two_shards_on_one_set_are_one_run() {
    let _machine = crate::machine();
    let servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    crate::declare_new(&servers);
    let results = tempfile::tempdir().unwrap();
    let within = |name: &str| results.path().join(name);
    // Late enough for a busy machine to be ready.
    let start_at =
        SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap() + Duration::from_secs(10);
    let shards: Vec<_> = ["1/2", "2/2"]
        .into_iter()
        .map(|shard| {
            let out = within(&shard[..1]);
            let args = format!(
                "run --quiet {LOAD} --endpoints {urls} --shard {shard} --start-at {}",
                start_at.as_secs()
            );
            (
                command(&args)
                    .arg("--out")
                    .arg(&out)
                    .stdout(Stdio::piped())
                    .stderr(Stdio::piped())
                    .spawn()
                    .unwrap(),
                out,
            )
        })
        .collect();
    let folders: Vec<PathBuf> = shards
        .into_iter()
        .map(|(shard, out)| {
            let output = shard.wait_with_output().unwrap();
            assert!(matches!(output.status.code(), Some(0 | 2 | 3 | 4)), "{}", text(&output.stderr));
            only_folder(&out)
        })
        .collect();
    let (a, b) = (run_json(&folders[0]), run_json(&folders[1]));

    assert!(a["safe"].is_null());
    for (rule, status) in [("exclusion_violations > 0", 4), ("granted > 0%", 2)] {
        let gate = command("compare --fail-if").arg(rule).args(&folders).output().unwrap();
        assert!(
            gate.status.code() == Some(status) && text(&gate.stderr).contains("loadgen merge"),
            "{gate:?}"
        );
    }

    let merged = merge(&[folders[1].parent().unwrap(), &folders[0].join("run.json")], &within("merged"));
    assert!(matches!(merged.status.code(), Some(0 | 2 | 3 | 4)), "{}", text(&merged.stderr));
    let folder = only_folder(&within("merged"));
    let whole = run_json(&folder);
    for figure in ["attempted", "granted"] {
        assert_eq!(count(&whole[figure]), count(&a[figure]) + count(&b[figure]), "{figure}");
        assert!(count(&a[figure]) > 0 && count(&b[figure]) > 0, "{figure}: each shard has nodes of its own");
    }
    for phase in ["acquire", "hold", "release", "due_to_sent"] {
        let parts = folders.iter().map(|folder| samples(folder, phase)).sum::<u64>();
        assert_eq!(samples(&folder, phase), parts, "{phase}");
        assert_eq!(count(&whole["latency_us"][phase]["count"]), parts, "{phase}");
    }
    let of = |run: &Value, field: &str| count(&run["safety"][field]["of"]);
    assert_eq!(
        of(&whole, "exclusion_violations"),
        of(&a, "exclusion_violations") + of(&b, "exclusion_violations")
    );
    assert_eq!(of(&whole, "stale_writes"), of(&a, "stale_writes") + of(&b, "stale_writes"));
    assert_eq!(count(&whole["safety"]["exclusion_violations"]["count"]), 0);
    assert_eq!(count(&whole["safety"]["token_regressions"]["count"]), 0);
    assert!(whole["safety"]["undecided"]["margin_us"].as_f64().unwrap() > 0.0);
    assert_eq!(whole["merged"]["machines"].as_array().unwrap().len(), 2);
    // Both shards use the same clock here, so the reported differences can be checked.
    let apart_us = whole["merged"]["starts_apart_us"].as_f64().unwrap();
    let margin_us = whole["merged"]["clocks_disagree_by_us"].as_f64().unwrap();
    assert!(apart_us < 1e6 && margin_us < 1e6, "{apart_us} {margin_us}");

    // A single machine gets the same requests.
    let alone_out = within("alone");
    let alone =
        command(&format!("run --quiet {LOAD} --lock none")).arg("--out").arg(&alone_out).output().unwrap();
    assert!(matches!(alone.status.code(), Some(0 | 2 | 3 | 4)), "{}", text(&alone.stderr));
    let alone = run_json(&only_folder(&alone_out));
    assert_eq!(whole["offered_per_s"], alone["offered_per_s"]);
    assert_eq!(whole["parameters"], alone["parameters"]);

    // A merged run supports the same commands as any other.
    let page = folder.join("report.html");
    fs::remove_file(&page).unwrap();
    assert_eq!(command("report").arg(&folder).output().unwrap().status.code(), Some(0));
    assert!(fs::read_to_string(&page).unwrap().contains("2 machines shared the run"));
    let compared = command("compare").args([&folder, &folder]).output().unwrap();
    assert_eq!(compared.status.code(), Some(0), "{}", text(&compared.stderr));

    let refused = |shards: &[&Path], because: &str| {
        let output = merge(shards, &within("refused"));
        assert_eq!(output.status.code(), Some(1));
        assert!(text(&output.stderr).contains(because), "{}", text(&output.stderr));
    };
    refused(&[&folders[0]], "shards 2 of 2 are missing");
    refused(&[&folders[0], &folders[1], &folders[0]], "shard 1 is given twice");
    refused(&[&folders[0], &folder], "is not a shard of a run");
    let edit = |from: &str, to: &str| {
        let file = folders[1].join("run.json");
        let text = fs::read_to_string(&file).unwrap();
        assert!(text.contains(from), "{from}");
        fs::write(&file, text.replacen(from, to, 1)).unwrap();
        text
    };
    let before = edit("\"seed\": 7", "\"seed\": 8");
    refused(&[&folders[0], &folders[1]], "seed (7 against 8)");
    fs::write(folders[1].join("run.json"), before).unwrap();
    edit("\"keys\": 8", "\"keys\": 9");
    refused(&[&folders[0], &folders[1]], "keys (8 against 9)");
}

#[test]
#[ignore = "trial: make trials"]
fn shards_without_a_lock_whose_clocks_are_too_coarse_do_not_pass() {
    let _machine = crate::machine();
    let server = Server::start(ServerOptions::default()).unwrap();
    let far = Proxy::start(server.port()).unwrap();
    far.begin(LinkDirection::Both, LinkFault::Latency(Delay::Constant(Duration::from_millis(20))));
    let results = tempfile::tempdir().unwrap();
    let start_at = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() + 8;
    let load = "--lock none --nodes 2 --rate 100 --keys 1 --hold 1ms --think 1ms --warm-up 0s --duration 1s";
    let shards = ["1", "2"].map(|number| {
        let args =
            format!("run -q {load} --endpoints {} --shard {number}/2 --start-at {start_at}", far.url());
        let mut shard = command(&args);
        shard.arg("--out").arg(results.path().join(number)).stdout(Stdio::null()).stderr(Stdio::null());
        shard.spawn().unwrap()
    });
    for mut shard in shards {
        shard.wait().unwrap();
    }
    let [a, b] = ["1", "2"].map(|number| only_folder(&results.path().join(number)));
    let merged = merge(&[&a, &b], results.path());
    let summary = crate::unwrapped(&merged.stdout);
    // A stall of the machine may make an overlap long enough.
    let (told, status) =
        if summary.contains("safe NO") { ("safe NO", 3) } else { ("no overlap could exceed", 2) };
    assert!(summary.contains(told) && merged.status.code() == Some(status), "{summary}");
}

#[test]
#[ignore = "trial: make trials"]
fn what_cannot_be_shared_is_refused_before_anything_starts() {
    let refused = |args: &str, because: &str| {
        let output = loadgen(&format!("run {args}"));
        assert_eq!(output.status.code(), Some(1), "{args}");
        assert!(text(&output.stderr).contains(because), "{args}: {}", text(&output.stderr));
    };
    let given = "--endpoints redis://127.0.0.1:1,redis://127.0.0.1:2,redis://127.0.0.1:3 --start-at 2026-11-25T12:00:00Z";
    refused("--shard 1/2", "--start-at");
    refused("--shard 1/2 --start-at 1795608000", "--endpoints");
    refused(&format!("--shard 3/2 {given}"), "2/4 for the second of four");
    refused(&format!("--shard 1/2 --nodes 1 {given}"), "2 shards need at least 2 nodes");
    refused(&format!("--shard 1/2 --scenario restart-amnesia {given}"), "omit --endpoints and --shard");
}
