//! Delivers events while this instance is elected: searches for events that are due, delivers them, and
//! records the results.

use std::collections::{HashMap, VecDeque};
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};

use super::slots::{Scope, Slot, Slots, load_max};
use super::table::Head;
use super::term::Term;
use super::{Event, Outbox, Relay, RetryAfter};
use crate::db::OnceDb;
use crate::outcome::{Failure, Outcome, with_causes};
use crate::verification::{Mutation, is_broken};

/// How often delivered events are removed.
const CLEAN_EVERY: Duration = Duration::from_secs(10);
/// How long loaded events may wait for a slot. After that, they are read from the table again.
const LOADED_FOR: Duration = Duration::from_secs(1);

/// The topic and the key.
type Name = Arc<(String, String)>;

/// Consecutive events of one key.
struct Run {
    name: Name,
    events: VecDeque<Event>,
    loaded_at: Instant,
}

/// An event whose delivery has ended.
struct Delivered {
    run: Run,
    event: Event,
    slot: Slot,
    outcome: Outcome<()>,
}

/// A failed delivery that is not recorded yet.
#[derive(Debug)]
struct Failed {
    id: i64,
    name: Name,
    problem: String,
    retry_after: Duration,
    is_strike: bool,
    is_final: bool,
}

/// Results that are not recorded in the table yet. They outlive the term, so that confirmed events are not
/// delivered again if the database fails.
#[derive(Debug, Default)]
pub(super) struct Unrecorded {
    confirmed: Vec<(i64, Name)>,
    failed: VecDeque<Failed>,
}

impl Unrecorded {
    fn len(&self) -> usize {
        self.confirmed.len() + self.failed.len()
    }
}

/// Delivers events during one term.
pub(super) struct Dispatcher<'a, D: OnceDb, R> {
    outbox: &'a Outbox<D, R>,
    term: &'a Term<D>,
    unrecorded: &'a mut Unrecorded,
    slots: Slots,
    under_way: FuturesUnordered<BoxFuture<'a, Delivered>>,
    /// Events that wait for a slot, and how many the next search may add.
    loaded: VecDeque<Run>,
    load_max: usize,
    /// Keys that a search skips because they are loaded, being delivered, or not recorded yet, with the
    /// number of such reasons.
    busy: HashMap<Name, usize>,
    /// Where the next search continues in each topic, and among the topics.
    cursors: HashMap<String, String>,
    topic_cursor: String,
    /// Whether a key has become available since the last search.
    has_news: bool,
    /// Whether results can be recorded. If not, no delivery starts.
    can_record: bool,
}

impl<'a, D: OnceDb, R: Relay> Dispatcher<'a, D, R> {
    pub(super) fn new(outbox: &'a Outbox<D, R>, term: &'a Term<D>, unrecorded: &'a mut Unrecorded) -> Self {
        let mut busy = HashMap::new();
        let names = unrecorded.confirmed.iter().map(|(_, name)| name);
        for name in names.chain(unrecorded.failed.iter().map(|failed| &failed.name)) {
            *busy.entry(Arc::clone(name)).or_default() += 1;
        }
        Self {
            outbox,
            term,
            unrecorded,
            slots: Slots::new(outbox.settings.concurrency, outbox.settings.back_off_max),
            under_way: FuturesUnordered::new(),
            loaded: VecDeque::new(),
            load_max: 1,
            busy,
            cursors: HashMap::new(),
            topic_cursor: String::new(),
            has_news: true,
            can_record: true,
        }
    }

    /// Delivers events until the term ends, or the service shuts down.
    pub(super) async fn run(mut self) {
        let (settings, now) = (&self.outbox.settings, Instant::now());
        // When to search next: if a key has become available, and if not.
        let (mut search_soon_at, mut search_at, mut clean_at) = (now, now, now + CLEAN_EVERY);
        while self.term.is_valid() && !self.outbox.is_shut_down() {
            if let Err(error) = self.record().await {
                self.can_record = false;
                tracing::warn!(%error, "deliveries cannot be recorded; nothing new is delivered until they are");
                self.meanwhile(tokio::time::sleep(settings.poll_every)).await;
                continue;
            }
            self.can_record = true;
            self.begin();
            let now = Instant::now();
            if now >= clean_at {
                clean_at = now + CLEAN_EVERY;
                self.clean().await;
            }
            let due_at = if self.has_news { search_soon_at } else { search_at };
            // Deliveries continue during a search, so search before the loaded events run out.
            let is_short = self.loaded.len() < settings.concurrency.max(1);
            if is_short && now >= due_at {
                self.has_news = false;
                let is_complete = self.search().await.unwrap_or_else(|error| {
                    tracing::warn!(%error, "the outbox cannot be read; trying again");
                    true
                });
                // Search less often if a search takes long, so that waiting events do not overload the
                // database.
                let took = now.elapsed();
                search_soon_at = Instant::now() + took;
                search_at = search_soon_at + if is_complete { settings.poll_every } else { took * 3 };
                self.begin();
            } else if self.unrecorded.len() == 0 {
                let wait = if is_short { due_at - now } else { settings.poll_every };
                self.next_within(wait).await;
            }
        }
    }

    /// Waits until a delivery ends, but no longer than `wait`.
    async fn next_within(&mut self, wait: Duration) {
        if self.under_way.is_empty() {
            tokio::time::sleep(wait).await;
        } else if let Ok(Some(delivered)) = tokio::time::timeout(wait, self.under_way.next()).await {
            self.ended(delivered);
        }
        // Record all deliveries that have ended so far together.
        while let Some(Some(delivered)) = self.under_way.next().now_or_never() {
            self.ended(delivered);
        }
    }

    /// Processes finished deliveries while waiting for another future.
    async fn meanwhile<T>(&mut self, other: impl Future<Output = T>) -> T {
        let mut other = pin!(other);
        loop {
            tokio::select! {
                biased;
                output = &mut other => return output,
                Some(delivered) = self.under_way.next() => self.ended(delivered),
            }
        }
    }

    /// Whether a delivery may start. Unrecorded events would be delivered again after a crash, so their
    /// number is limited.
    fn may_begin(&self) -> bool {
        let unrecorded_max = 2 * self.outbox.settings.concurrency.max(1);
        self.can_record
            && self.slots.free() > 0
            && self.unrecorded.len() < unrecorded_max
            && self.term.is_valid()
    }

    /// Starts deliveries of loaded events while there are free slots.
    fn begin(&mut self) {
        while self.may_begin()
            && let Some(run) = self.loaded.pop_front()
        {
            // The next search finds the remaining events again.
            if let Some(run) = self.begin_one(run) {
                self.free(&run.name);
            }
        }
    }

    /// Delivers the first event of a run. Returns the run if it has to wait.
    fn begin_one(&mut self, mut run: Run) -> Option<Run> {
        let now = Instant::now();
        let is_current = now.duration_since(run.loaded_at) < LOADED_FOR;
        let Some(event) = run.events.front().filter(|_| is_current) else { return Some(run) };
        let Some(slot) = self.slots.take(&event.topic, event.failures > 0, now) else { return Some(run) };
        let Some(event) = run.events.pop_front() else { return Some(run) };
        let (relay, timeout) = (&self.outbox.relay, self.outbox.settings.deliver_timeout);
        self.under_way.push(Box::pin(async move {
            // Relays must tolerate state that a panic left inconsistent.
            let attempt = AssertUnwindSafe(relay.deliver(&event)).catch_unwind();
            let outcome = match tokio::time::timeout(timeout, attempt).await {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(_)) => Err("the relay panicked".into()),
                Err(_) => Err(format!("no answer within {timeout:?}").into()),
            };
            Delivered { run, event, slot, outcome }
        }));
        None
    }

    /// Notes the result of a delivery, and continues with the next event of the key.
    fn ended(&mut self, delivered: Delivered) {
        let Delivered { mut run, event, slot, outcome } = delivered;
        let (topic, now) = (&event.topic, Instant::now());
        *self.busy.entry(Arc::clone(&run.name)).or_default() += 1;
        let failure = match outcome {
            Ok(()) => {
                self.slots.confirmed(topic, event.id, slot);
                self.unrecorded.confirmed.push((event.id, Arc::clone(&run.name)));
                if run.events.is_empty() {
                    self.free(&run.name);
                } else {
                    run.loaded_at = now;
                    self.loaded.push_front(run);
                }
                return self.begin();
            }
            Err(failure) => failure,
        };
        let (problem, pause, scope, is_final) = match failure {
            Failure::Refused(reason) => (reason, None, Scope::Topic, true),
            // `Failure` has no variant for a pause, because users may match it exhaustively.
            Failure::Unknown(error) => {
                let retry = error.downcast_ref::<RetryAfter>();
                let scope = retry.map_or(Scope::Topic, RetryAfter::scope);
                (with_causes(&*error), retry.and_then(RetryAfter::after), scope, false)
            }
        };
        let is_strike = self.slots.failed(topic, event.id, slot, scope, now);
        if let (Some(pause), Scope::Topic) = (pause, scope) {
            self.slots.pause(topic, now + pause);
        }
        tracing::warn!(id = event.id, topic, problem, "event not delivered");
        self.unrecorded.failed.push_back(Failed {
            id: event.id,
            name: Arc::clone(&run.name),
            problem,
            retry_after: pause.unwrap_or_else(|| self.outbox.settings.back_off(event.failures)),
            // A receiver that asks for time has not rejected the event.
            is_strike: is_strike && pause.is_none() && scope == Scope::Topic,
            is_final,
        });
        self.free(&run.name);
        self.begin();
    }

    /// Removes one reason for skipping a key.
    fn free(&mut self, name: &Name) {
        let Some(reasons) = self.busy.get_mut(name) else { return };
        *reasons -= 1;
        if *reasons == 0 {
            self.busy.remove(name);
            self.has_news = true;
        }
    }

    /// Writes the results of deliveries to the table.
    async fn record(&mut self) -> Result<(), sqlx::Error> {
        let table = &self.outbox.table;
        if !self.unrecorded.confirmed.is_empty() {
            let ids: Vec<i64> = self.unrecorded.confirmed.iter().map(|(id, _)| *id).collect();
            self.meanwhile(table.mark_sent(&ids)).await?;
            // Events confirmed in the meantime were appended after these.
            let recorded: Vec<_> = self.unrecorded.confirmed.drain(..ids.len()).collect();
            recorded.iter().for_each(|(_, name)| self.free(name));
        }
        for _ in 0..self.unrecorded.failed.len() {
            let Some(failed) = self.unrecorded.failed.front() else { break };
            let (id, retry_after, problem) = (failed.id, failed.retry_after, failed.problem.clone());
            let strikes_max = if failed.is_final { 0 } else { self.outbox.settings.failures_max.max(1) };
            let marked = table.mark_failed(id, &problem, retry_after, failed.is_strike, strikes_max);
            let is_dead = self.meanwhile(marked).await?;
            let Some(failed) = self.unrecorded.failed.pop_front() else { break };
            if is_dead {
                tracing::error!(id, topic = failed.name.0, problem, "event given up");
                self.slots.forget(&failed.name.0, id);
            }
            self.free(&failed.name);
        }
        Ok(())
    }

    /// Loads events that are due, for the free slots. Returns whether it has reached the last key.
    async fn search(&mut self) -> Result<bool, sqlx::Error> {
        let table = &self.outbox.table;
        let (topics, are_all) = self.meanwhile(table.topics(&self.topic_cursor.clone())).await?;
        let mut is_complete = are_all;
        self.topic_cursor = topics.last().filter(|_| !are_all).cloned().unwrap_or_default();
        self.slots.keep(|name| topics.iter().any(|topic| topic == name));
        // The keys that were found, each with one of its events.
        let mut chosen: HashMap<(String, String), i64> = HashMap::new();
        let mut newest = None;
        for (index, topic) in topics.iter().enumerate() {
            let room = self.slots.room(topic, Instant::now());
            if room.fresh + room.failed == 0 {
                continue;
            }
            let cursor = self.cursors.get(topic).cloned().unwrap_or_default();
            let (mut heads, are_all) = self.meanwhile(table.heads(topic, &cursor)).await?;
            is_complete &= are_all;
            match heads.last().filter(|_| !are_all) {
                Some(head) => drop(self.cursors.insert(topic.clone(), head.key.clone())),
                None => drop(self.cursors.remove(topic)),
            }
            heads.retain(|head| !head.is_delayed);
            heads.sort_unstable_by_key(|head| head.id);
            // If many keys fail, alternate between the oldest events and the newest, which may well succeed.
            if !room.is_trusted && heads.len() > room.fresh {
                if newest.is_none() {
                    newest = Some(self.meanwhile(table.newest()).await?);
                }
                let of_topic = newest.iter().flatten().find(|(_, of, key)| {
                    of == topic && !self.busy.contains_key(&(topic.clone(), key.clone()))
                });
                chosen.extend(of_topic.map(|(id, topic, key)| ((topic.clone(), key.clone()), *id)));
            }
            // Load more events than there are slots, so that the next ones can start without a search.
            let (mut fresh, mut failed) =
                (if room.is_trusted { self.load_max } else { room.fresh }, room.failed);
            for Head { id, key, failures, .. } in heads {
                let left = if failures > 0 { &mut failed } else { &mut fresh };
                let name = (topic.clone(), key);
                if *left > 0 && !self.busy.contains_key(&name) {
                    *left -= 1;
                    chosen.insert(name, id);
                }
            }
            if chosen.len() >= self.load_max {
                // The next search starts with the remaining topics.
                self.topic_cursor = topics.get(index + 1).cloned().unwrap_or_default();
                is_complete &= self.topic_cursor.is_empty();
                break;
            }
        }
        if chosen.is_empty() {
            return Ok(is_complete);
        }
        let ids: Vec<i64> = chosen.into_values().collect();
        let events = table.events(&ids, self.load_max);
        let events = self.meanwhile(events).await?;
        self.load_max = load_max(events.len(), events.iter().map(|event| event.payload.len()).sum());
        if is_broken(Mutation::MarkBeforeConfirmation) {
            table.mark_sent(&ids).await?;
        }
        self.load(events);
        Ok(is_complete)
    }

    /// Queues events in the order in which their keys first appear.
    fn load(&mut self, events: Vec<Event>) {
        let loaded_at = Instant::now();
        let mut indexes: HashMap<Name, usize> = HashMap::new();
        for event in events {
            let name = Arc::new((event.topic.clone(), event.key.clone()));
            let index = *indexes.entry(Arc::clone(&name)).or_insert_with(|| {
                *self.busy.entry(Arc::clone(&name)).or_default() += 1;
                self.loaded.push_back(Run { name, events: VecDeque::new(), loaded_at });
                self.loaded.len() - 1
            });
            self.loaded[index].events.push_back(event);
        }
    }

    /// Removes events that were delivered long ago.
    async fn clean(&mut self) {
        let (table, keep) = (&self.outbox.table, self.outbox.settings.keep);
        let cleaned = async {
            // The next cleaning continues with the rest.
            for _ in 0..10 {
                if !table.remove_sent(keep).await? {
                    break;
                }
            }
            Ok::<(), sqlx::Error>(())
        };
        if let Err(error) = self.meanwhile(cleaned).await {
            tracing::debug!(%error, "delivered events are not removed yet");
        }
    }
}
