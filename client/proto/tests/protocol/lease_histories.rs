//! Tests a held lease with random histories: any replies, in any order, to any round, at any time, with
//! timers that are late or missing. The guarantees must hold after every step.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::validity::{deadline, notice_at, provisional_ttl_ms};
use leasehold_proto::{
    Action, FencingToken, HeldLease, LeaseEvent, LeaseParams, LossReason, Moment, Quorum, Reply, Round,
};
use proptest::prelude::{Strategy, any, prop, prop_oneof, proptest};

use crate::support::{Asked, T0, asked, granted, held, not_sent, quarantined, terms, unknown};

const TTL_MS: u32 = 2_000;
const REPLY_TIMEOUT_MS: u32 = 300;
const TOKEN: u64 = 77;

#[derive(Clone, Debug)]
enum Step {
    /// A reply to one of the earlier requests, counted from the latest.
    Answer {
        back: prop::sample::Index,
        newest: bool,
        reply: Reply,
    },
    /// Time passes.
    Pass {
        ms: u64,
    },
    /// The timer fires, on time or not.
    Ring,
    /// Time passes until the timer fires.
    Sleep,
    Release,
}

fn replies() -> impl Strategy<Value = Reply> {
    prop_oneof![
        8 => prop::sample::select(vec![granted(TOKEN)]),
        4 => prop::sample::select(vec![Reply::Missing, Reply::Released]),
        2 => prop::strategy::Just(held(50)),
        3 => prop::sample::select(vec![unknown(), not_sent(), quarantined(), Reply::Superseded]),
    ]
}

fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        10 => (any::<prop::sample::Index>(), prop::bool::weighted(0.8), replies())
            .prop_map(|(back, newest, reply)| Step::Answer { back, newest, reply }),
        3 => (0u64..60).prop_map(|ms| Step::Pass { ms }),
        1 => (0u64..2_500).prop_map(|ms| Step::Pass { ms }),
        1 => prop::sample::select(vec![Step::Ring]),
        6 => prop::sample::select(vec![Step::Sleep]),
        1 => prop::sample::select(vec![Step::Release]),
    ]
}

/// The replies to one round.
#[derive(Debug, Default)]
struct Ballots {
    yes: BTreeSet<usize>,
    against: BTreeSet<usize>,
}

/// The lease, and independent records about it.
struct Watched {
    quorum: Quorum,
    machine: HeldLease,
    now: Moment,
    sent: Vec<Asked>,
    /// When each round began, and its TTL.
    begun: BTreeMap<Round, (Moment, u32)>,
    events: Vec<LeaseEvent>,
    ballots: BTreeMap<Round, Ballots>,
    deadline: Moment,
    loss: Option<LossReason>,
    losses_told: u32,
    releases_told: u32,
}

impl Watched {
    /// A lease that was handed over starts with half its TTL.
    fn new(quorum: Quorum, jitter_seed: u64, given: bool) -> Self {
        let mut params =
            LeaseParams { reply_timeout_ms: REPLY_TIMEOUT_MS, jitter_seed, ..terms(quorum, TOKEN, TTL_MS) };
        if given {
            params.grant.deadline = deadline(T0, provisional_ttl_ms(TTL_MS));
        }
        Self {
            quorum,
            machine: HeldLease::new(params),
            now: T0.plus_ms(2),
            sent: Vec::new(),
            begun: BTreeMap::new(),
            events: Vec::new(),
            ballots: BTreeMap::new(),
            deadline: params.grant.deadline,
            loss: None,
            losses_told: 0,
            releases_told: 0,
        }
    }

    fn notice(&self) -> Moment {
        notice_at(self.deadline, TTL_MS)
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Pass { ms } => self.now = self.now.plus_ms(ms),
            Step::Ring => {
                let due = self.machine.poll_timeout().is_some_and(|at| at <= self.now);
                self.machine.handle_timeout(self.now);
                let silent =
                    due || (self.machine.poll_request().is_none() && self.machine.poll_event().is_none());
                assert!(silent, "woken for nothing, it does something");
            }
            Step::Sleep => {
                self.now = self.now.max(self.machine.poll_timeout().unwrap_or(self.now));
                self.machine.handle_timeout(self.now);
            }
            Step::Release => self.machine.handle_release(self.now),
            Step::Answer { back, newest, reply } => self.answer(back, newest, &reply),
        }
        self.check();
    }

    fn answer(&mut self, back: prop::sample::Index, newest: bool, reply: &Reply) {
        if self.sent.is_empty() {
            return;
        }
        let all = self.quorum.endpoints() as usize;
        let among = if newest { self.sent.len().min(all) } else { self.sent.len() };
        let request = self.sent[self.sent.len() - 1 - back.index(among)];
        let index = request.endpoint.index();
        let renewing = !matches!(request.action, Action::Release);
        if renewing && self.now < self.notice() {
            let ballots = self.ballots.entry(request.round).or_default();
            match reply {
                Reply::Granted { .. } => drop(ballots.yes.insert(index)),
                Reply::Held { .. } => drop(ballots.against.insert(index)),
                _ => {}
            }
        }
        self.machine.handle_reply(self.now, request.endpoint, request.round, reply);
    }

    fn check(&mut self) {
        let (old_loss, old_deadline, old_notice) = (self.loss, self.deadline, self.notice());
        // Admit a renewal as soon as it is due.
        while let Some(event) = self.machine.poll_event() {
            if matches!(event, LeaseEvent::RenewalDue) {
                self.machine.start_renewal(self.now, TTL_MS, 0);
            }
            self.events.push(event);
        }
        self.loss = self.machine.loss();
        self.deadline = self.machine.deadline();
        self.check_deadline(old_deadline, old_notice);
        self.check_requests(old_loss);
        self.check_loss(old_loss);
        self.check_events();

        assert!(!(self.machine.is_valid(self.now) && self.loss.is_some()));
        assert!(!self.machine.is_valid(self.notice()), "valid at its own notice");
        match (self.loss, self.machine.poll_timeout()) {
            (None, Some(at)) => assert!(at <= self.notice(), "the timer is set too late for the notice"),
            (None, None) => panic!("held, and no timer for the notice"),
            _ => {}
        }
    }

    fn check_deadline(&self, old_deadline: Moment, old_notice: Moment) {
        if self.deadline == old_deadline {
            return;
        }
        assert!(self.deadline > old_deadline, "the deadline moved back");
        assert!(self.now < old_notice, "the deadline moved after the old one");
        let carried = self.begun.iter().any(|(round, &(t0, ttl_ms))| {
            // An endpoint that confirmed a later round of the same kind keeps the lock for longer.
            let alike = self.begun.range(round..).filter(|(_, (_, later_ms))| *later_ms == ttl_ms);
            let ballots = alike.filter_map(|(round, _)| self.ballots.get(round));
            let yes: BTreeSet<usize> = ballots.flat_map(|ballots| &ballots.yes).copied().collect();
            self.deadline == deadline(t0, ttl_ms) && yes.len() >= self.quorum.majority() as usize
        });
        assert!(carried, "moved by no round that a majority confirmed: {:?}", self.ballots);
    }

    fn check_requests(&mut self, old_loss: Option<LossReason>) {
        let requests: Vec<Asked> = asked(|| self.machine.poll_request()).collect();
        for request in requests {
            match request.action {
                Action::Extend { ttl_ms, fence } | Action::Restore { ttl_ms, fence } => {
                    assert_eq!((ttl_ms, fence), (TTL_MS, FencingToken::new(TOKEN)));
                    assert_eq!((old_loss, self.loss), (None, None), "a renewal after the end");
                    assert!(self.machine.wants(request.round, request.action), "asked for and not wanted");
                    self.begun.entry(request.round).or_insert((self.now, TTL_MS));
                }
                Action::Grace { ttl_ms } => {
                    assert_eq!(ttl_ms, 10 * TTL_MS);
                    assert_eq!((old_loss, self.loss), (None, None), "a grace lock after the end");
                    self.begun.entry(request.round).or_insert((self.now, ttl_ms));
                }
                Action::Release => assert!(self.loss.is_some(), "released while held"),
                other => panic!("{other:?} is not the holder's business"),
            }
            self.sent.push(request);
        }
        if self.loss.is_some() {
            let renewals = self.sent.iter().filter(|request| request.action != Action::Release);
            assert!(
                renewals.into_iter().all(|request| !self.machine.wants(request.round, request.action)),
                "a renewal wanted after the end"
            );
            let released: Vec<_> =
                self.sent.iter().filter(|request| request.action == Action::Release).collect();
            assert_eq!(
                released.len(),
                self.quorum.endpoints() as usize,
                "each endpoint is told once: {released:?}"
            );
        }
    }

    fn check_loss(&self, old_loss: Option<LossReason>) {
        assert!(old_loss.is_none() || old_loss == self.loss, "{old_loss:?} became {:?}", self.loss);
        if old_loss == self.loss {
            return;
        }
        match self.loss {
            Some(LossReason::Expired) => assert!(self.now >= self.notice(), "expired too early"),
            Some(LossReason::Taken) => {
                let majority = self.quorum.majority() as usize;
                let taken = self.ballots.values().any(|ballots| ballots.against.len() >= majority);
                assert!(taken, "taken by {:?}", self.ballots);
            }
            _ => {}
        }
    }

    fn check_events(&mut self) {
        for event in self.events.drain(..) {
            match event {
                LeaseEvent::Lost { reason, .. } => {
                    self.losses_told += 1;
                    assert_eq!(self.loss, Some(reason));
                }
                LeaseEvent::Released { .. } => {
                    self.releases_told += 1;
                    assert_eq!(self.loss, Some(LossReason::Released));
                }
                LeaseEvent::Renewed { t0, .. } | LeaseEvent::RenewalFailed { t0 } => {
                    assert!(self.begun.values().any(|&(begun, _)| begun == t0));
                }
                LeaseEvent::RenewalDue => assert!(self.machine.turn(0).latest < self.deadline),
                LeaseEvent::ExpiringSoon => {}
            }
        }
        let lost = !matches!(self.loss, None | Some(LossReason::Released));
        assert_eq!(self.losses_told, u32::from(lost), "a loss is told once");
        assert!(self.releases_told <= 1);
    }

    /// Checks that the lease ends in time if nothing else happens.
    fn finish(mut self) {
        for _ in 0..200 {
            if self.machine.poll_timeout().is_none() {
                let released = self.loss == Some(LossReason::Released);
                assert!(self.loss.is_some());
                assert_eq!(self.releases_told, u32::from(released), "how a release ends is told once");
                return;
            }
            self.take(Step::Sleep);
        }
        panic!("it goes on for ever");
    }
}

proptest! {
    #![proptest_config(proptest::prelude::ProptestConfig::with_cases(1_500))]

    #[test]
    fn what_is_promised_holds_after_every_step(
        half in 0usize..3,
        jitter_seed in any::<u64>(),
        history in prop::collection::vec(steps(), 0..120),
        given in any::<bool>(),
    ) {
        let mut watched = Watched::new(Quorum::new(2 * half + 1).unwrap(), jitter_seed, given);
        for step in history {
            watched.take(step);
        }
        watched.finish();
    }
}
