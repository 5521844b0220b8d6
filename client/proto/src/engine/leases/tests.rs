use super::*;
use crate::engine::testing::{T0, connected, subject, terms};
use crate::fence::FencingToken;

const ID: LeaseId = LeaseId(1);

fn holding(cx: &mut Context, hold_ms_min: u64) -> Leases {
    let all = cx.links.quorum().all();
    let grant =
        Grant { fence: FencingToken::new(5), t0: T0, deadline: T0.plus_ms(9_800), voters: all, reached: all };
    let terms = Box::new(LeaseTerms { hold_ns_min: hold_ms_min * NS_PER_MS, ..*terms(0) });
    let mut leases = Leases::new(T0, 0);
    leases.hold(cx, NewLease { id: ID, terms, subject: subject(), grant, handed_over: false });
    leases
}

fn fire_timers_until(leases: &mut Leases, cx: &mut Context, is_done: fn(&Leases, &Context) -> bool) {
    while !is_done(leases, cx) {
        cx.now = cx.timers.next().expect("a timer");
        assert_eq!(cx.timers.pop(cx.now), Some(Timer::Lease(ID)));
        leases.handle_timeout(cx, ID);
    }
}

#[test]
fn a_release_waits_for_the_minimum_hold_time() {
    let mut cx = connected();
    let mut leases = holding(&mut cx, 2_000);
    leases.release(&mut cx, ID);
    fire_timers_until(&mut leases, &mut cx, |_, cx| cx.links.is_releasing());
    assert_eq!(cx.now, T0.plus_ms(2_000));
}

#[test]
fn a_lease_that_expires_in_the_limiter_leaves_no_renewal_behind() {
    let mut cx = connected();
    let mut leases = holding(&mut cx, 0);
    fire_timers_until(&mut leases, &mut cx, |leases, _| leases.limiter().waiting() == 1);
    assert!(leases.redial_at().is_some() && leases.refusal_for(&cx, &subject().name).is_some());
    fire_timers_until(&mut leases, &mut cx, |leases, _| leases.len() == 0);
    assert!(cx.now <= T0.plus_ms(9_800));
    assert_eq!((leases.limiter().waiting(), leases.redial_at(), cx.timers.next()), (0, None, None));
}
