//! Rosters: which processes vote together. `server/entries.lua` and `server/roster.lua` have the rules.

use std::fmt;

use super::ids::ProcessId;

/// A member's process in a roster. A process that was given up can return only with a new entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The process id.
    pub process: ProcessId,
    /// The epoch in which the process entered. Zero for the entries with which a process of an ordinary set starts.
    pub since: u32,
}

impl Entry {
    /// No process. In a proposal, each member keeps the entry that it has instead.
    pub const NONE: Self = Self { process: ProcessId::NOBODY, since: 0 };
}

/// One process for each member of a set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    /// Orders the rosters of a set, from 1. A process accepts at most one roster for each epoch.
    pub epoch: u32,
    /// The entries, in the order of the set's members.
    pub entries: Vec<Entry>,
}

/// The last roster that a process has accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptedRoster {
    /// The roster.
    pub roster: Roster,
    /// Whether the other members have accepted the process's own entry. It does not vote before.
    pub is_confirmed: bool,
    /// A bit for each member whose leases with the predecessors the process has waited for, or copied.
    pub heard: u16,
    /// How long ago the process accepted the roster.
    pub age_ms: u64,
    /// How long a lease may last that has a vote of the process's member. `None` if it is not confirmed.
    pub votes_left_ms: Option<u64>,
    /// For each member, how long a lease may last that the process has granted with one of that member's earlier processes.
    pub outlasted_ms: Vec<u64>,
}

/// A client's word to a process that the other members have accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmation {
    /// The process id.
    pub process: ProcessId,
    /// Its roster's epoch.
    pub epoch: u32,
    /// The longest time that those members have named, if each has. The process waits that long, unless it catches up; without
    /// it, for the longest TTL of any set. In a set for failovers, it waits at least 5 s.
    pub wait_ms: Option<u64>,
    /// Their longest quarantine. A new process waits for that too.
    pub rest_ms: u64,
    /// A bit for each of them, by its index in the set.
    pub heard: u16,
}

impl Roster {
    /// The entry of a process.
    #[must_use]
    pub fn entry_of(&self, process: ProcessId) -> Option<Entry> {
        self.entries.iter().copied().find(|entry| entry.process == process)
    }

    /// Whether a process enters with this roster, and must wait to be confirmed.
    #[must_use]
    pub fn is_entered_by(&self, process: ProcessId) -> bool {
        self.entry_of(process).is_some_and(|entry| entry.since == self.epoch)
    }

    /// Whether a process accepts this roster in place of its current one.
    #[must_use]
    pub fn may_follow(&self, process: ProcessId, current: Option<&Self>) -> bool {
        let is_allowed = |(at, entry): (usize, &Entry)| {
            entry.since == self.epoch
                || *entry == Entry::NONE
                || current.is_some_and(|current| current.entries.get(at) == Some(entry))
        };
        self.entry_of(process).is_some()
            && self.epoch > current.map_or(0, |current| current.epoch)
            && (self.is_entered_by(process) || self.entries.iter().enumerate().all(is_allowed))
    }
}

impl AcceptedRoster {
    /// Parses `EPOCH CONFIRMED MS ENTRY,... MS,... HEARD` from a reply.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let entry = |text: &str| {
            let (process, since) = text.split_once(':')?;
            Some(Entry { process: ProcessId::from_hex(process)?, since: since.parse().ok()? })
        };
        let mut parts = text.split(' ');
        let epoch = parts.next()?.parse().ok()?;
        let is_confirmed = parts.next()? == "1";
        let age_ms = parts.next()?.parse().ok()?;
        let entries = parts.next()?.split(',').map(entry).collect::<Option<_>>()?;
        let outlasted_ms = parts.next()?.split(',').map(|ms| ms.parse().ok()).collect::<Option<_>>()?;
        let heard = parts.next()?.parse().ok()?;
        Some(Self {
            roster: Roster { epoch, entries },
            is_confirmed,
            heard,
            age_ms,
            votes_left_ms: None,
            outlasted_ms,
        })
    }
}

impl fmt::Display for Entry {
    /// The format in a request.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.process, self.since)
    }
}
