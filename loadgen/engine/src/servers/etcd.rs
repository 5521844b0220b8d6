//! Three etcd members that end with the run.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use leasehold_test_servers::{Data, NotReady, Process, ReservedPort, Signal, Tool};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{Cluster, ENDPOINTS, Inspection};
use crate::system::locked;

const READY_WITHIN: Duration = Duration::from_secs(20);
/// A leader first hands its role over, and a member waits for the requests under way.
const STOP_WITHIN: Duration = Duration::from_secs(10);
const REPLACE_EVERY: Duration = Duration::from_millis(100);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Half of the defaults, because all members are on this machine. Shorter elections allow shorter leases.
const HEARTBEAT_MS: u32 = 50;
const ELECTION_MS: u32 = 500;
const NO_FSYNC: &str = "--unsafe-no-fsync";
/// etcd accepts a member only when the others have been connected for five seconds.
const REPLACE_TRIES: u32 = 150;

#[derive(Debug, thiserror::Error)]
pub(crate) enum EtcdError {
    #[error("{}, or name members with --endpoints http://host:2379", Tool::Etcd.missing())]
    NotInstalled,
    #[error("etcd {reason}\n{log}")]
    NotReady { reason: NotReady, log: String },
    #[error("etcd did not accept a member without its data: {0}")]
    Replace(String),
    #[error("etcd could not be started: {0}")]
    Io(#[from] io::Error),
}

/// Three members on free ports. Dropping them ends the processes and removes their directory.
#[derive(Debug)]
pub(crate) struct EtcdServers {
    program: PathBuf,
    version: String,
    /// Whether writes are synced to disk. Older versions cannot disable this.
    fsync: bool,
    members: Vec<Member>,
    /// Last, so that it is removed after the members have ended.
    dir: TempDir,
}

#[derive(Debug)]
struct Member {
    name: String,
    clients: ReservedPort,
    peers: ReservedPort,
    /// Each member has its own mutex, so that a slow restart does not delay faults of the others.
    process: Mutex<Option<Process>>,
}

impl EtcdServers {
    pub(crate) fn start() -> Result<Self, EtcdError> {
        let program = Tool::Etcd.find().ok_or(EtcdError::NotInstalled)?;
        let output_of = |option| {
            let output = Command::new(&program).arg(option).stdin(Stdio::null()).output()?;
            Ok::<_, io::Error>(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
        };
        let version = output_of("--version")?;
        let version = version.lines().find_map(|line| line.strip_prefix("etcd Version: ")).unwrap_or("");
        let version = version.trim().to_owned();
        let fsync = !output_of("--help")?.contains(NO_FSYNC);
        let dir = tempfile::Builder::new().prefix("leasehold-etcd-").tempdir()?;
        let member = |number| {
            let (clients, peers) = (ReservedPort::free()?, ReservedPort::free()?);
            Ok(Member { name: format!("member-{number}"), clients, peers, process: Mutex::new(None) })
        };
        let members = (0..ENDPOINTS).map(member).collect::<io::Result<_>>()?;
        let servers = Self { program, version, fsync, members, dir };
        for at in 0..servers.members.len() {
            servers.launch(at, "new")?;
        }
        for at in 0..servers.members.len() {
            servers.await_ready(at)?;
        }
        Ok(servers)
    }

    fn replace(&self, at: usize) -> Result<(), EtcdError> {
        let mut outcome = Err("no other member".to_owned());
        for _ in 0..REPLACE_TRIES {
            for other in (0..self.members.len()).filter(|&other| other != at) {
                outcome = self.replace_through(other, at);
                if outcome.is_ok() {
                    return Ok(());
                }
            }
            std::thread::sleep(REPLACE_EVERY);
        }
        outcome.map_err(EtcdError::Replace)
    }

    fn replace_through(&self, other: usize, at: usize) -> Result<(), String> {
        let post = |path: &str, body: Value| {
            post(&self.members[other].url(), path, &body).map_err(|error| error.to_string())
        };
        let peers = local_url(&self.members[at].peers);
        let listed = post("cluster/member/list", json!({}))?;
        let listed = listed["members"].as_array().into_iter().flatten();
        let old = listed.filter(|member| member["peerURLs"][0] == peers.as_str());
        for member in old {
            post("cluster/member/remove", json!({ "ID": member["ID"] }))?;
        }
        post("cluster/member/add", json!({ "peerURLs": [peers] })).map(drop)
    }

    fn launch(&self, at: usize, state: &str) -> Result<(), EtcdError> {
        let cluster =
            self.members.iter().map(|member| format!("{}={}", member.name, local_url(&member.peers)));
        let cluster = cluster.collect::<Vec<_>>().join(",");
        let member = &self.members[at];
        let (clients, peers) = (member.url(), local_url(&member.peers));
        let mut command = Command::new(&self.program);
        command
            .args(["--name", &member.name, "--data-dir"])
            .arg(self.data(at))
            .args(["--listen-client-urls", &clients, "--advertise-client-urls", &clients])
            .args(["--listen-peer-urls", &peers, "--initial-advertise-peer-urls", &peers])
            .args(["--initial-cluster", &cluster, "--initial-cluster-state", state])
            .args(["--heartbeat-interval", &HEARTBEAT_MS.to_string()])
            .args(["--election-timeout", &ELECTION_MS.to_string()])
            .args(["--logger", "zap", "--log-level", "warn"])
            .args((!self.fsync).then_some(NO_FSYNC))
            .current_dir(self.dir.path())
            // Variables meant for another cluster would affect this one.
            .env_clear()
            .stdin(Stdio::null());
        *member.process() = Some(Process::start_logged(command, &self.log(at))?);
        Ok(())
    }

    /// Waits until the member answers a linearizable read.
    fn await_ready(&self, at: usize) -> Result<(), EtcdError> {
        let (member, asked) = (&self.members[at], json!({ "key": "eA==" }));
        // Without the mutex, which those who only look at the member must not wait for.
        let mut process = member.process().take().ok_or_else(not_running)?;
        let ready = process.await_ready(READY_WITHIN, || post(&member.url(), "kv/range", &asked).map(drop));
        ready.map_err(|reason| EtcdError::NotReady { reason, log: process.log_tail() })?;
        *member.process() = Some(process);
        Ok(())
    }

    fn data(&self, at: usize) -> PathBuf {
        self.dir.path().join(format!("data-{at}"))
    }

    fn log(&self, at: usize) -> PathBuf {
        self.dir.path().join(format!("log-{at}"))
    }
}

impl Cluster for EtcdServers {
    fn urls(&self) -> Vec<String> {
        self.members.iter().map(Member::url).collect()
    }

    fn pid(&self, endpoint: u32) -> Option<u32> {
        self.members[endpoint as usize].process().as_ref().map(Process::id)
    }

    fn settings(&self) -> BTreeMap<String, String> {
        let settings = [
            ("unsafe-no-fsync", (!self.fsync).to_string()),
            ("heartbeat-interval", HEARTBEAT_MS.to_string()),
            ("election-timeout", ELECTION_MS.to_string()),
        ];
        settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    fn describe(&self) -> String {
        let disk = if self.fsync { "each write synced to the disk" } else { "without fsync" };
        format!("three members of etcd {}, {disk}", self.version)
    }

    fn pause(&self, endpoint: u32) -> io::Result<()> {
        self.members[endpoint as usize].process().as_ref().ok_or_else(not_running)?.pause()
    }

    fn resume(&self, endpoint: u32) -> io::Result<()> {
        self.members[endpoint as usize].process().as_ref().ok_or_else(not_running)?.resume()
    }

    fn kill(&self, endpoint: u32, _: Data) -> io::Result<()> {
        self.members[endpoint as usize]
            .process()
            .take()
            .map_or(Ok(()), |mut process| process.kill().map(drop))
    }

    fn stop(&self, endpoint: u32) -> io::Result<()> {
        let process = self.members[endpoint as usize].process().take();
        process.map_or(Ok(()), |mut process| process.stop(Signal::TERM, STOP_WITHIN).map(drop))
    }

    /// Restarts a member. A member without its data must be removed from the cluster and added as a new one.
    fn restart(&self, endpoint: u32, data: Data) -> io::Result<()> {
        self.kill(endpoint, data)?;
        let at = endpoint as usize;
        if data == Data::Discard {
            fs::remove_dir_all(self.data(at))?;
            self.replace(at).map_err(io::Error::other)?;
        }
        self.launch(at, "existing").and_then(|()| self.await_ready(at)).map_err(io::Error::other)
    }
}

impl Member {
    fn url(&self) -> String {
        local_url(&self.clients)
    }

    fn process(&self) -> MutexGuard<'_, Option<Process>> {
        locked(&self.process)
    }
}

fn local_url(port: &ReservedPort) -> String {
    format!("http://127.0.0.1:{}", port.number())
}

fn not_running() -> io::Error {
    io::Error::other("the member does not run")
}

/// The version of a member. `None` if it does not answer.
pub(super) async fn inspect(url: &str) -> Option<Inspection> {
    let url = url.to_owned();
    let status = tokio::task::spawn_blocking(move || post(&url, "maintenance/status", &json!({})));
    let status = status.await.ok()?.ok()?;
    Some((format!("etcd {}", status["version"].as_str()?), BTreeMap::new()))
}

#[cfg(not(feature = "peers"))]
fn post(_: &str, _: &str, _: &Value) -> io::Result<Value> {
    Err(io::Error::other(crate::system::left_out("peers").to_string()))
}

/// One call of a member's JSON gateway.
#[cfg(feature = "peers")]
fn post(url: &str, path: &str, body: &Value) -> io::Result<Value> {
    let api = super::etcd_api::Api::new(&[url.to_owned()], 0);
    let call = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(api.call_within(ANSWER_WITHIN, path, body)).map_err(io::Error::other)
    };
    // The caller's thread may belong to a runtime, where no other can run.
    std::thread::scope(|scope| scope.spawn(call).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
