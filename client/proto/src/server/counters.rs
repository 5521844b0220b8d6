//! The copies of a space's counters: `counters.lua` in Rust.

use std::collections::BTreeMap;

/// How far a proposed token may be from the server's clock.
pub(super) const PROPOSAL_SLACK_US: u64 = 1_000_000;
/// How often a space looks for tokens that are older than that.
const FOLD_US: u64 = 1_000_000;

#[derive(Clone, Debug, Default)]
pub(super) struct Counters {
    /// The last token of each stripe that was written lately, by its key.
    recent: BTreeMap<String, u64>,
    /// The largest of the other stripes' tokens.
    old: u64,
    folded_us: u64,
}

impl Counters {
    /// No token that was drawn from this stripe is larger.
    pub(super) fn get(&self, key: &str) -> u64 {
        self.recent.get(key).copied().unwrap_or(self.old)
    }

    pub(super) fn set(&mut self, key: &str, token: u64) {
        self.recent.insert(key.to_owned(), token);
    }

    /// Lets the tokens that are older than any acceptable proposal share one copy.
    pub(super) fn fold(&mut self, now_us: u64) {
        if self.recent.is_empty() || now_us.abs_diff(self.folded_us) < FOLD_US {
            return;
        }
        let is_recent = |token: u64| token + PROPOSAL_SLACK_US >= now_us;
        self.old = self.recent.values().copied().filter(|&token| !is_recent(token)).fold(self.old, u64::max);
        self.recent.retain(|_, token| is_recent(*token));
        self.folded_us = now_us;
    }
}
