//! PgBouncer, a connection pooler in front of a PostgreSQL server.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, TcpStream};
use std::process::Stdio;
use std::time::Duration;

use tempfile::TempDir;

use crate::postgres::{PostgresError, as_user, own_dir};
use crate::{PostgresServer, Process, ReservedPort, Tool};

const READY_WITHIN: Duration = Duration::from_secs(20);

/// How long a client keeps a session on the server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PoolMode {
    /// Until it disconnects.
    Session,
    /// Until its transaction ends.
    Transaction,
}

/// A pooler on a free port. Dropping it ends the process and removes its directory.
#[derive(Debug)]
pub struct PgBouncer {
    _process: Process,
    _dir: TempDir,
    port: ReservedPort,
}

impl PgBouncer {
    /// Starts a pooler with at most `sessions` sessions per database, and returns when it accepts
    /// connections.
    pub fn start(server: &PostgresServer, mode: PoolMode, sessions: u32) -> Result<Self, PostgresError> {
        let missing = || io::Error::new(io::ErrorKind::NotFound, Tool::PgBouncer.missing());
        let program = Tool::PgBouncer.find().ok_or_else(missing)?;
        let (dir, user) = own_dir("leasehold-pgbouncer-")?;
        let port = ReservedPort::free()?;
        let mode = format!("{mode:?}").to_lowercase();
        let (config, log) = (dir.path().join("pgbouncer.ini"), dir.path().join("pgbouncer.log"));
        let text = format!(
            "[databases]\n* = host=127.0.0.1 port={} user=leasehold\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {}\n\
             unix_socket_dir =\nauth_type = any\npool_mode = {mode}\ndefault_pool_size = {sessions}\nmax_client_conn = 1000\n\
             ignore_startup_parameters = extra_float_digits\n",
            server.port(),
            port.number()
        );
        fs::write(&config, text)?;
        // Like PostgreSQL, it refuses to run as root.
        let mut command = as_user(user, &program);
        command.arg(&config).current_dir(dir.path()).stdin(Stdio::null());
        let mut process = Process::start_logged(command, &log)?;
        let address = (Ipv4Addr::LOCALHOST, port.number());
        match process.await_ready(READY_WITHIN, || TcpStream::connect(address).map(drop)) {
            Ok(()) => Ok(Self { _process: process, _dir: dir, port }),
            Err(what) => Err(PostgresError::not_ready("PgBouncer", &what, &process)),
        }
    }

    /// The loopback port on which it listens.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port.number()
    }
}
