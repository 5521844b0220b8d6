//! A Sentinel on loopback.

use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use tempfile::TempDir;

use crate::replicas::{until_accepted, wait_until};
use crate::resp::{Connection, Login};
use crate::{CommandError, Host, Process, Reply, ReservedPort, Server, ServerError, StartError};

const TIMEOUT: Duration = Duration::from_secs(10);

/// A Sentinel that decides alone.
#[derive(Debug)]
pub struct Sentinel {
    process: Process,
    port: ReservedPort,
    password: Option<&'static str>,
    host: Option<Host>,
    folder: TempDir,
}

impl Sentinel {
    /// The password. In a URL, one of its characters must be encoded.
    pub const PASSWORD: &'static str = "w&rd";

    /// Starts a Sentinel with a password for these services, each with its name and primary. It replaces a primary that
    /// has been silent for `down_after`. Replicas that are attached later take it ten seconds to find.
    pub fn start(services: &[(&str, &Server)], down_after: Duration) -> Result<Self, StartError> {
        Self::launch(services, down_after, Some(Self::PASSWORD))
    }

    /// Like [`start`](Self::start), without a password.
    pub fn start_open(services: &[(&str, &Server)], down_after: Duration) -> Result<Self, StartError> {
        Self::launch(services, down_after, None)
    }

    fn launch(
        services: &[(&str, &Server)],
        down_after: Duration,
        password: Option<&'static str>,
    ) -> Result<Self, StartError> {
        let Some((_, first)) = services.first() else {
            return Err(StartError::new("a Sentinel needs a service".to_owned()));
        };
        let port = ReservedPort::reserve(None)?;
        let folder = tempfile::tempdir().map_err(|error| StartError::files(&std::env::temp_dir(), &error))?;
        let mut settings =
            vec![format!("bind 127.0.0.1\nport {}\ndir \"{}\"", port.number(), folder.path().display())];
        settings.extend(password.map(|password| format!("requirepass {password}")));
        for (name, primary) in services {
            settings.extend([
                format!("sentinel monitor {name} 127.0.0.1 {} 1", primary.port()),
                format!("sentinel down-after-milliseconds {name} {}", down_after.as_millis()),
                format!("sentinel failover-timeout {name} {}", 2 * down_after.as_millis()),
            ]);
        }
        let file = folder.path().join("sentinel.conf");
        std::fs::write(&file, settings.join("\n")).map_err(|error| StartError::files(&file, &error))?;
        let mut command = Command::new(first.program().path());
        command.arg(file).arg("--sentinel").stdin(Stdio::null());
        let host = first.network().map(|network| network.add(vec![port.number()])).transpose()?;
        if let Some((network, host)) = first.network().zip(host) {
            network.place(&mut command, host);
        }
        let failed = |why: String| StartError::new(format!("Sentinel did not start: {why}"));
        let mut process = Process::start_logged(command, &folder.path().join("sentinel.log"))
            .map_err(|error| failed(error.to_string()))?;
        let ready = process
            .await_ready(TIMEOUT, || send(Login { port: port.number(), password }, &["PING"]).map(drop));
        ready.map_err(|error| failed(format!("{error}\n{}", process.log_tail())))?;
        Ok(Self { process, port, password, host, folder })
    }

    /// The id of the process.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// The port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// The Sentinel's host, if its servers are in a [network](crate::ServerOptions::network).
    #[must_use]
    pub fn host(&self) -> Option<Host> {
        self.host
    }

    /// The path of the Sentinel's log.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.folder.path().join("sentinel.log")
    }

    /// The URL of a service's primary.
    #[must_use]
    pub fn url(&self, service: &str) -> String {
        let password =
            self.password.map(|password| format!("&sentinelPassword={}", password.replace('&', "%26")));
        let (port, password) = (self.port(), password.unwrap_or_default());
        format!("redis-sentinel://127.0.0.1:{port}?sentinelServiceName={service}{password}")
    }

    /// Orders a failover of a service, and waits until the Sentinel names the server at `replica_port`.
    pub fn fail_over(&self, service: &str, replica_port: u16) -> Result<(), ServerError> {
        // It refuses until it has looked at the replica.
        until_accepted("the Sentinel begins a failover", || {
            self.command(&["SENTINEL", "FAILOVER", service])
        })?;
        let address = format!("[127.0.0.1, {replica_port}]");
        wait_until("the Sentinel names the replica", || {
            let named = self.command(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", service]);
            named.is_ok_and(|named| named.to_string() == address)
        })
    }

    /// Sends a command over a new connection, such as `["SENTINEL", "FAILOVER", "a"]`.
    pub fn command(&self, args: &[&str]) -> Result<Reply, CommandError> {
        send(Login { port: self.port(), password: self.password }, args)
    }
}

fn send(login: Login<'_>, args: &[&str]) -> Result<Reply, CommandError> {
    Connection::open(login, TIMEOUT)?.command(args)
}
