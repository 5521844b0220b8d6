//! With invalid input or missing servers, `loadgen` prints one sentence, exits with status 1, and leaves
//! nothing behind.

use crate::{PAUSES, command, loadgen, text};
use leasehold_test_servers::{ReservedPort, Server, ServerOptions, isolated};

/// Checks that the command fails with this reason, before it writes anything.
#[track_caller]
pub(crate) fn refused(args: &str, because: &str) {
    let results = tempfile::tempdir().unwrap();
    let output = command(args).arg("--out").arg(results.path()).output().unwrap();
    let stderr = text(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{args}: {stderr}");
    assert!(stderr.contains(because), "{args}: {stderr}");
    assert!(!stderr.contains("panicked") && !stderr.contains("s3cret"), "{args}: {stderr}");
    assert!(output.stdout.is_empty());
    let left = std::fs::read_dir(results.path()).unwrap().count();
    assert_eq!(left, 0, "{args} left something behind");
}

#[test]
fn options_that_make_no_run_are_refused() {
    refused("run --ttl 0s", "ttl is 0 s; it must be 50 ms to 30 s");
    refused("run --ttl 31s", "it must be 50 ms to 30 s");
    refused("run --latency 2s", "latency is 2 s; it must be 0 s to 400 ms");
    refused("run --latency 2ms --memory", "cannot be used with");
    refused("run --rate 0", "0.1 to 1000000");
    refused("run --hold soon", "expected a time such as 30s");
    refused("run --skew steep", "uniform, zipf:S");
    refused("run --lock redlock --memory", "needs servers");
    refused("run --memory --endpoints redis://a", "cannot be used with");
    refused(&format!("run --nodes 1 {PAUSES}"), "at least one must keep running");
    refused("run --scenario clam", "there are calm");
    refused("run --scenario no/such.toml", "no/such.toml");
    refused("run --scenario partition --memory", "the fault partition needs servers");
    refused("run --scenario hung-endpoint --endpoints redis://127.0.0.1:1", "omit --endpoints and --shard");
    refused(
        "suite --scenario restart-amnesia --endpoints redis://127.0.0.1:1",
        "needs servers that loadgen starts",
    );
    refused("run --scenario full-cache --endpoints redis://127.0.0.1:1", "omit --endpoints");
    refused("run --no-such-option", "--no-such-option");
    refused(
        "run --memory --think 1s",
        "40 nodes can make 39.9 acquisitions a second, and 500.0 are asked for",
    );
    refused("rates --rate 100", "--rates");
}

#[test]
fn endpoints_that_cannot_vote_are_refused() {
    refused("run --endpoints redis://a,redis://b", "give an odd number");
    refused("run --endpoints redis://a,redis://b,redis://a", "named twice");
    refused("run --lock etcd --endpoints redis://a", "redis://a is not an etcd URL; write http://host:port");
    refused("run --endpoints http://a", "redis://[user[:password]@]host[:port]");
    refused("run --endpoints redis://u:s3cret@a:port", "…@a:port");
}

#[test]
fn endpoints_that_are_down_are_named() {
    // Nobody listens on them.
    let held: Vec<ReservedPort> = (0..3).map(|_| ReservedPort::free().unwrap()).collect();
    let ports: Vec<u16> = held.iter().map(ReservedPort::number).collect();
    let urls: Vec<String> = ports.iter().map(|port| format!("redis://:s3cret@127.0.0.1:{port}")).collect();
    for lock in ["quorum", "redlock"] {
        for port in &ports {
            let args = format!("run --lock {lock} --endpoints {}", urls.join(","));
            refused(&args, &format!("127.0.0.1:{port}"));
        }
    }
    refused(&format!("run --lock setnx --endpoints {}", urls[0]), "Connection refused");
}

#[test]
fn a_server_without_scripts_is_no_handicap_for_the_plain_lock_but_a_refusal() {
    let server = Server::start(ServerOptions::default()).unwrap();
    server.command(&["ACL", "SETUSER", "default", "-@scripting"]).unwrap();
    refused(&format!("run --lock redis-plain --endpoints {}", server.url()), "allow EVAL, EVALSHA");
}

#[test]
fn a_user_without_the_keys_of_a_simple_lock_is_refused_before_the_run() {
    let server = Server::start(ServerOptions::default()).unwrap();
    server.command(&["ACL", "SETUSER", "default", "resetkeys", "~lh:*"]).unwrap();
    for lock in ["setnx", "redis-plain"] {
        refused(&format!("run --lock {lock} --endpoints {}", server.url()), &format!("on the keys {lock}:*"));
    }
}

#[test]
fn a_scenario_file_without_load_and_faults_gets_a_warning() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (content, is_empty) in
        [("", true), ("# to do\nabout = 'x'\n[load]\n", true), ("load.rate = 5", false)]
    {
        std::fs::write(&file, content).unwrap();
        // The wrong TTL saves the run.
        let stderr =
            text(&command("run --quiet --ttl 0s --scenario").arg(file.path()).output().unwrap().stderr);
        assert_eq!(stderr.contains("has no load and no faults"), is_empty, "{content}: {stderr}");
    }
}

#[test]
fn a_folder_that_cannot_be_written_is_found_out_first() {
    let output = loadgen("run --out /dev/null/results");
    assert_eq!(output.status.code(), Some(1));
    let stderr = text(&output.stderr);
    assert!(stderr.contains("/dev/null/results") && stderr.contains("--out"), "{stderr}");
    assert!(!stderr.contains("lock on"), "before anything was started: {stderr}");
}

#[test]
fn without_a_server_program_the_remedy_is_named() {
    let results = tempfile::tempdir().unwrap();
    let mut command = command("run --duration 1s");
    command.env("PATH", "").env_remove("LEASEHOLD_SERVER").arg("--out").arg(results.path());
    let output = command.output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let stderr = text(&output.stderr);
    assert!(stderr.contains("--memory needs no server"), "{stderr}");
}

#[test]
fn a_full_disk_is_an_error() {
    for args in ["scenarios", "--help", "scenarios gc-pause"] {
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        let output = command(args).stdout(full).output().unwrap();
        let stderr = text(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{args}: {stderr}");
        assert!(
            stderr.starts_with("loadgen: cannot write to standard output: No space left"),
            "{args}: {stderr}"
        );
    }
}

#[test]
fn many_nodes_raise_the_limit_of_open_files() {
    let _machine = crate::machine();
    let results = tempfile::tempdir().unwrap();
    let load = "run --lock setnx --nodes 40 --rate 40 --warm-up 0s --duration 1s --cool-down 0s";
    let limited = format!("ulimit -S -n 100 && exec {} {load}", env!("CARGO_BIN_EXE_loadgen"));
    let run = isolated("sh").args(["-c", &format!("{limited} --out \"$0\"")]).arg(results.path()).output();
    let run = run.unwrap();
    assert!(matches!(run.status.code(), Some(0 | 4)), "{}", text(&run.stderr));
}
