//! The rules of an endpoint, as one table of named cases. Each case begins on an empty endpoint that votes.
//!
//! The cases run on the store in memory. `client/tests/functions/differential/` shows that the function library behaves like that store,
//! but it cannot see a mistake that both share. So the replies here are written from the rules, not from either code.

use leasehold_proto::Reply::{
    Held, Missing, Quarantined, Released, Revoked, Superseded, TtlTooLong, Waiting,
};
use leasehold_proto::server::store::{Store, Value};
use leasehold_proto::wire::BatchReply;
use leasehold_proto::wire::operation::Notification;
use leasehold_proto::{
    Action, ClientId, FencingToken, JoinRequest, LeaseName, Member, Operation, OwnerId, Reply, SetId,
    SetRecord, Space,
};

use self::Step::{Ask, Deaf, Delete, Flush, Notified, Pass, Quarantine, Revoke, SetBack, Silence, Write};

/// The endpoint's clock when a case begins. Tokens are times in microseconds, so the first is usually this.
const T: u64 = 1_800_000_000_000_000;
const SECOND_US: u64 = 1_000_000;
const DAY_US: u64 = 86_400 * SECOND_US;
const TTL_MAX_MS: u32 = 30_000;

/// Owners of four clients, and a later attempt of B's client.
const A: OwnerId = OwnerId::of(ClientId::new(1), 1);
const B: OwnerId = OwnerId::of(ClientId::new(2), 1);
const C: OwnerId = OwnerId::of(ClientId::new(3), 1);
const D: OwnerId = OwnerId::of(ClientId::new(4), 1);
const LATER_B: OwnerId = OwnerId::of(ClientId::new(2), 2);

enum Step {
    /// An operation on the one name of all cases, and the reply that it must get.
    Ask(OwnerId, Action, Reply),
    /// So many milliseconds pass.
    Pass(u64),
    /// The next notification of a hand-over goes to this owner, with this token.
    Notified(OwnerId, u64),
    /// No notification is left.
    Silence,
    /// This owner's client loses its connection for notifications.
    Deaf(OwnerId),
    /// Somebody writes a key with the lock's name, with or without a TTL in milliseconds.
    Write(&'static str, Option<u64>),
    /// `FLUSHALL`.
    Flush,
    /// The clock is set back by so many milliseconds.
    SetBack(u64),
    /// The lock ends without a release.
    Delete,
    /// An operator revokes this owner's lease.
    Revoke(OwnerId),
    /// The endpoint goes into quarantine for the longest TTL, 1 % of it for drift, and a second: 31.3 s.
    Quarantine,
}

/// Makes a test of each row.
macro_rules! rules {
    ($($name:ident: [$($step:expr),+ $(,)?])+) => {
        $(#[test] fn $name() { play([$($step),+]); })+
    };
}

rules! {
    // Acquisition
    a_lock_keeps_others_out_until_its_ttl_has_passed: [
        Ask(A, acquire(5_000, T), granted(T)),
        Pass(4_999),
        Ask(B, acquire(5_000, T), Held { left_ms: 1 }),
        Pass(2),
        Ask(B, acquire(5_000, T + 5 * SECOND_US), granted(T + 5 * SECOND_US)),
    ]
    a_repeated_acquisition_gets_the_same_token_and_no_new_expiry: [
        Ask(A, acquire(5_000, T), granted(T)),
        Pass(1_000),
        Ask(A, acquire(5_000, T + 7), granted(T)),
        Ask(B, Action::Validate, Held { left_ms: 4_000 }),
    ]
    a_ttl_longer_than_the_set_allows_writes_nothing: [
        Ask(A, acquire(TTL_MAX_MS + 1, T), too_long()),
        Ask(A, restore(TTL_MAX_MS + 1, T), too_long()),
        Ask(A, grace(TTL_MAX_MS + 1), too_long()),
        Ask(B, acquire(5_000, T), granted(T)),
        Ask(B, extend(TTL_MAX_MS + 1, T), too_long()),
        Ask(A, Action::Validate, Held { left_ms: 5_000 }),
    ]
    keys_neither_block_nor_free_a_lock: [
        Write("somebody's", None),
        Ask(A, acquire(5_000, T), granted(T)),
        Flush,
        Ask(B, acquire(5_000, T + 1), Held { left_ms: 5_000 }),
        Ask(A, extend(5_000, T), granted(T)),
        Ask(A, Action::Release, Released),
        Ask(B, acquire(5_000, T), granted(T + 1)),
    ]
    a_lock_from_before_a_step_back_of_the_clock_ends_after_the_longest_ttl: [
        Ask(A, acquire(5_000, T), granted(T)),
        SetBack(3_600_000),
        Ask(B, Action::Validate, Held { left_ms: 30_000 }),
    ]

    // Tokens
    a_proposal_near_the_endpoints_clock_is_the_token: [
        Ask(A, acquire(5_000, T + 999_999), granted(T + 999_999)),
    ]
    a_proposal_days_ahead_is_clamped: [
        Ask(A, acquire(5_000, T + 3 * DAY_US), granted(T + SECOND_US)),
    ]
    a_proposal_days_behind_is_clamped: [
        Ask(A, acquire(5_000, T - 3 * DAY_US), granted(T - SECOND_US)),
    ]
    a_token_exceeds_the_last_one_whatever_is_proposed: [
        Ask(A, acquire(5_000, T + 500), granted(T + 500)),
        Ask(A, Action::Release, Released),
        Ask(B, acquire(5_000, T), granted(T + 501)),
    ]
    a_refused_operation_draws_no_token: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(B, acquire(5_000, T + 500), Held { left_ms: 5_000 }),
        Ask(B, advance(T + 600), Held { left_ms: 5_000 }),
        Ask(A, Action::Release, Released),
        Ask(B, advance(T + 700), Missing),
        Ask(C, acquire(5_000, T), granted(T + 1)),
    ]
    an_advanced_token_keeps_the_expiry_and_precedes_all_later_ones: [
        Ask(A, acquire(5_000, T), granted(T)),
        Pass(1_000),
        Ask(A, advance(T + DAY_US), granted(T + DAY_US)),
        Ask(A, advance(T + DAY_US), granted(T + DAY_US)),
        Ask(B, Action::Validate, Held { left_ms: 4_000 }),
        Ask(A, Action::Release, Released),
        Ask(B, acquire(5_000, T), granted(T + DAY_US + 1)),
    ]
    a_token_is_never_lowered: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(A, advance(T - 1), Superseded),
        Ask(A, Action::Validate, granted(T)),
        Ask(A, Action::Release, Released),
        Ask(B, restore(5_000, T - 500), granted(T - 500)),
        Ask(B, Action::Release, Released),
        Ask(C, acquire(5_000, T - 900), granted(T + 1)),
    ]
    an_extended_or_restored_token_precedes_all_later_ones: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(A, extend(5_000, T + 100), granted(T + 100)),
        Ask(A, Action::Release, Released),
        Ask(B, acquire(5_000, T), granted(T + 101)),
        Ask(B, Action::Release, Released),
        Ask(C, restore(5_000, T + DAY_US), granted(T + DAY_US)),
        Ask(C, Action::Release, Released),
        Ask(D, acquire(5_000, T), granted(T + DAY_US + 1)),
    ]

    // Renewal
    an_extension_lengthens_a_lock_and_never_shortens_it: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(A, extend(9_000, T), granted(T)),
        Ask(A, extend(1_000, T), granted(T)),
        Ask(A, restore(1_000, T), granted(T)),
        Ask(B, Action::Validate, Held { left_ms: 9_000 }),
    ]
    only_a_restore_brings_back_a_lock_that_is_gone: [
        Ask(A, extend(5_000, T), Missing),
        Ask(A, Action::Validate, Missing),
        Ask(A, restore(5_000, T), granted(T)),
        Ask(B, acquire(5_000, T), Held { left_ms: 5_000 }),
    ]
    a_late_renewal_leaves_the_next_holders_lock_alone: [
        Ask(B, acquire(5_000, T), granted(T)),
        Ask(A, extend(9_000, T - 1), Held { left_ms: 5_000 }),
        Ask(A, restore(9_000, T - 1), Held { left_ms: 5_000 }),
        Ask(A, grace(9_000), Held { left_ms: 5_000 }),
        Ask(B, Action::Validate, granted(T)),
        Ask(C, Action::Validate, Held { left_ms: 5_000 }),
        Pass(5_001),
        Ask(C, Action::Validate, Missing),
    ]
    a_revoked_owner_keeps_its_lock_but_cannot_renew_it: [
        Ask(A, acquire(5_000, T), granted(T)),
        Revoke(A),
        Ask(A, extend(9_000, T), revoked()),
        Ask(A, restore(9_000, T), revoked()),
        Ask(A, grace(9_000), revoked()),
        Ask(B, acquire(5_000, T), Held { left_ms: 5_000 }),
        Ask(A, Action::Release, Released),
        Ask(B, acquire(5_000, T), granted(T + 1)),
        Ask(B, extend(9_000, T + 1), granted(T + 1)),
    ]

    // Release
    a_late_undo_leaves_the_next_holders_lock_alone: [
        Ask(B, acquire(5_000, T), granted(T)),
        Ask(B, Action::Release, Released),
        Ask(B, Action::Release, Missing),
        Ask(LATER_B, acquire(5_000, T), granted(T + 1)),
        Ask(B, Action::Release, Held { left_ms: 5_000 }),
        Ask(LATER_B, Action::Validate, granted(T + 1)),
    ]

    // Grace locks
    a_grace_lock_outlives_the_lock_and_keeps_others_out: [
        Ask(A, acquire(1_000, T), granted(T)),
        Ask(A, grace(9_000), yes()),
        Ask(A, grace(2_000), yes()),
        Pass(3_000),
        Ask(B, acquire(5_000, T), Held { left_ms: 6_000 }),
        Ask(B, restore(5_000, T), Held { left_ms: 6_000 }),
        Ask(B, grace(5_000), Held { left_ms: 6_000 }),
        Ask(B, Action::Release, Missing),
        Ask(A, Action::Validate, yes()),
    ]
    a_release_removes_the_grace_lock_with_or_without_its_lock: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(A, grace(9_000), yes()),
        Ask(A, Action::Release, Released),
        Ask(B, grace(9_000), yes()),
        Ask(B, Action::Release, Released),
        Ask(C, acquire(5_000, T), granted(T + 1)),
    ]

    // Quarantine
    in_quarantine_renewals_are_kept_but_are_no_votes: [
        Quarantine,
        Ask(A, acquire(5_000, T), Quarantined { left_ms: 31_300 }),
        Ask(A, Action::Validate, Missing),
        Pass(30_300),
        Ask(A, restore(5_000, T), Quarantined { left_ms: 1_000 }),
        Ask(A, extend(6_000, T), Quarantined { left_ms: 1_000 }),
        Ask(A, Action::Validate, Quarantined { left_ms: 1_000 }),
        Pass(1_000),
        Ask(B, acquire(5_000, T), Held { left_ms: 5_000 }),
        Ask(A, Action::Validate, granted(T)),
    ]
    in_quarantine_a_release_works_but_hands_nothing_over: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(B, wait(0), queued(5_000, 0)),
        Quarantine,
        Ask(A, Action::Release, Released),
        Silence,
        Ask(B, Action::Validate, Missing),
    ]

    // Scheduled jobs
    only_the_holder_records_a_start_and_the_start_outlives_its_lock: [
        Ask(A, Action::RecordStart { period_ms: 60_000 }, Missing),
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(B, Action::RecordStart { period_ms: 60_000 }, Held { left_ms: 5_000 }),
        Ask(A, Action::LastStart { period_ms: 60_000 }, yes()),
        Ask(A, Action::RecordStart { period_ms: 60_000 }, yes()),
        Ask(A, Action::Release, Released),
        Pass(59_000),
        Ask(B, Action::LastStart { period_ms: 60_000 }, Held { left_ms: 1_000 }),
        Pass(1_001),
        Ask(B, Action::LastStart { period_ms: 60_000 }, yes()),
    ]

    // The wait queue
    each_release_grants_the_longest_waiter_half_of_its_ttl: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(C, wait(1), queued(5_000, 0)),
        Ask(B, wait(2), queued(5_000, 0)),
        Ask(C, wait(1), queued(5_000, 1)),
        Ask(A, Action::Release, Released),
        Notified(B, T + 1),
        Silence,
        Ask(D, acquire(5_000, T), Held { left_ms: 10_000 }),
        Ask(B, Action::Release, Released),
        Notified(C, T + 2),
        Ask(C, Action::Release, Released),
        Silence,
        Ask(D, acquire(5_000, T), granted(T + 3)),
    ]
    a_waiter_that_asks_again_after_its_grant_gets_a_whole_ttl: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(B, wait(0), queued(5_000, 0)),
        Ask(A, Action::Release, Released),
        Ask(B, wait(0), granted(T + 1)),
        Ask(C, Action::Validate, Held { left_ms: 20_000 }),
    ]
    the_release_of_a_grace_lock_hands_over_too: [
        Ask(A, grace(9_000), yes()),
        Ask(B, wait(0), queued(9_000, 0)),
        Ask(A, Action::Release, Released),
        Notified(B, T),
    ]
    an_undo_that_freed_nothing_hands_nothing_over: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(B, wait(0), queued(5_000, 0)),
        Ask(C, Action::Release, Held { left_ms: 5_000 }),
        Delete,
        Ask(C, Action::Release, Missing),
        Silence,
    ]
    a_waiter_that_does_not_listen_is_skipped: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(B, wait(0), queued(5_000, 0)),
        Deaf(B),
        Ask(A, Action::Release, Released),
        Silence,
        Ask(C, Action::Validate, Missing),
    ]
    a_waiter_that_has_not_asked_for_a_quarter_of_its_ttl_is_skipped: [
        Ask(A, acquire(9_000, T), granted(T)),
        Ask(B, wait(0), queued(9_000, 0)),
        Pass(5_001),
        Ask(C, wait_at(T + 5 * SECOND_US, 0), queued(3_999, 0)),
        Ask(A, Action::Release, Released),
        Notified(C, T + 5 * SECOND_US),
    ]
    a_waiter_that_gives_up_leaves_only_its_own_place: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(C, wait(3), queued(5_000, 0)),
        Ask(B, wait(2), queued(5_000, 1)),
        Ask(LATER_B, wait(2), queued(5_000, 1)),
        Ask(C, Action::Release, Held { left_ms: 5_000 }),
        Ask(B, Action::Release, Held { left_ms: 5_000 }),
        Ask(A, Action::Release, Released),
        Notified(LATER_B, T + 1),
    ]
    a_newcomer_does_not_overtake_a_waiter_when_the_lock_is_gone: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(B, wait(1), queued(5_000, 0)),
        Delete,
        Ask(C, acquire(5_000, T), Held { left_ms: 10_000 }),
        Notified(B, T + 1),
    ]
    a_waiter_whose_clock_is_days_behind_is_not_first: [
        Ask(A, acquire(5_000, T), granted(T)),
        Ask(B, wait(1), queued(5_000, 0)),
        Ask(C, wait_at(T - 3 * DAY_US, 0), queued(5_000, 1)),
    ]

    // Claims: a restore that finds another owner's lock
    a_claim_gets_the_lock_before_all_waiters_which_keep_their_order: [
        Ask(B, acquire(5_000, T), granted(T)),
        Ask(C, wait(2), queued(5_000, 0)),
        Ask(D, wait(1), queued(5_000, 1)),
        Ask(A, restore(9_000, T - 1), Held { left_ms: 5_000 }),
        Pass(1_000),
        Ask(B, Action::Release, Released),
        Silence,
        Ask(A, Action::Validate, granted(T - 1)),
        Ask(B, Action::Validate, Held { left_ms: 8_000 }),
        Ask(A, Action::Release, Released),
        Notified(C, T + 1),
    ]
    a_claim_never_takes_a_free_lock_from_a_caller_and_gets_it_at_the_next_release: [
        Ask(B, acquire(1_000, T), granted(T)),
        Ask(A, restore(9_000, T - 1), Held { left_ms: 1_000 }),
        Pass(2_000),
        Ask(C, acquire(5_000, T + 2 * SECOND_US), granted(T + 2 * SECOND_US)),
        Ask(C, Action::Release, Released),
        Ask(A, Action::Validate, granted(T - 1)),
        Ask(B, Action::Validate, Held { left_ms: 7_000 }),
    ]
    a_claim_outlasts_a_queue_of_waiters_that_are_gone: [
        Ask(B, acquire(1_000, T), granted(T)),
        Ask(C, wait(1), queued(1_000, 0)),
        Ask(A, restore(9_000, T - 1), Held { left_ms: 1_000 }),
        Deaf(C),
        Pass(4_000),
        Ask(D, acquire(5_000, T + 4 * SECOND_US), granted(T + 4 * SECOND_US)),
        Ask(D, Action::Release, Released),
        Ask(A, Action::Validate, granted(T - 1)),
    ]
    a_claim_ends_with_its_ttl_or_its_owners_release: [
        Ask(B, acquire(5_000, T), granted(T)),
        Ask(A, restore(1_000, T - 1), Held { left_ms: 5_000 }),
        Pass(1_001),
        Ask(B, Action::Release, Released),
        Ask(C, acquire(5_000, T + 9_000), granted(T + 9_000)),
        Ask(A, restore(9_000, T - 1), Held { left_ms: 5_000 }),
        Ask(A, Action::Release, Held { left_ms: 5_000 }),
        Ask(C, Action::Release, Released),
        Ask(D, Action::Validate, Missing),
    ]
    of_two_claims_that_of_the_later_lease_stays: [
        Ask(C, acquire(5_000, T), granted(T)),
        Ask(B, restore(9_000, T - 1), Held { left_ms: 5_000 }),
        Ask(A, restore(9_000, T - 2), Held { left_ms: 5_000 }),
        Ask(C, Action::Release, Released),
        Ask(B, Action::Validate, granted(T - 1)),
    ]
    a_late_extend_leaves_no_claim: [
        Ask(B, acquire(5_000, T), granted(T)),
        Ask(A, extend(9_000, T - 1), Held { left_ms: 5_000 }),
        Ask(B, Action::Release, Released),
        Ask(C, Action::Validate, Missing),
    ]
    a_revoked_owner_leaves_no_claim: [
        Ask(B, acquire(5_000, T), granted(T)),
        Revoke(A),
        Ask(A, restore(9_000, T - 1), revoked()),
        Ask(B, Action::Release, Released),
        Ask(C, Action::Validate, Missing),
    ]
}

const fn acquire(ttl_ms: u32, proposal: u64) -> Action {
    Action::Acquire { ttl_ms, proposal }
}

/// A request for 20 s by a caller that has waited for so many seconds.
const fn wait(waited_s: u64) -> Action {
    wait_at(T, waited_s)
}

const fn wait_at(clock_us: u64, waited_s: u64) -> Action {
    Action::AcquireOrWait { ttl_ms: 20_000, proposal: clock_us, ticket: clock_us - waited_s * SECOND_US }
}

const fn extend(ttl_ms: u32, token: u64) -> Action {
    Action::Extend { ttl_ms, fence: FencingToken::new(token) }
}

const fn restore(ttl_ms: u32, token: u64) -> Action {
    Action::Restore { ttl_ms, fence: FencingToken::new(token) }
}

const fn advance(token: u64) -> Action {
    Action::AdvanceToken { fence: FencingToken::new(token) }
}

const fn grace(ttl_ms: u32) -> Action {
    Action::Grace { ttl_ms }
}

const fn granted(token: u64) -> Reply {
    Reply::Granted { fence: FencingToken::new(token) }
}

/// A vote that carries no token.
const fn yes() -> Reply {
    granted(0)
}

const fn queued(left_ms: u64, ahead: u32) -> Reply {
    Waiting { left_ms, ahead, is_far: false }
}

fn too_long() -> Reply {
    TtlTooLong { max_ms: TTL_MAX_MS.into() }
}

fn revoked() -> Reply {
    Revoked("stuck".into())
}

const SET: SetId = SetId::new(7);

/// An endpoint that has voted for a day, and that all clients listen to.
fn voting(space: &Space) -> Store {
    let mut store = Store::new(1);
    let mut join = |request| store.join(space, &request, T - DAY_US).unwrap();
    let id = join(JoinRequest::Look).id;
    let members = vec![Member { id, address: "10.0.0.1:6379".into() }];
    join(JoinRequest::Accept { id, record: SetRecord::first(SET, TTL_MAX_MS, members) });
    join(JoinRequest::Start { set: SET, quarantine_ms: 0 });
    for owner in [A, B, C, D] {
        store.listen(owner.client());
    }
    store
}

fn play(steps: impl IntoIterator<Item = Step>) {
    let (space, name) = (Space { namespace: "lh".to_owned(), database: 0 }, LeaseName::new("job").unwrap());
    let (mut store, mut now_us) = (voting(&space), T);
    for (step, number) in steps.into_iter().zip(1..) {
        match step {
            Ask(owner, action, expected) => {
                let voter = store.join(&space, &JoinRequest::Look, now_us).unwrap().voter.unwrap();
                let operation = Operation { name: name.clone(), owner, action };
                match store.run(&space, &voter, &[operation], now_us).unwrap() {
                    BatchReply::Done { replies, .. } => assert_eq!(replies, [expected], "step {number}"),
                    other => panic!("step {number}: {other:?}"),
                }
            }
            Pass(ms) => now_us += ms * 1_000,
            Notified(owner, token) => {
                let told = match store.poll_notification() {
                    Some((_, Notification::HandOver(told))) => Some((told.owner, told.fence.get())),
                    _ => None,
                };
                assert_eq!(told, Some((owner, token)), "step {number}");
            }
            Silence => assert_eq!(store.poll_notification(), None, "step {number}"),
            Deaf(owner) => store.stop_listening(owner.client()),
            Write(text, ttl_ms) => {
                store.set(&space.lock_key(&name), Value::Text(text.into()), ttl_ms, now_us);
            }
            Flush => store.flush(),
            SetBack(ms) => now_us -= ms * 1_000,
            Delete => store.votes_mut(&space).unwrap().locks.remove(&space.lock_key(&name)),
            Revoke(owner) => store.write(&space, &space.revoked_key(owner), "stuck", 60_000, now_us).unwrap(),
            Quarantine => drop(store.join(&space, &JoinRequest::Distrust { set: SET }, now_us).unwrap()),
        }
    }
}
