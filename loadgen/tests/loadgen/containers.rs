//! `--servers compose`, on a real Docker engine.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

use leasehold_test_servers::{in_path, skip};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::{Run, command, count, loadgen, text};

const SHORT: &str = "--nodes 4 --rate 40 --keys 4 --warm-up 0s --cool-down 0s";

/// The engine, for one test at a time.
struct Engine {
    image: String,
    _turn: MutexGuard<'static, ()>,
}

impl Engine {
    fn or_skip() -> Option<Self> {
        static TURN: Mutex<()> = Mutex::new(());
        static IMAGE: LazyLock<Result<String, String>> = LazyLock::new(|| {
            let output = Command::new("../scripts/server-image").output().unwrap();
            if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
        });
        let image = IMAGE.clone().inspect_err(|reason| skip(reason)).ok()?;
        Some(Self { image, _turn: TURN.lock().unwrap_or_else(PoisonError::into_inner) })
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = command(&format!("run {arguments}"));
        command.env("LEASEHOLD_IMAGE", &self.image);
        // The user's other settings would keep the servers from starting.
        command.env("LEASEHOLD_USERS", "/missing.acl").env("COMPOSE_FILE", "/missing.yml");
        command
    }

    fn run(&self, arguments: &str) -> Run {
        let run = Run::with(&mut self.command(&format!("--servers compose {arguments}")));
        run.assert_complete();
        run
    }

    /// Starts a long run, and returns while one of its containers is paused.
    fn start(&self, results: &Path) -> Child {
        let mut command =
            self.command(&format!("--servers compose --scenario hung-endpoint {SHORT} --duration 5m"));
        let mut child =
            command.arg("--out").arg(results).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(child.stderr.as_mut().unwrap()).lines();
        assert!(lines.any(|line| line.unwrap().contains("pause-endpoint")));
        child
    }
}

/// How many containers, volumes and networks a run has.
fn belongings(run: &Child) -> [usize; 3] {
    ["container ls --all", "volume ls", "network ls"].map(|list| {
        let mut docker = Command::new("docker");
        let listed = docker.args(list.split(' ')).args(["--format", "{{.Labels}}"]).output().unwrap();
        assert!(listed.status.success(), "{listed:?}");
        text(&listed.stdout).matches(&format!("/{}/loadgen-", run.id())).count()
    })
}

#[test]
#[ignore = "trial: make trials"]
fn a_paused_container_stops_no_grant() {
    let Some(engine) = Engine::or_skip() else { return };
    let run = engine.run("--scenario hung-endpoint --nodes 8 --rate 50 --duration 10s");
    run.assert_safe();
    assert_eq!(run.json["granted"], run.json["attempted"]);
    assert_eq!(run.json["environment"]["server"]["image"], *engine.image);
    assert!(run.json["usage"]["server_cpu_s"].as_f64() > Some(0.0), "{}", run.json["usage"]);
    // The run's own pings saw the outage too.
    let fault: Value =
        serde_json::from_str(&fs::read_to_string(run.folder().join("faults.jsonl")).unwrap()).unwrap();
    let length_ms = fault["actual_end_ms"].as_f64().unwrap() - fault["actual_start_ms"].as_f64().unwrap();
    let silent_ms = count(&run.json["servers"][0]["no_answer_ms"]) as f64;
    assert!(
        length_ms > 3_000.0 && (length_ms - silent_ms).abs() < 2_000.0,
        "{fault}: silent for {silent_ms} ms"
    );
}

#[test]
#[ignore = "trial: make trials"]
fn containers_that_restart_empty_give_set_nx_two_holders_and_leasehold_none() {
    let Some(engine) = Engine::or_skip() else { return };
    // On a busy machine, a container's restart takes seconds, and the leases must outlast it.
    let load = "--scenario restart-amnesia --nodes 8 --hold 8s --ttl 12s --duration 12s --min-granted 1%";
    assert!(engine.run(&format!("--lock setnx {load}")).seen("exclusion_violations") > 0);
    let ours = engine.run(load);
    assert!(ours.seen("exposure") > 0);
    ours.assert_safe();
}

#[test]
#[ignore = "trial: make trials"]
fn the_loss_of_one_container_gives_plain_redis_two_holders_and_stops_it() {
    let Some(engine) = Engine::or_skip() else { return };
    // On a busy machine, a container's restart takes seconds, and the leases must outlast it. With more names, as
    // few are busy as in the scenario. A short wait only ends the run sooner.
    let load = "--nodes 8 --hold 10s --keys 5000 --ttl 14s --duration 20s --wait 3s";
    let run = engine.run(&format!("--scenario server-crash --lock redis-plain {load}"));
    assert!(run.seen("exclusion_violations") > 0, "{}", run.json["faults_off_plan"]);
    assert!(count(&run.json["granted"]) * 10 < count(&run.json["attempted"]) * 8, "{}", run.json["failed"]);
}

#[test]
#[ignore = "trial: make trials"]
fn a_container_keeps_its_locks_through_a_restart_with_data_and_not_through_a_flush() {
    let Some(engine) = Engine::or_skip() else { return };
    let restart = r#"kind = "kill-endpoint", data = "keep", length = "100ms""#;
    for (fault, is_safe) in [(restart, true), (r#"kind = "flush""#, false)] {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, format!(r#"fault = [{{ {fault}, endpoints = [0], start = "3s" }}]"#)).unwrap();
        let load = format!("--lock setnx {SHORT} --hold 8s --ttl 20s --wait 0s --duration 7s");
        let run = engine.run(&format!("{load} --scenario {}", file.path().display()));
        assert_eq!(run.seen("exclusion_violations") == 0, is_safe, "{fault}");
    }
}

#[test]
#[ignore = "trial: make trials"]
fn a_run_removes_its_own_containers_and_those_of_a_killed_run_and_no_others() {
    let Some(engine) = Engine::or_skip() else { return };
    let (results, _machine) = (tempfile::tempdir().unwrap(), crate::machine());
    let (mut living, mut killed) = (engine.start(results.path()), engine.start(results.path()));
    killed.kill().unwrap();
    killed.wait().unwrap();
    assert_eq!([&living, &killed].map(belongings), [[3, 3, 1]; 2]);
    let mut next = engine.start(results.path());
    assert_eq!([&living, &killed].map(belongings), [[3, 3, 1], [0; 3]]);
    for run in [&mut next, &mut living] {
        assert_eq!(belongings(run), [3, 3, 1]);
        kill_process(Pid::from_child(run), Signal::INT).unwrap();
        assert_eq!(run.wait().unwrap().code(), Some(4));
        assert_eq!(belongings(run), [0; 3]);
    }
}

#[test]
#[ignore = "trial: make trials"]
fn containers_stand_in_where_no_server_is_installed_with_the_image_of_the_env_file() {
    let Some(engine) = Engine::or_skip() else { return };
    let programs = tempfile::tempdir().unwrap();
    for path in ["docker", "docker-compose"].into_iter().filter_map(|name| in_path(Path::new(name))) {
        symlink(&path, programs.path().join(path.file_name().unwrap())).unwrap();
    }
    let mut command = engine.command(&format!("{SHORT} --duration 1s"));
    let settings =
        format!("MIRROR={}\nLEASEHOLD_IMAGE=${{MIRROR}}\nLEASEHOLD_USERS=/missing.acl\n", engine.image);
    fs::write(programs.path().join(".env"), settings).unwrap();
    command.env_remove("LEASEHOLD_IMAGE").current_dir(&programs);
    let run = Run::with(command.env("PATH", programs.path()).env_remove("LEASEHOLD_SERVER"));
    run.assert_complete();
    assert_eq!(run.stderr.matches("so loadgen uses three containers").count(), 1, "{}", run.stderr);
}

#[test]
fn without_docker_the_error_names_the_remedy() {
    let results = tempfile::tempdir().unwrap();
    let output = command("run --servers compose --out")
        .arg(results.path())
        .env("PATH", results.path())
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("install Docker"), "{output:?}");
}

/// The proxy resets a connection if a request has arrived, and otherwise closes it.
#[test]
fn a_proxy_without_its_container_is_explained_in_words() {
    for read_len in [1, 4_096] {
        let (proxy, results) = (TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
        let (address, out) = (proxy.local_addr().unwrap(), results.path().display());
        std::thread::spawn(move || {
            proxy.incoming().flatten().for_each(|mut stream| drop(stream.read(&mut vec![0; read_len])));
        });
        for lock in ["rslock", "leasehold"] {
            let said = text(
                &loadgen(&format!("run --lock {lock} --endpoints redis://{address} --out {out}")).stderr,
            );
            assert!(said.contains("stopped container") && !said.contains("Os {"), "{said}");
        }
    }
}
