//! The operations of a batch: `{locks,acquire_release}.lua` in Rust. Each returns what the Lua function of
//! the same name returns, and reads and writes in the same order.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::admission::AdmissionRecord;
use super::keyspace::{Keyspace, Left, Value, WrongType};
use crate::validity;
use crate::wire::operation::{Action, HandOver, Operation, Reply};
use crate::{ClientId, FencingToken, LeaseName, OwnerId, Space};

/// The largest accepted difference between a proposal and the endpoint's clock.
const PROPOSAL_SLACK_US: u64 = 1_000_000;
/// Tokens stay below 2^53, up to which Lua numbers are exact.
const TOKEN_END: u64 = 1 << 53;

/// The parts of a server that a batch reads and writes.
pub(super) struct Batch<'a> {
    pub(super) keys: &'a mut Keyspace,
    pub(super) notifications: &'a mut Notifications,
    pub(super) space: &'a Space,
    pub(super) admission: &'a mut AdmissionRecord,
    /// Why the server may not vote. Releases still run.
    pub(super) trouble: Option<&'static str>,
    pub(super) server_time_us: u64,
    pub(super) now_ms: u64,
    pub(super) quarantine_ms: u64,
    ttl_ms_max: u32,
}

/// Who holds a lock. `Foreign` has the reply for the caller.
enum LockState<Own> {
    Nothing,
    Own(Own),
    Foreign(Reply),
}

/// The keys of one operation.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) name: LeaseName,
    pub(super) lock: String,
    pub(super) grace: String,
    pub(super) fence: String,
    pub(super) queue: String,
    pub(super) owner: OwnerId,
}

/// Clients that listen, and notifications for them.
#[derive(Clone, Debug, Default)]
pub(super) struct Notifications {
    pub(super) listeners: BTreeSet<ClientId>,
    pub(super) hand_overs: VecDeque<HandOver>,
}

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

/// The reason why an operation was refused. It has written nothing.
pub(super) struct OperationError(pub(super) Arc<str>);

fn refuse<T>(reason: impl Into<Arc<str>>) -> Result<T, OperationError> {
    Err(OperationError(reason.into()))
}

impl From<WrongType> for OperationError {
    fn from(WrongType: WrongType) -> Self {
        Self("WRONGTYPE Operation against a key holding the wrong kind of value".into())
    }
}

impl<'a> Batch<'a> {
    pub(super) fn new(
        keys: &'a mut Keyspace,
        notifications: &'a mut Notifications,
        space: &'a Space,
        admission: &'a mut AdmissionRecord,
        trouble: Option<&'static str>,
        server_time_us: u64,
    ) -> Self {
        let quarantine_ms = admission.quarantine_left_ms(server_time_us);
        let ttl_ms_max = admission.ttl_ms();
        let now_ms = server_time_us / 1_000;
        Self {
            keys,
            notifications,
            space,
            admission,
            trouble,
            server_time_us,
            now_ms,
            quarantine_ms,
            ttl_ms_max,
        }
    }

    pub(super) fn run(&mut self, operation: &Operation) -> Result<Reply, OperationError> {
        let Operation { name, owner, action } = operation;
        let target = Target {
            name: name.clone(),
            queue: self.space.queue_key(name),
            lock: self.space.lock_key(name),
            grace: self.space.grace_key(name),
            fence: self.space.fence_key(name.stripe()),
            owner: *owner,
        };
        if matches!(action, Action::Extend { .. } | Action::Restore { .. } | Action::Grace { .. })
            && let Ok(Some(reason)) = self.keys.text(&self.space.revoked_key(*owner), self.now_ms)
        {
            return Ok(Reply::Revoked(reason.into()));
        }
        let ttl_ms_max = self.ttl_ms_max;
        match *action {
            Action::Acquire { ttl_ms, .. }
            | Action::AcquireOrWait { ttl_ms, .. }
            | Action::Extend { ttl_ms, .. }
            | Action::Restore { ttl_ms, .. }
            | Action::Grace { ttl_ms }
                if ttl_ms > ttl_ms_max =>
            {
                Ok(Reply::TtlTooLong { max_ms: ttl_ms_max.into() })
            }
            Action::Acquire { ttl_ms, proposal } => self.acquire(&target, ttl_ms, proposal, None),
            Action::AcquireOrWait { ttl_ms, proposal, ticket } => {
                self.acquire(&target, ttl_ms, proposal, Some(ticket))
            }
            Action::Extend { ttl_ms, fence } => self.extend(&target, ttl_ms, fence),
            Action::Restore { ttl_ms, fence } => {
                let reply = self.restore(&target, ttl_ms, fence)?;
                if matches!(reply, Reply::Held { .. }) {
                    self.claim(&target, ttl_ms, fence);
                }
                Ok(reply)
            }
            Action::AdvanceToken { fence } => self.advance_token(&target, fence),
            Action::Grace { ttl_ms } => self.grace(&target, ttl_ms),
            Action::Validate => self.validate(&target),
            Action::LastStart { period_ms } => Ok(self.last_start(&target, period_ms)),
            Action::RecordStart { period_ms } => Ok(self.record_start(&target, period_ms)),
            Action::Release => self.release(&target),
        }
    }

    /// Acquires a lock. With a ticket, the caller joins the wait queue if the lock is held.
    fn acquire(
        &mut self,
        target: &Target,
        ttl_ms: u32,
        proposal: u64,
        ticket: Option<u64>,
    ) -> Result<Reply, OperationError> {
        if self.quarantine_ms > 0 {
            return Ok(Reply::Quarantined { left_ms: self.quarantine_ms });
        }
        let place = self.place_of(proposal, ticket.unwrap_or(proposal));
        let stripe = target.name.stripe();
        let request = ticket.map(|_| WaiterRequest {
            owner: target.owner,
            proposal,
            stripe,
            provisional_ttl_ms: validity::provisional_ttl_ms(ttl_ms),
        });
        if let LockState::Foreign(reply) = self.grace_of(target)? {
            return Ok(self.held(target, reply, place, request));
        }
        if self.admission.has_queue(&target.name, self.server_time_us)
            && let Some(left_ms) = self.grant_waiter(target, place)
        {
            return Ok(self.held(target, Reply::Held { left_ms }, place, request));
        }
        Ok(match self.lock_of(target) {
            LockState::Own(held) => {
                // A waiter that repeats its request counts its deadline from this one, so the lock must last
                // a full TTL.
                if request.is_some() {
                    self.keys.prolong(&target.lock, ttl_ms.into(), self.now_ms);
                }
                Reply::Granted { fence: held.token(target)? }
            }
            LockState::Foreign(reply) => self.held(target, reply, place, request),
            LockState::Nothing => {
                let fence = self.next_token(&target.fence, proposal)?;
                let value = Value::Text(target.value(fence));
                self.keys.set(&target.lock, value, Some(ttl_ms.into()), self.now_ms);
                self.write_stripe(target, fence);
                Reply::Granted { fence }
            }
        })
    }

    fn extend(&mut self, target: &Target, ttl_ms: u32, fence: FencingToken) -> Result<Reply, OperationError> {
        let held = match self.lock_of(target) {
            LockState::Nothing => return Ok(Reply::Missing),
            LockState::Foreign(reply) => return Ok(reply),
            LockState::Own(held) => held,
        };
        // A token in a lock was written to its stripe in the same step.
        let drawn = if held.0 == Some(fence.get()) { fence.get() } else { self.drawn(target)? };
        self.keys.prolong(&target.lock, ttl_ms.into(), self.now_ms);
        self.lift_stripe(target, drawn, fence);
        Ok(self.yes(fence))
    }

    pub(super) fn restore(
        &mut self,
        target: &Target,
        ttl_ms: u32,
        fence: FencingToken,
    ) -> Result<Reply, OperationError> {
        if let LockState::Foreign(reply) = self.grace_of(target)? {
            return Ok(reply);
        }
        let drawn = self.drawn(target)?;
        if self.keys.set_if_free(&target.lock, target.value(fence), ttl_ms.into(), self.now_ms) {
            self.lift_stripe(target, drawn, fence);
            return Ok(self.yes(fence));
        }
        self.extend(target, ttl_ms, fence)
    }

    fn advance_token(&mut self, target: &Target, fence: FencingToken) -> Result<Reply, OperationError> {
        let drawn = self.drawn(target)?;
        Ok(match self.lock_of(target) {
            LockState::Nothing => Reply::Missing,
            LockState::Foreign(reply) => reply,
            LockState::Own(held) if held.token(target)? > fence => Reply::Superseded,
            LockState::Own(_) => {
                self.keys.replace(&target.lock, target.value(fence));
                self.lift_stripe(target, drawn, fence);
                self.yes(fence)
            }
        })
    }

    fn grace(&mut self, target: &Target, ttl_ms: u32) -> Result<Reply, OperationError> {
        if let LockState::Foreign(reply) = self.lock_of(target) {
            return Ok(reply);
        }
        if let LockState::Foreign(reply) = self.grace_of(target)? {
            return Ok(reply);
        }
        let left_ms = match self.keys.left(&target.grace, self.now_ms) {
            Left::Ms(left_ms) => left_ms,
            Left::Forever | Left::Nothing => 0,
        };
        let ttl_ms = left_ms.max(ttl_ms.into());
        let owner = Value::Text(target.owner.to_string());
        self.keys.set(&target.grace, owner, Some(ttl_ms), self.now_ms);
        let until_us = &mut self.admission.grace_until_us;
        *until_us = (*until_us).max(self.server_time_us + (ttl_ms + 1_000) * 1_000);
        self.admission.update_plain();
        Ok(self.yes(FencingToken::new(0)))
    }

    fn validate(&self, target: &Target) -> Result<Reply, OperationError> {
        match self.lock_of(target) {
            LockState::Own(held) => return Ok(self.yes(held.token(target)?)),
            LockState::Foreign(reply) => return Ok(reply),
            LockState::Nothing => {}
        }
        Ok(match self.grace_of(target)? {
            LockState::Nothing => Reply::Missing,
            LockState::Own(()) => self.yes(FencingToken::new(0)),
            LockState::Foreign(reply) => reply,
        })
    }

    fn release(&mut self, target: &Target) -> Result<Reply, OperationError> {
        let own_grace = matches!(self.grace_of(target)?, LockState::Own(()));
        if own_grace {
            self.keys.remove(&target.grace, self.now_ms);
        }
        let lock = self.lock_of(target);
        let own = matches!(lock, LockState::Own(_));
        if own {
            self.keys.remove(&target.lock, self.now_ms);
        }
        if self.admission.has_queue(&target.name, self.server_time_us) {
            self.leave(target);
            // An undo that freed nothing must not grant the lock to a waiter.
            if own || own_grace && matches!(lock, LockState::Nothing) {
                self.hand_over(target, None);
            }
        }
        Ok(match lock {
            _ if own || own_grace => Reply::Released,
            LockState::Foreign(reply) => reply,
            _ => Reply::Missing,
        })
    }

    fn last_start(&self, target: &Target, period_ms: u32) -> Reply {
        match self.keys.left(&self.space.started_key(&target.name), self.now_ms) {
            Left::Ms(left_ms) if left_ms > 0 => Reply::Held { left_ms },
            _ if self.admission.may_have_forgotten(self.server_time_us, period_ms) => {
                Reply::Quarantined { left_ms: 0 }
            }
            _ => Reply::Granted { fence: FencingToken::new(0) },
        }
    }

    fn record_start(&mut self, target: &Target, period_ms: u32) -> Reply {
        match self.lock_of(target) {
            LockState::Nothing => Reply::Missing,
            LockState::Foreign(reply) => reply,
            LockState::Own(_) => {
                let key = self.space.started_key(&target.name);
                let owner = target.owner.to_string();
                self.keys.set(&key, Value::Text(owner), Some(period_ms.into()), self.now_ms);
                self.yes(FencingToken::new(0))
            }
        }
    }

    /// A positive reply. In quarantine, the operation has run, but the reply is not a vote.
    fn yes(&self, fence: FencingToken) -> Reply {
        match self.quarantine_ms {
            0 => Reply::Granted { fence },
            left_ms => Reply::Quarantined { left_ms },
        }
    }

    /// Who holds the lock.
    fn lock_of(&self, target: &Target) -> LockState<Held> {
        let held = match self.keys.text(&target.lock, self.now_ms) {
            Ok(None) => return LockState::Nothing,
            Ok(Some(held)) => held,
            Err(WrongType) => return LockState::Foreign(Reply::NotALock),
        };
        let own = held.strip_prefix(&target.owner.to_string()).and_then(|rest| rest.strip_prefix(':'));
        match (own, self.keys.left(&target.lock, self.now_ms)) {
            (Some(token), _) => LockState::Own(Held(token.parse().ok())),
            (None, Left::Ms(left_ms)) => LockState::Foreign(Reply::Held { left_ms }),
            (None, Left::Forever | Left::Nothing) => LockState::Foreign(Reply::NotALock),
        }
    }

    /// Who holds the grace lock. One without an expiry was written by hand, and counts as held for the
    /// longest TTL.
    fn grace_of(&self, target: &Target) -> Result<LockState<()>, OperationError> {
        if self.server_time_us >= self.admission.grace_until_us {
            return Ok(LockState::Nothing);
        }
        let Some(found) = self.keys.text(&target.grace, self.now_ms)? else {
            return Ok(LockState::Nothing);
        };
        if found == target.owner.to_string() {
            return Ok(LockState::Own(()));
        }
        let left_ms = match self.keys.left(&target.grace, self.now_ms) {
            Left::Ms(left_ms) => left_ms,
            Left::Forever | Left::Nothing => self.ttl_ms_max.into(),
        };
        Ok(LockState::Foreign(Reply::Held { left_ms }))
    }

    /// The largest token drawn from the stripe.
    fn drawn(&self, target: &Target) -> Result<u64, OperationError> {
        self.drawn_from(&target.fence)
    }

    fn drawn_from(&self, key: &str) -> Result<u64, OperationError> {
        let Some(text) = self.keys.text(key, self.now_ms)? else {
            return Ok(0);
        };
        let no_token =
            |_| OperationError(format!("key {key} does not hold a token; restore or delete it").into());
        text.parse().map_err(no_token)
    }

    /// The token for an acquire with this proposal.
    pub(super) fn next_token(&self, key: &str, proposal: u64) -> Result<FencingToken, OperationError> {
        let earliest = self.server_time_us.saturating_sub(PROPOSAL_SLACK_US);
        let latest = self.server_time_us.saturating_add(PROPOSAL_SLACK_US);
        let token = self.drawn_from(key)?.saturating_add(1).max(proposal.clamp(earliest, latest));
        if token >= TOKEN_END {
            return refuse(format!("key {key} has run out of tokens"));
        }
        Ok(FencingToken::new(token))
    }

    /// Raises the stripe, so that every token drawn later is larger than `fence`.
    fn lift_stripe(&mut self, target: &Target, drawn: u64, fence: FencingToken) {
        if drawn < fence.get() {
            self.write_stripe(target, fence);
        }
    }

    fn write_stripe(&mut self, target: &Target, fence: FencingToken) {
        self.keys.set(&target.fence, Value::Text(fence.to_string()), None, self.now_ms);
    }
}

impl Target {
    /// The value of the owner's lock.
    fn value(&self, fence: FencingToken) -> String {
        format!("{}:{fence}", self.owner)
    }
}

/// The token in the caller's own lock. `None` if the text after the owner is not a number.
struct Held(Option<u64>);

impl Held {
    fn token(&self, target: &Target) -> Result<FencingToken, OperationError> {
        let no_token =
            || OperationError(format!("key {} does not hold a token; delete it", target.lock).into());
        self.0.map(FencingToken::new).ok_or_else(no_token)
    }
}
