//! Pseudo-random numbers. The caller's random bits alone determine them.

/// A number from `low` to `high`, uniformly distributed over seeds and draws.
#[must_use]
pub(crate) fn spread(low: u64, high: u64, seed: u64, draw: u32) -> u64 {
    let width = u128::from(high.saturating_sub(low)) + 1;
    let offset = (u128::from(hash(seed, draw.into())) * width) >> 64;
    low.saturating_add(u64::try_from(offset).unwrap_or(u64::MAX))
}

/// Hashes two numbers. Different `draw`s of one seed never give the same result, so they are also random
/// numbers.
#[must_use]
pub(crate) const fn hash(seed: u64, draw: u64) -> u64 {
    mix(seed.wrapping_add(draw.wrapping_mul(GOLDEN)))
}

const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;

/// The finaliser of `SplitMix64`: every input bit affects every output bit.
const fn mix(mut z: u64) -> u64 {
    z = z.wrapping_add(GOLDEN);
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}
