//! The time of day that the client sends: as the proposal for a token, and as a waiter's ticket.
//!
//! An endpoint moves a time that is far off towards its own clock. Clocks differ, so queues would have different orders,
//! and tokens would differ too. The client therefore moves its time into the range that all endpoints take as it is. A
//! correct clock is not changed. No expiry depends on this.

use super::Engine;
use crate::attempt::waiting::TICKET_SLACK_US;
use crate::quorum::ENDPOINTS_MAX;
use crate::time::Moment;

/// How far the time may be from an endpoint's. The rest of its slack is for a request that takes longer than the last.
const SLACK_US: u64 = TICKET_SLACK_US * 7 / 10;

impl Engine {
    /// The wall clock in microseconds, advanced if needed so that no two callers of this client have the same ticket.
    pub(super) fn next_wall_us(&mut self, now: Moment) -> u64 {
        let (at, wall_us) = self.wall;
        let wall_us = wall_us.saturating_add(now.ns_since(at) / 1_000);
        self.last_wall_us = wall_us.max(self.last_wall_us.saturating_add(1));
        self.last_wall_us
    }

    /// The proposal for a request that is made at `wall_us`, and the caller's ticket by the same clock.
    pub(super) fn proposal_and_ticket(&self, now: Moment, wall_us: u64, ticket: u64) -> (u64, u64) {
        let mut clocks_us = [0; ENDPOINTS_MAX];
        let mut len = 0;
        for clock_us in
            self.links.iter().filter(|link| link.is_responsive()).filter_map(|link| link.clock_us(now))
        {
            clocks_us[len] = clock_us;
            len += 1;
        }
        let proposal = accepted_us(wall_us, &mut clocks_us[..len]);
        (proposal, proposal.saturating_sub(wall_us.saturating_sub(ticket)))
    }
}

/// The time nearest to `wall_us` that is close to all these clocks. If they are too far apart, it is that of the middle
/// one: the others then move the times of all clients alike.
fn accepted_us(wall_us: u64, clocks_us: &mut [u64]) -> u64 {
    clocks_us.sort_unstable();
    let (Some(slowest_us), Some(fastest_us)) = (clocks_us.first(), clocks_us.last()) else { return wall_us };
    let (low_us, high_us) = (fastest_us.saturating_sub(SLACK_US), slowest_us.saturating_add(SLACK_US));
    if low_us <= high_us {
        wall_us.clamp(low_us, high_us)
    } else if fastest_us - slowest_us < 2 * TICKET_SLACK_US {
        low_us.midpoint(high_us)
    } else {
        clocks_us[clocks_us.len() / 2]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_that_an_endpoint_would_move_is_moved() {
        for (wall_ms, clocks_ms, expected_ms) in [
            (9_000, &[][..], 9_000),
            (9_000, &[9_300, 8_700, 9_000], 9_000),
            (2_000, &[9_300, 8_700, 9_000], 8_950),
            (99_000, &[9_300, 8_700], 9_050),
            (2_000, &[9_450, 8_550], 9_000),
            (2_000, &[9_000, 60_000, 9_100], 9_100),
        ] {
            let mut clocks_us: Vec<u64> = clocks_ms.iter().map(|ms| ms * 1_000).collect();
            assert_eq!(accepted_us(wall_ms * 1_000, &mut clocks_us), expected_ms * 1_000, "{clocks_ms:?}");
        }
    }
}
