//! Brings the processes that answer into one roster. Those of the largest group keep their entries, and all others enter.

use super::agreement::{Confirmed, Present};
use crate::membership::Membership;
use crate::membership::join::{JoinReply, JoinRequest, ProcessId, SetRecord};
use crate::membership::roster::{Confirmation, Entry, Roster};
use crate::time::{Moment, NS_PER_MS};

/// How long a roster stays before a process that it left out is proposed again. While clients reach two primaries of
/// one member, each change makes all clients look at every endpoint. An ordinary set bars one of those, and needs less.
const FAILOVERS_PAUSE_MS: u64 = 5_000;
const PAUSE_MS: u64 = 200;

/// The process that takes part for each member, if any.
type Candidates<'a> = [Option<Present<'a>>];

/// How far the set is from one roster with all of its processes. Members are given by their index.
#[derive(Clone, Debug, Default)]
pub(super) enum Progress {
    /// Every member agrees with every other, or the roster has changed too recently to change again.
    #[default]
    Rest,
    /// Nothing can be done without this member.
    Missing(usize),
    /// A new roster is needed. It must name no process that is gone, so each must answer again after this moment.
    Checking { since: Moment, missing: usize },
    /// These processes must still accept this roster. `missing` is the member of the first.
    Proposing { roster: Roster, waiting: Vec<ProcessId>, missing: usize },
    /// All have accepted it, and those that enter must be told.
    Confirming(Vec<Confirmation>),
}

impl Progress {
    /// The member that the others wait for.
    pub(super) const fn missing(&self) -> Option<usize> {
        match *self {
            Self::Missing(missing) | Self::Checking { missing, .. } | Self::Proposing { missing, .. } => {
                Some(missing)
            }
            Self::Rest | Self::Confirming(_) => None,
        }
    }

    /// Whether a member must answer again whose state is known since then.
    pub(super) fn awaits_look(&self, asked_at: Moment) -> bool {
        matches!(self, Self::Checking { since, .. } if asked_at < *since)
    }

    /// What to ask the process that has given this reply.
    pub(super) fn request_for(&self, reply: &JoinReply) -> Option<JoinRequest> {
        match self {
            Self::Proposing { roster, waiting, .. } if waiting.contains(&reply.process) => {
                Some(JoinRequest::Propose(roster.clone()))
            }
            Self::Confirming(all) => {
                all.iter().find(|one| one.process == reply.process).copied().map(JoinRequest::Confirm)
            }
            _ => None,
        }
    }
}

impl Membership {
    pub(super) fn progress(
        &self,
        earlier: &Progress,
        now: Moment,
        record: &SetRecord,
        group: &[Confirmed],
    ) -> Progress {
        let all = self.candidates(record, group);
        let (present, absent) = (|| all.iter().flatten(), all.iter().position(Option::is_none));
        let is_in_group = |one: &Present<'_>| group.iter().any(|kept| kept.endpoint == one.endpoint);
        let is_enough = absent.is_none() || !record.failovers && present().count() > all.len() / 2;
        if !is_enough || present().all(is_in_group) {
            return absent.map_or(Progress::Rest, Progress::Missing);
        }
        let rest_ms =
            |one: &Present<'_>| self.known(one.endpoint).held_until.ns_since(now).div_ceil(NS_PER_MS);
        // Finish what any client has begun, if it still can be finished.
        let begun = if let Progress::Proposing { roster, .. } = earlier { Some(roster) } else { None };
        let latest = present().filter_map(Present::roster).max_by_key(|roster| roster.epoch);
        if let Some(step) =
            latest.into_iter().chain(begun).find_map(|roster| finishing(record, &all, roster, rest_ms))
        {
            return step;
        }
        let age_ms = |one: &Present<'_>| {
            let since_ms = now.ns_since(self.known(one.endpoint).answered_at) / NS_PER_MS;
            let accepted = one.reply.roster.as_ref().filter(|accepted| accepted.roster.epoch > 0);
            accepted.map(|accepted| accepted.age_ms.saturating_add(since_ms))
        };
        // A process that has accepted no roster sorts first, and need not wait.
        let pause_ms = if record.failovers { FAILOVERS_PAUSE_MS } else { PAUSE_MS };
        if present().map(age_ms).min().flatten().is_some_and(|age_ms| age_ms < pause_ms) {
            return Progress::Rest;
        }
        // A member that has changed may have taken a later process than the one that this client has seen.
        let since = if let Progress::Checking { since, .. } = *earlier { since } else { now };
        let since = present().map(|one| self.known(one.endpoint).changed_at).fold(since, Moment::max);
        if let Some(one) = present().find(|one| self.known(one.endpoint).asked_at < since) {
            return Progress::Checking { since, missing: one.member };
        }
        let epoch = latest.map_or(0, |roster| roster.epoch).saturating_add(1);
        finishing(record, &all, &next_roster(&all, group, epoch), rest_ms).unwrap_or_default()
    }

    fn candidates<'a>(&'a self, record: &'a SetRecord, group: &[Confirmed]) -> Vec<Option<Present<'a>>> {
        let is_in_group = |one: &Present<'_>| group.iter().any(|kept| kept.endpoint == one.endpoint);
        let takes_part = |one: &Present<'_>| {
            self.takes_part(one, record)
                && (one.reply.is_named || is_in_group(one))
                && !self.wants_redial(one.endpoint)
                && !self.is_among_copies(one.endpoint, record)
        };
        // Of two servers with one member's data, the one that votes keeps the place.
        let best = |member| {
            let twins = self.present(record).filter(|one| one.member == member && takes_part(one));
            twins.min_by_key(|one| (!is_in_group(one), !self.is_at_home(one.endpoint)))
        };
        let mut all = Vec::from_iter((0..record.members.len()).map(best));
        // While a member is missing, a server at an unknown address may be a copy.
        if !record.failovers && all.iter().any(Option::is_none) {
            for one in &mut all {
                one.take_if(|one| {
                    !(self.is_at_home(one.endpoint)
                        || is_in_group(one) && is_vouched(group, record.members.len()))
                });
            }
        }
        all
    }
}

/// Whether a group's entries may stay. A process with the entry that it started with may be a standby, unless a majority has it.
fn is_vouched(group: &[Confirmed], members: usize) -> bool {
    group.len() > members / 2 || group.iter().all(|process| process.entry().since > 0)
}

fn next_roster(all: &Candidates<'_>, group: &[Confirmed], epoch: u32) -> Roster {
    let kept = if is_vouched(group, all.len()) { group } else { &[] };
    let entry = |(member, one): (usize, &Option<Present<'_>>)| {
        let Some(one) = one else {
            // Those that enter learn a silent member's entry from the others, unless one of them would refuse it.
            let is_barred =
                |entry: &Entry| all.iter().flatten().any(|one| one.reply.barred.contains(&entry.process));
            let mut known =
                kept.iter().map(|kept| kept.roster.entries.get(member).copied().unwrap_or(Entry::NONE));
            let agreed = known.next().filter(|first| known.all(|other| other == *first) && !is_barred(first));
            return agreed.unwrap_or(Entry::NONE);
        };
        let own = kept.iter().find(|kept| kept.endpoint == one.endpoint);
        own.map_or(Entry { process: one.reply.process, since: epoch }, Confirmed::entry)
    };
    Roster { epoch, entries: all.iter().enumerate().map(entry).collect() }
}

/// The next step towards this roster. `None` if it cannot be finished. `rest_ms` tells the rest of a quarantine.
fn finishing(
    record: &SetRecord,
    all: &Candidates<'_>,
    roster: &Roster,
    rest_ms: impl Fn(&Present<'_>) -> u64,
) -> Option<Progress> {
    let present = || all.iter().flatten();
    let entry = |roster: &Roster, one: &Present<'_>| roster.entries.get(one.member).copied();
    let has_accepted = |one: &&Present<'_>| {
        one.roster().is_some_and(|own| present().all(|other| entry(own, other) == entry(roster, other)))
    };
    if !present().all(|one| entry(roster, one).is_some_and(|own| own.process == one.reply.process)) {
        return None;
    }
    let waiting = Vec::from_iter(present().filter(|one| !has_accepted(one)));
    let Some(first) = waiting.first() else {
        let witnesses = Vec::from_iter(present().copied());
        let unconfirmed = present().filter(|one| !one.is_confirmed_beside(&witnesses));
        return Some(Progress::Confirming(
            unconfirmed.filter_map(|one| confirmation(record, all, one, &rest_ms)).collect(),
        ));
    };
    let may_follow = waiting.iter().all(|one| roster.may_follow(one.reply.process, one.roster()));
    may_follow.then(|| Progress::Proposing {
        roster: roster.clone(),
        waiting: waiting.iter().map(|one| one.reply.process).collect(),
        missing: first.member,
    })
}

/// Confirms a process that all others have accepted. Each lease that its predecessors have voted for has a vote of another member.
fn confirmation(
    record: &SetRecord,
    all: &Candidates<'_>,
    one: &Present<'_>,
    rest_ms: impl Fn(&Present<'_>) -> u64,
) -> Option<Confirmation> {
    let others = || all.iter().flatten().filter(|other| other.member != one.member);
    let named = |other: &Present<'_>| {
        let accepted = other.reply.roster.as_ref()?;
        if record.failovers { accepted.votes_left_ms } else { accepted.outlasted_ms.get(one.member).copied() }
    };
    let wait_ms = others().map(named).collect::<Option<Vec<u64>>>().and_then(|times| times.into_iter().max());
    // An equal quarantine would only grow by the time that this request takes.
    let rest_ms = others().map(&rest_ms).max().filter(|&ms| ms > rest_ms(one)).unwrap_or_default();
    let heard = all.iter().flatten().fold(0, |heard, other| heard | other.bit());
    Some(Confirmation { process: one.reply.process, epoch: one.roster()?.epoch, wait_ms, rest_ms, heard })
}
