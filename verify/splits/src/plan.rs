//! Draws the rounds of a run from its seed.

use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::clients::{ACTIVE, CLIENTS};

/// What happens in a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Fault {
    /// An operator fails a primary over
    Planned,
    /// A primary is killed while its replica is behind, and restarts after it was replaced
    Kill,
    /// A primary hangs until it was replaced
    Stop,
    /// One or two primaries restart at once
    Restart,
    /// A primary, a Sentinel and some clients are cut off from the other servers
    Split,
    /// Each client loses its links to some servers, and one hangs
    Clients,
    /// On `sets`: an operator makes new sets, while some clients are cut off from the directory
    Spread,
    /// On `sets`: the directory loses all its data while some clients are cut off from it. `spread` follows
    LoseDirectory,
    /// Negative control: a split of two primaries, which is beyond the promise and must give two holders
    SplitTwo,
}

impl Fault {
    /// The faults of a run on so many sets, unless others are named.
    pub(crate) fn usual(sets: usize) -> Vec<Self> {
        let of_sets: &[Self] = if sets > 1 { &[Self::Spread, Self::LoseDirectory] } else { &[] };
        [&[Self::Planned, Self::Kill, Self::Stop, Self::Restart, Self::Split, Self::Clients], of_sets]
            .concat()
    }
}

/// One fault, and what follows when it has ended.
#[derive(Clone, Debug)]
pub(crate) struct Round {
    pub(crate) fault: Fault,
    /// The members of one set, in some order. The fault hits the first.
    pub(crate) members: [usize; 3],
    /// How long the fault lasts after any failover.
    pub(crate) length: Duration,
    /// How far a replica, or a stable address, is behind.
    pub(crate) lag: Duration,
    /// Whether a primary restarts without its data.
    pub(crate) is_empty: bool,
    /// Whether a second primary restarts.
    pub(crate) has_second: bool,
    /// The Sentinel that is cut off.
    pub(crate) sentinel: usize,
    /// The client that hangs.
    pub(crate) hung: usize,
    pub(crate) sides: [Side; CLIENTS],
    /// The idle clients that wait for names once all members vote. If there are none, the next round begins as soon
    /// as the servers have settled, often within a quarantine.
    pub(crate) waking: Vec<usize>,
}

/// Whom a client reaches in a split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// The old primary and the second member. In a fault of the directory, all other servers.
    Old,
    /// The new primary and the third member.
    New,
    /// All servers but the old primary. Such a client can bring the new primary into the roster.
    AllButOld,
    /// All servers.
    All,
}

/// Draws rounds so that each of `faults` occurs once before any occurs again. More rounds only add to the end.
pub(crate) fn draw(seed: u64, faults: &[Fault], count: usize, sets: usize) -> Vec<Round> {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut rounds = Vec::new();
    for _ in 0..count.div_ceil(faults.len()) {
        let mut faults = faults.to_vec();
        faults.shuffle(&mut random);
        rounds.extend(faults.into_iter().map(|fault| round(fault, sets, &mut random)));
    }
    rounds.truncate(count);
    rounds
}

fn round(fault: Fault, sets: usize, random: &mut Xoshiro256PlusPlus) -> Round {
    let mut members = [0, 1, 2];
    members.shuffle(random);
    if sets > 1 {
        let set = random.random_range(0..sets);
        members = members.map(|member| member * sets + set);
    }
    let choices = match fault {
        // A client that reached an old and a new primary could make the old one give up the other old one.
        Fault::SplitTwo => &[Side::Old, Side::AllButOld],
        // In some splits, no client reaches all members.
        _ => &[Side::Old, Side::New, Side::AllButOld, Side::All][..random.random_range(2..=4)],
    };
    let mut sides = [(); CLIENTS].map(|()| choices[random.random_range(0..choices.len())]);
    // The first clients are busy, so both primaries are in use.
    sides[..2].copy_from_slice(&choices[..2]);
    sides[..2].shuffle(random);
    let mut waking: Vec<usize> = (ACTIVE..CLIENTS).collect();
    waking.shuffle(random);
    waking.truncate(random.random_range(usize::from(fault == Fault::Planned)..=CLIENTS - ACTIVE));
    // A split must outlast the new primary's quarantine, which would hide everything else: 5 s, or 31 s for two at once.
    let length_ms = match fault {
        Fault::Split => 8_000..14_000,
        Fault::SplitTwo | Fault::Spread | Fault::LoseDirectory => 42_000..44_000,
        Fault::Clients => 2_000..14_000,
        _ => 0..6_000,
    };
    let has_second = random.random_bool(0.5);
    Round {
        fault,
        members,
        length: Duration::from_millis(random.random_range(length_ms)),
        lag: Duration::from_millis(random.random_range(0..1_500)),
        is_empty: random.random_bool(0.3),
        has_second,
        sentinel: random.random_range(0..3),
        hung: random.random_range(0..CLIENTS),
        sides,
        waking,
    }
}
