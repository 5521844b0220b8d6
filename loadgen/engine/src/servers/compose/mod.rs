//! The three containers of `docker-compose.yml`, started for a run.
//!
//! Docker's proxy adds about 0.06 ms to an idle round trip on Linux (`redis-benchmark -c 1`). Its processor time counts as
//! part of the run.
//!
//! - `project`: creates and removes them. `docker`: the engine.

mod docker;
mod project;

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use leasehold_test_servers::{Data, ReservedPort};

use super::{Cluster, ENDPOINTS, variable};
use crate::system::clock::now_ns;
use crate::system::locked;
use docker::Docker;
use loadgen_record::text_file::read_text;
use project::Project;

/// That of `docker-compose.yml`.
const DEFAULT_IMAGE: &str = "redis:8";
/// How long a server may take to load or to delete its data.
const DATA_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a server is asked while a fault begins or ends, and how long it may take.
const PING_EVERY: Duration = Duration::from_millis(5);
const PING_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Containers {
    project: Project,
    image: String,
    all: Vec<Container>,
}

#[derive(Debug)]
struct Container {
    id: String,
    port: ReservedPort,
    /// When it last stopped or began to answer. Locked during each change, so that changes keep their order.
    changed_ns: Mutex<u64>,
}

impl Containers {
    pub(super) fn start() -> io::Result<Self> {
        let docker = Docker::find()?;
        let image = match variable("LEASEHOLD_IMAGE") {
            Some(image) => image,
            // The file may belong to something else, and Compose may be unable to read it.
            None if read_text(Path::new(".env"), 1).is_ok_and(|file| file.contains("LEASEHOLD_IMAGE")) => {
                docker.resolve_image(&format!("${{LEASEHOLD_IMAGE:-{DEFAULT_IMAGE}}}"))?
            }
            None => DEFAULT_IMAGE.to_owned(),
        };
        docker.provide(&image)?;
        let ports = [ReservedPort::free()?, ReservedPort::free()?, ReservedPort::free()?];
        let project = Project::up(docker, &image, ports.each_ref().map(ReservedPort::number))?;
        let mut this = Self { project, image, all: Vec::new() };
        for (number, port) in (1..).zip(ports) {
            let id = this.project.container(&format!("redis-{number}"))?;
            let container = Container { id, port, changed_ns: Mutex::default() };
            this.first_answer_ns(&container)?;
            this.all.push(container);
        }
        Ok(this)
    }

    /// Has the engine do something to a container, and returns the first and the last time at which the server answered
    /// meanwhile. The engine replies up to a second after the effect.
    fn order(&self, container: &Container, action: &str) -> io::Result<Option<(u64, u64)>> {
        let path = format!("/containers/{}/{action}", container.id);
        thread::scope(|scope| {
            let request = scope.spawn(|| self.project.docker.ask("POST", &path));
            let mut answers_ns = None;
            while !request.is_finished() {
                if container.command("PING", PING_TIMEOUT).is_ok() {
                    answers_ns.get_or_insert_with(|| (now_ns(), 0)).1 = now_ns();
                }
                thread::sleep(PING_EVERY);
            }
            request.join().map_err(|_| io::Error::other("a request to Docker panicked"))??;
            Ok(answers_ns)
        })
    }

    fn take_down(&self, endpoint: u32, action: &str) -> io::Result<()> {
        let container = &self.all[endpoint as usize];
        let (mut changed_ns, began_ns) = (locked(&container.changed_ns), now_ns());
        *changed_ns = self.order(container, action)?.map_or(began_ns, |(_, last_ns)| last_ns);
        Ok(())
    }

    fn bring_up(&self, endpoint: u32, action: &str) -> io::Result<()> {
        let container = &self.all[endpoint as usize];
        let mut changed_ns = locked(&container.changed_ns);
        *changed_ns = match self.order(container, action)? {
            Some((first_ns, _)) => first_ns,
            None => self.first_answer_ns(container)?,
        };
        Ok(())
    }

    fn first_answer_ns(&self, container: &Container) -> io::Result<u64> {
        let (docker, deadline) = (&self.project.docker, Instant::now() + DATA_TIMEOUT);
        while let Err(error) = container.command("PING", PING_TIMEOUT) {
            let state = docker.ask("GET", &format!("/containers/{}/json", container.id))?;
            let problem = if state["State"]["Running"] == false {
                "has ended; LEASEHOLD_IMAGE must name an image like the official ones of Redis and Valkey"
                    .to_owned()
            } else if Instant::now() >= deadline {
                let port = container.port.number();
                format!(
                    "does not answer at 127.0.0.1:{port}: {error}; run loadgen where Docker publishes its ports"
                )
            } else {
                thread::sleep(PING_EVERY);
                continue;
            };
            let (image, log) = (&self.image, docker.last_words(&container.id));
            return Err(io::Error::other(format!(
                "a container of {image} {problem}. Its log ends with:\n{log}"
            )));
        }
        Ok(now_ns())
    }
}

impl Container {
    /// Sends a command that has no arguments, and expects a simple string.
    fn command(&self, name: &str, timeout: Duration) -> io::Result<()> {
        let mut stream =
            TcpStream::connect_timeout(&(Ipv4Addr::LOCALHOST, self.port.number()).into(), timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(format!("{name}\r\n").as_bytes())?;
        let mut reply = String::new();
        BufReader::new(stream.take(1_024)).read_line(&mut reply)?;
        if reply.starts_with(['+', ':']) {
            Ok(())
        } else {
            Err(io::Error::other(format!("{name} got {:?}", reply.trim())))
        }
    }
}

impl Cluster for Containers {
    fn urls(&self) -> Vec<String> {
        self.all.iter().map(|container| format!("redis://127.0.0.1:{}", container.port.number())).collect()
    }

    fn describe(&self) -> String {
        format!("three containers of {}", self.image)
    }

    fn image(&self) -> Option<String> {
        Some(self.image.clone())
    }

    fn pid(&self, _: u32) -> Option<u32> {
        None
    }

    fn cpu_s(&self, endpoint: u32) -> Option<f64> {
        let path = format!("/containers/{}/stats?stream=0&one-shot=1", self.all[endpoint as usize].id);
        Some(
            self.project.docker.ask("GET", &path).ok()?["cpu_stats"]["cpu_usage"]["total_usage"].as_f64()?
                / 1e9,
        )
    }

    fn all_cpu_s(&self) -> Vec<(u32, f64)> {
        let of = |endpoint: u32| {
            let path = format!("/containers/{}/json", self.all[endpoint as usize].id);
            let pid = self.project.docker.ask("GET", &path).ok()?["State"]["Pid"].as_u64()?;
            Some((u32::try_from(pid).ok().filter(|pid| *pid > 0)?, self.cpu_s(endpoint)?))
        };
        (0..ENDPOINTS).filter_map(of).collect()
    }

    fn changed_ns(&self, endpoint: u32) -> Option<u64> {
        Some(*locked(&self.all[endpoint as usize].changed_ns))
    }

    fn pause(&self, endpoint: u32) -> io::Result<()> {
        self.take_down(endpoint, "pause")
    }

    fn resume(&self, endpoint: u32) -> io::Result<()> {
        self.bring_up(endpoint, "unpause")
    }

    fn kill(&self, endpoint: u32, data: Data) -> io::Result<()> {
        // Later, it would take another container, and lengthen the outage. The server keeps writing to its open file.
        if data == Data::Discard {
            self.project.docker.exec(&self.all[endpoint as usize].id, "rm -rf /data/*")?;
        }
        self.take_down(endpoint, "kill")
    }

    fn stop(&self, endpoint: u32) -> io::Result<()> {
        self.take_down(endpoint, "stop")
    }

    fn restart(&self, endpoint: u32, _: Data) -> io::Result<()> {
        self.bring_up(endpoint, "start")
    }

    fn command(&self, endpoint: u32, words: &str) -> io::Result<()> {
        self.all[endpoint as usize].command(words, DATA_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_image_is_that_of_the_file() {
        let file = include_str!("../../../../../docker-compose.yml");
        assert!(file.contains(&format!("${{LEASEHOLD_IMAGE:-{DEFAULT_IMAGE}}}")));
    }
}
