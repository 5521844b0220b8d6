//! Why an endpoint does not vote, with a remedy for each reason.

use std::fmt;
use std::sync::Arc;

use super::address::{SET, SLOT};
use crate::trouble::Trouble;

const MOVE: &str = "list those, or move their set; `leasehold doctor` prints the command";
const ASK_DOCTOR: &str = "if this lasts, `leasehold doctor` prints the command that ends it";
/// What to do about members of a cluster whose primaries have no replica left. Other slots would need a new URL.
pub const LOST_SLOTS: &str = "once a member's primary is off for good, give its slots to a running primary without another \
    member (\"Lost primaries\" in docs/cluster.md). That keeps the URL, but a scheduled job may be repeated or skipped";

/// Why an endpoint does not vote for this client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipError {
    /// The endpoint has not answered yet, or the other members do not count its process yet.
    Unknown,
    /// The endpoint reports a problem that keeps it from voting, with the remedy.
    Trouble(Trouble),
    /// The endpoint is the server that votes as another endpoint of the list, or did until recently.
    DuplicateServer {
        /// The number of the other endpoint, from 1.
        place: usize,
        /// Whether the other endpoint's address now leads elsewhere. Its old votes may count for the length
        /// of a quarantine.
        has_left: bool,
    },
    /// The endpoint's clock is more than 1 s away from all others.
    Clock {
        /// The difference in seconds. Positive if the clock is ahead.
        ahead_s: i64,
    },
    /// The endpoint belongs to a different set than the endpoints that vote.
    OtherSet {
        /// The members of the set that votes.
        members: Arc<str>,
    },
    /// The members of a set for failovers have the records of different sets, and clients cannot tell which is the latest.
    TwoRecords,
    /// The endpoint votes, but the client's list is too short for a majority of its set.
    ShortList {
        /// The number of endpoints in the list.
        listed: usize,
        /// The members of the endpoint's set.
        members: Arc<str>,
    },
    /// The endpoint belongs to no set, and its address is not in the others' set.
    NotAMember {
        /// The members of the others' set.
        members: Arc<str>,
    },
    /// The endpoint lost its data. Another endpoint has a copy of that data, and has taken its place.
    PlaceTaken {
        /// The number of the other endpoint, from 1.
        place: usize,
    },
    /// The endpoint has a copy of another server's data, and that server votes.
    Copy {
        /// The address of that server.
        original: Arc<str>,
    },
    /// The endpoint runs a new process at an unknown address, and a member is missing. It may be a copy.
    UnknownAddress {
        /// The recorded address of its member.
        original: Arc<str>,
    },
    /// In a set for failovers, not every member has given up the process before this one.
    Unconfirmed {
        /// The address of a member that has not answered. `None` if all have.
        missing: Option<Arc<str>>,
    },
    /// The process does not vote yet, and no Sentinels say that it is still the primary.
    Unnamed,
    /// The endpoint lost its data. Members that are missing from the client's list may still have theirs.
    Unlisted {
        /// The members of its set.
        members: Arc<str>,
    },
    /// The endpoint and others lost their data, so nobody can tell which set is the latest.
    MajorityLost {
        /// How many members still have their record.
        intact: usize,
        /// The number of members.
        members: usize,
    },
    /// The endpoint lost its data while a first set was being created. That set can no longer start.
    NeverStarted {
        /// The members of that set.
        members: Arc<str>,
    },
    /// A first set needs every endpoint of the list once, and one is missing.
    FirstSet {
        /// The number of the missing endpoint, from 1.
        missing: usize,
    },
    /// A first set needs an odd number of endpoints.
    Even {
        /// The number of endpoints in the list.
        endpoints: usize,
    },
    /// The endpoint accepted a set that never started, because an operator's command is running or was interrupted.
    Unfinished {
        /// The members of that set.
        members: Arc<str>,
    },
}

impl fmt::Display for MembershipError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.trouble().fmt(f)
    }
}

impl MembershipError {
    /// The problem and its remedy.
    #[must_use]
    pub fn trouble(&self) -> Trouble {
        let (problem, remedy) = match self {
            Self::Unknown => return "it does not vote yet".into(),
            Self::Trouble(trouble) => return trouble.clone(),
            Self::DuplicateServer { place, has_left: false } => (
                format!("it is the same server as endpoint {place}, or has a copy of its data"),
                "each vote needs a server of its own; `leasehold doctor` tells which of the two it is, and what to do"
                    .to_owned(),
            ),
            Self::DuplicateServer { place, has_left: true } => (
                format!("its server was endpoint {place} until now, and votes it gave there may still count"),
                "it votes here within 31 s".to_owned(),
            ),
            Self::Clock { ahead_s } => {
                let side = if *ahead_s > 0 { "ahead of" } else { "behind" };
                let by_s = ahead_s.unsigned_abs();
                (format!("its clock is {by_s} s {side} the other endpoints' clocks"), "correct it".to_owned())
            }
            Self::OtherSet { members } => (
                format!("it belongs to another set than the other endpoints, whose members are {members}"),
                MOVE.to_owned(),
            ),
            Self::TwoRecords => (
                "the members name different sets, as when replicas that have missed a new set are promoted".to_owned(),
                ASK_DOCTOR.to_owned(),
            ),
            Self::ShortList { listed, members } => (
                format!("this client's list of {listed} leads to no majority of the members"),
                format!("name more of them: {members}"),
            ),
            Self::NotAMember { members } => (
                format!("it does not belong to the other endpoints' set, whose members are {members}"),
                MOVE.to_owned(),
            ),
            Self::PlaceTaken { place } => (
                format!("it lost its data, and endpoint {place} took over its place with a copy"),
                ASK_DOCTOR.to_owned(),
            ),
            Self::Copy { original } => (
                format!("the others count another process as {original}: one from before its restart, or a copy of its data"),
                "wait 31 s after a restart. If this lasts, stop the server that is not needed, and delete its data"
                    .to_owned(),
            ),
            Self::UnknownAddress { original } => (
                format!("it has the data of {original} at another address, and may be a copy: not every member answers"),
                format!("list it as {original} if it is that server, or let this client reach every member"),
            ),
            Self::Unconfirmed { missing: Some(missing) } => (
                format!("it is a new primary, and votes only after every member has given up the old one; {missing} has not"),
                format!("let this client reach {missing}; {}", if_gone(missing)),
            ),
            Self::Unconfirmed { missing: None } => (
                "the other members count another primary in its place".to_owned(),
                "wait a few seconds. If this lasts, clients reach two primaries of this member: stop the old one".to_owned(),
            ),
            Self::Unnamed => (
                "its Sentinels do not answer or disagree, and may have replaced this primary".to_owned(),
                "start them, or let this client reach them".to_owned(),
            ),
            Self::Unlisted { members } => (
                "it lost its data, and this client's list does not name every member that may know its set"
                    .to_owned(),
                format!("name all of them: {members}"),
            ),
            Self::MajorityLost { intact, members } => (
                format!(
                    "it lost its data, and only {intact} of {members} members still have the set's record"
                ),
                "start each member that does not answer, or an empty server in its place once it is off for good; if all answer, \
                 `leasehold doctor` prints the command that makes a new set".to_owned(),
            ),
            Self::NeverStarted { members } => (
                format!("the set of {members} never started, because a member lost its data meanwhile"),
                ASK_DOCTOR.to_owned(),
            ),
            Self::FirstSet { missing } => (
                format!("a new set needs every endpoint once, and endpoint {missing} has not joined it yet"),
                "wait, or follow the remedy given for that endpoint".to_owned(),
            ),
            Self::Even { endpoints } => (
                format!("a new set needs an odd number of endpoints, and this client's list has {endpoints}"),
                "add or remove one".to_owned(),
            ),
            Self::Unfinished { members } => (
                format!("a move to the members {members} has not ended"),
                "wait for the command that moves it. If that was interrupted, repeat it; `leasehold doctor` prints it too".to_owned(),
            ),
        };
        Trouble::new(problem, remedy)
    }

    /// Whether the client's list has an endpoint outside its set, or leads to several sets.
    #[must_use]
    pub const fn is_about_list(&self) -> bool {
        matches!(self, Self::OtherSet { .. } | Self::NotAMember { .. })
    }

    /// Whether the problem may resolve itself.
    #[must_use]
    pub const fn is_passing(&self) -> bool {
        matches!(
            self,
            Self::Unknown
                | Self::FirstSet { .. }
                | Self::DuplicateServer { has_left: true, .. }
                | Self::MajorityLost { .. }
                | Self::PlaceTaken { .. }
                | Self::Copy { .. }
                | Self::UnknownAddress { .. }
                | Self::Unconfirmed { .. }
                | Self::TwoRecords
                | Self::Unnamed
                | Self::Unlisted { .. }
                | Self::Unfinished { .. }
        )
    }
}

/// How to do without a member.
fn if_gone(address: &str) -> &'static str {
    match address.strip_prefix(SLOT) {
        Some(slot) if slot.contains(SET) => ASK_DOCTOR,
        Some(_) => LOST_SLOTS,
        None => {
            "once it is off for good, start an empty server in its place, or see \"If an old server never answers again\" in docs/maintain.md"
        }
    }
}
