//! Tests that the checker detects violations, and only those.

use super::*;

const fn ms(ms: u64) -> At {
    At::from_ms(ms)
}

fn rules(checker: Checker) -> Vec<Rule> {
    let (_, violations) = checker.finish(ms(1_000), &[], &[]);
    violations.into_iter().map(|violation| violation.rule).collect()
}

#[test]
fn consecutive_leases_violate_nothing() {
    let mut checker = Checker::new(1);
    let first = checker.granted(0, 0, 1, ms(0), ms(1), ms(10));
    checker.writes(first, ms(2));
    checker.ended(first, ms(5), End::Released);
    let second = checker.granted(1, 0, 2, ms(2), ms(5), ms(20));
    checker.writes(second, ms(6));
    checker.ended(second, ms(20), End::Lost);
    assert_eq!(rules(checker), []);
}

#[test]
fn two_valid_leases_are_found_even_if_one_was_extended_late() {
    let mut checker = Checker::new(1);
    let first = checker.granted(0, 0, 1, ms(0), ms(1), ms(10));
    let second = checker.granted(1, 0, 2, ms(2), ms(9), ms(30));
    for (grant, at) in [(first, 10), (second, 11)] {
        checker.ended(grant, ms(at), End::Released);
    }
    assert_eq!(rules(checker), [Rule::ExclusionViolation]);

    let mut checker = Checker::new(1);
    let first = checker.granted(0, 0, 1, ms(0), ms(1), ms(10));
    let second = checker.granted(1, 0, 2, ms(2), ms(12), ms(30));
    checker.believes(first, ms(13), ms(40));
    for grant in [first, second] {
        checker.ended(grant, ms(14), End::Released);
    }
    assert_eq!(rules(checker), [Rule::ExclusionViolation]);
}

#[test]
fn tokens_must_grow_with_time_and_never_repeat() {
    let grants = |tokens: [(u64, u64, u64); 3]| {
        let mut checker = Checker::new(1);
        for (token, called, granted) in tokens {
            let id = checker.granted(0, 0, token, ms(called), ms(granted), ms(granted + 1));
            checker.ended(id, ms(granted + 1), End::Released);
        }
        rules(checker)
    };
    assert_eq!(grants([(1, 0, 10), (2, 11, 20), (3, 21, 30)]), []);
    // Requested before the other one was handed out, so either order is valid.
    assert_eq!(grants([(2, 0, 10), (1, 9, 20), (3, 21, 30)]), []);
    assert_eq!(grants([(2, 0, 10), (1, 11, 20), (3, 21, 30)]), [Rule::TokenRegression]);
    assert_eq!(grants([(5, 0, 10), (6, 11, 20), (4, 21, 30)]), [Rule::TokenRegression]);
    assert_eq!(grants([(2, 0, 10), (2, 9, 20), (3, 21, 30)]), [Rule::TokenDuplicate]);
}

#[test]
fn a_stale_write_is_rejected_by_its_token_or_found() {
    let write = |first_token, second_token| {
        let mut checker = Checker::new(1);
        let first = checker.granted(0, 0, first_token, ms(0), ms(1), ms(10));
        checker.ended(first, ms(10), End::Lost);
        let second = checker.granted(1, 0, second_token, ms(11), ms(12), ms(20));
        checker.writes(second, ms(13));
        checker.writes(first, ms(14));
        checker.ended(second, ms(15), End::Released);
        assert_eq!(checker.counts.stale_writes, 1);
        rules(checker)
    };
    assert_eq!(write(1, 2), []);
    let found = write(2, 1);
    assert!(found.contains(&Rule::StaleWriteAccepted) && found.contains(&Rule::TokenRegression), "{found:?}");
}

#[test]
fn a_holder_must_learn_of_the_end() {
    let mut checker = Checker::new(1);
    checker.granted(0, 0, 1, ms(0), ms(1), ms(10));
    assert_eq!(rules(checker), [Rule::LateNotice]);
    let mut checker = Checker::new(1);
    let id = checker.granted(0, 0, 1, ms(0), ms(1), ms(1));
    checker.ended(id, ms(1), End::Lost);
    assert_eq!(rules(checker), [Rule::GrantedWhenOver]);
}
