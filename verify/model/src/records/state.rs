//! Sets, the processes and the older data of each server, and the steps.

/// The most servers.
pub(super) const SERVERS: usize = 5;
/// The most sets. Number 0 means "no set".
const SETS: usize = 4;
/// The longest TTL of any set, in ticks. It is the only bound that needs no record.
pub(super) const LONGEST: u8 = 2;

/// Servers or sets, with one bit each.
pub(super) type Mask = u8;

pub(super) const fn bit(number: usize) -> Mask {
    1 << number
}

/// What a configuration determines of a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Set {
    /// Its servers, as bits.
    pub members: u8,
    /// Whether it is made for failovers.
    pub failovers: bool,
}

/// A running server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Process {
    /// The set in its record.
    pub(super) set: u8,
    /// Whether it has accepted that set, and the move was interrupted.
    pub(super) is_pending: bool,
    /// Ticks until it votes.
    pub(super) quarantine: u8,
    /// Whether it waits only because it found no record.
    pub(super) is_unknown: bool,
    /// Whether it accepted its set itself, and has had no roster since.
    pub(super) is_founder: bool,
    /// The roster in which it is confirmed, or 0. Processes with the same number count together.
    pub(super) roster: u8,
    /// Whether it has the lock of the watched lease.
    pub(super) has_lock: bool,
}

impl Process {
    /// Begins a quarantine, and never shortens one.
    pub(super) fn wait(&mut self, ticks: u8) {
        self.quarantine = self.quarantine.max(ticks);
        self.is_unknown = false;
    }

    /// The record that it has written.
    pub(super) const fn data(self) -> Data {
        Data { set: self.set, is_pending: self.is_pending, quarantine: self.quarantine }
    }
}

/// A record on a disk or a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Data {
    pub(super) set: u8,
    pub(super) is_pending: bool,
    /// Ticks until the end of the quarantine that the record names.
    pub(super) quarantine: u8,
}

/// All that one address may lead to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Server {
    /// The process that operators reach, and the clients that change sets and rosters.
    pub(super) primary: Process,
    /// A second primary, which other clients reach.
    pub(super) old: Option<Process>,
    pub(super) older: Data,
}

impl Server {
    pub(super) const fn save(&mut self) {
        self.older = self.primary.data();
    }
}

/// The state of the model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RecordsState {
    pub(super) servers: [Server; SERVERS],
    /// The number of the set that was created last.
    pub(super) latest: u8,
    /// The longest TTL of each set.
    pub(super) ttls: [u8; SETS],
    /// The sets that each set has replaced by a move.
    pub(super) from: [Mask; SETS],
    /// Ticks until the watched lease ends.
    pub(super) lease: u8,
    pub(super) faults: u8,
}

impl RecordsState {
    /// A first set whose members vote, and have saved their data.
    pub(super) fn first(set: Set, ttl: u8) -> Self {
        let mut state = Self { latest: 1, ttls: [0, ttl, 0, 0], ..Self::default() };
        for (_, server) in state.servers.iter_mut().enumerate().filter(|(at, _)| set.members & bit(*at) != 0)
        {
            server.primary = Process { set: 1, roster: set.failovers.into(), ..Process::default() };
            server.save();
        }
        state
    }

    /// The servers whose primary has started in this set, or has none if it is 0.
    pub(super) fn naming(&self, set: u8) -> Mask {
        self.servers_where(|process| process.set == set && !process.is_pending)
    }

    pub(super) fn servers_where(&self, is_wanted: impl Fn(&Process) -> bool) -> Mask {
        (0..SERVERS).filter(|&server| is_wanted(&self.servers[server].primary)).map(bit).sum()
    }

    /// The primaries of these servers; `with_old`, the old one of a server that has two.
    pub(super) fn processes(&self, servers: Mask, with_old: bool) -> impl Iterator<Item = Process> {
        let wanted = self.servers.iter().enumerate().filter(move |(at, _)| servers & bit(*at) != 0);
        wanted.map(move |(_, server)| server.old.filter(|_| with_old).unwrap_or(server.primary))
    }

    pub(super) fn primaries_mut(&mut self, servers: Mask) -> impl Iterator<Item = &mut Process> {
        let wanted = self.servers.iter_mut().enumerate().filter(move |(at, _)| servers & bit(*at) != 0);
        wanted.map(|(_, server)| &mut server.primary)
    }

    /// The longest quarantine left on these servers.
    pub(super) fn longest_quarantine(&self, servers: Mask) -> u8 {
        self.processes(servers, false).map(|process| process.quarantine).max().unwrap_or(0)
    }

    pub(super) fn tick(&mut self) {
        self.lease = self.lease.saturating_sub(1);
        for Server { primary, old, older } in &mut self.servers {
            older.quarantine = older.quarantine.saturating_sub(1);
            for process in std::iter::once(primary).chain(old) {
                process.quarantine = process.quarantine.saturating_sub(1);
                process.has_lock &= self.lease > 0;
            }
        }
    }
}

/// A step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are numbers of servers and sets, and ticks")]
pub enum RecordsStep {
    Tick,
    /// These servers grant a lease for the longest TTL of their set. Its holder is then cut off.
    Grant {
        voters: u8,
        with_old: bool,
    },
    /// The disk or the replica catches up.
    Save {
        server: usize,
    },
    /// The two primaries of a member change places.
    ReachOther {
        server: usize,
    },
    /// A client creates the next set from servers that have none.
    Found {
        ttl: u8,
    },
    /// An operator moves all servers to the next set.
    Move {
        ttl: u8,
    },
    /// A client restores a blank member. A released client names no time.
    Return {
        server: usize,
        set: u8,
        names_time: bool,
    },
    /// A client makes a server leave its set, because the others name this one.
    Leave {
        server: usize,
        set: u8,
    },
    /// All members accept a roster. The processes that count together with `kept` keep their entries.
    ChangeRoster {
        set: u8,
        kept: Option<usize>,
    },
    /// The server restarts with its current data.
    Restart {
        server: usize,
    },
    /// The server restarts from its disk, or dies and its replica is promoted.
    GoBack {
        server: usize,
    },
    /// The replica is promoted, and the old primary keeps running.
    Split {
        server: usize,
    },
    /// The server restarts empty. A replica keeps its data.
    Lose {
        server: usize,
    },
    /// All servers do.
    LoseAll,
    /// These servers are gone, and an operator moves the set to new ones in their places, which are declared new.
    MoveWithout {
        gone: u8,
        ttl: u8,
    },
    /// A move ends after all servers have accepted the next set. The locks stay on servers that it has replaced.
    MoveInterrupted {
        ttl: u8,
    },
    /// An operator runs `members forget`.
    Forget {
        server: usize,
    },
}
