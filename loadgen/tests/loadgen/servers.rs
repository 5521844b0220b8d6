//! Servers for other programs, and endpoints that do not vote yet.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::process::{Output, Stdio};

use crate::{command, loadgen, text};
use leasehold_test_servers::{RedisServers, Server, ServerOptions, TlsFiles};
use tempfile::TempDir;

/// A separate state folder, so that the test does not affect other servers. Dropping it stops the servers
/// started here.
struct StateDir(TempDir);

impl StateDir {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn loadgen(&self, args: &str) -> Output {
        command(args).env("XDG_RUNTIME_DIR", self.0.path()).output().unwrap()
    }
}

impl Drop for StateDir {
    fn drop(&mut self) {
        self.loadgen("servers down");
    }
}

#[test]
fn servers_outlives_its_command_until_it_is_ended() {
    let _machine = crate::machine();
    let state = StateDir::new();
    let up = state.loadgen("servers up");
    assert_eq!(up.status.code(), Some(0), "{}", text(&up.stderr));
    let urls = text(&up.stdout);
    assert_eq!(urls.split(',').count(), 3, "{urls}");
    assert_eq!(text(&state.loadgen("servers status").stdout), urls);
    let again = state.loadgen("servers up");
    assert_eq!(again.status.code(), Some(1));
    assert!(text(&again.stderr).contains("loadgen servers down"));

    let results = tempfile::tempdir().unwrap();
    let load =
        "--nodes 3 --rate 50 --keys 2 --hold 20ms --wait 10s --warm-up 0s --duration 1s --cool-down 0s";
    let run = state.loadgen(&format!("run {load} --endpoints {urls} --out {}", results.path().display()));
    assert!(matches!(run.status.code(), Some(0 | 4)), "{}", text(&run.stderr));
    assert!(!text(&run.stderr).contains("quarantine"), "{}", text(&run.stderr));

    assert_eq!(state.loadgen("servers down").status.code(), Some(0));
    assert_eq!(text(&state.loadgen("servers status").stdout), "no servers are running");
    let port = urls.split(',').next().and_then(|url| url.rsplit(':').next()).unwrap();
    TcpListener::bind(format!("127.0.0.1:{port}")).expect("its servers are gone");
}

#[test]
#[ignore = "trial: make trials"]
fn a_quarantine_is_announced_with_its_reason() {
    let servers = RedisServers::start().unwrap();
    crate::create_set(&servers);
    let urls = servers.urls().join(",");
    let results = tempfile::tempdir().unwrap();
    let mut run = command(&format!("run --endpoints {urls} --out {}", results.path().display()));
    let mut run = run.stderr(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let mut lines = BufReader::new(run.stderr.take().unwrap()).lines().map(Result::unwrap);
    let told = lines.find(|line| line.contains("quarantine")).expect("the quarantine is told");
    assert!(told.contains("127.0.0.1:") && told.contains("no record of earlier votes"), "{told}");
    lines.find(|line| line.contains("s left")).expect("how long it takes");
    rustix::process::kill_process(rustix::process::Pid::from_child(&run), rustix::process::Signal::INT)
        .unwrap();
    assert_eq!(run.wait().unwrap().code(), Some(4));
    assert_eq!(std::fs::read_dir(results.path()).unwrap().count(), 0);
}

#[test]
fn a_suite_drives_its_locks_on_named_servers() {
    let _machine = crate::machine();
    let servers = RedisServers::start().unwrap();
    crate::declare_new(&servers);
    let results = tempfile::tempdir().unwrap();
    let load =
        "--nodes 3 --rate 50 --keys 2 --hold 20ms --wait 10s --warm-up 0s --duration 1s --cool-down 0s";
    let args = format!("suite --locks quorum,setnx {load} --endpoints {}", servers.urls().join(","));
    let suite = command(&args).arg("--out").arg(results.path()).output().unwrap();
    assert!(matches!(suite.status.code(), Some(0 | 4)), "{}", text(&suite.stderr));
    let told = text(&suite.stderr);
    assert!(told.contains(&format!("SET NX + bare DEL lock on {}", servers.urls().join(", "))), "{told}");
    let calls = servers.servers()[0].command(&["INFO", "commandstats"]).unwrap();
    let calls = format!("{calls:?}");
    assert!(
        calls.contains("cmdstat_fcall") && calls.contains("cmdstat_set:"),
        "both locks were there: {calls}"
    );
}

#[test]
#[ignore = "trial: make trials"]
fn all_locks_use_encrypted_servers() {
    let _machine = crate::machine();
    let files = tempfile::tempdir().unwrap();
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let write = |name: &str, text: String| {
        let path = files.path().join(name);
        std::fs::write(&path, text).unwrap();
        path
    };
    let certificate = write("own.pem", issued.cert.pem());
    let key = write("own.key", issued.signing_key.serialize_pem());
    let tls = TlsFiles { roots: certificate.clone(), certificate, key, client_certificates: false };
    let roots = tls.roots.clone();
    let servers =
        RedisServers::start_with(ServerOptions { tls: Some(tls), ..ServerOptions::default() }).unwrap();
    crate::declare_new(&servers);
    let urls = servers
        .servers()
        .each_ref()
        .map(|server| format!("rediss://127.0.0.1:{}", server.tls_port().unwrap()));
    let load =
        "--nodes 3 --rate 50 --keys 2 --hold 20ms --wait 10s --warm-up 0s --duration 1s --cool-down 0s";
    let args = format!("suite --verbose --locks quorum,redlock,setnx {load} --endpoints {}", urls.join(","));
    let suite =
        command(&args).env("LEASEHOLD_TLS_CA", roots).arg("--out").arg(files.path()).output().unwrap();
    let (told, stderr) = (text(&suite.stdout), text(&suite.stderr));
    assert!(matches!(suite.status.code(), Some(0 | 4)), "{stderr}");
    assert_eq!(told.matches("faults, granted 100").count(), 3, "{told}\n{stderr}");
}

#[test]
#[ignore = "trial: make trials"]
fn a_self_signed_certificate_serves_each_lock_but_rslock_which_is_named() {
    let _machine = crate::machine();
    let files = tempfile::tempdir().unwrap();
    let (mut request, key) = (rcgen::CertificateParams::default(), rcgen::KeyPair::generate().unwrap());
    request.distinguished_name.push(rcgen::DnType::CommonName, "127.0.0.1");
    request.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let own = files.path().join("own.pem");
    std::fs::write(&own, request.self_signed(&key).unwrap().pem() + &key.serialize_pem()).unwrap();
    let tls = TlsFiles {
        roots: own.clone(),
        certificate: own.clone(),
        key: own.clone(),
        client_certificates: false,
    };
    let servers =
        RedisServers::start_with(ServerOptions { tls: Some(tls), ..ServerOptions::default() }).unwrap();
    crate::declare_new(&servers);
    let load =
        "--nodes 3 --rate 50 --keys 2 --hold 20ms --wait 10s --warm-up 0s --duration 1s --cool-down 0s";
    for (option, roots) in [("", own.as_os_str()), ("?ssl_cert_reqs=none", "".as_ref())] {
        let url = |server: &Server| format!("rediss://127.0.0.1:{}{option}", server.tls_port().unwrap());
        let urls = servers.servers().each_ref().map(url).join(",");
        let suite = |locks: &str| {
            let mut suite = command(&format!("suite --verbose --locks {locks} {load} --endpoints {urls}"));
            suite.env("LEASEHOLD_TLS_CA", roots).arg("--out").arg(files.path()).output().unwrap()
        };
        let (able, unable) = (suite("leasehold,setnx"), suite("rslock"));
        let (told, stderr) = (text(&able.stdout), text(&able.stderr));
        assert_eq!(told.matches("faults, granted 100").count(), 2, "{told}\n{stderr}");
        assert_eq!(stderr.matches("not verified").count(), usize::from(roots.is_empty()), "{stderr}");
        let stderr = text(&unable.stderr);
        assert!(!unable.status.success() && stderr.contains("rslock cannot use the TLS of"), "{stderr}");
    }
}

#[test]
#[ignore = "trial: make trials"]
fn an_interrupted_suite_reports_the_runs_that_finished() {
    let _machine = crate::machine();
    let servers = RedisServers::start().unwrap();
    crate::create_set(&servers);
    let results = tempfile::tempdir().unwrap();
    let load = "--nodes 3 --rate 50 --keys 2 --hold 20ms --warm-up 0s --duration 1s --cool-down 0s";
    let args = format!("suite --locks setnx,quorum {load} --endpoints {}", servers.urls().join(","));
    let mut suite = command(&args);
    suite.arg("--out").arg(results.path()).stderr(Stdio::piped()).stdout(Stdio::piped());
    let mut suite = suite.spawn().unwrap();
    let mut lines = BufReader::new(suite.stderr.take().unwrap()).lines().map(Result::unwrap);
    lines.find(|line| line.contains("quarantine")).expect("leasehold waits, because the set is new");
    rustix::process::kill_process(rustix::process::Pid::from_child(&suite), rustix::process::Signal::INT)
        .unwrap();
    let rest = lines.collect::<Vec<_>>().join("\n");
    assert!(!rest.contains("nothing was written"), "{rest}");
    assert_eq!(suite.wait().unwrap().code(), Some(4), "{rest}");
    let comparison = std::fs::read_to_string(crate::only_folder(results.path()).join("suite.txt")).unwrap();
    assert!(comparison.contains("\nSET NX + bare DEL had no double acquisition"), "{comparison}");
}

#[test]
#[ignore = "trial: make trials"]
fn the_endpoints_of_production_are_no_target() {
    let _machine = crate::machine();
    let results = tempfile::tempdir().unwrap();
    let held = TcpListener::bind("127.0.0.1:0").unwrap();
    held.set_nonblocking(true).unwrap();
    let production = format!("redis://{}", held.local_addr().unwrap());
    let load = "run --lock setnx --nodes 2 --rate 20 --warm-up 0s --duration 1s --cool-down 0s";
    let run = command(load)
        .env("LEASEHOLD_ENDPOINTS", production)
        .arg("--out")
        .arg(results.path())
        .output()
        .unwrap();
    let told = text(&run.stderr);
    assert!(matches!(run.status.code(), Some(0 | 4)), "{told}");
    assert!(told.contains("LEASEHOLD_ENDPOINTS is ignored") && told.contains("--endpoints"), "{told}");
    assert_eq!(held.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock, "nobody called");
}

#[test]
#[ignore = "trial: make trials"]
fn a_port_in_use_is_named() {
    let state = StateDir::new();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    let up = state.loadgen(&format!("servers up --port {port}"));
    assert_eq!(up.status.code(), Some(1));
    assert!(text(&up.stderr).contains(&port.to_string()), "{}", text(&up.stderr));
    assert_eq!(text(&state.loadgen("servers status").stdout), "no servers are running");
}

#[test]
#[ignore = "trial: make trials"]
fn one_endpoint_that_is_down_is_named_and_done_without() {
    let _machine = crate::machine();
    let mut servers = RedisServers::start().unwrap();
    let urls = servers.urls().join(",");
    crate::declare_new(&servers);
    servers.server(0).kill().unwrap();
    let results = tempfile::tempdir().unwrap();
    let load =
        "--nodes 3 --rate 50 --keys 2 --hold 20ms --wait 10s --warm-up 0s --duration 1s --cool-down 0s";
    let run = loadgen(&format!("run {load} --endpoints {urls} --out {}", results.path().display()));
    let stderr = text(&run.stderr);
    assert!(matches!(run.status.code(), Some(0 | 4)), "{stderr}");
    assert!(
        stderr.contains(&format!("warning: endpoint 127.0.0.1:{} is", servers.server(0).port())),
        "{stderr}"
    );
    assert!(text(&run.stdout).contains("safety -    no double acquisition"), "{}", text(&run.stdout));
}
