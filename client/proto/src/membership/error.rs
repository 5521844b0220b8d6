//! Why an endpoint does not vote, with a remedy for each reason.

use std::fmt;
use std::sync::Arc;

use super::address::{SET, SLOT};
use crate::advice::{Action, Check, Remedy, Setting};
use crate::remedy;
use crate::trouble::Trouble;

/// Why an endpoint does not vote for this client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipError {
    /// The endpoint has not answered yet, or the other members do not count its process yet.
    Unknown,
    /// The endpoint reports a problem that keeps it from voting, with the remedy.
    Trouble(Trouble),
    /// The endpoint is the server that votes as another endpoint of the list.
    DuplicateServer {
        /// The number of the other endpoint, from 1.
        place: usize,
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
    /// A move has left the endpoint out.
    LeftOut {
        /// The members of the set that the move made.
        members: Arc<str>,
    },
    /// No endpoint that answers has a set, and this client creates none.
    NoSet {
        /// A few namespaces and databases in which their servers have a set. Empty if none is known.
        others: Arc<str>,
        /// How to create one. `None` unless every endpoint answers.
        create: Option<Action>,
    },
    /// No endpoint has a set, and the last one had members that this client does not list. Those may still vote.
    OutdatedList {
        /// The members of that set.
        members: Arc<str>,
    },
    /// The endpoint lost its data. Another endpoint has a copy of that data, and has taken its place.
    PlaceTaken {
        /// The number of the other endpoint, from 1.
        place: usize,
    },
    /// The members of an ordinary set have given up the endpoint's process for another with the same data or address.
    Copy {
        /// The recorded address of its member.
        original: Arc<str>,
    },
    /// The endpoint runs a new process at an unknown address, and has not got its member's place. It may be a copy.
    UnknownAddress {
        /// The recorded address of its member.
        original: Arc<str>,
    },
    /// The same, and so does another member, or the set has no other. They may be a second set beside their originals.
    MayBeCopies {
        /// The recorded address of its member.
        original: Arc<str>,
        /// The command for a real change of address.
        remedy: Remedy,
    },
    /// A first set is not made, because the namespace has a set in another database of the same servers.
    OtherDatabase {
        /// That database.
        database: u8,
    },
    /// Too few members have given up the process before this one.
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
    /// The endpoint and most other members are empty, and only an operator may say that their old servers are off.
    MajorityEmpty {
        /// How many members still have their record.
        intact: usize,
        /// The number of members.
        members: usize,
        /// The command that makes a new set.
        remedy: Remedy,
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
        let (problem, remedy): (String, Remedy) = match self {
            Self::Unknown => return "it does not vote yet".into(),
            Self::Trouble(trouble) => return trouble.clone(),
            Self::DuplicateServer { place } => (
                format!("it is the same server as endpoint {place}, or has a copy of its data"),
                remedy!["each vote needs a server of its own; ", Check::Doctor, " tells which of the two it is, and what to do"],
            ),
            Self::Clock { ahead_s } => {
                let side = if *ahead_s > 0 { "ahead of" } else { "behind" };
                let by_s = ahead_s.unsigned_abs();
                (format!("its clock is {by_s} s {side} the other endpoints' clocks"), "correct it".into())
            }
            Self::OtherSet { members } => (
                format!("it belongs to another set than the other endpoints, whose members are {members}"),
                list_or_move(),
            ),
            Self::TwoRecords => (
                "the members name different sets, as when replicas that have missed a new set are promoted".into(),
                ask_doctor(),
            ),
            Self::ShortList { listed, members } => (
                format!("this client's list of {listed} leads to no majority of the members"),
                format!("name more of them: {members}").into(),
            ),
            Self::NotAMember { members } => (
                format!("it does not belong to the other endpoints' set, whose members are {members}"),
                list_or_move(),
            ),
            Self::LeftOut { members } => (
                format!("a move to the members {members} has left it out"),
                "give every client the list of those members".into(),
            ),
            Self::NoSet { others, create } => ("it belongs to no set".to_owned(), find_set(others, create.as_ref())),
            Self::OutdatedList { members } => (
                "it belongs to no set, and this client creates none, because its list lacks members of the last set".to_owned(),
                format!("correct the list, to {members} unless the set has moved again").into(),
            ),
            Self::PlaceTaken { place } => (
                format!("it lost its data, and endpoint {place} took over its place with a copy"),
                ask_doctor(),
            ),
            Self::Copy { original } => (
                format!("the others have given this server up for another one, which has had the address or the data of {original}"),
                remedy![
                    "if that other server is off for good, restart this one. Otherwise keep clients away from this one, and ",
                    Action::Retire
                ],
            ),
            Self::UnknownAddress { original } => (
                format!("it has the data of {original} at another address, so it is that server, or has a copy of its data"),
                format!(
                    "if it is that server, list it as {original}. A client that reaches every member gives it that place, and bars \
                     the other server until that restarts"
                )
                .into(),
            ),
            Self::MayBeCopies { original, remedy } => (
                format!(
                    "it has started with the data of {original} at an address that its set does not know, so these servers may be \
                     copies, whose originals still grant leases"
                ),
                remedy![
                    format!("if this is only another name of {original}, run `leasehold doctor --wait` once with the names that the set knows. If the servers have moved, "),
                    remedy.clone()
                ],
            ),
            Self::OtherDatabase { database } => (
                format!("its namespace has a set in database {database}, and a second one would grant the same leases"),
                remedy![
                    format!("give each URL that database number (/{database}), or give a new application its own "),
                    Setting::Namespace,
                    ". Only for separate applications that have always differed by their database alone, see \"Namespaces\" in docs/deploy.md"
                ],
            ),
            Self::Unconfirmed { missing: Some(missing) } => (
                format!("it is a new process, and votes only after the other members have given up the old one; {missing} has not"),
                remedy![format!("let this client reach {missing}; "), if_gone(missing)],
            ),
            Self::Unconfirmed { missing: None } => (
                "the other members count another process in its place".into(),
                "wait a few seconds. If this lasts, clients reach two servers of this member: stop the old one".into(),
            ),
            Self::Unnamed => (
                "its Sentinels do not answer or disagree, and may have replaced this primary".into(),
                "start them, or let this client reach them".into(),
            ),
            Self::Unlisted { members } => (
                "it lost its data, and this client's list does not name every member that may know its set"
                    .into(),
                format!("name all of them: {members}").into(),
            ),
            Self::MajorityLost { intact, members } => (
                format!(
                    "it lost its data, and only {intact} of {members} members still have the set's record"
                ),
                remedy![
                    "start each member that does not answer, or an empty server in its place once it is off for good; if all answer, ",
                    Check::Doctor,
                    " prints the command that makes a new set"
                ],
            ),
            Self::MajorityEmpty { intact, members, remedy } => (
                format!(
                    "it is empty, and only {intact} of {members} members still have the set's record, so the old servers may \
                     still grant leases elsewhere"
                ),
                remedy.clone(),
            ),
            Self::NeverStarted { members } => (
                format!("the set of {members} never started, because a member lost its data meanwhile"),
                ask_doctor(),
            ),
            Self::FirstSet { missing } => (
                format!("a new set needs every endpoint once, and endpoint {missing} has not joined it yet"),
                "wait, or follow the remedy given for that endpoint".into(),
            ),
            Self::Even { endpoints } => (
                format!("a new set needs an odd number of endpoints, and this client's list has {endpoints}"),
                "add or remove one".into(),
            ),
            Self::Unfinished { members } => (
                format!("a move to the members {members} has not ended"),
                remedy![
                    "wait for the command that moves it. If that was interrupted, repeat it; ",
                    Check::Doctor,
                    " prints it too"
                ],
            ),
        };
        Trouble::new(problem, remedy)
    }

    /// Whether the client's list has an endpoint outside its set, or leads to several sets.
    #[must_use]
    pub const fn is_about_list(&self) -> bool {
        matches!(self, Self::OtherSet { .. } | Self::NotAMember { .. } | Self::LeftOut { .. })
    }

    /// Whether the problem may resolve itself.
    #[must_use]
    pub const fn is_passing(&self) -> bool {
        matches!(
            self,
            Self::Unknown
                | Self::NoSet { .. }
                | Self::FirstSet { .. }
                | Self::MajorityLost { .. }
                | Self::MajorityEmpty { .. }
                | Self::PlaceTaken { .. }
                | Self::Copy { .. }
                | Self::UnknownAddress { .. }
                | Self::MayBeCopies { .. }
                | Self::Unconfirmed { .. }
                | Self::TwoRecords
                | Self::Unnamed
                | Self::Unlisted { .. }
                | Self::Unfinished { .. }
        )
    }
}

/// A wrong URL is the likeliest cause, and a set that is created for it would grant the same leases.
fn find_set(others: &str, create: Option<&Action>) -> Remedy {
    let check = "check the URLs first, with their database number, and the namespace";
    let runbook = "see \"No set\" in docs/runbooks.md";
    if !others.is_empty() {
        // People paste a command, and this one would contain their typo.
        return remedy![format!(
            "{check}: these servers have a set in {others}. Only if this application is meant to have locks of its own, {runbook}"
        )];
    }
    match create {
        Some(create) => remedy![format!("{check}. Then {runbook}. To create a set, "), create.clone()],
        None => remedy![format!("{check}. Not every server answers, and those may have the set: {runbook}")],
    }
}

fn list_or_move() -> Remedy {
    remedy!["list those, or move their set; ", Check::Doctor, " prints the command"]
}

fn ask_doctor() -> Remedy {
    remedy!["if this lasts, ", Check::Doctor, " prints the command that ends it"]
}

/// How to do without a member.
fn if_gone(address: &str) -> Remedy {
    match address.strip_prefix(SLOT) {
        Some(slot) if slot.contains(SET) => ask_doctor(),
        // Other slots would need a new URL.
        Some(_) => Action::ReassignLostSlots.into(),
        None => remedy![
            "once it is off for good, replace it by an empty server, at any address (\"Replace a dead server\" in docs/maintain.md)"
        ],
    }
}
