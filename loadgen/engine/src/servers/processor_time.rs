//! The processor time of a run's servers.

use std::collections::BTreeMap;

use crate::system::process::{OtherProcess, processes};

/// The programs that run containers and their health checks, by the start of their names.
const DOCKER_DAEMONS: [&str; 5] = ["dockerd", "containerd", "fuse-overlayfs", "rootlesskit", "slirp4netns"];

/// The time that each server has used so far, under a name that lasts while it runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProcessorTimes {
    each: BTreeMap<String, ProcessorTime>,
    /// Whether this program has started the servers.
    are_own: bool,
}

/// Processor time, in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct ProcessorTime {
    pub(crate) all_s: f64,
    /// The part on this machine.
    pub(crate) here_s: f64,
}

impl ProcessorTimes {
    /// Those of servers that this program has started, by process id. `None` if there are none.
    pub(super) fn of_own(times_s: impl Iterator<Item = (u32, f64)>) -> Option<Self> {
        let each = times_s.map(|(pid, all_s)| (pid.to_string(), ProcessorTime { all_s, here_s: all_s }));
        Some(Self { each: each.collect(), are_own: true }).filter(|times| !times.each.is_empty())
    }

    /// Those of the user's servers that have answered.
    pub(super) const fn of_given(each: BTreeMap<String, ProcessorTime>) -> Self {
        Self { each, are_own: false }
    }

    /// What the servers have used meanwhile. A user's server that did not answer both times is left out. For an own
    /// server that has ended, the caller must add its whole time.
    pub(crate) fn since(&self, before: &Self) -> ProcessorTime {
        let (after, before) = (self.sum_beside(before), before.sum_beside(self));
        ProcessorTime { all_s: after.all_s - before.all_s, here_s: after.here_s - before.here_s }
    }

    /// The most that one server has used meanwhile, in seconds. `None` unless the servers are still the same.
    pub(crate) fn busiest_since(&self, before: &Self) -> Option<f64> {
        let both = self.each.values().zip(before.each.values());
        let most_s = both.map(|(after, before)| after.all_s - before.all_s).reduce(f64::max);
        most_s.filter(|_| self.each.keys().eq(before.each.keys()))
    }

    fn sum_beside(&self, other: &Self) -> ProcessorTime {
        let counted = self.each.iter().filter(|(name, _)| self.are_own || other.each.contains_key(*name));
        counted.fold(ProcessorTime::default(), |sum, (_, time)| ProcessorTime {
            all_s: sum.all_s + time.all_s,
            here_s: sum.here_s + time.here_s,
        })
    }
}

/// The time that each of Docker's processes has used so far, by process id.
#[derive(Clone, Debug)]
pub(crate) struct DockerTimes(BTreeMap<u32, DockerTime>);

/// In seconds. Both are zero for the proxy of another port.
#[derive(Clone, Copy, Debug, Default)]
struct DockerTime {
    own_s: f64,
    /// That of children that have ended, such as health checks.
    children_s: f64,
}

impl DockerTimes {
    /// Those of the engine, and of the proxies for these ports. `None` if there is no such proxy, unless the servers are
    /// known to be containers.
    pub(super) fn of(ports: &[u16], are_containers: bool) -> Option<Self> {
        let is_ours =
            |arguments: &str| ports.iter().any(|port| arguments.contains(&format!("-host-port\0{port}\0")));
        let is_docker =
            |name: &str| name == "docker-proxy" || DOCKER_DAEMONS.iter().any(|start| name.starts_with(start));
        let all = processes(is_docker);
        let time = |process: &OtherProcess| {
            let is_counted = process.name != "docker-proxy" || is_ours(&process.arguments);
            let time = DockerTime { own_s: process.cpu_s, children_s: process.children_cpu_s };
            (process.id, if is_counted { time } else { DockerTime::default() })
        };
        let is_used = are_containers || all.iter().any(|process| is_ours(&process.arguments));
        (is_used && !all.is_empty()).then(|| Self(all.iter().map(time).collect()))
    }

    /// What they have used meanwhile, in seconds.
    pub(crate) fn since(&self, before: &Self) -> f64 {
        // A parent gets the time of a child's whole life. For a container or its proxy, most of that was before the run.
        let counts_children = before.0.keys().all(|pid| self.0.contains_key(pid));
        let total_s = |time: &DockerTime| time.own_s + if counts_children { time.children_s } else { 0.0 };
        self.0
            .iter()
            .map(|(pid, time)| (total_s(time) - before.0.get(pid).map_or(0.0, total_s)).max(0.0))
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::{DockerTime, DockerTimes, ProcessorTimes};

    #[test]
    fn the_earlier_time_of_a_proxy_that_has_ended_is_not_the_runs() {
        let times = |all: &[(u32, f64, f64)]| {
            DockerTimes(
                all.iter().map(|&(pid, own_s, children_s)| (pid, DockerTime { own_s, children_s })).collect(),
            )
        };
        let before = times(&[(1, 10.0, 5.0), (2, 600.0, 0.0)]);
        assert_eq!(times(&[(1, 11.0, 5.5), (2, 602.0, 0.0)]).since(&before), 3.5);
        assert_eq!(times(&[(1, 11.0, 606.0)]).since(&before), 1.0);
    }

    fn own(times_s: [(u32, f64); 2]) -> ProcessorTimes {
        ProcessorTimes::of_own(times_s.into_iter()).unwrap()
    }

    #[test]
    fn the_busiest_server_is_the_one_that_has_used_most_meanwhile() {
        let (before, after) = (own([(1, 50.0), (2, 1.0)]), own([(1, 52.0), (2, 4.0)]));
        assert_eq!((after.busiest_since(&before), after.since(&before).all_s), (Some(3.0), 5.0));
    }

    #[test]
    fn after_a_restart_no_server_is_known_to_be_the_busiest() {
        let (before, after) = (own([(1, 50.0), (2, 1.0)]), own([(1, 52.0), (3, 4.0)]));
        assert_eq!((after.busiest_since(&before), after.since(&before).all_s), (None, 5.0));
        let [before, after] = [before, after].map(|times| ProcessorTimes::of_given(times.each));
        assert_eq!((after.busiest_since(&before), after.since(&before).all_s), (None, 2.0));
    }
}
