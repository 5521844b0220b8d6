//! Records the starts of scheduled jobs: `schedule.lua` in Rust.

use super::batch::{Batch, Target};
use crate::FencingToken;
use crate::wire::operation::{Reply, UNCOPIED_START};

impl Batch<'_> {
    /// The time after which the server has forgotten no record of a job.
    pub(super) fn lost_jobs_us(&mut self) -> u64 {
        if self.has_evicted {
            self.admission.handle_loss();
        }
        self.admission.doubt_until_us().max(self.admission.lost_job_us)
    }

    pub(super) fn last_start(&mut self, target: &Target, period_ms: u32) -> Reply {
        if let Some(start) = self.read_job(&self.space.started_key(&target.name)) {
            return Reply::Held { left_ms: start.left_ms };
        }
        if self.quarantine_ms > 0
            || self.now_us < self.lost_jobs_us().saturating_add(u64::from(period_ms) * 1_000)
        {
            return Reply::Quarantined { left_ms: 0 };
        }
        Reply::Granted { fence: FencingToken::new(0) }
    }

    pub(super) fn record_start(&mut self, target: &Target, period_ms: u32) -> Result<Reply, Reply> {
        self.lock_of(target).own()?;
        let key = self.space.started_key(&target.name);
        let text = format!("{} lifetime={period_ms}", target.owner);
        let has_room = self.write_job(&key, &text, period_ms.into());
        Ok(self.yes(if has_room { FencingToken::new(0) } else { UNCOPIED_START }))
    }
}
