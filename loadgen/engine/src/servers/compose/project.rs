//! A compose project that belongs to this process.
//!
//! Its containers, volumes and network have a label that names their owner. Nothing else is ever removed.

use std::{fs, io, thread};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use serde_json::{Value, json};

use super::docker::Docker;

const FILE: &str = include_str!("../../../../../docker-compose.yml");
const LABEL: &str = "leasehold.loadgen";
/// The paths of what a project consists of, in the order of removal, and the paths that list them.
const KINDS: [(&str, &str); 3] =
    [("containers", "containers/json"), ("volumes", "volumes"), ("networks", "networks")];

/// Dropping it removes the project.
#[derive(Debug)]
pub(super) struct Project {
    pub(super) docker: Docker,
    /// The label's value: the machine, the process id, and the project's name.
    owner: String,
}

impl Project {
    /// Starts the three servers on these ports. First removes the projects of processes that were killed.
    pub(super) fn up(docker: Docker, image: &str, ports: [u16; 3]) -> io::Result<Self> {
        let name = format!("loadgen-{:012x}", rand::random::<u64>() >> 16);
        let project = Self { docker, owner: format!("{}/{}/{name}", machine(), std::process::id()) };
        // Another run may be removing the same ones.
        project.remove(is_dead).unwrap_or_default();
        project.docker.compose_up(&name, &file(&project.owner), image, ports)?;
        Ok(project)
    }

    /// The id of a service's container.
    pub(super) fn container(&self, service: &str) -> io::Result<String> {
        let all = self.list("containers/json", |owner| owner == self.owner)?;
        let found = all.iter().find(|one| one["Labels"]["com.docker.compose.service"] == service);
        found
            .map(|one| id(one).to_owned())
            .ok_or_else(|| io::Error::other(format!("{service} has no container")))
    }

    fn list(&self, path: &str, is_wanted: impl Fn(&str) -> bool) -> io::Result<Vec<Value>> {
        let filters = json!({ "label": [LABEL] }).to_string();
        let filters = utf8_percent_encode(&filters, NON_ALPHANUMERIC);
        let reply = self.docker.ask("GET", &format!("/{path}?all=1&filters={filters}"))?;
        let all = reply.get("Volumes").unwrap_or(&reply).as_array().into_iter().flatten();
        Ok(all.filter(|one| one["Labels"][LABEL].as_str().is_some_and(&is_wanted)).cloned().collect())
    }

    /// Removes all that it can of what these owners have.
    fn remove(&self, is_wanted: impl Fn(&str) -> bool) -> io::Result<()> {
        let mut first_error = None;
        for (kind, list) in KINDS {
            let all = self.list(list, &is_wanted)?;
            let remove = |one: &Value| self.docker.ask("DELETE", &format!("/{kind}/{}?force=1&v=1", id(one)));
            let error = thread::scope(|scope| {
                let removals: Vec<_> = all.iter().map(|one| scope.spawn(|| remove(one))).collect();
                let mut errors = removals.into_iter().filter_map(|removal| removal.join().ok()?.err());
                errors.find(|error| error.kind() != io::ErrorKind::NotFound)
            });
            first_error = first_error.or(error);
        }
        first_error.map_or(Ok(()), Err)
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        if let Err(error) = self.remove(|owner| owner == self.owner) {
            log!("warning: this run's containers remain until the next run on containers: {error}");
        }
    }
}

/// A volume has only a name.
fn id(listed: &Value) -> &str {
    listed["Id"].as_str().or_else(|| listed["Name"].as_str()).unwrap_or_default()
}

/// Where this process's id means this process. Containers and virtual machines may share an engine.
fn machine() -> String {
    let namespace = fs::read_link("/proc/self/ns/pid").unwrap_or_default();
    let machine = format!("{}-{}", rustix::system::uname().nodename().to_string_lossy(), namespace.display());
    machine.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "")
}

fn is_dead(owner: &str) -> bool {
    let pid = || Pid::from_raw(owner.strip_prefix(&(machine() + "/"))?.split('/').next()?.parse().ok()?);
    pid().is_some_and(|pid| test_kill_process(pid) == Err(Errno::SRCH))
}

/// The three servers of `docker-compose.yml`, with the label.
fn file(owner: &str) -> String {
    let labels = format!("labels: {{ {LABEL}: \"{owner}\" }}");
    // Nobody reads the health checks, and they would disturb the run. Only a fault's end starts a server again, and a
    // reboot revives no leftovers.
    let (before, rest) = FILE.split_once("healthcheck:").unwrap_or_default();
    let (_, after) = rest.split_once("restart: unless-stopped").unwrap_or_default();
    let mut file = format!("{before}healthcheck: {{ disable: true }}\n  {labels}{after}")
        .lines()
        .take_while(|line| *line != "  loadgen:")
        .filter(|line| !line.trim_start().starts_with('#'))
        .fold(String::new(), |file, line| file + line + "\n")
        .replace(", \"./deploy:/etc/leasehold:ro\"", "");
    file += &format!("networks:\n  default: {{ {labels} }}\nvolumes:\n");
    for number in 1..=3 {
        file += &format!("  redis-{number}: {{ {labels} }}\n");
    }
    file
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::super::docker::PORT_VARIABLES;
    use super::*;

    #[test]
    fn the_file_shares_nothing_with_a_users_own_trio() {
        let file = file("me");
        for shared in [":700", "name:", "./", "restart:", "profiles:"] {
            assert!(!file.contains(shared), "{shared} in {file}");
        }
        for variable in PORT_VARIABLES {
            assert_eq!(
                file.matches(&format!("127.0.0.1:${{{variable}:-")).count(),
                1,
                "{variable} in {file}"
            );
        }
        assert_eq!(file.matches(LABEL).count(), 5, "servers, network and three volumes");
    }

    #[test]
    fn no_health_check_runs_during_a_run() {
        let file = file("me");
        assert!(
            file.contains("\n  healthcheck: { disable: true }\n") && !file.contains("lh_ready"),
            "{file}"
        );
    }

    #[test]
    fn only_an_ended_process_of_this_machine_counts_as_dead() {
        let mut ended = Command::new("true").spawn().unwrap();
        ended.wait().unwrap();
        assert!(is_dead(&format!("{}/{}/a", machine(), ended.id())));
        assert!(!is_dead(&format!("{}/{}/a", machine(), std::process::id())));
        assert!(!is_dead(&format!("elsewhere/{}/a", ended.id())));
        assert!(!is_dead(""));
    }
}
