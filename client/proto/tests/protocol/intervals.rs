//! A call with a minimum interval, and answers that servers rarely give.

use leasehold_proto::job::interval::{IntervalCall, IntervalStart};
use leasehold_proto::job::steps::{Answers, Outcome, Reading, Step};
use leasehold_proto::{FencingToken, Moment, Reply};

const INTERVAL_MS: u32 = 60_000;

fn on_all(reply: Reply, text: Option<&str>) -> Answers {
    Answers { is_missing: false, replies: vec![Some(reply); 3], texts: vec![text.map(str::to_owned); 3] }
}

/// Three endpoints that have no record, and have forgotten none.
fn nothing() -> Reading {
    let (start, sure) = (Answers::new(Ok(())), Some(Reply::Granted { fence: FencingToken::new(0) }));
    Reading { majority: 2, start, doubts: vec![sure; 3], directory: None }
}

fn call() -> IntervalStart {
    IntervalStart::new(IntervalCall {
        interval_ms: INTERVAL_MS,
        skips_unknown: true,
        begun: Moment::default(),
    })
}

/// Makes an attempt at this second, and gives each read the next of these answers, or the last. Returns all other steps.
fn attempt(call: &mut IntervalStart, second: u64, has_lease: bool, readings: &[Reading]) -> Vec<Step> {
    let (now, mut steps, mut reads) = (Moment::default().plus_ms(second * 1_000), Vec::new(), 0);
    call.begin(now, has_lease);
    while let Some(step) = call.poll_step() {
        if let Step::Read(_) = step {
            call.handle_reading(now, &readings[reads.min(readings.len() - 1)]);
            reads += 1;
            assert!(reads < 10, "the reads do not end");
        } else {
            steps.push(step);
        }
    }
    steps
}

#[test]
fn a_record_whose_text_was_not_read_is_neither_a_refusal_nor_marked_anew() {
    let unread = Reading { start: on_all(Reply::Held { left_ms: 600_000 }, None), ..nothing() };
    let steps = attempt(&mut call(), 0, true, &[unread]);
    assert!(matches!(steps[..], [Step::Done(Outcome::NoQuorum { .. })]), "{steps:?}");
}

#[test]
fn a_record_that_ends_before_its_text_is_read_skips_no_job() {
    let mut ending = on_all(Reply::Held { left_ms: 5 }, Some("period=100000 lifetime=90000 first=0"));
    (ending.texts[0], ending.replies[2]) = (None, Some(Reply::Quarantined { left_ms: 0 }));
    let mut ending = Reading { start: ending, ..nothing() };
    ending.doubts[2] = Some(Reply::Quarantined { left_ms: 0 });
    let steps = attempt(&mut call(), 0, true, &[ending.clone(), ending, nothing()]);
    assert_eq!(steps, [Step::Record { ttl_ms: INTERVAL_MS }]);
}

#[test]
fn a_shorter_interval_applies_at_once_if_the_mark_has_not_arrived() {
    for (age_ms, outcome) in
        [(20_000, Outcome::AlreadyStarted { left_ms: 40_000, token: None }), (70_000, Outcome::MayStart)]
    {
        let start = on_all(Reply::Held { left_ms: 900_000 - age_ms }, Some("owner lifetime=900000"));
        assert_eq!(attempt(&mut call(), 0, false, &[Reading { start, ..nothing() }]), [Step::Done(outcome)]);
    }
}

#[test]
fn only_reads_without_doubt_keep_a_waiting_call_informed() {
    let doubtful =
        Reading { start: on_all(Reply::Quarantined { left_ms: 0 }, None), doubts: Vec::new(), ..nothing() };
    for (between, end) in
        [(nothing(), Step::Record { ttl_ms: INTERVAL_MS }), (doubtful, Step::Done(Outcome::Unknown))]
    {
        let call = &mut call();
        for (second, reading) in [(0, nothing()), (40, between), (80, nothing()), (81, nothing())] {
            assert_eq!(attempt(call, second, false, &[reading]), [Step::Done(Outcome::MayStart)]);
        }
        assert_eq!(attempt(call, 82, true, &[nothing()]).last(), Some(&end));
    }
}

#[test]
fn a_start_in_the_directory_refuses_only_within_the_interval() {
    for (age_ms, outcome) in
        [(20_000, Outcome::AlreadyStarted { left_ms: 40_000, token: None }), (70_000, Outcome::MayStart)]
    {
        let start =
            on_all(Reply::Held { left_ms: 900_000 - age_ms }, Some("period=1000000 lifetime=900000 first=0"));
        let reading = Reading { directory: Some(start), ..nothing() };
        assert_eq!(attempt(&mut call(), 0, false, &[reading]), [Step::Done(outcome)]);
    }
}

#[test]
fn a_long_record_gets_a_mark_only_if_a_majority_has_it() {
    for (lacking, marks) in [(0, 3), (1, 2), (2, 0)] {
        let mut start = on_all(Reply::Held { left_ms: 600_000 }, Some("owner"));
        start.replies[..lacking].fill(Some(Reply::Quarantined { left_ms: 0 }));
        let steps = attempt(&mut call(), 0, false, &[Reading { start, ..nothing() }]);
        assert_eq!(steps.last(), Some(&Step::Done(Outcome::AlreadyStarted { left_ms: 60_000, token: None })));
        assert_eq!(steps.len() - 1, marks, "{steps:?}");
    }
}

#[test]
fn a_refusal_has_the_token_of_the_newest_start_and_of_no_earlier_one() {
    let mut start =
        on_all(Reply::Held { left_ms: 10_000 }, Some("period=66666 lifetime=60000 first=0 token=7"));
    for (newest, token) in
        [("period=66666 lifetime=60000 first=0 token=9", Some(FencingToken::new(9))), ("owner", None)]
    {
        (start.replies[1], start.texts[1]) = (Some(Reply::Held { left_ms: 50_000 }), Some(newest.to_owned()));
        let steps = attempt(&mut call(), 0, false, &[Reading { start: start.clone(), ..nothing() }]);
        assert_eq!(steps, [Step::Done(Outcome::AlreadyStarted { left_ms: 50_000, token })]);
    }
}
