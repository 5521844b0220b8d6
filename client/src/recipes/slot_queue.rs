//! The callers of one client that wait for a slot of the same name, in the order of their arrival.
//!
//! A task asks for the slots on their behalf, and gives each grant to the oldest caller. So a grant costs the servers what it costs
//! on a plain name, however many callers wait. The task ends when nobody waits, and its requests end with it.
//!
//! 1. It *tries* one slot for each caller, without waiting. A slot that it took and gave back would have looked taken to others.
//! 2. After a miss, it reads which of the other slots are free, and tries only those.
//! 3. When none is left, one request *stands* in the servers' queue of each slot, and is replaced after each grant.
//!
//! A caller's wait ends only in the third step, so a free slot is found with any wait.
//!
//! A lease is asked for on one caller's terms, such as its TTL. If the oldest caller has other terms, the task gives the slot back, and
//! tries it for that caller. The grant of a try is never given back for that reason, so such callers may swap places.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use leasehold_proto::{LeaseName, Moment, NameError};
use tokio::sync::{mpsc, oneshot};

use super::slots::{self, READS_MAX};
use crate::acquirer::Acquirer;
use crate::error::AcquireError;
use crate::lease::{Lease, Untaken};
use crate::system::sync::lock;

/// A name, and its number of slots.
type Key = (LeaseName, u16);

/// The queues of one client.
#[derive(Default)]
pub(crate) struct SlotQueues {
    inboxes: Mutex<HashMap<Key, mpsc::UnboundedSender<Message>>>,
    arrivals: AtomicU64,
}

/// When a caller has arrived, and when its wait ends. It keeps this if it joins again.
#[derive(Clone, Copy)]
pub(super) struct Ticket {
    serial: u64,
    since: Moment,
    pub(super) deadline: Moment,
}

/// How a caller leaves the queue.
pub(super) enum Turn {
    Granted(Untaken),
    /// Its wait is over, and no slot was free.
    Missed,
    /// A request on its terms has failed in a way that waiting cannot fix. The other callers may not have that problem.
    Failed,
}

/// Each caller sends one of each, so the callers bound the inbox.
enum Message {
    Join(Waiter),
    Leave(u64),
}

struct Waiter {
    ticket: Ticket,
    acquirer: Acquirer,
    turn: oneshot::Sender<Turn>,
}

/// Removes a caller from its queue when it is dropped.
struct LeaveOnDrop<'a> {
    inbox: mpsc::UnboundedSender<Message>,
    serial: u64,
    acquirer: &'a Acquirer,
}

impl SlotQueues {
    pub(super) fn ticket(&self, now: Moment, wait: Duration) -> Ticket {
        let deadline = now.plus_ns(u64::try_from(wait.as_nanos()).unwrap_or(u64::MAX));
        Ticket { serial: self.arrivals.fetch_add(1, Ordering::Relaxed), since: now, deadline }
    }

    /// Waits in the queue for one of `count` slots.
    pub(super) async fn wait(
        self: &Arc<Self>,
        acquirer: &Acquirer,
        name: &LeaseName,
        count: u16,
        ticket: Ticket,
    ) -> Result<Turn, NameError> {
        let (key, (turn, outcome)) = ((name.clone(), count), oneshot::channel());
        let inbox = {
            let mut inboxes = lock(&self.inboxes);
            let inbox = match inboxes.get(&key) {
                Some(inbox) => inbox.clone(),
                None => {
                    let (inbox, messages) = mpsc::unbounded_channel();
                    let queue = Queue::new(acquirer, name, count)?;
                    acquirer.router.common.tasks.spawn(queue.run(Arc::clone(self), key.clone(), messages));
                    inboxes.insert(key, inbox.clone());
                    inbox
                }
            };
            // Under the mutex, so that the task does not end meanwhile. If its runtime has ended, the caller gets `Failed`.
            drop(inbox.send(Message::Join(Waiter { ticket, acquirer: acquirer.clone(), turn })));
            inbox
        };
        let _leave = LeaveOnDrop { inbox, serial: ticket.serial, acquirer };
        Ok(outcome.await.unwrap_or(Turn::Failed))
    }
}

impl Drop for LeaveOnDrop<'_> {
    fn drop(&mut self) {
        // A fork must not wake its parent's task. A task that has ended needs no word.
        if !self.acquirer.router.common.is_forked() {
            drop(self.inbox.send(Message::Leave(self.serial)));
        }
    }
}

/// The end of a request.
enum Reply {
    /// `tried_for` is the serial of the caller for which the slot was tried, unless the request stood.
    Taken { slot: LeaseName, terms: Acquirer, tried_for: Option<u64>, outcome: Result<Untaken, AcquireError> },
    /// Slots, and whether each seems free.
    Read(Vec<(LeaseName, bool)>),
}

/// The task's state. Each slot has a request, or is in one of the three lists.
struct Queue {
    client: Acquirer,
    count: usize,
    /// Sorted by serial.
    waiters: VecDeque<Waiter>,
    deadlines: BTreeSet<(Moment, u64)>,
    /// The callers for which no try is under way.
    untried: BTreeSet<u64>,
    tries: usize,
    /// Slots that may be free, slots to read, and slots that were taken.
    promising: VecDeque<LeaseName>,
    unread: VecDeque<LeaseName>,
    taken: Vec<LeaseName>,
    step: Step,
    requests: FuturesUnordered<BoxFuture<'static, Reply>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Trying,
    Reading { is_under_way: bool },
    Standing,
}

impl Queue {
    fn new(client: &Acquirer, name: &LeaseName, count: u16) -> Result<Self, NameError> {
        let slots = slots::numbers(&client.router, count).map(|number| slots::name(name, number));
        Ok(Self {
            client: client.clone(),
            count: count.into(),
            waiters: VecDeque::new(),
            deadlines: BTreeSet::new(),
            untried: BTreeSet::new(),
            tries: 0,
            promising: slots.collect::<Result<_, _>>()?,
            unread: VecDeque::new(),
            taken: Vec::new(),
            step: Step::Trying,
            requests: FuturesUnordered::new(),
        })
    }

    async fn run(
        mut self,
        queues: Arc<SlotQueues>,
        key: Key,
        mut messages: mpsc::UnboundedReceiver<Message>,
    ) {
        loop {
            let now = self.client.router.common.now();
            self.search(now);
            self.dismiss(now);
            if self.waiters.is_empty() {
                let mut inboxes = lock(&queues.inboxes);
                if messages.is_empty() {
                    inboxes.remove(&key);
                    return;
                }
            }
            self.stand(now);
            let next = self.deadlines.range((now.plus_ns(1), 0)..).next();
            let pause = Duration::from_nanos(next.map_or(u64::MAX, |(deadline, _)| deadline.ns_since(now)));
            tokio::select! {
                biased;
                Some(reply) = self.requests.next() => self.handle_reply(reply),
                Some(message) = messages.recv() => match message {
                    Message::Join(waiter) => self.join(waiter),
                    Message::Leave(serial) => drop(self.remove(serial)),
                },
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    fn place_of(&self, serial: u64) -> Result<usize, usize> {
        self.waiters.binary_search_by_key(&serial, |waiter| waiter.ticket.serial)
    }

    fn waiter(&self, serial: u64) -> Option<&Waiter> {
        self.waiters.get(self.place_of(serial).ok()?)
    }

    fn join(&mut self, waiter: Waiter) {
        let Ticket { serial, deadline, .. } = waiter.ticket;
        let (Ok(place) | Err(place)) = self.place_of(serial);
        self.waiters.insert(place, waiter);
        self.deadlines.insert((deadline, serial));
        self.untried.insert(serial);
    }

    fn remove(&mut self, serial: u64) -> Option<Waiter> {
        let waiter = self.waiters.remove(self.place_of(serial).ok()?)?;
        self.deadlines.remove(&(waiter.ticket.deadline, serial));
        self.untried.remove(&serial);
        Some(waiter)
    }

    /// Ends a caller's wait. Returns the turn if the caller has gone.
    fn end(&mut self, serial: u64, turn: Turn) -> Option<Turn> {
        match self.remove(serial) {
            Some(waiter) => waiter.turn.send(turn).err(),
            None => Some(turn),
        }
    }

    /// Looks for as many free slots as callers wait.
    fn search(&mut self, now: Moment) {
        while self.tries < self.waiters.len()
            && let Some(waiter) = self.untried.first().and_then(|&serial| self.waiter(serial))
        {
            let (terms, Ticket { serial, since, .. }) = (waiter.acquirer.clone(), waiter.ticket);
            if let Some(slot) = self.promising.pop_front() {
                self.untried.remove(&serial);
                self.tries += 1;
                self.ask(slot, terms, Some(serial), now.ns_since(since));
            } else if matches!(self.step, Step::Standing | Step::Reading { is_under_way: true }) {
                return;
            } else if self.unread.is_empty() {
                self.step = Step::Standing;
            } else {
                self.read();
            }
        }
    }

    fn read(&mut self) {
        self.step = Step::Reading { is_under_way: true };
        let reads = self.unread.drain(..self.unread.len().min(READS_MAX)).map(|slot| {
            let router = Arc::clone(&self.client.router);
            async move {
                let is_free = slots::seems_free(&router, &slot).await;
                (slot, is_free)
            }
        });
        self.requests.push(join_all(reads).map(Reply::Read).boxed());
    }

    /// Sends those away whose wait is over, unless a free slot may still be found for them.
    fn dismiss(&mut self, now: Moment) {
        let Some(first) = self.waiters.get(self.tries).filter(|_| self.step == Step::Standing) else {
            return;
        };
        let overdue = self.deadlines.range(..=(now, u64::MAX)).map(|&(_, serial)| serial);
        for serial in Vec::from_iter(overdue.filter(|&serial| serial >= first.ticket.serial)) {
            self.end(serial, Turn::Missed);
        }
    }

    /// Lets a request stand on each slot that has none.
    fn stand(&mut self, now: Moment) {
        let Some(oldest) = self.waiters.front().filter(|_| self.step == Step::Standing) else { return };
        // The other slots' requests serve those ahead of this caller. With its seniority, clients are served in about their callers' order.
        let since = self.waiters[self.count.min(self.waiters.len()) - 1].ticket.since;
        let terms = oldest.acquirer.clone();
        for slot in
            Vec::from_iter(self.promising.drain(..).chain(self.unread.drain(..)).chain(self.taken.drain(..)))
        {
            self.ask(slot, terms.clone(), None, now.ns_since(since));
        }
    }

    fn ask(&self, slot: LeaseName, terms: Acquirer, tried_for: Option<u64>, seniority_ns: u64) {
        let wait = if tried_for.is_some() { Duration::ZERO } else { Duration::MAX };
        let request = async move {
            let lease = terms.take_name(&slot, wait, Duration::from_nanos(seniority_ns)).await;
            Reply::Taken { slot, terms, tried_for, outcome: lease.map(Lease::offer) }
        };
        self.requests.push(request.boxed());
    }

    fn handle_reply(&mut self, reply: Reply) {
        match reply {
            Reply::Read(slots) => {
                if self.step != Step::Standing {
                    self.step = Step::Reading { is_under_way: false };
                }
                for (slot, is_free) in slots {
                    if is_free { self.promising.push_back(slot) } else { self.taken.push(slot) }
                }
            }
            Reply::Taken { slot, terms, tried_for, outcome } => {
                self.tries -= usize::from(tried_for.is_some());
                let tried_for = tried_for.filter(|&serial| self.waiter(serial).is_some());
                self.untried.extend(tried_for);
                match outcome {
                    Ok(lease) => self.handle_grant(slot, &terms, tried_for, lease),
                    Err(error) => self.handle_refusal(slot, &terms, &error),
                }
            }
        }
    }

    fn handle_grant(&mut self, slot: LeaseName, terms: &Acquirer, tried_for: Option<u64>, lease: Untaken) {
        let mut turn = Some(Turn::Granted(lease));
        while let Some(lease) = turn.take() {
            let oldest = self.waiters.front().filter(|oldest| oldest.acquirer.has_terms_of(terms));
            let taker = oldest.or_else(|| self.waiter(tried_for?));
            let Some(serial) = taker.map(|taker| taker.ticket.serial) else {
                return self.promising.push_front(slot);
            };
            turn = self.end(serial, lease);
        }
        // Until a miss, the slots take turns. This one's holder may be done by its next turn.
        if self.step == Step::Trying { self.promising.push_back(slot) } else { self.taken.push(slot) }
    }

    fn handle_refusal(&mut self, slot: LeaseName, terms: &Acquirer, error: &AcquireError) {
        self.taken.push(slot);
        if !error.is_retryable() {
            let failed = self.waiters.iter().filter(|waiter| waiter.acquirer.has_terms_of(terms));
            for serial in Vec::from_iter(failed.map(|waiter| waiter.ticket.serial)) {
                self.end(serial, Turn::Failed);
            }
        } else if !error.is_held() {
            // The endpoints do not vote. Standing requests try again, with their backoff.
            self.taken.extend(self.promising.drain(..));
            self.step = Step::Standing;
        } else if self.step == Step::Trying {
            self.unread = std::mem::take(&mut self.promising);
            self.step = Step::Reading { is_under_way: false };
        }
    }
}
