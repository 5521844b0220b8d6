//! Checks that a real server that keeps losing keys answers like a store that loses none.

use leasehold_proto::{Action, LeaseName};
use proptest::prelude::{Strategy as _, any, prop};
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;

use super::steps::{Step, names, operation, owners, space};
use super::{Pair, Start};
use crate::library;

const ROUNDS: usize = 600;

#[test]
fn a_server_that_keeps_losing_keys_answers_like_one_that_loses_none() {
    let mut pair = Pair::new();
    pair.play(Start::Ordinary, &[Step::Pass { ms: 40_000 }]);
    // The largest tokens would end all grants for good.
    let is_compared = |action| match action {
        Action::Extend { fence, .. } | Action::Restore { fence, .. } | Action::AdvanceToken { fence } => {
            fence.get() < 1 << 52
        }
        _ => true,
    };
    let operation = operation().prop_filter("a vote", move |operation| is_compared(operation.action));
    let round = (
        prop::collection::vec(operation, 1..5),
        any::<u64>(),
        prop::sample::select(vec![0, 0, 7, 707, 4_004]),
    );
    let names: Vec<_> = names().into_iter().map(|name| LeaseName::new(name).unwrap()).collect();
    let (mut runner, voters) = (TestRunner::deterministic(), pair.voters.clone());
    for number in 0..ROUNDS {
        let (operations, lost, pause_ms) = round.new_tree(&mut runner).unwrap().current();
        pair.run(&voters, &operations);
        if number % 50 == 0 {
            pair.revoke(owners()[number % 3]);
        }
        for (_, (key, _, _)) in pair.dump().iter().enumerate().filter(|(index, _)| lost & (1 << index) != 0) {
            pair.command(&["DEL", key]);
        }
        pair.server.step_clock(pause_ms).unwrap();
        assert_eq!(library::show(&pair.server, &names), pair.store.show(&space(), &names, pair.now_us()));
    }
    assert!(pair.counts.grants > 200, "{:?}", pair.counts);
}
