//! Records the starts of scheduled jobs: `schedule.lua` in Rust.

use super::batch::{Batch, Target};
use super::keyspace::{Left, Value};
use super::locks::LockState;
use crate::FencingToken;
use crate::wire::operation::Reply;

impl Batch<'_> {
    pub(super) fn last_start(&self, target: &Target, period_ms: u32) -> Reply {
        match self.keys.left(&self.space.started_key(&target.name), self.now_ms) {
            Left::Ms(left_ms) if left_ms > 0 => Reply::Held { left_ms },
            _ if self.admission.may_have_forgotten(self.server_time_us, period_ms) => {
                Reply::Quarantined { left_ms: 0 }
            }
            _ => Reply::Granted { fence: FencingToken::new(0) },
        }
    }

    pub(super) fn record_start(&mut self, target: &Target, period_ms: u32) -> Reply {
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
}
