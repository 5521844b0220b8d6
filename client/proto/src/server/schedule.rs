//! Records the starts of scheduled jobs: `schedule.lua` in Rust.

use super::batch::{Batch, Target};
use super::copies::EVICTED;
use super::keyspace::{Left, Value};
use super::locks::LockState;
use crate::FencingToken;
use crate::wire::operation::{Reply, UNCOPIED_START};

impl Batch<'_> {
    pub(super) fn last_start(&mut self, target: &Target, period_ms: u32) -> Reply {
        let key = self.space.started_key(&target.name);
        let copy = self.copies.as_ref().and_then(|copies| copies.job(&key, self.now_ms));
        match (self.keys.left(&key, self.now_ms), copy) {
            (Left::Ms(left_ms @ 1..), _) => return Reply::Held { left_ms },
            (_, Some((Some(text), left_ms @ 1..))) => {
                self.keys.set(&key, Value::Text(text.to_owned()), Some(left_ms), self.now_ms);
                return Reply::Held { left_ms };
            }
            _ if self.has_evicted => self.admission.handle_loss(self.server_time_us, EVICTED),
            _ => {}
        }
        if matches!(copy, Some((None, _)))
            || self.admission.may_have_forgotten(self.server_time_us, period_ms)
        {
            return Reply::Quarantined { left_ms: 0 };
        }
        Reply::Granted { fence: FencingToken::new(0) }
    }

    pub(super) fn record_start(&mut self, target: &Target, period_ms: u32) -> Reply {
        match self.lock_of(target) {
            LockState::Nothing => Reply::Missing,
            LockState::Foreign(reply) => reply,
            LockState::Own(_) => {
                let key = self.space.started_key(&target.name);
                let owner = target.owner.to_string();
                self.keys.set(&key, Value::Text(owner.clone()), Some(period_ms.into()), self.now_ms);
                let mut lacks_copy = false;
                if let Some(copies) = &mut self.copies {
                    let (of, period_ms) = (&mut self.admission.uncopied, u64::from(period_ms));
                    lacks_copy = !copies.add_job(of, key.clone(), Some(owner), period_ms, self.now_ms);
                    copies.add_job(of, format!("{key}@tick"), None, period_ms * 15 / 9, self.now_ms);
                    copies.remove(&format!("{key}@open"));
                }
                self.yes(if lacks_copy { UNCOPIED_START } else { FencingToken::new(0) })
            }
        }
    }
}
