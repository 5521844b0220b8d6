//! The configurations of [`Succession`], and where each of its mutations must be found.

use super::Change::{Blank, Restart, Standby, Survivor};
use super::state::Owner::{Contender, SecondContender, X, Y};
use super::{
    Focus, GRANTED_EARLY, RENEWED_EARLY, START_KNOWN, STAYS_RELEASED, SUCCEEDED, Start, Succession,
    UNDISTURBED, UNDOUBTED,
};
use crate::properties::{EXCLUSION, ORDER};
use crate::rules::ModelMutation;

/// One restart in an ordinary set of three. Other configurations list their differences.
const PLAIN: Succession = Succession {
    mutation: None,
    members: 3,
    is_for_failovers: false,
    ttl: 1,
    start: Start::Idle,
    focus: Focus::Leases,
    replaced: &[0],
    changes: &[Restart],
    is_in_turn: false,
    rosters: 1,
    may_interrupt: true,
    contenders: &[],
    silences: 0,
    jumps: 0,
    old_clients: &[],
    introductions: 0,
    holds: 0,
    is_cut_off: false,
    old_libraries: &[],
    expected: &[GRANTED_EARLY],
};

/// Each configuration's name, whether it is quick, and its parameters.
#[must_use]
pub fn all() -> Vec<(&'static str, bool, Succession)> {
    let one = PLAIN;
    let two = Succession { replaced: &[0, 1], rosters: 2, ..one };
    let failover = Succession { is_for_failovers: true, changes: &[Survivor], ..one };
    let mixed = Succession { old_clients: &[X], introductions: 2, ..one };
    let returning = Succession { changes: &[Survivor], introductions: 3, ..mixed };
    let cut_off = Succession { is_cut_off: true, expected: &[SUCCEEDED], ..returning };
    vec![
        (
            "succession, one server",
            true,
            Succession { members: 1, rosters: 0, expected: &[SUCCEEDED], ..one },
        ),
        (
            "succession, a restart, renewals",
            false,
            Succession {
                ttl: 2,
                changes: &[Restart, Blank],
                expected: &[GRANTED_EARLY, RENEWED_EARLY, UNDISTURBED],
                ..one
            },
        ),
        (
            "succession, a restart, a contender",
            true,
            Succession {
                changes: &[Restart, Blank],
                contenders: &[Contender],
                expected: &[GRANTED_EARLY, UNDISTURBED],
                ..one
            },
        ),
        (
            "succession, a member is dead",
            true,
            Succession {
                ttl: 2,
                start: Start::OneDead,
                changes: &[Restart, Blank],
                expected: &[SUCCEEDED],
                ..one
            },
        ),
        ("succession, restarts in turn", false, Succession { is_in_turn: true, ..two }),
        (
            "succession, three restarts in turn",
            false,
            Succession {
                ttl: 2,
                start: Start::Held,
                replaced: &[0, 1, 2],
                rosters: 3,
                may_interrupt: false,
                is_in_turn: true,
                expected: &[RENEWED_EARLY],
                ..one
            },
        ),
        ("succession, restarts at once", false, two),
        (
            "succession, failovers at once",
            false,
            Succession { is_for_failovers: true, expected: &[SUCCEEDED], ..two },
        ),
        (
            "succession, an old process",
            false,
            Succession { changes: &[Survivor], rosters: 3, may_interrupt: false, silences: 1, ..one },
        ),
        (
            "succession, two old processes in turn",
            false,
            Succession {
                changes: &[Survivor],
                rosters: 3,
                may_interrupt: false,
                silences: 1,
                is_in_turn: true,
                ..two
            },
        ),
        (
            "succession, a standby",
            false,
            Succession { changes: &[Standby], rosters: 2, silences: 1, expected: &[SUCCEEDED], ..one },
        ),
        (
            "succession, a wrong clock, a standby",
            true,
            Succession { changes: &[Standby], jumps: 1, expected: &[SUCCEEDED], ..one },
        ),
        (
            "succession, a failover, renewals",
            true,
            Succession { ttl: 2, expected: &[GRANTED_EARLY, RENEWED_EARLY, UNDISTURBED], ..failover },
        ),
        ("succession, a failover and back", false, Succession { rosters: 3, ..failover }),
        (
            "succession, five members",
            false,
            Succession { members: 5, start: Start::Held, contenders: &[Contender, SecondContender], ..one },
        ),
        ("succession, a wrong clock, a restart", true, Succession { jumps: 1, ..one }),
        ("succession, a move", false, Succession { start: Start::Moved, ..two }),
        ("succession, tokens, a restart", false, Succession { focus: Focus::Tokens, ..one }),
        ("succession, tokens, a failover", false, Succession { focus: Focus::Tokens, ..failover }),
        (
            "succession, jobs, two restarts",
            false,
            Succession { focus: Focus::Jobs, may_interrupt: false, expected: &[UNDOUBTED], ..two },
        ),
        (
            "succession, jobs, a rival",
            true,
            Succession { focus: Focus::Jobs, changes: &[Survivor, Standby], expected: &[UNDOUBTED], ..one },
        ),
        (
            "succession, hand-overs",
            true,
            Succession { focus: Focus::HandOvers, contenders: &[Contender], ..failover },
        ),
        (
            "succession, pages and releases",
            true,
            Succession { focus: Focus::Releases, start: Start::Held, ..one },
        ),
        (
            "0.2.0 holds, restarts in turn",
            false,
            Succession { is_in_turn: true, introductions: 0, replaced: &[0, 1], rosters: 2, ..mixed },
        ),
        ("0.2.0 holds, a restart", true, mixed),
        ("0.2.0 renews, a restart", false, Succession { ttl: 2, introductions: 1, ..mixed }),
        ("0.2.0 holds, a rival", false, Succession { changes: &[Survivor, Standby], ..mixed }),
        (
            "0.2.0 holds, an old process returns",
            false,
            Succession { changes: &[Survivor], rosters: 2, introductions: 1, ..mixed },
        ),
        (
            "0.2.0 holds, two old processes in turn",
            false,
            Succession {
                changes: &[Survivor],
                replaced: &[0, 1],
                rosters: 2,
                may_interrupt: false,
                is_in_turn: true,
                introductions: 1,
                ..mixed
            },
        ),
        (
            "0.2.0 asks, a rival",
            false,
            Succession { changes: &[Survivor, Standby], old_clients: &[Y], expected: &[SUCCEEDED], ..mixed },
        ),
        (
            "0.2.0 asks, restarts in turn",
            false,
            Succession {
                old_clients: &[Y],
                is_in_turn: true,
                introductions: 1,
                expected: &[SUCCEEDED],
                ..two
            },
        ),
        (
            "0.2.0 alone, a restart or a rival",
            true,
            Succession {
                changes: &[Restart, Blank, Survivor, Standby],
                old_clients: &[X, Y],
                rosters: 0,
                introductions: 3,
                expected: &[SUCCEEDED],
                ..mixed
            },
        ),
        (
            "0.2.0 delays a member, a standby",
            true,
            Succession {
                ttl: 2,
                start: Start::Held,
                changes: &[Standby],
                holds: 1,
                expected: &[RENEWED_EARLY],
                ..one
            },
        ),
        (
            "0.2.0 objects to a copy",
            true,
            Succession { changes: &[Survivor], rosters: 0, expected: &[UNDISTURBED], ..mixed },
        ),
        ("0.2.0 holds, an old process applies", false, returning),
        ("0.2.0 is cut off, applications", true, Succession { rosters: 0, introductions: 4, ..cut_off }),
        (
            "0.2.0 is cut off, a silent member",
            false,
            Succession { start: Start::CaughtUp, introductions: 1, silences: 1, ..cut_off },
        ),
        (
            "0.2.0 introduces a standby, one is behind",
            true,
            Succession {
                start: Start::OneBehind,
                changes: &[Standby],
                rosters: 0,
                introductions: 2,
                expected: &[SUCCEEDED],
                ..one
            },
        ),
        (
            "upgrade, a standby",
            true,
            Succession {
                changes: &[Standby],
                old_libraries: &[1, 2],
                introductions: 1,
                expected: &[SUCCEEDED],
                ..mixed
            },
        ),
        (
            "upgrade, a restart, jobs",
            false,
            Succession { focus: Focus::Jobs, old_libraries: &[1, 2], introductions: 0, ..mixed },
        ),
    ]
}

/// Each mutation, the configuration in which it must be found, and the property that must fail.
#[must_use]
pub fn mutations() -> Vec<(ModelMutation, &'static str, &'static str)> {
    use ModelMutation as M;
    vec![
        // Votes count together only under one roster, and keep their tokens.
        (M::AnyVotesPair, "succession, a restart, a contender", EXCLUSION),
        (M::SealedLockRaised, "succession, tokens, a restart", ORDER),
        (M::SealedLockAcquired, "succession, tokens, a restart", ORDER),
        (M::CopyUnsealed, "succession, tokens, a restart", ORDER),
        (M::HandOverOfOldRoster, "succession, hand-overs", EXCLUSION),
        // A process copies from every other member, after that member has accepted it.
        (M::PagesOfAnyRoster, "succession, restarts in turn", EXCLUSION),
        (M::OneSourceLeftOut, "succession, a restart, a contender", EXCLUSION),
        (M::UnconfirmedServesPages, "succession, failovers at once", EXCLUSION),
        (M::CursorsKept, "succession, a failover and back", EXCLUSION),
        (M::OnlyServerCatchesUp, "succession, one server", EXCLUSION),
        // A copy refuses every other owner, until it is released.
        (M::OneOwnerCopied, "succession, a restart, a contender", EXCLUSION),
        (M::ThirdOwnerDisplaces, "succession, five members", EXCLUSION),
        (M::RenewalIgnoresCopy, "succession, a failover, renewals", EXCLUSION),
        (M::HandOverIgnoresCopy, "succession, hand-overs", EXCLUSION),
        (M::NoTombstone, "succession, pages and releases", STAYS_RELEASED),
        // A member passes on all that it answers for.
        (M::CopiesNotPassedOn, "succession, restarts in turn", EXCLUSION),
        (M::MemoryWaitNotPassedOn, "succession, restarts at once", EXCLUSION),
        (M::FirmWaitNotPassedOn, "succession, a move", EXCLUSION),
        (M::TokensNotPassedOn, "succession, tokens, a restart", ORDER),
        (M::StartNotPassedOn, "succession, jobs, a rival", START_KNOWN),
        (M::DoubtNotPassedOn, "succession, jobs, two restarts", START_KNOWN),
        (M::OldKeysVouchedFor, "upgrade, a restart, jobs", START_KNOWN),
        // A process that has not caught up waits.
        (M::NoMemoryWait, "succession, one server", EXCLUSION),
        (M::FirmWaitEnded, "succession, a wrong clock, a restart", EXCLUSION),
        (M::OutlastedIgnored, "succession, a standby", EXCLUSION),
        (M::GroupEnters, "succession, a restart, a contender", UNDISTURBED),
        (M::WaitAlwaysInherited, "succession, a restart, a contender", UNDISTURBED),
        (M::WitnessWaitIgnored, "succession, a wrong clock, a standby", EXCLUSION),
        (M::ConfirmedWithoutDoubt, "succession, jobs, a rival", START_KNOWN),
        (M::HeardForGood, "0.2.0 is cut off, applications", EXCLUSION),
        (M::UnheardVotesIgnored, "succession, a standby", EXCLUSION),
        (M::FurtherWaitIgnored, "succession, a standby", EXCLUSION),
        (M::HeardForAnyEntry, "0.2.0 is cut off, a silent member", EXCLUSION),
        (M::VotingNewcomerIgnored, "0.2.0 introduces a standby, one is behind", EXCLUSION),
        (M::HeardKept, "0.2.0 is cut off, a silent member", EXCLUSION),
        (M::QuarantineHidesVotes, "0.2.0 delays a member, a standby", EXCLUSION),
        (M::DisputeIgnored, "succession, a standby", EXCLUSION),
        (M::BarredProposed, "succession, two old processes in turn", EXCLUSION),
        // No rule closes these histories: they are exceptions to the promise.
        (M::RivalBesideSilence, "succession, a standby", EXCLUSION),
        (M::RivalBesideOldLibrary, "upgrade, a standby", EXCLUSION),
        (M::RivalAfterIdleTtl, "succession, jobs, a rival", START_KNOWN),
        // Clients of 0.2.0, and the upgrade.
        (M::PagesAfterUnmarked, "0.2.0 holds, a restart", EXCLUSION),
        (M::UnmarkedAfterPages, "0.2.0 holds, a restart", EXCLUSION),
        (M::UnmarkedAfterCatchingUp, "0.2.0 holds, restarts in turn", EXCLUSION),
        (M::SucceedsAtOnce, "0.2.0 alone, a restart or a rival", EXCLUSION),
        (M::ApplicationUntimed, "0.2.0 holds, a rival", EXCLUSION),
        (M::RosterReturnsAtOnce, "0.2.0 holds, a rival", EXCLUSION),
        (M::RosterDropsTimer, "0.2.0 holds, an old process applies", EXCLUSION),
        (M::ObjectionLeavesWait, "0.2.0 objects to a copy", UNDISTURBED),
        (M::BarredIntroduced, "0.2.0 holds, two old processes in turn", EXCLUSION),
        (M::PagesAfterUpgrade, "upgrade, a standby", EXCLUSION),
        (M::UpgradeDropsTimer, "upgrade, a standby", EXCLUSION),
        (M::UpgradeForgetsVotes, "upgrade, a standby", EXCLUSION),
    ]
}
