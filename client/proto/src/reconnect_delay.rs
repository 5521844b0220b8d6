//! How long to wait before connecting to a server again.

use super::time::NS_PER_MS;

/// The first delay, and the factor by which it grows.
const DELAY_NS_FIRST: u64 = NS_PER_MS;
const DELAY_GROWTH: u64 = 3;
/// The longest delay while the server may be restarting, and how long to assume that. In a rolling restart, a
/// server should vote again before the next one restarts.
const DELAY_NS_SOON: u64 = 100 * NS_PER_MS;
const RESTART_NS_MAX: u64 = 60_000 * NS_PER_MS;
/// The delay after that. A server that comes back votes again within 3 s.
const DELAY_NS_LATE: u64 = 1_000 * NS_PER_MS;
/// The delay after refused logins grows up to this.
const LOGIN_DELAY_NS_MAX: u64 = 10_000 * NS_PER_MS;
/// The most dials to one endpoint at once. They cover the default connect timeout, and later the kernel repeats theirs.
pub const DIALS_MAX: usize = 12;
/// The first delay between those dials, and how much each further one grows.
const BESIDE_NS_FIRST: u64 = 100 * NS_PER_MS;
const BESIDE_NS_STEP: u64 = 10 * NS_PER_MS;
/// How many dials to one endpoint may begin together. Beyond those, one begins every 100 ms.
const BURST_DIALS: u64 = 10;

/// Bounds the rate of all dials to one endpoint, whatever has caused them. It is a token bucket.
#[derive(Clone, Copy, Debug, Default)]
pub struct DialBudget {
    /// How long the bucket needed to fill up after the last dial.
    debt_ns: u64,
}

impl DialBudget {
    /// Records a dial that begins this long after the last one.
    pub const fn handle_dial(&mut self, since_last_ns: u64) {
        self.debt_ns = self.debt_ns.saturating_sub(since_last_ns) + DELAY_NS_SOON;
    }

    /// The least time from the last dial to the next, in nanoseconds.
    #[must_use]
    pub const fn gap_ns(self) -> u64 {
        self.debt_ns.saturating_sub((BURST_DIALS - 1) * DELAY_NS_SOON)
    }
}

/// For how many nanoseconds nobody dials beside a connection that has just opened or answered. It doubles, up to 3.2 s,
/// with each of the last connections that was `replaced` before its admission. So a slow admission gets its time.
#[must_use]
pub fn patience_ns(replaced: u32) -> u64 {
    BESIDE_NS_FIRST << replaced.min(5)
}

/// The delay in nanoseconds, from 100 to 250 ms, between a dial that has `earlier` others beside it and the next one.
#[must_use]
pub fn beside_delay_ns(earlier: usize, random: u64) -> u64 {
    let delay_ns = BESIDE_NS_FIRST + BESIDE_NS_STEP * earlier.min(DIALS_MAX) as u64;
    delay_ns + random % (delay_ns / 8 + 1)
}

/// The delay in nanoseconds after the `failures`-th failed attempt (from 1) to connect to a server that has been
/// away for `away_ns`. `random` holds random bits: clients that lost the server together should not return together.
#[must_use]
pub fn delay_ns(failures: u32, away_ns: u64, random: u64) -> u64 {
    let delay_ns = if away_ns >= RESTART_NS_MAX {
        DELAY_NS_LATE
    } else {
        let growth = DELAY_GROWTH.saturating_pow(failures.saturating_sub(1));
        DELAY_NS_FIRST.saturating_mul(growth).min(DELAY_NS_SOON)
    };
    delay_ns + random % (delay_ns / 8 + 1)
}

/// The least delay after this many refused logins in a row. Each login asks the user's secret store for
/// credentials, and the first one may have met a password that was just being replaced. Each address that is tried
/// counts.
#[must_use]
pub fn login_delay_ns(refusals: u32) -> u64 {
    let Some(doublings) = refusals.checked_sub(2) else { return 0 };
    (DELAY_NS_LATE << doublings.min(4)).min(LOGIN_DELAY_NS_MAX)
}
