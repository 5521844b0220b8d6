//! The largest token of each stripe, and their mark in the data: `tokens.lua` in Rust.

use std::collections::BTreeMap;

use super::keyspace::{Keyspace, Value};
use crate::Space;

/// How far a proposed token may be from the server's clock.
pub(super) const PROPOSAL_SLACK_US: u64 = 1_000_000;
/// How much larger than the mark a token may be.
const MARK_STEP_US: u64 = 1_000_000;
/// Tokens stay below 2^53, up to which Lua numbers are exact.
pub(super) const TOKEN_END: u64 = 1 << 53;
/// How often a space looks for tokens that are older than any acceptable proposal.
const FOLD_US: u64 = 1_000_000;

/// The counters of a space.
#[derive(Clone, Debug, Default)]
pub struct Tokens {
    /// The largest token of each stripe that was used lately.
    pub counters: BTreeMap<u32, u64>,
    /// No token of any other stripe is larger.
    floor: u64,
    /// No lock has a larger token that is a copy, or older than the roster's last change.
    pub sealed: u64,
    folded_us: u64,
    /// The token in the data.
    mark: u64,
}

impl Tokens {
    /// No token that was drawn from this stripe is larger.
    #[must_use]
    pub fn drawn_from(&self, stripe: u32) -> u64 {
        self.counters.get(&stripe).map_or(self.floor, |&token| token.max(self.floor))
    }

    fn write_mark(&mut self, keys: &mut Keyspace, space: &Space, token: u64, now_us: u64) {
        keys.set(&space.mark_key(), Value::Text(token.to_string()), None, now_us / 1_000);
        self.mark = token;
    }

    /// Makes every later token of the stripe larger than this one.
    pub(super) fn raise(&mut self, keys: &mut Keyspace, space: &Space, stripe: u32, token: u64, now_us: u64) {
        if token <= self.drawn_from(stripe) {
            return;
        }
        if token > self.mark.saturating_add(MARK_STEP_US) {
            self.write_mark(keys, space, token, now_us);
        }
        self.counters.insert(stripe, token);
    }

    /// Takes over another member's sealed token, so that every later token is larger.
    pub(super) fn raise_floor(&mut self, keys: &mut Keyspace, space: &Space, token: u64, now_us: u64) {
        if token > self.mark.saturating_add(MARK_STEP_US) {
            self.write_mark(keys, space, token, now_us);
        }
        (self.floor, self.sealed) = (self.floor.max(token), self.sealed.max(token));
    }

    pub(super) fn seal(&mut self) {
        self.floor = std::mem::take(&mut self.counters).into_values().fold(self.floor, u64::max);
        self.sealed = self.floor;
    }

    /// Call this when the data may have changed. A larger mark is another process's, and a smaller one is out of date.
    pub(super) fn compare_mark(&mut self, keys: &mut Keyspace, space: &Space, now_us: u64) {
        let found = keys.text(&space.mark_key(), now_us / 1_000).and_then(|text| text.parse().ok());
        let found = found.unwrap_or(0);
        if found > self.mark && found < TOKEN_END {
            (self.mark, self.floor) = (found, self.floor.max(found + MARK_STEP_US));
        } else if found != self.mark && self.mark > 0 {
            self.write_mark(keys, space, self.mark, now_us);
        }
    }

    /// Lets the tokens that are older than any acceptable proposal share the floor.
    pub(super) fn fold(&mut self, now_us: u64) {
        if self.counters.is_empty() || now_us.abs_diff(self.folded_us) < FOLD_US {
            return;
        }
        let is_recent = |token: u64| token.saturating_add(PROPOSAL_SLACK_US) >= now_us;
        let old = self.counters.values().copied().filter(|&token| !is_recent(token));
        self.floor = old.fold(self.floor, u64::max);
        self.counters.retain(|_, token| is_recent(*token));
        self.folded_us = now_us;
    }
}
