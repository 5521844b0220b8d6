//! Outcomes that somebody reports who does not hold the request: a webhook, a person, or an earlier holder.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Engine;
use crate::db::OnceDb;
use crate::error::{EngineError, RunError};
use crate::key::RecordId;
use crate::record::{
    Decision, LateEffect, Reply, Request, decide, look, note_late_effect, recorded, recorded_effect,
};
use crate::work::Work;

impl<D: OnceDb, W: Work<D>> Engine<D, W> {
    /// Records a decision by key, and carries it out if nobody else is working on the request. If the decision
    /// is too late, returns the state of the request.
    pub(crate) async fn decide(
        self: &Arc<Self>,
        id: &RecordId,
        decision: Decision,
    ) -> Result<Option<Reply>, RunError> {
        let database = |source| RunError::Database { key: id.key.clone(), source };
        let not_found = || RunError::NotFound { key: id.key.clone() };
        let is_recorded = match decision {
            Decision::Effect(effect) => self.record_effect(id, &effect).await,
            other => decide(self.alone(), W::NAME, &id.key, other).await,
        };
        let is_recorded = is_recorded.map_err(database)?;
        let request = recorded(self.alone(), id).await.map_err(database)?.ok_or_else(not_found)?;
        if !is_recorded {
            let found = look(self.alone(), &request).await.map_err(database)?;
            return found.ok_or_else(not_found).map(Some);
        }
        // If this fails, the reconciler continues.
        if let Err(error) = self.advance_recorded(&request).await {
            tracing::warn!(work = W::NAME, key = %id.key, %error, "the decision is recorded, but not carried out yet");
        }
        Ok(None)
    }

    /// Records the effect as a decision. A later holder has registered, and may not know the effect.
    pub(super) async fn report_effect(
        &self,
        request: &Request,
        effect: String,
    ) -> Result<Reply, EngineError> {
        self.record_effect(&request.id, &effect).await?;
        Ok(self.look(request).await?)
    }

    /// Records an effect as a decision, and reports it if the request should not have it. Returns `false` if the
    /// request is finished.
    async fn record_effect(&self, id: &RecordId, effect: &str) -> Result<bool, sqlx::Error> {
        // An unfinished request may have an effect too, such as a paid order for goods that are sold out.
        let first = recorded_effect(&self.store, id).await?;
        let decision = Decision::Effect(effect.to_owned());
        let is_recorded = decide(self.alone(), W::NAME, &id.key, decision).await?;
        let late = if is_recorded {
            let other = first.filter(|first| !Self::is_same_effect(first, effect));
            other.map_or(LateEffect::Known, LateEffect::Second)
        } else {
            note_late_effect(&self.store, id, effect, Self::is_same_effect).await?
        };
        let counter = match &late {
            LateEffect::Known => return Ok(is_recorded),
            LateEffect::AfterRefusal => {
                tracing::error!(work = W::NAME, key = %id.key, effect, "the request was refused, but took effect outside");
                &self.counters.late_effects
            }
            LateEffect::Second(first) => {
                tracing::error!(work = W::NAME, key = %id.key, effect, first, "the request took effect outside a second time");
                &self.counters.late_effects
            }
            LateEffect::Unverified => {
                tracing::warn!(
                    work = W::NAME,
                    key = %id.key,
                    effect,
                    "an effect was reported for a request whose own effect is no longer stored; it may be the first one again, \
                     or a second one: check with the outside party"
                );
                &self.counters.unverified_effects
            }
        };
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(is_recorded)
    }

    /// Whether two stored effects are the same. Another release may have written them, so they may be unreadable.
    fn is_same_effect(first: &str, second: &str) -> bool {
        // `()` and `None` do not tell one effect from another.
        if first == "null" || second == "null" {
            return true;
        }
        match (serde_json::from_str(first), serde_json::from_str(second)) {
            (Ok(first), Ok(second)) => W::is_same_effect(&first, &second),
            _ => first == second,
        }
    }
}
