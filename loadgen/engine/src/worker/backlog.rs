//! Limits how many arrivals a node serves at a time, and queues the others.

use crate::plan::Arrival;
use std::collections::VecDeque;
use std::time::Duration;

/// The most concurrent acquisitions of a node. Further arrivals are queued, and count as sent late.
const UNDER_WAY_MAX: usize = 1_024;
/// The most queued arrivals. Further ones are counted, but not sent.
const QUEUE_MAX: usize = 4_096;

pub(crate) struct Backlog {
    /// How many more arrivals may be under way.
    room: usize,
    queue: VecDeque<Turn>,
    admitted: u32,
}

/// An arrival, and how many its node has admitted before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Turn {
    pub(crate) arrival: Arrival,
    pub(crate) number: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Now(Turn),
    Queued,
    NoRoom,
}

impl Backlog {
    /// A node that pauses for `think` after each release makes one acquisition at a time.
    pub(crate) const fn new(think: Duration) -> Self {
        Self { room: if think.is_zero() { UNDER_WAY_MAX } else { 1 }, queue: VecDeque::new(), admitted: 0 }
    }

    pub(crate) fn admit(&mut self, arrival: Arrival) -> Admission {
        if self.queue.len() == QUEUE_MAX {
            return Admission::NoRoom;
        }
        let turn = Turn { arrival, number: self.admitted };
        self.admitted += 1;
        if self.room == 0 {
            self.queue.push_back(turn);
            return Admission::Queued;
        }
        self.room -= 1;
        Admission::Now(turn)
    }

    /// Ends an arrival that was under way. Returns the queued one that takes its place.
    pub(crate) fn finish(&mut self) -> Option<Turn> {
        let next = self.queue.pop_front();
        self.room += usize::from(next.is_none());
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(number: usize) -> Turn {
        let arrival = Arrival { due_ns: number as u64, ..Arrival::default() };
        Turn { arrival, number: u32::try_from(number).unwrap() }
    }

    #[test]
    fn arrivals_wait_in_order_and_what_finds_no_room_is_refused() {
        for (think, at_once) in [(Duration::ZERO, UNDER_WAY_MAX), (Duration::from_millis(1), 1)] {
            let (mut backlog, all) = (Backlog::new(think), at_once + QUEUE_MAX);
            for number in 0..all {
                let expected =
                    if number < at_once { Admission::Now(turn(number)) } else { Admission::Queued };
                assert_eq!(backlog.admit(turn(number).arrival), expected);
            }
            assert_eq!(backlog.admit(turn(all).arrival), Admission::NoRoom);
            assert!(std::iter::from_fn(|| backlog.finish()).eq((at_once..all).map(turn)));
            assert_eq!(backlog.admit(turn(all).arrival), Admission::Now(turn(all)), "one has ended");
            assert_eq!(backlog.admit(turn(all + 1).arrival), Admission::Queued, "and only one");
        }
    }
}
