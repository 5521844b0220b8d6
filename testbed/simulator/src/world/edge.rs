//! Mutations between a client and its endpoints: calls and replies that are changed on their way.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::engine::{Answer, Ask};
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation::{Action, HandOver, Operation, Reply};
use leasehold_proto::{FencingToken, LeaseName, OwnerId};

use super::World;
use super::bad_limiters::Buckets;
use crate::mutation::SimMutation;
use crate::time::At;

/// How long a waiter stays away after a tie, under one of the mutations.
const AWAY_MS: u64 = 2_000;

/// The state of the mutations for one host. Owners are keyed by the part of the id that differs within the
/// client.
#[derive(Default)]
pub(super) struct Edge {
    owners: BTreeMap<u64, Owner>,
    /// The first owner of each acquisition, keyed by ticket.
    firsts: BTreeMap<u64, OwnerId>,
    pub(super) buckets: Buckets,
    /// The releases that were refused, by endpoint and owner.
    pub(super) refused: BTreeSet<(usize, u64)>,
    /// The name whose waiters stay away, and until when.
    away: Option<(LeaseName, At)>,
}

struct Owner {
    name: LeaseName,
    /// The latest proposal.
    proposal: u64,
    ttl_ms: u32,
    /// The endpoints that replied to it, as bits.
    answered: u32,
    /// The largest token that it received.
    fence: Option<FencingToken>,
    /// The owner id that replaces its own.
    alias: OwnerId,
}

/// A call that was changed.
#[derive(Debug)]
pub(super) struct Changed {
    mutation: SimMutation,
    /// The client's operations.
    operations: Vec<Operation>,
    /// The replies for operations that were not sent, in order.
    told: Vec<Option<Reply>>,
}

impl Changed {
    /// Whether both calls contain the same operations for the same owners.
    pub(super) fn is_repeated_by(&self, newer: &Self) -> bool {
        let is_renewal = |operation: &Operation| matches!(operation.action, Action::Extend { .. });
        self.mutation == SimMutation::OldRoundCounts
            && self.operations.len() == newer.operations.len()
            && self
                .operations
                .iter()
                .zip(&newer.operations)
                .all(|(old, new)| old.owner == new.owner && is_renewal(old) && is_renewal(new))
    }
}

impl Edge {
    fn note(&mut self, operation: &Operation) {
        let (Action::Acquire { ttl_ms, proposal } | Action::AcquireOrWait { ttl_ms, proposal, .. }) =
            operation.action
        else {
            return;
        };
        let own = operation.owner;
        let alias = match operation.action {
            Action::AcquireOrWait { ticket, .. } => *self.firsts.entry(ticket).or_insert(own),
            _ => own,
        };
        let name = operation.name.clone();
        let new = Owner { name, proposal, ttl_ms, answered: 0, fence: None, alias };
        let owner = self.owners.entry(own.attempt()).or_insert(new);
        owner.proposal = proposal;
    }
}

impl World<'_> {
    /// Changes a call, if the mutation affects calls or replies.
    pub(super) fn change_call(
        &mut self,
        mutation: SimMutation,
        host: usize,
        endpoint: usize,
        ask: &mut Ask,
    ) -> Option<Box<Changed>> {
        let Ask::Run { operations, .. } = ask else { return None };
        if !is_about_calls(mutation) {
            return None;
        }
        let asked = std::mem::take(operations);
        let mut told = Vec::with_capacity(asked.len());
        for operation in &asked {
            self.hosts[host].edge.note(operation);
            let reply = self.answer_instead(mutation, host, endpoint, operation);
            if reply.is_none() {
                operations.push(self.change_operation(mutation, host, operation));
            }
            told.push(reply);
        }
        if mutation == SimMutation::RenewalAfterRelease {
            let renewals = asked.iter().filter_map(|operation| self.renewal_after(host, operation));
            operations.extend(renewals.collect::<Vec<_>>());
        }
        Some(Box::new(Changed { mutation, operations: asked, told }))
    }

    /// Puts the error of a host's wall clock into its proposals, although its engine has corrected them.
    pub(super) fn use_raw_clock(&self, host: usize, ask: &mut Ask) {
        let plan = self.hosts[host].plan;
        let (Ask::Run { operations, .. }, true) = (ask, plan.has_raw_clock) else { return };
        for operation in operations {
            if let Action::Acquire { proposal, .. } = &mut operation.action {
                *proposal = proposal.saturating_add_signed(plan.wall_offset_us);
            }
        }
    }

    /// The reply for an operation that is not sent.
    fn answer_instead(
        &mut self,
        mutation: SimMutation,
        host: usize,
        endpoint: usize,
        operation: &Operation,
    ) -> Option<Reply> {
        let has_won = self.has_won(host, operation);
        let edge = &self.hosts[host].edge;
        let owner = edge.owners.get(&operation.owner.attempt());
        let has_answered = owner.is_some_and(|owner| owner.answered & (1 << endpoint) != 0);
        match (mutation, operation.action) {
            (SimMutation::NoRaise, Action::AdvanceToken { fence }) => Some(Reply::Granted { fence }),
            (SimMutation::NoUndo, Action::Release) if !has_won => Some(Reply::Missing),
            (SimMutation::NoUndoForUnknown, Action::Release) if !has_won && !has_answered => {
                Some(Reply::Missing)
            }
            (SimMutation::RefusedReleaseForgotten, Action::Release) => {
                edge.refused.contains(&(endpoint, operation.owner.attempt())).then_some(Reply::Missing)
            }
            (SimMutation::TiedWaiterStaysAway, Action::Release) => {
                let is_tied = !has_won && owner.is_some_and(|owner| owner.fence.is_some());
                if is_tied && self.names.contains(&operation.name) {
                    self.hosts[host].edge.away = Some((operation.name.clone(), self.now.plus_ms(AWAY_MS)));
                }
                None
            }
            (SimMutation::TiedWaiterStaysAway, Action::AcquireOrWait { ttl_ms, .. }) => {
                let is_away = |(name, until): &(LeaseName, At)| *name == operation.name && self.now < *until;
                edge.away.as_ref().is_some_and(is_away).then_some(Reply::Held { left_ms: ttl_ms.into() })
            }
            (_, Action::Extend { .. } | Action::Grace { .. }) => self
                .holds_back(mutation, host, endpoint, operation.owner)
                .then(|| Reply::Refused("its renewal has to wait".into())),
            _ => None,
        }
    }

    /// Whether the operation's owner has won a lease.
    fn has_won(&self, host: usize, operation: &Operation) -> bool {
        let this = &self.hosts[host];
        let fence = this.edge.owners.get(&operation.owner.attempt()).and_then(|owner| owner.fence);
        let is_it = |lease: &super::lease::Lease| match &lease.outcome {
            Some(Ok(won)) => self.names[lease.name] == operation.name && Some(*won) == fence,
            _ => false,
        };
        this.leases.values().any(is_it)
    }

    fn change_operation(&self, mutation: SimMutation, host: usize, operation: &Operation) -> Operation {
        let mut operation = operation.clone();
        if mutation == SimMutation::OwnerPerAcquisition
            && let Some(owner) = self.hosts[host].edge.owners.get(&operation.owner.attempt())
        {
            operation.owner = owner.alias;
        }
        operation
    }

    /// The renewal that the mutation `RenewalAfterRelease` adds after a release.
    fn renewal_after(&self, host: usize, operation: &Operation) -> Option<Operation> {
        if operation.action != Action::Release || !self.has_won(host, operation) {
            return None;
        }
        let owner = self.hosts[host].edge.owners.get(&operation.owner.attempt())?;
        let action = Action::Restore { ttl_ms: owner.ttl_ms, fence: owner.fence? };
        Some(Operation { action, ..operation.clone() })
    }

    /// Changes the reply to a changed call into what the client expects.
    pub(super) fn change_answer(
        &mut self,
        host: usize,
        endpoint: usize,
        sent: At,
        changed: &Changed,
        answer: &mut Answer,
    ) {
        let Answer::Run(Ok(BatchReply::Done { server_time_us, replies })) = answer else { return };
        let mut ran = std::mem::take(replies).into_iter();
        for (operation, told) in changed.operations.iter().zip(&changed.told) {
            let reply = told.clone().or_else(|| ran.next()).unwrap_or(Reply::Missing);
            replies.push(self.change_reply(changed.mutation, host, endpoint, sent, operation, reply));
        }
        if changed.mutation == SimMutation::OldRoundCounts {
            *server_time_us = Some(self.servers[endpoint].time_us(self.now));
        }
    }

    fn change_reply(
        &mut self,
        mutation: SimMutation,
        host: usize,
        endpoint: usize,
        sent: At,
        operation: &Operation,
        reply: Reply,
    ) -> Reply {
        let owner = self.hosts[host].edge.owners.get_mut(&operation.owner.attempt());
        let known = owner.and_then(|owner| {
            owner.answered |= 1 << endpoint;
            if let Reply::Granted { fence } = reply {
                owner.fence = owner.fence.max(Some(fence));
            }
            owner.fence
        });
        let is_granted = matches!(reply, Reply::Granted { .. });
        let is_release = operation.action == Action::Release;
        match (mutation, known) {
            (SimMutation::MajorityOfOne, Some(fence)) if !is_release => return Reply::Granted { fence },
            (SimMutation::DeadlineFromReply, _) if is_granted => {
                // It makes no difference whether the holder believes too long or its lock ends too early.
                let late_ns = self.now.ns_since(sent);
                self.servers[endpoint].shorten_lock(self.now, operation, late_ns);
            }
            _ => {}
        }
        match reply {
            Reply::Waiting { left_ms, ahead, .. } if mutation == SimMutation::NobodyFar => {
                Reply::Waiting { left_ms, ahead, is_far: false }
            }
            reply => reply,
        }
    }

    /// Changes a hand-over on its way to a client.
    pub(super) fn change_hand_over(&mut self, mutation: SimMutation, host: usize, word: &mut HandOver) {
        let edge = &self.hosts[host].edge;
        match mutation {
            SimMutation::HandOverForNewest => {
                if let Some(owner) = edge.owners.get(&word.owner.attempt()) {
                    word.proposal = owner.proposal;
                }
            }
            SimMutation::OwnerPerAcquisition => {
                let is_it =
                    |(_, owner): &(&u64, &Owner)| owner.alias == word.owner && owner.name == word.name;
                let asking = edge.owners.iter().filter(is_it);
                if let Some((attempt, _)) = asking.max_by_key(|(_, owner)| owner.proposal) {
                    word.owner = OwnerId::of(word.owner.client(), *attempt);
                }
            }
            _ => {}
        }
    }
}

const fn is_about_calls(mutation: SimMutation) -> bool {
    matches!(
        mutation,
        SimMutation::MajorityOfOne
            | SimMutation::NoRaise
            | SimMutation::OwnerPerAcquisition
            | SimMutation::NoUndoForUnknown
            | SimMutation::NoUndo
            | SimMutation::OldRoundCounts
            | SimMutation::DeadlineFromReply
            | SimMutation::RenewalAfterRelease
            | SimMutation::LimiterDrained
            | SimMutation::LongLeasesStarved
            | SimMutation::NoCatchingUp
            | SimMutation::MarginSpent
            | SimMutation::RenewalsBehindAcquisitions
            | SimMutation::HandOverForNewest
            | SimMutation::TiedWaiterStaysAway
            | SimMutation::RefusedReleaseForgotten
            | SimMutation::NobodyFar
    )
}
