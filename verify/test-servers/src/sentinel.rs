//! A Sentinel on loopback.

use std::path::PathBuf;
use std::time::Duration;

use tempfile::TempDir;

use crate::resp::{Connection, Login};
use crate::{CommandError, Host, Process, Reply, ReservedPort, Server, StartError};

const TIMEOUT: Duration = Duration::from_secs(10);

/// A Sentinel that decides alone. It has a password.
#[derive(Debug)]
pub struct Sentinel {
    _process: Process,
    port: ReservedPort,
    host: Option<Host>,
    folder: TempDir,
}

impl Sentinel {
    /// The password. In a URL, one of its characters must be encoded.
    pub const PASSWORD: &'static str = "w&rd";

    /// Starts a Sentinel for these services, each with its name and primary. It replaces a primary that has been silent
    /// for `down_after`. Replicas that are attached later take it ten seconds to find.
    pub fn start(services: &[(&str, &Server)], down_after: Duration) -> Result<Self, StartError> {
        let Some((_, first)) = services.first() else {
            return Err(StartError::new("a Sentinel needs a service".to_owned()));
        };
        let port = ReservedPort::reserve(None)?;
        let folder = tempfile::tempdir().map_err(|error| StartError::files(&std::env::temp_dir(), &error))?;
        let mut settings = vec![format!(
            "bind 127.0.0.1\nport {}\ndir \"{}\"\nrequirepass {}",
            port.number(),
            folder.path().display(),
            Self::PASSWORD
        )];
        for (name, primary) in services {
            settings.extend([
                format!("sentinel monitor {name} 127.0.0.1 {} 1", primary.port()),
                format!("sentinel down-after-milliseconds {name} {}", down_after.as_millis()),
                format!("sentinel failover-timeout {name} {}", 2 * down_after.as_millis()),
            ]);
        }
        let file = folder.path().join("sentinel.conf");
        std::fs::write(&file, settings.join("\n")).map_err(|error| StartError::files(&file, &error))?;
        let mut command = std::process::Command::new(first.program().path());
        command.arg(file).arg("--sentinel");
        let host = first.network().map(|network| network.add(vec![port.number()])).transpose()?;
        if let Some((network, host)) = first.network().zip(host) {
            network.place(&mut command, host);
        }
        let failed = |why: String| StartError::new(format!("Sentinel did not start: {why}"));
        let mut process = Process::start_logged(command, &folder.path().join("sentinel.log"))
            .map_err(|error| failed(error.to_string()))?;
        let ready = process.await_ready(TIMEOUT, || send(port.number(), &["PING"]).map(drop));
        ready.map_err(|error| failed(format!("{error}\n{}", process.log_tail())))?;
        Ok(Self { _process: process, port, host, folder })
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
        let password = Self::PASSWORD.replace('&', "%26");
        format!(
            "redis-sentinel://127.0.0.1:{}?sentinelServiceName={service}&sentinelPassword={password}",
            self.port()
        )
    }

    /// Sends a command over a new connection, such as `["SENTINEL", "FAILOVER", "a"]`.
    pub fn command(&self, args: &[&str]) -> Result<Reply, CommandError> {
        send(self.port(), args)
    }
}

fn send(port: u16, args: &[&str]) -> Result<Reply, CommandError> {
    Connection::open(Login { port, password: Some(Sentinel::PASSWORD) }, TIMEOUT)?.command(args)
}
