//! The checker: judges what holders were told, and what they did. It keeps its own records, on a clock that
//! no fault affects, and knows nothing about rounds, votes or state machines.

mod beliefs;
mod counts;
mod tokens;

use std::fmt;

pub use counts::Counts;

use crate::plan::{Fault, KINDS};
use crate::time::At;
use beliefs::Beliefs;
use tokens::Token;

/// A grant, numbered in the order of handing out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GrantId(pub usize);

/// A rule that can be violated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// Two leases on one name were valid at once by their holders' clocks.
    ExclusionViolation,
    /// Two grants of one name have the same token.
    TokenDuplicate,
    /// A grant was requested after another one had been handed out, but has a smaller token.
    TokenRegression,
    /// A resource that rejects smaller tokens accepted a write by a holder whose successor had already
    /// written.
    StaleWriteAccepted,
    /// A lease was already over when it was handed out.
    GrantedWhenOver,
    /// A lease was reported as lost, although a majority held it and could have confirmed it.
    FalseLoss,
    /// A lease expired, although a majority had answered for three rounds when its renewal could no longer wait.
    NotRenewed,
    /// A lease was lost to a fault of one endpoint, or of connections that could be replaced.
    LostTerm,
    /// A long lease had no lock on an endpoint that had been voting for two renewals.
    MissingLock,
    /// A running holder learned of its lease's end after the deadline, or never.
    LateNotice,
    /// A failed attempt or a released lease left a key that could have been removed.
    Litter,
    /// A free lock was not granted, although a majority was healthy.
    NoProgress,
    /// A waiter did not get a free lock within the time limit, although a majority was healthy.
    Starved,
    /// Nothing failed, and a name had a waiter but no holder for a quarter of the TTL, or for a second of a patch night.
    Idle,
    /// A lease was renewed after a majority knew that it had been revoked.
    RevokedButRenewed,
    /// An endpoint reported a hand-over that had not happened, or that happened in quarantine.
    FalseHandOver,
    /// A client founded a set beside one that votes, although not all servers of its list were empty.
    SecondSet,
    /// Servers that were at most 60 % busy did not carry their load again within 30 s after an overload.
    NoRecovery,
    /// In a patch night, a new process did not vote within a second after it answered.
    LateVote,
    /// In a patch night, more clients read pages for one process than its carriers' faults explain.
    ManyCarriers,
    /// In a patch night, no majority confirmed a healthy holder's release.
    FailedRelease,
}

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The rule.
    pub rule: Rule,
    /// When it was violated.
    pub at: At,
    /// A description.
    pub what: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}: {}", self.at, self.rule, self.what)
    }
}

impl Rule {
    /// Whether the rule only holds under the assumptions of exclusion.
    #[must_use]
    pub const fn needs_assumptions(self) -> bool {
        !matches!(
            self,
            Self::TokenDuplicate | Self::TokenRegression | Self::StaleWriteAccepted | Self::SecondSet
        )
    }

    /// Whether the rule only holds while all clients use one set.
    #[must_use]
    pub const fn needs_one_set(self) -> bool {
        !matches!(self, Self::GrantedWhenOver | Self::LateNotice | Self::FalseHandOver | Self::SecondSet)
    }
}

/// How a grant ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The holder released it.
    Released,
    /// The holder was told that it is over.
    Lost,
    /// The holder died.
    Crashed,
}

/// The record of one grant.
#[derive(Clone, Debug)]
struct Grant {
    host: usize,
    name: usize,
    token: u64,
    called: At,
    granted: At,
    /// The deadline, according to the holder.
    until: At,
    /// When the holder learned of this deadline, or of an earlier one.
    settled: At,
    ended: Option<(At, End)>,
    last_act: At,
    /// Whether a message about this grant was lost, duplicated or stalled.
    noisy: bool,
}

/// The records of one name.
#[derive(Clone, Debug, Default)]
struct Name {
    belief: Beliefs,
    acting: Beliefs,
    tokens: Vec<Token>,
    /// The largest token that the protected resource has seen.
    fence: u64,
    /// The latest request among the grants that have written.
    newest_written: Option<(At, GrantId)>,
}

/// Checks one run.
#[derive(Debug)]
pub struct Checker {
    grants: Vec<Grant>,
    names: Vec<Name>,
    violations: Vec<Violation>,
    counts: Counts,
}

/// The most violations to record for one run.
const VIOLATIONS_MAX: usize = 20;

impl Checker {
    /// A checker for this many names.
    #[must_use]
    pub fn new(names: usize) -> Self {
        Self {
            grants: Vec::new(),
            names: vec![Name::default(); names],
            violations: Vec::new(),
            counts: Counts::default(),
        }
    }

    /// Records a violation.
    pub fn violation(&mut self, rule: Rule, at: At, what: String) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push(Violation { rule, at, what });
        }
    }

    /// Records a lease that its caller has taken: when it was requested, its token, and its deadline.
    pub fn granted(
        &mut self,
        host: usize,
        name: usize,
        token: u64,
        called: At,
        now: At,
        until: At,
    ) -> GrantId {
        let id = GrantId(self.grants.len());
        self.counts.grants += 1;
        self.grants.push(Grant {
            host,
            name,
            token,
            called,
            granted: now,
            until,
            settled: now,
            ended: None,
            last_act: now,
            noisy: false,
        });
        if until <= now {
            self.violation(
                Rule::GrantedWhenOver,
                now,
                format!("grant {} of name {name} to host {host} was over at {until}", id.0),
            );
        }
        self.names[name].tokens.push(Token { token, called, granted: now, id });
        self.check_belief(id, now);
        let others = self.names[name].acting.begin(id, now, At::NEVER);
        self.counts.stale_holder_overlaps += u64::from(!others.is_empty());
        id
    }

    /// Records that a holder has learned of a new deadline.
    pub fn believes(&mut self, id: GrantId, now: At, until: At) {
        let grant = &mut self.grants[id.0];
        if grant.ended.is_none() && grant.until != until {
            if until > grant.until {
                grant.settled = now;
            }
            grant.until = until;
            self.check_belief(id, now);
        }
    }

    /// Records that a message about this grant was lost, duplicated or stalled.
    pub fn noise(&mut self, id: GrantId) {
        self.grants[id.0].noisy = true;
    }

    /// Ends a grant, and its holder's belief in it.
    pub fn ended(&mut self, id: GrantId, now: At, end: End) {
        let grant = &mut self.grants[id.0];
        if grant.ended.is_none() {
            grant.ended = Some((now, end));
            let name = &mut self.names[grant.name];
            name.belief.end(id);
        }
    }

    /// The deadline, according to the holder.
    #[must_use]
    pub fn until(&self, id: GrantId) -> At {
        self.grants[id.0].until
    }

    /// How long the holder had to renew when it learned of its current deadline, in nanoseconds.
    #[must_use]
    pub fn time_to_renew_ns(&self, id: GrantId) -> u64 {
        let grant = &self.grants[id.0];
        grant.until.ns_since(grant.settled)
    }

    /// The number of grants.
    #[must_use]
    pub const fn grants(&self) -> u64 {
        self.counts.grants
    }

    /// The number of grants of a name.
    #[must_use]
    pub fn grants_of(&self, name: usize) -> usize {
        self.names[name].tokens.len()
    }

    /// Records that a holder has stopped acting under this grant.
    pub fn acts_no_more(&mut self, id: GrantId) {
        let name = self.grants[id.0].name;
        self.names[name].acting.end(id);
    }

    /// Records a write to the protected resource with the grant's token.
    pub fn writes(&mut self, id: GrantId, now: At) {
        self.counts.writes += 1;
        let Grant { name, token, called, ended, until, .. } = self.grants[id.0].clone();
        self.grants[id.0].last_act = now;
        self.counts.acts_when_over += u64::from(ended.is_some() || until <= now);
        let resource = &mut self.names[name];
        // The holder is stale if a later grant, requested after this one was handed out, has already written.
        let successor = resource.newest_written.filter(|&(call, _)| call > self.grants[id.0].granted);
        let accepted = token >= resource.fence;
        resource.fence = resource.fence.max(token);
        if accepted && resource.newest_written.is_none_or(|(call, _)| call < called) {
            resource.newest_written = Some((called, id));
        }
        if let Some((_, successor)) = successor {
            self.counts.stale_writes += 1;
            if accepted {
                let what = format!(
                    "grant {} of name {name} wrote with token {token} after its successor, grant {}, had written",
                    id.0, successor.0
                );
                self.violation(Rule::StaleWriteAccepted, now, what);
            }
        }
    }

    fn check_belief(&mut self, id: GrantId, now: At) {
        let Grant { name, until, token, host, .. } = self.grants[id.0];
        for other in self.names[name].belief.begin(id, now, until) {
            let what = format!(
                "name {name}: grant {} (host {host}, token {token}, until {until}) and grant {} (host {}, token {}, until {})",
                id.0,
                other.0,
                self.grants[other.0].host,
                self.grants[other.0].token,
                self.grants[other.0].until,
            );
            self.violation(Rule::ExclusionViolation, now, what);
        }
    }

    /// Runs the checks that need the whole run. Returns the counts and the violations.
    #[must_use]
    pub fn finish(mut self, now: At, faults: &[Fault], quarantines: &[(At, At)]) -> (Counts, Vec<Violation>) {
        for (place, name) in self.names.iter().enumerate() {
            for (rule, at, what) in tokens::judge(&name.tokens) {
                if self.violations.len() < VIOLATIONS_MAX {
                    self.violations.push(Violation { rule, at, what: format!("name {place}: {what}") });
                }
            }
        }
        let unnoticed: Vec<usize> =
            (0..self.grants.len()).filter(|&id| self.grants[id].ended.is_none()).collect();
        for id in unnoticed {
            let what = format!("the holder of grant {id} was never told that it is over");
            self.violation(Rule::LateNotice, now, what);
        }
        self.count_exposure(faults, quarantines);
        self.violations.sort_by_key(|violation| violation.at);
        (self.counts, self.violations)
    }

    /// Counts the faults that each grant was exposed to: those that were active between its request and its
    /// end, and could affect it.
    fn count_exposure(&mut self, faults: &[Fault], quarantines: &[(At, At)]) {
        debug_assert_eq!(self.counts.exposed.len(), KINDS.len(), "a count for each kind");
        for grant in &self.grants {
            let until = grant.ended.map_or(grant.until, |(at, _)| at).max(grant.last_act);
            let meets = |from: At, to: At| from <= until && grant.called <= to;
            let mut met = [false; KINDS.len()];
            for fault in faults.iter().filter(|fault| meets(fault.from, fault.until)) {
                met[fault.kind.index()] |= fault.kind.touches_host(grant.host);
            }
            met[crate::plan::QUARANTINE] = quarantines.iter().any(|&(from, to)| meets(from, to));
            met[crate::plan::MESSAGE] = grant.noisy;
            self.counts.exposed_any += u64::from(met.iter().any(|&met| met));
            for (count, met) in self.counts.exposed.iter_mut().zip(met) {
                *count += u64::from(met);
            }
        }
    }
}

#[cfg(test)]
mod tests;
