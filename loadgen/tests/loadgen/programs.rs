//! `--lock exec:PROGRAM`: a correct lock is never accused, a wrong one is found, and a broken program is named.

use std::fs;
use std::process::{Command, Stdio};

use crate::processes::{assert_ended, wait_for};
use crate::{PAUSES, Run, command, count, text, unwrapped};
use leasehold_test_servers::{Server, ServerOptions};
use serde_json::Value;
use tempfile::TempDir;

const SHORT: &str = "--nodes 3 --rate 30 --keys 2 --hold 30ms --warm-up 0s --duration 2s --cool-down 0s";
/// The handshake of a program that does nothing else. `sh` has no monotonic clock, so it borrows one.
const GREET: &str = r#"head -n 1 >hello; { cat hello; for _ in 1 2 3 4 5 6 7 8 9 10; do head -n 1; done; } | "$loadgen" adapter none"#;

/// A shell script as an adapter, in a folder of its own. It first starts a child that never ends by itself.
struct Script(TempDir);

impl Script {
    fn new(body: &str) -> Self {
        let script = Self(tempfile::tempdir().unwrap());
        let (folder, loadgen) = (script.0.path().display(), env!("CARGO_BIN_EXE_loadgen"));
        let start =
            format!("cd '{folder}'; loadgen='{loadgen}'; sleep 600 >/dev/null 2>&1 & echo $$ $! >>pids");
        fs::write(script.0.path().join("lock.sh"), format!("{start}\n{body}\n")).unwrap();
        script
    }

    fn lock(&self) -> String {
        format!("mine=exec:sh '{}'", self.0.path().join("lock.sh").display())
    }

    fn command(&self, args: &str) -> Command {
        let mut command = command(&format!("run {args}"));
        command.args(["--lock", &self.lock()]).arg("--out").arg(self.0.path().join("results"));
        command
    }

    fn run(&self, args: &str) -> Run {
        let run = Run::with(command(&format!("run {args}")).args(["--lock", &self.lock()]));
        assert_ended(&self.pids());
        run
    }

    fn pids(&self) -> Vec<u32> {
        let pids = fs::read_to_string(self.0.path().join("pids")).unwrap_or_default();
        pids.split_whitespace().map(|pid| pid.parse().unwrap()).collect()
    }
}

#[test]
fn leasehold_in_a_paused_program_is_as_safe_as_the_built_in_one() {
    let load =
        "--nodes 8 --rate 30 --keys 8 --hold 200ms --ttl 500ms --wait 1s --warm-up 200ms --duration 8s";
    let run = Script::new(r#""$loadgen" adapter leasehold"#).run(&format!("{PAUSES} {load}"));
    run.assert_complete();
    assert!(run.seen("stale_writes") > 0, "no stale holder wrote, so the shell's child was not paused");
    run.assert_safe();
    assert_eq!(run.json["lock"], "mine");
    assert!(run.folder().to_string_lossy().ends_with("-mine-1"));
    assert!(run.json["command"].as_str().unwrap().contains("mine=exec:…"), "{}", run.json["command"]);
}

#[test]
#[ignore = "trial: make trials"]
fn a_slow_pipe_is_no_overlap() {
    let slow = r#"while read -r line; do sleep 0.05; printf '%s\n' "$line"; done"#;
    let run = Script::new(&format!(r#"{slow} | "$loadgen" adapter leasehold | {slow}"#)).run(SHORT);
    run.assert_complete();
    run.assert_safe();
    assert_eq!(run.seen("stale_holder_overlaps"), 0);
    assert!(run.json["latency_us"]["pipe"]["p50"].as_f64().unwrap() >= 50_000.0);
    assert!(run.json["program"].as_str().unwrap().starts_with("leasehold in loadgen"));
}

#[test]
#[ignore = "trial: make trials"]
fn planted_defects_are_found() {
    let name_per_process = Script::new(r#"sed -u "s/txn/$$/" | "$loadgen" adapter leasehold"#).run(SHORT);
    assert!(name_per_process.seen("exclusion_violations") > 0);
    assert_eq!(name_per_process.code, 3);
    let one_token = r#""$loadgen" adapter leasehold | sed -u 's/"token":"[0-9]*"/"token":"7"/'"#;
    assert!(Script::new(one_token).run(SHORT).seen("token_duplicates") > 0);
}

#[test]
#[ignore = "trial: make trials"]
fn faults_of_links_reach_a_program_and_its_errors_reach_the_report() {
    let script = Script::new(r#""$loadgen" adapter setnx"#);
    let scenario = script.0.path().join("cut.toml");
    fs::write(&scenario, "[[fault]]\nkind = \"partition\"\nendpoints = [0]\nstart = \"0s\"\nlength = \"2s\"")
        .unwrap();
    let run = script.run(&format!("{SHORT} --wait 100ms --scenario {}", scenario.display()));
    assert!(count(&run.json["failed"]["unknown"]) > 0);
    assert_ne!(run.json["failures"]["causes"][0]["cause"], Value::Null);
}

#[test]
#[ignore = "trial: make trials"]
fn a_program_that_fails_the_handshake_is_named_without_passwords() {
    let server = Server::start(ServerOptions::default()).unwrap();
    server.command(&["CONFIG", "SET", "requirepass", "s3,cret"]).unwrap();
    let endpoint = format!("redis://:s3,cret@127.0.0.1:{}", server.port());
    let ready = r#"read -r _; echo '{"type":"ready","version":1}'; read -r _"#;
    let wall_clock = format!(r#"{ready}; echo "{{\"type\":\"clock\",\"now_ns\":\"$(date +%s%N)\"}}"; wait"#);
    for (body, told) in [
        (
            "head -n 1 >&2; echo no s3,cret >&2; exit 7",
            &["exit status: 7", "last words", "redis://:…@", "no …"][..],
        ),
        (
            "sleep 600 & head -c 200000 /dev/zero | tr '\\0' '\\377' >&2; exit 7",
            &["exit status: 7", "\u{fffd}"],
        ),
        ("read -r hello; echo \"got $hello\"; wait", &["belongs on standard error: got {"]),
        (r#"printf '{"type":"ready","version":1}'; wait"#, &["an answer without a line end"]),
        ("tr -d '\\n' </dev/zero", &["a line of more than 16384 bytes"]),
        (r#"echo '{"type":"ready","version":2}'; wait"#, &["speaks version 2"]),
        (&wall_clock, &["uses another clock", "CLOCK_MONOTONIC"]),
    ] {
        let script = Script::new(body);
        let output = script.command(&format!("{SHORT} --endpoints {endpoint}")).output().unwrap();
        let stderr = text(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{body}: {stderr}");
        assert!(
            told.iter().all(|part| stderr.contains(part)) && !stderr.contains("cret"),
            "{body}: {stderr}"
        );
        assert_ended(&script.pids());
    }
}

#[test]
#[ignore = "trial: make trials"]
fn a_crash_ends_the_run_at_once() {
    let script = Script::new(&format!("{GREET}; read -r _; echo out of memory >&2; exit 1"));
    let run = script.run("--nodes 1 --rate 10 --duration 10m");
    assert_eq!((run.code, &run.json["complete"]), (4, &Value::Bool(false)), "{}", run.stderr);
    assert!(run.stderr.contains("(node 0) ended before the run did"), "{}", run.stderr);
    assert!(run.stderr.contains("out of memory"), "{}", run.stderr);
    assert!(run.json["invalid_because"].to_string().contains("the program of mine"));
}

#[test]
#[ignore = "trial: make trials"]
fn a_program_that_hangs_is_named() {
    let script = Script::new(&format!("{GREET}; echo waiting for a mutex >&2; wait"));
    // It drives next to no load, so it need not wait for the machine.
    let output = script.command("--nodes 1 --rate 10 --wait 0s --warm-up 0s --duration 1s").output().unwrap();
    let stderr = text(&output.stderr);
    assert_eq!(output.status.code(), Some(4), "{stderr}");
    assert!(
        stderr.contains("has not answered for 10 s") && stderr.contains("waiting for a mutex"),
        "{stderr}"
    );
    assert_ended(&script.pids());
}

#[test]
#[ignore = "trial: make trials"]
fn a_killed_run_leaves_no_program_even_if_it_is_paused() {
    let script = Script::new(r#""$loadgen" adapter none; wait"#);
    let mut run = script.command(&format!("{PAUSES} --nodes 2 --rate 10 --duration 1m"));
    let mut run = run.stderr(Stdio::null()).spawn().unwrap();
    let is_paused =
        |pid: &u32| fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| stat.contains(") T"));
    wait_for("a paused program", || script.pids().iter().any(is_paused));
    run.kill().unwrap();
    run.wait().unwrap();
    assert_ended(&script.pids());
}

#[test]
#[ignore = "trial: make trials"]
fn a_suite_compares_a_program_under_its_label() {
    let _machine = crate::machine();
    let script = Script::new(r#""$loadgen" adapter setnx"#);
    let mut suite = command(&format!("suite {SHORT}"));
    suite.args(["--locks", &format!("rslock,{}", script.lock())]).arg("--out").arg(script.0.path());
    let output = suite.output().unwrap();
    let table = text(&output.stdout);
    let has_both = |line: &str| line.starts_with('|') && line.contains(" rslock") && line.contains(" mine");
    assert!(table.lines().any(has_both), "{table}\n{}", text(&output.stderr));
}

#[test]
#[ignore = "trial: make trials"]
fn a_program_that_is_not_safe_fails_a_suite_beside_leasehold_and_a_peer_does_not() {
    let _machine = crate::machine();
    let script = Script::new(r#""$loadgen" adapter none"#);
    let suite = |other: &str| {
        let mut suite = command(&format!("suite {SHORT}"));
        suite
            .args(["--locks", &format!("leasehold,{other}"), "--out"])
            .arg(script.0.path().join(&other[..4]));
        let output = suite.output().unwrap();
        assert!(text(&output.stdout).contains(" was NOT safe"), "{}", text(&output.stdout));
        let page = crate::only_folder(&script.0.path().join(&other[..4])).join("suite.html");
        (output.status.code() == Some(3), fs::read_to_string(page).unwrap().contains(r#"class="banner""#))
    };
    assert_eq!([suite(&script.lock()), suite("none")], [(true, true), (false, false)]);
}

#[test]
#[ignore = "trial: make trials"]
fn faults_of_servers_that_a_program_does_not_use_show_nothing() {
    let _machine = crate::machine();
    let elsewhere = Server::start(ServerOptions::default()).unwrap();
    let default_address = format!(r#"sed -u 's/127.0.0.1:[0-9]*/127.0.0.1:{}/g' |"#, elsewhere.port());
    for (filter, is_used) in [(&*default_address, false), ("", true)] {
        let script = Script::new(&format!(r#"{filter} "$loadgen" adapter setnx"#));
        let scenario = script.0.path().join("flush.toml");
        fs::write(&scenario, r#"fault = [{ kind = "flush", endpoints = [2], every = "20ms" }]"#).unwrap();
        let output = script.command(&format!("{SHORT} --scenario {}", scenario.display())).output().unwrap();
        let summary = unwrapped(&output.stdout);
        assert_eq!(summary.contains("safe yes"), is_used, "{summary}");
        assert_eq!(summary.contains("safe - not shown: the servers were never used"), !is_used, "{summary}");
        assert!(is_used || output.status.code() == Some(2), "{summary}");
    }
}

#[test]
#[ignore = "trial: make trials"]
fn deadlines_that_are_over_at_their_grant_show_nothing() {
    let _machine = crate::machine();
    let at_the_call = r#"sed -uE 's/("call_ns":("[0-9]+").*"valid_until_ns":)"[0-9]+"/\1\2/'"#;
    let script = Script::new(&format!(r#""$loadgen" adapter setnx | {at_the_call}"#));
    let output = script.command(SHORT).output().unwrap();
    let summary = unwrapped(&output.stdout);
    assert!(
        summary.contains("safety - not shown") && summary.contains("were over at their grant"),
        "{summary}"
    );
    assert!(matches!(output.status.code(), Some(0 | 4)), "{summary}");
}

#[test]
fn the_shipped_adapters_are_written_out_and_replace_nothing() {
    let here = tempfile::tempdir().unwrap();
    let write = || command("adapter --write new/adapters").current_dir(&here).output().unwrap();
    assert!(write().status.success() && write().status.success());
    let written = here.path().join("new/adapters");
    for file in fs::read_dir("adapters").unwrap().map(|entry| entry.unwrap().path()) {
        if file.extension().is_some_and(|suffix| ["py", "mjs", "md"].iter().any(|known| suffix == *known)) {
            assert_eq!(fs::read(&file).unwrap(), fs::read(written.join(file.file_name().unwrap())).unwrap());
        }
    }
    fs::write(written.join("redis_py.py"), "mine").unwrap();
    assert!(text(&write().stderr).contains("redis_py.py exists"));
    assert_eq!(fs::read_to_string(written.join("redis_py.py")).unwrap(), "mine");
}
