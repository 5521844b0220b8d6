//! The faults that a plan may contain.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::time::At;

/// A fault, which lasts for some time or happens at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// The kind of fault.
    pub kind: FaultKind,
    /// When the fault begins.
    pub from: At,
    /// When the fault ends.
    pub until: At,
}

/// The kinds of faults. `host` and `endpoint` are indexes in the plan; sets of them are bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names of the fields describe them, and end with the unit")]
pub enum FaultKind {
    /// The process is paused while its clock continues, as by a garbage collector, SIGSTOP or a suspended
    /// machine.
    PauseHost { host: usize },
    /// The process dies. Another one starts when the fault ends.
    CrashHost { host: usize },
    /// The server is paused. It handles the requests that arrive meanwhile when the fault ends.
    HangServer { endpoint: usize },
    /// The server cannot write to its disk, and refuses every call.
    FullDisk { endpoint: usize },
    /// The server dies. It restarts with this part of its data when the fault ends.
    CrashServer { endpoint: usize, data: Data },
    /// The running server loses its keys and its votes, and notices that.
    Flush { endpoint: usize },
    /// When the fault ends, the server evicts these keys, as bits in their sorted order.
    Evict { endpoint: usize, keys: u64 },
    /// A replica is promoted. When the fault ends, the old process is the primary again, and evicts all keys. Only its
    /// replication id tells that it was a replica.
    FailBack { endpoint: usize },
    /// Older data replaces the server's own. Either another process takes over the address, or the running
    /// one copies the data from a replica and keeps its connections.
    Failover { endpoint: usize, lag_ms: u64, within: bool },
    /// A replica with older data is promoted, while the old primary keeps serving these hosts. When the fault ends, the
    /// old primary stops; or if it `returns`, the new one stops, and the old one serves everybody as if nothing had happened.
    Split { endpoint: usize, lag_ms: u64, hosts: u64, returns: bool },
    /// A replica gets no more data, whatever an operator waits for. When the fault ends, its primary dies, and it is promoted.
    ReplicaCutOff { endpoint: usize },
    /// Messages between these hosts and endpoints are lost, or are delayed until the fault ends.
    Partition { hosts: u64, endpoints: u32, direction: Direction, lose: bool },
    /// Messages between these hosts and the endpoint take longer.
    Slow { hosts: u64, endpoint: usize, direction: Direction, extra: Extra },
    /// A connection stalls. The messages in it arrive when the fault ends.
    Stall { host: usize, endpoint: usize },
    /// A connection breaks. If `silent`, the host does not notice.
    Break { host: usize, endpoint: usize, silent: bool },
    /// The open connections between these hosts and endpoints lose everything from here on. New ones work.
    Silence { hosts: u64, endpoints: u32 },
    /// A host requests this many free names at once. Each request waits until the fault ends.
    Flood { host: usize, count: u64 },
    /// A server's clock steps back.
    StepBack { endpoint: usize, ms: u64 },
    /// A host's wall clock steps.
    StepWall { host: usize, ms: i64 },
    /// The running server's data is swapped with another database's, and swapped back when the fault ends.
    SwapData { endpoint: usize },
    /// An operator moves the set to these endpoints. The command dies after this many steps, and is run again
    /// when the fault ends.
    MoveSet { members: u32, steps: u32 },
    /// An operator makes the first endpoints the directory of these servers, three to a set, or an ordinary set if there are
    /// none. The command dies and is repeated like that of a move.
    Spread { sets: u32, steps: u32 },
    /// An operator makes a first set of these servers. The command dies after this many steps.
    MakeSet { command: SetCommand, members: u32, steps: u32 },
    /// The server dies for good, and a running spare takes its address. The operator first restarts a spare that a command may have
    /// left declared or in a set, as the messages say.
    TakeOver { endpoint: usize, spare: usize },
    /// An operator gives a member's place to an empty server at another address. The old server may keep running.
    Replace { endpoint: usize, spare: usize },
    /// The server serves no pages, as while a client of 0.2.0 uses it. So no new process catches up.
    NoPages { endpoint: usize },
    /// These addresses lead new connections to empty servers, while the old servers keep their connections. When the fault ends,
    /// the old servers are switched off.
    Repoint { endpoints: u32 },
    /// Another server starts with a copy of an endpoint's data. It stops when the fault ends, and its data is
    /// deleted.
    CopyData { endpoint: usize, copy: usize },
    /// An operator revokes the holder of a name. The command dies after this many endpoints.
    Revoke { name: usize, endpoints: u32 },
    /// Violates the assumptions: a server's clock steps forward.
    StepForward { endpoint: usize, ms: u64 },
    /// Violates the assumptions: a server's clock runs too fast or too slow.
    RunOff { endpoint: usize, rate_ppm: i64 },
    /// Violates the assumptions: a host's machine freezes, and its clock with it.
    Freeze { host: usize },
}

/// An operator's command that makes a first set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetCommand {
    /// `members create`. The operator uses the list of the last move, if there was one, and never runs it during a move.
    Create,
    /// `members new`.
    New,
}

/// The data that a server has after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names of the fields describe them, and end with the unit")]
pub enum Data {
    /// All data.
    Kept,
    /// No data.
    Lost,
    /// All data except the last second's writes.
    LastSecondLost,
    /// The data as it was this long ago.
    Older { ms: u64 },
}

/// An additional delay of messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names of the fields describe them, and begin with the unit")]
pub enum Extra {
    /// A fixed delay.
    Constant { us: u64 },
    /// A delay between these bounds.
    Uniform { us_min: u64, us_max: u64 },
    /// A delay with this mean. Most delays are shorter, and the longest is six times the mean.
    Exponential { us_mean: u64 },
}

impl Extra {
    /// The longest delay, in microseconds.
    #[must_use]
    pub const fn us_max(self) -> u64 {
        match self {
            Self::Constant { us } => us,
            Self::Uniform { us_max, .. } => us_max,
            Self::Exponential { us_mean } => us_mean * 6,
        }
    }
}

/// The direction of the affected messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    /// Requests and replies.
    Both,
    /// Only requests.
    Requests,
    /// Only replies: the requests still run.
    Replies,
}

/// The names of the kinds, for counts. Disturbed messages come last.
pub const KINDS: [&str; 32] = [
    "pause-host",
    "crash-host",
    "hang-server",
    "crash-server-data-kept",
    "crash-server-data-lost",
    "crash-server-second-lost",
    "crash-server-older-data",
    "flush",
    "failover",
    "split",
    "partition",
    "slow",
    "stall",
    "break",
    "step-back",
    "step-wall",
    "swap-data",
    "move-set",
    "revoke",
    "copy-data",
    "step-forward",
    "run-off",
    "freeze",
    "silence",
    "flood",
    "replica-cut-off",
    "full-disk",
    "evict",
    "fail-back",
    "spread",
    "quarantine",
    "message-lost",
];

/// The index of quarantines in [`KINDS`]. They are a consequence rather than a fault.
pub(crate) const QUARANTINE: usize = KINDS.len() - 2;
/// The index of lost, duplicated and stalled messages in [`KINDS`].
pub(crate) const MESSAGE: usize = KINDS.len() - 1;

impl FaultKind {
    /// The index in [`KINDS`]. Similar faults share one.
    #[must_use]
    pub const fn index(&self) -> usize {
        match self {
            Self::PauseHost { .. } => 0,
            Self::CrashHost { .. } => 1,
            Self::HangServer { .. } => 2,
            Self::CrashServer { data: Data::Kept, .. } => 3,
            Self::CrashServer { data: Data::Lost, .. } => 4,
            Self::CrashServer { data: Data::LastSecondLost, .. } => 5,
            Self::CrashServer { data: Data::Older { .. }, .. } => 6,
            Self::Flush { .. } => 7,
            Self::Failover { .. } | Self::TakeOver { .. } => 8,
            Self::Split { .. } | Self::Repoint { .. } => 9,
            Self::Partition { .. } => 10,
            Self::Slow { .. } => 11,
            Self::Stall { .. } => 12,
            Self::Break { .. } => 13,
            Self::StepBack { .. } => 14,
            Self::StepWall { .. } => 15,
            Self::SwapData { .. } => 16,
            Self::MoveSet { .. } | Self::MakeSet { .. } | Self::Replace { .. } => 17,
            Self::Revoke { .. } => 18,
            Self::CopyData { .. } => 19,
            Self::StepForward { .. } => 20,
            Self::RunOff { .. } => 21,
            Self::Freeze { .. } => 22,
            Self::Silence { .. } => 23,
            Self::Flood { .. } => 24,
            Self::ReplicaCutOff { .. } => 25,
            Self::FullDisk { .. } => 26,
            Self::Evict { .. } => 27,
            Self::FailBack { .. } => 28,
            Self::Spread { .. } => 29,
            Self::NoPages { .. } => QUARANTINE,
        }
    }

    /// Whether the fault violates the assumptions of exclusion.
    #[must_use]
    pub const fn is_beyond(&self) -> bool {
        matches!(self, Self::StepForward { .. } | Self::RunOff { .. } | Self::Freeze { .. })
    }

    /// Whether the fault may bring back data that the server had earlier.
    #[must_use]
    pub const fn needs_older_data(&self) -> bool {
        matches!(
            self,
            Self::CrashServer { data: Data::LastSecondLost | Data::Older { .. }, .. }
                | Self::Failover { .. }
                | Self::Split { .. }
        )
    }

    /// Whether clients may find another set afterwards: an operator moves it, or endpoints may lose their record of it.
    #[must_use]
    pub const fn may_replace_set(&self) -> bool {
        matches!(
            self,
            Self::CrashServer { .. }
                | Self::Flush { .. }
                | Self::Evict { .. }
                | Self::FailBack { .. }
                | Self::Failover { .. }
                | Self::Split { .. }
                | Self::ReplicaCutOff { .. }
                | Self::SwapData { .. }
                | Self::MoveSet { .. }
                | Self::Spread { .. }
                | Self::TakeOver { .. }
                | Self::Repoint { .. }
        )
    }

    /// Whether the fault affects this host.
    #[must_use]
    pub const fn touches_host(&self, place: usize) -> bool {
        match *self {
            Self::PauseHost { host }
            | Self::CrashHost { host }
            | Self::Stall { host, .. }
            | Self::Break { host, .. }
            | Self::StepWall { host, .. }
            | Self::Flood { host, .. }
            | Self::Freeze { host } => host == place,
            Self::Partition { hosts, .. } | Self::Slow { hosts, .. } | Self::Silence { hosts, .. } => {
                hosts & (1 << place) != 0
            }
            // Only the quarantine that it prolongs does.
            Self::NoPages { .. } => false,
            _ => true,
        }
    }

    /// Whether a plan with this many hosts and endpoints can contain the fault.
    #[must_use]
    pub const fn fits(&self, hosts_len: usize, endpoints_len: usize) -> bool {
        match *self {
            Self::PauseHost { host }
            | Self::CrashHost { host }
            | Self::StepWall { host, .. }
            | Self::Flood { host, .. }
            | Self::Freeze { host } => host < hosts_len,
            Self::Stall { host, endpoint } | Self::Break { host, endpoint, .. } => {
                host < hosts_len && endpoint < endpoints_len
            }
            Self::HangServer { endpoint }
            | Self::FullDisk { endpoint }
            | Self::NoPages { endpoint }
            | Self::CrashServer { endpoint, .. }
            | Self::Evict { endpoint, .. }
            | Self::FailBack { endpoint }
            | Self::Flush { endpoint }
            | Self::SwapData { endpoint }
            | Self::Failover { endpoint, .. }
            | Self::Split { endpoint, .. }
            | Self::ReplicaCutOff { endpoint }
            | Self::Slow { endpoint, .. }
            | Self::StepBack { endpoint, .. }
            | Self::StepForward { endpoint, .. }
            | Self::RunOff { endpoint, .. } => endpoint < endpoints_len,
            Self::CopyData { endpoint, copy: other }
            | Self::Replace { endpoint, spare: other }
            | Self::TakeOver { endpoint, spare: other } => endpoint < endpoints_len && other < endpoints_len,
            Self::Repoint { endpoints } => endpoints >> endpoints_len == 0,
            Self::Partition { .. }
            | Self::Silence { .. }
            | Self::MoveSet { .. }
            | Self::Spread { .. }
            | Self::MakeSet { .. }
            | Self::Revoke { .. } => true,
        }
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = KINDS[self.index()];
        match self {
            Self::PauseHost { host } | Self::CrashHost { host } | Self::Freeze { host } => {
                write!(f, "{name} host={host}")
            }
            Self::HangServer { endpoint }
            | Self::FullDisk { endpoint }
            | Self::Flush { endpoint }
            | Self::SwapData { endpoint }
            | Self::FailBack { endpoint }
            | Self::ReplicaCutOff { endpoint } => {
                write!(f, "{name} endpoint={endpoint}")
            }
            Self::CrashServer { endpoint, data: Data::Older { ms } } => {
                write!(f, "{name} endpoint={endpoint} older_ms={ms}")
            }
            Self::CrashServer { endpoint, .. } => write!(f, "{name} endpoint={endpoint}"),
            Self::Failover { endpoint, lag_ms, within } => {
                write!(f, "{name} endpoint={endpoint} lag_ms={lag_ms} within_one_process={within}")
            }
            Self::Split { endpoint, lag_ms, hosts, returns } => {
                write!(
                    f,
                    "{name} endpoint={endpoint} lag_ms={lag_ms} old_primary_serves={hosts:b} returns={returns}"
                )
            }
            Self::Partition { hosts, endpoints, direction, lose } => {
                write!(f, "{name} hosts={hosts:b} endpoints={endpoints:b} {direction:?} lose={lose}")
            }
            Self::Slow { hosts, endpoint, direction, extra } => {
                write!(f, "{name} hosts={hosts:b} endpoint={endpoint} {direction:?} {extra:?}")
            }
            Self::Silence { hosts, endpoints } => write!(f, "{name} hosts={hosts:b} endpoints={endpoints:b}"),
            Self::Stall { host, endpoint } => write!(f, "{name} host={host} endpoint={endpoint}"),
            Self::Break { host, endpoint, silent } => {
                write!(f, "{name} host={host} endpoint={endpoint} silent={silent}")
            }
            Self::StepBack { endpoint, ms } | Self::StepForward { endpoint, ms } => {
                write!(f, "{name} endpoint={endpoint} ms={ms}")
            }
            Self::Evict { endpoint, keys } => write!(f, "{name} endpoint={endpoint} keys={keys:x}"),
            Self::Flood { host, count } => write!(f, "{name} host={host} count={count}"),
            Self::StepWall { host, ms } => write!(f, "{name} host={host} ms={ms}"),
            Self::MoveSet { members, steps } => write!(f, "{name} members={members:b} steps={steps}"),
            Self::Spread { sets, steps } => write!(f, "{name} sets={sets:b} steps={steps}"),
            Self::MakeSet { command, members, steps } => {
                write!(f, "make-set {command:?} members={members:b} steps={steps}")
            }
            Self::TakeOver { endpoint, spare } => write!(f, "take-over endpoint={endpoint} spare={spare}"),
            Self::Replace { endpoint, spare } => write!(f, "replace endpoint={endpoint} spare={spare}"),
            Self::NoPages { endpoint } => write!(f, "no-pages endpoint={endpoint}"),
            Self::Repoint { endpoints } => write!(f, "repoint endpoints={endpoints:b}"),
            Self::Revoke { name: of, endpoints } => write!(f, "{name} name={of} endpoints={endpoints}"),
            Self::CopyData { endpoint, copy } => write!(f, "{name} endpoint={endpoint} copy={copy}"),
            Self::RunOff { endpoint, rate_ppm } => {
                write!(f, "{name} endpoint={endpoint} rate_ppm={rate_ppm}")
            }
        }
    }
}
