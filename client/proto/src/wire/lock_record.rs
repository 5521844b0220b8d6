//! What `leasehold status` shows of a name on one endpoint: the holder, the remaining time, and the waiters.

use std::sync::Arc;

use crate::fence::{FencingToken, OwnerId};

/// How long an endpoint remembers a revocation, in milliseconds. This covers any lease granted before it. A
/// waiter that does not yet know of its grant can extend the lock once more, so it is two of the longest
/// TTLs.
pub const REVOCATION_MS: u64 = 65_000;

/// One endpoint's record of a name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockRecord {
    /// The lock.
    pub lock: Option<Lock>,
    /// The grace lock: its owner and remaining milliseconds.
    pub grace: Option<(OwnerId, u64)>,
    /// How many clients are waiting for the lock.
    pub waiters: u32,
    /// The reason why the owner may not renew the lock, if an operator has revoked it.
    pub revocation: Option<Arc<str>>,
    /// How the owner's client describes itself.
    pub client: Option<Arc<str>>,
}

/// A lease's lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lock {
    /// The owner.
    pub owner: OwnerId,
    /// The token stored in the lock.
    pub fence: FencingToken,
    /// The remaining milliseconds.
    pub left_ms: u64,
}

impl Lock {
    /// Parses `OWNER:TOKEN`, and the remaining milliseconds. `None` if either is invalid.
    #[must_use]
    pub fn parse(text: &str, left_ms: i64) -> Option<Self> {
        let (owner, token) = text.split_once(':')?;
        let (owner, fence) = (OwnerId::from_hex(owner)?, FencingToken::new(token.parse().ok()?));
        Some(Self { owner, fence, left_ms: left_ms.try_into().ok()? })
    }
}

impl LockRecord {
    /// Whether a lock or a grace lock exists here.
    #[must_use]
    pub const fn exists(&self) -> bool {
        self.lock.is_some() || self.grace.is_some()
    }

    /// The owner of the lock, or else of the grace lock.
    #[must_use]
    pub const fn owner(&self) -> Option<OwnerId> {
        match (self.lock, self.grace) {
            (Some(Lock { owner, .. }), _) | (None, Some((owner, _))) => Some(owner),
            _ => None,
        }
    }

    /// The remaining milliseconds of the lock or the grace lock, whichever is longer.
    #[must_use]
    pub fn left_ms(&self) -> u64 {
        self.lock.map_or(0, |lock| lock.left_ms).max(self.grace.map_or(0, |(_, left_ms)| left_ms))
    }
}

/// The possible holders of a lease, the most likely first, each with the indexes of the endpoints that name
/// it.
///
/// `records` has one entry per endpoint. `None` means that the endpoint did not answer, so it may name
/// anyone. The holder must be named by `majority` endpoints.
#[must_use]
pub fn possible_holders(records: &[Option<LockRecord>], majority: usize) -> Vec<(OwnerId, Vec<usize>)> {
    let mut holders: Vec<(OwnerId, Vec<usize>)> = Vec::new();
    for (place, record) in records.iter().enumerate() {
        let Some(owner) = record.as_ref().and_then(LockRecord::owner) else { continue };
        match holders.iter_mut().find(|(other, _)| *other == owner) {
            Some((_, places)) => places.push(place),
            None => holders.push((owner, vec![place])),
        }
    }
    let silent = records.iter().filter(|record| record.is_none()).count();
    holders.retain(|(_, places)| places.len() + silent >= majority);
    holders.sort_by_key(|(_, places)| std::cmp::Reverse(places.len()));
    holders
}
