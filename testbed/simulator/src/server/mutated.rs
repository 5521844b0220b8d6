//! Mutations of a server: it runs operations differently, or changes their replies.

use std::sync::Arc;

use leasehold_proto::FencingToken;
use leasehold_proto::membership::roster::{Confirmation, Entry};
use leasehold_proto::server::store::Votes;
use leasehold_proto::validity::drift_ns;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::lock_record::Lock;
use leasehold_proto::wire::operation::{Action, HandOver, Operation, Reply};
use leasehold_proto::{JoinReply, JoinRequest, LeaseName, LockRecord, Member, OwnerId, ProcessId};

use super::Server;
use crate::mutation::SimMutation;
use crate::time::{At, NS_PER_MS};

/// Data that is restored after an operation.
#[derive(Clone, Debug)]
enum Kept {
    Nothing,
    Counter(Option<u64>),
    Lock(Lock),
    Quarantine(u64),
    Seal(u64),
    Grace(OwnerId, u64),
}

impl Server {
    /// Runs a request to join on a server that votes too early.
    pub(super) fn join_mutated(
        &mut self,
        mutation: SimMutation,
        request: &JoinRequest,
        time_us: u64,
    ) -> Result<JoinReply, Arc<str>> {
        self.settle_mutated(mutation, time_us)?;
        let before_us = self.store.quarantined_until_us(&self.space);
        let request = &self.hastened(mutation, request);
        let mut reply = self.join_with_mutated_pages(mutation, request, time_us)?;
        if mutation == SimMutation::ProcessesUnknown {
            reply = with_members_as_processes(reply);
        }
        if let Some(accepted) = reply.roster.as_mut().filter(|_| mutation == SimMutation::VotesUnnamed) {
            accepted.votes_left_ms = Some(0);
        }
        if mutation == SimMutation::ConfirmedVotesAtOnce && matches!(request, JoinRequest::Confirm(_)) {
            self.store.set_quarantined_until_us(&self.space, before_us);
        } else if !self.shorten_quarantine(mutation, before_us, time_us) {
            return Ok(reply);
        }
        self.store.join(&self.space, &JoinRequest::Look, time_us)
    }

    /// The request as a server runs it that trusts its record.
    fn hastened(&self, mutation: SimMutation, request: &JoinRequest) -> JoinRequest {
        let mut request = request.clone();
        match (mutation, &mut request) {
            (SimMutation::ReturnIgnoresQuarantines, JoinRequest::Return { wait_ms, .. }) => {
                *wait_ms = Some(0);
            }
            (SimMutation::ReturnIgnoresQuarantines, JoinRequest::Confirm(confirmation)) => {
                confirmation.rest_ms = 0;
            }
            (SimMutation::SuccessorTrustsRecord, JoinRequest::Confirm(Confirmation { wait_ms, .. })) => {
                let ttl_ms = self.membership().map_or(0, |(record, _)| u64::from(record.ttl_ms));
                *wait_ms = Some(wait_ms.unwrap_or(u64::MAX).min(ttl_ms * 101 / 100 + 1_000));
            }
            (SimMutation::OutdatedStays, JoinRequest::Leave { .. })
            | (SimMutation::NotWithdrawn | SimMutation::CreatedOnDeclared, JoinRequest::Withdraw) => {
                return JoinRequest::Look;
            }
            _ => {}
        }
        request
    }

    /// Compares the library's memory with the data before anything else, as the library does.
    fn settle_mutated(&mut self, mutation: SimMutation, time_us: u64) -> Result<(), Arc<str>> {
        let is_about_it = matches!(
            mutation,
            SimMutation::NoQuarantine
                | SimMutation::ReturnedDataCounts
                | SimMutation::QuarantineBelowTtl
                | SimMutation::QuarantineBelowGrace
        );
        if is_about_it {
            let before_us = self.store.quarantined_until_us(&self.space);
            self.store.join(&self.space, &JoinRequest::Look, time_us)?;
            if mutation == SimMutation::ReturnedDataCounts && self.is_settled {
                self.store.set_quarantined_until_us(&self.space, before_us);
            }
            self.shorten_quarantine(mutation, before_us, time_us);
            self.is_settled = true;
        }
        Ok(())
    }

    /// Shortens a quarantine that has just begun. Returns whether it did.
    fn shorten_quarantine(&mut self, mutation: SimMutation, before_us: u64, time_us: u64) -> bool {
        let lasts_ms = match mutation {
            SimMutation::NoQuarantine => 0,
            SimMutation::QuarantineBelowTtl => u64::from(self.ttl_ms_high) / 4,
            SimMutation::QuarantineBelowGrace => u64::from(self.ttl_ms_high) * 102 / 100 + 2,
            _ => return false,
        };
        let until_us = self.store.quarantined_until_us(&self.space);
        let has_begun = until_us > before_us && until_us > time_us + lasts_ms * 1_000;
        if has_begun {
            self.store.set_quarantined_until_us(&self.space, before_us.max(time_us + lasts_ms * 1_000));
        }
        has_begun
    }

    /// Runs one operation of a batch.
    pub(super) fn run_mutated(
        &mut self,
        mutation: SimMutation,
        voter: &str,
        operation: &Operation,
        time_us: u64,
    ) -> Result<BatchReply, Arc<str>> {
        self.settle_mutated(mutation, time_us)?;
        let own = self.voter().map(str::to_owned);
        let voter = match own {
            Some(own)
                if matches!(mutation, SimMutation::VotersUnchecked | SimMutation::RosterUnannounced) =>
            {
                own
            }
            _ => voter.to_owned(),
        };
        let kept = self.prepare(mutation, operation, time_us);
        let changed = shortened(mutation, operation);
        let reply = self.store.run(&self.space, &voter, std::slice::from_ref(&changed), time_us);
        self.put_back(operation, kept, time_us);
        match reply? {
            BatchReply::Done { server_time_us, replies } => {
                let finish = |reply| self.finish(mutation, operation, reply, time_us);
                Ok(BatchReply::Done { server_time_us, replies: replies.into_iter().map(finish).collect() })
            }
            not_admitted @ BatchReply::NotAdmitted(_) => Ok(not_admitted),
        }
    }

    fn record_of(&self, name: &LeaseName, time_us: u64) -> LockRecord {
        self.store.show(&self.space, std::slice::from_ref(name), time_us).pop().unwrap_or_default()
    }

    pub(super) fn lock_of(&self, name: &LeaseName, time_us: u64) -> Option<Lock> {
        self.record_of(name, time_us).lock
    }

    /// Changes the library's memory. `change` also gets the key of the name's lock.
    pub(super) fn change(&mut self, name: &LeaseName, change: impl FnOnce(&mut Votes, &str)) {
        if let Some(votes) = self.store.votes_mut(&self.space) {
            change(votes, &self.space.lock_key(name));
        }
    }

    fn set_lock(&mut self, name: &LeaseName, Lock { owner, fence, left_ms }: Lock, time_us: u64) {
        self.change(name, |votes, key| {
            votes.locks.set(key, (owner, fence), (time_us / 1_000 + left_ms) * 1_000);
        });
    }

    /// Applies the mutation before an operation.
    fn prepare(&mut self, mutation: SimMutation, operation: &Operation, time_us: u64) -> Kept {
        use Action::{Acquire, AcquireOrWait, Release};
        let Operation { name, owner, action } = operation;
        let counter = self
            .store
            .votes(&self.space)
            .and_then(|votes| votes.tokens.counters.get(&name.stripe()).copied());
        match (mutation, action) {
            (SimMutation::ReleaseUnowned, Release) => self.change(name, |votes, key| votes.locks.remove(key)),
            (SimMutation::GraceIgnored, Acquire { .. } | AcquireOrWait { .. })
                if self.record_of(name, time_us).grace.is_some_and(|(other, _)| other != *owner) =>
            {
                self.change(name, |votes, key| votes.graces.remove(key));
            }
            (SimMutation::ProposalUnclamped, Acquire { proposal, .. } | AcquireOrWait { proposal, .. })
                if *proposal > counter.unwrap_or(0) + 1 =>
            {
                self.set_counter(name, Some(proposal - 1));
            }
            (
                SimMutation::RevocationIgnored,
                Action::Extend { .. } | Action::Restore { .. } | Action::Grace { .. },
            ) => self.change(name, |votes, _| votes.revocations.remove(&owner.to_string())),
            (SimMutation::StripeUnwritten, Acquire { .. } | AcquireOrWait { .. }) => {
                return Kept::Counter(counter);
            }
            (SimMutation::NoSeal, Action::AdvanceToken { .. }) => {
                let votes = self.store.votes_mut(&self.space);
                return votes
                    .map_or(Kept::Nothing, |votes| Kept::Seal(std::mem::take(&mut votes.tokens.sealed)));
            }
            (SimMutation::RenewalsIgnoreCopies, Action::Extend { .. } | Action::Restore { .. }) => {
                return self.put_own_copy_first(operation, time_us);
            }
            (SimMutation::HandOverInQuarantine, Release) => {
                let until_us = self.store.quarantined_until_us(&self.space);
                self.store.set_quarantined_until_us(&self.space, 0);
                return Kept::Quarantine(until_us);
            }
            (SimMutation::RefreshKeepsExpiry, AcquireOrWait { .. }) => {
                return self
                    .lock_of(name, time_us)
                    .filter(|lock| lock.owner == *owner)
                    .map_or(Kept::Nothing, Kept::Lock);
            }
            _ => {}
        }
        Kept::Nothing
    }

    /// Of the copies of two owners, makes the caller's the lock, and hides the other one.
    fn put_own_copy_first(&mut self, Operation { name, owner, .. }: &Operation, time_us: u64) -> Kept {
        let LockRecord { lock: Some(lock), grace: Some((graced, left_ms)), .. } =
            self.record_of(name, time_us)
        else {
            return Kept::Nothing;
        };
        if (lock.owner == *owner) == (graced == *owner) {
            return Kept::Nothing;
        }
        self.change(name, |votes, key| votes.graces.remove(key));
        if lock.owner == *owner {
            return Kept::Grace(graced, left_ms);
        }
        self.set_lock(name, Lock { owner: *owner, left_ms, ..lock }, time_us);
        Kept::Grace(lock.owner, lock.left_ms)
    }

    fn set_counter(&mut self, name: &LeaseName, counter: Option<u64>) {
        self.change(name, |votes, _| {
            votes.tokens.counters.remove(&name.stripe());
            votes.tokens.counters.extend(counter.map(|token| (name.stripe(), token)));
        });
    }

    /// Restores the data that a mutation kept.
    fn put_back(&mut self, operation: &Operation, kept: Kept, time_us: u64) {
        match kept {
            Kept::Nothing => {}
            Kept::Counter(counter) => self.set_counter(&operation.name, counter),
            Kept::Lock(lock) => self.set_lock(&operation.name, lock, time_us),
            Kept::Seal(sealed) => self.change(&operation.name, |votes, _| votes.tokens.sealed = sealed),
            Kept::Grace(owner, left_ms) => self.change(&operation.name, |votes, key| {
                votes.graces.set(key, owner, (time_us / 1_000 + left_ms) * 1_000);
            }),
            Kept::Quarantine(until_us) => {
                let until_us = self.store.quarantined_until_us(&self.space).max(until_us);
                self.store.set_quarantined_until_us(&self.space, until_us);
            }
        }
    }

    /// Applies the mutation after an operation, and returns the changed reply.
    fn finish(&mut self, mutation: SimMutation, operation: &Operation, reply: Reply, time_us: u64) -> Reply {
        let Operation { name, owner, action } = operation;
        let is_quarantined = matches!(reply, Reply::Quarantined { .. });
        let is_granted = matches!(reply, Reply::Granted { .. });
        match (mutation, action) {
            (SimMutation::RaiseUnowned, Action::AdvanceToken { fence })
                if matches!(reply, Reply::Missing | Reply::Held { .. }) =>
            {
                return Reply::Granted { fence: *fence };
            }
            (SimMutation::RestoreCounts, Action::Restore { fence, .. })
            | (SimMutation::ExtendCounts, Action::Extend { fence, .. })
                if is_quarantined =>
            {
                return Reply::Granted { fence: *fence };
            }
            (SimMutation::GraceCounts, Action::Grace { .. }) if is_quarantined => {
                return Reply::Granted { fence: FencingToken::new(0) };
            }
            (SimMutation::ExtendDeletesGrace, Action::Extend { .. })
                if is_granted
                    && self.record_of(name, time_us).grace.is_some_and(|(its, _)| its == *owner) =>
            {
                self.change(name, |votes, key| votes.graces.remove(key));
            }
            (SimMutation::ExtendShortens, Action::Extend { ttl_ms, .. }) if is_granted => {
                if let Some(lock) = self.lock_of(name, time_us) {
                    self.set_lock(name, Lock { left_ms: (*ttl_ms).into(), ..lock }, time_us);
                }
            }
            _ => {}
        }
        reply
    }

    /// Shortens a lock that was handed over, so that it ends before its waiter expects.
    pub(super) fn shorten_given(&mut self, word: &HandOver, time_us: u64) {
        if let Some(lock) = self.lock_of(&word.name, time_us) {
            self.set_lock(&word.name, Lock { left_ms: lock.left_ms / 2, ..lock }, time_us);
        }
    }

    /// Shortens an owner's lock by `by_ns`.
    pub(crate) fn shorten_lock(&mut self, now: At, operation: &Operation, by_ns: u64) {
        let time_us = self.time_us(now);
        if let Some(lock) =
            self.lock_of(&operation.name, time_us).filter(|lock| lock.owner == operation.owner)
        {
            let left_ms = lock.left_ms.saturating_sub(by_ns / NS_PER_MS);
            self.set_lock(&operation.name, Lock { left_ms, ..lock }, time_us);
        }
    }
}

/// An operation whose lock lasts only as long as its holder believes, without a margin for drift.
fn shortened(mutation: SimMutation, operation: &Operation) -> Operation {
    let mut operation = operation.clone();
    if mutation == SimMutation::NoDrift
        && let Action::Acquire { ttl_ms, .. }
        | Action::AcquireOrWait { ttl_ms, .. }
        | Action::Extend { ttl_ms, .. }
        | Action::Restore { ttl_ms, .. } = &mut operation.action
    {
        let drift_ms = u32::try_from(drift_ns(*ttl_ms) / NS_PER_MS).unwrap_or(0);
        *ttl_ms = ttl_ms.saturating_sub(drift_ms).max(1);
    }
    operation
}

/// The reply as if a member had only ever one process.
fn with_members_as_processes(mut reply: JoinReply) -> JoinReply {
    let entry = |member: &Member| Entry { process: ProcessId::new(member.id.bits()), since: 1 };
    if let Some((accepted, record)) =
        reply.roster.as_mut().zip(reply.record.as_ref().filter(|own| !own.failovers))
    {
        accepted.roster.entries = record.members.iter().map(entry).collect();
        reply.process = ProcessId::new(reply.id.bits());
    }
    reply
}
