//! Rosters: which processes vote together in a set that is made for failovers. `server/roster.lua` has the rules.

use std::fmt;

use super::ids::ProcessId;

/// A member's process in a roster. A process that was given up can return only with a new entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The process id.
    pub process: ProcessId,
    /// The epoch in which the process entered.
    pub since: u32,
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
    /// Whether every member has accepted the process's own entry. It does not vote before.
    pub is_confirmed: bool,
    /// How long ago the process accepted the roster.
    pub age_ms: u64,
    /// How long a lease may last that has a vote of the process's member. `None` if it is not confirmed.
    pub votes_left_ms: Option<u64>,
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
            entry.since == self.epoch || current.is_some_and(|current| current.entries.get(at) == Some(entry))
        };
        self.entry_of(process).is_some()
            && self.epoch > current.map_or(0, |current| current.epoch)
            && (self.is_entered_by(process) || self.entries.iter().enumerate().all(is_allowed))
    }
}

impl AcceptedRoster {
    /// Parses `EPOCH CONFIRMED MS ENTRY,...` from a reply.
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
        Some(Self { roster: Roster { epoch, entries }, is_confirmed, age_ms, votes_left_ms: None })
    }
}

impl fmt::Display for Entry {
    /// The format in a request.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.process, self.since)
    }
}
