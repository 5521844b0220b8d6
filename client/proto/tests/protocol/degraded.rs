//! Tests grace locks: if renewals get no replies, a lease may continue on them, with the same majority.

use leasehold_proto::attempt::Grant;
use leasehold_proto::lease::LeaseParams;
use leasehold_proto::slots::Slots;
use leasehold_proto::validity::deadline;
use leasehold_proto::wire::operation::{Action, Reply};
use leasehold_proto::{
    EndpointId, FencingToken, HeldLease, LeaseEvent, LossReason, Moment, Quorum, Renewal, Round,
};

use crate::support::{Asked, asked};

const TTL_MS: u32 = 1_000;
const FENCE: FencingToken = FencingToken::new(7);

fn at(ms: u64) -> Moment {
    Moment::from_nanos(ms * 1_000_000)
}

fn lease() -> HeldLease {
    let quorum = Quorum::new(3).unwrap();
    let grant = Grant {
        fence: FENCE,
        t0: at(0),
        deadline: deadline(at(0), TTL_MS),
        voters: quorum.all(),
        reached: quorum.all(),
    };
    HeldLease::new(LeaseParams {
        quorum,
        grant,
        granted: at(0),
        ttl_ms: TTL_MS,
        ttl_ms_max: 30_000,
        reply_timeout_ms: 400,
        round_ns: 0,
        others_ask_elsewhere: false,
        renewal: Renewal::Auto,
        renew_until: None,
        outlives_revocation: false,
        has_jitter: true,
        jitter_seed: 1,
        slots: Slots::new(0),
    })
}

fn endpoint(index: usize) -> EndpointId {
    EndpointId::from_index(index).unwrap()
}

fn requests(lease: &mut HeldLease) -> Vec<Asked> {
    asked(|| lease.poll_request()).collect()
}

fn events(lease: &mut HeldLease) -> Vec<LeaseEvent> {
    std::iter::from_fn(|| lease.poll_event()).collect()
}

/// Advances time like the engine, admitting every renewal at once, until the lease requests grace locks.
fn until_grace(lease: &mut HeldLease) -> (Moment, Round) {
    loop {
        let now = lease.poll_timeout().unwrap();
        lease.handle_timeout(now);
        if events(lease).iter().any(|event| matches!(event, LeaseEvent::RenewalDue)) {
            lease.start_renewal(now, TTL_MS, 0);
        }
        let grace =
            requests(lease).into_iter().find(|request| matches!(request.action, Action::Grace { .. }));
        if let Some(grace) = grace {
            assert_eq!(grace.action, GRACE);
            return (now, grace.round);
        }
        assert_eq!(lease.loss(), None, "lost before a grace lock was tried");
    }
}

const GRACE: Action = Action::Grace { ttl_ms: 10 * TTL_MS };
const YES: Reply = Reply::Granted { fence: FENCE };

#[test]
fn unanswered_renewals_lead_to_a_grace_lock_and_a_later_deadline() {
    let mut lease = lease();
    let (now, round) = until_grace(&mut lease);
    lease.handle_reply(now, endpoint(0), round, &YES);
    assert!(!lease.is_degraded());
    lease.handle_reply(now, endpoint(1), round, &YES);
    assert!(lease.is_degraded());
    assert_eq!(lease.deadline(), deadline(now, 10 * TTL_MS));
}

#[test]
fn a_renewal_that_is_late_is_tried_before_grace_locks() {
    let mut lease = lease();
    for (now, action) in [(at(800), Action::Extend { ttl_ms: TTL_MS, fence: FENCE }), (at(900), GRACE)] {
        lease.handle_timeout(now);
        lease.start_renewal(now, TTL_MS, 0);
        let asked: Vec<Action> = requests(&mut lease).iter().map(|request| request.action).collect();
        assert_eq!(asked, [action; 3]);
    }
}

#[test]
fn two_renewals_at_once_are_no_sign_of_lost_replies() {
    let mut lease = lease();
    for now in [at(900), at(901)] {
        lease.start_renewal(now, TTL_MS, 0);
        assert!(requests(&mut lease).iter().all(|request| request.action != GRACE));
    }
}

#[test]
fn where_grace_locks_are_refused_a_renewal_is_tried_again() {
    let mut lease = lease();
    let (now, round) = until_grace(&mut lease);
    for index in 0..3 {
        lease.handle_reply(now, endpoint(index), round, &Reply::Refused("OOM".into()));
    }
    lease.handle_timeout(now);
    assert!(matches!(events(&mut lease)[..], [LeaseEvent::RenewalFailed { .. }, LeaseEvent::RenewalDue]));
    lease.start_renewal(now, TTL_MS, 0);
    assert!(matches!(requests(&mut lease)[0].action, Action::Extend { .. }));
}

#[test]
fn a_normal_renewal_ends_the_degradation_and_never_shortens() {
    let mut lease = lease();
    let (now, round) = until_grace(&mut lease);
    lease.handle_reply(now, endpoint(0), round, &YES);
    lease.handle_reply(now, endpoint(1), round, &YES);
    let grace_until = lease.deadline();

    let later = now.plus_ms(500);
    lease.handle_timeout(later);
    lease.start_renewal(later, TTL_MS, 0);
    let extend = requests(&mut lease).pop().unwrap();
    assert!(matches!(extend.action, Action::Extend { .. }));
    lease.handle_reply(later, endpoint(0), extend.round, &YES);
    lease.handle_reply(later, endpoint(2), extend.round, &YES);
    assert!(!lease.is_degraded());
    assert_eq!(lease.deadline(), grace_until);
}

#[test]
fn a_minority_of_grace_locks_is_no_lease() {
    let mut lease = lease();
    let (now, round) = until_grace(&mut lease);
    lease.handle_reply(now, endpoint(0), round, &YES);
    lease.handle_reply(now, endpoint(1), round, &Reply::Quarantined { left_ms: 1 });
    assert!(!lease.is_degraded(), "an endpoint in quarantine does not count");
    lease.handle_timeout(deadline(at(0), TTL_MS));
    assert_eq!(lease.loss(), Some(LossReason::Expired));
    let released = requests(&mut lease);
    assert_eq!(released.len(), 3);
    assert!(released.iter().all(|request| request.action == Action::Release), "above all the grace locks");
}

#[test]
fn grace_locks_that_are_confirmed_after_the_old_deadline_come_too_late() {
    let mut lease = lease();
    let (_, round) = until_grace(&mut lease);
    let late = deadline(at(0), TTL_MS);
    lease.handle_reply(late, endpoint(0), round, &YES);
    lease.handle_reply(late, endpoint(1), round, &YES);
    assert_eq!(lease.loss(), Some(LossReason::Expired));
}

#[test]
fn no_grace_lock_is_asked_for_where_somebody_else_holds_the_lock() {
    let mut lease = lease();
    let now = lease.poll_timeout().unwrap();
    lease.handle_timeout(now);
    lease.start_renewal(now, TTL_MS, 0);
    let extend = requests(&mut lease).pop().unwrap();
    lease.handle_reply(now, endpoint(0), extend.round, &Reply::Held { left_ms: 500 });
    while let Some(now) = lease.poll_timeout() {
        lease.handle_timeout(now);
        assert!(requests(&mut lease).iter().all(|request| !matches!(request.action, Action::Grace { .. })));
    }
    assert_eq!(lease.loss(), Some(LossReason::Expired));
}

#[test]
fn a_late_answer_to_the_extend_itself_is_better_than_a_grace_lock() {
    let mut lease = lease();
    let due = lease.poll_timeout().unwrap();
    lease.handle_timeout(due);
    lease.start_renewal(due, TTL_MS, 0);
    let extend = requests(&mut lease).pop().unwrap();
    let (now, _) = until_grace(&mut lease);
    lease.handle_reply(now, endpoint(0), extend.round, &YES);
    lease.handle_reply(now, endpoint(1), extend.round, &YES);
    assert!(!lease.is_degraded());
    assert_eq!(lease.deadline(), deadline(due, TTL_MS), "the round counts from its own beginning");
}

#[test]
fn the_end_of_a_quarantine_leads_to_another_round() {
    let mut lease = lease();
    lease.start_renewal(at(700), TTL_MS, 0);
    let round = requests(&mut lease)[0].round;
    lease.handle_reply(at(701), endpoint(0), round, &YES);
    lease.handle_reply(at(701), endpoint(1), round, &Reply::Quarantined { left_ms: 40 });
    assert_eq!(lease.poll_timeout(), Some(at(741)));
    lease.start_renewal(at(900), TTL_MS, 0);
    assert_eq!(requests(&mut lease)[0].action, GRACE);
}

/// The other voter may be a process that this endpoint has given up, and a new one would not copy the restored lock.
#[test]
fn a_round_from_before_a_contradiction_restores_no_lock() {
    for (is_contradicted, restores) in [(false, 1), (true, 0)] {
        let mut lease = lease();
        lease.start_renewal(at(500), TTL_MS, 0);
        let round = requests(&mut lease)[0].round;
        lease.handle_reply(at(501), endpoint(0), round, &YES);
        if is_contradicted {
            lease.handle_contradiction();
        }
        lease.handle_reply(at(502), endpoint(1), round, &Reply::Missing);
        assert_eq!(requests(&mut lease).len(), restores);
    }
}
