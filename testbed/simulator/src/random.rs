//! Random numbers in separate streams. Each subsystem has its own stream, so an additional draw in one does
//! not change the others. Removing a fault from a plan leaves the rest of the run unchanged.

use rand::rngs::ChaCha8Rng;
use rand::{Rng, SeedableRng};

/// The user of a stream.
#[derive(Clone, Copy, Debug)]
#[repr(u64)]
pub enum Stream {
    /// The plan of a run.
    Plan = 1,
    /// One fault of a plan.
    Fault = 2,
    /// The network between one host and one endpoint.
    Network = 3,
    /// One host's work.
    Work = 4,
    /// One host's engine and scheduling: owner ids, jitter, and delays.
    Host = 5,
    /// A server, except its network.
    Server = 6,
    /// How long callers wait.
    Waiting = 7,
    /// The changes that a bias makes to a plan.
    Bias = 8,
    /// Whatever a scenario does not determine.
    Workload = 9,
    /// Changes of the voting set.
    Members = 10,
    /// An operator's commands.
    Operator = 11,
    /// The leases that an operator revokes.
    Revocation = 12,
    /// The names that clients use for servers.
    Names = 13,
    /// Requests at the rates of a machine's plan.
    Request = 14,
    /// Whether a plan consists of elections, and their faults.
    Elections = 15,
    /// Whether a plan has a set for failovers, or a copy.
    Successors = 16,
    /// Whether there is a proxy between hosts and servers.
    Proxy = 17,
    /// Whether a plan has crowds of leases.
    Crowds = 18,
    /// Whether a plan has records that are out of date.
    Records = 19,
    /// Whether a plan has a stream of callers, and when they ask.
    Callers = 20,
    /// Which hosts do not correct their clocks.
    RawClocks = 21,
    /// Whether servers evict keys, and when.
    Caches = 22,
    /// Whether a plan spreads its names over several sets, or a cache fails back.
    Spreads = 23,
    /// The load and the cause of an overload.
    Overloads = 24,
    /// Plans in which an operator declares servers new.
    Declarations = 25,
    /// The messages of the commands that make a first set.
    FirstSets = 26,
    /// Plans in which only an operator creates sets.
    Creations = 27,
    /// Plans with a scheduled job, and their messages.
    Jobs = 28,
    /// Plans whose callers act like `and` and `holders`, and what those callers ask for.
    Recipes = 40,
    /// Whether a plan is a patch night, and whether a server serves no pages.
    Restarts = 41,
}

/// One stream of a seed. It uses only integers, so it is the same on every machine.
#[derive(Debug)]
pub struct Dice(ChaCha8Rng);

impl Dice {
    /// The `index`-th stream of its kind.
    #[must_use]
    pub fn new(seed: u64, stream: Stream, index: usize) -> Self {
        let mut generator = ChaCha8Rng::seed_from_u64(seed);
        generator.set_stream(((stream as u64) << 32) | index as u64);
        Self(generator)
    }

    /// 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A number below `end`; zero if that is zero.
    pub fn below(&mut self, end: u64) -> u64 {
        let product = u128::from(self.bits()) * u128::from(end);
        u64::try_from(product >> 64).unwrap_or(0)
    }

    /// A number from `low` to `high`, both included.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low.saturating_add(self.below(high.saturating_sub(low).saturating_add(1)))
    }

    /// A number from `low` to `high`, with a uniformly distributed order of magnitude.
    pub fn spread(&mut self, low: u64, high: u64) -> u64 {
        let low = low.max(1);
        let high = high.max(1);
        let bits = u64::from(low.ilog2())..=u64::from(high.ilog2());
        let magnitude = self.between(*bits.start(), *bits.end());
        let floor = 1_u64 << magnitude;
        let ceiling = (1_u64 << magnitude).saturating_mul(2) - 1;
        self.between(floor.max(low), ceiling.min(high))
    }

    /// Returns true with a probability of `ppm` in a million.
    pub fn chance(&mut self, ppm: u32) -> bool {
        ppm > 0 && self.below(1_000_000) < u64::from(ppm)
    }

    /// Returns true with a probability of `percent` in a hundred.
    pub fn percent(&mut self, percent: u32) -> bool {
        self.chance(percent.saturating_mul(10_000))
    }

    /// An index into a list of `len` elements.
    pub fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.below(len as u64)).unwrap_or(0)
    }

    /// One of these choices.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.index(choices.len())]
    }

    /// A number with the mean `mean`. Most are smaller, and some several times as large.
    pub fn tail(&mut self, mean: u64) -> u64 {
        // -ln(u) without a logarithm: the number of leading zeros is geometric, the rest interpolates.
        let bits = self.bits() | 1;
        let zeros = u64::from(bits.leading_zeros());
        let rest = (bits << zeros << 1) >> 44;
        let sixteenths = (zeros << 20) + ((1 << 20) - rest);
        // Mean of `sixteenths` is 1.5 * 2^20.
        let product = u128::from(mean) * u128::from(sixteenths) * 2 / 3;
        u64::try_from(product >> 20).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn draws_stay_in_their_bounds_and_reach_them() {
        let mut dice = Dice::new(1, Stream::Plan, 0);
        let draws: Vec<u64> = (0..1_000).map(|_| dice.between(3, 6)).collect();
        assert!(
            (3..=6).all(|wanted| draws.contains(&wanted)) && draws.iter().all(|draw| (3..=6).contains(draw))
        );
        assert!((0..1_000).all(|_| (5..=900).contains(&dice.spread(5, 900))));
        let tail: u64 = (0..10_000).map(|_| dice.tail(1_000)).sum();
        assert!((900..1_100).contains(&(tail / 10_000)), "{tail}");
    }

    #[test]
    fn streams_are_independent() {
        let mut one = Dice::new(1, Stream::Network, 0);
        let mut other = Dice::new(1, Stream::Network, 1);
        assert_ne!(one.bits(), other.bits());
        assert_eq!(Dice::new(7, Stream::Work, 2).bits(), Dice::new(7, Stream::Work, 2).bits());
    }
}
