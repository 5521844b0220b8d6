//! Effects that are reported for a finished request, and what they mean.

use super::{own_or_erased, statement, with};
use crate::db::{OnceDb, Store};
use crate::key::{RecordId, salted};

/// The start of the problem of a request with two effects.
const TWICE: &str = "took effect a second time: ";
/// The start of the problem of a remembered key for which an effect was reported.
const AFTER_EXPIRY: &str = "an effect with this hash was reported after the request had expired: ";

/// What it means if an effect is reported that the request should not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LateEffect {
    /// It was reported before.
    Known,
    /// The request was refused, and took effect all the same.
    AfterRefusal,
    /// The request had this other effect before. It may have taken effect twice.
    Second(String),
    /// The request took effect, but that effect is no longer stored. This may be the same one, or a second one.
    Unverified,
}

/// The effect that the record has.
pub(crate) async fn recorded_effect<D: OnceDb>(
    store: &Store<D>,
    id: &RecordId,
) -> Result<Option<String>, sqlx::Error> {
    let row = store.fetch_first(&statement::EFFECTS, own_or_erased(id)).await?;
    row.map_or(Ok(None), |mut row| row.text_or_null())
}

/// Compares an effect with the recorded one. Records it if it is new.
pub(crate) async fn note_late_effect<D: OnceDb>(
    store: &Store<D>,
    id: &RecordId,
    effect: &str,
    is_same: impl Fn(&str, &str) -> bool,
) -> Result<LateEffect, sqlx::Error> {
    if !store.fetch(&statement::SAVE_LATE_EFFECT, with(id, [effect.into()])).await?.is_empty() {
        return Ok(LateEffect::AfterRefusal);
    }
    let Some(mut row) = store.fetch_first(&statement::EFFECTS, own_or_erased(id)).await? else {
        return Ok(LateEffect::Known);
    };
    let (first, problem, is_completed) = (row.text_or_null()?, row.text()?, row.text()? == "COMPLETED");
    if row.text_or_null()?.is_some() {
        // A remembered key stays for good, so it gets only a hash, by which a repeated report is recognised.
        let note = format!("{AFTER_EXPIRY}{}", salted(id.work, &id.key, effect));
        if problem == note {
            return Ok(LateEffect::Known);
        }
        let values = vec![id.work.into(), row.text()?.into(), row.text()?.into(), note.into()];
        // The note may be written despite an error, and would then hide the effect when it is reported again.
        if let Err(error) = store.fetch(&statement::NOTE_AFTER_EXPIRY, values).await {
            tracing::warn!(work = id.work, key = %id.key, %error, "a repeated report of this effect may be counted again");
        }
        return Ok(if is_completed { LateEffect::Unverified } else { LateEffect::AfterRefusal });
    }
    let known = first.as_deref().into_iter().chain(problem.strip_prefix(TWICE).filter(|_| is_completed));
    let is_known = known.into_iter().any(|known| is_same(known, effect));
    let Some(first) = first.filter(|_| !is_known) else { return Ok(LateEffect::Known) };
    store.fetch(&statement::SAVE_SECOND_EFFECT, with(id, [format!("{TWICE}{effect}").into()])).await?;
    Ok(LateEffect::Second(first))
}
