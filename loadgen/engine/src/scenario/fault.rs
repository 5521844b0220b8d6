//! Faults of nodes, endpoints and links, and when they occur.

use std::str::FromStr;
use std::time::Duration;

use leasehold_test_servers::{Data, Delay, LinkDirection, LinkFault};
use rand::RngExt;
use serde::Deserialize;

use super::{Load, generator, text};
use crate::system::clock::duration_ns;

/// The random streams below this number belong to the load.
const STREAM_FIRST: u64 = 1_000;
/// The most occurrences of one fault: for a single target, ten per second for a day.
const PLANNED_MAX: usize = 1_000_000;
/// The detail of a kill without a restart.
pub(crate) const STAYS_DOWN: &str = "stays down";

/// A fault, which may occur many times.
#[derive(Clone, Debug, PartialEq)]
pub struct Fault {
    pub kind: FaultKind,
    pub nodes: Set,
    pub endpoints: Set,
    pub when: When,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FaultKind {
    /// The node's process is paused, as by a garbage collector or a frozen virtual machine.
    PauseNode,
    /// The server's process is paused: it accepts connections, but never replies.
    PauseEndpoint,
    /// The server's process is killed, and restarted with this data when the fault ends. Without any, it stays down.
    KillEndpoint(Option<Data>),
    /// The server ends cleanly, and is restarted with its data, as for a patch. If it answers late, later stops wait for it.
    StopEndpoint,
    /// The running server's data is deleted.
    Flush,
    /// The server is a cache for the whole run. During the fault, other data fills it, so that it evicts keys.
    FillCache,
    /// A second server starts with a copy of the server's data, and some nodes reach that one instead.
    CopyEndpoint,
    /// The server's replica is promoted. When the fault ends, the old primary restarts as a replica.
    Failover {
        /// How long the replica gets no writes before that.
        lag: Duration,
        /// Whether some nodes keep reaching the old primary. Otherwise, it is killed.
        splits: bool,
    },
    /// The endpoint's hash slot moves to another primary of the cluster. That is one of leasehold's slots, so the fault
    /// hardly affects other locks.
    Reshard,
    Clock(ClockChange),
    /// The links between nodes and endpoints have a fault.
    Link(LinkDirection, LinkFault),
}

/// A change of a server's clock.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ClockChange {
    /// The clock runs at this multiple of its normal speed.
    Rate(f64),
    /// The clock steps by this many milliseconds.
    JumpMs(i64),
}

/// When a fault occurs. Times count from the start of the measured part.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct When {
    pub(crate) start: Start,
    /// `None` if the fault lasts until the end of the measured part.
    pub(crate) length: Option<Duration>,
    /// The time from one start to the next. `None` if the fault occurs once.
    pub(crate) every: Option<Duration>,
    /// The most occurrences. `None` if there is no limit.
    pub(crate) count: Option<u32>,
    /// Each start is delayed by a random time up to this.
    pub(crate) jitter: Duration,
    pub(crate) pick: Pick,
}

/// When a fault first occurs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Start {
    After(Duration),
    /// After this share of the measured part, so that the fault keeps its place in a run of any length.
    Share(f64),
}

impl Start {
    /// The time from the start of the measured part.
    fn within(self, load: &Load) -> Duration {
        match self {
            Self::After(time) => time,
            // In whole milliseconds, which reports can show.
            Self::Share(share) => {
                Duration::from_millis((duration_ns(load.duration.mul_f64(share)) + 500_000) / 1_000_000)
            }
        }
    }
}

impl FromStr for Start {
    type Err = String;

    fn from_str(start: &str) -> Result<Self, String> {
        if start.ends_with('%') {
            text::share(start).map(Self::Share)
        } else {
            text::duration(start).map(Self::After)
        }
    }
}

/// Which of its targets a fault affects each time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Pick {
    /// All targets at the same time.
    #[default]
    All,
    /// All targets, at different times.
    Spread,
    /// One target after the other.
    Turn,
    /// A random target, drawn from the seed.
    Random,
}

impl FaultKind {
    /// The name in scenario files.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::PauseNode => "pause-node",
            Self::PauseEndpoint => "pause-endpoint",
            Self::KillEndpoint(_) => "kill-endpoint",
            Self::StopEndpoint => "stop-endpoint",
            Self::Flush => "flush",
            Self::FillCache => "fill-cache",
            Self::CopyEndpoint => "copy-endpoint",
            Self::Failover { .. } => "failover",
            Self::Reshard => "reshard",
            Self::Clock(_) => "clock",
            Self::Link(_, fault) => match fault {
                LinkFault::Partition => "partition",
                LinkFault::Latency(_) => "latency",
                LinkFault::HalfOpen => "half-open",
                LinkFault::LoseReply { .. } => "lose-reply",
                LinkFault::Reset => "reset",
                LinkFault::Throttle { .. } => "throttle",
                LinkFault::Stall => "stall",
            },
        }
    }

    /// Details that the name does not contain. Often empty.
    pub(crate) fn detail(&self) -> String {
        match self {
            Self::KillEndpoint(Some(Data::Keep)) | Self::StopEndpoint => "restarted with its data".to_owned(),
            Self::KillEndpoint(Some(Data::Discard)) => "restarted without its data".to_owned(),
            Self::KillEndpoint(None) => STAYS_DOWN.to_owned(),
            Self::Failover { lag, .. } if !lag.is_zero() => {
                format!("the replica is {} behind", text::show(*lag))
            }
            Self::Clock(ClockChange::Rate(rate)) => format!("at {rate} times its speed"),
            Self::Clock(ClockChange::JumpMs(ms)) => format!("{ms:+} ms at once"),
            Self::Link(_, LinkFault::Latency(Delay::Uniform(least, most))) => {
                format!("uniform:{}-{}", text::show(*least), text::show(*most))
            }
            Self::Link(_, LinkFault::Latency(Delay::Exponential(mean))) => {
                format!("exp:{}", text::show(*mean))
            }
            Self::Link(_, LinkFault::Latency(Delay::Constant(delay) | Delay::Sometimes(_, delay))) => {
                text::show(*delay)
            }
            Self::Link(_, LinkFault::LoseReply { share }) => format!("{} % of replies", share * 100.0),
            Self::Link(_, LinkFault::Throttle { bytes_per_s }) => format!("{bytes_per_s} bytes/s"),
            Self::PauseNode
            | Self::PauseEndpoint
            | Self::Flush
            | Self::FillCache
            | Self::CopyEndpoint
            | Self::Failover { .. }
            | Self::Reshard
            | Self::Link(..) => String::new(),
        }
    }

    /// The data with which it restarts a server, if it does.
    pub(crate) const fn restart(self) -> Option<Data> {
        match self {
            Self::KillEndpoint(data) => data,
            Self::StopEndpoint => Some(Data::Keep),
            _ => None,
        }
    }

    /// Whether it happens between nodes and endpoints.
    pub(crate) const fn is_of_links(&self) -> bool {
        matches!(self, Self::Link(..) | Self::CopyEndpoint | Self::Failover { splits: true, .. })
    }
}

/// One occurrence of a fault. Times are in nanoseconds from the start of the run.
#[derive(Clone, Debug, PartialEq)]
pub struct PlannedFault {
    pub kind: FaultKind,
    /// Empty for a fault of an endpoint.
    pub nodes: Vec<u32>,
    /// Empty for a fault of a node.
    pub endpoints: Vec<u32>,
    pub start_ns: u64,
    /// The same as the start if the fault has no duration.
    pub end_ns: u64,
}

impl PlannedFault {
    /// `node 5`, `nodes 0-9 and endpoint 0`.
    pub(crate) fn target(&self) -> String {
        let (nodes, endpoints) = (in_words("node", &self.nodes), in_words("endpoint", &self.endpoints));
        match self.kind {
            FaultKind::PauseNode => nodes,
            FaultKind::Link(LinkDirection::Both, _)
            | FaultKind::CopyEndpoint
            | FaultKind::Failover { splits: true, .. } => {
                format!("{nodes} and {endpoints}")
            }
            FaultKind::Link(LinkDirection::ToEndpoint, _) => format!("{nodes} to {endpoints}"),
            FaultKind::Link(LinkDirection::ToNode, _) => format!("{nodes} from {endpoints}"),
            _ => endpoints,
        }
    }
}

/// All occurrences of all faults, ordered by start. Repeated faults occur only if they end within the
/// measured part, so that their effects are measured too. A fault that occurs once is cut off there.
pub fn planned(load: &Load, endpoints: u32, faults: &[Fault], seed: u64) -> Vec<PlannedFault> {
    let streams = faults.iter().zip(STREAM_FIRST..);
    let mut all: Vec<PlannedFault> =
        streams.flat_map(|(fault, stream)| fault.planned(load, endpoints, seed, stream)).collect();
    all.sort_by_key(|planned| planned.start_ns);
    all
}

/// The number of faults that never occur, because they begin after the measured part or have no target.
pub(crate) fn dropped(load: &Load, endpoints: u32, faults: &[Fault], seed: u64) -> usize {
    let streams = faults.iter().zip(STREAM_FIRST..);
    streams.filter(|(fault, stream)| fault.planned(load, endpoints, seed, *stream).is_empty()).count()
}

/// Describes each fault that the end of the measured part prevents or shortens, with its kind.
pub(crate) fn cut_off(load: &Load, endpoints: u32, faults: &[Fault], seed: u64) -> Vec<(FaultKind, String)> {
    let described = faults.iter().zip(STREAM_FIRST..).filter_map(|(fault, stream)| {
        let When { start, length, every, count, jitter, .. } = fault.when;
        let (start, planned) = (start.within(load), fault.planned(load, endpoints, seed, stream));
        // In this much time, a fault happens as often as its file says, or at least once.
        let repeats = every.unwrap_or_default().saturating_mul(count.unwrap_or(1).saturating_add(1));
        let duration = [start, jitter, length.unwrap_or_default(), Duration::from_secs(1)]
            .into_iter()
            .fold(repeats, Duration::saturating_add);
        let fixed = Fault { when: When { start: Start::After(start), ..fault.when }, ..fault.clone() };
        let whole = fixed.planned(&Load { duration, ..load.clone() }, endpoints, seed, stream);
        let what = match (planned.first(), length) {
            (None, _) if whole.is_empty() => return None,
            (None, _) => "never happened".to_owned(),
            _ if count.is_some() && planned.len() < whole.len() => {
                format!("happened {} of {} times", planned.len(), whole.len())
            }
            (Some(first), Some(length)) if first.end_ns - first.start_ns < duration_ns(length) => {
                let lasted = Duration::from_millis((first.end_ns - first.start_ns) / 1_000_000);
                format!("lasted {} of {}", text::show(lasted), text::show(length))
            }
            _ => return None,
        };
        Some((fault.kind, format!("{} from {} {what}", fault.kind.name(), text::show(start))))
    });
    described.collect()
}

/// Describes the targets of each fault that a run with these nodes and endpoints does not have, with its kind.
pub(crate) fn targets_left_out(nodes: u32, endpoints: u32, faults: &[Fault]) -> Vec<(FaultKind, String)> {
    let of_fault = |fault: &Fault| {
        [("node", &fault.nodes, nodes), ("endpoint", &fault.endpoints, endpoints)].map(
            |(noun, set, total)| {
                let Set::These(members) = set else { return None };
                let beyond: Vec<u32> = members.iter().copied().filter(|member| *member >= total).collect();
                (!beyond.is_empty())
                    .then(|| (fault.kind, format!("{} of {}", in_words(noun, &beyond), fault.kind.name())))
            },
        )
    };
    faults.iter().flat_map(of_fault).flatten().collect()
}

impl Fault {
    /// A fault of one node or one endpoint that occurs once. Without a `length`, it lasts to the end.
    pub(crate) fn once(kind: FaultKind, target: u32, start: Duration, length: Option<Duration>) -> Self {
        let (one, none) = (Set::These(vec![target]), Set::These(Vec::new()));
        let (nodes, endpoints) = if kind == FaultKind::PauseNode { (one, none) } else { (none, one) };
        let (start, jitter) = (Start::After(start), Duration::ZERO);
        Self {
            kind,
            nodes,
            endpoints,
            when: When { start, length, every: None, count: None, jitter, pick: Pick::All },
        }
    }

    /// How often it happens at most, for each of its targets.
    pub(crate) fn repeats(&self, load: &Load) -> u64 {
        let fitting =
            self.when.every.map_or(1, |every| duration_ns(load.duration).div_ceil(duration_ns(every).max(1)));
        self.when.count.map_or(fitting, |count| fitting.min(count.into()))
    }

    fn planned(&self, load: &Load, endpoints: u32, seed: u64, stream: u64) -> Vec<PlannedFault> {
        let Self { kind, when, .. } = self;
        let mut random = generator(seed, stream);
        let nodes = self.nodes.members(load.nodes);
        let targets = match kind {
            FaultKind::PauseNode => nodes.clone(),
            _ if kind.is_of_links() && nodes.is_empty() => Vec::new(),
            _ => self.endpoints.members(endpoints),
        };
        let (measured_ns, end_ns) = load.measured_ns();
        let every_ns = when.every.map_or(0, duration_ns).max(1);
        // With `Spread`, each target has its own start time. Otherwise, all start together.
        let groups: Vec<(Vec<u32>, u64)> = match when.pick {
            Pick::Spread => {
                targets.iter().map(|&target| (vec![target], random.random_range(0..every_ns))).collect()
            }
            _ => vec![(targets.clone(), 0)],
        };
        let times_max = (PLANNED_MAX / targets.len().max(1)) as u64;
        let times = match when.every {
            Some(_) => when.count.map_or(times_max, u64::from).min(times_max),
            None => 1,
        };
        let mut all = Vec::new();
        for (targets, phase_ns) in groups.iter().filter(|(targets, _)| !targets.is_empty()) {
            let first_ns =
                measured_ns.saturating_add(duration_ns(when.start.within(load))).saturating_add(*phase_ns);
            for time in 0..times {
                let jitter_ns = match duration_ns(when.jitter) {
                    0 => 0,
                    jitter_ns => random.random_range(0..jitter_ns),
                };
                let nominal_ns = first_ns.saturating_add(time.saturating_mul(every_ns));
                if nominal_ns >= end_ns {
                    break;
                }
                let met = match when.pick {
                    Pick::All | Pick::Spread => &targets[..],
                    Pick::Turn => {
                        let turn = usize::try_from(time).unwrap_or(usize::MAX) % targets.len();
                        std::slice::from_ref(&targets[turn])
                    }
                    Pick::Random => std::slice::from_ref(&targets[random.random_range(0..targets.len())]),
                };
                let start_ns = nominal_ns.saturating_add(jitter_ns);
                let over_ns =
                    when.length.map_or(end_ns, |length| start_ns.saturating_add(duration_ns(length)));
                if start_ns >= end_ns || (when.every.is_some() && over_ns >= end_ns) {
                    continue;
                }
                let planned = |nodes: &[u32], endpoints: &[u32]| PlannedFault {
                    kind: *kind,
                    nodes: nodes.to_vec(),
                    endpoints: endpoints.to_vec(),
                    start_ns,
                    end_ns: over_ns.min(end_ns),
                };
                match kind {
                    FaultKind::Link(..) => all.push(planned(&nodes, met)),
                    FaultKind::CopyEndpoint | FaultKind::Failover { splits: true, .. } => {
                        all.extend(met.chunks(1).map(|endpoint| planned(&nodes, endpoint)));
                    }
                    FaultKind::PauseNode => all.extend(met.chunks(1).map(|node| planned(node, &[]))),
                    _ => all.extend(met.chunks(1).map(|endpoint| planned(&[], endpoint))),
                }
            }
        }
        all
    }
}

/// Some of the nodes or endpoints of a run, numbered from 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Set {
    All,
    /// The first targets, by percentage. At least one.
    Share(u32),
    /// These targets. Numbers that do not exist are ignored.
    These(Vec<u32>),
}

#[derive(Debug, thiserror::Error)]
#[error(
    "expected \"all\", a share such as \"25%\", numbers such as \"0-9,12\", or a list such as [0, 2], of 10000 at most"
)]
pub struct SetError;

/// More than any run has.
const MEMBERS_MAX: usize = 10_000;

impl Set {
    pub(crate) fn members(&self, total: u32) -> Vec<u32> {
        match self {
            Self::All => (0..total).collect(),
            Self::Share(percent) => {
                let share = u64::from(total) * u64::from(*percent) / 100;
                (0..u32::try_from(share).unwrap_or(total).max(1).min(total)).collect()
            }
            Self::These(members) => members.iter().copied().filter(|member| *member < total).collect(),
        }
    }

    pub(crate) fn of(mut members: Vec<u32>) -> Result<Self, SetError> {
        members.sort_unstable();
        members.dedup();
        if (1..=MEMBERS_MAX).contains(&members.len()) { Ok(Self::These(members)) } else { Err(SetError) }
    }
}

impl FromStr for Set {
    type Err = SetError;

    fn from_str(text: &str) -> Result<Self, SetError> {
        if text == "all" {
            return Ok(Self::All);
        }
        if let Some(percent) = text.strip_suffix('%') {
            let percent = percent.parse().ok().filter(|percent| (1..=100).contains(percent));
            return percent.map(Self::Share).ok_or(SetError);
        }
        let mut members = Vec::new();
        for part in text.split(',') {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let number = |text: &str| text.trim().parse::<u32>().map_err(|_| SetError);
            let (first, last) = (number(first)?, number(last)?);
            if first > last || (last - first) as usize >= MEMBERS_MAX || members.len() > MEMBERS_MAX {
                return Err(SetError);
            }
            members.extend(first..=last);
        }
        Self::of(members)
    }
}

/// `node 5`, `nodes 0-9,12`.
fn in_words(noun: &str, members: &[u32]) -> String {
    let mut ranges: Vec<(u32, u32)> = Vec::new();
    for &member in members {
        match ranges.last_mut() {
            Some((_, last)) if *last + 1 == member => *last = member,
            _ => ranges.push((member, member)),
        }
    }
    let shown = ranges.iter().map(|&(first, last)| match last - first {
        0 => first.to_string(),
        1 => format!("{first},{last}"),
        _ => format!("{first}-{last}"),
    });
    let plural = if members.len() == 1 { "" } else { "s" };
    format!("{noun}{plural} {}", shown.collect::<Vec<_>>().join(","))
}
