//! Asks for permits, while the engine's set is a [directory](crate::membership::directory). The engines of the listed
//! sets use them: see `links/gate.rs`.

use std::sync::Arc;

use super::context::Context;
use super::messages::{DirectoryEvent, Event, Permit};
use super::timers::Timer;
use crate::membership::directory::{PERMIT_MS, SetList};
use crate::time::Moment;
use crate::validity::{self, TTL_MS_MAX};

/// The time between requests, and the least after one has failed.
const ASK_EVERY_MS: u64 = 2_000;
const RETRY_MS: u64 = 100;

/// The list, and the one request for a permit that may be pending.
#[derive(Debug, Default)]
pub(super) struct Directory {
    list: Option<Arc<SetList>>,
    requests: u64,
    /// When the last request was made. `None` if its votes do not count.
    asked: Option<Moment>,
    timer: Option<Moment>,
}

impl Directory {
    pub(super) const fn has_list(&self) -> bool {
        self.list.is_some()
    }

    /// Handles a possible change of the set whose votes count. Returns whether the list has changed.
    pub(super) fn follow(&mut self, cx: &mut Context) -> bool {
        let list = cx.links.set().and_then(|set| set.list.clone());
        if list == self.list {
            return false;
        }
        self.list.clone_from(&list);
        cx.events.push_back(Event::Directory(DirectoryEvent::List(list)));
        self.invalidate(cx);
        true
    }

    /// Ends the permit, ignores the votes so far, and asks anew.
    pub(super) fn invalidate(&mut self, cx: &mut Context) {
        self.asked = None;
        let ask_at = self.has_list().then_some(cx.now);
        cx.timers.set(Timer::Permit, &mut self.timer, ask_at);
        cx.events.extend(ask_at.map(|now| Event::Directory(DirectoryEvent::Permit(Permit::Until(now)))));
    }

    /// Handles the timer. Returns the number of the request to make.
    pub(super) fn begin(&mut self, now: Moment) -> u64 {
        (self.timer, self.asked) = (None, Some(now));
        self.requests += 1;
        self.requests
    }

    pub(super) fn handle_outcome(&mut self, cx: &mut Context, request: u64, has_majority: bool) {
        let Some(asked) = self.asked.filter(|_| request == self.requests) else { return };
        let usual = asked.plus_ms(ASK_EVERY_MS);
        // With a shorter TTL, the next set would not wait long enough.
        let (permit, ask_at) = if has_majority && cx.links.set().is_some_and(|set| set.ttl_ms >= TTL_MS_MAX) {
            (Some(Permit::Until(validity::deadline(asked, PERMIT_MS))), usual)
        } else if asked < cx.timing.resumed_at() {
            // Replies may be late only because this process was paused.
            (None, cx.now)
        } else {
            (Some(Permit::Refused), cx.links.majority_votes_at().min(usual).max(cx.now.plus_ms(RETRY_MS)))
        };
        cx.events.extend(permit.map(|permit| Event::Directory(DirectoryEvent::Permit(permit))));
        cx.timers.set(Timer::Permit, &mut self.timer, Some(ask_at));
    }
}
