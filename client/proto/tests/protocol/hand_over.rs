//! Tests attempts that wait: a hand-over counts from the request that it answers, even if there are later
//! ones.

use leasehold_proto::validity::{deadline, provisional_ttl_ms};
use leasehold_proto::{
    Action, Attempt, AttemptFailure, AttemptParams, EndpointSet, FencingToken, Moment, Reply, Round,
};

use crate::support::{Asked, Played, T0, granted, held, id, set, three, unknown};

const TTL_MS: u32 = 5_000;
const FIRST: u64 = 100;
const TOKEN: FencingToken = FencingToken::new(900);
/// How long a lock lasts that was handed over.
const GIVEN_MS: u32 = 2_500;

fn params() -> AttemptParams {
    AttemptParams {
        quorum: three(),
        first: three().all(),
        patience_ns: 0,
        patience_ns_max: 500_000_000,
        late_ns: 0,
        ttl_ms: TTL_MS,
        proposal: FIRST,
        t0: T0,
        reply_timeout_ms: 1_000,
    }
}

fn waiting() -> Reply {
    Reply::Waiting { left_ms: 3_000, ahead: 0, is_far: false }
}

impl Played {
    fn waiter(heard: EndpointSet) -> Self {
        Self::new(Attempt::waiting(params(), FIRST, heard))
    }

    /// An attempt that is queued on all endpoints, and receives their notifications.
    fn queued() -> Self {
        let mut waiter = Self::waiter(set([0, 1, 2]));
        (0..3).for_each(|index| waiter.answer(1, index, waiting()));
        assert!(waiter.machine.is_queued() && waiter.machine.poll_timeout().is_none());
        waiter
    }

    /// The latest request to an endpoint.
    fn newest(&self, index: usize) -> &Asked {
        self.asked.iter().rev().find(|request| request.endpoint == id(index)).unwrap()
    }

    /// Replies to the latest request.
    fn answer(&mut self, ms: u64, index: usize, reply: Reply) {
        let round = self.newest(index).round;
        self.answer_to(ms, index, round, reply);
    }

    fn answer_to(&mut self, ms: u64, index: usize, round: Round, reply: Reply) {
        self.machine.handle_reply(at(ms), id(index), round, reply);
        self.listen();
    }

    fn given(&mut self, ms: u64, index: usize, proposal: u64) {
        self.machine.handle_hand_over(at(ms), id(index), proposal, TOKEN);
        self.listen();
    }

    fn refresh(&mut self, ms: u64, proposal: u64) {
        self.machine.handle_refresh(at(ms), proposal, three().all());
        self.listen();
    }

    /// The endpoints on which the attempt released its lock.
    fn undone(&self) -> EndpointSet {
        let undo = self.asked.iter().filter(|request| request.action == Action::Release);
        undo.map(|request| request.endpoint).collect()
    }
}

fn at(ms: u64) -> Moment {
    T0.plus_ms(ms)
}

#[test]
fn a_majority_that_gives_it_the_lock_makes_it_a_lease_from_the_time_it_asked() {
    let mut waiter = Played::queued();
    waiter.given(700, 2, FIRST);
    assert_eq!(waiter.machine.outcome(), None);
    waiter.given(701, 0, FIRST);
    let grant = waiter.won();
    assert_eq!(provisional_ttl_ms(TTL_MS), GIVEN_MS);
    assert_eq!((grant.fence, grant.deadline, grant.voters), (TOKEN, deadline(T0, GIVEN_MS), set([0, 2])));
    assert_eq!(waiter.won().t0, T0);
}

#[test]
fn after_the_first_hand_over_the_others_have_time_to_arrive() {
    let mut waiter = Played::queued();
    waiter.refresh(400, 140);
    (0..2).for_each(|index| waiter.answer(401, index, waiting()));
    waiter.given(450, 0, 140);
    waiter.machine.handle_timeout(at(450));
    waiter.given(460, 1, 140);
    assert_eq!(waiter.won().voters, set([0, 1]));
}

#[test]
fn the_third_endpoint_is_asked_only_if_the_second_hand_over_is_late() {
    let half_given = || {
        let params = AttemptParams { first: set([0, 1]), patience_ns: 20_000_000, ..params() };
        let mut waiter = Played::new(Attempt::waiting(params, FIRST, set([0, 1, 2])));
        (0..2).for_each(|index| waiter.answer(1, index, waiting()));
        waiter.given(30, 0, FIRST);
        waiter
    };
    let mut waiter = half_given();
    waiter.given(30, 1, FIRST);
    assert_eq!((waiter.won().reached, waiter.asked.len()), (set([0, 1]), 2));

    let mut waiter = half_given();
    assert_eq!(waiter.machine.poll_timeout(), Some(at(30).plus_ns(500_000)), "whatever its patience");
    waiter.machine.handle_timeout(at(31));
    waiter.listen();
    waiter.answer(33, 2, Reply::Granted { fence: TOKEN });
    assert_eq!(waiter.won().voters, set([0, 2]));
}

#[test]
fn a_vote_counts_from_the_request_that_it_answers_and_the_lease_from_the_earliest() {
    let mut waiter = Played::queued();
    waiter.refresh(400, 140);
    waiter.answer(401, 1, waiting());
    waiter.given(500, 0, FIRST);
    waiter.given(501, 1, 140);
    assert_eq!(waiter.won().deadline, deadline(T0, GIVEN_MS), "the older one is the one to go by");

    let mut waiter = Played::queued();
    waiter.refresh(400, 140);
    (0..3).for_each(|index| waiter.answer(401, index, waiting()));
    waiter.given(500, 0, 140);
    waiter.given(501, 1, 140);
    assert_eq!((waiter.won().deadline, waiter.won().t0), (deadline(at(400), GIVEN_MS), at(400)));
}

#[test]
fn of_what_was_given_and_what_was_taken_the_one_that_ends_first_is_the_one_to_go_by() {
    let mut waiter = Played::queued();
    waiter.refresh(400, 140);
    waiter.answer(401, 1, waiting());
    waiter.answer(402, 0, Reply::Granted { fence: TOKEN });
    waiter.given(500, 1, 140);
    assert_eq!(
        waiter.won().deadline,
        deadline(at(400), GIVEN_MS),
        "the one that ends first is the one to go by"
    );

    let mut waiter = Played::queued();
    waiter.given(300, 0, FIRST);
    waiter.refresh(400, 140);
    waiter.answer(402, 1, Reply::Granted { fence: TOKEN });
    assert_eq!(waiter.won().deadline, deadline(T0, GIVEN_MS));
}

#[test]
fn word_that_was_lost_is_made_up_for_by_asking_again() {
    let mut waiter = Played::queued();
    waiter.given(500, 0, FIRST);
    waiter.refresh(560, 156);
    waiter.answer(561, 0, Reply::Granted { fence: TOKEN });
    assert_eq!(waiter.machine.outcome(), None);
    waiter.answer(562, 1, Reply::Granted { fence: TOKEN });
    assert_eq!(waiter.won().deadline, deadline(at(560), TTL_MS));
}

#[test]
fn word_may_come_before_the_answer_that_it_waits() {
    let mut waiter = Played::waiter(set([0, 1, 2]));
    waiter.given(1, 0, FIRST);
    waiter.answer(2, 0, waiting());
    waiter.answer(2, 2, waiting());
    waiter.given(3, 1, FIRST);
    assert_eq!(waiter.won().voters, set([0, 1]));
}

#[test]
fn word_of_an_older_request_than_the_last_answer_is_no_news() {
    let mut waiter = Played::queued();
    waiter.refresh(400, 140);
    (0..3).for_each(|index| waiter.answer(401, index, waiting()));
    waiter.given(402, 0, FIRST);
    waiter.given(402, 1, FIRST);
    waiter.given(402, 2, 99);
    assert!(waiter.machine.is_queued(), "{:?}", waiter.machine);
}

#[test]
fn whoever_has_some_and_others_the_rest_gives_back_what_it_has() {
    let mut waiter = Played::waiter(set([0, 1, 2]));
    let answer = |waiter: &mut Played, ms| {
        waiter.answer(ms, 0, granted(5));
        waiter.answer(ms, 1, waiting());
        waiter.answer(ms, 2, Reply::Held { left_ms: 3_000 });
    };
    answer(&mut waiter, 1);
    assert!(waiter.machine.is_in_the_way(), "at first, another attempt may take over its place");
    waiter.refresh(60, 106);
    answer(&mut waiter, 61);
    assert!(waiter.machine.is_in_the_way(), "and later too, or the lock would pass this waiter by");
    assert_eq!(waiter.machine.classify(), AttemptFailure::Held { left_ms: 3_000 });
    waiter.machine.handle_cancel();
    waiter.listen();
    assert_eq!(waiter.undone(), set([0, 1, 2]));
}

#[test]
fn a_waiter_with_one_lock_and_a_majority_of_places_is_in_the_way_until_it_is_cancelled() {
    let mut waiter = Played::waiter(set([0, 1, 2]));
    waiter.answer(1, 0, granted(5));
    waiter.answer(1, 1, waiting());
    waiter.answer(1, 2, waiting());
    assert!(waiter.machine.is_in_the_way());

    let mut waiter = Played::queued();
    waiter.given(500, 0, FIRST);
    assert!(waiter.machine.is_queued(), "notifications from others may follow");
    assert!(!waiter.machine.is_in_the_way());
    waiter.refresh(560, 156);
    waiter.answer(561, 1, waiting());
    waiter.answer(561, 2, waiting());
    waiter.answer(561, 0, Reply::Granted { fence: TOKEN });
    assert!(waiter.machine.is_in_the_way());
    waiter.machine.handle_cancel();
    waiter.listen();
    assert_eq!(waiter.undone(), set([0, 1, 2]));
}

#[test]
fn a_waiter_whose_lock_is_from_before_the_last_roster_is_in_the_way() {
    for (reason, is_in_the_way) in
        [("a member has got a new process since this lock was set", true), ("FULL", false)]
    {
        let mut waiter = Played::queued();
        waiter.refresh(560, 156);
        waiter.answer(561, 0, Reply::Refused(reason.into()));
        waiter.answer(561, 1, waiting());
        waiter.answer(561, 2, waiting());
        assert!(waiter.machine.is_queued());
        assert_eq!(waiter.machine.is_in_the_way(), is_in_the_way, "{reason}");
    }
}

#[test]
fn who_has_a_part_of_the_lock_does_not_wait_long_for_an_endpoint_that_hangs() {
    let mut waiter = Played::waiter(set([0, 1, 2]));
    waiter.answer(1, 0, granted(5));
    waiter.answer(1, 1, waiting());
    assert_eq!(waiter.machine.outcome(), None, "the last one may complete a majority");
    assert_eq!(waiter.machine.poll_timeout(), Some(at(20)));
    waiter.machine.handle_timeout(at(20));
    assert!(waiter.machine.is_in_the_way());
    assert_eq!(waiter.machine.classify(), AttemptFailure::Held { left_ms: 3_000 });
    waiter.machine.handle_cancel();
    waiter.listen();
    assert_eq!(waiter.undone(), set([0, 1, 2]));
}

#[test]
fn who_has_a_part_of_the_lock_waits_for_an_endpoint_that_is_far_away() {
    let params = AttemptParams { late_ns: 300_000_000, ..params() };
    let mut waiter = Played::new(Attempt::waiting(params, FIRST, set([0, 1, 2])));
    waiter.answer(1, 0, granted(5));
    waiter.answer(1, 1, waiting());
    assert_eq!(waiter.machine.poll_timeout(), Some(at(300)));
    waiter.answer(150, 2, granted(5));
    assert_eq!(waiter.won().voters, set([0, 2]));
}

#[test]
fn tokens_that_disagree_are_raised() {
    let mut waiter = Played::queued();
    waiter.given(1_000, 0, FIRST);
    waiter.machine.handle_hand_over(at(1_001), id(1), FIRST, FencingToken::new(901));
    waiter.listen();
    let raise = *waiter.newest(0);
    assert_eq!(raise.action, Action::AdvanceToken { fence: FencingToken::new(901) });
    assert_eq!(waiter.machine.poll_timeout(), Some(at(2_001)), "its timeout begins with the raise");
    waiter.answer_to(1_002, 0, raise.round, granted(901));
    assert_eq!((waiter.won().fence, waiter.won().deadline), (FencingToken::new(901), deadline(T0, GIVEN_MS)));
}

#[test]
fn what_comes_so_late_that_hardly_any_of_it_is_left_is_given_back() {
    let mut waiter = Played::queued();
    waiter.given(2_000, 0, FIRST);
    waiter.given(2_000, 1, FIRST);
    assert_eq!(waiter.lost(), AttemptFailure::ValidityExhausted);
    assert_eq!(waiter.undone(), set([0, 1, 2]));
}

#[test]
fn an_endpoint_that_is_silent_keeps_nobody_out_of_line_and_two_that_cannot_be_heard_do() {
    let mut waiter = Played::waiter(set([0, 1]));
    waiter.answer(1, 0, waiting());
    waiter.answer(1, 1, waiting());
    assert!(waiter.machine.is_queued());
    waiter.answer(900, 2, unknown());
    assert!(waiter.machine.is_queued());
    waiter.machine.handle_heard(at(901), set([1]));
    waiter.listen();
    assert_eq!(waiter.lost(), AttemptFailure::Held { left_ms: 3_000 });
    assert_eq!(waiter.undone(), set([0, 1, 2]));

    let mut waiter = Played::waiter(set([0]));
    (0..3).for_each(|index| waiter.answer(1, index, waiting()));
    assert_eq!(waiter.lost(), AttemptFailure::Held { left_ms: 3_000 });
}

#[test]
fn requests_of_an_older_round_are_not_wanted_and_patience_begins_anew() {
    let mut waiter = Played::queued();
    let old = *waiter.newest(2);
    assert!(waiter.wants(old));
    waiter.refresh(400, 140);
    assert!(!waiter.wants(old) && waiter.wants(*waiter.newest(2)));
    waiter.answer_to(401, 2, old.round, Reply::Dropped("nobody waits for it any more".into()));
    assert_eq!(waiter.machine.poll_timeout(), Some(at(1_400)));
    waiter.answer(402, 0, waiting());
    waiter.machine.handle_timeout(at(1_400));
    waiter.listen();
    assert!(matches!(waiter.lost(), AttemptFailure::Held { .. }));
    assert_eq!(waiter.undone(), set([0, 1, 2]), "the one that was not asked the first time, too");
}

#[test]
fn the_end_of_the_wait_and_a_dropped_future_leave_every_line() {
    let mut waiter = Played::queued();
    waiter.machine.handle_end_of_wait();
    waiter.listen();
    assert_eq!((waiter.lost(), waiter.undone()), (AttemptFailure::Held { left_ms: 3_000 }, set([0, 1, 2])));
    waiter.given(500, 0, FIRST);
    waiter.given(500, 1, FIRST);
    assert!(matches!(waiter.lost(), AttemptFailure::Held { .. }), "too late");

    let mut waiter = Played::queued();
    waiter.machine.handle_cancel();
    waiter.listen();
    assert_eq!((waiter.lost(), waiter.undone()), (AttemptFailure::Cancelled, set([0, 1, 2])));
}

#[test]
fn who_may_not_wait_is_never_queued() {
    let mut machine = Attempt::new(params());
    machine.handle_refresh(at(1), 101, three().all());
    (0..2).for_each(|index| machine.handle_reply(at(1), id(index), Round(0), held(9)));
    assert_eq!(machine.outcome(), Some(Err(AttemptFailure::Held { left_ms: 9 })));
}
