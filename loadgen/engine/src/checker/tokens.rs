//! Checks that fencing tokens grow.
//!
//! There are two kinds of violations: two grants of a name with the same token, and a grant with a smaller
//! token than one handed out before it was *called*. Each grant is compared with the largest token from
//! before its call, so old tokens need not be kept. A repeated token that is no longer the largest counts as
//! a regression.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

use loadgen_record::GrantRecord;

/// The tokens of one name.
#[derive(Debug, Default)]
pub(crate) struct TokenOrder {
    /// Grants that may overlap with calls that remain to be checked, oldest first.
    recent: VecDeque<SeenToken>,
    /// The largest token from before those grants.
    largest_before: Option<Tokened>,
}

#[derive(Clone, Debug)]
struct Tokened {
    token: u64,
    grant: Arc<GrantRecord>,
}

#[derive(Debug)]
struct SeenToken {
    own: Tokened,
    /// The largest token up to and including this one.
    largest: Tokened,
}

/// A wrong token, with the grant that proves it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TokenFault {
    /// Smaller than the token of this grant, which was handed out before the call.
    Regression(Arc<GrantRecord>),
    /// The same as the token of this grant.
    Duplicate(Arc<GrantRecord>),
}

impl TokenOrder {
    /// Checks the next grant of the name. Grants must be in order. The clocks of two machines may differ by
    /// `margin_ns`.
    pub(crate) fn check(&mut self, grant: &Arc<GrantRecord>, margin_ns: u64) -> Option<TokenFault> {
        let own = Tokened { token: grant.token?, grant: Arc::clone(grant) };
        let fault = self.fault(own.token, grant.call_ns.saturating_sub(margin_ns));
        let before = self.recent.back().map(|last| &last.largest).or(self.largest_before.as_ref());
        let largest = before.filter(|before| before.token >= own.token).unwrap_or(&own).clone();
        self.recent.push_back(SeenToken { own, largest });
        fault
    }

    /// Forgets tokens that are not needed for grants called at `low_ns` or later.
    pub(crate) fn forget(&mut self, low_ns: u64) {
        while self.recent.front().is_some_and(|first| first.own.grant.granted_ns < low_ns) {
            self.largest_before = self.recent.pop_front().map(|first| first.largest);
        }
    }

    fn fault(&self, token: u64, call_ns: u64) -> Option<TokenFault> {
        let earlier = self.recent.partition_point(|seen| seen.own.grant.granted_ns < call_ns);
        let last_earlier = earlier.checked_sub(1).and_then(|last| self.recent.get(last));
        if let Some(largest) = last_earlier.map(|seen| &seen.largest).or(self.largest_before.as_ref()) {
            match token.cmp(&largest.token) {
                Ordering::Less => return Some(TokenFault::Regression(Arc::clone(&largest.grant))),
                Ordering::Equal => return Some(TokenFault::Duplicate(Arc::clone(&largest.grant))),
                Ordering::Greater => {}
            }
        }
        let concurrent = self.recent.range(earlier..).find(|seen| seen.own.token == token)?;
        Some(TokenFault::Duplicate(Arc::clone(&concurrent.own.grant)))
    }

    #[cfg(test)]
    pub(super) fn retained(&self) -> usize {
        self.recent.len() + usize::from(self.largest_before.is_some())
    }
}
