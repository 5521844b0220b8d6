//! The Docker engine of this machine.
//!
//! Requests go to its socket, because starting the command `docker` would delay each fault, and disturb the run.

use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use leasehold_test_servers::Process;
use serde_json::{Value, json};

use crate::servers::variable;

/// How long the engine may take for a request, and a command for its work.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long the engine may take to record a command's status after the end of its output, and how often it is asked.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
const STATUS_EVERY: Duration = Duration::from_millis(10);
const REPLY_BYTES_MAX: u64 = 16 << 20;
/// The variables by which `docker-compose.yml` chooses the ports of its servers.
pub(super) const PORT_VARIABLES: [&str; 3] = ["LEASEHOLD_PORT_1", "LEASEHOLD_PORT_2", "LEASEHOLD_PORT_3"];

#[derive(Debug)]
pub(super) struct Docker {
    socket: PathBuf,
}

impl Docker {
    /// The engine that the command `docker` uses, if it is on this machine and answers.
    pub(super) fn find() -> io::Result<Self> {
        let mut inspect = Command::new("docker");
        inspect.args(["context", "inspect", "--format", "{{.Endpoints.docker.Host}}"]);
        // Podman has no contexts.
        let hosts = variable("DOCKER_HOST").map_or_else(|| output(inspect, ""), Ok)?;
        let socket = hosts.lines().find_map(|line| line.strip_prefix("unix://")).ok_or_else(|| {
            io::Error::other(
                "its engine has no socket on this machine; unset DOCKER_HOST, or run `docker context use default`",
            )
        })?;
        let docker = Self { socket: socket.into() };
        docker.ask("GET", "/_ping")?;
        Ok(docker)
    }

    /// Pulls an image, unless the engine has it.
    pub(super) fn provide(&self, image: &str) -> io::Result<()> {
        let docker = |arguments: &[&str]| self.command("docker", &[arguments, &["--", image]].concat());
        if output(docker(&["image", "inspect"]), "").is_ok() {
            return Ok(());
        }
        // This may take minutes, so it shows its progress, and ctrl-C reaches it.
        if variable("LEASEHOLD_NO_DOWNLOAD").is_none()
            && docker(&["pull"]).stdin(Stdio::null()).stdout(io::stderr()).status()?.success()
        {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "the image {image} is missing, and was not pulled; name one that you have in LEASEHOLD_IMAGE"
        )))
    }

    /// Starts the services of a compose file as a new project, with this image and these ports.
    pub(super) fn compose_up(
        &self,
        project: &str,
        file: &str,
        image: &str,
        ports: [u16; 3],
    ) -> io::Result<()> {
        let mut up = self.compose();
        // Neither the user's `.env` nor their variables may turn on passwords or further services.
        let empty = tempfile::tempdir()?;
        for (name, _) in std::env::vars_os() {
            if ["COMPOSE_", "LEASEHOLD_"].iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
                up.env_remove(name);
            }
        }
        for (variable, port) in PORT_VARIABLES.into_iter().zip(ports) {
            up.env(variable, port.to_string());
        }
        up.args(["-p", project, "-f", "-", "up", "-d"]).current_dir(&empty).env("LEASEHOLD_IMAGE", image);
        output(up, file).map(drop).map_err(|error| {
            io::Error::other(format!(
                "containers of {image} did not start; LEASEHOLD_IMAGE names their image. {error}"
            ))
        })
    }

    /// The image that a compose file would get for this text, with the variables of `.env` in the working directory.
    pub(super) fn resolve_image(&self, text: &str) -> io::Result<String> {
        let mut config = self.compose();
        config.args(["--env-file", ".env", "-p", "loadgen", "-f", "-", "config"]);
        let file = output(config, &format!("services:\n  server:\n    image: {text}\n"))?;
        let image = file.lines().find_map(|line| line.trim().strip_prefix("image: "));
        image.map(str::to_owned).ok_or_else(|| io::Error::other("LEASEHOLD_IMAGE in .env names no image"))
    }

    fn compose(&self) -> Command {
        let has_plugin = output(self.command("docker", &["compose", "version"]), "").is_ok();
        if has_plugin { self.command("docker", &["compose"]) } else { self.command("docker-compose", &[]) }
    }

    /// Runs a shell command in a container.
    pub(super) fn exec(&self, container: &str, script: &str) -> io::Result<()> {
        let command = json!({ "Cmd": ["sh", "-c", script], "AttachStderr": true }).to_string();
        let created = self.send("POST", &format!("/containers/{container}/exec"), &command)?;
        let exec = format!("/exec/{}", created["Id"].as_str().unwrap_or_default());
        self.send("POST", &format!("{exec}/start"), "{}")?;
        let deadline = Instant::now() + STATUS_TIMEOUT;
        while Instant::now() < deadline {
            let state = self.ask("GET", &format!("{exec}/json"))?;
            match state["ExitCode"].as_i64().filter(|_| state["Running"] != true) {
                Some(0) => return Ok(()),
                Some(status) => {
                    return Err(io::Error::other(format!("`{script}` ended with status {status}")));
                }
                None => std::thread::sleep(STATUS_EVERY),
            }
        }
        Err(io::Error::other(format!("the engine has no exit status of `{script}`")))
    }

    /// What a container has printed last.
    pub(super) fn last_words(&self, container: &str) -> String {
        output(self.command("docker", &["logs", "--tail", "5", container]), "").unwrap_or_default()
    }

    /// Makes a request without a body. A reply that is not JSON becomes null.
    pub(super) fn ask(&self, method: &str, path: &str) -> io::Result<Value> {
        self.send(method, path, "")
    }

    fn send(&self, method: &str, path: &str, body: &str) -> io::Result<Value> {
        // Faults call this from threads without a runtime, which hyper would need. The build of the demo has no hyper either.
        // A reply to HTTP/1.0 has no chunks, and ends with its connection.
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: docker\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let reply = self.exchange(&request).map_err(|error| {
            let socket = self.socket.display();
            io::Error::other(format!(
                "{socket}: {error}; start Docker, and check that `docker ps` works for you"
            ))
        })?;
        let (head, body) = reply.split_once("\r\n\r\n").unwrap_or_default();
        let value: Value = serde_json::from_str(body).unwrap_or_default();
        let kind = match head.split(' ').nth(1).and_then(|status| status.parse().ok()) {
            Some(200..300) => return Ok(value),
            Some(404) => io::ErrorKind::NotFound,
            _ => io::ErrorKind::Other,
        };
        let message = value["message"].as_str().or_else(|| head.lines().next()).unwrap_or("nothing");
        Err(io::Error::new(kind, format!("Docker answered: {message}")))
    }

    fn exchange(&self, request: &str) -> io::Result<String> {
        let mut stream = UnixStream::connect(&self.socket)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(request.as_bytes())?;
        let mut reply = Vec::new();
        stream.take(REPLY_BYTES_MAX).read_to_end(&mut reply)?;
        Ok(String::from_utf8_lossy(&reply).into_owned())
    }

    /// A command that uses this engine.
    fn command(&self, program: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.args(arguments).env_remove("DOCKER_CONTEXT");
        command.env("DOCKER_HOST", format!("unix://{}", self.socket.display()));
        command
    }
}

/// Runs a command on this input, and returns all that it printed. Ctrl-C does not reach it: the engine would go on
/// creating what it has asked for, after the clean-up.
fn output(mut command: Command, input: &str) -> io::Result<String> {
    let (mut stdin, mut printed) = (tempfile::tempfile()?, tempfile::tempfile()?);
    stdin.write_all(input.as_bytes())?;
    stdin.rewind()?;
    command.stdin(stdin).stdout(printed.try_clone()?).stderr(printed.try_clone()?);
    let program = command.get_program().to_string_lossy().into_owned();
    let failed = |why: String| io::Error::other(format!("`{program}` {why}"));
    let mut process = Process::start(command)
        .map_err(|error| failed(format!("does not run: {error}; install Docker and its Compose")))?;
    let status =
        process.wait_within(TIMEOUT)?.ok_or_else(|| failed(format!("did not end within {TIMEOUT:?}")))?;
    printed.rewind()?;
    let text = io::read_to_string(printed.take(REPLY_BYTES_MAX))?.trim().to_owned();
    // Lines of progress come first.
    let end = text.rmatch_indices('\n').nth(2).map_or(&*text, |(at, _)| &text[at..]);
    if status.success() { Ok(text) } else { Err(failed(format!("failed: {end}"))) }
}
