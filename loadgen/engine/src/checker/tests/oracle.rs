//! Compares the streaming checks with naive definitions, on random histories with many equal times.

use loadgen_record::GrantRecord;
use proptest::prelude::*;

use super::grant;
use crate::checker::resource::{Resource, Write};
use crate::checker::{Checker, FailedAcquisition, Machines};

const KEYS: u32 = 3;

prop_compose! {
    fn any_grant()(
        key in 0..KEYS,
        call_ns in 0..60_u64,
        wait in 0..12_u64,
        token in prop::option::weighted(0.9, 0..20_u64),
        valid_for in prop::option::of(0..20_u64),
        lost_after in prop::option::of(0..20_u64),
        release_after in prop::option::of(0..20_u64),
        acts_for in 0..25_u64,
    ) -> GrantRecord {
        let granted_ns = call_ns + wait;
        GrantRecord {
            key,
            call_ns,
            token,
            valid_until_ns: valid_for.map(|after| granted_ns + after),
            told_lost_ns: lost_after.map(|after| granted_ns + after),
            release_call_ns: release_after.map(|after| granted_ns + after),
            last_act_ns: granted_ns + acts_for,
            ..grant(0, granted_ns)
        }
    }
}

/// Grants with distinct ids, in the order of their reports.
fn any_history() -> impl Strategy<Value = Vec<GrantRecord>> {
    prop::collection::vec(any_grant(), 0..40).prop_map(|mut grants| {
        for (id, grant) in (0_u64..).zip(&mut grants) {
            grant.grant_id = id;
        }
        grants
    })
}

/// The earlier grants of the same name.
fn before<'a>(all: &'a [GrantRecord], grant: &'a GrantRecord) -> impl Iterator<Item = &'a GrantRecord> {
    let order = |record: &GrantRecord| (record.granted_ns, record.grant_id);
    all.iter().filter(move |other| other.key == grant.key && order(other) < order(grant))
}

fn valid(grant: &GrantRecord, at_ns: u64) -> bool {
    let ends = [grant.valid_until_ns, grant.told_lost_ns, grant.release_call_ns];
    grant.granted_ns <= at_ns && ends.into_iter().flatten().all(|end_ns| at_ns < end_ns)
}

fn acting(grant: &GrantRecord, at_ns: u64) -> bool {
    grant.granted_ns <= at_ns && at_ns <= grant.last_act_ns
}

/// The number of grants that began while another holder had the name.
fn overlaps(all: &[GrantRecord], holds: fn(&GrantRecord, u64) -> bool) -> u64 {
    let holders = all.iter().filter(|grant| holds(grant, grant.granted_ns));
    holders.filter(|grant| before(all, grant).any(|other| holds(other, grant.granted_ns))).count() as u64
}

fn is_regression(all: &[GrantRecord], grant: &GrantRecord) -> bool {
    all.iter().any(|other| {
        other.key == grant.key
            && other.granted_ns < grant.call_ns
            && other.token > grant.token
            && other.token.is_some()
    })
}

fn token_faults(all: &[GrantRecord]) -> (u64, u64) {
    let with_token = || all.iter().filter(|grant| grant.token.is_some());
    let regressions = with_token().filter(|grant| is_regression(all, grant)).count() as u64;
    let duplicates = with_token()
        .filter(|grant| {
            !is_regression(all, grant) && before(all, grant).any(|other| other.token == grant.token)
        })
        .count() as u64;
    (regressions, duplicates)
}

/// The usual definition: tokens are unique, and in the order of tokens, no grant was called after a later one
/// had returned.
fn tokens_are_in_order(all: &[GrantRecord]) -> bool {
    (0..KEYS).all(|key| {
        let mut grants: Vec<_> =
            all.iter().filter(|grant| grant.key == key && grant.token.is_some()).collect();
        grants.sort_by_key(|grant| grant.token);
        let unique = grants.windows(2).all(|pair| pair[0].token != pair[1].token);
        let mut latest_call_ns = 0;
        unique
            && grants.iter().all(|grant| {
                let in_order = grant.granted_ns >= latest_call_ns;
                latest_call_ns = latest_call_ns.max(grant.call_ns);
                in_order
            })
    })
}

/// Reports the grants in this order, and advances the horizon as far as possible after each.
fn stream(history: &[GrantRecord]) -> crate::checker::Findings {
    let mut checker = Checker::new(Machines::ONE);
    for (index, &grant) in history.iter().enumerate() {
        checker.grant(grant, &[grant.granted_ns, grant.last_act_ns]).unwrap();
        let to_come = history[index + 1..].iter().map(|grant| grant.call_ns).min();
        checker.advance(to_come.unwrap_or(u64::MAX));
    }
    checker.finish()
}

/// Sorts the grants by their end, as in a real run. The horizon then advances the furthest.
fn by_end(mut history: Vec<GrantRecord>) -> Vec<GrantRecord> {
    history.sort_by_key(|grant| grant.last_act_ns);
    history
}

/// Whether an acquisition, with its result at `granted_ns`, met a lease that was already valid.
fn met_a_holder(grants: &[GrantRecord], asked: &GrantRecord, granted: bool) -> bool {
    grants.iter().any(|other| {
        let order = |record: &GrantRecord| (record.granted_ns, record.grant_id);
        let came_first =
            if granted { order(other) < order(asked) } else { other.granted_ns <= asked.granted_ns };
        let valid_ns = other.granted_ns..u64::MAX;
        other.key == asked.key
            && came_first
            && valid_ns.take(100).any(|at_ns| at_ns >= asked.call_ns && valid(other, at_ns))
    })
}

/// An account: each holder reads the number of the next payment, and books the payment when its work is done.
#[derive(Default)]
struct Account {
    next: u64,
    largest_token: Option<u64>,
    booked: u64,
    booked_twice: u64,
}

impl Account {
    fn accepts(&mut self, token: Option<u64>) -> bool {
        let accepted = token >= self.largest_token;
        self.largest_token = self.largest_token.max(token);
        accepted
    }

    fn book(&mut self, number: u64) {
        self.booked += 1;
        if number == self.next { self.next += 1 } else { self.booked_twice += 1 }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn the_sweeps_agree_with_brute_force(history in any_history(), in_order in any::<bool>()) {
        let history = if in_order { by_end(history) } else { history };
        let safety = stream(&history).safety;
        prop_assert_eq!(safety.exclusion_violations.count, overlaps(&history, valid));
        prop_assert_eq!(safety.stale_holder_overlaps.count, overlaps(&history, acting));
        let faults = safety.token_regressions.zip(safety.token_duplicates);
        prop_assert_eq!(faults.map_or((0, 0), |(low, same)| (low.count, same.count)), token_faults(&history));
    }

    #[test]
    fn the_token_check_is_complete(history in any_history()) {
        let (regressions, duplicates) = token_faults(&history);
        prop_assert_eq!(regressions + duplicates == 0, tokens_are_in_order(&history));
    }

    #[test]
    #[ignore = "trial: make trials"]
    fn checking_during_the_run_changes_nothing(history in any_history()) {
        let history = by_end(history);
        let all: Vec<_> = history.iter().map(|grant| (*grant, vec![grant.granted_ns, grant.last_act_ns])).collect();
        prop_assert_eq!(stream(&history), super::check_writes(&all));
    }

    #[test]
    fn who_met_a_holder_agrees_with_brute_force(history in any_history(), refused in any::<u64>()) {
        let history = by_end(history);
        let is_granted = |record: &GrantRecord| refused >> record.grant_id & 1 == 0;
        let grants: Vec<GrantRecord> = history.iter().filter(|record| is_granted(record)).copied().collect();
        let expected = history.iter().filter(|record| met_a_holder(&grants, record, is_granted(record))).count();
        let mut checker = Checker::new(Machines::ONE);
        for (index, record) in history.iter().enumerate() {
            if is_granted(record) {
                checker.grant(*record, &[]).unwrap();
            } else {
                let GrantRecord { node, key, call_ns, granted_ns, .. } = *record;
                checker.failure(&FailedAcquisition { node, key, call_ns, end_ns: granted_ns, unknown: false }).unwrap();
            }
            checker.advance(history[index + 1..].iter().map(|record| record.call_ns).min().unwrap_or(u64::MAX));
        }
        let met = checker.finish().contention.met_a_holder.unwrap();
        prop_assert_eq!((met.count, met.of), (expected as u64, history.len() as u64));
    }

    #[test]
    fn work_is_done_twice_if_an_account_would_book_it_twice(history in any_history()) {
        // Make the times of all writes distinct.
        let times = |grant: &GrantRecord| [grant.granted_ns, grant.last_act_ns + 1].map(|ns| ns * 100 + grant.grant_id);
        let mut writes: Vec<_> =
            history.iter().flat_map(|grant| times(grant).into_iter().zip([true, false]).map(move |(at, begins)| (at, begins, grant))).collect();
        writes.sort_by_key(|write| write.0);
        let mut accounts: Vec<Account> = (0..KEYS).map(|_| Account::default()).collect();
        let mut read = std::collections::HashMap::new();
        for (_, begins, grant) in writes {
            let account = &mut accounts[grant.key as usize];
            let accepted = account.accepts(grant.token);
            if begins {
                read.insert(grant.grant_id, account.next);
            } else if accepted {
                account.book(read[&grant.grant_id]);
            }
        }
        let mut checker = Checker::new(Machines::ONE);
        for grant in &history {
            checker.grant(GrantRecord { call_ns: 0, ..*grant }, &times(grant)).unwrap();
        }
        let twice = checker.finish().safety.done_twice.unwrap();
        let sum = |of: fn(&Account) -> u64| accounts.iter().map(of).sum::<u64>();
        prop_assert_eq!((twice.count, twice.of), (sum(|account| account.booked_twice), sum(|account| account.booked)));
    }

    #[test]
    fn a_write_is_stale_if_one_of_a_later_grant_was_accepted(
        writes in prop::collection::vec((0..KEYS, 0..6_u64, prop::option::of(0..6_u64)), 0..40)
    ) {
        let mut resource = Resource::new(Machines::ONE);
        for (index, &(key, granted_ns, token)) in writes.iter().enumerate() {
            let was_accepted = |at: usize| writes[..at].iter().all(|before| before.0 != key || before.2 <= writes[at].2);
            let earlier = || (0..index).filter(|&at| writes[at].0 == key && was_accepted(at)).map(|at| writes[at]);
            let verdict = resource.write(&Write { key, grant_id: granted_ns, granted_ns, token, ends_work_since_ns: None }, index as u64);
            let latest = earlier().map(|other| other.1).max();
            let superseder = latest.filter(|&latest_ns| latest_ns > granted_ns).map(|ns| (ns, ns));
            prop_assert_eq!(verdict.superseded_by, superseder);
        }
    }
}
