//! The source of random bits. The protocol never draws any: it gets them as arguments.

use std::fmt;
use std::sync::{Arc, Mutex};

use rand::rngs::{StdRng, SysRng};
use rand::{RngExt as _, SeedableRng as _, TryRng as _};

use crate::system::sync::lock;

/// A source of random bits.
#[derive(Clone)]
pub(crate) enum RandomSource {
    /// The operating system.
    System,
    /// A sequence determined by a seed, for tests.
    Seeded(Arc<Mutex<StdRng>>),
}

impl RandomSource {
    pub(crate) fn seeded(seed: u64) -> Self {
        Self::Seeded(Arc::new(Mutex::new(StdRng::seed_from_u64(seed))))
    }

    /// Random bits for the ids of clients and attempts, and for jitter.
    pub(crate) fn bits(&self) -> u64 {
        match self {
            // Always ask the system. A generator in this process would repeat itself in a fork, or in a copy
            // of the virtual machine.
            Self::System => SysRng.try_next_u64().unwrap_or_else(|_| rand::random()),
            Self::Seeded(stream) => lock(stream).random(),
        }
    }

    /// A number from `low` to `high`.
    pub(crate) fn between(&self, low: u64, high: u64) -> u64 {
        if low >= high {
            return low;
        }
        match self {
            Self::System => rand::rng().random_range(low..=high),
            Self::Seeded(stream) => lock(stream).random_range(low..=high),
        }
    }
}

impl fmt::Debug for RandomSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::System => "RandomSource::System",
            Self::Seeded(_) => "RandomSource::Seeded",
        })
    }
}
