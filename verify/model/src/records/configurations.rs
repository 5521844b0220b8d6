//! The configurations for records that are out of date, and where each mutation must be found.

use super::{Records, Set};
use crate::properties::{EXCLUSION, PROGRESS};
use crate::rules::ModelMutation;

const ORDINARY: Set = Set { members: 0b111, failovers: false };
const THREE: Set = Set { members: 0b111, failovers: true };
const ONE: Set = Set { members: 0b1, failovers: true };
/// Only the third member stays.
const ELSEWHERE: Set = Set { members: 0b11100, failovers: true };

const DISKS: Records = Records {
    mutation: None,
    sets: &[ORDINARY; 3],
    has_replicas: false,
    splits: false,
    loses_data: true,
    moves_badly: false,
    faults: 5,
};
const REPLICAS: Records = Records { sets: &[THREE; 2], has_replicas: true, faults: 3, ..DISKS };

/// All configurations: the name, and whether it is small enough to run with the tests.
#[must_use]
pub fn all() -> Vec<(&'static str, bool, Records)> {
    vec![
        ("records, ordinary sets", true, Records { sets: &[ORDINARY; 2], ..DISKS }),
        ("records, three ordinary sets", false, DISKS),
        ("records, moves that go wrong", false, Records { moves_badly: true, faults: 4, ..DISKS }),
        ("records, one primary", true, Records { sets: &[ONE; 3], faults: 6, ..REPLICAS }),
        ("records, replicas", false, REPLICAS),
        ("records, replicas, three sets", false, Records { sets: &[THREE; 3], ..REPLICAS }),
        ("records, an old primary", false, Records { splits: true, loses_data: false, ..REPLICAS }),
        ("records, made for failovers later", false, Records { sets: &[ORDINARY, THREE], ..REPLICAS }),
        (
            "records, two members replaced",
            false,
            Records { sets: &[THREE, THREE, ELSEWHERE], loses_data: false, ..REPLICAS },
        ),
    ]
}

/// All mutations: the configuration that must find them, and the violated property.
#[must_use]
pub fn mutations() -> Vec<(ModelMutation, &'static str, &'static str)> {
    use ModelMutation as M;
    vec![
        (M::ReturnIgnoresQuarantines, "records, ordinary sets", EXCLUSION),
        (M::ReturnWithoutTimeShortens, "records, ordinary sets", EXCLUSION),
        (M::ForgetNotSaved, "records, ordinary sets", EXCLUSION),
        (M::MoveTrustsMinority, "records, moves that go wrong", EXCLUSION),
        (M::PendingRecordTrusted, "records, moves that go wrong", EXCLUSION),
        (M::SuccessorTrustsRecord, "records, one primary", EXCLUSION),
        (M::SuccessorTrustsRecord, "records, replicas", EXCLUSION),
        (M::NamedTimeCapped, "records, replicas", EXCLUSION),
        (M::OneTimeSuffices, "records, an old primary", EXCLUSION),
        (M::UnconfirmedRecordTrusted, "records, one primary", EXCLUSION),
        (M::PromotedTrustsRecord, "records, made for failovers later", EXCLUSION),
        (M::MinorityNamesTime, "records, made for failovers later", EXCLUSION),
        (M::FollowsAnyMajority, "records, two members replaced", EXCLUSION),
        (M::FollowsOnlyConfirmed, "records, replicas", PROGRESS),
        (M::FollowsOnlyMoves, "records, replicas", PROGRESS),
    ]
}
