//! A directory of sets, and the permits under which clients use its list.
//!
//! The three members of the URL's set get one record after another, with a list or without. They lose their data, fail
//! over, and are moved, also by a command that is interrupted. A replica or a disk may bring any earlier record back.
//! One old primary may keep answering for ever.
//!
//! After each step, clients take every vote, permit and lease that the rules allow, and give none back. That covers any
//! number of clients, with any pauses, late replies and splits. The other parts show that one set never has two holders.
//! So leases collide only if they come from different places, and listed sets always grant. A tick is 10 s.

use stateright::{Model, Property};

use crate::properties::EXCLUSION;
use crate::rules::ModelMutation as M;

const PERMIT: u8 = 1;
const LISTED_TTL: u8 = 2;
const LONGEST: u8 = 3;
const RECORDS_MAX: usize = 3;

const LIST_GRANTS: &str = "the sets of the last list grant a lease";
const SET_GRANTS: &str = "the last set grants a lease after a list";

/// The parameters of this model.
#[derive(Clone, Copy, Debug)]
pub struct Directory {
    /// The mutation, if any.
    pub mutation: Option<M>,
    /// How many records the members have in turn.
    pub records: u8,
    /// The number of failovers and losses of data.
    pub faults: u8,
    /// How many ticks a member's clock may gain on all clients' clocks during one quarantine.
    pub drift: u8,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Record {
    has_list: bool,
    ttl: u8,
    has_started: bool,
    /// For how many ticks each member's latest vote can still be part of a permit, plus one.
    votes: [u8; 3],
    /// Whether a client has had a permit. Only mutations depend on it.
    is_known: bool,
    /// The ticks left of the longest lease from these members, and from the listed sets.
    leases: [u8; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Stage {
    Accepted,
    Unconfirmed,
    Confirmed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Member {
    /// `None` if it is blank.
    record: Option<(u8, Stage)>,
    quarantine: u8,
    /// How many ticks its clock may still gain.
    gains: u8,
}

/// The members, their records, and what clients have got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct DirectoryState {
    members: [Member; 3],
    /// The old primary of the first member.
    old: Option<Member>,
    records: [Record; RECORDS_MAX],
    latest: u8,
    /// The wait of a move to the latest record, and the only set that it replaces, if the command is sure of that.
    moving: Option<(u8, Option<u8>)>,
    faults: u8,
}

/// A step. `with_old` means that the client reaches the old primary in place of the new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is named after its request, or its fault")]
pub enum DirectoryStep {
    Tick,
    ClockGains { member: usize },
    Lose { member: usize },
    FailOver { member: usize, record: u8, splits: bool },
    Return { member: usize, with_old: bool },
    Confirm { with_old: bool },
    Found,
    BeginMove { has_list: bool },
    Accept { member: usize },
    Start,
}

impl Member {
    const fn new(record: Option<(u8, Stage)>) -> Self {
        Self { record, quarantine: 0, gains: 0 }
    }

    fn started_in(self) -> Option<u8> {
        self.record.filter(|(_, stage)| *stage != Stage::Accepted).map(|(record, _)| record)
    }

    fn is(self, stage: Stage) -> bool {
        self.record.is_some_and(|(_, own)| own == stage)
    }

    fn tick(&mut self) {
        self.quarantine = self.quarantine.saturating_sub(1);
        self.gains = self.gains.min(self.quarantine);
    }
}

impl DirectoryState {
    fn view(&self, with_old: bool) -> Option<[Member; 3]> {
        Some(if with_old { [self.old?, self.members[1], self.members[2]] } else { self.members })
    }

    fn add(&mut self, record: Record) {
        self.latest += 1;
        self.records[usize::from(self.latest)] = record;
    }

    fn tick(&mut self) {
        self.members.iter_mut().chain(&mut self.old).for_each(Member::tick);
        for record in &mut self.records {
            record.votes.iter_mut().chain(&mut record.leases).for_each(|left| *left = left.saturating_sub(1));
        }
    }
}

/// The set in which all these members have started.
fn common_set(mut members: impl Iterator<Item = Member>) -> Option<u8> {
    members.next()?.started_in().filter(|&set| members.all(|other| other.started_in() == Some(set)))
}

impl Directory {
    fn has(self, mutation: M) -> bool {
        self.mutation == Some(mutation)
    }

    fn record(self, has_list: bool, ordinary_ttl: u8) -> Record {
        let directory_ttl = if self.has(M::DirectoryTtlShort) { LISTED_TTL } else { LONGEST };
        Record { has_list, ttl: if has_list { directory_ttl } else { ordinary_ttl }, ..Record::default() }
    }

    /// Starts a quarantine that outlasts this TTL.
    fn hold(self, member: &mut Member, ttl: u8) {
        let ticks = ttl + if self.has(M::NoDrift) { 0 } else { self.drift };
        if ticks > member.quarantine {
            (member.quarantine, member.gains) = (ticks, self.drift);
        }
    }

    /// A directory writes no locks, so its members name only their quarantines to a new primary.
    fn confirm(self, state: &mut DirectoryState, with_old: bool) -> Option<()> {
        let view = state.view(with_old)?;
        common_set(view.into_iter())?;
        let named: Vec<Member> = view.into_iter().filter(|other| other.is(Stage::Confirmed)).collect();
        for member in state.members.iter_mut().skip(with_old.into()).filter(|one| one.is(Stage::Unconfirmed))
        {
            match named[..] {
                [one, other] => *member = one.max(other),
                _ => self.hold(member, LONGEST),
            }
            member.record = member.record.map(|(record, _)| (record, Stage::Confirmed));
        }
        Some(())
    }

    /// Lets all members start in the latest set.
    fn start(self, state: &mut DirectoryState, wait: u8) {
        let longest = state.members.iter().map(|member| member.quarantine).fold(wait, u8::max);
        let mut member = Member::new(Some((state.latest, Stage::Confirmed)));
        self.hold(&mut member, longest.min(LONGEST));
        (state.members, state.moving) = ([member; 3], None);
        state.records[usize::from(state.latest)].has_started = true;
    }

    /// Lets clients take whatever the rules allow at this moment.
    fn take_all(self, mut state: DirectoryState) -> DirectoryState {
        let mut permits = [false; RECORDS_MAX];
        for ((number, record), permit) in (0..).zip(&mut state.records).zip(&mut permits) {
            let is_lax = record.has_list && self.has(M::PermitInQuarantine);
            let votes = |one: Member| {
                one.record == Some((number, Stage::Confirmed)) && (is_lax || one.quarantine == 0)
            };
            let mut voters = state.members.map(votes);
            voters[0] |= state.old.is_some_and(votes);
            if voters.iter().filter(|votes| **votes).count() >= 2
                && (!record.has_list || self.has(M::DirectoryGrants))
            {
                record.leases[0] = record.ttl;
            }
            // A request is sent before its votes, so its permit ends no later than each of them.
            for (left, _) in
                record.votes.iter_mut().zip(voters).filter(|(_, votes)| *votes && record.has_list)
            {
                *left = PERMIT + 1 + u8::from(self.has(M::PermitFromReply));
            }
            let needed = if self.has(M::PermitByOneVote) { 1 } else { 2 };
            *permit = record.votes.iter().filter(|left| **left > 0).count() >= needed;
        }
        for (record, permit) in state.records.iter_mut().zip(permits) {
            record.is_known |= permit && self.mutation.is_some();
            let is_excused = match self.mutation {
                Some(M::NoPermit) => record.is_known,
                Some(M::PermitForAnyList) => record.is_known && permits.contains(&true),
                Some(M::RenewsWithoutPermit) => record.leases[1] > 0,
                _ => false,
            };
            if permit || is_excused {
                record.leases[1] = if self.has(M::ListedTtlLong) { LONGEST } else { LISTED_TTL };
            }
        }
        // These two are alike.
        if state.members[1] > state.members[2] {
            state.members.swap(1, 2);
            state.records.iter_mut().for_each(|record| record.votes.swap(1, 2));
        }
        state
    }
}

impl Model for Directory {
    type State = DirectoryState;
    type Action = DirectoryStep;

    fn init_states(&self) -> Vec<DirectoryState> {
        let first = |has_list| {
            let mut records = [Record::default(); RECORDS_MAX];
            records[0] = Record { has_started: true, ..self.record(has_list, LONGEST) };
            let members = [Member::new(Some((0, Stage::Confirmed))); 3];
            self.take_all(DirectoryState { members, old: None, records, latest: 0, moving: None, faults: 0 })
        };
        vec![first(false), first(true)]
    }

    fn actions(&self, state: &DirectoryState, steps: &mut Vec<DirectoryStep>) {
        use DirectoryStep as S;
        steps.extend([S::Tick, S::Start, S::Confirm { with_old: false }, S::Confirm { with_old: true }]);
        if state.latest + 1 < self.records {
            steps.extend([S::Found, S::BeginMove { has_list: false }, S::BeginMove { has_list: true }]);
        }
        for member in 0..3 {
            steps.extend([S::ClockGains { member }, S::Accept { member }]);
            steps.extend([false, true].map(|with_old| S::Return { member, with_old }));
            if state.faults == self.faults {
                continue;
            }
            steps.push(S::Lose { member });
            let may_split = member == 0 && state.old.is_none() && state.members[0].is(Stage::Confirmed);
            for (record, _) in (0..).zip(state.records).filter(|(_, record)| record.has_started) {
                steps.push(S::FailOver { member, record, splits: false });
                steps.extend(may_split.then_some(S::FailOver { member, record, splits: true }));
            }
        }
    }

    fn next_state(&self, state: &DirectoryState, step: DirectoryStep) -> Option<DirectoryState> {
        let mut next = *state;
        match step {
            DirectoryStep::Tick => next.tick(),
            DirectoryStep::ClockGains { member } => {
                next.members[member].gains = state.members[member].gains.checked_sub(1)?;
                next.members[member].tick();
            }
            DirectoryStep::Lose { member } => {
                (next.members[member], next.faults) = (Member::new(None), state.faults + 1);
            }
            DirectoryStep::FailOver { member, record, splits } => {
                next.old = if splits { Some(state.members[0]) } else { state.old };
                next.members[member] = Member::new(Some((record, Stage::Unconfirmed)));
                next.faults += 1;
            }
            DirectoryStep::Return { member, with_old } if state.members[member].record.is_none() => {
                let set =
                    common_set(state.view(with_old)?.into_iter().filter(|other| other.record.is_some()))?;
                next.members[member].record = Some((set, Stage::Unconfirmed));
            }
            DirectoryStep::Confirm { with_old } => self.confirm(&mut next, with_old)?,
            DirectoryStep::Found if state.members.iter().all(|member| member.record.is_none()) => {
                next.add(self.record(false, 1));
                self.start(&mut next, if self.has(M::DirectoryDeclaredNew) { 0 } else { LONGEST });
            }
            DirectoryStep::BeginMove { has_list } => {
                let (record, seen) = (self.record(has_list, 1), common_set(state.members.into_iter()));
                let old_ttl = seen.map_or(LONGEST, |set| state.records[usize::from(set)].ttl);
                next.add(record);
                next.moving = Some((record.ttl.max(old_ttl), seen));
            }
            DirectoryStep::Accept { member } => {
                let ((_, seen), member) = (state.moving?, &mut next.members[member]);
                if member.record == Some((state.latest, Stage::Accepted))
                    || seen.is_some() && seen != member.started_in()
                {
                    return None;
                }
                if !member.is(Stage::Confirmed) {
                    self.hold(member, LONGEST);
                }
                member.record = Some((state.latest, Stage::Accepted));
            }
            DirectoryStep::Start
                if state.members.iter().all(|one| one.record == Some((state.latest, Stage::Accepted))) =>
            {
                self.start(&mut next, state.moving?.0);
                if self.has(M::NoPermit) {
                    // Such a move would retire all listed sets. A loss of data cannot.
                    next.records
                        .iter_mut()
                        .for_each(|record| (record.is_known, record.votes) = (false, [0; 3]));
                }
            }
            DirectoryStep::Return { .. } | DirectoryStep::Found | DirectoryStep::Start => return None,
        }
        Some(self.take_all(next)).filter(|next| next != state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(EXCLUSION, |_, state: &DirectoryState| {
                state.records.iter().flat_map(|record| record.leases).filter(|left| *left > 0).count() <= 1
            }),
            Property::sometimes(LIST_GRANTS, |model: &Self, state: &DirectoryState| {
                state.records[usize::from(model.records - 1)].leases[1] > 0
            }),
            Property::sometimes(SET_GRANTS, |model: &Self, state: &DirectoryState| {
                state.records[0].has_list && state.records[usize::from(model.records - 1)].leases[0] > 0
            }),
        ]
    }
}

const TWO: &str = "directory, two records";
const DRIFT: &str = "directory, clocks apart within drift";

/// All configurations: the name, and whether it is small enough to run with the tests.
#[must_use]
pub fn configurations() -> Vec<(&'static str, bool, Directory)> {
    let two = Directory { mutation: None, records: 2, faults: 4, drift: 0 };
    vec![
        (TWO, true, two),
        (DRIFT, true, Directory { drift: 1, ..two }),
        ("directory, three records", false, Directory { records: 3, faults: 5, drift: 1, ..two }),
    ]
}

/// All mutations: the configuration that must find them, and the violated property.
#[must_use]
pub fn mutations() -> Vec<(M, &'static str, &'static str)> {
    let of_permits = [
        M::NoPermit,
        M::PermitFromReply,
        M::RenewsWithoutPermit,
        M::PermitByOneVote,
        M::PermitInQuarantine,
        M::PermitForAnyList,
        M::ListedTtlLong,
        M::DirectoryTtlShort,
        M::DirectoryGrants,
        M::DirectoryDeclaredNew,
    ];
    of_permits
        .map(|mutation| (mutation, TWO, EXCLUSION))
        .into_iter()
        .chain([(M::NoDrift, DRIFT, EXCLUSION)])
        .collect()
}
