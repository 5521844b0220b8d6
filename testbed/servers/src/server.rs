//! Server processes, and the operations on them.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use tempfile::TempDir;

#[cfg(target_os = "linux")]
use crate::clock::OwnClock;
use crate::{
    CommandError, Host, Network, Process, Reply, ServerError, ServerOptions, ServerProgram, Signal,
    StartError,
    port::ReservedPort,
    resp::{Connection, Login},
};

/// How many free ports to try if others take them first.
const PORT_TRIES: u32 = 5;
/// How long a command may take on an overloaded machine. Normally, a server replies within microseconds.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of one check of a new server. It is short, so that there is time for more.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The server's message if its port is in use.
const IN_USE: &str = "Address already in use";
/// From Redis 8.12 on, a cluster's node without TLS starts only if this setting is off.
const BUS_GUARD: &str = "cluster-bus-port-protected-mode";

/// The data of a restarted server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Data {
    /// The data kept by its [`Persistence`](crate::Persistence), if any.
    Keep,
    /// No data.
    Discard,
}

/// A real server on a loopback port. Dropping it ends the process and removes its directory.
#[derive(Debug)]
pub struct Server {
    /// `None` after the process has been killed. The first field, so that it ends before its directory goes.
    process: Option<Process>,
    program: ServerProgram,
    options: ServerOptions,
    port: ReservedPort,
    tls_port: Option<ReservedPort>,
    dir: TempDir,
    #[cfg(target_os = "linux")]
    clock: Option<OwnClock>,
    host: Option<Host>,
    /// The id of the current process, or of the last one.
    pid: u32,
}

impl Server {
    /// Starts a server, and returns when it is ready.
    pub fn start(options: ServerOptions) -> Result<Self, StartError> {
        Self::start_from(options, None)
    }

    /// Starts another server on its own port, with a copy of this one's current data.
    pub fn copy(&self) -> Result<Self, StartError> {
        let options = ServerOptions { port: None, ..self.options.clone() };
        Self::start_from(options, Some(&self.data_dir()))
    }

    fn start_from(mut options: ServerOptions, data: Option<&Path>) -> Result<Self, StartError> {
        let program = options.program.clone().map_or_else(ServerProgram::find, Ok)?;
        let tries = if options.port.is_some() { 1 } else { PORT_TRIES };
        let mut tried = 1;
        loop {
            match Self::start_once(&program, &options, data) {
                Err(StartError::PortInUse { .. }) if tried < tries => tried += 1,
                // The bus is on loopback. Servers that do not know this setting reject it, so only one that asks gets it.
                Err(error)
                    if error.to_string().contains(BUS_GUARD) && options.value_of(BUS_GUARD).is_none() =>
                {
                    options = options.setting(BUS_GUARD, "no");
                }
                outcome => return outcome,
            }
        }
    }

    fn start_once(
        program: &ServerProgram,
        options: &ServerOptions,
        data: Option<&Path>,
    ) -> Result<Self, StartError> {
        let port = ReservedPort::reserve(options.port)?;
        let dir = tempfile::Builder::new()
            .prefix("leasehold-server-")
            .tempdir()
            .map_err(|source| StartError::files(&std::env::temp_dir(), &source))?;
        let (program, options) = (program.clone(), options.clone());
        let tls_port = options.tls.as_ref().map(|_| ReservedPort::reserve(None)).transpose()?;
        let ports = [Some(port.number()), tls_port.as_ref().map(ReservedPort::number), options.bus_port()];
        let add = |network: &Network| network.add(ports.into_iter().flatten().collect());
        let mut server = Self {
            host: options.network.as_ref().map(add).transpose()?,
            program,
            #[cfg(target_os = "linux")]
            clock: own_clock(&options, dir.path())?,
            options,
            port,
            tls_port,
            dir,
            process: None,
            pid: 0,
        };
        let config = server.options.config(server.port(), server.tls_port(), &server.data_dir())?;
        write_files(&server.data_dir(), &server.config_path(), &config)?;
        if let Some(data) = data {
            copy_files(data, &server.data_dir()).map_err(|source| StartError::files(data, &source))?;
        }
        server.launch()?;
        Ok(server)
    }

    /// `redis://127.0.0.1:PORT`, including the password if there is one.
    #[must_use]
    pub fn url(&self) -> String {
        match self.options.password() {
            Some(password) => format!("redis://:{password}@127.0.0.1:{}", self.port()),
            None => format!("redis://127.0.0.1:{}", self.port()),
        }
    }

    /// The port, which stays the same after restarts.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// The TLS port, if the server has one ([`ServerOptions::tls`]). It stays the same after restarts.
    #[must_use]
    pub fn tls_port(&self) -> Option<u16> {
        self.tls_port.as_ref().map(ReservedPort::number)
    }

    /// The id of the current process, or of the last one.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.pid
    }

    /// The server's host, if it is in a [network](ServerOptions::network). It stays the same after restarts.
    #[must_use]
    pub fn host(&self) -> Option<Host> {
        self.host
    }

    pub(crate) fn network(&self) -> Option<&Network> {
        self.options.network.as_ref()
    }

    /// The server's directory, with `server.conf`, `server.log` and `data/`.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The server's program.
    #[must_use]
    pub fn program(&self) -> &ServerProgram {
        &self.program
    }

    /// Pauses the process (SIGSTOP), and returns when it has stopped. It keeps its connections and accepts
    /// new ones, but never replies.
    pub fn pause(&self) -> Result<(), ServerError> {
        self.process()?.pause().map_err(|source| self.signal_error("pause", &source))
    }

    /// Resumes a paused process (SIGCONT).
    pub fn resume(&self) -> Result<(), ServerError> {
        self.process()?.resume().map_err(|source| self.signal_error("resume", &source))
    }

    /// Kills the process (SIGKILL), even if it is paused, and waits for its end. Does nothing if it has
    /// already ended.
    pub fn kill(&mut self) -> Result<(), ServerError> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        process.kill().map(drop).map_err(|source| self.signal_error("kill", &source))
    }

    /// Ends the process cleanly (SIGTERM), as a service manager does, and waits for its end. Kills it after 5 s. Does
    /// nothing if it has already ended.
    pub fn stop(&mut self) -> Result<(), ServerError> {
        let Some(mut process) = self.process.take() else { return Ok(()) };
        process
            .stop(Signal::TERM, COMMAND_TIMEOUT)
            .map(drop)
            .map_err(|source| self.signal_error("stop", &source))
    }

    /// Kills the process if it is running, and starts a new one on the same port. Returns when it is ready.
    pub fn restart(&mut self, data: Data) -> Result<(), StartError> {
        self.clear(data)?;
        self.launch()
    }

    /// Like [`restart`](Self::restart), but returns at once, because a server that is still loading its data
    /// refuses commands.
    pub(crate) fn begin_restart(&mut self, data: Data) -> Result<(), StartError> {
        self.clear(data)?;
        self.process = Some(self.spawn()?);
        Ok(())
    }

    /// Sends a command, and disconnects before the reply.
    pub(crate) fn send(&self, args: &[&str]) -> Result<(), CommandError> {
        Connection::open(self.login(), COMMAND_TIMEOUT)?.send(args)
    }

    fn clear(&mut self, data: Data) -> Result<(), StartError> {
        self.kill()?;
        if data == Data::Discard {
            let path = self.data_dir();
            fs::remove_dir_all(&path)
                .and_then(|()| fs::create_dir(&path))
                .map_err(|source| StartError::files(&path, &source))?;
        }
        Ok(())
    }

    /// Steps the server's clock forwards, or backwards if negative. The server needs its own clock
    /// ([`own_clock`](ServerOptions::own_clock)).
    #[cfg(target_os = "linux")]
    pub fn step_clock(&self, by_ms: i64) -> Result<(), ServerError> {
        self.change_clock(|clock| clock.step(by_ms))
    }

    /// Changes the rate of the server's clock, in millionths of true time. The server needs its own clock.
    #[cfg(target_os = "linux")]
    pub fn set_clock_rate(&self, faster_ppm: i64) -> Result<(), ServerError> {
        self.change_clock(|clock| clock.set_rate(faster_ppm))
    }

    #[cfg(target_os = "linux")]
    fn change_clock(&self, change: impl FnOnce(&OwnClock) -> io::Result<()>) -> Result<(), ServerError> {
        let failed =
            |why: String| ServerError(format!("the clock of the server on port {} {why}", self.port()));
        let clock = self.clock.as_ref().ok_or_else(|| {
            failed("is this machine's: start it with `own_clock` in its options".to_owned())
        })?;
        change(clock).map_err(|error| failed(format!("cannot be changed: {error}")))
    }

    /// Whether the process exists. A paused one does.
    pub fn is_running(&mut self) -> Result<bool, ServerError> {
        let Some(process) = &mut self.process else { return Ok(false) };
        let status = process.exit_status();
        Ok(status.map_err(|source| self.signal_error("watch", &source))?.is_none())
    }

    /// Sends a command over a new connection, and waits up to 5 s for the reply: `server.command(&["SET",
    /// "key", "value"])`.
    pub fn command(&self, args: &[&str]) -> Result<Reply, CommandError> {
        self.command_within(COMMAND_TIMEOUT, args)
    }

    /// Like [`command`](Self::command), with a different timeout, which must not be zero.
    pub fn command_within(&self, timeout: Duration, args: &[&str]) -> Result<Reply, CommandError> {
        Connection::open(self.login(), timeout)?.command(args)
    }

    fn launch(&mut self) -> Result<(), StartError> {
        let mut process = self.spawn()?;
        let Err(what) = process.await_ready(self.options.start_timeout, || self.probe()) else {
            self.process = Some(process);
            return Ok(());
        };
        let log = match self.options.password() {
            Some(password) if !password.is_empty() => process.log_tail().replace(password, "***"),
            _ => process.log_tail(),
        };
        if log.contains(IN_USE) {
            return Err(StartError::PortInUse(self.port()));
        }
        let program = self.program.path().display();
        Err(StartError::new(format!("{program} on port {} {what}; the end of its log:\n{log}", self.port())))
    }

    /// Succeeds if the current process answers. A different server on the same port would also reply PONG.
    fn probe(&self) -> Result<(), Box<dyn std::error::Error>> {
        let mut connection = Connection::open(self.login(), PROBE_TIMEOUT)?;
        connection.command(&["PING"])?; // refused while data is being loaded
        let info = connection.command(&["INFO", "server"])?;
        let expected = format!("process_id:{}", self.pid);
        let is_ours = info.text().is_some_and(|text| text.lines().any(|line| line == expected));
        if is_ours { Ok(()) } else { Err("another server answers there".into()) }
    }

    fn spawn(&mut self) -> Result<Process, StartError> {
        let mut command = Command::new(self.program.path());
        command.arg(self.config_path()).current_dir(self.dir()).stdin(Stdio::null());
        #[cfg(target_os = "linux")]
        command.envs(self.clock.iter().flat_map(OwnClock::env));
        if let Some((network, host)) = self.network().zip(self.host) {
            network.place(&mut command, host);
        }
        let program = self.program.path().display();
        let process = Process::start_logged(command, &self.log_path())
            .map_err(|source| StartError::new(format!("cannot start {program}: {source}")))?;
        self.pid = process.id();
        Ok(process)
    }

    fn process(&self) -> Result<&Process, ServerError> {
        self.process.as_ref().ok_or_else(|| self.not_running())
    }

    fn signal_error(&self, action: &'static str, source: &io::Error) -> ServerError {
        if source.kind() == io::ErrorKind::NotFound {
            return self.not_running();
        }
        let (port, pid) = (self.port(), self.pid);
        ServerError(format!("cannot {action} the server on port {port} (process {pid}): {source}"))
    }

    fn not_running(&self) -> ServerError {
        ServerError(format!("the server on port {} is not running: restart it first", self.port()))
    }

    fn login(&self) -> Login<'_> {
        Login { port: self.port(), password: self.options.password() }
    }

    fn log_path(&self) -> PathBuf {
        self.dir().join("server.log")
    }

    fn data_dir(&self) -> PathBuf {
        self.dir().join("data")
    }

    fn config_path(&self) -> PathBuf {
        self.dir().join("server.conf")
    }
}

/// Three independent servers.
#[derive(Debug)]
pub struct RedisServers {
    servers: [Server; 3],
}

impl RedisServers {
    /// Starts three temporary servers on free ports.
    pub fn start() -> Result<Self, StartError> {
        Self::start_with(ServerOptions::default())
    }

    /// Starts three servers with the same options. If a port is given, the first server uses it, and the
    /// others the next two.
    pub fn start_with(options: ServerOptions) -> Result<Self, StartError> {
        let program = options.program.map_or_else(ServerProgram::find, Ok)?;
        let options = ServerOptions { program: Some(program), ..options };
        let start = |index: u16| {
            let port = options.port.map(|first| first.saturating_add(index));
            Server::start(ServerOptions { port, ..options.clone() })
        };
        Ok(Self { servers: [start(0)?, start(1)?, start(2)?] })
    }

    /// The URLs of all servers.
    #[must_use]
    pub fn urls(&self) -> [String; 3] {
        self.servers.each_ref().map(Server::url)
    }

    /// All servers.
    #[must_use]
    pub fn servers(&self) -> &[Server; 3] {
        &self.servers
    }

    /// One of the servers, to kill or restart it.
    ///
    /// # Panics
    ///
    /// If `index` is not 0, 1 or 2.
    pub fn server(&mut self, index: usize) -> &mut Server {
        &mut self.servers[index]
    }
}

#[cfg(target_os = "linux")]
fn own_clock(options: &ServerOptions, dir: &Path) -> Result<Option<OwnClock>, StartError> {
    let failed =
        |source: io::Error| format!("cannot build a clock for the server with `cc`, on Linux: {source}");
    let build = || OwnClock::build(dir).map_err(|source| StartError::new(failed(source)));
    options.own_clock.then(build).transpose()
}

fn copy_files(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            fs::create_dir(&target)?;
            copy_files(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

fn write_files(data_dir: &Path, config_path: &Path, config: &str) -> Result<(), StartError> {
    fs::create_dir(data_dir).map_err(|source| StartError::files(data_dir, &source))?;
    fs::write(config_path, config).map_err(|source| StartError::files(config_path, &source))
}
