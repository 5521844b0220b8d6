//! Allocates the slots for concurrent deliveries. A receiver that is down must not block the events of
//! others, and a bad event must not make its receiver look down. Time is an argument.

use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

/// The longest pause between two deliveries to a receiver that seems down.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// The shortest such pause.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The most events that one search loads.
const LOAD_MAX: usize = 200;
/// The number of bytes that their payloads have, unless a single one is larger or they differ much in size.
const LOAD_LEN_MAX: usize = 16 << 20;
/// The number of topics up to which those without events are remembered.
const TOPICS_KEPT: usize = 1_000;

/// How many events the next search may load after one that has loaded `count` events with payloads of `len` bytes.
pub(super) fn load_max(count: usize, len: usize) -> usize {
    (LOAD_LEN_MAX * count / (len + 1)).clamp(1, LOAD_MAX)
}

/// The delivery slots, and the state of each topic's receiver.
#[derive(Debug)]
pub(super) struct Slots {
    total: usize,
    taken: usize,
    /// The number of slots taken by deliveries that may well fail.
    doubtful: usize,
    topics: HashMap<String, Topic>,
    pause_max: Duration,
}

/// The slot of one delivery.
#[derive(Debug)]
#[must_use = "a slot must be given back"]
pub(super) struct Slot {
    is_doubtful: bool,
}

/// What a failed delivery is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// The receiver may be down, which concerns all events of its topic.
    Topic,
    /// The receiver is up, and has said that only this event is concerned.
    Key,
}

/// The state of a receiver, as seen during this term.
#[derive(Debug, Default)]
struct Topic {
    doubtful: usize,
    /// The number of events that it has confirmed.
    confirmations: u64,
    /// The number of failures since the last of them, and the events that first failed since then.
    failed_in_row: u32,
    new_failures: HashSet<i64>,
    /// For each failed event, the number of confirmations at its last failure.
    confirmations_seen: HashMap<i64, u64>,
    /// No delivery starts before these moments. The first is set here, and the second was requested by the
    /// receiver.
    paused_until: Option<Instant>,
    asked_until: Option<Instant>,
}

impl Topic {
    /// Whether the receiver seems up.
    fn is_trusted(&self) -> bool {
        self.confirmations > 0 && self.new_failures.is_empty()
    }

    fn is_paused(&self, now: Instant) -> bool {
        self.paused_until.max(self.asked_until).is_some_and(|until| now < until)
    }
}

/// How many more keys of a topic may be delivered at once, if there are free slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Room {
    /// For keys without failures.
    pub(super) fresh: usize,
    /// For keys with failures.
    pub(super) failed: usize,
    /// Whether the receiver seems up.
    pub(super) is_trusted: bool,
}

impl Slots {
    pub(super) fn new(total: usize, pause_max: Duration) -> Self {
        let pause_max = pause_max.min(PAUSE_MAX);
        Self { total: total.max(1), taken: 0, doubtful: 0, topics: HashMap::new(), pause_max }
    }

    pub(super) const fn free(&self) -> usize {
        self.total - self.taken
    }

    /// The number of slots that one topic may use for deliveries that may well fail.
    fn doubtful_max(&self) -> usize {
        (self.total / 4).max(1)
    }

    pub(super) fn room(&self, topic: &str, now: Instant) -> Room {
        let none = Topic::default();
        let topic = self.topics.get(topic).unwrap_or(&none);
        let is_trusted = topic.is_trusted();
        if topic.is_paused(now) {
            return Room { fresh: 0, failed: 0, is_trusted };
        }
        // Some slots are reserved for receivers that seem up.
        let doubtful_max = (self.total - self.total / 4).max(1);
        let failed = self.doubtful_max().saturating_sub(topic.doubtful);
        let failed = failed.min(doubtful_max.saturating_sub(self.doubtful));
        Room { fresh: if is_trusted { self.total } else { failed }, failed, is_trusted }
    }

    /// Takes a slot for an event, if one is available to it.
    pub(super) fn take(&mut self, topic: &str, has_failed: bool, now: Instant) -> Option<Slot> {
        let room = self.room(topic, now);
        let is_doubtful = has_failed || !room.is_trusted;
        if self.free() == 0 || (if has_failed { room.failed } else { room.fresh }) == 0 {
            return None;
        }
        self.taken += 1;
        if is_doubtful {
            self.doubtful += 1;
            self.topic(topic).doubtful += 1;
        }
        Some(Slot { is_doubtful })
    }

    fn give_back(&mut self, topic: &str, slot: &Slot) {
        self.taken -= 1;
        if slot.is_doubtful {
            self.doubtful -= 1;
            self.topic(topic).doubtful -= 1;
        }
    }

    pub(super) fn confirmed(&mut self, topic: &str, id: i64, slot: Slot) {
        self.give_back(topic, &slot);
        let topic = self.topic(topic);
        topic.confirmations += 1;
        topic.failed_in_row = 0;
        topic.new_failures.clear();
        topic.confirmations_seen.remove(&id);
        topic.paused_until = None;
    }

    /// Notes a failed delivery. Returns whether the event seems to be the cause, and not the receiver. This
    /// is so if another event was confirmed since its previous attempt failed, and no other event first failed
    /// after that. A confirmation counts only once, because the receiver may have gone down right after it.
    pub(super) fn failed(&mut self, topic: &str, id: i64, slot: Slot, scope: Scope, now: Instant) -> bool {
        self.give_back(topic, &slot);
        let (pause_max, tries_at_once) = (self.pause_max, self.doubtful_max());
        let topic = self.topic(topic);
        let seen = topic.confirmations_seen.insert(id, topic.confirmations);
        if scope == Scope::Topic {
            if seen.is_none() {
                topic.new_failures.insert(id);
            }
            topic.failed_in_row = topic.failed_in_row.saturating_add(1);
            let rounds = topic.failed_in_row as usize / tries_at_once.max(4);
            if rounds > 0 {
                let pause = PAUSE_MIN.saturating_mul(1 << rounds.min(10)).min(pause_max);
                topic.paused_until = topic.paused_until.max(Some(now + pause));
            }
        }
        seen.is_some_and(|seen| seen < topic.confirmations)
            && topic.new_failures.iter().all(|&other| other == id)
    }

    /// Notes that the receiver asks for a pause.
    pub(super) fn pause(&mut self, topic: &str, until: Instant) {
        let topic = self.topic(topic);
        topic.asked_until = topic.asked_until.max(Some(until));
    }

    /// Forgets an event that was given up, because it no longer says anything about the receiver.
    pub(super) fn forget(&mut self, topic: &str, id: i64) {
        let topic = self.topic(topic);
        topic.confirmations_seen.remove(&id);
        topic.new_failures.remove(&id);
    }

    /// Forgets topics without events if there are many topics.
    pub(super) fn keep(&mut self, has_events: impl Fn(&str) -> bool) {
        if self.topics.len() > TOPICS_KEPT {
            self.topics.retain(|name, topic| topic.doubtful > 0 || has_events(name));
        }
    }

    fn topic(&mut self, name: &str) -> &mut Topic {
        self.topics.entry(name.to_owned()).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn slots() -> (Slots, Instant) {
        (Slots::new(16, SECOND), Instant::now())
    }

    /// Takes all available slots.
    fn fill(slots: &mut Slots, topic: &str, has_failed: bool, now: Instant) -> Vec<Slot> {
        std::iter::from_fn(|| slots.take(topic, has_failed, now)).collect()
    }

    /// Makes the receiver of a topic count as up.
    fn confirm(slots: &mut Slots, topic: &str, id: i64, now: Instant) {
        let slot = slots.take(topic, false, now).unwrap();
        slots.confirmed(topic, id, slot);
    }

    #[test]
    fn a_receiver_gets_all_slots_once_it_has_confirmed_an_event() {
        let (mut slots, now) = slots();
        assert_eq!(fill(&mut slots, "orders", false, now).len(), 4);
        assert_eq!(fill(&mut slots, "mail", false, now).len(), 4);

        let (mut slots, now) = self::slots();
        confirm(&mut slots, "orders", 1, now);
        assert_eq!(fill(&mut slots, "orders", false, now).len(), 16);
    }

    #[test]
    fn keys_that_have_failed_leave_slots_to_others() {
        let (mut slots, now) = slots();
        confirm(&mut slots, "orders", 1, now);
        assert_eq!(fill(&mut slots, "orders", true, now).len(), 4);
        assert_eq!(fill(&mut slots, "orders", false, now).len(), 12);
    }

    #[test]
    fn dead_receivers_leave_slots_to_one_that_lives() {
        let (mut slots, now) = slots();
        confirm(&mut slots, "live", 1, now);
        let dead: usize = (0..9).map(|n| fill(&mut slots, &format!("dead {n}"), false, now).len()).sum();
        assert_eq!((dead, slots.free()), (12, 4));
        assert_eq!(fill(&mut slots, "live", false, now).len(), 4);
    }

    #[test]
    fn few_events_are_loaded_at_once_if_they_are_large() {
        assert_eq!([load_max(3, 0), load_max(200, 200_000), load_max(150, 150 << 22)], [200, 200, 3]);
        assert_eq!(load_max(1, 1 << 30), 1);
    }

    #[test]
    fn one_slot_is_enough() {
        let mut slots = Slots::new(1, SECOND);
        assert_eq!(fill(&mut slots, "orders", true, Instant::now()).len(), 1);
    }

    /// Fails one delivery. Returns whether the event seems to be the cause.
    fn fail(slots: &mut Slots, id: i64, has_failed: bool, now: Instant) -> bool {
        let slot = slots.take("orders", has_failed, now).unwrap();
        slots.failed("orders", id, slot, Scope::Topic, now)
    }

    #[test]
    fn a_failure_is_the_events_only_if_others_arrive() {
        let (mut slots, now) = slots();
        confirm(&mut slots, "orders", 1, now);
        let later = now + SECOND;
        assert!(!fail(&mut slots, 2, false, later), "nothing was confirmed since");
        assert!(!fail(&mut slots, 2, true, later));
        confirm(&mut slots, "orders", 3, later + SECOND);
        assert!(fail(&mut slots, 2, true, later + SECOND * 2));
        assert!(
            !fail(&mut slots, 2, true, later + SECOND * 3),
            "nothing was confirmed since the last attempt"
        );
        // Another event fails for the first time, so the receiver may be the cause.
        confirm(&mut slots, "orders", 4, later + SECOND * 4);
        assert!(!fail(&mut slots, 5, false, later + SECOND * 4));
        assert!(!fail(&mut slots, 2, true, later + SECOND * 5));
        // That one is given up, so it says nothing about the receiver.
        confirm(&mut slots, "orders", 6, later + SECOND * 6);
        assert!(!fail(&mut slots, 7, false, later + SECOND * 6));
        slots.forget("orders", 7);
        assert!(fail(&mut slots, 2, true, later + SECOND * 7));
    }

    #[test]
    fn deliveries_to_a_receiver_that_is_down_become_rare() {
        let (mut slots, mut now) = slots();
        let begin = now;
        for id in 0..40 {
            while slots.room("orders", now).fresh == 0 {
                now += SECOND / 100;
            }
            fail(&mut slots, id, false, now);
        }
        assert!(now - begin > SECOND * 5, "{:?}", now - begin);
        assert_eq!(slots.room("mail", now).fresh, 4, "another receiver");
        while slots.room("orders", now).fresh == 0 {
            now += SECOND / 100;
        }
        confirm(&mut slots, "orders", 99, now);
        assert_eq!(slots.room("orders", now).fresh, 16);
    }

    #[test]
    fn failures_of_single_keys_take_no_slot_and_no_time_from_others() {
        let (mut slots, now) = slots();
        confirm(&mut slots, "orders", 0, now);
        for id in 1..100 {
            let slot = slots.take("orders", false, now).unwrap();
            slots.failed("orders", id, slot, Scope::Key, now);
        }
        assert_eq!(slots.room("orders", now).fresh, 16);
    }

    #[test]
    fn a_pause_that_was_asked_for_is_kept_though_an_event_is_confirmed() {
        let (mut slots, now) = slots();
        let under_way = slots.take("orders", false, now).unwrap();
        slots.pause("orders", now + SECOND);
        slots.confirmed("orders", 1, under_way);
        assert_eq!(slots.room("orders", now).fresh, 0);
        assert_eq!(slots.room("orders", now + SECOND).fresh, 16);
    }
}
