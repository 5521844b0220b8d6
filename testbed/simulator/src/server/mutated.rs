//! Mutations of a server: it runs operations differently, or changes their replies.

use std::sync::Arc;

use leasehold_proto::FencingToken;
use leasehold_proto::server::store::{Left, Value};
use leasehold_proto::validity::drift_ns;
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation::{Action, HandOver, Operation, Reply};
use leasehold_proto::{JoinReply, JoinRequest, OwnerId};

use super::Server;
use crate::mutation::SimMutation;
use crate::time::{At, NS_PER_MS};

/// Data that is restored after an operation.
#[derive(Clone, Debug)]
enum Kept {
    Nothing,
    Value(Option<Value>),
    Lock(Value, Left),
    Quarantine(u64),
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
        let mut reply = self.store.join(&self.space, request, time_us)?;
        if mutation == SimMutation::ProcessesUnknown {
            reply.peers = Vec::new();
        }
        if let Some(accepted) = reply.roster.as_mut().filter(|_| mutation == SimMutation::VotesUnnamed) {
            accepted.votes_left_ms = Some(0);
        }
        if mutation == SimMutation::ConfirmedVotesAtOnce && matches!(request, JoinRequest::Confirm { .. }) {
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
            (SimMutation::SuccessorTrustsRecord, JoinRequest::Confirm { wait_ms, .. }) => {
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

    fn found(&self, key: &str, time_us: u64) -> Option<(Value, Left)> {
        self.store.get(key, time_us).map(|(value, left)| (value.clone(), left))
    }

    fn is_owned(&self, key: &str, owner: OwnerId, time_us: u64) -> Option<bool> {
        let (found, _) = self.store.get(key, time_us)?;
        Some(found.to_string().starts_with(&owner.to_string()))
    }

    /// Applies the mutation before an operation.
    fn prepare(&mut self, mutation: SimMutation, operation: &Operation, time_us: u64) -> Kept {
        use Action::{Acquire, AcquireOrWait, Release};
        let Operation { name, owner, action } = operation;
        let fence_key = self.space.fence_key(name.stripe());
        let lock_key = self.space.lock_key(name);
        let grace_key = self.space.grace_key(name);
        match (mutation, action) {
            (SimMutation::ReleaseUnowned, Release) => {
                self.store.del(&lock_key, time_us);
            }
            (SimMutation::GraceIgnored, Acquire { .. } | AcquireOrWait { .. })
                if self.is_owned(&grace_key, *owner, time_us) == Some(false) =>
            {
                self.store.del(&grace_key, time_us);
            }
            (SimMutation::ProposalUnclamped, Acquire { proposal, .. } | AcquireOrWait { proposal, .. }) => {
                let drawn =
                    self.found(&fence_key, time_us).and_then(|(value, _)| value.to_string().parse().ok());
                if *proposal > drawn.unwrap_or(0_u64) + 1 {
                    let text = (proposal - 1).to_string();
                    self.store.set(&fence_key, Value::Text(text), None, time_us);
                }
            }
            (
                SimMutation::RevocationIgnored,
                Action::Extend { .. } | Action::Restore { .. } | Action::Grace { .. },
            ) => {
                self.store.del(&self.space.revoked_key(*owner), time_us);
            }
            (SimMutation::StripeUnwritten, Acquire { .. } | AcquireOrWait { .. }) => {
                return Kept::Value(self.found(&fence_key, time_us).map(|(value, _)| value));
            }
            (SimMutation::HandOverInQuarantine, Release) => {
                let until_us = self.store.quarantined_until_us(&self.space);
                self.store.set_quarantined_until_us(&self.space, 0);
                return Kept::Quarantine(until_us);
            }
            (SimMutation::RefreshKeepsExpiry, AcquireOrWait { .. })
                if self.is_owned(&lock_key, *owner, time_us) == Some(true) =>
            {
                if let Some((value, left)) = self.found(&lock_key, time_us) {
                    return Kept::Lock(value, left);
                }
            }
            _ => {}
        }
        Kept::Nothing
    }

    /// Restores the data that a mutation kept.
    fn put_back(&mut self, operation: &Operation, kept: Kept, time_us: u64) {
        match kept {
            Kept::Nothing => {}
            Kept::Value(value) => {
                let key = self.space.fence_key(operation.name.stripe());
                match value {
                    Some(value) => self.store.set(&key, value, None, time_us),
                    None => drop(self.store.del(&key, time_us)),
                }
            }
            Kept::Lock(value, left) => {
                let left_ms = match left {
                    Left::Ms(left_ms) => Some(left_ms),
                    Left::Forever | Left::Nothing => None,
                };
                self.store.set(&self.space.lock_key(&operation.name), value, left_ms, time_us);
            }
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
            (SimMutation::ExtendDeletesGrace, Action::Extend { .. }) if is_granted => {
                let key = self.space.grace_key(name);
                if self.is_owned(&key, *owner, time_us) == Some(true) {
                    self.store.del(&key, time_us);
                }
            }
            (SimMutation::ExtendShortens, Action::Extend { ttl_ms, .. }) if is_granted => {
                let key = self.space.lock_key(name);
                if let Some((value, Left::Ms(_))) = self.found(&key, time_us) {
                    self.store.set(&key, value, Some((*ttl_ms).into()), time_us);
                }
            }
            _ => {}
        }
        reply
    }

    /// Shortens a lock that was handed over, so that it ends before its waiter expects.
    pub(super) fn shorten_given(&mut self, word: &HandOver, time_us: u64) {
        let key = self.space.lock_key(&word.name);
        if let Some((value, Left::Ms(left_ms))) = self.found(&key, time_us) {
            self.store.set(&key, value, Some(left_ms / 2), time_us);
        }
    }

    /// Shortens an owner's lock by `by_ns`.
    pub(crate) fn shorten_lock(&mut self, now: At, operation: &Operation, by_ns: u64) {
        let time_us = self.time_us(now);
        let key = self.space.lock_key(&operation.name);
        if self.is_owned(&key, operation.owner, time_us) == Some(true)
            && let Some((value, Left::Ms(left_ms))) = self.found(&key, time_us)
        {
            let left_ms = left_ms.saturating_sub(by_ns / NS_PER_MS);
            self.store.set(&key, value, Some(left_ms), time_us);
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
