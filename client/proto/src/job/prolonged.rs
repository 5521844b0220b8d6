//! Finds the record of a start that lasts too long, because it was written while the endpoint's clock was ahead.

use super::records::Entry;
use crate::validity::VOTE_MS_MAX;

/// Whether a start lasts longer than any client can have meant. `tick` is the job's `@tick` on the same endpoint.
#[must_use]
pub fn is_prolonged(start: &Entry, tick: Option<&Entry>) -> bool {
    let unmarked_tick = tick.filter(|tick| tick.mark().is_none() && tick.left_ms > start.left_ms);
    let lifetime_ms_max = match (start.mark(), unmarked_tick) {
        // After the period was shortened, that is longer than the period.
        (Some(mark), _) => mark.lifetime_ms,
        // Earlier versions write both at once, and `@tick` lasts at least a tenth of the period longer.
        (None, Some(tick)) => (tick.left_ms - start.left_ms).saturating_mul(10),
        (None, None) => u32::MAX.into(),
    };
    start.left_ms > lifetime_ms_max.saturating_add(VOTE_MS_MAX.into())
}
