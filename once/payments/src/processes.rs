//! Starts the processes of a run. They end when they are dropped.

use std::io::Write as _;
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::time::Duration;

use clap::ValueEnum;
use leasehold_test_servers::{Process, RedisServers, ReservedPort};

use crate::Error;
use crate::service::{BrokenRule, Way};

const READY_WITHIN: Duration = Duration::from_secs(90);

/// The name of an option's value.
pub(crate) fn name_of(value: impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// Another process of this program, such as a service or the bank. It keeps its port when it restarts.
#[derive(Debug)]
pub(crate) struct Instance {
    pub(crate) process: Process,
    input: Option<ChildStdin>,
    name: String,
    args: Vec<String>,
    port: ReservedPort,
    log: PathBuf,
}

impl Instance {
    /// Starts it on a free port, and waits until it listens there.
    fn start(name: String, mut args: Vec<String>, logs: &Path) -> Result<Self, Error> {
        let (port, log) = (ReservedPort::free()?, logs.join(format!("{name}.log")));
        args.extend(["--port".to_owned(), port.number().to_string()]);
        let mut process = launch(&args, None, &log)?;
        let mut instance = Self { input: process.take_stdin(), process, name, args, port, log };
        instance.await_ready()?;
        Ok(instance)
    }

    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port())
    }

    pub(crate) fn port(&self) -> u16 {
        self.port.number()
    }

    /// Switches to the second release, beginning with the next start.
    pub(crate) fn update(&mut self) {
        if let Some(at) = self.args.iter().position(|arg| arg == "--release") {
            self.args.drain(at..at + 2);
        }
    }

    /// Kills the process if it runs, starts another, and waits until that listens. `halt` is where it ends or stops.
    pub(crate) fn restart(&mut self, halt: Option<&str>) -> Result<(), Error> {
        self.process.kill()?;
        self.process = launch(&self.args, halt, &self.log)?;
        self.input = self.process.take_stdin();
        self.await_ready()
    }

    /// Resumes a process that has stopped itself at a point.
    pub(crate) fn wake(&mut self) -> Result<(), Error> {
        if let Some(input) = &mut self.input {
            input.write_all(b"go on\n")?;
        }
        Ok(self.process.resume()?)
    }

    fn await_ready(&mut self) -> Result<(), Error> {
        let address = (Ipv4Addr::LOCALHOST, self.port());
        let ready = self.process.await_ready(READY_WITHIN, || TcpStream::connect(address).map(drop));
        ready.map_err(|what| format!("{} {what}:\n{}", self.name, self.process.log_tail()).into())
    }
}

fn launch(args: &[String], halt: Option<&str>, log: &Path) -> Result<Process, Error> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(args).stdin(Stdio::piped());
    if let Some(halt) = halt {
        command.args(["--halt", halt]);
    }
    Ok(Process::start_logged(command, log)?)
}

/// Starts three Redis servers that vote at once.
pub(crate) async fn start_redis() -> Result<RedisServers, Error> {
    let redis = tokio::task::spawn_blocking(RedisServers::start).await??;
    leasehold::admin::declare_new(leasehold::Client::builder().endpoints(redis.urls())).await?;
    Ok(redis)
}

pub(crate) fn start_bank(logs: &Path) -> Result<Instance, Error> {
    Instance::start("bank".to_owned(), vec!["bank".to_owned()], logs)
}

/// The options that all service processes of a run share.
#[derive(Clone, Debug)]
pub(crate) struct Services {
    pub(crate) way: Way,
    pub(crate) database: String,
    pub(crate) redis: Vec<String>,
    pub(crate) bank: String,
    pub(crate) ttl_ms: u64,
    /// The number of leases that each service holds permanently.
    pub(crate) held: u32,
    pub(crate) broken: Option<BrokenRule>,
}

impl Services {
    pub(crate) fn start(&self, number: usize, logs: &Path) -> Result<Instance, Error> {
        self.start_release(2, number, logs)
    }

    pub(crate) fn start_release(&self, release: u8, number: usize, logs: &Path) -> Result<Instance, Error> {
        let mut args = vec!["service".to_owned(), "--way".to_owned(), name_of(self.way)];
        args.extend(["--database".to_owned(), self.database.clone(), "--bank".to_owned(), self.bank.clone()]);
        args.extend(["--ttl-ms".to_owned(), self.ttl_ms.to_string()]);
        args.extend(["--held".to_owned(), self.held.to_string()]);
        args.extend(["--release".to_owned(), release.to_string()]);
        if !self.redis.is_empty() {
            args.extend(["--redis".to_owned(), self.redis.join(",")]);
        }
        if let Some(broken) = self.broken {
            args.extend(["--broken".to_owned(), name_of(broken)]);
        }
        Instance::start(format!("service-{number}"), args, logs)
    }
}
