//! The checker's findings: counts, as `safety` in `run.json`, and violations with their grants.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::text::whole;
use crate::{GrantRecord, Latency};

/// A count out of a total, with its rate and confidence bound.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Count {
    pub count: u64,
    pub of: u64,
    /// `count / of`. `None` if `of` is 0.
    pub rate: Option<f64>,
    /// One-sided 95 % upper bound of the true rate: 3/n if the count is 0, else Clopper and Pearson's.
    pub upper_95: Option<f64>,
}

impl Count {
    pub fn new(count: u64, of: u64) -> Self {
        debug_assert!(count <= of, "{count} of {of}");
        let rate = |numerator: f64| (of > 0).then(|| (numerator / of as f64).min(1.0));
        let upper_95 = match count {
            0 => rate(3.0),
            _ if count >= of => rate(of as f64),
            _ => Some(clopper_pearson_upper(count, of)),
        };
        Self { count, of, rate: rate(count as f64), upper_95 }
    }

    /// The sum of several counts.
    pub fn sum<'a>(counts: impl IntoIterator<Item = &'a Self>) -> Self {
        let (count, of) =
            counts.into_iter().fold((0, 0), |(count, of), next| (count + next.count, of + next.of));
        Self::new(count, of)
    }
}

/// How many times to halve [0, 1]. This is enough for the precision of an `f64`.
const BISECTIONS: u32 = 60;

/// The rate at which `count` or fewer out of `of` occur with a probability of 5 %.
fn clopper_pearson_upper(count: u64, of: u64) -> f64 {
    let mut low = count as f64 / of as f64;
    let mut high = 1.0;
    for _ in 0..BISECTIONS {
        let middle = f64::midpoint(low, high);
        if binomial_tail(count, of, middle) > 0.05 {
            low = middle;
        } else {
            high = middle;
        }
    }
    high
}

/// `P(X <= count)` of a binomial distribution. If `rate` is at least `count / of`, the terms decrease, so the
/// sum can stop when they become negligible.
fn binomial_tail(count: u64, of: u64, rate: f64) -> f64 {
    let (k, n) = (count as f64, of as f64);
    let ln_choose = libm::lgamma(n + 1.0) - libm::lgamma(k + 1.0) - libm::lgamma(n - k + 1.0);
    let mut term = (ln_choose + k * rate.ln() + (n - k) * (-rate).ln_1p()).exp();
    let mut sum = term;
    for successes in (1..=count).rev() {
        let successes = successes as f64;
        term *= successes / (n - successes + 1.0) * (1.0 - rate) / rate;
        sum += term;
        if term <= sum * f64::EPSILON {
            break;
        }
    }
    sum
}

/// The checker's findings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Safety {
    /// Grants that were held during a fault, out of all grants. With little exposure, a zero below proves
    /// little.
    pub exposure: Count,
    /// Grants whose deadline was over when they came, of all grants. They overlap no lease. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired_at_grant: Option<Count>,
    /// Grants while another lease on the name was valid by its holder's clock, of all grants.
    pub exclusion_violations: Count,
    /// Grants while another holder of the name had not yet done its last write, of all grants.
    pub stale_holder_overlaps: Count,
    /// Writes by a stale holder, of all writes.
    pub stale_writes: Count,
    /// Stale writes that the resource accepted. If the lock has no fencing tokens, these are all of them.
    pub stale_writes_accepted: Count,
    /// Grants with a smaller token than an earlier grant. `None` for locks without tokens.
    pub token_regressions: Option<Count>,
    /// Grants with the same token as another grant of the name. `None` for locks without tokens.
    pub token_duplicates: Option<Count>,
    /// Work that another holder had already done since this one began, out of all work that the resource
    /// accepted. Missing in older runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub done_twice: Option<Count>,
    /// How long after their deadline stale holders last wrote.
    pub late_act_us: Latency,
    /// Acquisitions and releases with an unknown outcome, out of all.
    pub unknown_outcomes: Count,
    /// Releases that removed another holder's lock, of all releases.
    pub foreign_releases: Count,
    /// Findings that remain undecided because the machines' clocks differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undecided: Option<Undecided>,
}

/// Grants that may or may not have overlapped with another machine's lease. They do not count as overlaps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Undecided {
    /// The largest possible difference between the clocks of two machines, in microseconds.
    pub margin_us: f64,
    pub exclusion_violations: Count,
    pub stale_holder_overlaps: Count,
}

impl Safety {
    /// The counts that must be zero in a safe run, the most serious first. `None` if the lock has no tokens.
    pub fn must_be_zero(&self) -> impl Iterator<Item = (&'static str, Option<&Count>)> {
        let of_all_runs = [
            ("double acquisitions", Some(&self.exclusion_violations)),
            ("stale writes accepted", Some(&self.stale_writes_accepted)),
            ("token regressions", self.token_regressions.as_ref()),
            ("duplicate tokens", self.token_duplicates.as_ref()),
            ("releases of another holder's lock", Some(&self.foreign_releases)),
        ];
        // Between machines, this may be certain where the order of the grants is not.
        let done_twice = self.done_twice.as_ref().map(|count| ("work done twice", Some(count)));
        of_all_runs.into_iter().chain(done_twice)
    }

    /// The stale writes that the resource refused for their fencing tokens. One that checks none would accept them.
    pub const fn refused_writes(&self) -> u64 {
        self.stale_writes.count.saturating_sub(self.stale_writes_accepted.count)
    }

    /// The reasons why the run was unsafe, the most serious first. Empty for a safe run.
    pub fn unsafe_because(&self) -> Vec<String> {
        let counts = self.must_be_zero().filter_map(|(what, count)| Some((what, count?)));
        let found = counts.filter(|(_, count)| count.count > 0);
        found.map(|(what, count)| format!("{what}: {} of {}", whole(count.count), whole(count.of))).collect()
    }
}

/// Further violations of a kind are counted, but not kept.
const KEPT_PER_KIND: u64 = 100;

/// The kinds of violations, the most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ViolationKind {
    /// Two leases on a name were valid at once by their holders' clocks.
    ExclusionViolation,
    /// The resource accepted a write by a stale holder.
    StaleWriteAccepted,
    /// Two grants of a name have the same token.
    TokenDuplicate,
    /// A token is smaller than that of a grant from before the call.
    TokenRegression,
    /// A release removed another holder's lock.
    ForeignRelease,
    /// A stale holder acted while another held the lease. No lock can prevent this.
    StaleHolderOverlap,
    /// The resource rejected a write by a stale holder, as it should.
    StaleWriteRefused,
}

impl ViolationKind {
    pub const fn name(self) -> &'static str {
        match self {
            Self::ExclusionViolation => "double acquisition",
            Self::StaleWriteAccepted => "stale write accepted",
            Self::TokenDuplicate => "duplicate token",
            Self::TokenRegression => "smaller token than before",
            Self::ForeignRelease => "release of another holder's lock",
            Self::StaleHolderOverlap => "stale holder acts during another lease",
            Self::StaleWriteRefused => "stale write refused",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violation {
    pub kind: ViolationKind,
    pub key: u32,
    /// When the violation began.
    pub at_ns: u64,
    /// `None` if the violation has no length.
    pub length_ns: Option<u64>,
    pub grant_id: u64,
    /// The other grant involved.
    pub other_grant_id: Option<u64>,
}

/// The violations of a run, as in `violations.json`. Times are on the machine-wide clock.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Violations {
    /// When the measured part of the run began, if known.
    #[serde(default)]
    pub started_ns: Option<u64>,
    /// The number of violations of each kind, including those that were not kept.
    pub seen: BTreeMap<ViolationKind, u64>,
    /// The first hundred of each kind.
    pub violations: Vec<Violation>,
    /// The grants of the kept violations, by id.
    pub grants: BTreeMap<u64, GrantRecord>,
}

impl Violations {
    pub fn add(&mut self, violation: Violation, grants: &[&GrantRecord]) {
        let seen = self.seen.entry(violation.kind).or_default();
        *seen += 1;
        if *seen <= KEPT_PER_KIND {
            self.violations.push(violation);
            self.grants.extend(grants.iter().map(|grant| (grant.grant_id, **grant)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn upper(count: u64, of: u64) -> f64 {
        Count::new(count, of).upper_95.unwrap()
    }

    /// `P(X <= count)` for a binomial `X`, summed term by term.
    fn binomial_cdf(count: u64, of: u64, rate: f64) -> f64 {
        let mut term = of as f64 * (-rate).ln_1p();
        let mut sum = term.exp();
        for successes in 1..=count {
            term += ((of - successes + 1) as f64 / successes as f64 * rate / (1.0 - rate)).ln();
            sum += term.exp();
        }
        sum
    }

    #[test]
    fn nothing_seen_is_the_rule_of_three() {
        assert_eq!(upper(0, 10_000), 0.0003);
        assert_eq!(upper(0, 2), 1.0, "a rate is never over 1");
    }

    #[test]
    fn nothing_looked_at_says_nothing() {
        assert_eq!(Count::new(0, 0), Count { count: 0, of: 0, rate: None, upper_95: None });
    }

    #[test]
    fn at_the_bound_so_few_are_seen_once_in_twenty() {
        for (count, of) in [
            (1, 2),
            (1, 10),
            (5, 100),
            (99, 100),
            (7, 60_000),
            (1_000, 60_000),
            (30_000, 60_000),
            (10, 10_000_000),
            (100_000, 1_000_000),
        ] {
            let bound = upper(count, of);
            let tail = binomial_cdf(count, of, bound);
            assert!((tail - 0.05).abs() < 1e-4, "{count} of {of}: bound {bound}, tail {tail}");
        }
    }

    #[test]
    fn all_seen_bounds_nothing() {
        assert_eq!(upper(7, 7), 1.0);
        assert_eq!(Count::new(7, 7).rate, Some(1.0));
    }
}
