//! The configurations to explore, their bounds, and where each mutation must be found.

use std::hash::Hash;
use std::time::{Duration, Instant};

use stateright::{Checker as _, HasDiscoveries, Model};

use crate::continuity::{Continuity, EARNED};
use crate::directory::{self, Directory};
use crate::failovers::Failovers;
use crate::membership::{self, Membership};
use crate::properties::{
    ACTING_OVERLAP, CLAIMED, DEGRADED, EXCLUSION, GIVEN_TO_STALE_HOLDER, GRANTED, HANDED_OVER, LATCHED,
    ORDER, PROGRESS, RENEWED, RETRIED, Sometimes, TOKENS, UNHEARD,
};
use crate::records::{self, Records};
use crate::replacements::Replacements;
use crate::rules::{ModelMutation, Rules, Tokens};
use crate::state::{Op, State};
use crate::succession::{self, Succession};
use crate::world::World;

/// A configuration: a part of the model with its bounds.
#[derive(Clone, Copy, Debug)]
pub struct ModelConfig {
    /// A description of its content.
    pub name: &'static str,
    /// The most steps from the initial state. `None` explores every reachable state.
    pub depth: Option<usize>,
    /// Whether it is small enough to run with the tests.
    pub quick: bool,
    /// The model and its parameters.
    pub subject: Subject,
}

/// The model that a configuration explores.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "named as the models are")]
pub enum Subject {
    World(World),
    Continuity(Continuity),
    Membership(Membership),
    Succession(Succession),
    Failovers(Failovers),
    Records(Records),
    Replacements(Replacements),
    Directory(Directory),
}

/// A mutation, and where it must be found.
#[derive(Clone, Copy, Debug)]
pub struct MutationTest {
    /// The mutation.
    pub mutation: ModelMutation,
    /// The configuration.
    pub configuration: &'static str,
    /// The property that must fail.
    pub property: &'static str,
}

/// The result of an exploration.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Distinct states. States that differ only in the order of endpoints count once.
    pub states: usize,
    /// Explored steps.
    pub steps: usize,
    /// The longest path from the initial state, in steps.
    pub depth: usize,
    /// How long the exploration took.
    pub elapsed: Duration,
    /// Violated properties, each with the steps that lead to the violation.
    pub failed: Vec<(&'static str, Vec<String>)>,
    /// Expected events that never occurred.
    pub unseen: Vec<&'static str>,
}

impl ModelConfig {
    fn new(name: &'static str, rules: Rules, sometimes: Sometimes<Rules, State>) -> Self {
        Self { name, depth: None, quick: false, subject: Subject::World(World { rules, sometimes }) }
    }

    fn continuity(name: &'static str, faults: u8) -> Self {
        let continuity = Continuity { mutation: None, ttl: 2, faults };
        Self { name, depth: None, quick: false, subject: Subject::Continuity(continuity) }
    }

    fn failovers(name: &'static str, ttl: u8, failovers: u32, rosters: usize, is_established: bool) -> Self {
        let failovers = Failovers { mutation: None, ttl, failovers, rosters, is_established };
        Self { name, depth: None, quick: false, subject: Subject::Failovers(failovers) }
    }

    fn replacements(name: &'static str, ttl: u8) -> Self {
        let replacements = Replacements { mutation: None, ttl };
        Self { name, depth: None, quick: false, subject: Subject::Replacements(replacements) }
    }

    fn quick(self) -> Self {
        Self { quick: true, ..self }
    }

    fn to_depth(self, depth: usize) -> Self {
        Self { depth: Some(depth), ..self }
    }

    /// Explores the configuration, with a mutation if one is given.
    #[must_use]
    pub fn explore(&self, mutation: Option<ModelMutation>, threads: usize) -> Outcome {
        match &self.subject {
            Subject::World(world) => {
                let rules = Rules { mutation, ..world.rules };
                explore(World { rules, ..*world }, self.depth, threads)
            }
            Subject::Continuity(continuity) => {
                explore(Continuity { mutation, ..*continuity }, self.depth, threads)
            }
            Subject::Membership(membership) => {
                explore(Membership { mutation, ..*membership }, self.depth, threads)
            }
            Subject::Failovers(failovers) => {
                explore(Failovers { mutation, ..*failovers }, self.depth, threads)
            }
            Subject::Records(records) => explore(Records { mutation, ..*records }, self.depth, threads),
            Subject::Replacements(replacements) => {
                explore(Replacements { mutation, ..*replacements }, self.depth, threads)
            }
            Subject::Directory(directory) => {
                explore(Directory { mutation, ..*directory }, self.depth, threads)
            }
            Subject::Succession(succession) => {
                explore(Succession { mutation, ..*succession }, self.depth, threads)
            }
        }
    }
}

fn explore<M>(model: M, depth: Option<usize>, threads: usize) -> Outcome
where
    M: Model + Send + Sync + 'static,
    M::State: Hash + Clone + PartialEq + Send + Sync + std::fmt::Debug,
    M::Action: Clone + PartialEq + std::fmt::Debug,
{
    let start = Instant::now();
    // Several threads may be at different levels. With a bound, they would cut off states that one of them
    // reached by a longer path.
    let threads = if depth.is_some() { 1 } else { threads };
    let properties = model.properties();
    let mut builder = model.checker().threads(threads).finish_when(HasDiscoveries::AnyFailures);
    if let Some(depth) = depth {
        // The checker's bound counts states, including the initial one, and excludes states at the bound.
        builder = builder.target_max_depth(depth + 2);
    }
    let checker = builder.spawn_bfs().join();
    let discoveries = checker.discoveries();
    let (must_hold, sometimes): (Vec<_>, Vec<_>) =
        properties.iter().partition(|property| property.expectation.discovery_is_failure());
    let path = |name| discoveries.get(name).map(|path| path.clone().into_actions());
    let steps = |name| path(name).map(|path| path.iter().map(|step| format!("{step:?}")).collect());
    Outcome {
        states: checker.unique_state_count(),
        steps: checker.state_count(),
        depth: depth.unwrap_or(usize::MAX).min(checker.max_depth() - 1),
        elapsed: start.elapsed(),
        failed: must_hold.iter().filter_map(|p| steps(p.name).map(|steps| (p.name, steps))).collect(),
        unseen: sometimes.iter().map(|p| p.name).filter(|name| !discoveries.contains_key(name)).collect(),
    }
}

/// All configurations.
#[must_use]
pub fn configurations() -> Vec<ModelConfig> {
    let membership = membership::configurations::all().into_iter().map(|(name, quick, membership)| {
        ModelConfig { name, depth: None, quick, subject: Subject::Membership(membership) }
    });
    let records = records::configurations::all().into_iter().map(|(name, quick, records)| ModelConfig {
        name,
        depth: None,
        quick,
        subject: Subject::Records(records),
    });
    let directories = directory::configurations().into_iter().map(|(name, quick, directory)| ModelConfig {
        name,
        depth: None,
        quick,
        subject: Subject::Directory(directory),
    });
    let successions = succession::configurations::all().into_iter().map(|(name, quick, succession)| {
        ModelConfig { name, depth: None, quick, subject: Subject::Succession(succession) }
    });
    [asking(), waiting(), membership.chain(records).chain(directories).chain(successions).collect()].concat()
}

/// Configurations with a wait queue. They begin with an earlier holder's lock and its pending release.
fn waiting() -> Vec<ModelConfig> {
    let queue = Rules {
        asks: [1, 1, 0],
        predecessor: &[Op::Release],
        ttls: &[2],
        quarantine: 2,
        release: false,
        ..Rules::PLAIN
    };
    let claim = Rules { claims: true, asks: [0, 1, 0], renewals: [1, 0, 0], predecessor: &[], ..queue };
    vec![
        ModelConfig::new("queue, a claim", claim, CLAIMED),
        ModelConfig::new("queue, a claim, release", Rules { release: true, ..claim }, CLAIMED),
        ModelConfig::new("queue, a claim, data lost", Rules { losses: 1, ..claim }, CLAIMED).to_depth(14),
        ModelConfig::new(
            "queue, a claim, tokens",
            Rules { tokens: Tokens::Any(1), ttls: &[1], ..claim },
            CLAIMED,
        ),
        ModelConfig::new("queue, release and undo", Rules { release: true, ..queue }, HANDED_OVER).quick(),
        ModelConfig::new(
            "queue, given for less",
            Rules { ttls: &[3], given_less: 1, quarantine: 3, release: true, ..queue },
            HANDED_OVER,
        ),
        ModelConfig::new("queue, a retry", Rules { attempts: [2, 1, 0], ..queue }, HANDED_OVER).to_depth(11),
        ModelConfig::new(
            "queue, word and asking again",
            Rules { asks: [2, 0, 0], ttls: &[1], quarantine: 1, ..queue },
            UNHEARD,
        ),
        ModelConfig::new(
            "queue, asking again",
            Rules { asks: [2, 0, 0], predecessor: &[], ..queue },
            UNHEARD,
        )
        .to_depth(15),
        ModelConfig::new("queue, renewal", Rules { renewals: [1, 0, 0], ..queue }, HANDED_OVER),
        ModelConfig::new("queue, data lost", Rules { losses: 1, ..queue }, HANDED_OVER).to_depth(11),
        ModelConfig::new(
            "queue, all data but the queue lost",
            Rules {
                asks: [0, 1, 0],
                predecessor: &[Op::Restore, Op::Release],
                ttls: &[1],
                quarantine: 1,
                losses: 1,
                queue_kept: true,
                ..queue
            },
            HANDED_OVER,
        )
        .to_depth(14),
        ModelConfig::new(
            "queue, pause, tokens",
            Rules { asks: [0, 1, 0], ttls: &[1], pauses: true, tokens: Tokens::Any(1), ..queue },
            GIVEN_TO_STALE_HOLDER,
        ),
        ModelConfig::new("queue, three clients", Rules { clients: 3, asks: [1, 1, 1], ..queue }, HANDED_OVER)
            .to_depth(10),
    ]
}

/// Configurations without a wait queue, small ones first.
fn asking() -> Vec<ModelConfig> {
    let plain = Rules::PLAIN;
    let short = Rules { ttls: &[2], quarantine: 2, ..plain };
    vec![
        ModelConfig::continuity("continuity, two faults", 2).quick(),
        ModelConfig::continuity("continuity, four faults", 4).quick(),
        ModelConfig::replacements("two addresses lead to empty servers", 2).quick(),
        ModelConfig::failovers("failovers, one member, two changes", 1, 1, 3, true).quick(),
        ModelConfig::failovers("failovers, three members, one change", 1, 3, 2, true).quick(),
        ModelConfig::failovers("failovers, one member, longer TTL", 2, 1, 3, true),
        ModelConfig::failovers("failovers, one member, three changes", 1, 1, 4, true),
        ModelConfig::failovers("failovers, a first roster", 1, 3, 2, false),
        ModelConfig::failovers("failovers, two members, two changes", 1, 2, 3, true),
        ModelConfig::failovers("failovers, three members, two changes", 1, 3, 3, true),
        ModelConfig::new("two acquire, release", plain, GRANTED).quick(),
        ModelConfig::new(
            "a holder pauses past its deadline",
            Rules { pauses: true, ttls: &[2], tokens: Tokens::Any(1), ..plain },
            ACTING_OVERLAP,
        ),
        ModelConfig::new("tokens, no clock to trust", Rules { tokens: Tokens::NoClocks(1), ..plain }, TOKENS)
            .quick(),
        ModelConfig::new(
            "tokens, no clock to trust, a request twice",
            Rules { tokens: Tokens::NoClocks(0), duplicates: 1, ..plain },
            TOKENS,
        ),
        ModelConfig::new(
            "tokens, no clock to trust, a retry",
            Rules { tokens: Tokens::NoClocks(0), attempts: [2, 1, 0], release: false, ..plain },
            TOKENS,
        )
        .to_depth(15),
        ModelConfig::new(
            "tokens, clocks, data lost",
            Rules {
                ttls: &[1],
                quarantine: 3,
                losses: 1,
                tokens: Tokens::Clocks { skew: 0, slack: 1, end: 6 },
                ..plain
            },
            TOKENS,
        ),
        ModelConfig::new("retries", Rules { attempts: [2, 1, 0], ..short }, RETRIED),
        ModelConfig::new(
            "retries of both, held to the end",
            Rules { attempts: [2, 2, 0], release: false, ..short },
            RETRIED,
        )
        .to_depth(12),
        ModelConfig::new(
            "retry and renewal, held to the end",
            Rules { attempts: [2, 1, 0], renewals: [1, 0, 0], release: false, ..short },
            RETRIED,
        )
        .to_depth(15),
        ModelConfig::new("three acquire, release", Rules { clients: 3, ..short }, GRANTED),
        ModelConfig::new(
            "three acquire, one renews",
            Rules { clients: 3, renewals: [1, 0, 0], release: false, ..short },
            RENEWED,
        )
        .to_depth(14),
        ModelConfig::new("data lost twice", Rules { losses: 2, ..short }, GRANTED),
        ModelConfig::new("renewal, data lost", Rules { renewals: [1, 0, 0], losses: 1, ..short }, RENEWED),
        ModelConfig::new(
            "two renewals at once, held to the end",
            Rules { renewals: [2, 0, 0], rounds: 2, release: false, ..short },
            RENEWED,
        ),
        ModelConfig::new(
            "two renewals at once, data lost",
            Rules { renewals: [2, 0, 0], rounds: 2, losses: 1, release: false, ..short },
            RENEWED,
        )
        .to_depth(15),
        ModelConfig::new(
            "renewal, clocks apart within drift",
            Rules { renewals: [1, 1, 0], drift: 1, lags: 1, ..plain },
            RENEWED,
        ),
        ModelConfig::new(
            "renewal, TTL moves",
            Rules { renewals: [1, 0, 0], ttls: &[1, 3], release: false, ..plain },
            RENEWED,
        ),
        ModelConfig::new(
            "grow, renewal, data lost",
            Rules { grow: true, renewals: [1, 0, 0], losses: 1, release: false, ..short },
            RENEWED,
        )
        .to_depth(15),
        ModelConfig::new(
            "grace lock, renewal, held to the end",
            Rules { renewals: [1, 0, 0], rounds: 2, grace_ttl: 3, release: false, ..short },
            DEGRADED,
        ),
        ModelConfig::new(
            "grace lock, renewal, data lost",
            Rules {
                ttls: &[1],
                renewals: [1, 0, 0],
                rounds: 2,
                grace_ttl: 2,
                quarantine: 2,
                losses: 1,
                release: false,
                ..plain
            },
            DEGRADED,
        )
        .to_depth(19),
    ]
}

/// All mutations.
#[must_use]
pub fn mutation_tests() -> Vec<MutationTest> {
    use ModelMutation as C;
    let test = |mutation, configuration, property| MutationTest { mutation, configuration, property };
    let of_sets = membership::configurations::mutations()
        .into_iter()
        .chain(records::configurations::mutations())
        .chain(directory::mutations())
        .chain(succession::configurations::mutations())
        .map(|(mutation, configuration, property)| test(mutation, configuration, property));
    let failovers = |mutation| MutationTest {
        mutation,
        configuration: "failovers, one member, two changes",
        property: EXCLUSION,
    };
    let continuity =
        |mutation| MutationTest { mutation, configuration: "continuity, two faults", property: EARNED };
    let mut mutation_tests = vec![
        test(C::MajorityOfOne, "two acquire, release", EXCLUSION),
        test(C::ReleaseUnowned, "retries", EXCLUSION),
        test(C::DeadlineFromReply, "two acquire, release", EXCLUSION),
        test(C::OwnerPerAcquisition, "retries", EXCLUSION),
        test(C::NoQuarantine, "data lost twice", EXCLUSION),
        test(C::QuarantineShorterThanTtl, "data lost twice", EXCLUSION),
        test(C::QuarantineWithoutEnd, "data lost twice", PROGRESS),
        test(C::VotesInQuarantine, "renewal, data lost", EXCLUSION),
        test(C::VotesAfterDeadline, "renewal, data lost", LATCHED),
        test(C::AnswersOfOlderRounds, "two renewals at once, held to the end", EXCLUSION),
        test(C::ExtendShortens, "renewal, TTL moves", EXCLUSION),
        test(C::NoDrift, "renewal, clocks apart within drift", EXCLUSION),
        test(C::GraceIgnored, "grace lock, renewal, held to the end", EXCLUSION),
        test(C::ExtendDropsGrace, "grace lock, renewal, held to the end", EXCLUSION),
        test(C::QuarantineShorterThanGrace, "grace lock, renewal, data lost", EXCLUSION),
        test(C::TokenNotAdvanced, "tokens, no clock to trust", ORDER),
        test(C::AdvanceUnowned, "tokens, no clock to trust", ORDER),
        test(C::StripeAtHandOut, "tokens, no clock to trust", ORDER),
        test(C::AdvanceByOwnerAlone, "tokens, no clock to trust, a request twice", ORDER),
        test(C::QuarantineShorterThanClocks, "tokens, clocks, data lost", ORDER),
        test(C::ProposalUnclamped, "tokens, clocks, data lost", ORDER),
        // A hand-over counts from just before the request with its proposal was sent.
        test(C::HandOverFromNotification, "queue, release and undo", EXCLUSION),
        test(C::HandOverForNewest, "queue, word and asking again", EXCLUSION),
        test(C::GivenInFull, "queue, given for less", EXCLUSION),
        // If a waiter with the lock asks again, the endpoint says yes and extends the lock.
        test(C::RefreshKeepsExpiry, "queue, asking again", EXCLUSION),
        // An endpoint hands a lock over only to the first waiter, only if it was released, and never in
        // quarantine.
        test(C::TwoGiven, "queue, release and undo", EXCLUSION),
        test(C::UndoGives, "queue, renewal", EXCLUSION),
        test(C::HandOverInQuarantine, "queue, all data but the queue lost", EXCLUSION),
        // A claim waits until the lock is free.
        test(C::ClaimOverwrites, "queue, a claim", EXCLUSION),
        // Waiters and claims expire.
        test(C::ClaimWithoutEnd, "queue, a claim", PROGRESS),
        test(C::WaiterWithoutEnd, "queue, release and undo", PROGRESS),
        continuity(C::NoQuarantine),
        continuity(C::RecordAlone),
        continuity(C::WitnessKept),
        continuity(C::NewDespiteRecord),
        continuity(C::DeclaredInData),
        test(C::NonceKept, "continuity, four faults", EARNED),
        continuity(C::QuarantineNotHandedOver),
        continuity(C::EvictionsUncounted),
        continuity(C::OldKeysIgnored),
        continuity(C::OldKeysFlushed),
        continuity(C::DowngradeAccepted),
        continuity(C::HistoryIgnored),
        continuity(C::PromotionUnnoticed),
        failovers(C::MajorityConfirms),
        failovers(C::ConfirmedVotesAtOnce),
        failovers(C::UnconfirmedVotes),
        failovers(C::EpochsUnordered),
        failovers(C::GivenUpReturns),
        failovers(C::NewEntryConfirmed),
        failovers(C::OneRosterDecides),
        failovers(C::LocksUnnamed),
        failovers(C::TimeNamedEarly),
        test(C::QuarantineUnnamed, "failovers, two members, two changes", EXCLUSION),
        test(C::UnconfirmedNamesTime, "failovers, three members, one change", EXCLUSION),
        test(C::OneTimeSuffices, "failovers, three members, one change", EXCLUSION),
        test(C::AnyProcessFounds, "failovers, three members, one change", EXCLUSION),
        // No rule closes this history: it is the exception to the promise.
        test(C::MajoritySplit, "failovers, three members, one change", EXCLUSION),
        test(C::MinorityRestores, "two addresses lead to empty servers", EXCLUSION),
        test(C::EmptyMajorityMoved, "two addresses lead to empty servers", EXCLUSION),
        // No rule closes this history either.
        test(C::RepointedInTurn, "two addresses lead to empty servers", EXCLUSION),
    ];
    mutation_tests.extend(of_sets);
    mutation_tests
}
