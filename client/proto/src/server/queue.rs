//! The wait queue and hand-overs: `queue.lua` in Rust. It decides who may take a free lock, and
//! which waiter is granted it.

use super::batch::{Batch, Target};
use super::keyspace::Value;
use super::record::Claim;
use crate::attempt::waiting::{QUEUE_LEN_MAX, QUEUE_MS, TICKET_AGE_US_MAX, TICKET_SLACK_US};
use crate::wire::operation::{HandOver, Reply};
use crate::{ClientId, FencingToken, LeaseName, OwnerId};

/// What an endpoint stores of a waiter.
#[derive(Clone, Copy)]
pub(super) struct WaiterRequest {
    pub(super) owner: OwnerId,
    pub(super) proposal: u64,
    pub(super) stripe: u32,
    /// The TTL of the lock when it is granted.
    pub(super) provisional_ttl_ms: u32,
}

impl WaiterRequest {
    pub(super) fn text(self) -> String {
        let Self { owner, proposal, stripe, provisional_ttl_ms } = self;
        format!("{owner} {proposal} {stripe} {provisional_ttl_ms}")
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(' ');
        let owner = OwnerId::from_hex(parts.next()?)?;
        let proposal = parts.next()?.parse().ok()?;
        let stripe = parts.next()?.parse().ok()?;
        let provisional_ttl_ms = parts.next()?.parse().ok()?;
        parts.next().is_none().then_some(Self { owner, proposal, stripe, provisional_ttl_ms })
    }
}

impl Batch<'_> {
    /// A client's position in the queue, from how long it has waited. If the client's clock is wrong, the
    /// position is corrected.
    pub(super) fn place_of(&self, proposal: u64, ticket: u64) -> u64 {
        let time_us = i128::from(self.server_time_us);
        let slack = i128::from(TICKET_SLACK_US);
        let proposed = i128::from(proposal);
        let clamped = proposed.clamp(time_us - slack, time_us + slack);
        let place = i128::from(ticket) - proposed + clamped;
        let earliest = (time_us - i128::from(TICKET_AGE_US_MAX)).max(0);
        u64::try_from(place.clamp(earliest, time_us + slack)).unwrap_or_default()
    }

    /// The reply for a lock that is held. A caller with a request joins the queue.
    pub(super) fn held(
        &mut self,
        target: &Target,
        reply: Reply,
        place: u64,
        request: Option<WaiterRequest>,
    ) -> Reply {
        match (&reply, request) {
            (Reply::Held { left_ms }, Some(request)) => {
                let left_ms = (*left_ms).min(u32::MAX.into());
                self.enqueue(target, place, request).map_or(reply, |ahead| Reply::Waiting { left_ms, ahead })
            }
            _ => reply,
        }
    }

    /// Adds or moves a waiter in the queue, and stores its request. Returns the number of waiters ahead of
    /// it, or `None` if the queue is full or the key has another type.
    fn enqueue(&mut self, target: &Target, place: u64, request: WaiterRequest) -> Option<u32> {
        let client = target.owner.client();
        let now_ms = self.now_ms;
        let added = self.keys.queue_add(&target.queue, place, client, now_ms).ok()?;
        self.remember_queue(&target.name);
        self.keys.expire(&target.queue, QUEUE_MS.into(), now_ms);
        let is_full =
            |this: &mut Self| added && this.keys.queue_len(&target.queue, now_ms) > QUEUE_LEN_MAX as usize;
        if !added || is_full(self) {
            self.remove_gone(target, |rank| rank.checked_add(1));
            self.remove_gone(target, |rank| rank.checked_sub(1));
        }
        if is_full(self) {
            self.keys.queue_pop_last(&target.queue, now_ms);
        }
        let ahead = self.keys.queue_rank(&target.queue, client, now_ms)?;
        let key = self.space.waiter_key(client, &target.name);
        let lasts_ms = u64::from(request.provisional_ttl_ms / 2).max(1);
        self.keys.set(&key, Value::Text(request.text()), Some(lasts_ms), now_ms);
        u32::try_from(ahead).ok()
    }

    /// Removes the caller's neighbours on one side whose requests have expired, up to the first one that still waits.
    fn remove_gone(&mut self, target: &Target, beside: impl Fn(usize) -> Option<usize>) {
        let (queue, now_ms) = (&target.queue, self.now_ms);
        while let Some(rank) = self.keys.queue_rank(queue, target.owner.client(), now_ms).and_then(&beside)
            && let Some(client) = self.keys.queue_at(queue, rank, now_ms)
            && !matches!(self.keys.text(&self.space.waiter_key(client, &target.name), now_ms), Ok(Some(_)))
        {
            self.keys.queue_remove(queue, client, now_ms);
        }
    }

    fn remember_queue(&mut self, name: &LeaseName) {
        let until_us = self.server_time_us + (u64::from(QUEUE_MS) + 1_000) * 1_000;
        self.admission.remember_queue(name, until_us);
    }

    /// Leaves the claim of a holder that has found another owner's lock. Of two claims, the later lease's stays.
    pub(super) fn claim(&mut self, target: &Target, ttl_ms: u32, fence: FencingToken) {
        self.remember_queue(&target.name);
        let other = self.admission.claim_on(&target.name, self.server_time_us);
        if other.is_none_or(|other| other.fence <= fence) {
            let until_us = self.server_time_us + u64::from(ttl_ms) * 1_000;
            self.admission
                .queued
                .insert(target.name.clone(), Some(Claim { owner: target.owner, fence, until_us }));
        }
    }

    /// Grants the free lock to the holder that has claimed it. Returns whether it got the lock.
    fn grant_claim(&mut self, target: &Target) -> bool {
        let claim = self.admission.claim_on(&target.name, self.server_time_us);
        let Some(Claim { owner, fence, until_us }) = claim else { return false };
        self.admission.queued.insert(target.name.clone(), None);
        let left_ms = u32::try_from((until_us - self.server_time_us) / 1_000).unwrap_or(u32::MAX);
        let left_ms = left_ms.min(self.admission.ttl_ms());
        let restored = self.restore(&Target { owner, ..target.clone() }, left_ms, fence);
        matches!(restored, Ok(Reply::Granted { .. }))
    }

    /// Grants the free lock to the first waiter that listens, and notifies it. Returns the TTL of that waiter's lock.
    /// The lock stays free if the first waiter is the asker itself, or has waited for less time than the asker. A
    /// release has no asker, and serves a claim first.
    pub(super) fn hand_over(&mut self, target: &Target, asker: Option<(ClientId, u64)>) -> Option<u64> {
        let any_grace = self.server_time_us < self.admission.grace_until_us;
        let has_grace = any_grace && self.keys.exists(&target.grace, self.now_ms);
        if self.quarantine_ms > 0 || self.trouble.is_some() || has_grace {
            return None;
        }
        if asker.is_none() && self.grant_claim(target) {
            return None;
        }
        for _ in 0..QUEUE_LEN_MAX {
            let Some((place, client)) = self.keys.queue_first(&target.queue, self.now_ms) else {
                if self.admission.claim_on(&target.name, self.server_time_us).is_none() {
                    self.admission.forget_queue(&target.name);
                }
                return None;
            };
            let own = asker.is_some_and(|(asker, _)| asker == client);
            if !own && asker.is_some_and(|(_, asked)| asked <= place) {
                return None;
            }
            self.keys.queue_remove(&target.queue, client, self.now_ms);
            let request = self.keys.take_text(&self.space.waiter_key(client, &target.name), self.now_ms);
            if own {
                return None;
            }
            let given = request
                .and_then(|text| WaiterRequest::parse(&text))
                .and_then(|request| self.give(target, request));
            if given.is_some() {
                return given;
            }
        }
        None
    }

    fn give(&mut self, target: &Target, request: WaiterRequest) -> Option<u64> {
        let WaiterRequest { owner, proposal, stripe, provisional_ttl_ms } = request;
        if !self.notifications.listeners.contains(&owner.client()) {
            return None;
        }
        let fence_key = self.space.fence_key(stripe);
        let fence = self.next_token(&fence_key, proposal).ok()?;
        self.write_stripe(&fence_key, fence);
        let lock = Value::Text(format!("{owner}:{fence}"));
        self.keys.set(&target.lock, lock, Some(provisional_ttl_ms.into()), self.now_ms);
        self.note_lock(&target.lock, provisional_ttl_ms.into());
        let name = target.name.clone();
        let member = self.admission.voter().unwrap_or_default().into();
        self.notifications.hand_overs.push_back(HandOver { name, owner, proposal, fence, member });
        Some(provisional_ttl_ms.into())
    }

    /// If another client has waited longer than the caller, grants it the free lock and returns its TTL.
    pub(super) fn grant_waiter(&mut self, target: &Target, place: u64) -> Option<u64> {
        // If the lock is held, the caller finds out by itself.
        if !self.keys.exists(&target.queue, self.now_ms) || self.keys.exists(&target.lock, self.now_ms) {
            return None;
        }
        self.hand_over(target, Some((target.owner.client(), place)))
    }

    /// Removes an owner's request from the queue, and its claim.
    pub(super) fn leave(&mut self, target: &Target) {
        if let Some(claim) = self.admission.queued.get_mut(&target.name) {
            claim.take_if(|claim| claim.owner == target.owner);
        }
        let client = target.owner.client();
        let key = self.space.waiter_key(client, &target.name);
        let request = self.keys.text(&key, self.now_ms).ok().flatten();
        if request.is_some_and(|text| text.starts_with(&format!("{} ", target.owner))) {
            self.keys.remove(&key, self.now_ms);
            self.keys.queue_remove(&target.queue, client, self.now_ms);
        }
    }
}
