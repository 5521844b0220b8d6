//! Carries [pages](super::page) from the other members to a new process.
//!
//! The new process keeps the cursors, and gives one client at a time the turn. So a carrier may stop at any moment, and
//! exclusion depends on nothing that it decides. Its calls run beside an endpoint's batches, and do not delay them.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Membership;
use super::join::{JoinReply, JoinRequest, ProcessId};
use super::page::{CarriedPage, LAST_CURSOR, Lack, NoteKind, Page};
use crate::job::records::Entry as JobEntry;
use crate::quorum::{EndpointId, EndpointSet};
use crate::time::Moment;

/// The least pause between two requests for the turn. It doubles with each that finds no progress, up to 3.2 s.
const PAUSE_MS: u64 = 50;
const DOUBLINGS_MAX: u32 = 6;
/// After so many such requests, no other client can be carrying pages.
const STALLS_MAX: u32 = 4;

/// A call of a carrier. Pass it back with its reply.
#[derive(Clone, Debug)]
pub struct Errand {
    /// The endpoint to ask.
    pub endpoint: EndpointId,
    /// The request.
    pub request: JoinRequest,
    /// The number of its target.
    target: u64,
    /// The endpoint whose pages it is about, and the target's clock before the page was read.
    source: Option<(EndpointId, u64)>,
}

/// A process that has pages to copy.
#[derive(Clone, Debug)]
struct Target {
    number: u64,
    endpoint: EndpointId,
    process: ProcessId,
    voter: Option<Arc<str>>,
    /// Its last cursors. Empty once it has changed otherwise, until the client has looked at it again.
    cursors: Vec<u32>,
    /// The endpoints with a page on its way. The target itself is among them while it is asked for the turn.
    busy: EndpointSet,
    /// When to ask for the turn, once none is busy.
    turn_at: Moment,
    /// How many requests for the turn in a row have found the same cursors.
    stalls: u32,
    /// Whether a member answers whose pages it lacks.
    has_source: bool,
}

impl Target {
    fn due_at(&self) -> Option<Moment> {
        (self.has_source && self.busy.is_empty()).then_some(self.turn_at)
    }

    /// The endpoints whose pages it lacks and would accept, each with its cursor.
    fn sources<'a>(&'a self, membership: &'a Membership) -> impl Iterator<Item = (EndpointId, u32)> + 'a {
        let entries = |endpoint| Some(&membership.reply(endpoint)?.roster.as_ref()?.roster.entries);
        membership.undisputed().iter().filter_map(move |endpoint| {
            let cursor = *self.cursors.get(membership.set()?.place_of(membership.reply(endpoint)?.id)?)?;
            let is_trusted = [endpoint, self.endpoint].iter().all(|&id| membership.clock_error(id).is_none());
            let fits = entries(self.endpoint).is_some() && entries(endpoint) == entries(self.endpoint);
            (cursor != LAST_CURSOR && fits && is_trusted).then_some((endpoint, cursor))
        })
    }
}

/// The state of one client's part in catching up.
#[derive(Clone, Debug, Default)]
pub struct Carrier {
    targets: Vec<Target>,
    last_number: u64,
    ready: VecDeque<Errand>,
}

impl Carrier {
    /// Handles a change of what the endpoints have told.
    pub fn follow(&mut self, membership: &Membership) {
        // A reply that is only being renewed keeps its target, and the pages on their way.
        self.targets.retain(|target| {
            membership.reply(target.endpoint).is_none_or(|reply| {
                reply.lack.is_some() && (reply.process, &reply.voter) == (target.process, &target.voter)
            })
        });
        for endpoint in membership.undisputed().iter() {
            let Some((reply, lack)) =
                membership.reply(endpoint).and_then(|one| Some((one, one.lack.as_ref()?)))
            else {
                continue;
            };
            if let Some(known) = self.targets.iter_mut().find(|target| target.endpoint == endpoint) {
                if known.cursors.is_empty() {
                    known.cursors.clone_from(&lack.cursors);
                }
                continue;
            }
            self.last_number += 1;
            self.targets.push(Target {
                number: self.last_number,
                endpoint,
                process: reply.process,
                voter: reply.voter.clone(),
                cursors: lack.cursors.clone(),
                busy: EndpointSet::EMPTY,
                turn_at: membership.known(endpoint).answered_at.plus_ms(lack.turn_ms),
                stalls: 0,
                has_source: false,
            });
        }
        for target in &mut self.targets {
            let has_source = target.sources(membership).next().is_some();
            target.has_source = has_source;
        }
    }

    /// The next call to make.
    #[inline]
    pub fn poll_errand(&mut self, now: Moment) -> Option<Errand> {
        self.ready.pop_front().or_else(|| {
            let target =
                self.targets.iter_mut().find(|target| target.due_at().is_some_and(|at| at <= now))?;
            target.busy.insert(target.endpoint);
            let (endpoint, target) = (target.endpoint, target.number);
            Some(Errand { endpoint, request: JoinRequest::TakeTurn, target, source: None })
        })
    }

    /// When the next call is due, unless a reply comes first.
    #[inline]
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Moment> {
        self.targets.iter().filter_map(Target::due_at).min()
    }

    /// Whether no process can catch up at present, for example because a client of 0.2.0 is in use.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.targets.iter().all(|target| !target.has_source || target.stalls >= STALLS_MAX)
    }

    /// Handles the result of a call. `reply` is `None` if that failed, or came with a clock that is not trusted.
    pub fn handle_reply(
        &mut self,
        now: Moment,
        errand: Errand,
        reply: Option<JoinReply>,
        membership: &Membership,
    ) {
        let Some(target) = self.targets.iter_mut().find(|target| target.number == errand.target) else {
            return;
        };
        if let (JoinRequest::ReadPage { cursor }, Some((_, asked_us))) = (&errand.request, errand.source) {
            match reply.and_then(|reply| carried(reply, *cursor, asked_us)) {
                Some(page) => {
                    let request = JoinRequest::WritePage(Box::new(page));
                    self.ready.push_back(Errand { endpoint: target.endpoint, request, ..errand });
                }
                None => target.busy.remove(errand.endpoint),
            }
            return;
        }
        target.busy.remove(errand.source.map_or(target.endpoint, |(source, _)| source));
        let state = reply.map(|reply| {
            let is_same = (reply.process, &reply.voter) == (target.process, &target.voter);
            let lack = reply.lack.filter(|_| is_same);
            (lack.unwrap_or(Lack { turn_ms: 1, cursors: Vec::new() }), reply.server_time_us)
        });
        let has_moved = state.as_ref().is_some_and(|(lack, _)| lack.cursors != target.cursors);
        target.stalls =
            if has_moved { 0 } else { target.stalls.saturating_add(errand.source.is_none().into()) };
        target.turn_at = now.plus_ms(PAUSE_MS << target.stalls.min(DOUBLINGS_MAX));
        let Some((Lack { turn_ms, cursors }, asked_us)) = state else { return };
        target.turn_at = target.turn_at.max(now.plus_ms(turn_ms));
        target.cursors = cursors;
        let sources = Vec::from_iter(target.sources(membership));
        target.has_source = !sources.is_empty();
        // Each source goes on by itself, so that one which serves no pages is not asked again for every page of the others.
        let goes_on = |endpoint| turn_ms == 0 && errand.source.is_none_or(|(source, _)| source == endpoint);
        for (endpoint, cursor) in sources.into_iter().filter(|&(endpoint, _)| goes_on(endpoint)) {
            target.busy.insert(endpoint);
            let request = JoinRequest::ReadPage { cursor };
            self.ready.push_back(Errand {
                endpoint,
                request,
                target: target.number,
                source: Some((endpoint, asked_us)),
            });
        }
    }
}

/// The page in a reply, as its target takes it.
fn carried(reply: JoinReply, cursor: u32, asked_us: u64) -> Option<CarriedPage> {
    let mut page: Page = *reply.page?;
    // A start that a wrong clock has prolonged must not block its job on the other members too.
    for start in page.notes.iter_mut().filter(|note| note.kind == NoteKind::Start) {
        let entry = JobEntry { left_ms: start.left_ms, text: start.text.clone() };
        start.left_ms = entry.exceeded_lifetime_ms().unwrap_or(start.left_ms);
    }
    Some(CarriedPage {
        source: reply.process,
        entries: reply.roster?.roster.entries,
        cursor,
        asked_us,
        wait_ms: reply.quarantine.map_or(0, |quarantine| quarantine.left_ms),
        barred: reply.barred,
        page,
    })
}
