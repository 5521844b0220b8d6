//! What marks a request: random bits for its owner, and the time of day as its proposed token and its ticket.
//!
//! An endpoint moves a time that is far off towards its own clock. Clocks differ, so queues would have different orders,
//! and tokens would differ too. The client therefore moves its time into the range that all endpoints take as it is. A
//! correct clock is not changed. No expiry depends on this.

use crate::attempt::waiting::TICKET_SLACK_US;
use crate::hash::hash;
use crate::quorum::ENDPOINTS_MAX;
use crate::time::Moment;

/// How far the time may be from an endpoint's. The rest of its slack is for a request that takes longer than the last.
const SLACK_US: u64 = TICKET_SLACK_US * 7 / 10;

/// The source of times of day and of random bits.
#[derive(Debug)]
pub(super) struct Stamps {
    /// A reading of the wall clock, and when it was taken.
    wall: (Moment, u64),
    /// The last time of day that was used. Each is larger than the one before.
    last_wall_us: u64,
    seed: u64,
    /// How many random numbers have been drawn from the seed.
    draws: u64,
}

impl Stamps {
    pub(super) const fn new(now: Moment, wall_us: u64, seed: u64) -> Self {
        Self { wall: (now, wall_us), last_wall_us: 0, seed, draws: 0 }
    }

    pub(super) const fn set_wall_clock(&mut self, now: Moment, wall_us: u64) {
        self.wall = (now, wall_us);
    }

    pub(super) const fn reseed(&mut self, seed: u64) {
        (self.seed, self.draws) = (seed, 0);
    }

    /// Random bits, different in each call.
    pub(super) const fn next_random(&mut self) -> u64 {
        self.draws += 1;
        hash(self.seed, self.draws)
    }

    /// The wall clock in microseconds, advanced if needed so that no two callers of this client have the same ticket.
    pub(super) fn next_wall_us(&mut self, now: Moment) -> u64 {
        let (at, wall_us) = self.wall;
        let wall_us = wall_us.saturating_add(now.ns_since(at) / 1_000);
        self.last_wall_us = wall_us.max(self.last_wall_us.saturating_add(1));
        self.last_wall_us
    }
}

/// The proposal for a request that is made at `wall_us` to endpoints with these clocks, and the caller's ticket by the
/// same clock.
pub(super) fn proposal_and_ticket(
    wall_us: u64,
    ticket: u64,
    clocks_us: impl Iterator<Item = u64>,
) -> (u64, u64) {
    let mut buffer = [0; ENDPOINTS_MAX];
    let mut len = 0;
    for clock_us in clocks_us {
        buffer[len] = clock_us;
        len += 1;
    }
    let proposal = accepted_us(wall_us, &mut buffer[..len]);
    (proposal, proposal.saturating_sub(wall_us.saturating_sub(ticket)))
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
    fn tickets_grow_although_the_wall_clock_is_set_back() {
        let now = Moment::from_nanos(0);
        let mut stamps = Stamps::new(now, 9_000, 1);
        assert_eq!([now, now, now.plus_ms(1)].map(|at| stamps.next_wall_us(at)), [9_000, 9_001, 10_000]);
        stamps.set_wall_clock(now.plus_ms(1), 2_000);
        assert_eq!(stamps.next_wall_us(now.plus_ms(1)), 10_001);
    }

    #[test]
    fn twins_draw_other_bits_once_they_are_reseeded() {
        let [mut one, mut twin] = [1, 1].map(|seed| Stamps::new(Moment::default(), 0, seed));
        assert_eq!(one.next_random(), twin.next_random());
        one.reseed(2);
        twin.reseed(3);
        assert_ne!(one.next_random(), twin.next_random());
    }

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
